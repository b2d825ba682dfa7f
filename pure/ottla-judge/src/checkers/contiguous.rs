//! Checks that the offsets have no gaps when the whole log is read at the end of a run.
//!
//! In Kafka, only compaction and transactions leave gaps. This catches a size-limited fetch that skips to the next segment.

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for (at, facts) in case.remaining() {
        if case.topic(at.topic).has_gaps {
            continue;
        }
        let first = facts.finals.first().map(|(o, _)| *o);
        let Some(mut expected) = facts.bounds.map(|(start, _)| start).or(first) else { continue };
        for (o, v) in &facts.finals {
            if *o > expected {
                found.add(|| {
                    let at = case.place(at);
                    let v = case.text(*v);
                    format!("{at}: no records from {expected} on, then {v} at {o}")
                });
            }
            if *o < expected - 1 {
                let at = case.place(at);
                let v = case.text(*v);
                found.add(|| format!("{at}: {v} at {o} is before the log start"));
            }
            expected = expected.max(o + 1);
        }
        if let Some((_, end)) = facts.bounds
            && expected != end
        {
            let at = case.place(at);
            found.add(|| format!("{at}: the records end at {expected}, but the log ends at {end}"));
        }
    }
}
