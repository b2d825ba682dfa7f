//! A new topic has no records of a deleted topic with the same name.
//!
//! Sources: KAFKA-12257, KAFKA-19154, KAFKA-19383.

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::names::Name;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let none = Name::default();
    // Find the topic id of each value. It is the id that the producer sent the value to. If the producer named none, and the topic
    // that acknowledged the value was deleted later, it is that topic's id.
    let mut topic_ids: BTreeMap<Name, Name> = BTreeMap::new();
    for (at, facts) in &case.places {
        if case.deleted_topics.contains(&(at.topic, at.id)) {
            topic_ids.extend(facts.acks.iter().map(|ack| (ack.v, at.id)));
        }
    }
    for (at, facts) in &case.places {
        let finals = facts.finals.iter().map(|(o, v)| (*o, *v, true));
        let reads = facts.reads.iter().map(|read| (read.o, read.v, false));
        for (o, v, is_final) in finals.chain(reads) {
            let sent_to = case.sender(v).map(|sender| sender.at.id).filter(|id| *id != none);
            // A consumer that sent no topic id may have got its response before the deletion.
            let topic_id =
                sent_to.or_else(|| if is_final { topic_ids.get(&v).copied() } else { None });
            if topic_id.is_some_and(|topic_id| topic_id != at.id) {
                found.add(|| {
                    let place = case.place(*at);
                    let v = case.text(v);
                    let topic_id = topic_id.map_or("", |topic_id| case.text(topic_id));
                    format!("{place}: {v} at {o} belongs to the deleted topic with id {topic_id}")
                });
            }
        }
    }
}
