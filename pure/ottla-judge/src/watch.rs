//! Checks of the replication invariants while a cluster runs. A simulation or a test reports what it sees on the nodes, and gets
//! each violation at once, without waiting for the end of the run.
//!
//! Each log, whether a partition or the metadata log, is identified by a number.

mod copied;
mod equal;
mod high_watermark;
mod in_sync;
mod kept;
mod last_values;
mod one_history;
mod one_leader;
mod one_place;
mod one_vote;
mod same_files;
mod stable;

pub use copied::{COPY_SIGN, Copied};
pub use equal::Equal;
pub use high_watermark::HighWatermark;
pub use in_sync::InSync;
pub use kept::Kept;
pub use last_values::{KeyedValue, LastValues};
pub use one_history::{LogEntry, OneHistory};
pub use one_leader::OneLeader;
pub use one_place::OnePlace;
pub use one_vote::{Ballot, OneVote};
pub use same_files::{Files, SameFiles, Stored};
pub use stable::Stable;

use crate::verdict::Violation;

pub type NodeNumber = i32;
pub type LogId = u32;

/// Result of a check that found a violation.
pub(crate) fn violation(promise: &'static str, text: String) -> Option<Violation> {
    Some(Violation { promise, text })
}

#[cfg(test)]
mod tests;
