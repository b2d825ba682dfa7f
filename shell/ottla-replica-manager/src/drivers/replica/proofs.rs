//! Decides from the committed metadata whether a log of this node may be deleted (ADR 25).
//!
//! A log is deleted only if two things are proven: a metadata record has removed the replica, and the other replicas have all its
//! committed records. They have them unless an unclean election chose another replica while this one was out of sync. A snapshot
//! may hide either event. Without both proofs the log is set aside: moved to a `-stray` folder.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::{AsideReason, LogDoubt, RemovalReason};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{MetadataImage, PartitionRegistration, RECOVERING, directory};
use ottla_protocol::Uuid;
use ottla_protocol::messages::PartitionChangeRecord;

use crate::partition::replica_context::PartitionKey;

/// What this node has learned from the metadata about its own logs.
#[derive(Debug)]
pub(super) struct RemovalProofs {
    node_id: i32,
    /// The last directory that the metadata named for a replica, if the log was in a different directory at that time. While a disk
    /// was not mounted, a new log may have replaced the one on that disk.
    elsewhere: BTreeMap<PartitionKey, Uuid>,
    /// Deleted topics whose logs may still be here.
    topics: BTreeSet<Uuid>,
    /// Removed replicas whose logs may still be here, each with the leader epoch at its removal.
    replicas: BTreeMap<PartitionKey, i32>,
    /// The leader epoch of the last unclean election or snapshot, if this node's replica has not been in sync since.
    doubted_since: BTreeMap<PartitionKey, (i32, LogDoubt)>,
}

/// The data directories of a partition's log on this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogHome {
    pub(super) current: Uuid,
    /// The target of a move. The metadata names it before the copy replaces the log, which is no sign of another log.
    pub(super) future: Option<Uuid>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StrayDecision {
    Delete(RemovalReason),
    SetAside(AsideReason),
}

impl RemovalProofs {
    pub(super) fn new(node_id: i32) -> Self {
        let (elsewhere, topics, replicas, doubted_since) = Default::default();
        Self { node_id, elsewhere, topics, replicas, doubted_since }
    }

    /// Notes a batch of records. `home` gives the directories of a partition's log, if the node has one.
    ///
    /// `image` includes the batch and nothing later. A record of a second unclean election omits the recovery state, so with a later
    /// image that election would go unnoticed, and the first winner's log could be deleted.
    pub(super) fn note(
        &mut self,
        image: &MetadataImage,
        records: &[MetadataRecord],
        home: &dyn Fn(PartitionKey) -> Option<LogHome>,
    ) {
        for record in records {
            match record {
                MetadataRecord::RemoveTopic(record) => {
                    self.topics.insert(record.topic_id);
                }
                // The controller writes a whole partition record again when a broker's log shows that the metadata was restored
                // from an older state. Like a snapshot, such a record hides the changes that came before it.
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
    pub(super) fn note_snapshot(
        &mut self,
        image: &MetadataImage,
        key: PartitionKey,
        home: LogHome,
    ) {
        let Some(now) = image.topics.partition(key.0, key.1) else { return };
        if self.is_here(key, now, Some(home)) && now.may_lead(self.node_id) {
            self.doubted_since.remove(&key);
        } else {
            let doubt = self.doubted_since.get(&key).map_or(LogDoubt::Unknown, |known| known.1);
            self.doubted_since.insert(key, (now.leader_epoch, doubt));
        }
    }

    /// Notes the directory that the metadata names for this node's replica. Returns false if that is not `home`, where the log is.
    fn is_here(
        &mut self,
        key: PartitionKey,
        now: &PartitionRegistration,
        home: Option<LogHome>,
    ) -> bool {
        let is_foreign =
            |id| home.is_some_and(|home| home.current != id && home.future != Some(id));
        match now.directory(self.node_id).filter(|id| !directory::is_reserved(*id)) {
            Some(id) if is_foreign(id) => self.elsewhere.insert(key, id),
            Some(_) => self.elsewhere.remove(&key),
            None => None,
        };
        !self.elsewhere.contains_key(&key)
    }

    /// Whether a log may have committed records that the leader lacks. `last_epoch` is the leader epoch at the log's end. If it has
    /// reached the epoch in `doubted_since`, the log has been reconciled with a leader since, and has no such records.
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

    /// Whether to delete a log or to set it aside. `None` if the log is still a replica of this node.
    pub(super) fn decision(
        &self,
        image: &MetadataImage,
        key: PartitionKey,
        last_epoch: Option<i32>,
        home: Uuid,
    ) -> Option<StrayDecision> {
        // If the log has a later epoch than its removal, it became a replica again afterwards, which this metadata does not know
        // yet.
        let is_removed = self.replicas.get(&key).is_some_and(|epoch| last_epoch <= Some(*epoch));
        Some(match image.topics.partition(key.0, key.1) {
            Some(state) if state.replicas.contains(&self.node_id) => return None,
            Some(_) if is_removed && self.doubt(key, last_epoch, home).is_none() => {
                StrayDecision::Delete(RemovalReason::ReplicaRemoved)
            }
            Some(_) => StrayDecision::SetAside(AsideReason::NotAssigned),
            None if self.topics.contains(&key.0) => {
                StrayDecision::Delete(RemovalReason::TopicDeleted)
            }
            None => StrayDecision::SetAside(AsideReason::NotInMetadata),
        })
    }

    pub(super) fn deleted_topics(&self) -> impl Iterator<Item = Uuid> {
        self.topics.iter().copied()
    }

    /// Call this when a log is deleted or set aside.
    pub(super) fn forget_log(&mut self, key: PartitionKey) {
        self.elsewhere.remove(&key);
        self.doubted_since.remove(&key);
    }

    /// Forgets the removals of topics and replicas once they have been carried out, so that they cannot justify the deletion of
    /// logs that are created later.
    pub(super) fn forget_removals(&mut self) {
        self.topics.clear();
        self.replicas.clear();
    }
}

/// A change record omits the recovery state if the partition is still RECOVERING from an earlier unclean election.
fn is_unclean_election(record: &PartitionChangeRecord, now: &PartitionRegistration) -> bool {
    let replaces_isr = record.leader >= 0 && record.isr.is_some();
    record.leader_recovery_state == RECOVERING
        || (replaces_isr && now.leader_recovery_state == RECOVERING)
}

#[cfg(test)]
mod tests;
