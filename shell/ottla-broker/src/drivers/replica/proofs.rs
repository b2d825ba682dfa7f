//! Decides from the committed metadata whether a log of this node may be deleted (ADR 25).
//!
//! A replica's log needs two proofs: a record has removed the replica, and the other replicas have its committed
//! records. They have them unless an unclean election has passed the log over. A snapshot may hide either event.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{MetadataImage, PartitionRegistration, RECOVERING, directory};
use ottla_protocol::Uuid;
use ottla_protocol::messages::PartitionChangeRecord;

use crate::log::{AsideReason, LogDoubt, RemovalReason};
use crate::partition::replica_context::PartitionKey;

/// The facts about this node's logs that it has read in the metadata.
#[derive(Debug)]
pub(super) struct RemovalProofs {
    node_id: i32,
    /// The last directory that the metadata had for a replica, if its log was in another one then. While a disk was not
    /// mounted, another log may have taken the place of the one on it.
    elsewhere: BTreeMap<PartitionKey, Uuid>,
    /// Deleted topics whose logs may still be here.
    topics: BTreeSet<Uuid>,
    /// Removed replicas whose logs may still be here, each with the leader epoch at its removal.
    replicas: BTreeMap<PartitionKey, i32>,
    /// The leader epoch of the last unclean election or snapshot, if this node's replica has not been in sync since.
    doubted_since: BTreeMap<PartitionKey, (i32, LogDoubt)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StrayFate {
    Delete(RemovalReason),
    SetAside(AsideReason),
}

impl RemovalProofs {
    pub(super) fn new(node_id: i32) -> Self {
        let (elsewhere, topics, replicas, doubted_since) = Default::default();
        Self { node_id, elsewhere, topics, replicas, doubted_since }
    }

    /// Notes a batch of records. `image` includes them. `home` gives the directory of a partition's log, if the node has one.
    pub(super) fn note(
        &mut self,
        image: &MetadataImage,
        records: &[MetadataRecord],
        home: &dyn Fn(PartitionKey) -> Option<Uuid>,
    ) {
        for record in records {
            match record {
                MetadataRecord::RemoveTopic(record) => {
                    self.topics.insert(record.topic_id);
                }
                // The controller replaces a whole partition if a log shows that the metadata has gone back in time.
                MetadataRecord::Partition(record) if record.leader_epoch > 0 => {
                    let key = (record.topic_id, record.partition_id);
                    if let Some(home) = home(key) {
                        self.note_snapshot(image, key, home);
                    }
                }
                MetadataRecord::PartitionChange(record) => {
                    let key = (record.topic_id, record.partition_id);
                    let Some(now) = image.topics.partition(key.0, key.1) else { continue };
                    let is_replica = now.replicas.contains(&self.node_id);
                    let home = home(key);
                    if self.is_here(key, now, home) && now.may_lead(self.node_id) {
                        self.doubted_since.remove(&key);
                    } else if is_unclean_election(record, now) && (is_replica || home.is_some()) {
                        self.doubted_since.insert(key, (now.leader_epoch, LogDoubt::PassedOver));
                    }
                    if record.replicas.is_some() && !is_replica {
                        self.replicas.insert(key, now.leader_epoch);
                    }
                }
                _ => {}
            }
        }
    }

    /// Notes a topic that the node's metadata had, and that a later snapshot of the same history lacks.
    pub(super) fn note_deleted(&mut self, topic_id: Uuid) {
        self.topics.insert(topic_id);
    }

    /// Notes the state that a snapshot has for one of this node's logs.
    pub(super) fn note_snapshot(&mut self, image: &MetadataImage, key: PartitionKey, home: Uuid) {
        let Some(now) = image.topics.partition(key.0, key.1) else { return };
        if self.is_here(key, now, Some(home)) && now.may_lead(self.node_id) {
            self.doubted_since.remove(&key);
        } else {
            let doubt = self.doubted_since.get(&key).map_or(LogDoubt::Unknown, |known| known.1);
            self.doubted_since.insert(key, (now.leader_epoch, doubt));
        }
    }

    /// Notes the directory of this node's replica. Returns false if it is another one than `home`, which has the log.
    fn is_here(
        &mut self,
        key: PartitionKey,
        now: &PartitionRegistration,
        home: Option<Uuid>,
    ) -> bool {
        match now.directory(self.node_id).filter(|id| !directory::is_reserved(*id)) {
            Some(id) if home.is_some_and(|home| home != id) => self.elsewhere.insert(key, id),
            Some(_) => self.elsewhere.remove(&key),
            None => None,
        };
        !self.elsewhere.contains_key(&key)
    }

    /// Whether a log may have committed records that the leader lacks. `last_epoch` is the leader epoch at its end. A
    /// log that has reached the epoch of the doubt has been compared with a leader since.
    pub(super) fn doubt(
        &self,
        key: PartitionKey,
        last_epoch: Option<i32>,
        home: Uuid,
    ) -> Option<LogDoubt> {
        let known = self.doubted_since.get(&key).filter(|(epoch, _)| Some(*epoch) > last_epoch);
        let is_replaced = self.elsewhere.get(&key).is_some_and(|id| *id != home);
        known.map(|(_, doubt)| *doubt).or(is_replaced.then_some(LogDoubt::Unknown))
    }

    /// `None` if the log is a replica of this node.
    pub(super) fn fate(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        last_epoch: Option<i32>,
        home: Uuid,
    ) -> Option<StrayFate> {
        // A log with a later epoch was a replica again, which this metadata does not know.
        let is_removed = self.replicas.get(&key).is_some_and(|epoch| last_epoch <= Some(*epoch));
        Some(match image.topics.partition(key.0, key.1) {
            Some(state) if state.replicas.contains(&self.node_id) => return None,
            Some(_) if is_removed && self.doubt(key, last_epoch, home).is_none() => {
                StrayFate::Delete(RemovalReason::ReplicaRemoved)
            }
            Some(_) => StrayFate::SetAside(AsideReason::NotAssigned),
            None if self.topics.contains(&key.0) => StrayFate::Delete(RemovalReason::TopicDeleted),
            None => StrayFate::SetAside(AsideReason::NotInMetadata),
        })
    }

    /// Call this when a log is deleted or set aside.
    pub(super) fn forget_log(&mut self, key: PartitionKey) {
        self.elsewhere.remove(&key);
        self.doubted_since.remove(&key);
    }

    /// Call this when the removals are carried out. They prove nothing about later logs.
    pub(super) fn forget_removals(&mut self) {
        self.topics.clear();
        self.replicas.clear();
    }
}

/// The record has no recovery state if the partition still has that of an earlier unclean election.
fn is_unclean_election(record: &PartitionChangeRecord, now: &PartitionRegistration) -> bool {
    let replaces_isr = record.leader >= 0 && record.isr.is_some();
    record.leader_recovery_state == RECOVERING
        || (replaces_isr && now.leader_recovery_state == RECOVERING)
}

#[cfg(test)]
mod tests;
