//! Limits on how many records of a share partition may wait: for their delay, for a back-off, or for an older record with the same
//! key. Waiting records take up offset ranges, both in memory and at the share coordinator. Below these limits, a record that waits
//! does not hold up any other.

use super::SharedQueue;
use crate::notices::QueueLimit;

/// Every share coordinator, including Kafka's, can store at least this many ranges of a partition.
pub(super) const RANGES_ASSURED: i64 = 40_000;
/// A partition tracks no further records while it has this many ranges and keyed records in memory. Each takes about 100 bytes.
const TRACKED_MAX: usize = 3_500_000;
/// Every partition may keep this many ranges and keyed records in memory, even if the node's overall limit is reached.
const TRACKED_ASSURED: usize = 5000;
/// The scan, which reads the keys of records before their delivery, pauses while this many records wait for an older record with
/// the same key. With few distinct keys, it would otherwise read the whole backlog.
const BLOCKED_MAX: i64 = 1_100_000;

impl SharedQueue {
    /// The number of ranges and keyed records in memory.
    pub fn tracked(&self) -> usize {
        self.spans.len() + self.order.len()
    }

    /// Sets whether all queues of this node together have reached their memory limit.
    pub fn set_node_full(&mut self, is_node_full: bool) {
        self.is_node_full = is_node_full;
    }

    /// Sets how many ranges the share coordinator can store.
    pub fn allow_ranges(&mut self, ranges_max: usize) {
        self.ranges_max = i64::try_from(ranges_max).unwrap_or(i64::MAX);
    }

    /// The limit, if any, that currently keeps deliverable records below `upper` from consumers.
    pub fn limit(&self, upper: i64) -> Option<QueueLimit> {
        if self.rules.reorders() && self.storable_end() < upper {
            return Some(QueueLimit::StoredRanges);
        }
        let known_end = if self.rules.scans() { self.scan_from() } else { self.spans.end() };
        if known_end < upper { self.memory_limit() } else { None }
    }

    /// The memory limit, if any, that keeps the queue from tracking further records. A group that delivers in Kafka's order needs
    /// none, because its window of in-flight records is bounded.
    pub(super) fn memory_limit(&self) -> Option<QueueLimit> {
        let tracked_max = if self.is_node_full { TRACKED_ASSURED } else { TRACKED_MAX };
        if self.spans.sums().blocked >= BLOCKED_MAX {
            Some(QueueLimit::Keys)
        } else {
            (self.rules.reorders() && self.tracked() >= tracked_max).then_some(QueueLimit::Memory)
        }
    }

    /// The offset below which a delivery may add a new range to the state at the share coordinator. It limits nothing until that
    /// state is nearly full. Beyond it, only records whose range will merge with an existing one are delivered.
    pub(super) fn storable_end(&self) -> i64 {
        self.end_within(self.ranges_max - 2000 - 3 * self.rules.locks_max)
    }

    /// The offset from which no record is delivered at all, because the state at the share coordinator is full. `i64::MAX` while it
    /// has room.
    pub(super) fn servable_end(&self) -> i64 {
        self.end_within(self.ranges_max - 1000 - 2 * self.rules.locks_max)
    }

    /// `i64::MAX` while at most `stored_ranges` ranges are stored. Otherwise the end of Kafka's window: the start offset plus
    /// `locks_max`.
    fn end_within(&self, stored_ranges: i64) -> i64 {
        match self.spans.sums().stored_ranges > stored_ranges {
            true => self.spans.start().saturating_add(self.rules.locks_max),
            false => i64::MAX,
        }
    }
}
