//! Finds replicas that may be on a missing disk. This node must not create empty logs for them.

use std::collections::BTreeSet;

use ottla_env::Env;
use ottla_metadata::image::{self, MetadataImage, directory};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use super::PartitionRegistry;
use crate::partition::replica_context::PartitionKey;

/// Replicas that this node did not find.
#[derive(Default)]
pub(super) struct Reach {
    /// The node has opened all partitions that existed when it registered.
    is_open: bool,
    /// Replicas that were not found during the start. While a disk is offline, they remain offline until the next
    /// start. Otherwise they do until their partition has an election.
    missed: BTreeSet<PartitionKey>,
}

impl<E: Env> PartitionRegistry<E> {
    /// Call this when the node has taken its first roles. Partitions that appear later are new.
    pub(crate) fn opened(&self) {
        self.reach.lock().is_open = true;
    }

    /// Whether a replica may be on a missing disk, so that an empty log must not take its place.
    ///
    /// While a disk is offline, the directory in the metadata may be wrong: it may be unreported, unsupported (levels
    /// below 3.7), or that of a move that was not complete. Then only a replica that is new can be created.
    ///
    /// Otherwise a replica in a directory that this node lacks begins again once there is a leader to fetch from,
    /// or an unclean election has chosen it. Until then the controller counts it as offline.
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
        let mut reach = self.reach.lock();
        if !self.data_dirs.has_offline_dirs() {
            // The only replica on the controller's own node stays the leader in a restart, without an election.
            let was_missed = reach.missed.remove(&key) || !reach.is_open;
            let is_absent = is_elsewhere && !has_log;
            if is_absent && was_missed && state.leader == self.node_wide.node_id() {
                reach.missed.insert(key);
                return true;
            }
            return is_absent && state.leader < 0;
        }
        if is_elsewhere || has_log {
            return is_elsewhere;
        }
        if !reach.is_open {
            reach.missed.insert(key);
        }
        reach.missed.contains(&key)
    }

    /// The replicas that wait for a directory, as `topic-0`, each with the id of that directory.
    pub(crate) fn absent(&self, image: &MetadataImage) -> Vec<(String, Uuid)> {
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

    /// The directory that the metadata names for this node's replica, if the node lacks it and nobody has given it up.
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
