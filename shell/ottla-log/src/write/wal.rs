//! The write-ahead log (WAL) of a data directory: one stream of entries for all its partitions, written by group commit.
//!
//! An append takes one short lock and never touches the disk. It *stages* its entry: it copies a small batch to a staging buffer,
//! and only keeps a reference to a large one. [`Wal::commit`] or the writer's thread then writes everything that was staged since
//! the last write, as one *WAL group*. The next group forms while the previous one is written. A position (LSN) is a byte offset in
//! the stream of entries.
//!
//! After a transient error, such as a full disk, the writer retries the same group until it is written. Any other disk error takes
//! the directory offline, and no append is acknowledged after it.
//!
//! Lock order: the turn to sync -> files -> a partition's lock for direct appends -> its files -> its state -> staging or the
//! workers' queue. No lock is held across an await.

mod admission;
mod assembly;
mod bandwidth;
mod epoch;
mod files;
mod large;
mod lifecycle;
mod linger;
mod newest;
mod pace;
mod positions;
mod run;
mod scan;
mod spare;
mod staging;
mod step;
mod waiters;
mod workers;
mod write;
mod writeback;
mod zeroing_pace;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_env::{Disk, Env};
use ottla_format::wal::{checksum, entry, group};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::disk::io_scheduler::IoScheduler;
use crate::disk::trouble::DiskErrors;
use crate::error::DiskError;
use crate::fault::Failed;
use crate::options::{DataDirOptions, FlushMode};
use admission::Admission;
use assembly::Assembler;
use files::{UnsyncedFile, WalFiles};
use group::GROUP_ALIGNMENT;
use large::LargeSteps;
use lifecycle::WalLifecycle;
use linger::Linger;
use pace::Pace;
use positions::LsnWatermarks;
use staging::{Staging, StagingLimits};
use step::FailedGroup;
use waiters::Waiters;
use workers::SegmentWorkers;
use write::{FileFacts, WriterSignals};
use writeback::WritebackQueue;

pub(crate) use assembly::end_offset;
#[cfg(feature = "fuzzing")]
pub(crate) use checksum::Checksum;
pub(crate) use entry::{EntryHead, EntryKind, WalEntry, entries};
pub(crate) use epoch::{damaged_epoch, has_epoch, read_epoch, repair_epoch, write_epoch};
#[cfg(feature = "fuzzing")]
pub(crate) use files::file_name;
pub(crate) use files::{ErasureStep, SPARE};
#[cfg(feature = "fuzzing")]
pub(crate) use group::GroupHeader;
pub(crate) use group::{PAGE_BYTES, WalEpochId};
pub(crate) use newest::{list_notes, note_name, remove_notes};
pub(crate) use ottla_format::wal::epoch::EpochFile;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use ottla_format::wal::found::groups;
pub(crate) use ottla_format::wal::found::{FoundGroup, WalFile};
pub(crate) use run::{DirectAppendResult, RunMark, Staged};
pub(crate) use scan::{files as scan_files, read, read_payloads};
pub(crate) use spare::UnfinishedSpare;
pub(crate) use staging::{Author, EntryPayload, RetainedPayload, StagedEntry, Urgency};
pub(crate) use writeback::WritebackMark;

/// Why an entry was not staged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StageError {
    /// There is no room at the moment. Retry after [`Wal::wait_for_space`].
    Busy,
    TooLarge,
    /// A transient problem, such as a full disk, has lasted for a while. The client should retry later.
    Unfit,
    Failed(Failed),
}

/// The write-ahead log.
pub(crate) struct Wal<E: Env> {
    env: E,
    flush: FlushMode,
    staging: Mutex<Staging>,
    /// Builds the WAL groups that cannot be written straight from a staging buffer. Only the task that holds `files` uses it.
    assembler: Mutex<Assembler>,
    /// See [`DataDirOptions::direct_append_bytes_min`].
    direct_append_bytes_min: usize,
    /// Largest request buffer that staged entries may keep in memory.
    retained_buffer_bytes_max: usize,
    large_steps: Mutex<LargeSteps>,
    /// The bytes of segments that were sent to the disk since the last write of the log began.
    segment_bytes: AtomicU64,
    /// The WAL group whose write must be retried. Only the task that holds `files` uses it.
    failed_group: Mutex<Option<FailedGroup>>,
    linger: Mutex<Linger>,
    files: Mutex<WalFiles<E::Disk>>,
    /// Held by the task that syncs the files (`flush=none`).
    sync_turn: Mutex<()>,
    file_facts: FileFacts,
    positions: LsnWatermarks,
    /// Tasks that wait until a position is durable.
    waiters: Waiters,
    admission: Admission,
    lifecycle: WalLifecycle,
    writer: WriterSignals,
    workers: SegmentWorkers,
    pace: Pace,
    pub(crate) scheduler: IoScheduler,
    writeback: WritebackQueue<<E::Disk as Disk>::File>,
    /// Wakes the flusher.
    pub(crate) flush_wanted: Notify,
    /// An append wakes the flusher if this many bytes are staged and not yet in segments.
    flush_bytes: u64,
    pub(crate) trouble: DiskErrors,
}

impl<E: Env> Wal<E> {
    /// Creates the log for a new WAL epoch that begins at `start_lsn`. The caller starts [`Wal::run_writer`].
    pub(crate) fn new(
        env: E,
        options: &DataDirOptions,
        epoch_id: WalEpochId,
        start_lsn: u64,
    ) -> Wal<E> {
        let folder = options.path.join("wal");
        let disk = env.disk().clone();
        let direct_append_bytes_min =
            options.direct_append_bytes_min.unwrap_or_else(|| disk.large_write_bytes());
        let file_bytes = options.wal_file_bytes;
        // Keep as many files for reuse as fill up between two checkpoints, and one more.
        let free_max = usize::try_from(options.checkpoint_bytes / file_bytes).unwrap_or(0) + 2;
        let files = WalFiles::new(disk, &folder, options.flush, file_bytes, free_max)
            .noting(epoch_id.epoch);
        let limits = StagingLimits {
            epoch_id,
            boundary: match options.flush {
                FlushMode::Wal => PAGE_BYTES,
                FlushMode::None => GROUP_ALIGNMENT,
            },
            group_bytes: options.group_bytes,
            buffer_bytes: options.buffer_bytes,
            budget_bytes: options.buffer_budget_bytes,
        };
        Wal {
            env,
            flush: options.flush,
            staging: Mutex::new(Staging::new(limits, start_lsn)),
            assembler: Mutex::new(Assembler::new(epoch_id, limits.boundary)),
            direct_append_bytes_min,
            retained_buffer_bytes_max: options.buffer_budget_bytes / 4,
            large_steps: Mutex::new(LargeSteps::new(
                direct_append_bytes_min,
                options.scarcity_period_bytes,
            )),
            segment_bytes: AtomicU64::new(0),
            failed_group: Mutex::default(),
            linger: Mutex::default(),
            files: Mutex::new(files),
            sync_turn: Mutex::default(),
            file_facts: FileFacts::default(),
            positions: LsnWatermarks::new(start_lsn),
            waiters: Waiters::default(),
            admission: Admission::new(options),
            lifecycle: WalLifecycle::default(),
            writer: WriterSignals::default(),
            workers: SegmentWorkers::default(),
            pace: Pace::default(),
            scheduler: IoScheduler::new(),
            writeback: WritebackQueue::new(options.path.clone()),
            flush_wanted: Notify::new(),
            flush_bytes: options.flush_bytes,
            trouble: DiskErrors::default(),
        }
    }

    /// Takes over the files of earlier WAL epochs for reuse, once recovery is done with them.
    pub(crate) fn adopt(&self, leftover: Vec<PathBuf>) -> Result<(), DiskError> {
        self.with_files(|files| files.adopt(leftover))
    }

    /// The largest payload of an entry.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        self.admission.entry_bytes_max
    }

    /// Total size of all files, including an unfinished spare.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_facts.total_bytes.load(Ordering::Relaxed)
            + self.file_facts.unfinished_spare_bytes.load(Ordering::Relaxed)
    }

    /// Removes the files that are kept for reuse.
    pub(crate) fn shed_files(&self) {
        self.with_files(WalFiles::shed);
        self.writer.retry.notify_one();
    }

    /// Whether records of this size stay in their request's buffer, which has `buffer_bytes`, instead of being copied to a staging
    /// buffer. They do if they will probably be written straight to their segment, and if the request's buffer fits into the memory
    /// budget next to the cached records.
    pub(crate) fn retains(&self, records_bytes: usize, buffer_bytes: usize) -> bool {
        records_bytes >= large::least_bytes(self.direct_append_bytes_min)
            && buffer_bytes <= self.retained_buffer_bytes_max
    }

    /// Adds an entry. The caller holds the partition's lock, so that the partition's entries are in offset order. This
    /// does not start a write: [`Wal::commit`] and [`Wal::kick`] do.
    pub(crate) fn stage(
        self: &Arc<Self>,
        head: &EntryHead,
        payload: EntryPayload<'_, impl FnOnce(&mut [u8])>,
        urgency: Urgency,
        mut author: Author<'_>,
    ) -> Result<StagedEntry, StageError> {
        self.check_open()?;
        if payload.len > self.admission.entry_bytes_max {
            return Err(StageError::TooLarge);
        }
        if self.admission.is_full_for(urgency) {
            return Err(self.busy());
        }
        let length = (entry::HEAD_BYTES + payload.len) as u64;
        let mut staging = self.staging.lock();
        let buffers_before = staging.live_buffers();
        let staged = staging.stage(head, payload, urgency, self.known_durable(), &mut author);
        self.positions.next.store(staging.next_lsn(), Ordering::SeqCst);
        let has_new_buffer = staging.live_buffers() > buffers_before;
        drop(staging);
        let Ok(staged) = staged else { return Err(self.busy()) };
        // Let a worker start the direct append early, but only if the writer is busy. An idle writer is about to write the records
        // itself, which saves a thread switch.
        if author.run_mark.unwritten_bytes >= self.direct_append_bytes_min
            && self.durable() < staged.lsn - length
            && self.write_ahead(head.number, (author.partition)())
        {
            author.run_mark.unwritten_bytes = 0;
        }
        // Only the entry that crosses the flush threshold wakes the flusher. The flusher checks the threshold again after each
        // pass.
        let unflushed = staged.lsn.saturating_sub(self.flushed());
        let is_due = unflushed.checked_sub(self.flush_bytes).is_some_and(|above| above < length);
        // A new buffer wakes the flusher too, because the padding of small WAL groups fills buffers faster than the position grows.
        if is_due || has_new_buffer {
            self.flush_wanted.notify_one();
        }
        Ok(staged)
    }

    /// Begins a checkpoint that covers all entries below `settled`, and possibly later ones. Returns the position.
    pub(crate) fn begin_checkpoint(&self, settled: u64) -> u64 {
        match self.flush {
            FlushMode::Wal => settled,
            // After this position, each partition with direct appends needs a new reference to its segments. Hold `files`, so that
            // nothing is written while the position is set.
            FlushMode::None => self.with_files(|_| {
                let written = self.durable();
                self.positions.covering.store(written, Ordering::Release);
                written
            }),
        }
    }

    /// Records that a checkpoint covers all entries below `lsn`, and recycles their files.
    pub(crate) fn checkpointed(&self, lsn: u64) -> Result<(), DiskError> {
        let recycled = self.with_files(|files| {
            let recycled = files.recycle(lsn);
            // After an error the position stays, so that the next checkpoint frees the remaining files.
            if recycled.is_ok() {
                self.positions.checkpointed.store(lsn, Ordering::Release);
            }
            recycled
        });
        self.writer.retry.notify_one();
        self.admission.space_freed.notify_waiters();
        recycled
    }

    /// See [`WalFiles::begin_erasure`].
    pub(crate) fn begin_erasure(&self, lsn: u64) {
        self.with_files(|files| files.begin_erasure(lsn));
    }

    /// See [`WalFiles::erase`].
    pub(crate) fn erase(&self, waits_for_spare: bool) -> Result<ErasureStep, DiskError> {
        let step = self.with_files(|files| {
            files.erase(self.durable(), self.checkpointed_lsn(), waits_for_spare)
        });
        self.admission.space_freed.notify_waiters();
        step
    }

    /// Records that all entries below `lsn` are in segments.
    pub(crate) fn set_flushed(&self, lsn: u64) {
        self.positions.flushed.store(lsn, Ordering::Relaxed);
        self.admission.space_freed.notify_waiters();
    }

    /// The number of the newest buffer that partitions must release so that at most `target_bytes` stay in use; see
    /// [`Staging::excess`].
    pub(crate) fn excess(&self, flushed_lsn: u64, target_bytes: usize) -> Option<u64> {
        self.staging.lock().excess(flushed_lsn, target_bytes)
    }

    /// Frees the buffers up to number `buffer`. No partition may still have batches in them.
    pub(crate) fn release(&self, buffer: u64) {
        self.staging.lock().release(buffer);
        self.admission.space_freed.notify_waiters();
    }

    /// Frees the memory that is kept for new buffers.
    pub(crate) fn shed(&self) {
        self.staging.lock().shed();
    }

    /// Syncs written entries in `flush=none`. In `flush=wal` each write is durable already.
    ///
    /// The sync runs without the lock on the files. It may take as long as the disk stalls, and no append must wait for that.
    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        if self.flush == FlushMode::Wal {
            return Ok(());
        }
        // After a failed sync the next one may succeed, because the kernel reports lost bytes only once. So a failure takes the log
        // offline under this lock, and no other task can trust a later sync.
        let _turn = self.sync_turn.lock();
        if self.is_offline() {
            return Ok(());
        }
        let (written, unsynced) = self.with_files(|files| (self.durable(), files.take_unsynced()));
        let synced = unsynced.iter().try_for_each(UnsyncedFile::sync);
        match &synced {
            Ok(()) => self.positions.synced.store(written, Ordering::Release),
            Err(error) if error.passes() => self.with_files(|files| files.put_back(unsynced)),
            Err(error) => self.fail(error),
        }
        synced
    }

    /// The position below which all entries survive a power cut.
    pub(crate) fn stable(&self) -> u64 {
        match self.flush {
            FlushMode::Wal => self.durable(),
            FlushMode::None => self.positions.synced.load(Ordering::Acquire),
        }
    }

    /// The position below which all entries are durable (`flush=wal`) or written (`flush=none`).
    pub(crate) fn durable(&self) -> u64 {
        self.positions.durable.load(Ordering::SeqCst)
    }

    /// The position after the last staged entry.
    pub(crate) fn next_lsn(&self) -> u64 {
        self.positions.next.load(Ordering::SeqCst)
    }

    /// The position below which all entries are in segments.
    pub(crate) fn flushed(&self) -> u64 {
        self.positions.flushed.load(Ordering::Relaxed)
    }

    /// The position below which a checkpoint covers all entries.
    pub(crate) fn checkpointed_lsn(&self) -> u64 {
        self.positions.checkpointed.load(Ordering::Acquire)
    }

    /// Bytes of staging buffers and retained request buffers that are in use.
    pub(crate) fn live_bytes(&self) -> usize {
        self.staging.lock().live_bytes()
    }
}

#[cfg(test)]
mod tests;
