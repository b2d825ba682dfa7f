//! Counts the acknowledgements of a worker by their result, and reports the records that the share group has given up.

use std::collections::BTreeSet;

use ottla_client::{AckOutcome, LockedRecord, ShareAck};

use crate::output::{self, escape_control};

#[derive(Default)]
pub(super) struct AckTally {
    accepted: u64,
    released: u64,
    pub(super) rejected: u64,
    unconfirmed: u64,
    /// The number of records that failed at their last allowed delivery attempt.
    pub(super) given_up: u64,
    /// Partition and offset of the records that are being released after their last delivery attempt.
    last_attempts: BTreeSet<(i32, i64)>,
}

impl AckTally {
    /// Notes that this record has had its last delivery attempt, so that the group gives it up when it is released.
    pub(super) fn expect_end(&mut self, record: &LockedRecord) {
        self.last_attempts.insert((record.partition, record.offset));
    }

    pub(super) fn count(&mut self, outcomes: &[AckOutcome]) {
        for AckOutcome { partition, offset, ack, result, .. } in outcomes {
            let is_last = *ack == ShareAck::Release
                && self.last_attempts.remove(&(partition.partition, *offset));
            match (result, ack) {
                (Ok(()), ShareAck::Accept) => self.accepted += 1,
                (Ok(()), ShareAck::Release) if is_last => self.given_up += 1,
                (Ok(()), ShareAck::Release) => self.released += 1,
                (Ok(()), ShareAck::Reject) => self.rejected += 1,
                (Ok(()), _) => {}
                (Err(error), _) => {
                    self.unconfirmed += u64::from(*ack != ShareAck::Renew);
                    let error = error.to_string();
                    output::eprint_line(&format!(
                        "warning: {partition} offset {offset} may be delivered again: {}",
                        escape_control(&error)
                    ));
                }
            }
        }
    }

    pub(super) fn summary(&self) -> String {
        let AckTally { accepted, released, rejected, unconfirmed, given_up, .. } = self;
        let end = if *given_up > 0 { format!(", {given_up} given up") } else { String::new() };
        format!(
            "{accepted} accepted, {released} released, {rejected} rejected, {unconfirmed} not confirmed{end}"
        )
    }
}
