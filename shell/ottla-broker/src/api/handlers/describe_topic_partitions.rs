//! DescribeTopicPartitions (key 75): v0. Returns partitions of topics in pages, ordered by topic name (KIP-966). The
//! cursor of a page is the first partition of the next one.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use ottla_env::Env;
use ottla_metadata::image::{PartitionRegistration, TopicImage};
use ottla_metadata::topic_name;
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::messages::describe_topic_partitions_request::{self, TopicRequest};
use ottla_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use ottla_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::api::access::RequestAccess;
use crate::api::context::RequestContext;
use crate::api::operations;
use crate::api::view::ListenerView;
use crate::node::Node;

/// Largest number of partitions in a page: Kafka's `max.request.partition.size.limit`.
const PARTITIONS_MAX: i32 = 2000;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = node.metadata.image();
    let access = RequestAccess::of(node, context, ApiKey::DescribeTopicPartitions);
    page(&ListenerView::new(&image, &context.listener), &request, access.as_deref())
}

fn page(
    view: &ListenerView<'_>,
    request: &DescribeTopicPartitionsRequest,
    access: Option<&RequestAccess>,
) -> DescribeTopicPartitionsResponse {
    let image = view.image;
    if request.cursor.as_ref().is_some_and(|cursor| !is_valid(cursor, request)) {
        return invalid(request);
    }
    let (from, first_index) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.as_str(), cursor.partition_index),
        None => ("", 0),
    };
    let mut page = ResponsePage {
        view,
        room: request.response_partition_limit.clamp(1, PARTITIONS_MAX) as usize,
        topics: Vec::new(),
        next: None,
    };
    let first_of = |name: &str| if name == from { first_index } else { 0 };
    if request.topics.is_empty() {
        for topic in image.topics.iter_from(from) {
            let is_visible =
                access.is_none_or(|access| access.allows(AclResourceType::Topic, &topic.name));
            if is_visible && !page.add(topic, first_of(&topic.name)) {
                break;
            }
        }
    } else {
        let names: BTreeSet<&Str> = request.topics.iter().map(|topic| &topic.name).collect_set();
        for name in names.into_iter().filter(|name| name.as_str() >= from) {
            if let Some(Err(error)) =
                access.map(|access| access.check(AclResourceType::Topic, name))
            {
                page.topics.push(failed(name, error));
                continue;
            }
            let more = match image.topics.get(name) {
                Some(topic) => page.add(topic, first_of(name)),
                None => page.add_missing(name),
            };
            if !more {
                break;
            }
        }
    }
    DescribeTopicPartitionsResponse {
        topics: page.topics,
        next_cursor: page.next,
        ..Default::default()
    }
}

/// Whether the cursor can be from an earlier page of the same request.
fn is_valid(
    cursor: &describe_topic_partitions_request::Cursor,
    request: &DescribeTopicPartitionsRequest,
) -> bool {
    let asked = |topic: &TopicRequest| topic.name == cursor.topic_name;
    cursor.partition_index >= 0 && (request.topics.is_empty() || request.topics.iter().any(asked))
}

/// Returns INVALID_REQUEST for every topic.
fn invalid(request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|topic| failed(&topic.name, ErrorCode::InvalidRequest));
    DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() }
}

fn failed(name: &Str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        topic_authorized_operations: operations::NOT_ASKED,
        ..Default::default()
    }
}

struct ResponsePage<'a> {
    view: &'a ListenerView<'a>,
    /// Number of partitions that still fit.
    room: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic>,
    next: Option<Cursor>,
}

impl ResponsePage<'_> {
    /// Adds the partitions of a topic that still fit. Returns false if the page is full, and sets the cursor.
    fn add(&mut self, topic: &TopicImage, first_index: i32) -> bool {
        if self.room == 0 {
            return self.stop_before(&topic.name, 0);
        }
        let mut rest = topic.partitions.iter_from(Bound::Included(&first_index));
        let partitions: Vec<_> = rest
            .by_ref()
            .take(self.room)
            .map(|(index, partition)| partition_of(self.view, *index, partition))
            .collect();
        self.room -= partitions.len();
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(topic.name.clone()),
            topic_id: topic.id,
            is_internal: topic.is_internal(),
            partitions,
            topic_authorized_operations: operations::TOPIC,
            ..Default::default()
        });
        match rest.next() {
            Some((index, _)) => self.stop_before(&topic.name, *index),
            None => true,
        }
    }

    fn add_missing(&mut self, name: &Str) -> bool {
        if self.room == 0 {
            return self.stop_before(name, 0);
        }
        let code = match topic_name::validate(name) {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(_) => ErrorCode::InvalidTopicException,
        };
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: code.code(),
            name: Some(name.clone()),
            is_internal: topic_name::is_internal(name),
            topic_authorized_operations: operations::TOPIC,
            ..Default::default()
        });
        true
    }

    fn stop_before(&mut self, name: &Str, partition_index: i32) -> bool {
        self.next =
            Some(Cursor { topic_name: name.clone(), partition_index, ..Default::default() });
        false
    }
}

fn partition_of(
    view: &ListenerView<'_>,
    partition_index: i32,
    partition: &PartitionRegistration,
) -> DescribeTopicPartitionsResponsePartition {
    // As in Kafka, a partition without a leader is no error here.
    let (leader_id, _) = view.leader(partition);
    DescribeTopicPartitionsResponsePartition {
        partition_index,
        leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.to_vec(),
        isr_nodes: partition.isr.to_vec(),
        eligible_leader_replicas: Some(partition.eligible_leader_replicas.to_vec()),
        last_known_elr: Some(partition.last_known_elr.to_vec()),
        offline_replicas: view.offline_replicas(partition),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests;
