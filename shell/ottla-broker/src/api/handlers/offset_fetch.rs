//! OffsetFetch (key 9): v1-10. Returns the committed offsets of groups.
//!
//! - v2+: null asks for all topics.
//! - v7+ (KIP-447): the client can ask for stable offsets, which no open transaction can change.
//! - v8+ (KIP-709): a request can have many groups.
//! - v10: topics are named by id.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str, Uuid};

use crate::api::access::RequestAccess;
use crate::api::context::RequestContext;
use crate::api::repeats::RepeatedNames;
use crate::node::Node;

/// First version whose responses have an error for the whole request.
const TOP_LEVEL_ERROR_VERSION: i16 = 2;
/// First version whose requests can have many groups.
const BATCHED_VERSION: i16 = 8;
/// First version that names topics by id.
const TOPIC_ID_VERSION: i16 = 10;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let access = RequestAccess::of(node, context, ApiKey::OffsetFetch);
    let access = access.as_deref();
    let require_stable = request.require_stable;
    if context.version >= BATCHED_VERSION {
        let mut groups = Vec::with_capacity(request.groups.len());
        let mut names = RepeatedNames::default();
        for group in request.groups {
            groups.push(match names.admit(&group.group_id) {
                Ok(()) => fetch(node, access, context.version, require_stable, group).await,
                Err(error) => failed(group.group_id, error),
            });
        }
        // A client gets only those of Ottla's own fields for which it has asked.
        let asked = &request.unknown_tagged_fields;
        let topics = groups.iter_mut().flat_map(|group| &mut group.topics);
        for partition in topics.flat_map(|topic| &mut topic.partitions) {
            let fields = &mut partition.unknown_tagged_fields;
            fields.retain(|field| asked.iter().any(|question| question.tag == field.tag));
        }
        return OffsetFetchResponse { groups, ..Default::default() };
    }
    let group = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics: request.topics.clone().map(|topics| topics.into_iter().map(widened).collect()),
        ..Default::default()
    };
    let answer = fetch(node, access, context.version, require_stable, group).await;
    single(context.version, request.topics.unwrap_or_default(), answer)
}

fn widened(topic: OffsetFetchRequestTopic) -> OffsetFetchRequestTopics {
    OffsetFetchRequestTopics {
        name: topic.name,
        partition_indexes: topic.partition_indexes,
        ..Default::default()
    }
}

async fn fetch<E: Env>(
    node: &Arc<Node<E>>,
    access: Option<&RequestAccess>,
    version: i16,
    require_stable: bool,
    mut group: OffsetFetchRequestGroup,
) -> OffsetFetchResponseGroup {
    let image = node.metadata.image();
    let by_id = version >= TOPIC_ID_VERSION;
    let group_id = group.group_id.clone();
    if let Some(Err(error)) = access.map(|access| access.check(AclResourceType::Group, &group_id)) {
        return failed(group_id, error);
    }
    let wants_all = group.topics.is_none();
    let unknown = match &mut group.topics {
        Some(topics) => complete(&image, by_id, topics),
        None => Vec::new(),
    };
    let command = |token| ShardCommand::OffsetFetch {
        token,
        image: Arc::clone(&image),
        require_stable,
        group,
    };
    let mut answer = match node.coordinators.groups.ask(&group_id, command).await {
        Ok(GroupReply::OffsetFetch(answer)) => answer,
        Ok(_) => return failed(group_id, ErrorCode::UnknownServerError),
        Err(error) => return failed(group_id, fetch_error(error)),
    };
    if let Some(access) = access {
        hide_denied(access, wants_all, &mut answer.topics);
    }
    if by_id && wants_all {
        // Deleted topics are left out: the response could not name them, because they have no id.
        answer.topics.retain_mut(|topic| match image.topics.get(&topic.name) {
            Some(known) if topic.topic_id == Uuid::ZERO || topic.topic_id == known.id => {
                topic.topic_id = known.id;
                true
            }
            _ => false,
        });
    }
    answer.topics.extend(unknown);
    answer
}

/// Leaves out the topics that the client may not see. If it has named them, they get an error instead of offsets.
fn hide_denied(
    access: &RequestAccess,
    wants_all: bool,
    topics: &mut Vec<OffsetFetchResponseTopics>,
) {
    if wants_all {
        return topics.retain(|topic| access.allows(AclResourceType::Topic, &topic.name));
    }
    for topic in topics {
        let Err(error) = access.check(AclResourceType::Topic, &topic.name) else { continue };
        for partition in &mut topic.partitions {
            *partition = OffsetFetchResponsePartitions {
                error_code: error.code(),
                ..no_offset(partition.partition_index)
            };
        }
    }
}

/// Adds the missing names and ids to the topics. Removes topics with unknown ids, and returns their part of the response.
fn complete(
    image: &MetadataImage,
    by_id: bool,
    topics: &mut Vec<OffsetFetchRequestTopics>,
) -> Vec<OffsetFetchResponseTopics> {
    let mut unknown = Vec::new();
    topics.retain_mut(|topic| {
        if !by_id {
            topic.topic_id = image.topics.id_of(&topic.name).unwrap_or(Uuid::ZERO);
            return true;
        }
        if let Some(known) = image.topics.by_id(topic.topic_id) {
            topic.name = known.name.clone();
            return true;
        }
        let partitions = topic.partition_indexes.iter().map(|index| no_offset(*index));
        unknown.push(OffsetFetchResponseTopics {
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        });
        false
    });
    unknown
}

fn no_offset(partition_index: i32) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        error_code: ErrorCode::UnknownTopicId.code(),
        ..Default::default()
    }
}

/// Clients handle only a few errors of this API. After NOT_COORDINATOR they look up the coordinator again.
fn fetch_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::CoordinatorNotAvailable => ErrorCode::NotCoordinator,
        other => other,
    }
}

fn failed(group_id: Str, error: ErrorCode) -> OffsetFetchResponseGroup {
    OffsetFetchResponseGroup { group_id, error_code: error.code(), ..Default::default() }
}

/// The response in the layout of v1-7, which has one group. v1 has only errors of partitions.
fn single(
    version: i16,
    asked: Vec<OffsetFetchRequestTopic>,
    answer: OffsetFetchResponseGroup,
) -> OffsetFetchResponse {
    let failed = answer.error_code != ErrorCode::None.code();
    let topics = if failed && version < TOP_LEVEL_ERROR_VERSION {
        asked.into_iter().map(|topic| failed_topic(topic, answer.error_code)).collect()
    } else {
        answer.topics.into_iter().map(narrowed).collect()
    };
    OffsetFetchResponse { topics, error_code: answer.error_code, ..Default::default() }
}

fn failed_topic(topic: OffsetFetchRequestTopic, error_code: i16) -> OffsetFetchResponseTopic {
    let partitions = topic
        .partition_indexes
        .iter()
        .map(|index| OffsetFetchResponsePartition { error_code, ..partition(no_offset(*index)) });
    let partitions = partitions.collect();
    OffsetFetchResponseTopic { name: topic.name, partitions, ..Default::default() }
}

fn narrowed(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
        ..Default::default()
    }
}

fn partition(wide: OffsetFetchResponsePartitions) -> OffsetFetchResponsePartition {
    OffsetFetchResponsePartition {
        partition_index: wide.partition_index,
        committed_offset: wide.committed_offset,
        committed_leader_epoch: wide.committed_leader_epoch,
        metadata: wide.metadata,
        error_code: wide.error_code,
        ..Default::default()
    }
}
