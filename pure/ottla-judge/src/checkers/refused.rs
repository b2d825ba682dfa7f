//! A record that was finally rejected is not in the log.
//!
//! Sources: KAFKA-7866, KAFKA-9666: the producer got an error, but the record was appended.

use std::collections::BTreeSet;

use crate::case::JudgedHistory;
use crate::event::What;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    let refused: BTreeSet<_> = case
        .events
        .iter()
        .filter_map(|event| match event.what {
            What::Refused { v, .. } => Some(v),
            _ => None,
        })
        .collect();
    if refused.is_empty() {
        return;
    }
    for (at, facts) in &case.places {
        for (v, o) in facts.values() {
            if refused.contains(&v) {
                let at = case.place(*at);
                let v = case.text(v);
                found.add(|| format!("{at}: {v} was rejected, but is at {o}"));
            }
        }
    }
}
