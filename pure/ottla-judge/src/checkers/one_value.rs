//! Checks that an offset never has two different records, in acknowledgements, in fetches or in the final read of the log.
//!
//! Sources: KIP-101, KIP-279, KAFKA-6361, KAFKA-7866; Jepsen's "inconsistent offsets".

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for (at, facts) in &case.places {
        let mut by_offset: Vec<_> = facts.values().into_iter().map(|(v, o)| (o, v)).collect();
        by_offset.sort_unstable();
        for pair in by_offset.windows(2) {
            if let [(o, one), (other_o, other)] = pair
                && o == other_o
            {
                found.add(|| {
                    let one = case.text(*one);
                    let other = case.text(*other);
                    format!("{}: offset {o} has both {one} and {other}", case.place(*at))
                });
            }
        }
    }
}
