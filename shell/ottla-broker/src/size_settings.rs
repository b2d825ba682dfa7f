//! Checksums of the settings that limit the size of a topic. The balancer forgets a topic's peak sizes when its checksum changes.
//! Brokers report their own checksums, because their defaults may differ from those of the controller.

use ottla_config::BrokerConfig;
use ottla_config::resolve::Overrides;
use ottla_protocol::Uuid;
use ottla_protocol::records::crc32c;

/// The keys of a topic that limit its size on a broker's disk, each with this node's default.
pub(crate) struct SizeSettings {
    defaults: Vec<(&'static str, String)>,
}

impl SizeSettings {
    pub(crate) fn of(config: &BrokerConfig) -> SizeSettings {
        let topic = &config.topic_defaults;
        let defaults = vec![
            ("cleanup.policy", format!("{:?}", topic.cleanup_policy)),
            ("retention.ms", topic.retention_ms.to_string()),
            ("retention.bytes", topic.retention_bytes.to_string()),
            ("ottla.retention.paused", config.ottla.retention_paused.to_string()),
            ("segment.ms", topic.segment_ms.to_string()),
            ("segment.bytes", topic.segment_bytes.to_string()),
            ("delete.retention.ms", topic.delete_retention_ms.to_string()),
            ("min.compaction.lag.ms", topic.min_compaction_lag_ms.to_string()),
            ("max.compaction.lag.ms", topic.max_compaction_lag_ms.to_string()),
            ("min.cleanable.dirty.ratio", topic.min_cleanable_dirty_ratio.to_string()),
            ("remote.storage.enable", topic.is_tiered.to_string()),
            ("remote.log.copy.disable", topic.is_tier_read_only.to_string()),
            ("remote.copy.lag.ms", topic.copy_lag_ms.to_string()),
            ("remote.copy.lag.bytes", topic.copy_lag_bytes.to_string()),
            ("local.retention.ms", topic.local_retention_ms.to_string()),
            ("local.retention.bytes", topic.local_retention_bytes.to_string()),
        ];
        SizeSettings { defaults }
    }

    /// The checksum includes the topic's id, so that a topic that is deleted and created again gets another one.
    pub(crate) fn checksum(&self, topic_id: Uuid, overrides: &Overrides) -> u32 {
        let mut bytes = topic_id.0.to_vec();
        for (key, default) in &self.defaults {
            bytes.extend(overrides.get(*key).unwrap_or(default).as_bytes());
            bytes.push(0);
        }
        crc32c(&bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_changes_exactly_with_the_id_and_the_limits_in_force() {
        let pairs = |all: &[(&str, &str)]| -> Overrides {
            all.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let checksum = |id: u8, of_topic: &[(&str, &str)], of_brokers: &[(&str, &str)]| {
            let config =
                BrokerConfig::defaults().with_dynamic(Default::default(), pairs(of_brokers));
            SizeSettings::of(&config.unwrap()).checksum(Uuid([id; 16]), &pairs(of_topic))
        };
        let usual = checksum(1, &[], &[]);
        let shorter = [("log.retention.ms", "1000")];
        assert_ne!(checksum(2, &[], &[]), usual);
        assert_ne!(checksum(1, &[], &shorter), usual);
        assert_eq!(checksum(1, &[("retention.ms", "604800000")], &shorter), usual);
        assert_eq!(checksum(1, &[("min.insync.replicas", "2")], &[]), usual);
        for setting in [
            ("retention.ms", "1000"),
            ("retention.bytes", "1000"),
            ("cleanup.policy", "compact"),
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1000"),
            ("local.retention.bytes", "1000"),
        ] {
            assert_ne!(checksum(1, &[setting], &[]), usual, "{setting:?}");
        }
    }
}
