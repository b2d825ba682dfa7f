//! Collects the groups that one broker coordinates, with their numbers of members and their committed offsets. This is part of the
//! *survey*, which gathers the cluster-wide metrics for one scrape.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::Connection;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
    StreamsGroupDescribeRequest,
};

use super::{ClusterSurvey, SurveyedGroup};
use crate::metrics::Monitor;
use crate::node::Node;

/// Groups in one request.
const GROUPS_MAX: usize = 100;

type SurveyedGroups = BTreeMap<Str, SurveyedGroup>;

/// The groups, and whether they are complete. `None` if the broker does not answer.
pub(super) async fn of<E: Env>(
    monitor: &Monitor<E>,
    survey: &ClusterSurvey,
    broker: i32,
) -> Option<(SurveyedGroups, bool)> {
    if broker == monitor.node.identity.node_id {
        return Some(own(&monitor.node, survey).await);
    }
    let connection = monitor.peers.connection(broker, 0).await?;
    let mut listed = connection.call(&ListGroupsRequest::default(), Duration::ZERO).await.ok()?;
    // A broker of Apache Kafka may have share groups, which commit no offsets.
    listed.groups.retain(|group| !group.group_type.eq_ignore_ascii_case("share"));
    let mut groups = SurveyedGroups::new();
    let mut is_complete = listed.error_code == 0;
    for some in listed.groups.chunks(GROUPS_MAX) {
        let asked = some.iter().map(|group| OffsetFetchRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
            ..Default::default()
        });
        let request = OffsetFetchRequest { groups: asked.collect(), ..Default::default() };
        for fetched in connection.call(&request, Duration::ZERO).await.ok()?.groups {
            is_complete &= fetched.error_code == 0;
            let group = groups.entry(fetched.group_id.detach()).or_default();
            for topic in &fetched.topics {
                let offsets =
                    topic.partitions.iter().map(|one| (one.partition_index, one.committed_offset));
                group.add(survey, &topic.name, offsets);
            }
        }
        for (id, members) in sizes(&connection, some).await? {
            groups.entry(id.detach()).or_default().members = Some(members);
        }
    }
    Some((groups, is_complete))
}

/// Returns the number of members of each group. Classic, consumer and streams groups are described by different requests.
async fn sizes<E: Env>(
    connection: &Connection<E>,
    listed: &[ListedGroup],
) -> Option<Vec<(Str, usize)>> {
    let mut sizes = Vec::new();
    let mut groups = Vec::new();
    let mut group_ids = Vec::new();
    let mut streams = Vec::new();
    for ListedGroup { group_id, group_state, group_type, .. } in listed {
        if group_state.as_str() == "Empty" {
            sizes.push((group_id.clone(), 0));
        } else if group_type.eq_ignore_ascii_case("consumer") {
            group_ids.push(group_id.clone());
        } else if group_type.eq_ignore_ascii_case("streams") {
            streams.push(group_id.clone());
        } else {
            groups.push(group_id.clone());
        }
    }
    if !groups.is_empty() {
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        sizes.extend(
            found.filter(|one| one.error_code == 0).map(|one| (one.group_id, one.members.len())),
        );
    }
    if !group_ids.is_empty() {
        let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        sizes.extend(
            found.filter(|one| one.error_code == 0).map(|one| (one.group_id, one.members.len())),
        );
    }
    if !streams.is_empty() {
        let request = StreamsGroupDescribeRequest { group_ids: streams, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        sizes.extend(
            found.filter(|one| one.error_code == 0).map(|one| (one.group_id, one.members.len())),
        );
    }
    Some(sizes)
}

async fn own<E: Env>(node: &Node<E>, survey: &ClusterSurvey) -> (SurveyedGroups, bool) {
    let mut groups = SurveyedGroups::new();
    let mut is_complete = true;
    let topic = node.partitions.topic(&Str::from_static("__consumer_offsets"));
    let partitions = topic.iter().flat_map(|topic| topic.partitions());
    let led: Vec<i32> = partitions.filter(|one| one.is_leader()).map(|one| one.index()).collect();
    for index in led {
        let Ok(live) = node.coordinators.groups.shard_at(index).await else {
            is_complete = false;
            continue;
        };
        let reading = live.read(|shard| {
            let hard = shard.hard();
            for (id, group) in hard.groups() {
                groups.entry(id.clone()).or_default().members = Some(group.member_count());
            }
            for (id, topics) in hard.offsets().committed().iter() {
                let group = groups.entry(id.clone()).or_default();
                for (topic, offsets) in topics {
                    group.add(
                        survey,
                        topic,
                        offsets.iter().map(|(index, one)| (*index, one.offset)),
                    );
                }
            }
        });
        reading.await;
    }
    (groups, is_complete)
}

impl SurveyedGroup {
    /// A negative offset means that nothing is committed.
    fn add(
        &mut self,
        survey: &ClusterSurvey,
        topic: &Str,
        offsets: impl Iterator<Item = (i32, i64)>,
    ) {
        self.offsets.extend(survey.placed(topic, offsets.filter(|(_, offset)| *offset >= 0)));
    }
}
