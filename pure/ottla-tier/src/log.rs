//! The facts about one replica's log that tiered storage needs for its decisions.

use std::ops::Range;
use std::sync::Arc;

use ottla_format::config::{Cleanup, LogConfig};
use ottla_format::epochs::EpochCache;
use ottla_format::retention::{Bounds, SegmentFacts, plan};

use crate::object::TierObject;

/// The state of a log at one moment. The offsets are ordered:
/// `log_start_offset <= whole_start <= local_log_start <= last_stable <= high_watermark <= log_end`.
#[derive(Debug, Clone)]
pub struct TieredLog {
    /// False until the log has learned its log start offset from the bucket. Until then, that offset is 0.
    pub is_attached: bool,
    /// This process already had the log before tiering was turned on for its topic, so it expects no objects.
    pub was_untiered: bool,
    /// The log start offset: the first offset that clients can read, also from the tier.
    pub log_start_offset: i64,
    /// The records below this offset were deleted from the local disk on purpose. The local log start offset is higher if segment
    /// files at the front of the log are missing.
    pub whole_start: i64,
    /// The local log start offset.
    pub local_log_start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
    /// The end offset of the last segment file. Later records are only in the write-ahead log.
    pub flushed_end: i64,
    pub log_end: i64,
    /// The leader epochs from the log start offset on.
    pub epochs: EpochCache,
    pub segments: Vec<SegmentFacts>,
    /// The offset ranges of damaged and missing records, in ascending order, except those whose loss an operator has accepted.
    pub flaws: Vec<Range<i64>>,
    pub config: Arc<LogConfig>,
    /// The wall clock time at which this snapshot was taken.
    pub now_ms: i64,
}

impl TieredLog {
    /// # Panics
    /// If the offsets are not in order.
    pub fn assert_ordered(&self) {
        let chain = [
            self.log_start_offset,
            self.whole_start,
            self.local_log_start,
            self.last_stable,
            self.high_watermark,
            self.log_end,
        ];
        assert!(chain.is_sorted(), "the offsets of a tiered log are in order: {chain:?}");
    }

    /// Whether the object has this log's records. After an unclean election, the bucket may also have objects from the diverged log
    /// of an earlier leader (KAFKA-15241).
    pub fn owns(&self, object: &TierObject) -> bool {
        object.offsets.end <= self.log_end && self.epoch_at(object.offsets.end - 1) == object.epoch
    }

    /// The epoch for the name of an object that ends with `offset`.
    pub fn epoch_at(&self, offset: i64) -> i32 {
        self.epochs.epoch_for_offset(offset).unwrap_or(0)
    }

    /// The local log start offset that `local.retention.ms` and `local.retention.bytes` ask for.
    pub fn wanted_start(&self) -> i64 {
        let tier = &self.config.tier;
        if !tier.uploads() {
            return self.local_log_start;
        }
        let local = LogConfig {
            retention_ms: tier.local_retention_ms,
            retention_bytes: tier.local_retention_bytes,
            cleanup_policy: Cleanup { delete: true, compact: false },
            ..LogConfig::default()
        };
        let bounds = Bounds {
            local_log_start: self.local_log_start,
            high_watermark: self.last_stable.min(self.flushed_end),
            log_end: self.flushed_end,
        };
        let segments: Vec<_> = self.segments.iter().map(|segment| self.aging(segment)).collect();
        plan(&segments, &bounds, self.now_ms, &local).new_local_log_start
    }

    /// The segment as retention should see it. If it has a timestamp in the future, its age counts from its last write instead. It
    /// would otherwise keep itself and all later segments on the disk (KAFKA-20609).
    pub(crate) fn aging(&self, segment: &SegmentFacts) -> SegmentFacts {
        let is_future = segment.max_timestamp > self.now_ms;
        SegmentFacts {
            max_timestamp: if is_future { -1 } else { segment.max_timestamp },
            ..*segment
        }
    }

    /// The segments with their offsets.
    pub fn spans(&self) -> impl Iterator<Item = (&SegmentFacts, Range<i64>)> {
        let ends = self.segments.iter().skip(1).map(|next| next.base_offset);
        let ends = ends.chain([self.flushed_end]);
        self.segments.iter().zip(ends).map(|(one, end)| (one, one.base_offset..end))
    }
}
