//! The registry's part in moving replicas between the data directories of this node (KIP-113). It tracks the destination of each
//! move, and swaps a replica with its copy, which Kafka calls the future replica.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{LogError, PartitionLog};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use super::{HostedPartition, HostedTopic, PartitionRegistry};
use crate::partition::replica_context::PartitionKey;

/// A replica after the swap.
pub(crate) struct Replaced<E: Env> {
    pub(crate) partition: Arc<HostedPartition<E>>,
    /// Position in the write-ahead log that must be durable before the original log is deleted.
    pub(crate) lsn: u64,
}

impl<E: Env> PartitionRegistry<E> {
    /// Creates a partition for a copy, which fetches from the original as a follower does from its leader. It is not registered, so
    /// requests cannot find it.
    pub(crate) fn host_copy(&self, copy: Arc<PartitionLog<E>>) -> Arc<HostedPartition<E>> {
        HostedPartition::new(copy, Arc::clone(&self.node_wide))
    }

    /// Reports `directory`, which has the copy, to the controller as the replica's directory. The controller must
    /// know this before the swap (KIP-858): if that disk fails, the replica is offline.
    pub(crate) fn begin_swap(&self, key: PartitionKey, directory: Uuid) {
        if self.bound_for.lock().insert(key, directory) != Some(directory) {
            self.node_wide.misplace(key, directory);
        }
    }

    /// Cancels a move, and reports the replica's present directory to the controller.
    pub(crate) fn cancel_move(&self, key: PartitionKey) {
        let was_bound = self.bound_for.lock().remove(&key).is_some();
        if was_bound
            && let Some(topic) = self.topic_by_id(key.0)
            && let Some(partition) = topic.partition(key.1)
        {
            self.node_wide.misplace(key, partition.log.directory_id());
        }
    }

    /// The replicas that are being moved.
    pub(crate) fn moving(&self) -> Vec<PartitionKey> {
        self.bound_for.lock().keys().copied().collect()
    }

    /// Replaces a replica by its copy. `None` if the replica still accepts records or the copy does not have all of
    /// them.
    ///
    /// # Errors
    /// If the copy's directory is offline, or the move was cancelled.
    pub(crate) fn replace(
        &self,
        old: &Arc<HostedPartition<E>>,
        copy: &HostedPartition<E>,
    ) -> Result<Option<Replaced<E>>, LogError> {
        let _changing = self.changing.lock();
        let Some(topic) = self.topic_by_id(old.topic_id()) else { return Ok(None) };
        let is_here = topic.partition(old.index()).is_some_and(|known| Arc::ptr_eq(known, old));
        if !is_here || !old.log.is_frozen() || !is_complete_copy(&copy.log, &old.log) {
            return Ok(None);
        }
        // The move cannot be cancelled during the swap, only before or after it.
        let (partition, lsn) = self.data_dirs.with_copies_frozen(|| old.moved_to(&copy.log))?;
        let mut partitions = topic.partitions.clone();
        let at = usize::try_from(old.index()).expect("the partition was found by this index");
        partitions[at] = Some(Arc::clone(&partition));
        self.publish(HostedTopic::new(
            topic.name.clone(),
            topic.id,
            partitions,
            topic.validation.clone(),
        ));
        self.bound_for.lock().remove(&(topic.id, old.index()));
        self.swaps.send_replace(());
        Ok(Some(Replaced { partition, lsn }))
    }
}

/// Whether a copy has all records of its original, on stable storage.
fn is_complete_copy<E: Env>(copy: &PartitionLog<E>, original: &PartitionLog<E>) -> bool {
    let ours = copy.offsets();
    let theirs = original.offsets();
    if planted(Plant::CopyTakesOverBehind) {
        return true;
    }
    let epoch = |log: &PartitionLog<E>| log.last_epoch().map(|last| last.epoch);
    ours.local_log_start_offset.get() == theirs.local_log_start_offset.get()
        && ours.log_end == theirs.log_end
        && ours.durable_end == ours.log_end
        && epoch(copy) <= epoch(original)
}
