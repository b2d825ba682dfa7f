//! Finds replicas whose logs may be on a disk that is not mounted or has failed. This node must not create empty logs for them,
//! because an empty replica could be elected and make the others truncate their records.

use std::collections::BTreeSet;

use ottla_env::Env;
use ottla_metadata::image::{self, MetadataImage, directory};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use super::PartitionRegistry;
use crate::partition::replica_context::PartitionKey;

/// Replicas that this node did not find.
#[derive(Default)]
pub(super) struct MissingReplicas {
    /// Whether the node has opened all partitions that existed when it registered.
    is_open: bool,
    /// The replicas that were not found during the start. If a disk is offline, they stay offline until the next start. Otherwise
    /// they stay offline until their partition has a leader election.
    missed: BTreeSet<PartitionKey>,
}

impl<E: Env> PartitionRegistry<E> {
    /// Notes that the node has opened the partitions that existed when it registered. Partitions that appear later are treated as
    /// new.
    pub(crate) fn opened(&self) {
        self.missing.lock().is_open = true;
    }

    /// Whether a replica may be on a missing disk, so that an empty log must not take its place.
    ///
    /// While a disk is offline, the directory in the metadata may be wrong: it may not be reported yet, `metadata.version` may be
    /// below 3.7, or a move may have been interrupted. Then only the replicas of new partitions are created.
    ///
    /// If no disk is offline, a replica in a directory that this node no longer has starts with an empty log once there is a leader
    /// to fetch from, or once an unclean election has chosen it. Until then the controller counts the replica as offline.
    pub(super) fn may_be_on_missing_disk(
        &self,
        key: PartitionKey,
        state: &image::PartitionRegistration,
    ) -> bool {
        if planted(Plant::EmptyForMissing) {
            return false;
        }
        let has_log = self.data_dirs.partition(key.0, key.1).is_some();
        let is_elsewhere = self.absent_directory(state).is_some();
        let mut missing = self.missing.lock();
        if !self.data_dirs.has_offline_dirs() {
            // If the controller runs on this node and this is the only replica, it stays the leader across a restart without an
            // election. So being the leader does not prove that an unclean election has chosen it.
            let was_missed = missing.missed.remove(&key) || !missing.is_open;
            let is_absent = is_elsewhere && !has_log;
            if is_absent && was_missed && state.leader == self.node_wide.node_id() {
                missing.missed.insert(key);
                return true;
            }
            return is_absent && state.leader < 0;
        }
        if is_elsewhere || has_log {
            return is_elsewhere;
        }
        if !missing.is_open {
            missing.missed.insert(key);
        }
        missing.missed.contains(&key)
    }

    /// The replicas whose data directory is missing, as `topic-0`, each with the id of that directory.
    pub fn absent(&self, image: &MetadataImage) -> Vec<(String, Uuid)> {
        let mut absent = Vec::new();
        for topic in image.topics.iter() {
            for (index, state) in topic.partitions.iter() {
                let directory = self.absent_directory(state);
                let waits = |_: &Uuid| self.data_dirs.partition(topic.id, *index).is_none();
                let named = |directory| (format!("{}-{index}", topic.name), directory);
                absent.extend(directory.filter(waits).map(named));
            }
        }
        absent
    }

    /// The directory that the metadata names for this node's replica, if it has failed, or is missing and not declared lost.
    fn absent_directory(&self, state: &image::PartitionRegistration) -> Option<Uuid> {
        let id = state.directory(self.node_wide.node_id())?;
        let mut own = self.data_dirs.iter();
        let is_absent = match own.find(|dir| dir.directory_id() == id) {
            Some(dir) => dir.failed().is_some(),
            None => !directory::is_reserved(id) && !self.data_dirs.is_lost(id),
        };
        is_absent.then_some(id)
    }
}
