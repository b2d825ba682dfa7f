//! Committed records are on stable storage of enough replicas, so a power failure of all nodes loses none of them.
//!
//! Sources: Raft, leader completeness; KIP-966 (the last replica standing).

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// Checks the durable copies of committed records.
#[derive(Debug, Default)]
pub struct Stable;

impl Stable {
    /// `holders` have all `committed` records on stable storage. At least `enough` nodes must have them.
    pub fn holds(
        log: LogId,
        committed: usize,
        holders: &[NodeNumber],
        enough: usize,
    ) -> Option<Violation> {
        if holders.len() >= enough {
            return None;
        }
        let text = format!(
            "log {log}: {committed} committed records are durable only on nodes {holders:?}, but {enough} nodes must have them"
        );
        violation("stable", text)
    }
}
