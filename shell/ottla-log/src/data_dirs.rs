//! The data directories of a node. Each is a disk that may fail by itself. The first has the metadata log. A partition
//! stays in its directory (KIP-112, KIP-858) until it is moved (KIP-113, `partition/moving.rs`).
//!
//! A *copy* is Kafka's future replica: the log that a move between data directories builds in the target directory. A *position*
//! (LSN) is a byte offset in the write-ahead log.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use ottla_balance::choose_disk;
use ottla_env::{Disk, Env};
use ottla_protocol::{ErrorCode, Str, Uuid};
use parking_lot::Mutex;

use crate::config::LogConfig;
use crate::data_dir::{DataDir, PlannedDir};
use crate::fault::{LogError, OpenError};
use crate::migration;
use crate::options::{DataDirOptions, DirIndex, TopicIdPartition};
use crate::partition::PartitionLog;
use crate::repair::last_run::{refuse_missing_wal, replace_lost_wal};
use crate::repair::manifest;
use crate::repair::removal_log::RemovalReason;

mod aside;
mod manual_moves;
mod export;
mod run_state;
mod log_dir_check;
mod duplicates;
mod positions;

use duplicates::{finish_moves, settle_duplicates};
use log_dir_check::{check_dir_list, read_runs_again, settle_owner};
pub use log_dir_check::{check_log_dirs, metadata_home};
pub use ottla_repair::last_run::{IntactRun, RunStage};
pub use positions::WalPositions;

/// Limit for the number of partitions that have a preferred directory and do not exist yet.
const PREFERRED_MAX: usize = 100_000;

/// All data directories of a node. Cheap to clone.
pub struct DataDirs<E: Env> {
    dirs: Arc<[DataDir<E>]>,
    /// The first directory holds only the metadata log, and no partitions.
    is_first_apart: bool,
    /// A configured directory could not be opened. Its partitions cannot be reached, but they still exist.
    has_offline_dirs: bool,
    /// The paths of the configured directories that could not be opened.
    unopened: Arc<[PathBuf]>,
    /// Preferred directories of partitions that do not exist yet. Creations and moves hold this lock, so that they run
    /// one by one.
    preferred_dirs: Arc<Mutex<BTreeMap<(Str, i32), Uuid>>>,
    intact_run: Option<IntactRun>,
    /// The broker epoch of this run, once it was written to `ottla.run`. The lock is held while those files are written.
    noted_epoch: Arc<Mutex<Option<i64>>>,
}

impl<E: Env> Clone for DataDirs<E> {
    fn clone(&self) -> DataDirs<E> {
        DataDirs {
            dirs: Arc::clone(&self.dirs),
            unopened: Arc::clone(&self.unopened),
            preferred_dirs: Arc::clone(&self.preferred_dirs),
            noted_epoch: Arc::clone(&self.noted_epoch),
            ..*self
        }
    }
}

impl<E: Env> DataDirs<E> {
    /// Opens all directories. The node needs the first one, which has the metadata log. If the disk of another one cannot be read,
    /// the node starts without it. With `is_first_apart`, the first directory gets no partitions.
    ///
    /// # Errors
    /// The errors of [`DataDir::open`]. Also if the directories differ from those that the node had at its last start.
    pub fn open(
        env: &E,
        mut options: Vec<DataDirOptions>,
        is_first_apart: bool,
    ) -> Result<DataDirs<E>, OpenError> {
        let mut paths: Vec<PathBuf> = options.iter().map(|one| one.path.clone()).collect();
        let mut call = check_dir_list(env.disk(), &mut options)?;
        options.first_mut().map_or(Ok(()), |first| settle_owner(&call, first))?;
        let has_offline_dirs = !call.unreadable.is_empty();
        let roots: Vec<&Path> = options.iter().map(|one| one.path.as_path()).collect();
        let awaited = options.first().and_then(|first| call.awaited(first.log_dir_settings()));
        follow_folders(env.disk(), &roots, awaited).map_err(|error| error.advised(env.disk()))?;
        let mut dirs = DataDirs::open_each(env, options, is_first_apart, has_offline_dirs)?;
        paths.retain(|path| dirs.iter().all(|dir| dir.path() != path));
        dirs.unopened = paths.into();
        if is_first_apart
            && dirs.main().partitions().iter().any(|log| log.id().topic_id != Uuid::ONE)
        {
            tracing::error!(
                path = %dirs.main().path().display(),
                "metadata.log.dir has partitions: list it in log.dirs too, or they go offline"
            );
        }
        dirs.note_members(&call);
        read_runs_again(env.disk(), &mut call);
        dirs.intact_run = if dirs.has_offline_dirs { None } else { call.intact_run() };
        Ok(dirs)
    }

    fn open_each(
        env: &E,
        options: Vec<DataDirOptions>,
        is_first_apart: bool,
        mut has_offline_dirs: bool,
    ) -> Result<DataDirs<E>, OpenError> {
        let count = options.len().max(1);
        let mut node_losses = Vec::new();
        for one in &options {
            let manifest = manifest::read(env.disk(), &one.path);
            node_losses.extend(manifest.map_err(|error| error.advised(env.disk()))?.losses);
        }
        // Only the first directory is essential. A disk error in another one just takes that directory offline.
        let mut go_on_without = |path: &Path, error: OpenError, is_first: bool| {
            if is_first || !error.is_disk_failure() {
                return Err(error);
            }
            report_offline(path, &error);
            has_offline_dirs = true;
            Ok(())
        };
        let mut planned: Vec<PlannedDir<E>> = Vec::with_capacity(count);
        for options in options {
            let dir_index = DirIndex::new(planned.len());
            let path = options.path.clone();
            let cluster_id = planned.first().map(|first| first.identity.cluster_id.clone());
            let cluster_id = cluster_id.or(options.cluster_id);
            let options = DataDirOptions { dir_index, cluster_id, ..options }.share(count);
            match replace_lost_wal(env.disk(), &path)
                .and_then(|()| refuse_missing_wal(env.disk(), &path))
                .and_then(|()| PlannedDir::new(env.clone(), options))
            {
                Ok(dir) => planned.push(dir),
                Err(error) => go_on_without(&path, error, planned.is_empty())?,
            }
        }
        let mut dirs: Vec<DataDir<E>> = Vec::with_capacity(count);
        let mut traces = Vec::with_capacity(count);
        for dir in planned {
            let path = dir.options.path.clone();
            match dir.at(DirIndex::new(dirs.len())).open(&node_losses) {
                Ok((dir, _report, own)) => {
                    dirs.push(dir);
                    traces.push(own);
                }
                Err(error) => go_on_without(&path, error, dirs.is_empty())?,
            }
        }
        manual_moves::finish_manual_moves(&dirs, &traces)?;
        finish_moves(&dirs, &traces, has_offline_dirs);
        settle_duplicates(&dirs)?;
        dirs.iter().flat_map(DataDir::partitions).for_each(|log| log.guess_start_if_blank());
        Ok(DataDirs {
            dirs: dirs.into(),
            is_first_apart,
            has_offline_dirs,
            unopened: Arc::default(),
            preferred_dirs: Arc::default(),
            intact_run: None,
            noted_epoch: Arc::default(),
        })
    }

    /// The directory with the metadata log.
    pub fn main(&self) -> &DataDir<E> {
        self.dirs.first().expect("a node has at least one data directory")
    }

    fn at(&self, dir: DirIndex) -> &DataDir<E> {
        &self.dirs[dir.as_usize()]
    }

    /// All directories.
    pub fn iter(&self) -> impl Iterator<Item = &DataDir<E>> {
        self.dirs.iter()
    }

    /// All directories that may hold partitions. This leaves out a separate `metadata.log.dir`.
    pub fn of_partitions(&self) -> impl Iterator<Item = &DataDir<E>> {
        self.dirs.iter().skip(usize::from(self.is_first_apart))
    }

    /// Ids of the partition directories that are online.
    pub fn online(&self) -> Vec<Uuid> {
        let works = self.of_partitions().filter(|dir| dir.failed().is_none());
        works.map(DataDir::directory_id).collect()
    }

    /// Ids of the partition directories that have failed since startup.
    pub fn offline(&self) -> Vec<Uuid> {
        let failed = self.of_partitions().filter(|dir| dir.failed().is_some());
        failed.map(DataDir::directory_id).collect()
    }

    /// Completes once more than `count` directories for partitions have failed.
    pub async fn until_offline(&self, count: usize) {
        while self.offline().len() <= count {
            let works = self.of_partitions().filter(|dir| dir.failed().is_none());
            let mut failures: Vec<_> = works.map(|dir| Box::pin(dir.until_failed())).collect();
            poll_fn(|context| {
                let has_failed =
                    failures.iter_mut().any(|one| one.as_mut().poll(context).is_ready());
                if has_failed || self.offline().len() > count {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
        }
    }

    /// Completes with the reason once the node cannot continue: the directory of the metadata log is offline, or all
    /// directories for partitions are.
    pub async fn until_lost(&self) -> String {
        let all = async {
            let mut last = None;
            for dir in self.of_partitions() {
                last = Some((dir, dir.until_failed().await));
            }
            match last {
                Some(last) => last,
                None => std::future::pending().await,
            }
        };
        let (dir, failed) = tokio::select! {
            biased;
            failed = self.main().until_failed() => (self.main(), failed),
            last = all => last,
        };
        format!("{}: {failed}", dir.path().display())
    }

    /// Whether a directory could not be opened, or has failed since.
    pub fn has_offline_dirs(&self) -> bool {
        self.has_offline_dirs || self.dirs.len() > 1 && !self.offline().is_empty()
    }

    /// The configured directories that could not be opened at startup.
    pub fn unopened(&self) -> &[PathBuf] {
        &self.unopened
    }

    /// The log of a partition.
    pub fn partition(&self, topic_id: Uuid, partition: i32) -> Option<Arc<PartitionLog<E>>> {
        self.iter().find_map(|dir| dir.partition(topic_id, partition))
    }

    /// All partitions.
    pub fn partitions(&self) -> Vec<Arc<PartitionLog<E>>> {
        self.iter().flat_map(DataDir::partitions).collect()
    }

    /// All copies (Kafka's future replicas) of partitions that are being moved between directories.
    pub fn copies(&self) -> Vec<Arc<PartitionLog<E>>> {
        self.iter().flat_map(DataDir::copies).collect()
    }

    /// The directory with exactly this path. Like Kafka, it compares the text and does not normalize it.
    pub fn at_path(&self, path: &Path) -> Option<&DataDir<E>> {
        self.of_partitions().find(|dir| dir.path().as_os_str() == path.as_os_str())
    }

    /// Sets the directory in which a partition will be created.
    pub fn prefer(&self, topic: &Str, partition: i32, directory: Uuid) {
        let mut preferred = self.preferred_dirs.lock();
        // The limit bounds the memory for partitions that are never created.
        if preferred.len() < PREFERRED_MAX {
            preferred.insert((topic.detach(), partition), directory);
        }
    }

    /// Begins a move: creates a copy (future replica) of a partition in another directory, or returns the existing copy. Deletes
    /// copies in all other directories.
    ///
    /// # Errors
    /// The errors of [`DataDir::create_partition`]. Also if the log lacks records whose loss the operator has not accepted.
    pub fn begin_copy(
        &self,
        of: &PartitionLog<E>,
        directory: Uuid,
    ) -> Result<Arc<PartitionLog<E>>, LogError> {
        // Refuse the move if the log lacks records, or if it was imported by hand and no leader has confirmed its log start offset
        // yet. The target directory would know neither fact.
        if of.awaits_records() || self.is_pending_import(of) && of.has_unproven_start() {
            let message = format!(
                "{} cannot move to another directory while it may lack records; wait until it has fetched them, put the \
                 files back, or run `ottla storage accept`",
                of.id()
            );
            tracing::warn!("{message}");
            return Err(LogError::Refused { code: ErrorCode::KafkaStorageError, message });
        }
        let _placing = self.preferred_dirs.lock();
        self.drop_copies(of.id(), |dir| dir.directory_id() != directory)?;
        let dir = self.of_partitions().find(|dir| dir.directory_id() == directory);
        let dir = dir.ok_or_else(|| LogError::Refused {
            code: ErrorCode::LogDirNotFound,
            message: format!("there is no log directory {directory}"),
        })?;
        dir.create_copy(of)
    }

    /// Whether `directory` still has the old log of a partition that was moved to `now`.
    pub fn has_moved_log(&self, now: &PartitionLog<E>, directory: Uuid) -> bool {
        let id = now.id();
        let here = now.directory_id();
        let dir = self.iter().find(|dir| dir.directory_id() == directory && directory != here);
        dir.is_some_and(|dir| dir.partition(id.topic_id, id.partition).is_some())
    }

    /// Cancels a move: deletes all copies (future replicas) of a partition.
    ///
    /// # Errors
    /// If a directory with a copy is offline.
    pub fn give_up_copies(&self, of: &TopicIdPartition) -> Result<(), LogError> {
        let _placing = self.preferred_dirs.lock();
        self.drop_copies(of, |_| true)
    }

    /// Runs `work` while no future replica can be created or deleted.
    pub fn with_copies_frozen<T>(&self, work: impl FnOnce() -> T) -> T {
        let _placing = self.preferred_dirs.lock();
        work()
    }

    fn drop_copies(
        &self,
        of: &TopicIdPartition,
        from: impl Fn(&DataDir<E>) -> bool,
    ) -> Result<(), LogError> {
        for dir in self.iter().filter(|dir| from(dir)) {
            if dir.copy(of.topic_id, of.partition).is_some() {
                dir.delete_partition(of.topic_id, of.partition, RemovalReason::CopyCancelled)?;
            }
        }
        Ok(())
    }

    /// Deletes the old log of a partition after a copy has replaced it.
    ///
    /// # Errors
    /// If its directory is offline.
    pub fn delete_replaced(&self, log: &PartitionLog<E>) -> Result<(), LogError> {
        self.at(log.dir_index()).delete_log(log, RemovalReason::Moved)
    }

    /// Creates a partition in its preferred directory, otherwise in the one that [`choose_disk`] selects. If it exists, sets its
    /// configuration.
    ///
    /// # Errors
    /// The errors of [`DataDir::create_partition`].
    pub fn create_partition(
        &self,
        id: &TopicIdPartition,
        config: impl Into<Arc<LogConfig>>,
    ) -> Result<Arc<PartitionLog<E>>, LogError> {
        let config = config.into();
        if let [only] = &*self.dirs {
            self.set_orphans_aside(id)?;
            return only.create_partition(id, config);
        }
        let mut preferred = self.preferred_dirs.lock();
        // Search by topic name, so that the directory can reject the partition if another topic of that name still has it. Ignore a
        // failed directory unless it has this very topic, because it cannot release the name of a deleted one.
        let counts = |dir: &&DataDir<E>| {
            dir.failed().is_none() || dir.partition(id.topic_id, id.partition).is_some()
        };
        let holder = self.iter().filter(counts).find(|dir| dir.holds(&id.topic, id.partition));
        if let Some(holder) = holder {
            return holder.create_partition(id, config);
        }
        self.set_orphans_aside(id)?;
        let works = || self.of_partitions().filter(|dir| dir.failed().is_none());
        let preferred = preferred.remove(&(id.topic.clone(), id.partition));
        let preferred =
            preferred.and_then(|directory| works().find(|dir| dir.directory_id() == directory));
        let chosen = preferred.or_else(|| {
            let online: Vec<&DataDir<E>> = works().collect();
            let candidates = Vec::from_iter(online.iter().map(|dir| dir.candidate(id.topic_id)));
            choose_disk(&candidates).map(|at| online[at])
        });
        match chosen {
            Some(dir) => dir.create_partition(id, config),
            None => Err(LogError::Refused {
                code: ErrorCode::KafkaStorageError,
                message: "all log directories are offline".to_owned(),
            }),
        }
    }

    /// Deletes a partition and its copies. See [`DataDir::delete_partition`].
    ///
    /// # Errors
    /// If the directory of the replica is offline.
    pub fn delete_partition(
        &self,
        topic_id: Uuid,
        partition: i32,
        why: RemovalReason,
    ) -> Result<(), LogError> {
        let mut outcome = Ok(());
        for dir in self.iter() {
            // Ignore errors for copies on an offline disk: a later startup removes them.
            let is_copy = dir.copy(topic_id, partition).is_some();
            let deleted = dir.delete_partition(topic_id, partition, why).map(|_| ());
            if !is_copy {
                outcome = outcome.and(deleted);
            }
        }
        outcome
    }

    /// Calls [`DataDir::commit`] for all directories.
    pub async fn commit(&self) {
        for dir in &*self.dirs {
            dir.commit().await;
        }
    }

    /// Waits until an append that was refused as busy may be retried in any directory.
    pub async fn wait_for_space(&self) {
        if let [only] = &*self.dirs {
            return only.wait_for_space().await;
        }
        let works = self.iter().filter(|dir| dir.failed().is_none());
        let is_held_back = self.iter().any(DataDir::has_held_back);
        let mut rooms: Vec<Pin<Box<dyn Future<Output = ()> + Send + '_>>> =
            works.map(|dir| Box::pin(dir.wait_for_space_among(is_held_back)) as _).collect();
        if rooms.is_empty() {
            return;
        }
        poll_fn(|context| {
            let is_ready = rooms.iter_mut().any(|room| room.as_mut().poll(context).is_ready());
            if is_ready { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Stops all directories at once; see [`DataDir::abandon`].
    pub async fn abandon(&self) {
        for dir in self.iter() {
            dir.abandon().await;
        }
    }
}

/// Handles partition folders that an operator has moved between directories in Kafka's format. Kafka keeps the log start offset in
/// a file of the old directory, so this copies it to the new one. It must run before any directory is adopted.
fn follow_folders<D: Disk>(
    disk: &D,
    roots: &[&Path],
    offline: Option<&Path>,
) -> Result<(), OpenError> {
    migration::refuse_unlisted_folders(disk, roots, offline)?;
    let may_have_moved = roots.len() > 1 && migration::forget_unfit_exports(disk, roots)?;
    if !may_have_moved {
        return Ok(());
    }
    roots.iter().try_for_each(|from| migration::carry_log_start_offsets(disk, from, roots))
}

fn report_offline(path: &Path, error: &OpenError) {
    tracing::error!(
        path = %path.display(), %error,
        "cannot open a log directory: its partitions are offline; repair the disk, then restart the node"
    );
}

#[cfg(test)]
mod tests;
