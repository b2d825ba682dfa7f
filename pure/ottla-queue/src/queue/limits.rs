//! The limits on waiting records. Below them, a waiting record holds up no other.

use super::SharedQueue;
use crate::notices::QueueLimit;

/// Every share coordinator stores so many ranges of a partition.
pub(super) const RANGES_ASSURED: i64 = 40_000;
/// A partition takes in no further records while it has so many ranges and keyed records in memory. Each takes about
/// 100 bytes.
const TRACKED_MAX: usize = 3_500_000;
/// Every partition may track so many, even if the node has no room.
const TRACKED_ASSURED: usize = 5000;
/// The scan pauses while so many records wait for their keys. With few keys it would read the whole backlog.
const BLOCKED_MAX: i64 = 1_100_000;

impl SharedQueue {
    /// The ranges and keyed records in memory.
    pub fn tracked(&self) -> usize {
        self.spans.len() + self.order.len()
    }

    /// Tells whether the queues of this node together track as much as they may.
    pub fn set_node_full(&mut self, is_node_full: bool) {
        self.is_node_full = is_node_full;
    }

    /// Tells how many ranges the share coordinator stores.
    pub fn allow_ranges(&mut self, ranges_max: usize) {
        self.ranges_max = i64::try_from(ranges_max).unwrap_or(i64::MAX);
    }

    /// The limit that may keep ready records below `upper` from workers.
    pub fn limit(&self, upper: i64) -> Option<QueueLimit> {
        if self.rules.reorders() && self.storable_end() < upper {
            return Some(QueueLimit::StoredRanges);
        }
        let known_end = if self.rules.scans() { self.scan_from() } else { self.spans.end() };
        self.memory_limit().filter(|_| known_end < upper)
    }

    /// The reason why the queue looks at no further records. Kafka's window needs no such limit.
    pub(super) fn memory_limit(&self) -> Option<QueueLimit> {
        let tracked_max = if self.is_node_full { TRACKED_ASSURED } else { TRACKED_MAX };
        if self.spans.sums().blocked >= BLOCKED_MAX {
            Some(QueueLimit::Keys)
        } else {
            (self.rules.reorders() && self.tracked() >= tracked_max).then_some(QueueLimit::Memory)
        }
    }

    /// The end of the offsets that may get a stored range of their own. Beyond it, only records whose ranges will join
    /// are served.
    pub(super) fn storable_end(&self) -> i64 {
        self.end_within(self.ranges_max - 2000 - 3 * self.rules.locks_max)
    }

    /// The end of the offsets that may be served at all.
    pub(super) fn servable_end(&self) -> i64 {
        self.end_within(self.ranges_max - 1000 - 2 * self.rules.locks_max)
    }

    /// No end while there are at most so many stored ranges, and else that of the first window.
    fn end_within(&self, stored_ranges: i64) -> i64 {
        match self.spans.sums().stored_ranges > stored_ranges {
            true => self.spans.start().saturating_add(self.rules.locks_max),
            false => i64::MAX,
        }
    }
}
