//! Committed records are on stable storage of enough replicas, so a power failure of all nodes loses none of them.
//!
//! Sources: Raft, leader completeness; KIP-966 (the last replica standing).

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// Checks the durable copies of committed records.
#[derive(Debug, Default)]
pub struct Stable;

impl Stable {
    /// Checks that at least `enough` nodes have the committed records on stable storage. `holders` are the nodes that have all
    /// `committed` records there.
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
