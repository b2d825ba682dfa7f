//! The replicated ("hard") state of a shard, which is one partition of `__consumer_offsets`: its groups and offsets. Only `replay`
//! changes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::OffsetCommitValue;
use ottla_protocol::private_fields::{ReliableEpoch, RemovedUnread};
use ottla_protocol::{Str, Uuid};

use crate::group::committed::{CommittedOffset, ShardOffsets};
use crate::group::consumer::{ConsumerGroup, ConsumerRecord};
use crate::group::metadata::GroupMetadata;
use crate::group::records::{self, GroupRecord};
use crate::group::share::ShareGroup;
use crate::group::share::group::ShareChange;
use crate::group::streams::{StreamsGroup, StreamsRecord};
use crate::record::{CoordinatorRecord, GroupRecordError};

/// Producer id of records outside transactions.
pub const NO_PRODUCER_ID: i64 = -1;

/// A group as its records describe it. An id has one kind of group at a time.
#[derive(Debug, Clone, PartialEq)]
pub enum StoredGroup {
    /// The members compute the assignment. A group that only has offsets is of this kind, too.
    Classic(GroupMetadata),
    /// The coordinator computes the assignment (KIP-848).
    Consumer(Arc<ConsumerGroup>),
    /// Members share partitions, and have no offsets (KIP-932).
    Share(Arc<ShareGroup>),
    /// The coordinator assigns the tasks of a Kafka Streams application (KIP-1071).
    Streams(Arc<StreamsGroup>),
}

impl StoredGroup {
    pub fn member_count(&self) -> usize {
        match self {
            Self::Streams(group) => group.member_count(),
            Self::Classic(group) => group.members.len(),
            Self::Consumer(group) => group.member_count(),
            Self::Share(group) => group.members.len(),
        }
    }

    pub fn as_classic(&self) -> Option<&GroupMetadata> {
        if let Self::Classic(group) = self { Some(group) } else { None }
    }

    pub fn as_consumer(&self) -> Option<&Arc<ConsumerGroup>> {
        if let Self::Consumer(group) = self { Some(group) } else { None }
    }
}

/// The groups and committed offsets of one shard. This state is built only by replaying the shard's records.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Hard {
    groups: BTreeMap<Str, StoredGroup>,
    offsets: ShardOffsets,
}

impl Hard {
    pub fn groups(&self) -> &BTreeMap<Str, StoredGroup> {
        &self.groups
    }

    /// The group with this id, if it is a classic one.
    pub fn classic_group(&self, id: &str) -> Option<&GroupMetadata> {
        self.groups.get(id)?.as_classic()
    }

    /// The group with this id, if it uses the protocol of KIP-848.
    pub fn consumer_group(&self, id: &str) -> Option<&Arc<ConsumerGroup>> {
        self.groups.get(id)?.as_consumer()
    }

    /// The group with this id, if it is a share group.
    pub fn share_group(&self, id: &str) -> Option<&Arc<ShareGroup>> {
        if let StoredGroup::Share(group) = self.groups.get(id)? { Some(group) } else { None }
    }

    /// The topics for which share groups have state, with their names.
    pub fn share_topics(&self) -> impl Iterator<Item = (Str, Uuid)> {
        let topics = self
            .groups
            .keys()
            .filter_map(|id| self.share_group(id))
            .flat_map(|group| &group.topics.names);
        topics.map(|(id, name)| (name.clone(), *id))
    }

    pub fn offsets(&self) -> &ShardOffsets {
        &self.offsets
    }

    pub fn streams_group(&self, id: &str) -> Option<&Arc<StreamsGroup>> {
        if let StoredGroup::Streams(group) = self.groups.get(id)? { Some(group) } else { None }
    }

    /// Applies the record at `record_offset` of the log.
    pub fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        record: &CoordinatorRecord,
    ) -> Result<(), GroupRecordError> {
        match records::decode(record)? {
            GroupRecord::Group { group, value: Some(metadata) } => {
                self.groups.insert(group.detach(), StoredGroup::Classic(metadata));
            }
            GroupRecord::Group { group, value: None } => {
                if self.classic_group(&group).is_some() {
                    self.groups.remove(&group);
                }
            }
            GroupRecord::Consumer { group, record } => self.replay_consumer(&group, record),
            GroupRecord::Share { group, change } => self.replay_share(&group, change),
            GroupRecord::Offset { group, topic, partition, value: None } => {
                self.offsets.remove(&group, &topic, partition);
            }
            GroupRecord::Streams { group, record } => self.replay_streams(&group, record),
            GroupRecord::Offset { group, topic, partition, value: Some(value) } => {
                self.ensure_group(&group);
                let offset = committed(record_offset, &value);
                if producer_id == NO_PRODUCER_ID || planted(Plant::OffsetsBeforeCommit) {
                    self.offsets.commit(&group, &topic, partition, offset);
                } else {
                    self.offsets.commit_pending(producer_id, &group, &topic, partition, offset);
                }
            }
        }
        Ok(())
    }

    fn replay_consumer(&mut self, group: &Str, record: ConsumerRecord) {
        match record {
            ConsumerRecord::Change(change) => {
                if let Some(StoredGroup::Consumer(known)) = self.groups.get_mut(group) {
                    Arc::make_mut(known).apply(change);
                } else if !change.is_removal() {
                    // This may replace an empty classic group, which was created when an offset commit was replayed before the
                    // group's first record.
                    let mut new = ConsumerGroup::default();
                    new.apply(change);
                    self.groups.insert(group.detach(), StoredGroup::Consumer(Arc::new(new)));
                }
            }
            ConsumerRecord::GroupRemoved => {
                if self.consumer_group(group).is_some() {
                    self.groups.remove(group);
                }
                if self.offsets.committed().of_group(group).is_some() {
                    self.ensure_group(group);
                }
            }
            ConsumerRecord::Outdated => {}
        }
    }

    fn replay_share(&mut self, group: &Str, change: ShareChange) {
        match (self.groups.get_mut(group), change) {
            (Some(StoredGroup::Share(_)), ShareChange::Epoch(None)) => {
                drop(self.groups.remove(group))
            }
            (Some(StoredGroup::Share(known)), change) => Arc::make_mut(known).apply(change),
            (_, change) if change.is_removal() => {}
            (_, change) => {
                let mut new = ShareGroup::default();
                new.apply(change);
                self.groups.insert(group.detach(), StoredGroup::Share(Arc::new(new)));
            }
        }
    }

    /// Offsets without a group belong to a classic group without members, as after a compaction.
    fn ensure_group(&mut self, group: &Str) {
        if !self.groups.contains_key(group) {
            self.groups.insert(group.detach(), StoredGroup::Classic(GroupMetadata::default()));
        }
    }

    fn replay_streams(&mut self, group: &Str, record: StreamsRecord) {
        match self.groups.get_mut(group) {
            Some(StoredGroup::Streams(_)) if matches!(record, StreamsRecord::Metadata(None)) => {
                self.groups.remove(group);
                if self.offsets.committed().of_group(group).is_some() {
                    self.ensure_group(group);
                }
            }
            Some(StoredGroup::Streams(known)) => Arc::make_mut(known).apply(record),
            _ if record.is_tombstone() => {}
            // This may replace an empty classic group, which was created when an offset commit was replayed before the group's
            // first record.
            _ => {
                let mut new = StreamsGroup::default();
                new.apply(record);
                self.groups.insert(group.detach(), StoredGroup::Streams(Arc::new(new)));
            }
        }
    }

    /// Applies the control record that ends a producer's transaction.
    pub fn replay_end_transaction(&mut self, producer_id: i64, commit: bool) {
        self.offsets.end_transaction(producer_id, commit);
    }
}

fn committed(record_offset: i64, value: &OffsetCommitValue) -> CommittedOffset {
    CommittedOffset {
        record_offset,
        offset: value.offset,
        leader_epoch: value.leader_epoch.max(-1),
        has_reliable_epoch: ReliableEpoch::is_among(&value.unknown_tagged_fields),
        metadata: value.metadata.detach(),
        commit_timestamp_ms: value.commit_timestamp,
        expire_timestamp_ms: Some(value.expire_timestamp).filter(|ms| *ms != -1),
        topic_id: value.topic_id,
        removed_unread: RemovedUnread::among(&value.unknown_tagged_fields).unwrap_or(0),
    }
}
