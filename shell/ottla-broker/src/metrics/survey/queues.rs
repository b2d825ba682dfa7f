//! Collects the stored state of the share groups that one broker coordinates. This is part of the *survey*, which gathers the
//! cluster-wide metrics for one scrape. It needs no worker, and no queue that a leader has loaded.

use std::time::Duration;

use futures_util::future::join_all;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
};
use ottla_protocol::messages::{DescribeShareGroupOffsetsRequest, ListGroupsRequest};
use ottla_protocol::private_fields::{GivenUp, QueueProgress};

use super::{ClusterSurvey, SurveyedGroups, SurveyedOffset};
use crate::api::handlers::describe_share_group_offsets::of_own_group;
use crate::metrics::Monitor;
use crate::node::Node;

/// Groups that are asked for at the same time.
const GROUPS_MAX: usize = 100;
/// The other groups are asked for on another connection, at the same time.
const LANE: i64 = 1;

/// Each share group with its topics, or with `None` if its state cannot be read.
type GroupStates = Vec<(Str, Option<Vec<DescribeShareGroupOffsetsResponseTopic>>)>;

/// The share groups, and whether they are complete. `None` if the broker does not answer.
pub(super) async fn of<E: Env>(
    monitor: &Monitor<E>,
    survey: &ClusterSurvey,
    broker: i32,
) -> Option<(SurveyedGroups, bool)> {
    let mut groups = SurveyedGroups::new();
    if !survey.image.topics.contains("__share_group_state") {
        return Some((groups, true));
    }
    let states = match broker == monitor.node.identity.node_id {
        true => own(&monitor.node).await,
        false => other(monitor, broker).await?,
    };
    let mut is_complete = true;
    for (id, topics) in states {
        is_complete &= topics.is_some();
        let group = groups.entry(id.detach()).or_default();
        for topic in topics.iter().flatten() {
            is_complete &= topic.partitions.iter().all(|one| one.error_code == 0);
            let offsets = topic.partitions.iter().map(|one| (one.partition_index, offset_of(one)));
            group.offsets.extend(survey.placed(&topic.topic_name, offsets));
        }
    }
    Some((groups, is_complete))
}

/// The survey of the other groups reports the shards that are not loaded.
async fn own<E: Env>(node: &Node<E>) -> GroupStates {
    let mut ids = Vec::new();
    for live in node.coordinators.groups.live_shards() {
        let reading = live.read(|shard| {
            let hard = shard.hard();
            ids.extend(hard.groups().keys().filter(|id| hard.share_group(id).is_some()).cloned());
        });
        reading.await;
    }
    let mut states = Vec::new();
    for some in ids.chunks(GROUPS_MAX) {
        states.extend(join_all(some.iter().map(|id| of_own_group(node, id))).await);
    }
    ids.into_iter().zip(states).collect()
}

async fn other<E: Env>(monitor: &Monitor<E>, broker: i32) -> Option<GroupStates> {
    let connection = monitor.peers.connection(broker, LANE).await?;
    let mut listed =
        connection.call(&ListGroupsRequest::default(), Duration::ZERO).await.ok()?.groups;
    listed.retain(|group| group.group_type.eq_ignore_ascii_case("share"));
    let mut states = Vec::new();
    for some in listed.chunks(GROUPS_MAX) {
        let groups = some.iter().map(|group| DescribeShareGroupOffsetsRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
            ..Default::default()
        });
        let request = DescribeShareGroupOffsetsRequest {
            groups: groups.collect(),
            unknown_tagged_fields: vec![GivenUp::question(), QueueProgress::question()],
        };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        states.extend(found.map(|one| (one.group_id, (one.error_code == 0).then_some(one.topics))));
    }
    Some(states)
}

/// Apache Kafka and Ottla before 0.6.0 send no `QueueProgress`. The stored start offset stands in for it, and their lag is the
/// upper limit of the backlog.
fn offset_of(one: &DescribeShareGroupOffsetsResponsePartition) -> SurveyedOffset {
    let progress = QueueProgress::among(&one.unknown_tagged_fields);
    let start = (one.error_code == 0 && one.start_offset >= 0).then_some(one.start_offset);
    SurveyedOffset {
        committed: progress.map(|known| known.first_unfinished).or(start),
        removed_unread: progress.map_or(0, |known| known.removed_unread),
        finished: progress.map(|known| known.finished),
        unfinished: (start.is_some() && one.lag >= 0).then_some(one.lag),
        given_up: GivenUp::among(&one.unknown_tagged_fields),
    }
}
