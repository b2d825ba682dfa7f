//! Set-aside logs and losses of all directories of a node.

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::DataDirs;
use crate::aside::{AsideLog, AsideReason};
use crate::data_dir::DataDir;
use crate::fault::LogError;
use crate::ledger::RemovalReason;
use crate::loss::Loss;
use crate::options::TopicIdPartition;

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

    /// Sets aside the copies of a partition that has no log here. Its log may be on a lost disk.
    pub(super) fn set_orphans_aside(&self, of: &TopicIdPartition) -> Result<(), LogError> {
        let has_copy = |dir: &&DataDir<E>| dir.copy(of.topic_id, of.partition).is_some();
        let mut homes = self.iter().filter(has_copy).filter(|dir| dir.failed().is_none());
        homes.try_for_each(|dir| {
            dir.set_aside(of.topic_id, of.partition, AsideReason::UnknownFolder)
        })
    }

    /// The logs that are set aside. Reads no file.
    pub fn aside(&self) -> Vec<AsideLog> {
        self.iter().flat_map(DataDir::aside).collect()
    }

    /// The records whose files are missing. Reads no file.
    pub fn losses(&self) -> Vec<Loss> {
        self.iter().flat_map(DataDir::losses).collect()
    }

    /// The records that other replicas may lack. Reads no file.
    pub fn unshared(&self) -> Vec<Loss> {
        self.iter().flat_map(DataDir::unshared).collect()
    }
}
