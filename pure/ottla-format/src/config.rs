//! Topic settings of a partition's log, with Kafka's defaults. `ottla-config` reads and checks them.

/// The clock that sets the timestamps of a topic's records: `message.timestamp.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampKind {
    /// The producer's clock sets one for each record.
    #[default]
    CreateTime,
    /// The broker's clock sets one for each batch.
    LogAppendTime,
}

/// The compression of stored batches: `compression.type`, with the level of its codec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CompressionTarget {
    /// Keep the producer's compression.
    #[default]
    Producer,
    /// Without compression.
    Uncompressed,
    /// gzip with a level from 1 to 9, or -1 for the default of the library.
    Gzip(i32),
    /// Snappy, which has no levels.
    Snappy,
    /// lz4, at the only level that its library has.
    Lz4,
    /// zstd with a level from -131072 to 22.
    Zstd(i32),
}

/// `cleanup.policy`. Both may be set. If neither is, the log grows without a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cleanup {
    /// Delete old segments by time and size.
    pub delete: bool,
    /// Keep only the last value of each key.
    pub compact: bool,
}

/// Settings of tiered storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierSettings {
    /// `remote.storage.enable`.
    pub is_on: bool,
    /// `remote.log.copy.disable`.
    pub is_read_only: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_when_off: bool,
    /// -1 means no limit.
    pub local_retention_ms: i64,
    /// -1 means no limit.
    pub local_retention_bytes: i64,
    /// A sealed segment is uploaded once it has this age, or once `copy_lag_bytes` were written after it. With -1, local retention
    /// decides.
    pub copy_lag_ms: i64,
    pub copy_lag_bytes: i64,
}

impl TierSettings {
    /// Whether records move to the tier.
    pub fn uploads(&self) -> bool {
        self.is_on && !self.is_read_only
    }

    /// Whether the tiered records must be deleted. Turning tiered storage off without `remote.log.delete.on.disable` keeps them.
    pub fn is_given_up(&self) -> bool {
        !self.is_on && self.deletes_when_off
    }
}

impl Default for TierSettings {
    fn default() -> TierSettings {
        TierSettings {
            is_on: false,
            is_read_only: false,
            deletes_when_off: false,
            local_retention_ms: -1,
            local_retention_bytes: -1,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
        }
    }
}

/// Settings of one log. The names are Kafka's, with `_` instead of `.`.
#[derive(Debug, Clone, PartialEq)]
pub struct LogConfig {
    pub segment_bytes: u32,
    /// Whether `segment_bytes` is only the default, so that a size limit may lower it; see [`LogConfig::roll_bytes`].
    pub adapts_segment_bytes: bool,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: u32,
    pub index_interval_bytes: u32,
    /// -1 means no limit.
    pub retention_ms: i64,
    /// -1 means no limit.
    pub retention_bytes: i64,
    pub cleanup_policy: Cleanup,
    /// Replicas that must have a record before it is acknowledged with acks=all. The broker checks it, not the log.
    pub min_insync_replicas: i32,
    pub max_message_bytes: u32,
    /// Limit for a decompressed batch.
    pub max_decompressed_message_bytes: u32,
    /// Limit for the decompressed bytes that the check of a producer's batch has in memory together. It follows the node's memory
    /// budget, and is no setting of the topic.
    pub unpack_memory_bytes: usize,
    pub message_timestamp_type: TimestampKind,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
    pub compression: CompressionTarget,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub delete_retention_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    /// A producer id expires after this time without a write. It is a setting of the broker, not of the topic.
    pub producer_id_expiration_ms: i64,
    pub tier: TierSettings,
}

impl LogConfig {
    /// The size at which a segment ends.
    ///
    /// Retention removes only whole segments, so a log exceeds its size limit by up to one of them. With the default of 1 GiB, a
    /// limit of some megabytes would have no effect. So a segment has at most half of the smallest limit. A local limit does
    /// not lower it below [`TIER_OBJECT_BYTES_MIN`].
    pub fn roll_bytes(&self) -> u32 {
        if !self.adapts_segment_bytes {
            return self.segment_bytes;
        }
        let total = self.cleanup_policy.delete.then_some(self.retention_bytes);
        let local = self.tier.uploads().then_some(self.tier.local_retention_bytes);
        let half = |limit: Option<i64>| {
            let limit = limit.filter(|limit| *limit >= 0);
            limit.and_then(|limit| u32::try_from(limit / 2).ok()).unwrap_or(u32::MAX)
        };
        let for_total = half(total).max(ROLL_BYTES_MIN);
        half(local).max(TIER_OBJECT_BYTES_MIN).min(for_total).min(self.segment_bytes)
    }
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            adapts_segment_bytes: false,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * DAY_MS,
            retention_bytes: -1,
            cleanup_policy: Cleanup { delete: true, compact: false },
            min_insync_replicas: 1,
            max_message_bytes: (1 << 20) + 12,
            max_decompressed_message_bytes: 2_147_483_639,
            unpack_memory_bytes: usize::MAX,
            message_timestamp_type: TimestampKind::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: 3_600_000,
            compression: CompressionTarget::Producer,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            delete_retention_ms: DAY_MS,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            producer_id_expiration_ms: DAY_MS,
            tier: TierSettings::default(),
        }
    }
}

/// The size from which an object in the tier is worth its requests. It takes about 27 with three replicas, or 800 for a GB.
pub const TIER_OBJECT_BYTES_MIN: u32 = 32 << 20;
/// The least `segment.bytes` that Kafka allows.
const ROLL_BYTES_MIN: u32 = 1 << 20;
const DAY_MS: i64 = 86_400_000;
