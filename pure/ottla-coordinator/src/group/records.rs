//! Encodes and decodes the records of `__consumer_offsets`, byte for byte as Kafka 4 writes them. The only
//! exceptions are three tagged fields of an offset: [`OffsetExpiry`], [`RemovedUnread`] and [`ReliableEpoch`].
//!
//! A key is the record type (i16) and the key message in version 0. A value is its version (i16) and the message in
//! that version.

use bytes::{Bytes, BytesMut};
use ottla_protocol::messages::group_metadata_value::MemberMetadata;
use ottla_protocol::messages::{
    GroupMetadataKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue,
};
use ottla_protocol::private_fields::{OffsetExpiry, ReliableEpoch, RemovedUnread};
use ottla_protocol::{Decoder, Encoder, Message, RawTaggedField, Str};

use crate::group::committed::CommittedOffset;
use crate::group::consumer::{ConsumerRecord, records as consumer};
use crate::group::metadata::{GroupMetadata, StoredMember};
use crate::group::share::group::ShareChange;
use crate::group::share::records as share;
use crate::group::streams::{StreamsRecord, records as streams};
use crate::record::{CoordinatorRecord, GroupRecordError};

const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const GROUP_METADATA: i16 = 2;

/// Versions that Kafka 4.x writes. All known versions can be read.
const GROUP_METADATA_VERSION: i16 = 3;
const OFFSET_COMMIT_VERSION: i16 = 4;
/// First capacity of an encoder, which saves its smallest steps of growth.
const USUAL_BYTES: usize = 96;
/// The usual size of an offset's key and value, without the names.
const OFFSET_BYTES: usize = 64;

/// A decoded record. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRecord {
    Offset { group: Str, topic: Str, partition: i32, value: Option<OffsetCommitValue> },
    Group { group: Str, value: Option<GroupMetadata> },
    Consumer { group: Str, record: ConsumerRecord },
    Share { group: Str, change: ShareChange },
    Streams { group: Str, record: StreamsRecord },
}

/// Fails for a record of an unknown type or version. The caller must not skip it.
pub fn decode(record: &CoordinatorRecord) -> Result<GroupRecord, GroupRecordError> {
    let mut key = Decoder::new(record.key.clone());
    let kind = key.i16("type").map_err(|_| GroupRecordError::NoKey)?;
    match kind {
        LEGACY_OFFSET_COMMIT | OFFSET_COMMIT => {
            let key: OffsetCommitKey = decode_body("OffsetCommitKey", &mut key, 0)?;
            let value = match &record.value {
                Some(value) => Some(with_expiry(decode_value("OffsetCommitValue", value)?)),
                None => None,
            };
            let OffsetCommitKey { group, topic, partition } = key;
            Ok(GroupRecord::Offset { group, topic, partition, value })
        }
        _ if streams::KINDS.contains(&kind) => {
            let (group, record) = streams::decode(kind, &mut key, record.value.as_ref())?;
            Ok(GroupRecord::Streams { group, record })
        }
        GROUP_METADATA => {
            let key: GroupMetadataKey = decode_body("GroupMetadataKey", &mut key, 0)?;
            let value = match &record.value {
                Some(value) => Some(owned_metadata(decode_value("GroupMetadataValue", value)?)),
                None => None,
            };
            Ok(GroupRecord::Group { group: key.group, value })
        }
        _ if share::has_type(kind) => {
            let (group, change) = share::decode(kind, &mut key, record.value.as_ref())?;
            Ok(GroupRecord::Share { group, change })
        }
        other => match consumer::decode(other, &mut key, record.value.as_ref())? {
            Some((group, record)) => Ok(GroupRecord::Consumer { group, record }),
            None => Err(GroupRecordError::UnknownType(other)),
        },
    }
}

/// Record with the state of a group.
pub(crate) fn group_metadata(group: &Str, metadata: &GroupMetadata) -> CoordinatorRecord {
    let members = metadata.members.iter().map(|member| MemberMetadata {
        member_id: member.member_id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: member.subscription.clone(),
        assignment: member.assignment.clone(),
        ..Default::default()
    });
    let value = GroupMetadataValue {
        protocol_type: metadata.protocol_type.clone().unwrap_or_default(),
        generation: metadata.generation,
        protocol: metadata.protocol.clone(),
        leader: metadata.leader.clone(),
        current_state_timestamp: metadata.state_timestamp_ms.unwrap_or(-1),
        members: members.collect(),
        ..Default::default()
    };
    let value = encode(GROUP_METADATA_VERSION, &value, GROUP_METADATA_VERSION);
    CoordinatorRecord { key: group_key(group), value: Some(value) }
}

/// Tombstone of a group.
pub(crate) fn group_tombstone(group: &Str) -> CoordinatorRecord {
    CoordinatorRecord { key: group_key(group), value: None }
}

/// Encodes the committed offsets of one topic. The records share their memory, because allocations would cost more than the rest.
pub(crate) struct OffsetEncoder {
    key: OffsetCommitKey,
    buffer: BytesMut,
}

impl OffsetEncoder {
    /// An encoder with memory for about `count` records.
    pub(crate) fn new(group: &Str, topic: &Str, count: usize) -> OffsetEncoder {
        let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition: 0 };
        let buffer = BytesMut::with_capacity(count * (group.len() + topic.len() + OFFSET_BYTES));
        OffsetEncoder { key, buffer }
    }

    pub(crate) fn record(&mut self, partition: i32, offset: &CommittedOffset) -> CoordinatorRecord {
        let expiry = offset.expire_timestamp_ms.map(OffsetExpiry::field);
        let value = OffsetCommitValue {
            offset: offset.offset,
            leader_epoch: offset.leader_epoch,
            metadata: offset.metadata.clone(),
            commit_timestamp: offset.commit_timestamp_ms,
            topic_id: offset.topic_id,
            unknown_tagged_fields: expiry.into_iter().chain(readable_fields(offset)).collect(),
            ..Default::default()
        };
        self.key.partition = partition;
        let mut encoder = Encoder::behind(std::mem::take(&mut self.buffer));
        write(&mut encoder, OFFSET_COMMIT, &self.key, 0);
        let key_bytes = encoder.len();
        write(&mut encoder, OFFSET_COMMIT_VERSION, &value, OFFSET_COMMIT_VERSION);
        self.buffer = encoder.into_buffer();
        let key = self.buffer.split_to(key_bytes).freeze();
        CoordinatorRecord { key, value: Some(self.buffer.split().freeze()) }
    }
}

/// The tagged fields of an offset for which a client can ask, in the order of their tags.
pub(crate) fn readable_fields(offset: &CommittedOffset) -> impl Iterator<Item = RawTaggedField> {
    let reliable = offset.has_reliable_epoch.then(ReliableEpoch::field);
    removed_if_any(offset.removed_unread).into_iter().chain(reliable)
}

pub(crate) fn removed_if_any(offsets: u64) -> Option<RawTaggedField> {
    (offsets > 0).then(|| RemovedUnread::field(offsets))
}

/// Moves the expiry time from Ottla's tagged field to `expire_timestamp`, where version 1 of the record has it.
fn with_expiry(mut value: OffsetCommitValue) -> OffsetCommitValue {
    if let Some(time_ms) = OffsetExpiry::among(&value.unknown_tagged_fields) {
        value.expire_timestamp = time_ms;
    }
    value
}

/// Tombstone of a committed offset.
pub(crate) fn offset_tombstone(group: &Str, topic: &Str, partition: i32) -> CoordinatorRecord {
    CoordinatorRecord { key: offset_key(group, topic, partition), value: None }
}

fn group_key(group: &Str) -> Bytes {
    encode(GROUP_METADATA, &GroupMetadataKey { group: group.clone() }, 0)
}

fn offset_key(group: &Str, topic: &Str, partition: i32) -> Bytes {
    let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
    encode(OFFSET_COMMIT, &key, 0)
}

pub(crate) fn encode<M: Message>(prefix: i16, message: &M, version: i16) -> Bytes {
    let mut encoder = Encoder::with_capacity(USUAL_BYTES);
    write(&mut encoder, prefix, message, version);
    encoder.into_bytes()
}

fn write<M: Message>(encoder: &mut Encoder, prefix: i16, message: &M, version: i16) {
    encoder.put_i16(prefix);
    message.encode(encoder, version).expect(
        "requests have no longer strings, new member ids fit, and this version has every field that is set",
    );
}

pub(crate) fn decode_value<M: Message>(
    kind: &'static str,
    bytes: &Bytes,
) -> Result<M, GroupRecordError> {
    let mut decoder = Decoder::with_budget(bytes.clone(), usize::MAX);
    let version = decoder.i16("version").map_err(|error| malformed(kind, &error))?;
    if !M::VERSIONS.contains(&version) {
        return Err(GroupRecordError::UnknownVersion { kind, version });
    }
    decode_body(kind, &mut decoder, version)
}

pub(crate) fn decode_body<M: Message>(
    kind: &'static str,
    decoder: &mut Decoder,
    version: i16,
) -> Result<M, GroupRecordError> {
    let message = M::decode(decoder, version).map_err(|error| malformed(kind, &error))?;
    decoder.finish().map_err(|error| malformed(kind, &error))?;
    Ok(message)
}

pub(super) fn malformed(kind: &'static str, error: &dyn std::fmt::Display) -> GroupRecordError {
    GroupRecordError::Malformed { kind, reason: error.to_string() }
}

/// Copies the strings and bytes. Shared ones would keep a whole log chunk in memory.
fn owned_metadata(value: GroupMetadataValue) -> GroupMetadata {
    let members = value.members.iter().map(|member| StoredMember {
        member_id: member.member_id.detach(),
        instance_id: member.group_instance_id.as_ref().map(Str::detach),
        client_id: member.client_id.detach(),
        client_host: member.client_host.detach(),
        rebalance_timeout_ms: match member.rebalance_timeout {
            -1 => member.session_timeout,
            timeout => timeout,
        },
        session_timeout_ms: member.session_timeout,
        subscription: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    });
    GroupMetadata {
        protocol_type: Some(value.protocol_type.detach()).filter(|kind| !kind.is_empty()),
        protocol: value.protocol.as_ref().map(Str::detach),
        generation: value.generation,
        leader: value.leader.as_ref().map(Str::detach),
        state_timestamp_ms: Some(value.current_state_timestamp).filter(|ms| *ms != -1),
        members: members.collect(),
    }
}
