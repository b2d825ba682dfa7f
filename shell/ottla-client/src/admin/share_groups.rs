//! Share groups (KIP-932): list, describe, and change start offsets. [`Admin::delete_group`] deletes them.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::{Env, compile_once};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::share_group_describe_response::Member;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeGroupsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use ottla_protocol::private_fields::{FromBeginning, GivenUp, LeasedGroups};
use ottla_protocol::{Str, Uuid};
use ottla_trees::{CollectTree, IndirectSort};

use super::{Admin, ConfigChange, GroupListing, Resource};
use crate::client::{CoordinatorKind, Target};
use crate::error::{Error, Result};
use crate::offsets;
use crate::topic_partition::TopicPartition;

/// The group configuration key for the backoff after a failed delivery.
pub const SHARE_BACKOFF_KEY: &str = "ottla.share.retry.backoff.ms";
/// The initial retry backoff of share groups that Ottla's own consumers create. Without a backoff, a short outage would use up a
/// record's delivery attempts.
pub const SHARE_BACKOFF_USUAL: Duration = Duration::from_secs(1);

/// Workers over HTTP count as stopped this long after their last call, unless they hold records.
#[doc(hidden)]
pub const LEASE_IDLE_AFTER: Duration = Duration::from_secs(5);

/// A share group in detail.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupDescription {
    /// The group id.
    pub group: Str,
    /// "Empty", "Stable" or "Dead".
    pub state: Str,
    /// Rises whenever the members or their subscriptions change.
    pub group_epoch: i32,
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
    /// The name of the coordinator's assignor.
    pub assignor: Str,
    /// The node id of the group coordinator.
    pub coordinator: i32,
    /// The members, in the order of their ids.
    pub members: Vec<ShareGroupMemberDescription>,
}

/// A member of a share group. Several members may have the same partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupMemberDescription {
    /// The id that identifies the member within its group.
    pub member_id: Str,
    /// The assignment epoch that this member has reached.
    pub member_epoch: i32,
    /// The `client.id` that the member sends with its requests.
    pub client_id: Str,
    /// The address that the member connects from, as the coordinator reports it.
    pub host: Str,
    /// The topics that the member subscribes to.
    pub topics: Vec<Str>,
    /// The partitions that are assigned to the member.
    pub assignment: Vec<TopicPartition>,
}

/// The progress of a share group in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupOffset {
    /// All records below this offset are finished. The stored value may be lower than the leader's. `None` before the first fetch.
    pub start: Option<i64>,
    /// The leader epoch that is stored with the start offset, if it is known.
    pub leader_epoch: Option<i32>,
    /// The records that are not finished (KIP-1226). `None` before the first fetch, and from brokers before 4.2.
    pub lag: Option<i64>,
    /// The records that were rejected, failed at their last delivery or outlived their time to live, since the start
    /// offset was last set. `None` from Apache Kafka.
    pub given_up: Option<u64>,
}

impl<E: Env> Admin<E> {
    /// Lists the share groups.
    ///
    /// # Errors
    /// Those of [`Admin::list_groups`].
    pub async fn list_share_groups(&self) -> Result<Vec<GroupListing>> {
        let mut groups = self.list_groups().await?;
        groups.retain(|listed| listed.kind.eq_ignore_ascii_case("share"));
        Ok(groups)
    }

    /// Describes a share group and its members.
    ///
    /// # Errors
    /// The error that the coordinator returns: GROUP_ID_NOT_FOUND also for a group of another type.
    pub async fn describe_share_group(&self, group: &Str) -> Result<ShareGroupDescription> {
        compile_once(async move {
            let request =
                ShareGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
            let doing = || format!("describe share group \"{group}\"");
            let answered = self.client.retry_coordinator(GROUP, group, &request, |response| {
                let mut groups = response.groups.iter();
                groups.try_for_each(|one| check(one.error_code, doing, &one.error_message))
            });
            let (mut response, coordinator) = answered.await?;
            let described =
                response.groups.pop().ok_or_else(|| Error::answer(-1, doing(), None))?;
            let mut members = Vec::from_iter(described.members.into_iter().map(member));
            members.indirect_sort_by(|one, other| one.member_id.cmp(&other.member_id));
            Ok(ShareGroupDescription {
                group: described.group_id,
                state: described.group_state,
                group_epoch: described.group_epoch,
                assignment_epoch: described.assignment_epoch,
                assignor: described.assignor_name,
                coordinator,
                members,
            })
        })
        .await
    }

    /// Reads the start offset and the lag of each partition in which a share group has state. A group that does not
    /// exist has none.
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn share_group_offsets(
        &self,
        group: &Str,
    ) -> Result<BTreeMap<TopicPartition, ShareGroupOffset>> {
        compile_once(async move {
            let asked = DescribeShareGroupOffsetsRequestGroup {
                group_id: group.clone(),
                topics: None,
                ..Default::default()
            };
            let request = DescribeShareGroupOffsetsRequest {
                groups: vec![asked],
                unknown_tagged_fields: vec![GivenUp::question()],
            };
            let doing = || format!("read the offsets of share group \"{group}\"");
            let answered = self.client.retry_coordinator(GROUP, group, &request, |response| {
                response.groups.iter().try_for_each(|one| {
                    check(one.error_code, doing, &one.error_message)?;
                    // A topic that was just deleted must not hide the others.
                    let partitions = one.topics.iter().flat_map(|topic| &topic.partitions);
                    let mut kept = partitions.filter(|partition| !is_missing(partition.error_code));
                    kept.try_for_each(|one| check(one.error_code, doing, &one.error_message))
                })
            });
            let mut found = BTreeMap::new();
            for topic in answered.await?.0.groups.into_iter().flat_map(|one| one.topics) {
                for one in topic.partitions.iter().filter(|one| one.error_code == 0) {
                    let offset = ShareGroupOffset {
                        start: (one.start_offset >= 0).then_some(one.start_offset),
                        leader_epoch: (one.leader_epoch >= 0).then_some(one.leader_epoch),
                        lag: (one.lag >= 0).then_some(one.lag),
                        given_up: GivenUp::among(&one.unknown_tagged_fields),
                    };
                    found.insert(
                        TopicPartition::new(&topic.topic_name, one.partition_index),
                        offset,
                    );
                }
            }
            Ok(found)
        })
        .await
    }

    /// Sets start offsets of a share group, and creates the group if it is missing. The group forgets which records of
    /// these partitions it has finished. It must have no members.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as NON_EMPTY_GROUP. After an error about one partition, others may have
    /// changed.
    pub async fn set_share_group_offsets(
        &self,
        group: &Str,
        to: &BTreeMap<TopicPartition, i64>,
    ) -> Result<()> {
        compile_once(async move {
            let partitions = Vec::from_iter(to.keys().cloned());
            let topics = offsets::group_by_topic(&partitions).into_iter().map(|(name, indexes)| {
                let partitions =
                    indexes.into_iter().map(|index| AlterShareGroupOffsetsRequestPartition {
                        partition_index: index,
                        start_offset: to[&TopicPartition::new(&name, index)],
                        ..Default::default()
                    });
                let partitions = partitions.collect();
                AlterShareGroupOffsetsRequestTopic {
                    topic_name: name,
                    partitions,
                    ..Default::default()
                }
            });
            let request = AlterShareGroupOffsetsRequest {
                group_id: group.clone(),
                topics: topics.collect(),
                ..Default::default()
            };
            let doing = || format!("set the offsets of share group \"{group}\"");
            let answered = self.client.retry_coordinator(GROUP, group, &request, |response| {
                check(response.error_code, doing, &response.error_message)?;
                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                let mut known = partitions.filter(|partition| !is_missing(partition.error_code));
                known.try_for_each(|one| check(one.error_code, doing, &one.error_message))
            });
            let topics = answered.await?.0.responses;
            let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|one| check(one.error_code, doing, &one.error_message))
        })
        .await
    }

    /// Gives a share group state in the partitions of a topic that lack it, and creates the group if it is missing. They
    /// start at their first record, unless the group sets `share.auto.offset.reset`. Unlike a change of offsets, this
    /// works while the group has members: it joins for a moment.
    ///
    /// # Errors
    /// The error that the coordinator returns.
    #[doc(hidden)]
    pub async fn start_share_group(
        &self,
        group: &Str,
        topic: &Str,
        partitions: usize,
    ) -> Result<()> {
        let has_state = async || {
            let offsets = self.share_group_offsets(group).await?;
            Ok::<_, Error>(offsets.keys().filter(|one| one.topic == *topic).count() >= partitions)
        };
        if has_state().await? {
            return Ok(());
        }
        let mut id = [0; 16];
        self.client.env().fill_random(&mut id);
        let beat = async |member_epoch| {
            let request = ShareGroupHeartbeatRequest {
                group_id: group.clone(),
                member_id: Str::from(Uuid::from_random(id).to_string()),
                member_epoch,
                subscribed_topic_names: (member_epoch == 0).then(|| vec![topic.clone()]),
                unknown_tagged_fields: vec![FromBeginning::field()],
                ..Default::default()
            };
            let doing = || format!("join share group \"{group}\"");
            let answered = self.client.retry_coordinator(GROUP, group, &request, |response| {
                check(response.error_code, doing, &response.error_message)
            });
            answered.await.map(drop)
        };
        let joined = async {
            let mut backoff = self.client.backoff();
            loop {
                beat(0).await?;
                if has_state().await? {
                    return Ok(());
                }
                let code = ErrorCode::CoordinatorNotAvailable;
                let doing = format!("start share group \"{group}\"");
                backoff.wait(Error::answer(code.code(), doing, None)).await?;
            }
        };
        let joined = joined.await;
        let _or_its_session_expires = beat(-1).await;
        joined
    }

    /// Fails while workers take jobs of the group over HTTP. They are no members, so the coordinator does not know of them, and
    /// their next call would create a deleted group again, which would run all finished jobs once more.
    pub(super) async fn refuse_if_leased(&self, group: &Str) -> Result<()> {
        compile_once(async move {
            // Another kind of group has no such offsets, and neither has a cluster without share groups.
            let Ok(offsets) = self.share_group_offsets(group).await else { return Ok(()) };
            let topics = Vec::from_iter(offsets.keys().map(|one| one.topic.clone()).collect_set());
            let request = DescribeGroupsRequest {
                groups: vec![group.clone()],
                unknown_tagged_fields: vec![LeasedGroups::question()],
                ..Default::default()
            };
            let cluster = self.client.metadata(Some(&topics)).await?;
            let leaders =
                offsets.keys().filter_map(|one| cluster.leader(&one.topic, one.partition));
            let env = self.client.env();
            // Workers that have just stopped still count, so wait until they would not.
            let deadline = env.now() + LEASE_IDLE_AFTER + Duration::from_secs(1);
            for leader in leaders.map(|(leader, _)| leader).collect_set() {
                let ask = || self.client.retry(Target::Broker(leader), &request, |_| Ok(()));
                while LeasedGroups::among(&ask().await?.unknown_tagged_fields) > Some(0) {
                    if env.now() >= deadline {
                        let doing = format!("delete group \"{group}\"");
                        let cause =
                            "workers take its jobs over HTTP, or still hold some: stop them first";
                        return Err(Error::answer(
                            ErrorCode::NonEmptyGroup.code(),
                            doing,
                            Some(cause),
                        ));
                    }
                    env.sleep(Duration::from_millis(250)).await;
                }
            }
            Ok(())
        })
        .await
    }

    /// Sets the pause after a record's first failed delivery. Zero means none. Apache Kafka has no such setting.
    ///
    /// # Errors
    /// Those of [`Admin::alter_configs`].
    pub async fn set_share_group_backoff(&self, group: &Str, pause: Duration) -> Result<()> {
        let change = ConfigChange::Set(
            Str::from_static(SHARE_BACKOFF_KEY),
            pause.as_millis().to_string().into(),
        );
        self.alter_configs(&Resource::Group(group.clone()), &[change], false).await
    }

    /// Deletes the state of a share group in some topics, and returns the result for each. The group must have no members.
    ///
    /// # Errors
    /// The error that the coordinator returns about the group, such as NON_EMPTY_GROUP.
    pub async fn delete_share_group_offsets(
        &self,
        group: &Str,
        topics: &[Str],
    ) -> Result<BTreeMap<Str, Result<()>>> {
        let topics = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic {
            topic_name: name.clone(),
            ..Default::default()
        });
        let request = DeleteShareGroupOffsetsRequest {
            group_id: group.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        let doing = || format!("delete offsets of share group \"{group}\"");
        let answered = self.client.retry_coordinator(GROUP, group, &request, |response| {
            check(response.error_code, doing, &response.error_message)
        });
        let topics = answered.await?.0.responses.into_iter();
        Ok(topics
            .map(|one| (one.topic_name, check(one.error_code, doing, &one.error_message)))
            .collect_map())
    }
}

const GROUP: CoordinatorKind = CoordinatorKind::Group;

fn check(code: i16, doing: impl FnOnce() -> String, message: &Option<Str>) -> Result<()> {
    Error::check(code, doing, message.as_deref())
}

/// Whether the error code means that a topic is missing. Kafka calls these errors retriable, but waiting does not make a missing
/// topic appear.
fn is_missing(code: i16) -> bool {
    code == ErrorCode::UnknownTopicOrPartition.code() || code == ErrorCode::UnknownTopicId.code()
}

fn member(member: Member) -> ShareGroupMemberDescription {
    let topics = member.assignment.topic_partitions.iter();
    let mut assignment = Vec::from_iter(topics.flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition::new(&topic.topic_name, *index))
    }));
    assignment.sort();
    ShareGroupMemberDescription {
        member_id: member.member_id,
        member_epoch: member.member_epoch,
        client_id: member.client_id,
        host: member.client_host,
        topics: member.subscribed_topic_names,
        assignment,
    }
}
