//! The parts of a data directory that all its partitions share: the disk, the write-ahead log, open files, and the throttle for
//! background work.
//!
//! Together they are called the *volume*. A partition's *number* identifies its log within the directory. The *checkpoint* is the
//! file with the state of all logs of a data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use ottla_env::{Disk, Env, File, MonoTime};
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Uuid};
pub(crate) use ottla_repair::folders::DeletedFolder;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::disk::freeing::Freeing;
use crate::disk::pacer::{Pacer, WorkPiece, WriteTotals};
use crate::disk::unsynced::SyncWork;
use crate::error::{DiskError, SYNC};
use crate::fault::LogError;
use crate::options::DataDirOptions;
use crate::read::handles::Handles;
use crate::read::index::FileView;
use crate::read::scheduled::ScheduledView;
use crate::repair::aside::AsideLogs;
use crate::repair::damage::DamageMarks;
use crate::repair::loss::Losses;
use crate::repair::manifest::ManifestFile;
use crate::repair::owner::FolderOwner;
use crate::repair::removal_log::{RemovalLog, RemovalReason};
use crate::write::sync_requests::SyncRequests;
use crate::write::wal::Wal;

/// Counters for the checkpoints since startup, which are numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct CheckpointCount {
    /// The number of the newest checkpoint that has begun. Any checkpoint with a higher number sees changes that are made now.
    pub(crate) begun: AtomicU64,
    /// The newest checkpoint that is durable.
    pub(crate) done: AtomicU64,
}

/// A log start offset within a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlannedTrim {
    pub(crate) start: i64,
    /// `None` once nothing is left to do for this offset.
    pub(crate) due: Option<ottla_env::MonoTime>,
    /// The active segment is rolled at this size, so that its later records stay few enough to copy. 0 if the start had rested
    /// before it moved here.
    pub(crate) roll_bytes: u64,
}

/// State that the partitions, the flusher and the log cleaner share.
#[derive(Debug, Default)]
pub(crate) struct CleanerNotes {
    /// Numbers of the partitions that the cleaner should check.
    pub(crate) changed: Mutex<BTreeSet<u64>>,
    /// Numbers of the partitions whose retention waits until the cleaner is done with them.
    pub(crate) expired: Mutex<BTreeSet<u64>>,
    /// The partitions whose log start offset lies within a segment, by their numbers.
    pub(crate) trims: Mutex<BTreeMap<u64, PlannedTrim>>,
    /// The cleaner cannot continue with some log until there is another checkpoint.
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
    pub(crate) freeing: Freeing<E::Disk>,
    pacer: Mutex<Pacer>,
    pub(crate) sync_requests: SyncRequests,
    /// The free and the total bytes of the disk, as the flusher last measured them.
    pub(crate) measured_space: Mutex<Option<(u64, u64)>>,
    /// The size of all logs, and the time at which it was summed up.
    pub(crate) summed_size: Mutex<Option<(MonoTime, u64)>>,
    /// Numbers of partitions that must be flushed, in the order of their first new batch.
    pub(crate) dirty: Mutex<Vec<u64>>,
    pub(crate) deleted_folders: Mutex<Vec<DeletedFolder>>,
    /// Expired segments can be removed once there is another checkpoint.
    pub(crate) awaits_checkpoint: AtomicBool,
    /// A flush is wanted early: a log needs its folder for direct appends, or tiered storage waits for records that are still in
    /// memory.
    pub(crate) awaits_flush: AtomicBool,
    pub(crate) checkpoints: CheckpointCount,
    pub(crate) cleaner: CleanerNotes,
    /// True until recovery has finished its repairs.
    pub(crate) is_recovering: AtomicBool,
    pub(crate) removal_log: RemovalLog,
    /// Entries below this position may have records that have been removed.
    pub(crate) last_removal_lsn: AtomicU64,
    pub(crate) aside_logs: AsideLogs,
    pub(crate) manifest: ManifestFile,
    pub(crate) losses: Losses,
    pub(crate) damage: DamageMarks,
    /// The path and the error of the first sync that has failed for good.
    failed_sync: OnceLock<(PathBuf, String)>,
    /// When a failed read was last logged.
    pub(crate) failed_read: Mutex<Option<MonoTime>>,
}

impl<E: Env> Volume<E> {
    /// The volume of a directory whose recovery begins.
    pub(crate) fn new(
        env: E,
        options: DataDirOptions,
        directory_id: Uuid,
        wal: Arc<Wal<E>>,
        manifest: ManifestFile,
    ) -> Volume<E> {
        Volume {
            handles: Handles::new(env.disk().clone(), options.handles_max),
            freeing: Freeing::new(env.disk().clone(), options.handles_max),
            pacer: Mutex::default(),
            sync_requests: SyncRequests::default(),
            measured_space: Mutex::default(),
            summed_size: Mutex::default(),
            env,
            options,
            directory_id,
            wal,
            dirty: Mutex::default(),
            deleted_folders: Mutex::default(),
            awaits_checkpoint: AtomicBool::new(false),
            awaits_flush: AtomicBool::new(false),
            checkpoints: CheckpointCount::default(),
            cleaner: CleanerNotes::default(),
            is_recovering: AtomicBool::new(true),
            removal_log: RemovalLog::default(),
            last_removal_lsn: AtomicU64::new(0),
            aside_logs: AsideLogs::default(),
            losses: Losses::default(),
            damage: DamageMarks::restore(&manifest.current()),
            manifest,
            failed_sync: OnceLock::new(),
            failed_read: Mutex::default(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.options.path
    }

    /// Logs and counts a removal of records, and has the flusher erase their copies from the write-ahead log.
    pub(crate) fn note_removal(
        &self,
        log: &dyn std::fmt::Display,
        offsets: std::ops::Range<i64>,
        why: RemovalReason,
    ) {
        // Snapshots trim the metadata log even while nobody uses the cluster.
        if why != RemovalReason::Snapshot && why != RemovalReason::Empty {
            self.last_removal_lsn.fetch_max(self.wal.next_lsn(), Ordering::AcqRel);
        }
        self.removal_log.note(log, offsets, why, self.env.wall_ms());
    }

    /// Makes the flusher write a checkpoint soon. The flusher rate-limits these, because each covers all partitions.
    pub(crate) fn request_checkpoint(&self) {
        self.note_wanted_checkpoint();
        self.wal.flush_wanted.notify_one();
    }

    /// Like [`Volume::request_checkpoint`], for the flusher's own loop. If that woke itself, it would spin until the checkpoint's turn.
    pub(crate) fn note_wanted_checkpoint(&self) {
        self.awaits_checkpoint.store(true, Ordering::Release);
        self.cleaner.is_waiting.store(true, Ordering::Release);
    }

    /// Writes the list of missing offset ranges to the manifest if that is out of date. The flusher calls this about once a second.
    pub(crate) fn save_losses(&self) {
        if let Err(error) = self.losses.save(self.env.disk(), &self.manifest, self.wal.stable()) {
            tracing::debug!(%error, "cannot write the list of losses; the flusher retries it");
        }
    }

    /// Blocks until the write-ahead log and the list of missing offset ranges are on stable storage.
    pub(crate) fn make_stable(&self) -> Result<(), LogError> {
        let end = self.wal.next_lsn();
        self.wal.write_staged()?;
        let save = |()| self.losses.save(self.env.disk(), &self.manifest, self.wal.stable());
        let message = match self.wal.sync().and_then(save) {
            Ok(None) if self.wal.stable() >= end => return Ok(()),
            Ok(_) => "the write-ahead log cannot be written".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(LogError::Refused { code: ErrorCode::KafkaStorageError, message })
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.is_recovering.load(Ordering::Acquire)
    }

    /// Locks the pacer, which throttles background work, and updates it with the latest writes.
    pub(crate) fn pacer(&self) -> MutexGuard<'_, Pacer> {
        let mut pacer = self.pacer.lock();
        let (writes, time) = self.wal.delays();
        pacer.observe(self.env.now(), WriteTotals { writes, time, bytes: self.wal.next_lsn() });
        pacer
    }

    /// Pauses after a piece of background work, if it has slowed down appends. The piece may also have used the disk of an `other`
    /// directory.
    pub(crate) async fn give_way(&self, piece: WorkPiece, other: Option<&Volume<E>>) {
        let now = self.env.now();
        let longest = self.pacer().longest_pause(now, piece);
        let volumes = [self].into_iter().chain(other);
        let pause = volumes.map(|volume| volume.pacer().take_pause(now, longest)).max();
        if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
            self.env.sleep(pause).await;
        }
    }

    /// The first `size` bytes of a file, for a reader of old records.
    pub(crate) fn scheduled<'a, F>(&'a self, file: &'a F, size: u64) -> ScheduledView<'a, E, F> {
        let view = FileView { file, size };
        ScheduledView { env: &self.env, scheduler: &self.wal.scheduler, view }
    }

    /// The folder of a partition.
    pub(crate) fn folder(&self, topic: &str, partition: i32) -> PathBuf {
        self.options.path.join(format!("{topic}-{partition}"))
    }

    /// The identity that a log of this directory writes into its `partition.metadata`.
    pub(crate) fn owner(&self, topic_id: Uuid, number: u64) -> FolderOwner {
        FolderOwner::of(topic_id, self.directory_id, number)
    }

    /// During recovery: whether this folder was set aside, and an operator has renamed it back. It still names its old log, but the
    /// Delete entry of that log must not delete it.
    pub(crate) fn was_put_back(&self, folder: &Path) -> Result<bool, DiskError> {
        Ok(self.is_recovering()
            && crate::repair::aside::read_note(self.env.disk(), folder)?.is_some())
    }

    /// Syncs files, then the folders that name them.
    ///
    /// The writer and the flusher sync the same files, and the kernel reports lost bytes to only one of them. So once a
    /// sync has failed, all others fail too, also those that have already begun.
    ///
    /// The kernel keeps each file's error until some process has seen it. So a shutdown and a recovery go on to the other files after
    /// a failure. Otherwise each such file would fail one further start.
    pub(crate) fn sync(&self, work: &SyncWork) -> Result<(), DiskError> {
        let gone = |error: &DiskError| error.source.kind() == std::io::ErrorKind::NotFound;
        let mut first_error = None;
        for path in work.files.iter().filter(|_| !planted(Plant::SegmentNotSynced)) {
            match self.handles.existing(path) {
                Ok(file) => {
                    let _turn = file.sync_turn.lock();
                    let synced = file.sync_data().map_err(DiskError::at(SYNC, path));
                    match synced.map_err(|error| self.note_failed_sync(error)) {
                        Err(error) if self.is_recovering() || self.wal.is_sealed() => {
                            first_error.get_or_insert(error);
                        }
                        synced => synced?,
                    }
                }
                // The file was deleted since, so nothing refers to it.
                Err(error) if gone(&error) => {}
                Err(error) => return Err(error),
            }
        }
        first_error.map_or(Ok(()), Err)?;
        for folder in &work.folders {
            match self.env.disk().sync_dir(folder).map_err(DiskError::at(SYNC, folder)) {
                Err(error) if !gone(&error) => return Err(self.note_failed_sync(error)),
                _ => {}
            }
        }
        match self.failed_sync.get() {
            Some((path, why)) => Err(DiskError::at(SYNC, path)(std::io::Error::other(why.clone()))),
            None => Ok(()),
        }
    }

    fn note_failed_sync(&self, error: DiskError) -> DiskError {
        if !error.passes() && !planted(Plant::SyncErrorSwallowed) {
            self.failed_sync.get_or_init(|| (error.path.clone(), error.source.to_string()));
        }
        error
    }
}

#[cfg(test)]
mod tests;
