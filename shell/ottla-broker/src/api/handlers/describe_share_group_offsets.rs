//! DescribeShareGroupOffsets (key 90): v0-1. Returns the start offsets of share groups (KIP-932). v1 has the lag: the
//! records from the start offset to the high watermark that are not finished (KIP-1226).
//!
//! Any broker answers for named topics. Only the group's coordinator knows all of its topics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_coordinator::group::share::command::{ShareGroupAnswer, ShareGroupCommand};
use ottla_coordinator::share_state::records::StoredShare;
use ottla_coordinator::{ShareProgress, ShareStateKey, StateOperation};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as AskedGroup;
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupStarts,
    DescribeShareGroupOffsetsResponsePartition as PartitionStart,
    DescribeShareGroupOffsetsResponseTopic as TopicStarts,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsRequest,
};
use ottla_protocol::private_fields::{GivenUp, QueueProgress};
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_trees::{CollectTree, IndirectSort};

use super::list_offsets::{CONSUMER, LATEST};
use crate::api::context::RequestContext;
use crate::api::repeats::RepeatedNames;
use crate::api::share_groups::{check_feature, error_of};
use crate::node::Node;

const LAG_VERSION: i16 = 1;
const UNKNOWN: i64 = -1;

/// A topic id and a partition.
type TopicPlace = (Uuid, i32);

/// The optional parts of a response.
#[derive(Clone, Copy)]
struct WantedParts {
    lag: bool,
    given_up: bool,
    progress: bool,
}

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let mut groups = Vec::new();
    let mut names = RepeatedNames::default();
    let wanted = WantedParts {
        lag: context.version >= LAG_VERSION,
        given_up: GivenUp::is_asked(&request.unknown_tagged_fields),
        progress: QueueProgress::is_asked(&request.unknown_tagged_fields),
    };
    for asked in request.groups {
        let group_id = asked.group_id.clone();
        let described = match names.admit(&group_id) {
            Ok(()) => describe(node, asked, wanted).await,
            Err(code) => Err(Refusal::bare(code)),
        };
        let (error_code, error_message) = error_of(described.as_ref().err());
        let topics = described.unwrap_or_default();
        groups.push(GroupStarts {
            group_id,
            topics,
            error_code,
            error_message,
            ..Default::default()
        });
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }
}

/// The stored state of a share group that this node coordinates, with the lag and all tagged fields.
pub(crate) async fn of_own_group<E: Env>(node: &Node<E>, group: &Str) -> Option<Vec<TopicStarts>> {
    let asked = AskedGroup { group_id: group.clone(), topics: None, ..Default::default() };
    describe(node, asked, WantedParts { lag: true, given_up: true, progress: true }).await.ok()
}

async fn describe<E: Env>(
    node: &Node<E>,
    asked: AskedGroup,
    wanted: WantedParts,
) -> Result<Vec<TopicStarts>, Refusal> {
    let image = node.metadata.image();
    let group = asked.group_id;
    check_feature(&image)?;
    let has_added = wanted.progress && asked.topics.is_none();
    let mut topics = match asked.topics {
        Some(topics) => {
            topics.into_iter().map(|topic| (topic.topic_name, topic.partitions)).collect()
        }
        None => all_topics(node, &image, &group).await?,
    };
    let added = if has_added { add_new_partitions(&image, &mut topics) } else { Vec::new() };
    // As in Kafka, unknown topics come last.
    topics.indirect_sort_by_key(|(name, _)| !image.topics.contains(name));
    let known =
        topics.iter().filter_map(|(name, partitions)| Some((image.topics.get(name)?, partitions)));
    let places =
        known.flat_map(|(topic, partitions)| partitions.iter().map(|index| (topic.id, *index)));
    // No share group has state before the state topic exists, and a read-only request must not create that topic.
    let has_states = !group.is_empty() && image.topics.contains("__share_group_state");
    let places: BTreeSet<TopicPlace> = places
        .filter(|(id, index)| has_states && image.topics.partition(*id, *index).is_some())
        .collect_set();
    let question = |(topic_id, partition)| {
        (ShareStateKey { group: group.clone(), topic_id, partition }, StateOperation::Summarize)
    };
    let mut states =
        node.coordinators.share_state.ask(places.into_iter().map(question).collect()).await;
    for place in added {
        if let Some(Ok(stored)) = states.get_mut(&place)
            && !is_counted(stored)
        {
            stored.progress = ShareProgress::at(0);
        }
    }
    let started =
        states.iter().filter(|(_, state)| wanted.lag && state.as_ref().is_ok_and(is_counted));
    let ends = high_watermarks(node, &image, started.map(|(place, _)| *place).collect()).await;

    let topics = topics.into_iter().map(|(topic_name, partitions)| {
        let topic_id = image.topics.id_of(&topic_name).unwrap_or_default();
        let partitions = partitions.into_iter().map(|partition_index| {
            let place = (topic_id, partition_index);
            let none = PartitionStart {
                partition_index,
                start_offset: UNKNOWN,
                lag: UNKNOWN,
                ..Default::default()
            };
            match states.get(&place) {
                None => none,
                Some(Err(refusal)) => {
                    let (error_code, error_message) = error_of(Some(refusal));
                    PartitionStart { error_code, error_message, ..none }
                }
                Some(Ok(stored @ StoredShare { leader_epoch, progress, .. })) => {
                    let finished =
                        progress.start_offset.saturating_add(progress.complete_count.into());
                    let lag =
                        ends.get(&place).map_or(UNKNOWN, |end| end.saturating_sub(finished).max(0));
                    let given_up = wanted.given_up.then(|| GivenUp::field(progress.given_up));
                    let known = QueueProgress {
                        first_unfinished: stored.first_unfinished.unwrap_or(progress.start_offset),
                        finished,
                        removed_unread: progress.removed_unread,
                    };
                    let known = (wanted.progress && is_counted(stored)).then(|| known.field());
                    PartitionStart {
                        start_offset: progress.start_offset,
                        leader_epoch: *leader_epoch,
                        lag,
                        unknown_tagged_fields: given_up.into_iter().chain(known).collect(),
                        ..none
                    }
                }
            }
        });
        TopicStarts { topic_name, topic_id, partitions: partitions.collect(), ..Default::default() }
    });
    Ok(topics.collect())
}

/// Adds the partitions that the group's topics have gained since a worker last ran, and returns them. The group gets its state for
/// them only with the next heartbeat, and then begins at offset 0. So their records are waiting jobs already.
fn add_new_partitions(image: &MetadataImage, topics: &mut [(Str, Vec<i32>)]) -> Vec<TopicPlace> {
    let mut added = Vec::new();
    for (name, partitions) in topics {
        let Some(topic) = image.topics.get(name) else { continue };
        let all = Vec::from_iter(topic.partitions.keys().copied());
        let new = all.iter().filter(|index| partitions.binary_search(index).is_err());
        added.extend(new.map(|index| (topic.id, *index)));
        *partitions = all;
    }
    added
}

fn is_counted(stored: &StoredShare) -> bool {
    stored.progress.start_offset >= 0 && stored.progress.complete_count >= 0
}

/// The topics and partitions for which the group has state.
async fn all_topics<E: Env>(
    node: &Node<E>,
    image: &MetadataImage,
    group: &Str,
) -> Result<Vec<(Str, Vec<i32>)>, Refusal> {
    let (ShareGroupAnswer::Partitions(topics), _) =
        node.coordinators.share_groups.ask(group, ShareGroupCommand::Partitions).await?
    else {
        return Err(Refusal::bare(ErrorCode::UnknownServerError));
    };
    let named = |(id, partitions): (Uuid, BTreeSet<i32>)| {
        Some((image.topics.by_id(id)?.name.clone(), partitions.into_iter().collect()))
    };
    Ok(topics.into_iter().filter_map(named).collect())
}

/// Asks the leaders. A partition whose leader does not answer is left out, so its lag is unknown.
async fn high_watermarks<E: Env>(
    node: &Node<E>,
    image: &MetadataImage,
    places: Vec<TopicPlace>,
) -> BTreeMap<TopicPlace, i64> {
    let mut ends = BTreeMap::new();
    let mut elsewhere: BTreeMap<i32, BTreeMap<Str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for (id, partition_index) in places {
        let (Some(topic), Some(known)) =
            (image.topics.by_id(id), image.topics.partition(id, partition_index))
        else {
            continue;
        };
        if known.leader != node.identity.node_id {
            let asked =
                ListOffsetsPartition { partition_index, timestamp: LATEST, ..Default::default() };
            elsewhere
                .entry(known.leader)
                .or_default()
                .entry(topic.name.clone())
                .or_default()
                .push(asked);
        } else if let Some(here) = node
            .partitions
            .partition(&topic.name, partition_index)
            .filter(|here| here.knows_committed_end())
        {
            ends.insert((id, partition_index), here.log.offsets().high_watermark);
        }
    }
    let asks = elsewhere.into_iter().map(|(leader, topics)| async move {
        let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = ListOffsetsRequest {
            replica_id: CONSUMER,
            topics: topics.collect(),
            ..Default::default()
        };
        let connection = node.coordinators.share_state.peers.connection(leader, 0).await?;
        connection.call(&request, Duration::ZERO).await.ok()
    });
    for topic in join_all(asks).await.into_iter().flatten().flat_map(|response| response.topics) {
        let id = image.topics.id_of(&topic.name).unwrap_or_default();
        let found = topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0);
        ends.extend(found.map(|one| ((id, one.partition_index), one.offset)));
    }
    ends
}
