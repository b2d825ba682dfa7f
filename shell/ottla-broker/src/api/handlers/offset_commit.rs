//! OffsetCommit (key 8): v2-10. Stores the committed offsets of a group. Members send their generation, other consumers
//! -1.
//!
//! v10 (KIP-848) names topics by id. For earlier versions this handler adds the id, so that a topic that is deleted and
//! created again does not inherit committed offsets.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use ottla_protocol::{ErrorCode, Uuid};

use crate::api::context::RequestContext;
use crate::api::log_starts;
use crate::api::named_topic::NamedTopic;
use crate::log::TransactionRule;
use crate::node::Node;

/// First version that names topics by id.
pub(in crate::api) const TOPIC_ID_VERSION: i16 = 10;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let version = context.version;
    let image = node.metadata.image();
    // The response has the topics in the order of the request. The coordinator's errors are added below.
    let asked = std::mem::take(&mut request.topics);
    let mut topics = Vec::with_capacity(asked.len());
    for topic in asked.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let (answer, known) = split(&image, version, topic);
        topics.push(answer);
        request.topics.extend(known);
    }
    if !request.topics.is_empty() {
        match commit(node, version, request).await {
            Ok(GroupReply::OffsetCommit(response)) => add_errors(&mut topics, &response),
            Ok(_) => fail(&mut topics, ErrorCode::UnknownServerError),
            Err(error) => fail(&mut topics, error),
        }
    }
    OffsetCommitResponse { topics, ..Default::default() }
}

async fn commit<E: Env>(
    node: &Node<E>,
    version: i16,
    request: OffsetCommitRequest,
) -> Result<GroupReply, ErrorCode> {
    let groups = &node.coordinators.groups;
    let live = groups.shard_of(&request.group_id).await?;
    let log_starts = log_starts::of_commit(node, &live, &request).await;
    let command = |token| ShardCommand::OffsetCommit { token, version, request, log_starts };
    groups.commit_in_shard(&live, TransactionRule::Any, command).await
}

/// Separates the partitions of a topic: those that do not exist get an error in the response, the others go to the coordinator.
fn split(
    image: &MetadataImage,
    version: i16,
    mut asked: OffsetCommitRequestTopic,
) -> (OffsetCommitResponseTopic, Option<OffsetCommitRequestTopic>) {
    let by_id = version >= TOPIC_ID_VERSION;
    let named = NamedTopic::new(by_id, &asked.name, asked.topic_id);
    let known = named.in_cluster(image);
    let unknown = known.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
    let exists = |index: i32| known.is_ok_and(|topic| topic.partitions.get(&index).is_some());
    let partitions = asked.partitions.iter().map(|partition| {
        let index = partition.partition_index;
        let error = if exists(index) { ErrorCode::None } else { unknown };
        OffsetCommitResponsePartition {
            partition_index: index,
            error_code: error.code(),
            ..Default::default()
        }
    });
    let answer = OffsetCommitResponseTopic {
        name: asked.name.clone(),
        topic_id: if by_id { asked.topic_id } else { Uuid::ZERO },
        partitions: partitions.collect(),
        ..Default::default()
    };
    let mut errors = answer.partitions.iter().map(|partition| partition.error_code);
    asked.partitions.retain(|_| errors.next() == Some(ErrorCode::None.code()));
    if asked.partitions.is_empty() {
        return (answer, None);
    }
    let known = known.ok().map(|topic| OffsetCommitRequestTopic {
        name: topic.name.clone(),
        topic_id: topic.id,
        ..asked
    });
    (answer, known)
}

/// Copies the coordinator's errors into the response. The coordinator got the partitions without an error, and returns them in the
/// same order.
fn add_errors(topics: &mut [OffsetCommitResponseTopic], response: &OffsetCommitResponse) {
    let answered = response.topics.iter().flat_map(|topic| &topic.partitions);
    let open = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    let open = open.filter(|partition| partition.error_code == ErrorCode::None.code());
    for (partition, answer) in open.zip(answered) {
        assert_eq!(
            partition.partition_index, answer.partition_index,
            "the coordinator returns the partitions in the order of its request"
        );
        partition.error_code = answer.error_code;
    }
}

/// Gives all partitions that have no error this one.
fn fail(topics: &mut [OffsetCommitResponseTopic], error: ErrorCode) {
    let open = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in open.filter(|partition| partition.error_code == ErrorCode::None.code()) {
        partition.error_code = error.code();
    }
}
