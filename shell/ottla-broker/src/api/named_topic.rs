//! Finds the topic or partition that a request names.

use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica_manager::{HostedPartition, HostedTopic};

use crate::fetch_session::CachedPartitionKey;
use crate::node::Node;

/// Leader epoch sent by clients that do not track epochs.
pub(super) const ANY_EPOCH: i32 = -1;

/// A topic in a request: by name, or by id in versions since KIP-516.
#[derive(Debug, Clone, Copy)]
pub(super) enum NamedTopic<'a> {
    Name(&'a Str),
    Id(Uuid),
}

impl<'a> From<&'a CachedPartitionKey> for NamedTopic<'a> {
    fn from(key: &'a CachedPartitionKey) -> Self {
        match key.topic_id.is_zero() && !key.topic.is_empty() {
            true => NamedTopic::Name(&key.topic),
            false => NamedTopic::Id(key.topic_id),
        }
    }
}

impl<'a> NamedTopic<'a> {
    /// `by_id` says which of the two fields the request's version has.
    pub(super) fn new(by_id: bool, name: &'a Str, id: Uuid) -> Self {
        if by_id { NamedTopic::Id(id) } else { NamedTopic::Name(name) }
    }

    /// The topic, wherever its replicas are. Otherwise UNKNOWN_TOPIC_OR_PARTITION or UNKNOWN_TOPIC_ID.
    pub(super) fn in_cluster(self, image: &MetadataImage) -> Result<&Arc<TopicImage>, ErrorCode> {
        match self {
            NamedTopic::Name(name) => {
                image.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)
            }
            NamedTopic::Id(id) => image.topics.by_id(id).ok_or(ErrorCode::UnknownTopicId),
        }
    }

    /// The topic, if this node has replicas of it. NOT_LEADER_OR_FOLLOWER if only other nodes have.
    pub(super) fn on_node<E: Env>(self, node: &Node<E>) -> Result<Arc<HostedTopic<E>>, ErrorCode> {
        self.hosted(node).ok_or_else(|| match self.in_cluster(&node.metadata.image()) {
            Ok(_) => ErrorCode::NotLeaderOrFollower,
            Err(unknown) => unknown,
        })
    }

    /// A partition that has a replica on this node, in any role. NOT_LEADER_OR_FOLLOWER if only other nodes have one.
    pub(super) fn partition<E: Env>(
        self,
        node: &Node<E>,
        index: i32,
    ) -> Result<Arc<HostedPartition<E>>, ErrorCode> {
        if let Some(partition) = self.hosted(node).and_then(|topic| topic.partition(index).cloned())
        {
            return Ok(partition);
        }
        let image = node.metadata.image();
        Err(error_without_replica(Some(self.in_cluster(&image)?), index))
    }

    fn hosted<E: Env>(self, node: &Node<E>) -> Option<Arc<HostedTopic<E>>> {
        match self {
            NamedTopic::Name(name) => node.partitions.topic(name),
            NamedTopic::Id(id) => node.partitions.topic_by_id(id),
        }
    }
}

/// The error for a partition without a replica on this node: it is on other nodes, or does not exist.
pub(super) fn error_without_replica(topic: Option<&Arc<TopicImage>>, index: i32) -> ErrorCode {
    match topic.and_then(|topic| topic.partitions.get(&index)) {
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

/// A partition that this node leads, in the leader epoch that the client sent.
pub(super) fn led_partition<E: Env>(
    node: &Node<E>,
    topic: &Str,
    index: i32,
    client_epoch: i32,
) -> Result<Arc<HostedPartition<E>>, ErrorCode> {
    let partition = replica_partition(node, topic, index, client_epoch)?;
    partition.check_leader()?;
    Ok(partition)
}

/// A partition that this node leads or follows, in the leader epoch that the client sent.
pub(super) fn replica_partition<E: Env>(
    node: &Node<E>,
    topic: &Str,
    index: i32,
    client_epoch: i32,
) -> Result<Arc<HostedPartition<E>>, ErrorCode> {
    let partition = NamedTopic::Name(topic).partition(node, index)?;
    partition.check_leader_epoch(client_epoch)?;
    partition.check_replica()?;
    Ok(partition)
}
