//! Checks that consumers get all records of a transaction, or none.
//!
//! Sources: KIP-98; a transaction that was half committed after an election, and one that a late marker cut in two (Redpanda 6019
//! and 1384).

use std::collections::BTreeMap;

use crate::case::JudgedHistory;
use crate::event::{RecordPlace, What};
use crate::names::Name;
use crate::verdict::FoundViolations;

/// Evidence that a transaction is only partly visible: one of its values that the final read of the log found, and one that it did
/// not find although nothing was deleted.
#[derive(Default)]
struct Halves {
    there: Option<Name>,
    missing: Option<Name>,
}

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    if !case.is_closed {
        return;
    }
    let finals = case.places.values().flat_map(|facts| &facts.finals);
    let mut there: Vec<Name> = finals.map(|(_, v)| *v).collect();
    there.sort_unstable();
    let mut transactions: BTreeMap<Name, Halves> = BTreeMap::new();
    for event in &case.events {
        let What::Part { txn, v } = event.what else { continue };
        let halves = transactions.entry(txn).or_default();
        if there.binary_search(&v).is_ok() {
            halves.there.get_or_insert(v);
        } else if case.sender(v).is_some_and(|sender| is_complete(case, sender.at)) {
            halves.missing.get_or_insert(v);
        }
    }
    for (txn, halves) in transactions {
        if let Halves { there: Some(there), missing: Some(missing) } = halves {
            found.add(|| {
                let txn = case.text(txn);
                let there = case.text(there);
                let missing = case.text(missing);
                format!("transaction {txn}: consumers get {there}, but not {missing}")
            });
        }
    }
}

/// Whether the final read covers the partition, and nothing was deleted from it.
fn is_complete(case: &JudgedHistory<'_>, at: RecordPlace<Name>) -> bool {
    let is_kept = |at: &RecordPlace<Name>| {
        !case.deleted_topics.contains(&(at.topic, at.id)) && case.topic(at.topic).keep.is_none()
    };
    let mut places =
        case.places.iter().filter(|(place, _)| (place.topic, place.p) == (at.topic, at.p));
    places.any(|(_, facts)| facts.bounds.is_some() && facts.delete_attempted == 0)
        && case.places.keys().filter(|place| place.topic == at.topic).all(is_kept)
}
