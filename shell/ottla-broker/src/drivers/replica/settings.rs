//! Puts the cluster's dynamic settings into force. A key that is invalid on this node leaves the others in force, and
//! no record is removed by settings that were not read whole.

use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, TopicImage};

use super::ReplicaDriver;
use super::log_config::log_config;
use super::validation::validation;
use crate::partition::registry::TopicSettings;
use crate::security::users;

impl<E: Env> ReplicaDriver<E> {
    /// The dynamic settings override those that this node was started with.
    pub(crate) fn apply_broker_config(&self, image: &MetadataImage) {
        let own = (**image.configs.broker(self.node.node_id)).clone();
        let all = (**image.configs.all_brokers()).clone();
        let (config, rejected) = self.config.get().with_valid_dynamic(own, all, &users::check);
        self.config.set(config);
        *self.invalid_keys.lock() = rejected.iter().map(|error| error.key.clone()).collect();
        for error in rejected {
            tracing::warn!(
                key = error.key, %error,
                "a dynamic setting is invalid on this node and has no effect; correct it with kafka-configs"
            );
        }
    }

    /// The dynamic settings that have no effect on this node: broker keys, and keys of its topics.
    pub(crate) fn invalid_settings(&self, image: &MetadataImage) -> Vec<String> {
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
        let config = self.config.get().topic_config(overrides);
        let mut log = log_config(&config);
        let lacks_default = self.invalid_keys.lock().iter().any(|key| key.starts_with("log."));
        if lacks_default || BrokerConfig::invalid_topic_keys(overrides).next().is_some() {
            (log.retention_ms, log.retention_bytes, log.min_compaction_lag_ms) = (-1, -1, i64::MAX);
        }
        TopicSettings {
            log: Arc::new(log),
            validation: validation(&topic.name, &config),
            throttled_leaders: config.leader_replication_throttled_replicas,
            throttled_followers: config.follower_replication_throttled_replicas,
        }
    }
}
