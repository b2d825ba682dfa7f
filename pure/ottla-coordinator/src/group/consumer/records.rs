//! Records of consumer groups, byte for byte as Kafka 4 writes them.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataKey,
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
    consumer_group_current_member_assignment_value as current,
    consumer_group_member_metadata_value as metadata,
    consumer_group_target_assignment_member_value as target,
};
use ottla_protocol::{Decoder, Message, Record, Str};

use super::member::{ClassicSupport, ConsumerMember, MemberState, OwnedPartitions};
use crate::assignor::TopicPartitions;
use crate::group::classic::Protocol;
use crate::group::command::GroupClient;
use crate::group::records::{decode_body, decode_value, encode, malformed};
use crate::record::{CoordinatorRecord, GroupRecordError};

/// Topics that match a regular expression.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ResolvedPattern {
    pub topics: BTreeSet<Str>,
    /// The metadata offset at which the topics were looked up.
    pub version: i64,
    pub time_ms: i64,
}

/// The effect of one record on its group.
#[derive(Debug, Clone, PartialEq)]
pub enum ConsumerChange {
    Epoch {
        epoch: i32,
        metadata_hash: i64,
    },
    AssignmentEpoch {
        epoch: i32,
        time_ms: i64,
    },
    /// The member's subscription. Its epochs and partitions are ignored, because they have records of their own.
    Subscription(Box<ConsumerMember>),
    MemberRemoved(Str),
    Current {
        member_id: Str,
        epoch: i32,
        previous_epoch: i32,
        state: MemberState,
        assigned: OwnedPartitions,
        revoking: OwnedPartitions,
    },
    CurrentRemoved(Str),
    Target {
        member_id: Str,
        partitions: TopicPartitions,
    },
    TargetRemoved(Str),
    Pattern {
        pattern: Str,
        resolved: ResolvedPattern,
    },
    PatternRemoved(Str),
}

impl ConsumerChange {
    /// Whether this is a tombstone, which may be all that is left of a group.
    pub(crate) fn is_removal(&self) -> bool {
        matches!(
            self,
            Self::MemberRemoved(_)
                | Self::CurrentRemoved(_)
                | Self::TargetRemoved(_)
                | Self::PatternRemoved(_)
                | Self::AssignmentEpoch { epoch: 0, time_ms: 0 }
        )
    }
}

/// A decoded record.
#[derive(Debug, Clone, PartialEq)]
pub enum ConsumerRecord {
    Change(ConsumerChange),
    /// The last record of a group that was deleted, or that uses the classic protocol again.
    GroupRemoved,
    /// A record of Kafka 4.0 and earlier that has no meaning here.
    Outdated,
}

/// Decodes a record of a consumer group. Returns `None` if the type belongs to another kind of group.
pub(crate) fn decode(
    kind: i16,
    key: &mut Decoder,
    value: Option<&Bytes>,
) -> Result<Option<(Str, ConsumerRecord)>, GroupRecordError> {
    let (group, change) = match kind {
        ConsumerGroupMetadataKey::KEY => {
            let group = read_key::<ConsumerGroupMetadataKey>(key)?.group_id;
            let Some(value) = read_value::<ConsumerGroupMetadataValue>(value)? else {
                return Ok(Some((group, ConsumerRecord::GroupRemoved)));
            };
            let epoch = value.epoch;
            let metadata_hash = value.metadata_hash;
            (group, ConsumerChange::Epoch { epoch, metadata_hash })
        }
        ConsumerGroupPartitionMetadataKey::KEY => {
            let key = read_key::<ConsumerGroupPartitionMetadataKey>(key)?;
            return Ok(Some((key.group_id, ConsumerRecord::Outdated)));
        }
        ConsumerGroupTargetAssignmentMetadataKey::KEY => {
            let key = read_key::<ConsumerGroupTargetAssignmentMetadataKey>(key)?;
            let value = read_value::<ConsumerGroupTargetAssignmentMetadataValue>(value)?;
            let value = value.unwrap_or_default();
            let epoch = value.assignment_epoch;
            let time_ms = value.assignment_timestamp;
            (key.group_id, ConsumerChange::AssignmentEpoch { epoch, time_ms })
        }
        ConsumerGroupRegularExpressionKey::KEY => {
            let key = read_key::<ConsumerGroupRegularExpressionKey>(key)?;
            let pattern = key.regular_expression.detach();
            let change = match read_value::<ConsumerGroupRegularExpressionValue>(value)? {
                None => ConsumerChange::PatternRemoved(pattern),
                Some(value) => {
                    let topics = value.topics.iter().map(Str::detach).collect();
                    let version = value.version;
                    let time_ms = value.timestamp;
                    let resolved = ResolvedPattern { topics, version, time_ms };
                    ConsumerChange::Pattern { pattern, resolved }
                }
            };
            (key.group_id, change)
        }
        _ => match decode_member(kind, key, value)? {
            Some(decoded) => decoded,
            None => return Ok(None),
        },
    };
    Ok(Some((group, ConsumerRecord::Change(change))))
}

/// Decodes a record of one member.
fn decode_member(
    kind: i16,
    key: &mut Decoder,
    value: Option<&Bytes>,
) -> Result<Option<(Str, ConsumerChange)>, GroupRecordError> {
    Ok(Some(match kind {
        ConsumerGroupMemberMetadataKey::KEY => {
            let key = read_key::<ConsumerGroupMemberMetadataKey>(key)?;
            let member_id = key.member_id.detach();
            let change = match read_value(value)? {
                None => ConsumerChange::MemberRemoved(member_id),
                Some(value) => {
                    ConsumerChange::Subscription(Box::new(subscription(member_id, value)))
                }
            };
            (key.group_id, change)
        }
        ConsumerGroupTargetAssignmentMemberKey::KEY => {
            let key = read_key::<ConsumerGroupTargetAssignmentMemberKey>(key)?;
            let member_id = key.member_id.detach();
            let change = match read_value::<ConsumerGroupTargetAssignmentMemberValue>(value)? {
                None => ConsumerChange::TargetRemoved(member_id),
                Some(value) => {
                    let topics = value.topic_partitions.into_iter();
                    let topics = topics.map(|t| (t.topic_id, t.partitions.into_iter().collect()));
                    ConsumerChange::Target { member_id, partitions: topics.collect() }
                }
            };
            (key.group_id, change)
        }
        ConsumerGroupCurrentMemberAssignmentKey::KEY => {
            let key = read_key::<ConsumerGroupCurrentMemberAssignmentKey>(key)?;
            let member_id = key.member_id.detach();
            let change = match read_value(value)? {
                None => ConsumerChange::CurrentRemoved(member_id),
                Some(value) => current_assignment(member_id, value)?,
            };
            (key.group_id, change)
        }
        _ => return Ok(None),
    }))
}

fn read_key<K: Message>(key: &mut Decoder) -> Result<K, GroupRecordError> {
    decode_body(K::NAME, key, 0)
}

fn read_value<V: Message>(value: Option<&Bytes>) -> Result<Option<V>, GroupRecordError> {
    value.map(|value| decode_value(V::NAME, value)).transpose()
}

fn subscription(member_id: Str, value: ConsumerGroupMemberMetadataValue) -> ConsumerMember {
    let protocols = |protocols: Vec<metadata::ClassicProtocol>| {
        let protocols = protocols.into_iter().map(|protocol| Protocol {
            name: protocol.name.detach(),
            metadata: Bytes::copy_from_slice(&protocol.metadata),
        });
        protocols.collect()
    };
    ConsumerMember {
        member_id,
        instance_id: value.instance_id.as_ref().map(Str::detach),
        rack_id: value.rack_id.as_ref().map(Str::detach),
        client: GroupClient {
            client_id: value.client_id.detach(),
            client_host: value.client_host.detach(),
        },
        topics: value.subscribed_topic_names.iter().map(Str::detach).collect(),
        pattern: value.subscribed_topic_regex.filter(|p| !p.is_empty()).map(|p| p.detach()),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_ref().map(Str::detach),
        classic: value.classic_member_metadata.map(|classic| ClassicSupport {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: protocols(classic.supported_protocols),
        }),
        ..ConsumerMember::default()
    }
}

fn current_assignment(
    member_id: Str,
    value: ConsumerGroupCurrentMemberAssignmentValue,
) -> Result<ConsumerChange, GroupRecordError> {
    let unknown = || {
        let state = format!("unknown state {}", value.state);
        malformed(ConsumerGroupCurrentMemberAssignmentValue::NAME, &state)
    };
    let state = MemberState::from_code(value.state).ok_or_else(unknown)?;
    let owned = |topics: Vec<current::TopicPartitions>| {
        let topics = topics.into_iter().map(|topic| {
            // Kafka before 4.4 does not store the epoch in which each partition was assigned. Use the member epoch then, which is
            // the latest possible one.
            let epochs = topic.assignment_epochs.unwrap_or_default().into_iter();
            let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
            (topic.topic_id, topic.partitions.into_iter().zip(epochs).collect())
        });
        topics.collect()
    };
    Ok(ConsumerChange::Current {
        member_id,
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state,
        assigned: owned(value.assigned_partitions),
        revoking: owned(value.partitions_pending_revocation),
    })
}

/// The record that has this effect on `group`.
pub(super) fn record(group: &Str, change: &ConsumerChange) -> CoordinatorRecord {
    use ConsumerChange as C;
    match change {
        C::Epoch { epoch, metadata_hash } => {
            let value = ConsumerGroupMetadataValue {
                epoch: *epoch,
                metadata_hash: *metadata_hash,
                ..Default::default()
            };
            pair(&ConsumerGroupMetadataKey { group_id: group.clone() }, Some(&value))
        }
        C::AssignmentEpoch { epoch, time_ms } => {
            let value = ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: *epoch,
                assignment_timestamp: *time_ms,
                ..Default::default()
            };
            let key = ConsumerGroupTargetAssignmentMetadataKey { group_id: group.clone() };
            pair(&key, Some(&value))
        }
        C::Subscription(member) => member_key(group, &member.member_id, Some(&metadata(member))),
        C::MemberRemoved(member_id) => member_key(group, member_id, None),
        C::Current { member_id, epoch, previous_epoch, state, assigned, revoking } => {
            let value = ConsumerGroupCurrentMemberAssignmentValue {
                member_epoch: *epoch,
                previous_member_epoch: *previous_epoch,
                state: *state as i8,
                assigned_partitions: with_epochs(assigned),
                partitions_pending_revocation: with_epochs(revoking),
                ..Default::default()
            };
            current_key(group, member_id, Some(&value))
        }
        C::CurrentRemoved(member_id) => current_key(group, member_id, None),
        C::Target { member_id, partitions } => {
            let topics = partitions.iter().map(|(topic_id, partitions)| target::TopicPartition {
                topic_id: *topic_id,
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            });
            let value = ConsumerGroupTargetAssignmentMemberValue {
                topic_partitions: topics.collect(),
                ..Default::default()
            };
            target_key(group, member_id, Some(&value))
        }
        C::TargetRemoved(member_id) => target_key(group, member_id, None),
        C::Pattern { pattern, resolved } => {
            let value = ConsumerGroupRegularExpressionValue {
                topics: resolved.topics.iter().cloned().collect(),
                version: resolved.version,
                timestamp: resolved.time_ms,
                ..Default::default()
            };
            pattern_key(group, pattern, Some(&value))
        }
        C::PatternRemoved(pattern) => pattern_key(group, pattern, None),
    }
}

/// Tombstones of the records that exist once for each group. The last one removes the group.
pub(super) fn group_tombstones(group: &Str) -> [CoordinatorRecord; 2] {
    let assignment = ConsumerGroupTargetAssignmentMetadataKey { group_id: group.clone() };
    let epoch = ConsumerGroupMetadataKey { group_id: group.clone() };
    [
        pair(&assignment, None::<&ConsumerGroupTargetAssignmentMetadataValue>),
        pair(&epoch, None::<&ConsumerGroupMetadataValue>),
    ]
}

fn metadata(member: &ConsumerMember) -> ConsumerGroupMemberMetadataValue {
    let protocol = |protocol: &Protocol| metadata::ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
        ..Default::default()
    };
    let classic = member.classic.as_ref().map(|classic| metadata::ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: classic.protocols.iter().map(protocol).collect(),
        ..Default::default()
    });
    ConsumerGroupMemberMetadataValue {
        instance_id: member.instance_id.clone(),
        rack_id: member.rack_id.clone(),
        client_id: member.client.client_id.clone(),
        client_host: member.client.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: Some(member.pattern.clone().unwrap_or_default()),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.assignor.clone(),
        classic_member_metadata: classic,
        ..Default::default()
    }
}

fn with_epochs(owned: &OwnedPartitions) -> Vec<current::TopicPartitions> {
    let topics = owned.iter().map(|(topic_id, partitions)| current::TopicPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
        ..Default::default()
    });
    topics.collect()
}

fn member_key(
    group: &Str,
    member: &Str,
    value: Option<&ConsumerGroupMemberMetadataValue>,
) -> CoordinatorRecord {
    let group_id = group.clone();
    let member_id = member.clone();
    pair(&ConsumerGroupMemberMetadataKey { group_id, member_id }, value)
}

fn current_key(
    group: &Str,
    member: &Str,
    value: Option<&ConsumerGroupCurrentMemberAssignmentValue>,
) -> CoordinatorRecord {
    let group_id = group.clone();
    let member_id = member.clone();
    pair(&ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id }, value)
}

fn target_key(
    group: &Str,
    member: &Str,
    value: Option<&ConsumerGroupTargetAssignmentMemberValue>,
) -> CoordinatorRecord {
    let group_id = group.clone();
    let member_id = member.clone();
    pair(&ConsumerGroupTargetAssignmentMemberKey { group_id, member_id }, value)
}

fn pattern_key(
    group: &Str,
    pattern: &Str,
    value: Option<&ConsumerGroupRegularExpressionValue>,
) -> CoordinatorRecord {
    let group_id = group.clone();
    let regular_expression = pattern.clone();
    pair(&ConsumerGroupRegularExpressionKey { group_id, regular_expression }, value)
}

/// Encodes a key and its value as a record. All values of consumer groups have version 0.
fn pair<K: Record, V: Record>(key: &K, value: Option<&V>) -> CoordinatorRecord {
    CoordinatorRecord { key: encode(K::KEY, key, 0), value: value.map(|value| encode(0, value, 0)) }
}
