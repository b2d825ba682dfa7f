//! Removes the logs on this node for which the current metadata has no replica. Such a log is deleted, or *set aside* (moved to a
//! `-stray` folder) if it may have the only copy of some records. [`super::proofs`] decides which, by the same rule at startup and
//! on a running node.

use ottla_env::Env;
use ottla_log::{AsideReason, LogError, PartitionLog, RemovalReason};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;

use super::ReplicaDriver;
use super::proofs::StrayDecision;
use crate::partition::registry::Assigned;

impl<E: Env> ReplicaDriver<E> {
    /// Deletes or sets aside every log that is not a replica of this node in `image`, which must be current.
    pub(super) async fn clear_strays(&self, image: &MetadataImage) -> Result<(), LogError> {
        for log in self.data_dirs.partitions().iter().filter(|log| log.id().topic_id != Uuid::ONE) {
            self.clear_if_stray(image, log).await?;
        }
        Ok(())
    }

    /// Deletes or sets aside the logs of the partitions that the registry has closed.
    pub(super) async fn clear_gone(
        &self,
        image: &MetadataImage,
        assigned: &[Assigned<E>],
    ) -> Result<(), LogError> {
        for one in assigned {
            if let Assigned::Gone(partition) = one {
                if image.topics.by_id(partition.topic_id()).is_some() {
                    partition.report_removal();
                }
                self.clear_if_stray(image, &partition.log).await?;
            }
        }
        Ok(())
    }

    /// Marks the logs that may have committed records which the leader lacks. Such a log saves every record that it truncates in a
    /// `-stray` folder.
    pub(super) fn protect_doubted_logs(&self, topic_id: Uuid, indexes: &[i32]) {
        let proofs = self.proofs.lock();
        // Keep moves between data directories from completing meanwhile. At the end of a move two directories have a log of the
        // partition, and both logs must be marked.
        self.data_dirs.with_copies_frozen(|| {
            for index in indexes {
                let logs = self.data_dirs.iter().filter_map(|dir| dir.partition(topic_id, *index));
                for log in logs {
                    if let Some(doubt) =
                        proofs.doubt((topic_id, *index), last_epoch(&log), log.directory_id())
                    {
                        log.presume_committed(doubt);
                    }
                }
            }
        });
    }

    async fn clear_if_stray(
        &self,
        image: &MetadataImage,
        log: &PartitionLog<E>,
    ) -> Result<(), LogError> {
        let dirs = &self.data_dirs;
        let id = log.id();
        let key = (id.topic_id, id.partition);
        let Some(decision) =
            self.proofs.lock().decision(image, key, last_epoch(log), log.directory_id())
        else {
            return Ok(());
        };
        self.assert_registered();
        let state = image.topics.partition(id.topic_id, id.partition);
        assert!(
            state.is_none_or(|state| !state.replicas.contains(&self.node.node_id)),
            "a log is removed only if the committed metadata has no replica for it"
        );
        let clear = || match decision {
            StrayDecision::Delete(RemovalReason::ReplicaRemoved) if dirs.is_pending_import(log) => {
                dirs.set_aside(id.topic_id, id.partition, AsideReason::NotAssigned)
            }
            StrayDecision::Delete(_) if dirs.is_pending_import(log) => {
                dirs.set_aside(id.topic_id, id.partition, AsideReason::NotInMetadata)
            }
            StrayDecision::Delete(why) => dirs.delete_partition(id.topic_id, id.partition, why),
            StrayDecision::SetAside(why) => dirs.set_aside(id.topic_id, id.partition, why),
        };
        match self.with_space(clear).await {
            Ok(()) => self.proofs.lock().forget_log(key),
            // The log's data directory has failed. The node continues without that directory, and a later start finds the log
            // again.
            Err(LogError::Failed(_)) if !log.dir_index().is_first() => {}
            Err(error @ LogError::Refused { .. }) => tracing::warn!(
                partition = %id, %error,
                "cannot set aside a log that is no replica of this node; the next start retries it"
            ),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn last_epoch<E: Env>(log: &PartitionLog<E>) -> Option<i32> {
    log.last_epoch().map(|last| last.epoch)
}
