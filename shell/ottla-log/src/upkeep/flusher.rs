//! The flusher: the background loop of a data directory. It copies batches from memory to segments, writes checkpoints, applies
//! retention, and frees staging buffers. It has its own thread, shares larger flushes with the directory's workers, and never
//! acknowledges records.
//!
//! One *pass* flushes all partitions with new batches. It first waits until the staged entries are durable, so that the segments
//! get few records that the write-ahead log lacks. A checkpoint is a pass over all partitions that also syncs their files, and then
//! replaces the checkpoint file.
//!
//! After a transient error (ADR 1), the pass is repeated from its beginning. That is safe because pending work is forgotten only
//! once it is done, and each step is idempotent.

mod checkpoint_timer;
mod disk_waits;
mod erasure;
mod halt;
mod pass;
mod retention;
mod schedule;
mod spare;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::{Disk, Env, File, MonoTime, OpenOptions};
use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;

use self::checkpoint_timer::{CheckpointTimer, cleaner_pause};
use self::erasure::ErasureSchedule;
use self::halt::{flush_with, may_continue, or_halt};
use self::pass::FlushPass;
pub(crate) use self::retention::{expire_producers, run_retention};
use self::spare::ZEROING_TICK;
use crate::disk::trouble::DiskTask;
use crate::disk::unsynced::{SyncWork, Unsynced};
use crate::error::DiskError;
use crate::fault::Failed;
use crate::livelock::LivelockDetector;
use crate::partition::{FlushError, PartitionLog};
use crate::registry::LogRegistry;
use crate::upkeep::removal::{free_space, remove_deleted_folders};
use crate::volume::Volume;
use crate::write::checkpoint::{Builder, CheckpointHeader, FILE_NAME};
use crate::write::space::{Needs, Space};
use crate::write::wal::{UnfinishedSpare, WalEpochId};

/// Longest pause between two checks for work.
const TICK: Duration = Duration::from_secs(1);

/// How often a clean shutdown tries to write the remaining entries. The pauses between the attempts grow, to five seconds in total.
const CLOSE_TRIES: usize = 12;

/// Age at which entries are flushed while the disk is short of space.
const SHORT_FLUSH_MS: u64 = 1_000;
/// The most staging buffers that a directory with little load keeps. In a cluster the metadata log never rests, and would fill even
/// a large budget.
const QUIET_BUFFER_BYTES: usize = 24 << 20;

/// Why a pass stopped early.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The directory is offline.
    Offline,
    /// Repeat the pass after this time.
    Later(Duration),
}

impl From<Failed> for Halt {
    /// The write-ahead log has already logged the reason.
    fn from(_: Failed) -> Halt {
        Halt::Offline
    }
}

/// The state of the loop.
pub(crate) struct Flusher<E: Env> {
    volume: Arc<Volume<E>>,
    registry: Arc<LogRegistry<E>>,
    epoch_id: WalEpochId,
    space: Space,
    spare: Option<UnfinishedSpare<E>>,
    /// Changed files and folders that belong to no partition, and that the next checkpoint must sync.
    written: Unsynced,
    /// Partitions with batches in memory.
    cached: Vec<Arc<PartitionLog<E>>>,
    /// The end of the last pass.
    last_pass: MonoTime,
    /// The beginning of the last pass. The next pass uses it to estimate the rate of appends.
    last_began: MonoTime,
    /// The memory of the staging buffers was freed since the last pass.
    is_memory_freed: bool,
    /// The last pass stopped early.
    must_retry: bool,
    last_retention: MonoTime,
    last_producer_check: MonoTime,
    /// Earliest time of a checkpoint that only the log cleaner needs.
    cleaner_turn: MonoTime,
    checkpoint_timer: CheckpointTimer,
    erasure: ErasureSchedule,
    /// Numbers of the logs with `retention.bytes` that have grown. Retention checks them right after the flush, because at a high
    /// rate they would be many times too large by its next regular run.
    grown: Vec<u64>,
    /// The last time at which retention has removed records of a log in `grown`.
    trimmed: Option<MonoTime>,
    /// Since the last checkpoint began, retention has expired segments of a log in `grown`. Their files wait for the next
    /// checkpoint.
    has_expired_files: bool,
}

/// The next work of the loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DueWork {
    Nothing,
    Flush,
    /// Flush first, with pauses, so that little remains for the checkpoint, which writes at full speed.
    FlushAndCheckpoint,
    Checkpoint,
    Close,
}

impl<E: Env> Flusher<E> {
    pub(crate) fn new(
        volume: Arc<Volume<E>>,
        registry: Arc<LogRegistry<E>>,
        epoch_id: WalEpochId,
    ) -> Flusher<E> {
        let now = volume.env.now();
        let space = Space::new(volume.env.disk(), &volume.options);
        Flusher {
            checkpoint_timer: CheckpointTimer::new(now, &volume.options),
            erasure: ErasureSchedule::new(now),
            grown: Vec::new(),
            trimmed: None,
            has_expired_files: false,
            space,
            spare: None,
            volume,
            registry,
            epoch_id,
            written: Unsynced::default(),
            cached: Vec::new(),
            last_pass: now,
            last_began: now,
            is_memory_freed: false,
            must_retry: false,
            last_retention: now,
            last_producer_check: now,
            cleaner_turn: now,
        }
    }

    /// Runs until the directory is closed or goes offline.
    pub(crate) async fn run(mut self) {
        let mut livelock = LivelockDetector::new();
        loop {
            let wal = self.volume.wal.clone();
            if wal.check().is_err() {
                return;
            }
            self.check_space();
            free_space(&self.volume);
            // Update the pacer, so that it learns the normal duration of a write even while no background work runs.
            drop(self.volume.pacer());
            self.erase();
            self.prepare_spare().await;
            if self.needs_buffers() {
                // Free buffers that are already flushed first. That may postpone the next flush, which then makes larger writes.
                self.evict(wal.flushed(), self.volume.options.buffer_budget_bytes / 2);
            }
            // No progress is expected here, so it is not a livelock. For example, readers may hold the buffers that appends wait
            // for.
            if wal.was_busy() || wal.is_stalled() || self.must_retry {
                livelock.reset();
            }
            let position = (wal.next_lsn(), wal.flushed(), wal.checkpointed_lsn());
            if !may_continue(&self.volume, &mut livelock, position) {
                return;
            }
            let done = match self.due() {
                DueWork::Nothing => {
                    livelock.reset();
                    let tick = if self.spare.is_some() { ZEROING_TICK } else { TICK };
                    tokio::select! {
                        biased;
                        () = wal.flush_wanted.notified() => {}
                        () = self.volume.env.sleep(tick) => wal.kick_if_behind(),
                    }
                    self.free_idle_memory();
                    self.retention();
                    continue;
                }
                DueWork::Flush => self.flush().await,
                DueWork::FlushAndCheckpoint => self.flush_and_checkpoint().await,
                DueWork::Checkpoint if self.volume.cleaner.is_waiting.load(Ordering::Acquire) => {
                    self.checkpoint_for_cleaner().await
                }
                DueWork::Checkpoint => self.checkpoint(false).await,
                DueWork::Close => {
                    self.remove_spare();
                    self.close().await;
                    return wal.close();
                }
            };
            self.must_retry = done.is_err();
            match done {
                Ok(()) => wal.trouble.end(DiskTask::Segments),
                Err(Halt::Offline) => return,
                Err(Halt::Later(wait)) => {
                    self.sort_cached();
                    self.volume.env.sleep(wait).await;
                }
            }
            self.retention();
        }
    }

    fn due(&self) -> DueWork {
        let wal = &self.volume.wal;
        let options = &self.volume.options;
        if wal.is_sealed() {
            return DueWork::Close;
        }
        // If the write-ahead log cannot be written, a checkpoint may free files for it.
        let is_stalled = wal.is_stalled();
        let next = if is_stalled { wal.durable() } else { wal.next_lsn() };
        let since_checkpoint = next.saturating_sub(wal.checkpointed_lsn());
        let needs_files = is_stalled || wal.is_half_full();
        if needs_files && since_checkpoint > 0 {
            return DueWork::Checkpoint;
        }
        if since_checkpoint > options.checkpoint_bytes {
            return DueWork::FlushAndCheckpoint;
        }
        let unflushed = next.saturating_sub(wal.flushed());
        // A failed pass is retried at once, because clients are rejected until a pass succeeds. The exception is when the
        // write-ahead log cannot be written and all its durable entries are already in segments. A pass could do nothing then, so
        // none is started.
        let can_help = unflushed > 0 || !is_stalled;
        let must_flush_now = can_help && (self.must_retry || wal.take_was_busy());
        let now = self.volume.env.now();
        let age = now.since(self.last_pass);
        // Deletions free space only in a flush. So flush early if the disk is short of space, or a deleted log still has its
        // folder.
        let has_deleted = !self.volume.deleted_folders.lock().is_empty();
        let is_at_limit = self.is_at_size_limit(now);
        if is_at_limit && since_checkpoint > 0 && self.has_expired_files {
            return DueWork::FlushAndCheckpoint;
        }
        let is_early = self.space.is_short() || has_deleted || is_at_limit;
        let age_max_ms = if is_early { SHORT_FLUSH_MS } else { options.flush_age_ms };
        let is_old = age >= Duration::from_millis(age_max_ms.min(options.flush_age_ms));
        let is_cleaner_due =
            self.volume.cleaner.is_waiting.load(Ordering::Acquire) && now >= self.cleaner_turn;
        if (is_old || is_cleaner_due) && self.volume.awaits_checkpoint.load(Ordering::Acquire) {
            return DueWork::Checkpoint;
        }
        if unflushed >= options.flush_bytes
            || (self.needs_buffers() && unflushed > 0)
            || must_flush_now
        {
            return DueWork::Flush;
        }
        let has_work = unflushed > 0 || has_deleted;
        let is_awaited = self.volume.awaits_flush.load(Ordering::Acquire);
        if (is_old || is_awaited) && has_work {
            return DueWork::Flush;
        }
        let is_checkpoint_due = since_checkpoint > 0
            && self.checkpoint_timer.is_worth_writing(now, since_checkpoint)
            && self.checkpoint_timer.is_due(now, || self.is_idle());
        if is_checkpoint_due { DueWork::FlushAndCheckpoint } else { DueWork::Nothing }
    }

    /// Whether no partition has records to flush. In a cluster the metadata log is never idle, so it does not count.
    fn is_idle(&self) -> bool {
        let first: Vec<u64> = self.volume.dirty.lock().iter().take(2).copied().collect();
        let mut dirty = first.into_iter().filter_map(|number| self.registry.by_number(number));
        dirty.all(|log| log.id().topic_id == Uuid::ONE)
    }

    /// Whether the staging buffers approach their budget.
    fn needs_buffers(&self) -> bool {
        let options = &self.volume.options;
        let budget = options.buffer_budget_bytes;
        self.volume.wal.live_bytes() + options.buffer_bytes >= budget - budget / 4
    }

    /// Writes all new batches to segments, then frees staging buffers.
    pub(crate) async fn flush(&mut self) -> Result<(), Halt> {
        let from = self.begin_pass().await?;
        self.flush_dirty().await?;
        self.end_pass(from);
        if planted(Plant::WalRecycledEarly) {
            let recycled = self.volume.wal.checkpointed(from);
            return or_halt(&self.volume, recycled);
        }
        Ok(())
    }

    /// Flushes the partitions that have new batches or pending changes to their files.
    async fn flush_dirty(&mut self) -> Result<(), Halt> {
        let now = self.volume.env.now();
        let age = now.since(std::mem::replace(&mut self.last_began, now));
        self.volume.awaits_flush.store(false, Ordering::Release);
        let dirty = std::mem::take(&mut *self.volume.dirty.lock());
        let logs = Vec::from_iter(dirty.into_iter().filter_map(|log| self.registry.by_number(log)));
        if logs.iter().any(|log| log.id().topic_id != Uuid::ONE) {
            self.checkpoint_timer.note_flush(now);
        }
        self.grown.extend(logs.iter().filter(|log| log.has_size_limit()).map(|log| log.number()));
        self.cached.extend_from_slice(&logs);
        let is_troubled = self.must_retry || self.space.is_short();
        FlushPass::new(Arc::clone(&self.volume), logs, age, is_troubled).run().await
    }

    /// Writes all batches to segments, syncs them, replaces the checkpoint, then frees files of the write-ahead log.
    pub(crate) async fn checkpoint(&mut self, clean: bool) -> Result<(), Halt> {
        let began = self.volume.env.now();
        self.has_expired_files = false;
        let settled = self.begin_pass().await?;
        let from = self.volume.wal.begin_checkpoint(settled);
        let number = self.volume.checkpoints.begun.fetch_add(1, Ordering::AcqRel) + 1;
        let dirty = std::mem::take(&mut *self.volume.dirty.lock());
        let written = self.write_all(from, clean).await;
        if written.is_err() {
            self.volume.dirty.lock().extend(dirty);
            return written;
        }
        self.volume.checkpoints.done.store(number, Ordering::Release);
        self.checkpoint_timer.note_checkpoint(began, self.volume.env.now());
        self.end_pass(from);
        let recycled = self.volume.wal.checkpointed(from);
        or_halt(&self.volume, recycled)?;
        if self.volume.awaits_checkpoint.swap(false, Ordering::AcqRel) {
            self.flush_dirty().await?;
        }
        Ok(())
    }

    async fn flush_and_checkpoint(&mut self) -> Result<(), Halt> {
        self.flush().await?;
        self.checkpoint(false).await
    }

    /// Writes a checkpoint that the cleaner has asked for. These are rate-limited, because each covers all partitions of the
    /// directory.
    async fn checkpoint_for_cleaner(&mut self) -> Result<(), Halt> {
        self.volume.cleaner.is_waiting.store(false, Ordering::Release);
        let began = self.volume.env.now();
        let is_limited = self.volume.wal.scheduler.is_limiting(began);
        let done = self.checkpoint(false).await;
        let now = self.volume.env.now();
        let pause = cleaner_pause(now.since(began), self.registry.count(), is_limited);
        self.cleaner_turn = now + pause.max(TICK);
        done
    }

    /// Writes all partitions to segments, then a checkpoint for them.
    async fn write_all(&mut self, from: u64, clean: bool) -> Result<(), Halt> {
        let mut builder = Builder::new();
        let flushed = self.registry.all();
        for partition in &flushed {
            flush_with(&self.volume, || partition.flush(Some(&mut builder))).await?;
            self.cached.push(Arc::clone(partition));
        }
        // Recovery replays no entry before the checkpoint. So the manifest must first have the changes that those entries made to
        // the list of missing ranges.
        let volume = Arc::clone(&self.volume);
        let save = || volume.losses.save(volume.env.disk(), &volume.manifest, volume.wal.stable());
        flush_with(&self.volume, || save()?.map_or(Ok(()), |lsn| Err(FlushError::NotDurable(lsn))))
            .await?;
        let mut header = CheckpointHeader {
            directory: self.epoch_id.directory,
            epoch: self.epoch_id.epoch,
            wal_start_lsn: from,
            next_number: self.registry.next_number(),
            // Do not mark the checkpoint as clean if an entry could not be written to the write-ahead log. That entry may delete a
            // partition whose folder still exists.
            clean: clean && self.volume.wal.durable() >= self.volume.wal.next_lsn(),
        };
        self.volume.env.disk_pause().await;
        if planted(Plant::CheckpointAhead) {
            header.wal_start_lsn = self.volume.wal.next_lsn();
        }
        let bytes = builder.finish(&header);
        self.checkpoint_timer.note_size(bytes.len());
        self.volume.wal.check()?;
        // Also sync the partitions that were deleted during this pass. The checkpoint lists them, and a power cut may undo their
        // deletion.
        let registry = Arc::clone(&self.registry);
        let mut others = std::mem::take(&mut self.written);
        let save = move |volume: &Volume<E>| {
            let deleted = flushed.into_iter().filter(|partition| partition.is_deleted());
            let synced = sync_all(volume, registry.all().into_iter().chain(deleted), &mut others);
            let synced = if planted(Plant::SyncErrorSwallowed) { Ok(()) } else { synced };
            // The directory may have gone offline during the syncs, which the flusher reports below.
            let is_online = volume.wal.check().is_ok();
            let write = |()| if is_online { write_checkpoint(volume, &bytes) } else { Ok(()) };
            (synced.and_then(write), others)
        };
        let (written, others) = self.wait_for_disk(save).await;
        self.written = others;
        or_halt(&self.volume, written)
    }

    /// Makes the last passes of a clean shutdown. Gives up after a while if the disk stays full.
    async fn close(&mut self) {
        for _ in 0..CLOSE_TRIES {
            match self.save_all().await {
                Err(Halt::Later(wait)) => self.volume.env.sleep(wait).await,
                Ok(()) => return self.erase_at_once(),
                Err(Halt::Offline) => return,
            }
        }
        tracing::warn!(
            "the log directory closes without a checkpoint, because its disk does not accept writes; the next start \
             takes longer: it replays the write-ahead log"
        );
    }

    async fn save_all(&mut self) -> Result<(), Halt> {
        self.flush().await?;
        self.volume.save_losses();
        for partition in self.registry.all() {
            let saved = partition.save_indexes();
            or_halt(&self.volume, saved)?;
        }
        self.checkpoint(true).await
    }

    /// Waits until all staged entries are durable, or as many as can be written now. Removes the folders of deleted
    /// partitions. Returns the durable position.
    async fn begin_pass(&mut self) -> Result<u64, Halt> {
        let wal = self.volume.wal.clone();
        // Read the position before the writer is woken. An entry that is staged in between would otherwise wait for a
        // commit, which never comes if the directory is closing.
        let staged = wal.next_lsn();
        wal.kick();
        let from = wal.wait_settled(staged).await?;
        self.volume.env.disk_pause().await;
        let synced = match wal.stable() < wal.durable() {
            true => self.wait_for_disk(|volume| volume.wal.sync()).await,
            false => Ok(()),
        };
        or_halt(&self.volume, synced)?;
        let removed = remove_deleted_folders(&self.volume, from, &mut self.written);
        or_halt(&self.volume, removed)?;
        Ok(from)
    }

    /// Records that all entries below `from` are in segments. Frees staging buffers until they take at most half their budget.
    fn end_pass(&mut self, from: u64) {
        self.volume.wal.set_flushed(from);
        let now = self.volume.env.now();
        let pause = now.since(std::mem::replace(&mut self.last_pass, now));
        self.is_memory_freed = false;
        self.sort_cached();
        let kept_bytes = self.volume.options.buffer_budget_bytes / 2;
        let is_quiet = pause >= Duration::from_millis(self.volume.options.flush_age_ms);
        if is_quiet && kept_bytes > QUIET_BUFFER_BYTES {
            self.evict(from, QUIET_BUFFER_BYTES);
            self.volume.wal.shed();
        } else {
            self.evict(from, kept_bytes);
        }
    }

    /// Sorts the partitions by number and removes duplicates.
    fn sort_cached(&mut self) {
        self.cached.sort_by_key(|partition| partition.number());
        self.cached.dedup_by_key(|partition| partition.number());
    }

    /// Frees staging buffers with entries below `from`, until all buffers take at most `target_bytes`.
    fn evict(&mut self, from: u64, target_bytes: usize) {
        let wal = &self.volume.wal;
        let buffer = wal.excess(from, target_bytes);
        self.cached.retain(|partition| partition.evict(buffer.unwrap_or(0)));
        if let Some(buffer) = buffer {
            wal.release(buffer);
        }
    }

    /// Frees all staging buffers if everything is flushed and the last pass was at least `flush_age_ms` ago.
    fn free_idle_memory(&mut self) {
        let wal = &self.volume.wal;
        let options = &self.volume.options;
        let age = self.volume.env.now().since(self.last_pass);
        let is_idle = wal.next_lsn() == wal.flushed();
        if self.is_memory_freed || !is_idle || age < Duration::from_millis(options.flush_age_ms) {
            return;
        }
        self.evict(wal.flushed(), 0);
        self.volume.wal.shed();
        self.is_memory_freed = true;
    }

    /// Measures the free space, and sets how much clients may append. Deletes the reserve file if a write found the disk full.
    fn check_space(&mut self) {
        if self.volume.wal.trouble.take_wants_room() {
            self.space.remove_reserve(self.volume.env.disk());
            self.volume.wal.shed_files();
            self.remove_spare();
        }
        let wal = &self.volume.wal;
        let disk = self.volume.env.disk();
        if wal.is_stalled() {
            // Close some files, because the write-ahead log may be stalled for lack of file descriptors.
            self.volume.handles.close_idle();
        }
        let unflushed = wal.next_lsn().saturating_sub(wal.flushed());
        let was_short = self.space.is_short();
        let needs = Needs { unflushed, wal_bytes: wal.file_bytes() };
        let mut room = self.space.measure(disk, needs);
        if self.volume.freeing.note_room(room.unwrap_or(0)) {
            room = self.space.measure(disk, needs);
        }
        *self.volume.measured_space.lock() = self.space.measured;
        wal.set_free_bytes(room.unwrap_or(0));
        if room.is_none() {
            let path = self.volume.path().display();
            wal.note_disk_error(
                DiskTask::Clients,
                &format!("the disk of {path} is full except for the node's reserve"),
            );
        } else if was_short {
            wal.trouble.end(DiskTask::Clients);
        }
    }
}

/// Syncs everything that the next checkpoint refers to.
pub(crate) fn sync_all<E: Env>(
    volume: &Volume<E>,
    partitions: impl Iterator<Item = Arc<PartitionLog<E>>>,
    others: &mut Unsynced,
) -> Result<(), DiskError> {
    let own = others.work();
    let mut all = SyncWork::default();
    let mut covered = Vec::new();
    for partition in partitions {
        covered.extend(partition.unsynced().map(|work| (partition, work)));
    }
    all.join(covered.iter().map(|(_, work)| work).chain([&own]));
    volume.sync(&all)?;
    covered.iter().for_each(|(partition, work)| partition.note_synced(work));
    others.synced(&own);
    Ok(())
}

/// Replaces the checkpoint.
pub(crate) fn write_checkpoint<E: Env>(volume: &Volume<E>, bytes: &[u8]) -> Result<(), DiskError> {
    let path = volume.path().join(FILE_NAME);
    if planted(Plant::CheckpointNotSynced) {
        let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
        let file = volume.env.disk().open(&path, &options);
        let written = file.and_then(|file| file.write_all_at(bytes, 0));
        return written.map_err(DiskError::at("replace", &path));
    }
    crate::disk::second_copy::replace(volume.env.disk(), &path, bytes)
}
