//! Sets partitions aside (moves them to `-stray` folders), and lists the set-aside, missing and damaged records of all directories
//! of a node.

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::DataDirs;
use crate::data_dir::DataDir;
use crate::fault::LogError;
use crate::options::TopicIdPartition;
use crate::repair::aside::{AsideLog, AsideReason};
use crate::repair::loss::Loss;
use crate::repair::removal_log::RemovalReason;

impl<E: Env> DataDirs<E> {
    /// Sets a partition aside and deletes its copies. See [`DataDir::set_aside`].
    ///
    /// # Errors
    /// If the directory of the replica is offline or full.
    pub fn set_aside(
        &self,
        topic_id: Uuid,
        partition: i32,
        why: AsideReason,
    ) -> Result<(), LogError> {
        for dir in self.iter().filter(|dir| dir.partition(topic_id, partition).is_some()) {
            dir.set_aside(topic_id, partition, why)?;
        }
        self.delete_partition(topic_id, partition, RemovalReason::CopyCancelled)
    }

    /// Sets aside the copies (future replicas) that have the name of a partition without a log on this node. They are not deleted,
    /// because their original may be on a lost disk.
    pub(super) fn set_orphans_aside(&self, of: &TopicIdPartition) -> Result<(), LogError> {
        for dir in self.iter().filter(|dir| dir.failed().is_none()) {
            if let Some(topic_id) = dir.copy_named(&of.topic, of.partition) {
                dir.set_aside(topic_id, of.partition, AsideReason::UnknownFolder)?;
            }
        }
        Ok(())
    }

    /// The logs that are set aside. Reads no file.
    pub fn aside(&self) -> Vec<AsideLog> {
        self.iter().flat_map(DataDir::aside).collect()
    }

    /// The offset ranges whose segment files are missing, unless the operator has accepted their loss. Reads no file.
    pub fn losses(&self) -> Vec<Loss> {
        self.iter().flat_map(DataDir::losses).collect()
    }

    /// The records that are marked as damaged. Reads no file.
    pub fn damage(&self) -> Vec<crate::repair::damage::Damage> {
        self.iter().flat_map(DataDir::damage).collect()
    }
}
