//! Encodes and decodes the records of share groups in `__consumer_offsets` (types 10 to 15), as Kafka 4 writes them.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::share_group_current_member_assignment_value::TopicPartitions as CurrentTopic;
use ottla_protocol::messages::share_group_state_partition_metadata_value::{
    TopicInfo, TopicPartitionsInfo,
};
use ottla_protocol::messages::share_group_target_assignment_member_value::TopicPartition as TargetTopic;
use ottla_protocol::messages::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataKey,
    ShareGroupMemberMetadataValue, ShareGroupMetadataKey, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataValue,
};
use ottla_protocol::{Decoder, Message, Str, Uuid};
use ottla_trees::CollectTree;

use super::group::{ShareAssignment, ShareChange, ShareProfile, StatefulTopics};
use crate::assignor::TopicPartitions;
use crate::group::records::{decode_body, decode_value, encode};
use crate::record::{CoordinatorRecord, GroupRecordError};

const PROFILE: i16 = 10;
const EPOCH: i16 = 11;
const ASSIGNMENT_EPOCH: i16 = 12;
const TARGET: i16 = 13;
const CURRENT: i16 = 14;
const TOPICS: i16 = 15;

/// Whether records of this type belong to share groups.
pub(crate) fn has_type(kind: i16) -> bool {
    (PROFILE..=TOPICS).contains(&kind)
}

/// Decodes a record into its group id and change. All keys of member records have the same fields, and so do all keys of group
/// records.
pub(crate) fn decode(
    kind: i16,
    key: &mut Decoder,
    value: Option<&Bytes>,
) -> Result<(Str, ShareChange), GroupRecordError> {
    let (group, member) = if matches!(kind, PROFILE | TARGET | CURRENT) {
        let key: ShareGroupMemberMetadataKey = decode_body("ShareGroupMemberMetadataKey", key, 0)?;
        (key.group_id, key.member_id.detach())
    } else {
        let key: ShareGroupMetadataKey = decode_body("ShareGroupMetadataKey", key, 0)?;
        (key.group_id, Str::default())
    };
    let change = match kind {
        PROFILE => ShareChange::Profile(member, read(value, profile)?),
        EPOCH => ShareChange::Epoch(read(value, |v: ShareGroupMetadataValue| {
            (v.epoch, v.metadata_hash)
        })?),
        ASSIGNMENT_EPOCH => ShareChange::AssignmentEpoch(read(
            value,
            |v: ShareGroupTargetAssignmentMetadataValue| {
                (v.assignment_epoch, v.assignment_timestamp)
            },
        )?),
        TARGET => {
            let target = |v: ShareGroupTargetAssignmentMemberValue| {
                Arc::new(by_topic(v.topic_partitions.iter().map(|t| (t.topic_id, &t.partitions))))
            };
            ShareChange::Target(member, read(value, target)?)
        }
        CURRENT => ShareChange::Current(member, read(value, current)?),
        _ => ShareChange::Topics(read(value, topics)?),
    };
    Ok((group, change))
}

fn read<M: Message, T>(
    value: Option<&Bytes>,
    convert: impl Fn(M) -> T,
) -> Result<Option<T>, GroupRecordError> {
    value.map(|value| decode_value(M::NAME, value).map(convert)).transpose()
}

fn by_topic<'a>(topics: impl Iterator<Item = (Uuid, &'a Vec<i32>)>) -> TopicPartitions {
    let topics = topics.filter(|(_, partitions)| !partitions.is_empty());
    topics.map(|(id, partitions)| (id, partitions.iter().copied().collect_set())).collect_map()
}

fn profile(value: ShareGroupMemberMetadataValue) -> ShareProfile {
    ShareProfile {
        rack_id: value.rack_id.as_ref().map(Str::detach),
        client_id: value.client_id.detach(),
        client_host: value.client_host.detach(),
        topics: Arc::new(value.subscribed_topic_names.iter().map(Str::detach).collect_set()),
    }
}

fn current(value: ShareGroupCurrentMemberAssignmentValue) -> ShareAssignment {
    let partitions =
        by_topic(value.assigned_partitions.iter().map(|t| (t.topic_id, &t.partitions)));
    ShareAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        partitions: Arc::new(partitions),
    }
}

fn topics(value: ShareGroupStatePartitionMetadataValue) -> Arc<StatefulTopics> {
    let initializing = &value.initializing_topics;
    let initialized = &value.initialized_topics;
    let names = initializing.iter().chain(initialized).map(|t| (t.topic_id, t.topic_name.detach()));
    let names =
        names.chain(value.deleting_topics.iter().map(|t| (t.topic_id, t.topic_name.detach())));
    Arc::new(StatefulTopics {
        initializing: by_topic(initializing.iter().map(|t| (t.topic_id, &t.partitions))),
        initialized: by_topic(initialized.iter().map(|t| (t.topic_id, &t.partitions))),
        deleting: value.deleting_topics.iter().map(|t| t.topic_id).collect_set(),
        names: names.collect_map(),
    })
}

/// The record of a change.
pub(super) fn record(group: &Str, change: &ShareChange) -> CoordinatorRecord {
    let (kind, member, value) = match change {
        ShareChange::Profile(id, profile) => {
            (PROFILE, Some(id), profile.as_ref().map(profile_value))
        }
        ShareChange::Epoch(epoch) => {
            let value = |(epoch, metadata_hash)| {
                encode(
                    0,
                    &ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() },
                    0,
                )
            };
            (EPOCH, None, epoch.map(value))
        }
        ShareChange::AssignmentEpoch(epoch) => {
            let value = |(assignment_epoch, assignment_timestamp)| {
                ShareGroupTargetAssignmentMetadataValue {
                    assignment_epoch,
                    assignment_timestamp,
                    ..Default::default()
                }
            };
            (ASSIGNMENT_EPOCH, None, epoch.map(|epoch| encode(0, &value(epoch), 0)))
        }
        ShareChange::Target(id, target) => (TARGET, Some(id), target.as_deref().map(target_value)),
        ShareChange::Current(id, current) => {
            (CURRENT, Some(id), current.as_ref().map(current_value))
        }
        ShareChange::Topics(topics) => (TOPICS, None, topics.as_deref().map(topics_value)),
    };
    let group_id = group.clone();
    let key = match member.cloned() {
        Some(member_id) => encode(kind, &ShareGroupMemberMetadataKey { group_id, member_id }, 0),
        None => encode(kind, &ShareGroupMetadataKey { group_id }, 0),
    };
    CoordinatorRecord { key, value }
}

fn profile_value(profile: &ShareProfile) -> Bytes {
    let value = ShareGroupMemberMetadataValue {
        rack_id: profile.rack_id.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        subscribed_topic_names: profile.topics.iter().cloned().collect(),
        ..Default::default()
    };
    encode(0, &value, 0)
}

fn target_value(target: &TopicPartitions) -> Bytes {
    let topics = target.iter().map(|(topic_id, partitions)| TargetTopic {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
        ..Default::default()
    });
    let value = ShareGroupTargetAssignmentMemberValue {
        topic_partitions: topics.collect(),
        ..Default::default()
    };
    encode(0, &value, 0)
}

/// Encodes a member's current assignment. The member state in the record is always 0 (stable), because share groups never revoke
/// partitions.
fn current_value(current: &ShareAssignment) -> Bytes {
    let topics = current.partitions.iter().map(|(topic_id, partitions)| CurrentTopic {
        topic_id: *topic_id,
        partitions: partitions.iter().copied().collect(),
        ..Default::default()
    });
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        assigned_partitions: topics.collect(),
        ..Default::default()
    };
    encode(0, &value, 0)
}

fn topics_value(topics: &StatefulTopics) -> Bytes {
    let name = |id: &Uuid| topics.names.get(id).cloned().unwrap_or_default();
    let listed = |partitions: &TopicPartitions| {
        let topics = partitions.iter().map(|(id, partitions)| TopicPartitionsInfo {
            topic_id: *id,
            topic_name: name(id),
            partitions: partitions.iter().copied().collect(),
            ..Default::default()
        });
        topics.collect()
    };
    let deleting = topics.deleting.iter().map(|id| TopicInfo {
        topic_id: *id,
        topic_name: name(id),
        ..Default::default()
    });
    let value = ShareGroupStatePartitionMetadataValue {
        initializing_topics: listed(&topics.initializing),
        initialized_topics: listed(&topics.initialized),
        deleting_topics: deleting.collect(),
        ..Default::default()
    };
    encode(0, &value, 0)
}
