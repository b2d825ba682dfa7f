//! A producer's records in a partition are in the order in which they were sent.
//!
//! Sources: KIP-98 (sequence numbers), Jepsen's "nonmonotonic send". This covers only producers that guarantee the
//! order: idempotent ones, and those with one request in flight.

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for (at, facts) in &case.places {
        let mut last = BTreeMap::new();
        for (o, v) in &facts.finals {
            let Some(sender) = case.sender(*v) else { continue };
            let producer = case.producer(sender.who);
            if !producer.is_idempotent && !producer.is_ordered {
                continue;
            }
            if let Some((before, nth)) = last.insert(sender.who, (*v, sender.nth))
                && sender.nth < nth
            {
                found.add(|| {
                    let v = case.text(*v);
                    let before = case.text(before);
                    format!(
                        "{}: {v} at {o} was sent before {before}, but follows it",
                        case.place(*at)
                    )
                });
            }
        }
    }
}
