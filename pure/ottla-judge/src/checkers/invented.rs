//! Checks that consumers get only records that were sent, and only from the partition that they were sent to.
//!
//! Sources: KAFKA-19012 (a buffer that was used again), bit rot. The CRC finds a corrupt
//! byte, so it is never served.

use crate::case::JudgedHistory;
use crate::verdict::FoundViolations;

pub(super) fn check(case: &JudgedHistory<'_>, found: &mut FoundViolations) {
    for (at, facts) in &case.places {
        for (v, o) in facts.values() {
            let sender = case.sender(v);
            if sender.is_some_and(|sender| {
                sender.at.topic == at.topic && (sender.at.p < 0 || sender.at.p == at.p)
            }) {
                continue;
            }
            found.add(|| {
                let place = case.place(*at);
                let v = case.text(v);
                match sender {
                    None => format!("{place}: {v:?} at {o} was never sent"),
                    Some(sender) => {
                        format!("{place}: {v} at {o} was sent to {}", case.place(sender.at))
                    }
                }
            });
        }
    }
}
