//! A value of an idempotent producer is in the log only once, however often it was sent.
//!
//! Sources: KIP-98, KAFKA-6683, KAFKA-9144; a broker that remembered only one of five batches in flight.

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let mut all = Vec::new();
    for (at, facts) in &case.places {
        let values = facts.values().into_iter().filter(|(v, _)| {
            case.sender(*v).is_some_and(|sender| case.producer(sender.who).is_idempotent)
        });
        all.extend(values.map(|(v, o)| (v, at.topic, at.id, at.p, o)));
    }
    all.sort_unstable();
    for pair in all.windows(2) {
        if let [(v, topic, id, p, o), (other, other_topic, other_id, other_p, other_o)] = pair
            && (v, topic, id) == (other, other_topic, other_id)
        {
            found.add(|| {
                let (v, topic) = (case.text(*v), case.text(*topic));
                format!("{v} is at {o} of {topic}-{p} and again at {other_o} of {topic}-{other_p}")
            });
        }
    }
}
