//! Deletes logs and sets them aside, and tells what the directory has removed, set aside and lost.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::DataDir;
use crate::aside::{AsideLog, AsideReason};
use crate::fault::LogError;
use crate::ledger::RemovalReason;
use crate::loss::Loss;
use crate::options::TopicIdPartition;
use crate::partition::PartitionLog;

impl<E: Env> DataDir<E> {
    /// Deletes a partition or copy. The flusher removes its folder later. Returns the position that must become
    /// durable, or `None` if there is no such partition.
    ///
    /// # Errors
    /// If the directory is offline.
    pub fn delete_partition(
        &self,
        topic_id: Uuid,
        partition: i32,
        why: RemovalReason,
    ) -> Result<Option<u64>, LogError> {
        self.delete_found(|| self.any(topic_id, partition), why)
    }

    /// Deletes exactly this log. If it has ended, a newer log of its partition stays.
    pub(crate) fn delete_log(
        &self,
        log: &PartitionLog<E>,
        why: RemovalReason,
    ) -> Result<(), LogError> {
        self.delete_found(|| self.inner.registry.by_number(log.number()), why).map(drop)
    }

    fn delete_found(
        &self,
        find: impl FnOnce() -> Option<Arc<PartitionLog<E>>>,
        why: RemovalReason,
    ) -> Result<Option<u64>, LogError> {
        let mut names = self.inner.names.lock();
        let Some(found) = find() else { return Ok(None) };
        let lsn = found.delete(why)?;
        names.remove(found.id());
        self.inner.registry.remove(found.number());
        Ok(Some(lsn))
    }

    /// Ends a log and keeps all its records in a set-aside folder, durably. Its name is free at once. A log without
    /// records is deleted. Blocks for a few syncs.
    ///
    /// # Errors
    /// If the directory is offline or its disk is full. The call may be repeated.
    pub fn set_aside(
        &self,
        topic_id: Uuid,
        partition: i32,
        why: AsideReason,
    ) -> Result<(), LogError> {
        let mut names = self.inner.names.lock();
        let Some(found) = self.any(topic_id, partition) else { return Ok(()) };
        let outcome = found.set_aside(why);
        if found.is_deleted() {
            names.remove(found.id());
            self.inner.registry.remove(found.number());
        }
        outcome
    }

    /// The logs that are set aside, oldest first. Reads no file.
    pub fn aside(&self) -> Vec<AsideLog> {
        self.inner.volume.shelf.logs()
    }

    /// The records whose files are missing. Reads no file.
    pub fn losses(&self) -> Vec<Loss> {
        self.inner.volume.losses.matching(Loss::is_awaited)
    }

    /// Makes all entries and losses survive a power cut. Blocks, so only for a start.
    pub(crate) fn make_stable(&self) -> Result<(), LogError> {
        self.inner.volume.make_stable()
    }

    /// Records gaps that a log has brought from another directory.
    pub(crate) fn note_gaps(&self, id: &TopicIdPartition, gaps: Vec<Range<i64>>) {
        for offsets in gaps {
            let loss = Loss {
                id: id.clone(),
                path: self.path().to_path_buf(),
                offsets,
                is_accepted: false,
            };
            tracing::error!(topic_id = %id.topic_id, "{loss}");
            self.inner.volume.losses.add(loss);
        }
    }

    /// Number of removals for a reason since the start.
    pub fn removals(&self, why: RemovalReason) -> u64 {
        self.inner.volume.ledger.count(why)
    }
}
