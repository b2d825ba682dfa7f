//! A committed record never changes: an offset has the same record on all nodes, for ever.
//!
//! Sources: Raft, figure 3, state machine safety and log matching; KIP-101, KIP-279, KAFKA-6361,
//! KAFKA-18991, KAFKA-14704.

use std::collections::BTreeMap;

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// A record: the epoch in which it was written, and a number for its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogEntry {
    pub epoch: i32,
    pub value: u64,
}

/// The committed records of all logs.
#[derive(Debug, Default)]
pub struct OneHistory {
    committed: BTreeMap<LogId, Vec<LogEntry>>,
}

impl OneHistory {
    /// All records that any node has called committed.
    pub fn committed(&self, log: LogId) -> &[LogEntry] {
        self.committed.get(&log).map_or(&[], Vec::as_slice)
    }

    /// `node` reports that `entries`, starting at offset `from`, are committed.
    pub fn commits(
        &mut self,
        log: LogId,
        node: NodeNumber,
        from: usize,
        entries: &[LogEntry],
    ) -> Option<Violation> {
        let known = self.committed.entry(log).or_default();
        if from > known.len() {
            let text = format!(
                "log {log}: node {node} committed from offset {from} on, but only {} records are known to be committed",
                known.len()
            );
            return violation("one_history", text);
        }
        for (at, entry) in (from..).zip(entries) {
            match known.get(at) {
                None => known.push(*entry),
                Some(before) if before == entry => {}
                Some(before) => {
                    let text = format!(
                        "log {log}: the committed record at offset {at} is {before:?}, but node {node} has {entry:?}"
                    );
                    return violation("one_history", text);
                }
            }
        }
        None
    }
}
