//! Collects the groups that one broker coordinates, with their numbers of members and their committed offsets. This is part of the
//! *survey*, which gathers the cluster-wide metrics for one scrape.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::Connection;
use ottla_client::admin::assigned_partitions;
use ottla_coordinator::group::hard::StoredGroup;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
    ShareGroupDescribeRequest, StreamsGroupDescribeRequest,
};
use ottla_protocol::private_fields::RemovedUnread;
use ottla_trees::CollectTree;

use super::{ClusterSurvey, SurveyedGroup, SurveyedGroups, SurveyedOffset};
use crate::metrics::Monitor;
use crate::node::Node;

/// Groups in one request.
const GROUPS_MAX: usize = 100;

/// The members of a group.
#[derive(Default)]
struct Membership {
    count: usize,
    /// The topics that the members read. Empty for a share group.
    topics: BTreeSet<Str>,
    /// False for a group whose consumers assign their own partitions, and for a share group.
    subscribes: bool,
}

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
    let listed = connection.call(&ListGroupsRequest::default(), Duration::ZERO).await.ok()?;
    let mut groups = SurveyedGroups::new();
    let mut is_complete = listed.error_code == 0;
    for some in listed.groups.chunks(GROUPS_MAX) {
        let committing =
            some.iter().filter(|group| !group.group_type.eq_ignore_ascii_case("share"));
        let asked = committing.map(|group| OffsetFetchRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
            ..Default::default()
        });
        let unknown_tagged_fields = vec![RemovedUnread::question()];
        let request = OffsetFetchRequest {
            groups: asked.collect(),
            unknown_tagged_fields,
            ..Default::default()
        };
        let answers = match request.groups.is_empty() {
            true => Vec::new(),
            false => connection.call(&request, Duration::ZERO).await.ok()?.groups,
        };
        for fetched in answers {
            is_complete &= fetched.error_code == 0;
            let group = groups.entry(fetched.group_id.detach()).or_default();
            for topic in &fetched.topics {
                let offsets = topic.partitions.iter().map(|one| {
                    let removed = RemovedUnread::among(&one.unknown_tagged_fields).unwrap_or(0);
                    (one.partition_index, one.committed_offset, removed)
                });
                group.add(survey, &topic.name, offsets);
            }
        }
        for (id, members) in memberships(&connection, some).await? {
            groups.entry(id.detach()).or_default().add_members(survey, members);
        }
    }
    Some((groups, is_complete))
}

/// Returns the members of each group. Each type of group is described by its own request.
async fn memberships<E: Env>(
    connection: &Connection<E>,
    listed: &[ListedGroup],
) -> Option<Vec<(Str, Membership)>> {
    let mut all = Vec::new();
    let [mut classic, mut consumer, mut share, mut streams] = [const { Vec::new() }; 4];
    for ListedGroup { group_id, group_state, group_type, protocol_type, .. } in listed {
        match group_type.to_ascii_lowercase().as_str() {
            _ if group_state.as_str() == "Empty" => {
                all.push((
                    group_id.clone(),
                    Membership { subscribes: !protocol_type.is_empty(), ..Default::default() },
                ));
            }
            "consumer" => consumer.push(group_id.clone()),
            "share" => share.push(group_id.clone()),
            "streams" => streams.push(group_id.clone()),
            _ => classic.push(group_id.clone()),
        }
    }
    if !classic.is_empty() {
        let request = DescribeGroupsRequest { groups: classic, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        all.extend(found.filter(|one| one.error_code == 0).map(|one| {
            let assignments = one.members.iter().map(|member| &member.member_assignment);
            (one.group_id, Membership::classic(&one.protocol_type, assignments))
        }));
    }
    if !consumer.is_empty() {
        let request = ConsumerGroupDescribeRequest { group_ids: consumer, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        all.extend(found.filter(|one| one.error_code == 0).map(|one| {
            let assigned =
                one.members.iter().flat_map(|member| &member.assignment.topic_partitions);
            (
                one.group_id,
                Membership::reading(
                    one.members.len(),
                    assigned.map(|topic| topic.topic_name.clone()),
                ),
            )
        }));
    }
    if !share.is_empty() {
        let request = ShareGroupDescribeRequest { group_ids: share, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        all.extend(found.filter(|one| one.error_code == 0).map(|one| {
            (one.group_id, Membership { count: one.members.len(), ..Default::default() })
        }));
    }
    if !streams.is_empty() {
        let request = StreamsGroupDescribeRequest { group_ids: streams, ..Default::default() };
        let found = connection.call(&request, Duration::ZERO).await.ok()?.groups.into_iter();
        all.extend(found.filter(|one| one.error_code == 0).map(|one| {
            let parts =
                one.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
            let topics = parts.flat_map(|part| {
                part.source_topics
                    .iter()
                    .chain(part.repartition_source_topics.iter().map(|topic| &topic.name))
            });
            (one.group_id, Membership::reading(one.members.len(), topics.cloned()))
        }));
    }
    Some(all)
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
            for (id, topics) in hard.offsets().committed().iter() {
                let group = groups.entry(id.clone()).or_default();
                for (topic, offsets) in topics {
                    group.add(
                        survey,
                        topic,
                        offsets.iter().map(|(index, one)| (*index, one.offset, one.removed_unread)),
                    );
                }
            }
            for (id, group) in hard.groups() {
                groups
                    .entry(id.clone())
                    .or_default()
                    .add_members(survey, Membership::of(survey, group));
            }
        });
        reading.await;
    }
    (groups, is_complete)
}

impl Membership {
    fn of(survey: &ClusterSurvey, group: &StoredGroup) -> Self {
        let count = group.member_count();
        match group {
            StoredGroup::Classic(group) => {
                let assignments = group.members.iter().map(|member| &member.assignment);
                Self::classic(group.protocol_type.as_deref().unwrap_or_default(), assignments)
            }
            StoredGroup::Consumer(group) => {
                let ids = group.members().flat_map(|member| member.assigned.keys());
                Self::reading(
                    count,
                    ids.filter_map(|id| Some(survey.image.topics.by_id(*id)?.name.clone())),
                )
            }
            StoredGroup::Streams(group) => Self::reading(count, group.subscribed_topics().cloned()),
            StoredGroup::Share(_) => Self { count, ..Default::default() },
        }
    }

    fn classic<'a>(
        protocol_type: &str,
        assignments: impl ExactSizeIterator<Item = &'a Bytes>,
    ) -> Self {
        let count = assignments.len();
        if protocol_type != "consumer" {
            return Self { count, ..Default::default() };
        }
        Self::reading(
            count,
            assignments.cloned().flat_map(assigned_partitions).map(|one| one.topic),
        )
    }

    fn reading(count: usize, topics: impl Iterator<Item = Str>) -> Self {
        Self { count, topics: topics.collect_set(), subscribes: true }
    }
}

impl SurveyedGroup {
    /// Takes partitions with their offsets and their counts of removed records. A negative offset means that nothing is committed.
    fn add(
        &mut self,
        survey: &ClusterSurvey,
        topic: &Str,
        offsets: impl Iterator<Item = (i32, i64, u64)>,
    ) {
        let committed = offsets.map(|(index, offset, removed_unread)| {
            let committed = (offset >= 0).then_some(offset);
            (index, SurveyedOffset { committed, removed_unread, ..Default::default() })
        });
        self.offsets.extend(survey.placed(topic, committed));
    }

    /// Also adds the partitions without a commit, in the topics that the members read or that the group has offsets in. So the
    /// offsets must have been added before.
    fn add_members(&mut self, survey: &ClusterSurvey, members: Membership) {
        let Membership { count, mut topics, subscribes } = members;
        self.members = Some(count);
        if !subscribes {
            return;
        }
        topics.extend(self.offsets.keys().map(|place| survey.partitions[*place].topic.clone()));
        for topic in topics.iter().filter_map(|name| survey.image.topics.get(name)) {
            for (place, ()) in
                survey.placed(&topic.name, topic.partitions.keys().map(|index| (*index, ())))
            {
                self.offsets.entry(place).or_default();
            }
        }
    }
}
