//! Converts a topic's settings to those of its logs.

use ottla_config::{BrokerConfig, CompressionType, TimestampType, TopicConfig};

use ottla_log::config::{Cleanup, CompressionTarget, LogConfig, TierSettings, TimestampKind};

pub(super) fn log_config(
    topic: &TopicConfig,
    broker: &BrokerConfig,
    unpack_memory_bytes: usize,
) -> LogConfig {
    // Sizes are positive: the configuration rejects others.
    let size = |bytes: i32| u32::try_from(bytes).unwrap_or(0);
    // The cleaner takes only complete segments, so a compacted log must begin new ones often enough.
    let is_compacted = topic.cleanup_policy.compact;
    let segment_ms_max = if is_compacted { topic.max_compaction_lag_ms } else { i64::MAX };
    let internal_bytes = topic.internal_segment_bytes.filter(|bytes| *bytes > 0);
    let (local_retention_ms, local_retention_bytes) = topic.local_retention();
    LogConfig {
        segment_bytes: size(internal_bytes.unwrap_or(topic.segment_bytes)),
        adapts_segment_bytes: false,
        segment_ms: topic.segment_ms.min(segment_ms_max),
        segment_jitter_ms: topic.segment_jitter_ms,
        segment_index_bytes: size(topic.segment_index_bytes),
        index_interval_bytes: size(topic.index_interval_bytes),
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
        cleanup_policy: Cleanup {
            delete: topic.cleanup_policy.delete,
            compact: topic.cleanup_policy.compact,
        },
        min_insync_replicas: topic.min_insync_replicas,
        max_message_bytes: size(topic.max_message_bytes),
        max_decompressed_message_bytes: size(topic.max_decompressed_message_bytes),
        unpack_memory_bytes,
        message_timestamp_type: match topic.message_timestamp_type {
            TimestampType::CreateTime => TimestampKind::CreateTime,
            TimestampType::LogAppendTime => TimestampKind::LogAppendTime,
        },
        message_timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        message_timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        compression: match topic.compression_type {
            CompressionType::Producer => CompressionTarget::Producer,
            CompressionType::Uncompressed => CompressionTarget::Uncompressed,
            CompressionType::Gzip => CompressionTarget::Gzip(topic.compression_gzip_level),
            CompressionType::Snappy => CompressionTarget::Snappy,
            CompressionType::Lz4 => CompressionTarget::Lz4,
            CompressionType::Zstd => CompressionTarget::Zstd(topic.compression_zstd_level),
        },
        flush_messages: topic.flush_messages,
        flush_ms: topic.flush_ms,
        delete_retention_ms: topic.delete_retention_ms,
        min_compaction_lag_ms: topic.min_compaction_lag_ms,
        max_compaction_lag_ms: topic.max_compaction_lag_ms,
        min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
        producer_id_expiration_ms: broker.log.producer_id_expiration_ms.into(),
        tier: TierSettings {
            is_on: topic.is_tiered,
            is_read_only: topic.is_tier_read_only || is_compacted,
            deletes_when_off: topic.deletes_tier_when_off,
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: topic.copy_lag_ms,
            copy_lag_bytes: topic.copy_lag_bytes,
        },
    }
}
