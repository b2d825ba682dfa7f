//! Checks that a value of an idempotent producer is in the log only once, however often it was sent.
//!
//! Sources: KIP-98, KAFKA-6683, KAFKA-9144; a broker that remembered only one of five batches in flight.
//!
//! There is one known exception: the first copy was deleted, and a replica then restarted its log after that offset, so that it has
//! no state for the producer.

use crate::case::JudgedHistory;
use crate::event::{RecordPlace, What};
use crate::names::Name;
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
            && !(p == other_p
                && is_forgotten(case, RecordPlace { topic: *topic, id: *id, p: *p }, *o, *other_o))
        {
            found.add(|| {
                let v = case.text(*v);
                let topic = case.text(*topic);
                format!("{v} is at {o} of {topic}-{p} and again at {other_o} of {topic}-{other_p}")
            });
        }
    }
}

/// Whether the exception applies: the record at `first` was deleted, and a replica restarted its log between the two offsets before
/// any client saw `second`.
fn is_forgotten(
    case: &JudgedHistory<'_>,
    place: RecordPlace<Name>,
    first: i64,
    second: i64,
) -> bool {
    let mut has_begun_anew = false;
    for event in &case.events {
        match event.what {
            What::BeganAnew { at, o } => has_begun_anew |= at == place && first < o && o <= second,
            What::Ack { at, o, .. } | What::Read { at, o, .. } if (at, o) == (place, second) => {
                break;
            }
            _ => {}
        }
    }
    has_begun_anew && case.may_be_deleted(place, &case.places[&place], first)
}
