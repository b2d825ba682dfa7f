//! Checks that a high watermark never falls: neither at a leader within its epoch, nor in the responses of one process.
//!
//! Sources: KIP-101, KIP-207 (monotonic reads after failover), KAFKA-2334. The check also finds a new leader that starts
//! with high watermark 0.

use std::collections::BTreeMap;

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// The latest high watermarks.
#[derive(Debug, Default)]
pub struct HighWatermark {
    /// The last reported high watermark for each log, node and run of that node's process.
    known: BTreeMap<(LogId, NodeNumber, u64), i64>,
}

impl HighWatermark {
    /// `node` reports a high watermark. `life` counts the runs of its process.
    pub fn says(
        &mut self,
        log: LogId,
        node: NodeNumber,
        life: u64,
        mark: i64,
    ) -> Option<Violation> {
        let known = self.known.entry((log, node, life)).or_insert(mark);
        if mark < *known {
            let text =
                format!("log {log}: the high watermark of node {node} fell from {known} to {mark}");
            return violation("high_watermark", text);
        }
        *known = mark;
        None
    }
}
