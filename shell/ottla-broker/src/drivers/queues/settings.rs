//! Converts a share group's settings to those of its queues (share-partitions).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_config::{BrokerConfig, GroupConfig, ShareOffsetReset};
use ottla_metadata::image::MetadataImage;
use ottla_queue::{QueueRules, RetryBackoff, TimeRule};

#[derive(Debug)]
pub(super) struct QueueSettings {
    pub(super) rules: QueueRules,
    pub(super) reads_committed: bool,
    pub(super) offset_reset: ShareOffsetReset,
    pub(super) dead_letter_topic: String,
    pub(super) provides_topic: bool,
    pub(super) copies_records: bool,
    pub(super) keeps_headers: bool,
}

/// Caches the queue settings of groups until the metadata or the broker's settings change.
#[derive(Default)]
pub(super) struct QueueSettingsCache {
    source: Option<(i64, Arc<BrokerConfig>)>,
    /// The settings of the groups that have overrides. Only those are cached by name, so the metadata bounds the size of this map.
    by_group: BTreeMap<String, Arc<QueueSettings>>,
    default: Option<Arc<QueueSettings>>,
}

impl QueueSettingsCache {
    pub(super) fn of(
        &mut self,
        group: &str,
        image: &MetadataImage,
        config: Arc<BrokerConfig>,
    ) -> Arc<QueueSettings> {
        let is_current = |(offset, known): &(i64, Arc<BrokerConfig>)| {
            *offset == image.next_offset && Arc::ptr_eq(known, &config)
        };
        if !self.source.as_ref().is_some_and(is_current) {
            let source = Some((image.next_offset, Arc::clone(&config)));
            *self = Self { source, ..Self::default() };
        }
        if let Some(known) = self.by_group.get(group) {
            return Arc::clone(known);
        }
        let own = image.configs.group(group);
        let read = || Arc::new(convert(&config.group_config(own), image));
        Arc::clone(match own.is_empty() {
            true => self.default.get_or_insert_with(read),
            false => self.by_group.entry(group.to_owned()).or_insert_with(read),
        })
    }
}

fn convert(group: &GroupConfig, image: &MetadataImage) -> QueueSettings {
    let time_rule = |header: &str, after_ms: i64| TimeRule {
        header: Some(header.to_owned()).filter(|name| !name.is_empty()),
        after_ms: Some(after_ms).filter(|ms| *ms > 0),
    };
    let backoff = RetryBackoff {
        first_ms: group.retry_backoff_ms,
        multiplier: group.retry_backoff_multiplier,
        max_ms: group.retry_backoff_max_ms,
    };
    QueueSettings {
        rules: QueueRules {
            lock_ms: group.share_record_lock_duration_ms.into(),
            delivery_limit: i16::try_from(group.share_delivery_count_limit).unwrap_or(i16::MAX),
            locks_max: group.share_partition_max_record_locks.into(),
            may_renew: group.share_renew_acknowledge_enable,
            has_dead_letters: !group.dead_letter_topic.is_empty()
                && image.features.has_dead_letters(),
            backoff: Some(backoff).filter(|backoff| backoff.first_ms > 0),
            delay: time_rule(&group.delay_header, group.delay_ms),
            // Each queue takes this from its own topic.
            retention_ms: None,
            time_to_live: time_rule(&group.ttl_header, group.ttl_ms),
            orders_by_key: group.order_by_key,
        },
        reads_committed: group.share_reads_committed(),
        offset_reset: group.share_offset_reset(),
        dead_letter_topic: group.dead_letter_topic.clone(),
        provides_topic: group.dead_letters_provide_topic,
        copies_records: group.dead_letter_copy_record || group.dead_letters_keep_headers,
        keeps_headers: group.dead_letters_keep_headers,
    }
}
