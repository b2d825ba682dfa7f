//! Checks that deleted records stay deleted, for example that a restart keeps the log start offset that DeleteRecords set
//! (KIP-107). Only fetches that were sent after the deletion was acknowledged count.

use crate::case::JudgedHistory;
use crate::event::UNKNOWN;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for (at, facts) in &case.places {
        let Some((_, start)) = facts.deleted.last() else { continue };
        for (o, v) in facts.finals.iter().take_while(|(o, _)| o < start) {
            let at = case.place(*at);
            let v = case.text(*v);
            found.add(|| {
                format!(
                    "{at}: {v} at {o} still exists, although records below {start} were deleted"
                )
            });
        }
        if let Some((first, _)) = facts.bounds
            && first < *start
        {
            let at = case.place(*at);
            found.add(|| {
                format!(
                    "{at}: the log starts at {first}, although records below {start} were deleted"
                )
            });
        }
        for read in facts.reads.iter().filter(|read| read.since != UNKNOWN) {
            let before = facts.deleted.partition_point(|(t, _)| *t < read.since);
            let start = before.checked_sub(1).map_or(0, |last| facts.deleted[last].1);
            if read.o < start {
                let at = case.place(*at);
                let v = case.text(read.v);
                let o = read.o;
                found.add(|| format!("{at}: a consumer got {v} at {o}, although records below {start} were deleted"));
            }
        }
    }
}
