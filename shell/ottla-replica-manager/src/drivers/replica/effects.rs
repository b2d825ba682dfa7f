//! Carries out metadata records on this node: creates and deletes logs, and puts settings into force. This happens
//! after the records are committed and before the new image is published.
//!
//! To *set aside* a log is to move it to a `-stray` folder instead of deleting it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_log::LogError;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{MetadataImage, ResourceType, TopicImage};
use ottla_protocol::Uuid;
use ottla_replica::IsrMember;

use super::ReplicaDriver;
use crate::partition::registry::Assigned;

/// The work that a batch of records causes on this node. Work that several records cause is listed once.
#[derive(Debug, Default, PartialEq)]
pub(super) struct RecordEffects {
    /// New and changed partitions, by topic.
    partitions: BTreeMap<Uuid, BTreeSet<i32>>,
    removed_topics: BTreeSet<Uuid>,
    configured_topics: BTreeSet<String>,
    /// The dynamic settings of this broker or of all brokers changed.
    pub(super) broker_settings: bool,
    /// Brokers were registered, unregistered, fenced or unfenced, or changed their registration.
    brokers: bool,
}

impl RecordEffects {
    pub(super) fn of(records: &[MetadataRecord], node_id: i32) -> Self {
        let mut effects = Self::default();
        for record in records {
            match record {
                MetadataRecord::Partition(record) => {
                    effects.partition(record.topic_id, record.partition_id);
                }
                MetadataRecord::PartitionChange(record) => {
                    effects.partition(record.topic_id, record.partition_id);
                }
                MetadataRecord::RegisterBroker(_)
                | MetadataRecord::UnregisterBroker(_)
                | MetadataRecord::FenceBroker(_)
                | MetadataRecord::UnfenceBroker(_)
                | MetadataRecord::BrokerRegistrationChange(_) => effects.brokers = true,
                MetadataRecord::RemoveTopic(record) => {
                    effects.removed_topics.insert(record.topic_id);
                }
                MetadataRecord::Config(record) => {
                    let name = record.resource_name.as_str();
                    match ResourceType::from_code(record.resource_type) {
                        Some(ResourceType::Topic) => {
                            effects.configured_topics.insert(name.to_owned());
                        }
                        Some(ResourceType::Broker) => {
                            effects.broker_settings |=
                                name.is_empty() || name == node_id.to_string();
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        effects
    }

    fn partition(&mut self, topic: Uuid, index: i32) {
        self.partitions.entry(topic).or_default().insert(index);
    }
}

impl<E: Env> ReplicaDriver<E> {
    /// Carries out a batch of records. Returns the new role of each partition that it changed.
    pub(super) async fn carry_out(
        &self,
        image: &MetadataImage,
        effects: RecordEffects,
    ) -> Result<Vec<Assigned<E>>, LogError> {
        if effects.brokers {
            self.note_brokers(image);
        }
        let mut assigned = Vec::new();
        // Removals come first, because a new topic may have the name of a removed one.
        for id in effects.removed_topics {
            let gone = self.registry.remove_topic(id);
            self.clear_gone(image, &gone).await?;
            assigned.extend(gone);
        }
        for (id, indexes) in &effects.partitions {
            if let Some(topic) = image.topics.by_id(*id) {
                assigned.extend(self.assign(image, topic, indexes.iter().copied()).await?);
            }
        }
        // Settings are applied after roles. Otherwise a leader that has just been replaced could commit records with a lowered
        // `min.insync.replicas` and its old ISR.
        if effects.broker_settings {
            self.configure_topics(image.topics.iter().map(|topic| &**topic), image);
        }
        let configured = effects.configured_topics.iter();
        let configured = configured.filter_map(|name| image.topics.get(name));
        self.configure_topics(configured.map(|topic| &**topic), image);
        Ok(assigned)
    }

    /// Tells the leaders on this node which brokers may be in an ISR, and stores this broker's own epoch for
    /// AlterPartition.
    pub(super) fn note_brokers(&self, image: &MetadataImage) {
        if let Some(me) = image.brokers.get(self.node.node_id) {
            self.registry.node_wide().set_broker_epoch(me.epoch);
        }
        let active: Vec<IsrMember> = image
            .live_brokers()
            .map(|broker| IsrMember { id: broker.id, broker_epoch: broker.epoch })
            .collect();
        for topic in self.registry.topics() {
            for partition in topic.partitions().filter(|partition| partition.leads_others()) {
                partition.brokers_changed(&active);
            }
        }
    }

    /// Gives this node's replicas of these partitions the roles that the image assigns, and creates, deletes or sets
    /// aside their logs.
    pub(super) async fn assign(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        indexes: impl Iterator<Item = i32>,
    ) -> Result<Vec<Assigned<E>>, LogError> {
        self.assert_registered();
        let settings = self.topic_settings(image, topic);
        let indexes: Vec<i32> = indexes.collect();
        self.protect_doubted_logs(topic.id, &indexes);
        let assigned = self.with_space(|| self.registry.assign(topic, &indexes, &settings)).await?;
        self.clear_gone(image, &assigned).await?;
        Ok(assigned)
    }
}

#[cfg(test)]
mod tests;
