//! The rules for the settings of a tiered topic. The errors have Kafka's texts where tools may look for them.

use crate::keys::topic_level::TopicConfig;
use crate::snapshot::BrokerConfig;

/// This value of a local retention setting means the same as the topic's total retention.
const AS_TOTAL: i64 = -2;

impl TopicConfig {
    /// The local retention in milliseconds and in bytes. Negative means no limit.
    pub fn local_retention(&self) -> (i64, i64) {
        let of = |local, total| if local == AS_TOTAL { total } else { local };
        (
            of(self.local_retention_ms, self.retention_ms),
            of(self.local_retention_bytes, self.retention_bytes),
        )
    }
}

pub(crate) fn fault(config: &BrokerConfig, topic: &TopicConfig) -> Option<String> {
    if !topic.is_tiered {
        return None;
    }
    if config.ottla.tier_url.is_none() {
        return Some(SYSTEM_OFF.to_owned());
    }
    if topic.cleanup_policy.compact {
        return Some(COMPACTED.to_owned());
    }
    let (local_ms, local_bytes) = topic.local_retention();
    let limits = [
        ("bytes", topic.retention_bytes, local_bytes, topic.copy_lag_bytes),
        ("ms", topic.retention_ms, local_ms, topic.copy_lag_ms),
    ];
    limits.into_iter().find_map(|(unit, total, local, lag)| {
        let invalid = format!("Invalid value {local} for configuration local.retention.{unit}");
        if total >= 0 && local < 0 {
            Some(format!("{invalid}: Value must not be -1 as retention.{unit} value is set as {total}."))
        } else if total >= 0 && local > total {
            Some(format!("{invalid}: Value must not be more than retention.{unit} property value: {total}"))
        } else if topic.is_tier_read_only && local != total {
            Some(format!(
                "{invalid}: with remote.log.copy.disable=true it must be -2 or equal to retention.{unit}, because no \
                 more records leave the disk"
            ))
        } else if local >= 0 && lag > local {
            Some(format!(
                "Invalid value {lag} for configuration remote.copy.lag.{unit}: Value must not be more than the local \
                 retention {local}"
            ))
        } else {
            None
        }
    })
}

pub(crate) fn fault_of_change(current: &TopicConfig, next: &TopicConfig) -> Option<&'static str> {
    (current.is_tiered && !next.is_tiered && !next.deletes_tier_when_off).then_some(LEFT_BEHIND)
}

const SYSTEM_OFF: &str = "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote \
                          log storage. Set ottla.tier.url on every node first.";
const COMPACTED: &str = "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an \
                         empty list.";
const LEFT_BEHIND: &str = "It is invalid to disable remote storage without deleting remote data. To keep the records \
                           readable, set `remote.storage.enable=true,remote.log.copy.disable=true`. To delete them, set \
                           `remote.storage.enable=false,remote.log.delete.on.disable=true`.";
