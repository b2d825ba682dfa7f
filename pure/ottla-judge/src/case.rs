//! A recorded history of client events, indexed by partition and value for the checkers.
//!
//! A *value* is the unique content of one produced record, and a *place* is a partition. The *final read* reads every log from its
//! beginning at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use crate::event::{Event, RecordPlace, UNKNOWN, What};
use crate::history::History;
use crate::names::{Name, NameTable};

/// Sender of a value, and the position among that producer's values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ValueSender {
    pub(crate) who: Name,
    pub(crate) nth: u32,
    /// The partition as the producer named it, possibly without a topic id.
    pub(crate) at: RecordPlace<Name>,
}

/// A value that a client saw at offset `o`. `since` is the time at which the request that returned it was sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SeenValue {
    pub(crate) since: u64,
    pub(crate) o: i64,
    pub(crate) v: Name,
}

/// Events of one partition.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// The acknowledged values, in order of time.
    pub(crate) acks: Vec<SeenValue>,
    pub(crate) reads: Vec<SeenValue>,
    /// The records that the final read of the whole log found, by offset and without duplicates.
    pub(crate) finals: Vec<(i64, Name)>,
    /// The start and end offset of the final read of the whole log, if the history has them.
    pub(crate) bounds: Option<(i64, i64)>,
    /// The acknowledged DeleteRecords requests, each with its time and the new log start offset. Both are ascending.
    pub(crate) deleted: Vec<(u64, i64)>,
    /// Highest offset of any attempted deletion.
    pub(crate) delete_attempted: i64,
}

/// Guarantees of a producer.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ProducerPromises {
    pub(crate) is_idempotent: bool,
    pub(crate) is_ordered: bool,
}

/// The settings of a topic that limit what the checkers may expect. They apply to every topic id that has had this name.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TopicPromises {
    /// Number of newest offsets that retention must keep; `None` without retention.
    pub(crate) keep: Option<i64>,
    /// Compaction or transactions leave gaps between offsets.
    pub(crate) has_gaps: bool,
}

/// A history with everything that the checkers need.
pub(crate) struct JudgedHistory<'a> {
    pub(crate) names: &'a NameTable,
    /// All events in order of time. Each partition in them has its topic id filled in.
    pub(crate) events: Vec<Event<Name>>,
    pub(crate) places: BTreeMap<RecordPlace<Name>, Facts>,
    /// The sender of each value, indexed by the value's number.
    pub(crate) senders: Vec<Option<ValueSender>>,
    pub(crate) producers: BTreeMap<Name, ProducerPromises>,
    pub(crate) topics: BTreeMap<Name, TopicPromises>,
    /// Topic and id of every topic that was deleted, or may have been.
    pub(crate) deleted_topics: BTreeSet<(Name, Name)>,
    /// Whether the history ends with a final read of all logs.
    pub(crate) is_closed: bool,
}

impl<'a> JudgedHistory<'a> {
    pub(crate) fn new(history: &'a History) -> JudgedHistory<'a> {
        let names = &history.names;
        let mut case = JudgedHistory {
            names,
            events: Vec::with_capacity(history.events.len()),
            places: BTreeMap::new(),
            senders: vec![None; names.count()],
            producers: BTreeMap::new(),
            topics: BTreeMap::new(),
            deleted_topics: BTreeSet::new(),
            is_closed: false,
        };
        let mut ids = BTreeMap::new();
        let mut sent = BTreeMap::new();
        for event in &history.events {
            case.add_event(event, &mut ids, &mut sent);
        }
        for facts in case.places.values_mut() {
            facts.finals.sort_unstable();
            facts.finals.dedup();
        }
        case
    }

    fn add_event(
        &mut self,
        event: &Event<Name>,
        ids: &mut BTreeMap<Name, Name>,
        sent: &mut BTreeMap<Name, u32>,
    ) {
        if let What::Send { at, v } = event.what {
            let nth = sent.entry(event.who).or_default();
            self.senders[v.0 as usize] = Some(ValueSender { who: event.who, nth: *nth, at });
            *nth += 1;
        }
        if let What::TopicCreated { topic, id } = event.what {
            ids.insert(topic, id);
        }
        let event = Event { what: with_id(event.what, ids), ..*event };
        self.add_facts(&event);
        self.events.push(event);
    }

    fn add_facts(&mut self, event: &Event<Name>) {
        let seen = |o, v, since: u64| SeenValue { since, o, v };
        match event.what {
            What::Idempotent => {
                self.producers.entry(event.who).or_default().is_idempotent = true;
            }
            What::Ordered => self.producers.entry(event.who).or_default().is_ordered = true,
            What::Ack { at, o, v } => self.facts(at).acks.push(seen(o, v, UNKNOWN)),
            What::Read { at, o, v, since } => self.facts(at).reads.push(seen(o, v, since)),
            What::Final { at, o, v } => {
                self.is_closed = true;
                self.facts(at).finals.push((o, v));
            }
            What::End { at, start, end } => {
                self.is_closed = true;
                self.facts(at).bounds = Some((start, end));
            }
            What::TryDelete { at, o } => {
                let facts = self.facts(at);
                facts.delete_attempted = facts.delete_attempted.max(o);
            }
            What::Deleted { at, o } => {
                let facts = self.facts(at);
                facts.delete_attempted = facts.delete_attempted.max(o);
                let before = facts.deleted.last().map_or(0, |(_, o)| *o);
                facts.deleted.push((event.t, o.max(before)));
            }
            What::TryDeleteTopic { topic, id } | What::TopicDeleted { topic, id } => {
                self.deleted_topics.insert((topic, id));
            }
            What::Retention { topic, keep } => {
                let topic = self.topics.entry(topic).or_default();
                topic.keep = Some(topic.keep.map_or(keep, |before| before.min(keep)));
            }
            What::Compacted { topic } | What::Transactional { topic } => {
                self.topics.entry(topic).or_default().has_gaps = true;
            }
            _ => {}
        }
    }

    fn facts(&mut self, at: RecordPlace<Name>) -> &mut Facts {
        self.places.entry(at).or_default()
    }

    pub(crate) fn sender(&self, v: Name) -> Option<ValueSender> {
        self.senders.get(v.0 as usize).copied().flatten()
    }

    pub(crate) fn producer(&self, who: Name) -> ProducerPromises {
        self.producers.get(&who).copied().unwrap_or_default()
    }

    pub(crate) fn topic(&self, topic: Name) -> TopicPromises {
        self.topics.get(&topic).copied().unwrap_or_default()
    }

    pub(crate) fn text(&self, name: Name) -> &str {
        self.names.text(name)
    }

    /// The partition, as shown in a violation.
    pub(crate) fn place(&self, at: RecordPlace<Name>) -> String {
        let topic = self.text(at.topic);
        match self.text(at.id) {
            "" => format!("{topic}-{}", at.p),
            id => format!("{topic}-{} ({id})", at.p),
        }
    }

    /// Partitions of topics that were not deleted.
    pub(crate) fn remaining(&self) -> impl Iterator<Item = (RecordPlace<Name>, &Facts)> {
        let exists = |at: &RecordPlace<Name>| !self.deleted_topics.contains(&(at.topic, at.id));
        self.places.iter().map(|(at, facts)| (*at, facts)).filter(move |(at, _)| exists(at))
    }

    /// Whether deletion or retention may have removed the record at this offset.
    pub(crate) fn may_be_deleted(&self, at: RecordPlace<Name>, facts: &Facts, o: i64) -> bool {
        if o < facts.delete_attempted {
            return true;
        }
        let Some(keep) = self.topic(at.topic).keep else { return false };
        let first = facts.finals.first();
        let last = facts.finals.last();
        let start = facts.bounds.map_or(first.map_or(i64::MAX, |(o, _)| *o), |(start, _)| start);
        let end = facts.bounds.map_or(last.map_or(i64::MAX, |(o, _)| *o + 1), |(_, end)| end);
        o < start && o < end.saturating_sub(keep)
    }
}

impl Facts {
    /// The value that the final read of the log found at an offset.
    pub(crate) fn final_at(&self, o: i64) -> Option<Name> {
        let at = self.finals.partition_point(|(other, _)| *other < o);
        self.finals.get(at).filter(|(other, _)| *other == o).map(|(_, v)| *v)
    }

    /// Every value with every offset at which it was read or acknowledged, without duplicates.
    pub(crate) fn values(&self) -> Vec<(Name, i64)> {
        let acks = self.acks.iter().filter(|seen| seen.o >= 0).map(|seen| (seen.v, seen.o));
        let reads = self.reads.iter().map(|seen| (seen.v, seen.o));
        let finals = self.finals.iter().map(|(o, v)| (*v, *o));
        let mut values: Vec<_> = acks.chain(reads).chain(finals).collect();
        values.sort_unstable();
        values.dedup();
        values
    }
}

/// Adds the topic's current id to an event that has none.
fn with_id(what: What<Name>, ids: &BTreeMap<Name, Name>) -> What<Name> {
    let none = Name::default();
    let named = |mut at: RecordPlace<Name>| {
        if at.id == none {
            at.id = ids.get(&at.topic).copied().unwrap_or(none);
        }
        at
    };
    match what {
        What::Send { at, v } => What::Send { at: named(at), v },
        What::Ack { at, o, v } => What::Ack { at: named(at), o, v },
        What::Fail { at, v } => What::Fail { at: named(at), v },
        What::Refused { at, v } => What::Refused { at: named(at), v },
        What::Read { at, o, v, since } => What::Read { at: named(at), o, v, since },
        What::Final { at, o, v } => What::Final { at: named(at), o, v },
        What::End { at, start, end } => What::End { at: named(at), start, end },
        What::TryDelete { at, o } => What::TryDelete { at: named(at), o },
        What::Deleted { at, o } => What::Deleted { at: named(at), o },
        What::BeganAnew { at, o } => What::BeganAnew { at: named(at), o },
        What::TryDeleteTopic { topic, id } => {
            let id = named(RecordPlace { topic, id, p: -1 }).id;
            What::TryDeleteTopic { topic, id }
        }
        What::TopicDeleted { topic, id } => {
            What::TopicDeleted { topic, id: named(RecordPlace { topic, id, p: -1 }).id }
        }
        other => other,
    }
}
