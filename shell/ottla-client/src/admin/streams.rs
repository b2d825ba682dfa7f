//! Streams groups (KIP-1071): the topology of a Kafka Streams application, and the tasks of its threads.

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::StreamsGroupDescribeRequest;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Member, Subtopology, TaskIds, TopicInfo,
};

use super::{Admin, GroupDescription, GroupMember};
use crate::client::CoordinatorKind;
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// A streams group in detail.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsGroupDescription {
    /// The group id.
    pub group: Str,
    /// "Empty", "NotReady", "Assigning", "Reconciling" or "Stable".
    pub state: Str,
    /// The assignor in use. Empty if the broker is too old to report it.
    pub assignor: Str,
    /// The node id of the group coordinator.
    pub coordinator: i32,
    /// Rises whenever the members or their subscriptions change.
    pub group_epoch: i32,
    /// The group epoch for which the target tasks were computed.
    pub assignment_epoch: i32,
    /// The version of the topology that the group runs.
    pub topology_epoch: i32,
    /// The parts of the topology, each with its topics.
    pub subtopologies: Vec<SubtopologyTopics>,
    /// The current members. Empty if no client is in the group.
    pub members: Vec<StreamsGroupMember>,
}

/// The topics of one part of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubtopologyTopics {
    /// The id by which tasks refer to this subtopology.
    pub id: Str,
    /// Inputs that come from outside of the application.
    pub source_topics: Vec<Str>,
    /// Inputs that other parts write.
    pub repartition_topics: Vec<Str>,
    /// The topics that back the state stores of this subtopology.
    pub changelog_topics: Vec<Str>,
}

/// One thread of the application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsGroupMember {
    /// The fields that members of all group types have. The assignment lists the partitions that the member's active tasks read.
    pub member: GroupMember,
    /// The assignment epoch that this member has reached.
    pub epoch: i32,
    /// Identifies the application's process. All its threads have the same value.
    pub process_id: Str,
    /// Host and port for interactive queries.
    pub endpoint: Option<(Str, u16)>,
    /// The tasks that the member has now.
    pub tasks: StreamsTasks,
    /// The tasks that the target assignment gives to the member.
    pub target_tasks: StreamsTasks,
}

/// Tasks by their roles. Each entry has the id of a subtopology, and partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsTasks {
    /// Tasks that the member processes.
    pub active: Vec<(Str, Vec<i32>)>,
    /// Tasks whose state the member keeps up to date, so that it can take over quickly.
    pub standby: Vec<(Str, Vec<i32>)>,
    /// Tasks whose state the member is restoring before they move to it.
    pub warmup: Vec<(Str, Vec<i32>)>,
}

impl<E: Env> Admin<E> {
    /// Describes a streams group.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as GROUP_ID_NOT_FOUND for a group of another type.
    pub async fn describe_streams_group(&self, group: &Str) -> Result<StreamsGroupDescription> {
        let request =
            StreamsGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
        let doing = || format!("describe streams group \"{group}\"");
        let kind = CoordinatorKind::Group;
        let answered = self.client.retry_coordinator(kind, group, &request, |response| {
            let found = response.groups.first();
            let message = found.and_then(|found| found.error_message.as_deref());
            Error::check(found.map_or(-1, |found| found.error_code), doing, message)
        });
        let (response, coordinator) = answered.await?;
        let found = response.groups.first().ok_or_else(|| Error::answer(-1, doing(), None))?;
        let mut described = StreamsGroupDescription::of(found, coordinator);
        // An input may have fewer partitions than its subtopology has tasks.
        let inputs = described.subtopologies.iter().flat_map(SubtopologyTopics::inputs);
        let cluster = self.client.metadata(Some(&Vec::from_iter(inputs.cloned()))).await?;
        for StreamsGroupMember { member, .. } in &mut described.members {
            member.assignment.retain(|one| {
                cluster
                    .topic(&one.topic)
                    .is_some_and(|topic| topic.partition(one.partition).is_some())
            });
        }
        Ok(described)
    }
}

impl StreamsGroupDescription {
    fn of(found: &DescribedGroup, coordinator: i32) -> Self {
        let parts = found.topology.iter().flat_map(|one| one.subtopologies.iter().flatten());
        let subtopologies: Vec<_> = parts.map(SubtopologyTopics::of).collect();
        let members = found.members.iter().map(|one| StreamsGroupMember::of(one, &subtopologies));
        Self {
            group: found.group_id.clone(),
            state: found.group_state.clone(),
            assignor: found.assignor_name.clone().unwrap_or_default(),
            coordinator,
            group_epoch: found.group_epoch,
            assignment_epoch: found.assignment_epoch,
            topology_epoch: found.topology.as_ref().map_or(-1, |topology| topology.epoch),
            members: members.collect(),
            subtopologies,
        }
    }

    /// The part that groups of all types have.
    pub fn as_group(&self) -> GroupDescription {
        GroupDescription {
            group: self.group.clone(),
            state: self.state.clone(),
            protocol_type: Str::from("streams"),
            protocol: self.assignor.clone(),
            coordinator: self.coordinator,
            members: self.members.iter().map(|one| one.member.clone()).collect(),
        }
    }
}

impl SubtopologyTopics {
    fn of(part: &Subtopology) -> Self {
        let names = |topics: &[TopicInfo]| topics.iter().map(|topic| topic.name.clone()).collect();
        Self {
            id: part.subtopology_id.clone(),
            source_topics: part.source_topics.clone(),
            repartition_topics: names(&part.repartition_source_topics),
            changelog_topics: names(&part.state_changelog_topics),
        }
    }

    fn inputs(&self) -> impl Iterator<Item = &Str> {
        self.source_topics.iter().chain(&self.repartition_topics)
    }
}

impl StreamsGroupMember {
    fn of(found: &Member, parts: &[SubtopologyTopics]) -> Self {
        let mut assignment = Vec::new();
        for tasks in &found.assignment.active_tasks {
            let part = parts.iter().find(|part| part.id == tasks.subtopology_id);
            for topic in part.into_iter().flat_map(SubtopologyTopics::inputs) {
                let indexes = tasks.partitions.iter();
                assignment.extend(indexes.map(|index| TopicPartition::new(topic.clone(), *index)));
            }
        }
        Self {
            member: GroupMember {
                member_id: found.member_id.clone(),
                instance_id: found.instance_id.clone(),
                client_id: found.client_id.clone(),
                host: found.client_host.clone(),
                assignment,
            },
            epoch: found.member_epoch,
            process_id: found.process_id.clone(),
            endpoint: found.user_endpoint.as_ref().map(|one| (one.host.clone(), one.port)),
            tasks: StreamsTasks::of(&found.assignment),
            target_tasks: StreamsTasks::of(&found.target_assignment),
        }
    }
}

impl StreamsTasks {
    fn of(found: &Assignment) -> Self {
        let list = |tasks: &[TaskIds]| {
            tasks.iter().map(|one| (one.subtopology_id.clone(), one.partitions.clone())).collect()
        };
        Self {
            active: list(&found.active_tasks),
            standby: list(&found.standby_tasks),
            warmup: list(&found.warmup_tasks),
        }
    }
}
