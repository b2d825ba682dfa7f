//! A consumer's offsets grow by one with each record, except after a rebalance or a seek.
//!
//! Source: Jepsen's "nonmonotonic poll" and "poll skip". In a compacted topic, offsets may skip.

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::event::What;
use crate::names::Name;
use crate::verdict::FoundViolations;

/// Topic id and last offset, by topic and partition.
type Positions = BTreeMap<(Name, i32), (Name, i64)>;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let mut last: BTreeMap<Name, Positions> = BTreeMap::new();
    for event in &case.events {
        match event.what {
            What::Assign { member, .. } | What::Revoke { member, .. } => {
                last.remove(&event.who);
                last.remove(&member);
            }
            What::Seek { at } => {
                let of_consumer = last.entry(event.who).or_default();
                of_consumer.retain(|(topic, p), _| {
                    at.topic != Name::default() && (at.topic != *topic || at.p >= 0 && at.p != *p)
                });
            }
            What::Read { at, o, v, .. } => {
                let of_consumer = last.entry(event.who).or_default();
                let Some((id, before)) = of_consumer.insert((at.topic, at.p), (at.id, o)) else {
                    continue;
                };
                let skips = o > before + 1 && !case.topic(at.topic).has_gaps;
                if id == at.id && (o <= before || skips) {
                    found.add(|| {
                        let who = case.text(event.who);
                        let v = case.text(v);
                        format!("{}: {who} got {v} at {o} after offset {before}", case.place(at))
                    });
                }
            }
            _ => {}
        }
    }
}
