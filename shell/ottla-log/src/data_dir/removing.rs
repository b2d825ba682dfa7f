//! Deletes logs or sets them aside (moves them to a `-stray` folder), and reports what the directory has deleted, set aside and
//! lost.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::DataDir;
use crate::fault::LogError;
use crate::options::TopicIdPartition;
use crate::partition::PartitionLog;
use crate::repair::aside::{AsideLog, AsideReason};
use crate::repair::loss::Loss;
use crate::repair::removal_log::RemovalReason;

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

    /// Deletes exactly this log. If it is already deleted, a newer log of the same partition is left alone.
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

    /// Closes a log and durably moves all its records to a `-stray` folder. The partition's name can be reused at once. A log
    /// without records is simply deleted. Blocks for a few syncs.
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
        self.inner.volume.aside_logs.logs()
    }

    /// Lets the flusher remove the set-aside logs of a topic. The caller must have read the committed record that deletes it.
    pub fn note_deleted_topic(&self, topic_id: Uuid) {
        self.inner.volume.aside_logs.note_deleted_topic(topic_id);
    }

    /// The offset ranges whose segment files are missing, unless the operator has accepted their loss. Reads no file.
    pub fn losses(&self) -> Vec<Loss> {
        self.inner.volume.losses.matching(Loss::is_awaited)
    }

    /// Syncs the write-ahead log and the list of missing ranges. It blocks, so call it only during startup.
    pub(crate) fn make_stable(&self) -> Result<(), LogError> {
        self.inner.volume.make_stable()
    }

    /// Records and logs the missing offset ranges of a log that was moved here from another directory.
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

    /// How often records were removed for this reason since startup.
    pub fn removals(&self, why: RemovalReason) -> u64 {
        self.inner.volume.removal_log.count(why)
    }
}
