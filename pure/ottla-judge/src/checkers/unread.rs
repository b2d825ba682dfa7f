//! A record that a consumer got still exists at the end.
//!
//! Sources: KAFKA-9835, KAFKA-14704: a record was served before it was committed, and lost with the next
//! failure.

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    if !case.is_closed {
        return;
    }
    for (at, facts) in case.remaining() {
        let mut reads: Vec<_> = facts.reads.iter().map(|read| (read.o, read.v)).collect();
        reads.sort_unstable();
        reads.dedup();
        for (o, v) in reads {
            // If the offset has another value instead, the checker `one_value` reports that.
            if facts.final_at(o).is_none() && !case.may_be_deleted(at, facts, o) {
                let at = case.place(at);
                let v = case.text(v);
                found.add(|| format!("{at}: a consumer got {v} at {o}, but the record is lost"));
            }
        }
    }
}
