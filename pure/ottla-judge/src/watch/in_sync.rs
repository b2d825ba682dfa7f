//! Every in-sync replica has all committed records, so that it can become the leader.
//!
//! Sources: KIP-101, KIP-841 (a fenced broker in the ISR), KIP-903, KAFKA-13916; a new leader that kept the
//! old ISR without checking who had caught up.

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// Checks the logs of in-sync replicas.
#[derive(Debug, Default)]
pub struct InSync;

impl InSync {
    /// Checks that `node`, which the controller has in the ISR and whose log ends at `end`, has all `committed` records.
    pub fn is_in(log: LogId, node: NodeNumber, end: i64, committed: i64) -> Option<Violation> {
        if end >= committed {
            return None;
        }
        let text = format!(
            "log {log}: node {node} is in sync, but has only {end} of {committed} committed records"
        );
        violation("in_sync", text)
    }
}
