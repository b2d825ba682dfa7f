//! Groups: list, describe, delete, and change offsets.

use std::collections::BTreeMap;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::consumer_protocol_assignment::TopicPartition as Assigned;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DeleteGroupsRequest,
    DescribeGroupsRequest, ListGroupsRequest, OffsetDeleteRequest,
};
use ottla_protocol::{Decoder, ErrorCode, Message, Str};
use ottla_trees::{CollectTree, IndirectSort};

use super::Admin;
use super::overlap::overlapped;
use crate::client::{CoordinatorKind, Lane, Target};
use crate::error::{Error, Result};
use crate::offsets::{self, Committed, CommittedReader, Committer};
use crate::topic_partition::TopicPartition;

/// An entry in the list of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    /// The group id.
    pub group: Str,
    /// The kind of client that forms the group, such as "consumer" or "connect". May be empty if the group only stores offsets.
    pub protocol_type: Str,
    /// The group's state. Empty if the broker is too old to report it.
    pub state: Str,
    /// "classic", "consumer", "share"...; empty if the broker is too old to report it.
    pub kind: Str,
    /// The node id of the group coordinator.
    pub coordinator: i32,
}

/// A group in detail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group id.
    pub group: Str,
    /// Kafka's name of the state, such as "Stable" or "Empty".
    pub state: Str,
    /// The kind of client that forms the group, such as "consumer" or "connect". May be empty if the group only stores offsets.
    pub protocol_type: Str,
    /// The assignor in use.
    pub protocol: Str,
    /// The node id of the group coordinator.
    pub coordinator: i32,
    /// The current members. Empty if no client is in the group.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// The id that identifies the member within its group.
    pub member_id: Str,
    /// The `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Str>,
    /// The `client.id` that the member sends with its requests.
    pub client_id: Str,
    /// The address that the member connects from, as the coordinator reports it.
    pub host: Str,
    /// The partitions that are assigned to the member.
    pub assignment: Vec<TopicPartition>,
}

impl<E: Env> Admin<E> {
    /// Lists all groups, by asking every broker.
    ///
    /// # Errors
    /// If a broker does not answer, because the list would be incomplete.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>> {
        compile_once(async move {
            let cluster = self.client.metadata(Some(&[])).await?;
            let mut found = Vec::new();
            for broker in cluster.brokers.keys() {
                let request = ListGroupsRequest::default();
                let doing = || "list groups".to_owned();
                let answered = self.client.retry(Target::Broker(*broker), &request, |response| {
                    Error::check(response.error_code, doing, None)
                });
                let listed = answered.await?.groups.into_iter();
                self.client.require_own_node(*broker).await?;
                found.extend(listed.map(|listed| GroupListing::of(listed, *broker)));
            }
            found.indirect_sort_by(|one, other| one.group.cmp(&other.group));
            Ok(found)
        })
        .await
    }

    /// Describes a group of any protocol, and its members. Older brokers describe a group that does not exist as "Dead".
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn describe_group(&self, group: &Str) -> Result<GroupDescription> {
        self.describe_typed_group(group).await.map(|(_, described)| described)
    }

    /// Like [`Admin::describe_group`], with the group's type as in [`GroupListing::kind`].
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn describe_typed_group(
        &self,
        group: &Str,
    ) -> Result<(&'static str, GroupDescription)> {
        compile_once(async move {
            let described = self.describe_classic_group(group).await;
            let is_missing = match &described {
                Ok(described) => described.state == "Dead",
                Err(error) => error.code() == Some(ErrorCode::GroupIdNotFound),
            };
            if is_missing && let Ok(consumers) = self.describe_consumer_group(group).await {
                return Ok(("consumer", consumers));
            }
            if is_missing && let Ok(streams) = self.describe_streams_group(group).await {
                return Ok(("streams", streams.as_group()));
            }
            described.map(|described| ("classic", described))
        })
        .await
    }

    /// Like [`Admin::describe_typed_group`] for many groups, with overlapping requests. The results are in order, and end
    /// with the first error.
    pub async fn describe_groups(
        &self,
        groups: &[Str],
    ) -> Vec<Result<(&'static str, GroupDescription)>> {
        let calls = groups.iter().map(|group| self.describe_typed_group(group)).collect();
        compile_once(overlapped(calls)).await
    }

    /// Describes a group of KIP-848. Older brokers do not know the request.
    async fn describe_consumer_group(&self, group: &Str) -> Result<GroupDescription> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.clone()],
            ..ConsumerGroupDescribeRequest::default()
        };
        let doing = || format!("describe group \"{group}\"");
        let kind = CoordinatorKind::Group;
        let answered = self.client.retry_coordinator(kind, group, &request, |response| {
            let described = response.groups.first();
            Error::check(described.map_or(-1, |described| described.error_code), doing, None)
        });
        let (response, coordinator) = answered.await?;
        let described = response.groups.into_iter().next();
        let described = described.ok_or_else(|| Error::answer(-1, doing(), None))?;
        Ok(consumer_description(described, coordinator))
    }

    async fn describe_classic_group(&self, group: &Str) -> Result<GroupDescription> {
        let request = DescribeGroupsRequest {
            groups: vec![group.clone()],
            ..DescribeGroupsRequest::default()
        };
        let doing = || format!("describe group \"{group}\"");
        let kind = CoordinatorKind::Group;
        let answered = self.client.retry_coordinator(kind, group, &request, |response| {
            let described = response.groups.first();
            let message = described.and_then(|described| described.error_message.as_deref());
            Error::check(described.map_or(-1, |described| described.error_code), doing, message)
        });
        let (response, coordinator) = answered.await?;
        let described = response.groups.into_iter().next();
        let described = described.ok_or_else(|| Error::answer(-1, doing(), None))?;
        Ok(description(described, coordinator))
    }

    /// Reads the committed offsets of a group in all partitions.
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn group_offsets(&self, group: &Str) -> Result<BTreeMap<TopicPartition, Committed>> {
        offsets::committed(&self.client, group, None, &CommittedReader::default()).await
    }

    /// Sets a group's offsets. The group must have no members.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as UNKNOWN_MEMBER_ID for a group that has members.
    pub async fn set_group_offsets(
        &self,
        group: &Str,
        to: &BTreeMap<TopicPartition, i64>,
    ) -> Result<()> {
        let committed = to.iter().map(|(partition, offset)| {
            let offset = Committed { offset: *offset, leader_epoch: -1, metadata: Str::default() };
            (partition.clone(), offset)
        });
        self.set_committed_offsets(group, &committed.collect_map()).await
    }

    /// Like [`Admin::set_group_offsets`], with the metadata of each offset.
    ///
    /// # Errors
    /// Those of [`Admin::set_group_offsets`].
    #[doc(hidden)]
    pub async fn set_committed_offsets(
        &self,
        group: &Str,
        committed: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<()> {
        let no_member = Committer::default();
        let mut backoff = self.client.backoff();
        loop {
            let lane = Lane::default();
            match offsets::commit(&self.client, group, lane, &no_member, committed).await {
                Ok(()) => return Ok(()),
                Err(Error::Answer { code: ErrorCode::UnknownMemberId, doing, .. }) => {
                    let code = ErrorCode::NonEmptyGroup;
                    return Err(Error::Answer { code, doing, message: None });
                }
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Deletes a group's committed offsets in some partitions.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as GROUP_SUBSCRIBED_TO_TOPIC.
    pub async fn delete_group_offsets(
        &self,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<()> {
        let topic = |(name, indexes): (Str, Vec<i32>)| OffsetDeleteRequestTopic {
            name,
            partitions: indexes
                .into_iter()
                .map(|partition_index| OffsetDeleteRequestPartition { partition_index })
                .collect(),
        };
        let request = OffsetDeleteRequest {
            group_id: group.clone(),
            topics: offsets::group_by_topic(partitions).into_iter().map(topic).collect(),
        };
        let doing = || format!("delete offsets of group \"{group}\"");
        let kind = CoordinatorKind::Group;
        let answered = self.client.retry_coordinator(kind, group, &request, |response| {
            Error::check(response.error_code, doing, None)?;
            let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
            answers.try_for_each(|answer| Error::check(answer.error_code, doing, None))
        });
        answered.await.map(|_| ())
    }

    /// Deletes a group's committed offsets in all partitions of a topic.
    ///
    /// # Errors
    /// Those of [`Admin::delete_group_offsets`], and RESOURCE_NOT_FOUND if the group has no such offsets.
    pub async fn delete_topic_offsets(&self, group: &Str, topic: &str) -> Result<()> {
        let committed = self.group_offsets(group).await?.into_keys();
        let partitions: Vec<_> = committed.filter(|one| one.topic == topic).collect();
        if partitions.is_empty() {
            let doing = format!("find offsets of group \"{group}\" in topic \"{topic}\"");
            return Err(Error::Answer { code: ErrorCode::ResourceNotFound, doing, message: None });
        }
        self.delete_group_offsets(group, &partitions).await
    }

    /// Deletes a group and its offsets. The group must have no members.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
    pub async fn delete_group(&self, group: &Str) -> Result<()> {
        self.refuse_if_leased(group).await?;
        let request = DeleteGroupsRequest {
            groups_names: vec![group.clone()],
            ..DeleteGroupsRequest::default()
        };
        let doing = || format!("delete group \"{group}\"");
        let kind = CoordinatorKind::Group;
        let answered = self.client.retry_coordinator(kind, group, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|answer| Error::check(answer.error_code, doing, None))
        });
        answered.await.map(|_| ())
    }
}

impl GroupListing {
    pub(super) fn of(listed: ListedGroup, coordinator: i32) -> GroupListing {
        GroupListing {
            group: listed.group_id,
            protocol_type: listed.protocol_type,
            state: listed.group_state,
            kind: listed.group_type,
            coordinator,
        }
    }
}

pub(super) fn consumer_description(
    described: DescribedConsumerGroup,
    coordinator: i32,
) -> GroupDescription {
    let members = described.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.into_iter();
        let assignment = topics.flat_map(|topic| {
            let name = topic.topic_name;
            let partitions = topic.partitions.into_iter();
            partitions.map(move |index| TopicPartition::new(name.clone(), index))
        });
        GroupMember {
            member_id: member.member_id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            host: member.client_host,
            assignment: assignment.collect(),
        }
    });
    GroupDescription {
        group: described.group_id,
        state: described.group_state,
        protocol_type: Str::from("consumer"),
        protocol: described.assignor_name,
        coordinator,
        members: members.collect(),
    }
}

pub(super) fn description(described: DescribedGroup, coordinator: i32) -> GroupDescription {
    let consumers = described.protocol_type == "consumer";
    let members = described.members.into_iter().map(|member| GroupMember {
        member_id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        assignment: if consumers {
            assigned_partitions(member.member_assignment)
        } else {
            Vec::new()
        },
    });
    GroupDescription {
        group: described.group_id,
        state: described.group_state,
        protocol_type: described.protocol_type,
        protocol: described.protocol_data,
        coordinator,
        members: members.collect(),
    }
}

/// Decodes the partitions in a member's assignment. Empty if this client does not know the format.
#[doc(hidden)]
pub fn assigned_partitions(bytes: bytes::Bytes) -> Vec<TopicPartition> {
    let mut decoder = Decoder::new(bytes);
    let Ok(version) = decoder.i16("assignment version") else { return Vec::new() };
    let version = version.clamp(0, *ConsumerProtocolAssignment::VERSIONS.end());
    let Ok(assignment) = ConsumerProtocolAssignment::decode(&mut decoder, version) else {
        return Vec::new();
    };
    let flatten = |topic: Assigned| {
        let name = topic.topic;
        topic.partitions.into_iter().map(move |index| TopicPartition::new(name.clone(), index))
    };
    assignment.assigned_partitions.into_iter().flat_map(flatten).collect()
}
