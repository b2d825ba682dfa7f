//! Parts of a data directory that all its partitions share: the disk, the write-ahead log, and open files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ottla_env::{Disk, Env, File};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;
use parking_lot::{Mutex, RwLock};

use crate::error::{DiskError, SYNC};
use crate::handles::Handles;
use crate::options::{DataDirOptions, TopicIdPartition};
use crate::unsynced::SyncWork;
use crate::wal::Wal;

/// A deleted partition whose folder still exists. The folder is removed once the deletion at `lsn` is durable.
#[derive(Debug)]
pub(crate) struct DeletedFolder {
    pub(crate) lsn: u64,
    pub(crate) id: TopicIdPartition,
}

/// Numbers of checkpoints since the start, from 1 on.
#[derive(Debug, Default)]
pub(crate) struct CheckpointCount {
    /// The newest checkpoint that has begun. A partition's state in a later one is newer than this number.
    pub(crate) begun: AtomicU64,
    /// The newest checkpoint that is durable.
    pub(crate) done: AtomicU64,
}

/// What the log cleaner must know.
#[derive(Debug, Default)]
pub(crate) struct CleanerNotes {
    /// Numbers of partitions that it should look at.
    pub(crate) changed: Mutex<BTreeSet<u64>>,
    /// Numbers of partitions whose retention waits for it.
    pub(crate) expired: Mutex<BTreeSet<u64>>,
    /// It cannot go on with some log until there is another checkpoint.
    pub(crate) is_waiting: AtomicBool,
    /// Whether the directory is closed. The cleaner holds this lock during each step, so a closed directory has no
    /// writer.
    pub(crate) is_closed: RwLock<bool>,
}

/// Shared by all partitions of a data directory.
pub(crate) struct Volume<E: Env> {
    pub(crate) env: E,
    pub(crate) options: DataDirOptions,
    pub(crate) directory_id: Uuid,
    pub(crate) wal: Arc<Wal<E>>,
    pub(crate) handles: Handles<E::Disk>,
    /// Numbers of partitions that must be flushed, in the order of their first new batch.
    pub(crate) dirty: Mutex<Vec<u64>>,
    pub(crate) deleted_folders: Mutex<Vec<DeletedFolder>>,
    /// Expired segments can be removed once there is another checkpoint.
    pub(crate) awaits_checkpoint: AtomicBool,
    pub(crate) checkpoints: CheckpointCount,
    pub(crate) cleaner: CleanerNotes,
}

impl<E: Env> Volume<E> {
    pub(crate) fn path(&self) -> &Path {
        &self.options.path
    }

    /// The folder of a partition.
    pub(crate) fn folder(&self, topic: &str, partition: i32) -> PathBuf {
        self.options.path.join(format!("{topic}-{partition}"))
    }

    /// Syncs files, then the folders that name them.
    pub(crate) fn sync(&self, work: &SyncWork) -> Result<(), DiskError> {
        let gone = |error: &DiskError| error.source.kind() == std::io::ErrorKind::NotFound;
        for path in work.files.iter().filter(|_| !planted(Plant::SegmentNotSynced)) {
            match self.handles.existing(path) {
                Ok(file) => file.sync_data().map_err(DiskError::at(SYNC, path))?,
                // The file was deleted since, so nothing refers to it.
                Err(error) if gone(&error) => {}
                Err(error) => return Err(error),
            }
        }
        for folder in &work.folders {
            match self.env.disk().sync_dir(folder).map_err(DiskError::at(SYNC, folder)) {
                Err(error) if !gone(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
