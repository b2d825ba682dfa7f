//! A group's committed offset is the last one that was committed. It never goes back.
//!
//! Sources: KIP-211, KAFKA-4682, KAFKA-15784, KAFKA-19862. A commit without a response may or may not
//! count from then on.

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::event::{Event, RecordPlace, UNKNOWN, What};
use crate::names::Name;
use crate::verdict::FoundViolations;

/// The number of superseded commits to remember, because a delayed offset fetch may still return one of them.
const REPLACED_MAX: usize = 1000;
/// Response if no offset is committed.
const NOTHING: i64 = -1;

#[derive(Default)]
struct CommittedOffsets {
    /// Commits without a response yet: offset, client, time.
    attempted: Vec<(i64, Name, u64)>,
    /// The acknowledged commits, each with its offset, its time, and the time at which a later commit was acknowledged.
    answered: Vec<(i64, u64, Option<u64>)>,
    /// Whether the history also records when each commit was sent, and not only its acknowledgement.
    has_attempts: bool,
}

type Key = (Name, Name, i32);

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let mut offsets: BTreeMap<Key, CommittedOffsets> = BTreeMap::new();
    for event in &case.events {
        match event.what {
            What::TryCommit { group, at, o } => {
                let committed = offsets.entry(key(group, at)).or_default();
                committed.has_attempts = true;
                committed.attempted.push((o, event.who, event.t));
            }
            What::Commit { group, at, o } => {
                offsets.entry(key(group, at)).or_default().commit(o, event);
            }
            What::Committed { group, at, o, since } => {
                let Some(committed) = offsets.get(&key(group, at)) else {
                    if o >= 0 {
                        found.add(|| describe(case, group, at, o, "it was never committed"));
                    }
                    continue;
                };
                let since = if since == UNKNOWN { event.t } else { since };
                if let Some(reason) = committed.contradiction(o, since) {
                    found.add(|| describe(case, group, at, o, &reason));
                }
            }
            What::Forget { group } => offsets.retain(|(other, ..), _| *other != group),
            What::TryDeleteTopic { topic, .. } | What::TopicDeleted { topic, .. } => {
                offsets.retain(|(_, other, _), _| *other != topic);
            }
            _ => {}
        }
    }
}

impl CommittedOffsets {
    fn commit(&mut self, o: i64, event: &Event<Name>) {
        let attempted =
            self.attempted.iter().position(|(other, who, _)| (*other, *who) == (o, event.who));
        let began = attempted.map_or(event.t, |at| self.attempted.remove(at).2);
        for (_, answered, replaced) in &mut self.answered {
            if *answered < began || !self.has_attempts {
                replaced.get_or_insert(event.t);
            }
        }
        if self.answered.is_empty() {
            // This is the first commit, so an OffsetFetch that was sent before it may still return no offset.
            self.answered.push((NOTHING, 0, Some(event.t)));
        }
        let surplus = self.answered.len().saturating_sub(REPLACED_MAX);
        self.answered.drain(..surplus);
        self.answered.push((o, event.t, None));
    }

    /// Why it is wrong that an OffsetFetch that was sent at `since` returned the offset `o`. `None` if that is allowed.
    fn contradiction(&self, o: i64, since: u64) -> Option<String> {
        let valid = |replaced: &Option<u64>| replaced.is_none_or(|at| at >= since);
        let mut answered = self.answered.iter().filter(|(_, _, replaced)| valid(replaced));
        if answered.clone().any(|(other, ..)| *other == o) {
            return None;
        }
        if self.attempted.iter().any(|(other, ..)| *other == o) {
            return None;
        }
        let least = answered.clone().map(|(o, ..)| *o).min();
        if !self.has_attempts {
            // The history does not record unacknowledged commits, so an unknown offset may be one of them. Only an offset that went
            // back is certainly wrong.
            return least
                .filter(|least| o < *least)
                .map(|least| format!("{least} was committed before"));
        }
        match answered.next_back() {
            None if o < 0 => None,
            None => Some("it was never committed".to_owned()),
            Some((last, ..)) => Some(format!("the last commit was {last}")),
        }
    }
}

fn key(group: Name, at: RecordPlace<Name>) -> Key {
    (group, at.topic, at.p)
}

fn describe(
    case: &JudgedHistory<'_>,
    group: Name,
    at: RecordPlace<Name>,
    o: i64,
    reason: &str,
) -> String {
    let group = case.text(group);
    let topic = case.text(at.topic);
    let p = at.p;
    format!("{group} at {topic}-{p}: the committed offset was reported as {o}, but {reason}")
}
