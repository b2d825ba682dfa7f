//! Applies the metadata image to this node: creates, opens and deletes logs, and puts settings into force. It gets
//! every batch of committed records before the new image is published.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;

use super::NodeHandles;
use super::fetchers::Fetchers;
use crate::identity::{ConfigCell, NodeIdentity};
use crate::log::{DataDirs, LogError};
use crate::partition::registry::{HostedPartition, PartitionRegistry};

mod effects;
mod log_config;

/// The replicas of this node, and its dynamic settings.
pub(crate) struct ReplicaDriver<E: Env> {
    data_dirs: DataDirs<E>,
    registry: Arc<PartitionRegistry<E>>,
    config: ConfigCell,
    node: NodeIdentity,
    fetchers: Arc<Fetchers<E>>,
}

impl<E: Env> ReplicaDriver<E> {
    pub(crate) fn new(handles: &NodeHandles<E>, registry: Arc<PartitionRegistry<E>>) -> Arc<Self> {
        let NodeHandles { env, identity: node, config, data_dirs, meters } = handles.clone();
        let office = Arc::clone(registry.office());
        let fetchers = Fetchers::new(env, data_dirs.clone(), config.clone(), office, meters);
        Arc::new(Self { data_dirs, registry, config, node, fetchers })
    }

    /// Stops all fetchers.
    pub(crate) async fn stop(&self) {
        self.fetchers.stop().await;
    }

    /// Applies the first image of this process: puts the cluster's settings into force, deletes the logs of deleted
    /// topics, and opens every partition that has a replica here. A partition without a log gets an empty one: the
    /// previous process died after the partition was assigned and before it created the log.
    pub(crate) async fn open(
        &self,
        image: &Arc<MetadataImage>,
        removed_topics: &BTreeSet<Uuid>,
    ) -> Result<(), LogError> {
        self.apply_broker_config(image);
        self.note_brokers(image);
        self.clear_strays(image, removed_topics).await?;
        let mut assigned = Vec::new();
        for topic in image.topics.iter() {
            assigned.extend(self.assign(image, topic, topic.partitions.keys().copied()).await?);
        }
        self.fetchers.follow(image, assigned);
        Ok(())
    }

    /// Applies a batch of records. `image` includes them.
    pub(crate) async fn apply(
        &self,
        image: &Arc<MetadataImage>,
        records: &[MetadataRecord],
    ) -> Result<(), LogError> {
        let assigned = self.carry_out(image, records).await?;
        self.fetchers.follow(image, assigned);
        Ok(())
    }

    /// Fetches into the replica's new log, after a move to another data directory.
    pub(crate) fn refetch(&self, partition: &Arc<HostedPartition<E>>) {
        self.fetchers.refetch(partition);
    }

    /// Handles logs of partitions that are not in the image. The log of a deleted topic is deleted, because the
    /// topic's name may be in use again. Any other log is kept but not served: if the metadata log were lost,
    /// deleting would lose all data of the cluster.
    async fn clear_strays(
        &self,
        image: &MetadataImage,
        removed_topics: &BTreeSet<Uuid>,
    ) -> Result<(), LogError> {
        for partition in self.data_dirs.partitions() {
            let id = partition.id();
            let is_known = image.topics.partition(id.topic_id, id.partition).is_some();
            if id.topic_id == Uuid::ONE || is_known {
                continue;
            }
            let (topic, partition) = (&id.topic, id.partition);
            // If another topic has the name, this one was deleted.
            let is_replaced = image.topics.contains(topic);
            if !removed_topics.contains(&id.topic_id) && !is_replaced {
                tracing::warn!(
                    %topic, topic_id = %id.topic_id, partition,
                    "found the log of a topic that is not in the cluster's metadata; clients \
                     cannot read it, but its files are kept"
                );
                continue;
            }
            loop {
                match self.data_dirs.delete_partition(
                    id.topic_id,
                    partition,
                    ottla_log::RemovalReason::TopicDeleted,
                ) {
                    Ok(_) => break,
                    Err(LogError::Busy) => self.data_dirs.wait_for_space().await,
                    Err(error) => return Err(error),
                }
            }
            tracing::info!(
                %topic, topic_id = %id.topic_id, partition,
                "deleted the log of a topic that was deleted from the cluster while this node was \
                 down"
            );
        }
        Ok(())
    }
}
