//! Applies the cluster's dynamic settings. If a key is invalid on this node, the other keys still apply. Retention and compaction
//! are then suspended for the affected topics, so that no record is removed because of a setting that could not be read.

use std::sync::Arc;

use ottla_config::providers::{look_up_dynamic, needs_lookup};
use ottla_config::{BrokerConfig, Scope, review};
use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, TopicImage};

use super::ReplicaDriver;
use super::log_config::log_config;
use super::validation::validation;
use crate::partition::registry::{TopicSettings, is_internal};

impl<E: Env> ReplicaDriver<E> {
    /// The dynamic settings override those that this node was started with.
    pub async fn apply_broker_config(&self, image: &MetadataImage) {
        let own = (**image.configs.broker(self.node.node_id)).clone();
        let all = (**image.configs.all_brokers()).clone();
        for warning in own.iter().chain(&all).filter_map(|(key, text)| {
            review::missing_protection(key, text)
                .or_else(|| review::name_in_secret(key, text))
                .or_else(|| review::without_effect(Scope::Broker, key, text))
        }) {
            tracing::warn!("the dynamic setting {warning}");
        }
        let mut config = BrokerConfig::clone(&self.config.get());
        let reads_files = own.iter().chain(&all).any(|(key, text)| needs_lookup(key, text));
        let layers = config.layers.clone();
        let look_up = move || look_up_dynamic(&layers, own, all);
        let found =
            if reads_files { self.env.run_blocking(look_up).await.ok() } else { Some(look_up()) };
        // The node is stopping.
        let Some(found) = found else { return };
        config.layers = found.layers;
        let (config, invalid) = config.with_valid_dynamic(found.broker, found.default, &|config| {
            self.security.check_users(config)
        });
        self.config.set(config);
        let mut rejected = found.faults;
        rejected.extend(invalid.into_iter().map(|error| (error.key, error.message)));
        *self.invalid_keys.lock() = rejected.iter().map(|(key, _)| key.clone()).collect();
        for (key, error) in rejected {
            tracing::warn!(
                key, %error,
                "a dynamic setting is invalid on this node and has no effect; correct it with kafka-configs"
            );
        }
    }

    /// The dynamic settings that have no effect on this node: broker keys, and keys of its topics.
    pub fn invalid_settings(&self, image: &MetadataImage) -> Vec<String> {
        let mut invalid = self.invalid_keys.lock().clone();
        for topic in self.registry.topics() {
            let keys = BrokerConfig::invalid_topic_keys(image.configs.topic(&topic.name));
            invalid.extend(keys.map(|key| format!("{key} of {}", topic.name)));
        }
        invalid
    }

    pub(super) fn configure_topics<'a>(
        &self,
        topics: impl Iterator<Item = &'a TopicImage>,
        image: &MetadataImage,
    ) {
        for topic in topics {
            self.registry.configure(topic.id, &self.topic_settings(image, topic));
        }
    }

    pub(super) fn topic_settings(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
    ) -> TopicSettings {
        let overrides = image.configs.topic(&topic.name);
        let broker = self.config.get();
        let config = broker.topic_config(overrides);
        let mut log = log_config(&config, &broker, self.unpack_memory_bytes);
        // Kafka's sample configuration sets `log.segment.bytes` to its default, so that value counts as not set.
        log.adapts_segment_bytes = !overrides.contains_key("segment.bytes")
            && log.segment_bytes == ottla_log::LogConfig::default().segment_bytes;
        let lacks_default = self.invalid_keys.lock().iter().any(|key| key.starts_with("log."));
        if lacks_default || BrokerConfig::invalid_topic_keys(overrides).next().is_some() {
            (log.retention_ms, log.retention_bytes, log.min_compaction_lag_ms) = (-1, -1, i64::MAX);
            log.tier.deletes_when_off = false;
        }
        // Internal topics are never tiered, because coordinators load their logs from the disk.
        log.tier.is_on &= !is_internal(&topic.name);
        if broker.ottla.retention_paused {
            (log.retention_ms, log.retention_bytes) = (-1, -1);
        }
        TopicSettings {
            log: Arc::new(log),
            validation: validation(&topic.name, &config, self.unpack_memory_bytes),
            throttled_leaders: config.leader_replication_throttled_replicas,
            throttled_followers: config.follower_replication_throttled_replicas,
        }
    }
}
