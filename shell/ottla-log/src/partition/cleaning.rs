//! Swaps the segments that the log cleaner has written into the log.
//!
//! The cleaner writes new segments next to the old ones, as `.cleaned` files. The flusher renames them to `.swap` and lists them in
//! the next checkpoint. Once that checkpoint is durable, the log reads from them, the old files are removed, and the new ones get
//! their final names. After a crash at any point, recovery finds either the old segments or all of the new ones.
//!
//! A *round* is one pass of the log cleaner over a log. A *rewrite* is a round in which a repair replaces damaged segments.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_env::{Disk, Env};
use ottla_plant::{Plant, planted};
use ottla_trees::CollectTree;

use super::flush::FlushError;
use super::state::{DroppedFiles, Replacement, ReplacementStage};
use super::{LogState, PartitionLog};
use crate::cleaner::{CleanableRange, LastBatch, LogFacts, next_check_ms, roll_due_ms};
use crate::config::LogConfig;
use crate::disk::unsynced::Unsynced;
use crate::error::DiskError;
use crate::lazy::Lazy;
use crate::read::index::AbortedTransaction;
use crate::read::open_file::OpenOf;
use crate::segment::names::{FileStage, SegmentFileKind, name, staged};
use crate::write::checkpoint::SegmentRecord;
use crate::write::space::{Needs, has_room_to_clean};

/// Kinds of files that the cleaner writes, in the order in which they are renamed. The `.log` is last, so once it has its new name,
/// all the others have too.
const CLEANED_KINDS: [SegmentFileKind; 4] = [
    SegmentFileKind::Index,
    SegmentFileKind::TimeIndex,
    SegmentFileKind::TxnIndex,
    SegmentFileKind::Log,
];

/// The work that a log needs from the cleaner.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum CleaningNeed {
    /// Nothing until records are appended or the configuration changes.
    None,
    /// Check the log again at this wall clock time (ms).
    CheckAt(i64),
    /// Clean the log now. The value is its dirty ratio, from 0 to 1; the dirtiest log is cleaned first.
    Now(f64),
}

/// A round of cleaning that has begun.
pub(crate) struct RoundStart {
    pub(crate) number: u64,
    pub(crate) range: CleanableRange,
    /// All segments below the end of the range.
    pub(crate) segments: Vec<SegmentRecord>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) config: Arc<LogConfig>,
}

/// A round that replaces damaged segments.
pub(crate) struct RewriteStart {
    pub(crate) number: u64,
    /// At least one segment, each with the offset after it.
    pub(crate) segments: Vec<(SegmentRecord, i64)>,
    pub(crate) aborted: Vec<AbortedTransaction>,
}

impl<E: Env> PartitionLog<E> {
    /// The work that the log needs from the cleaner at time `now_ms`.
    pub fn cleaning_need(&self, now_ms: i64) -> CleaningNeed {
        let state = self.state.lock();
        if !is_cleanable(&state) {
            return CleaningNeed::None;
        }
        let facts = facts(&state);
        let config = &state.config;
        let range = CleanableRange::of(&facts, config, now_ms);
        if range.is_due(config, now_ms) || is_roll_due(&state, now_ms) {
            return CleaningNeed::Now(range.dirty_ratio());
        }
        next_check_ms(&facts, config, now_ms).map_or(CleaningNeed::None, CleaningNeed::CheckAt)
    }

    /// Begins a round of cleaning. `None` if the log needs none. Also `None` if the results of the last round are not in use yet,
    /// or the active segment must be rolled first; it then requests a checkpoint, which does both.
    pub(crate) fn begin_round(&self, now_ms: i64) -> Option<RoundStart> {
        let mut state = self.state.lock();
        if !is_cleanable(&state) || state.cleaning.is_running {
            return None;
        }
        if !self.is_free_for_round(&state) {
            self.request_checkpoint(&mut state);
            return None;
        }
        let range = CleanableRange::of(&facts(&state), &state.config, now_ms);
        if !range.is_due(&state.config, now_ms) {
            if is_roll_due(&state, now_ms) {
                self.request_checkpoint(&mut state);
            }
            return None;
        }
        let below = state.segments.list.partition_point(|one| one.base_offset < range.end);
        state.cleaning.round += 1;
        state.cleaning.is_running = true;
        Some(RoundStart {
            number: state.cleaning.round,
            range,
            segments: state.segments.list[..below].to_vec(),
            aborted: state.derived.aborted.entries().to_vec(),
            config: state.config.clone(),
        })
    }

    /// Begins a round that replaces the segment with `offset`, or all sealed ones. `None` until the next checkpoint has sealed that
    /// segment and finished earlier rounds.
    pub(crate) fn begin_rewrite_round(
        &self,
        offset: i64,
        is_for_all: bool,
    ) -> Option<RewriteStart> {
        let mut state = self.state.lock();
        let list = &state.segments.list;
        let local_log_start = state.offsets.local_log_start;
        let sealed =
            list.iter().zip(list.iter().skip(1)).map(|(one, next)| (*one, next.base_offset));
        let is_wanted = |(one, end): &(SegmentRecord, i64)| {
            *end > local_log_start && (is_for_all || (one.base_offset..*end).contains(&offset))
        };
        let segments: Vec<_> = sealed.filter(is_wanted).collect();
        if state.deleted || state.cleaning.is_running {
            return None;
        }
        if !self.is_free_for_round(&state) || segments.last().is_none_or(|(_, end)| *end <= offset)
        {
            self.request_checkpoint(&mut state);
            return None;
        }
        state.cleaning.round += 1;
        state.cleaning.is_running = true;
        Some(RewriteStart {
            number: state.cleaning.round,
            segments,
            aborted: state.derived.aborted.entries().to_vec(),
        })
    }

    fn is_free_for_round(&self, state: &LogState) -> bool {
        let cleaning = &state.cleaning;
        let done = self.volume.checkpoints.done.load(Ordering::Acquire);
        let is_free = cleaning.replacements.is_empty() && cleaning.dropped.is_empty();
        is_free && cleaning.free_after <= done && !state.file_work.may_have_strays
    }

    /// Accepts all segments of a rewrite at once, so that one checkpoint lists them. Returns false if the round was cancelled.
    pub(crate) fn take_rewritten(
        &self,
        number: u64,
        segments: &mut Vec<Replacement>,
        is_compacted: bool,
    ) -> bool {
        let mut state = self.state.lock();
        if state.deleted || state.cleaning.round != number {
            return false;
        }
        if is_compacted && let Some(last) = segments.last_mut() {
            // The segments may come from a replica that is less compacted, so the cleaner must process the whole log again. The
            // offset is at least 1, because 0 means "never cleaned".
            last.cleaned_end = Some(state.offsets.local_log_start.max(1));
            state.role.purged_end = state.role.purged_end.max(last.end);
        }
        // If the log is being moved to another directory, the move must start over, because the future replica has batches of the
        // old segments.
        state.cleaning.restarts += 1;
        state.cleaning.livelock.reset();
        state.cleaning.replacements.append(segments);
        self.request_checkpoint(&mut state);
        true
    }

    /// Rolls the active segment if it is damaged, has deleted records, or is so old that the cleaner must get its records. A flush
    /// calls this after its writes.
    pub(super) fn roll_for_cleaner(&self, written: &mut Lazy<Unsynced>) -> Result<(), FlushError> {
        let state = self.state.lock();
        let is_due = is_cleanable(&state) && is_roll_due(&state, self.volume.env.wall_ms());
        let has_deleted = self.is_roll_for_trim_due(&state);
        if !is_due && !has_deleted && (state.deleted || !self.is_last_damaged(&state)) {
            return Ok(());
        }
        let base_offset = state.offsets.flushed_end;
        let now_ms = self.volume.env.wall_ms();
        drop(state);
        self.roll(base_offset, now_ms, written)?;
        if has_deleted && self.state.lock().has_expired() {
            self.note_expired();
        }
        // Create the file now, because no write may follow. Its name preserves the log end offset if the folder is later read
        // without a checkpoint.
        let path = self.log_path(base_offset);
        self.volume.handles.fresh(&path)?;
        written.note_file(&path);
        Ok(())
    }

    /// Whether the results of a round can still be used.
    pub(crate) fn is_round_valid(&self, number: u64) -> bool {
        let state = self.state.lock();
        let is_free = state.cleaning.holds == 0 && !state.role.copying.is_copy;
        !state.deleted && state.cleaning.round == number && is_free
    }

    /// Reports a finished round that began at `first_dirty` to the livelock detector. The next round must begin at a higher offset.
    pub(crate) fn note_round(&self, first_dirty: i64) {
        let task = || format!("the cleaner of {}", self.id);
        // Ignore whether the livelock detector allows another iteration, because this round is over in either case.
        let _may_continue = self.state.lock().cleaning.livelock.note(self.env(), first_dirty, task);
    }

    /// Whether the cleaner may write `bytes`, after subtracting the disk space that is kept for the node and its clients.
    pub(crate) fn has_room_to_clean(&self, bytes: u64) -> bool {
        let volume = &self.volume;
        let wal = &self.volume.wal;
        let unflushed = wal.next_lsn().saturating_sub(wal.flushed());
        let needs = Needs { unflushed, wal_bytes: wal.file_bytes() };
        has_room_to_clean(volume.env.disk(), &volume.options, needs, bytes)
    }

    /// Whether files that the cleaner has replaced may still take disk space.
    pub(crate) fn awaits_swaps(&self) -> bool {
        self.has_swaps() || self.volume.freeing.is_busy()
    }

    fn has_swaps(&self) -> bool {
        let state = self.state.lock();
        !state.cleaning.replacements.is_empty() || state.segments.list.iter().any(|one| one.is_swap)
    }

    /// The newest batch of each producer that the log knows.
    pub(crate) fn last_batches(&self) -> BTreeMap<i64, LastBatch> {
        let producers = self.copy_producers();
        let last = producers.iter().map(|(id, producer)| {
            let last_offset = producer.batches.last().map(|batch| batch.last_offset);
            (id, LastBatch { last_offset, epoch: producer.epoch })
        });
        last.collect_map()
    }

    /// Queues a cleaned segment, whose files are synced, for the next checkpoint. Returns false if the round was cancelled.
    pub(crate) fn take_cleaned(&self, number: u64, replacement: Replacement) -> bool {
        let mut state = self.state.lock();
        if state.deleted || state.cleaning.round != number {
            return false;
        }
        state.cleaning.replacements.push(replacement);
        state.cleaning.cleaned_at = Some(self.volume.env.now());
        self.request_checkpoint(&mut state);
        true
    }

    /// Cancels the round and drops its results if `cleanup.policy` no longer includes `compact` (KAFKA-12840).
    pub(super) fn stop_unwanted_cleaning(&self, state: &mut LogState) {
        if !state.config.cleanup_policy.compact && state.cleaning.is_busy() {
            state.cancel_cleaning();
            self.request_checkpoint(state);
        }
    }

    /// The offset up to which the cleaner has compacted this replica, and the milliseconds since its last work on it. `None` if it has
    /// done none since the node's start.
    pub fn last_cleaning(&self) -> Option<(i64, i64)> {
        let state = self.state.lock();
        let age = self.volume.env.now().since(state.cleaning.cleaned_at?);
        Some((state.cleaning.cleaned_end, i64::try_from(age.as_millis()).ok()?))
    }

    /// Ends a round, whether it has succeeded or not.
    pub(crate) fn end_round(&self) {
        self.state.lock().cleaning.is_running = false;
    }

    pub(crate) fn env(&self) -> &E {
        &self.volume.env
    }

    /// Returns a guard that keeps the data directory from being closed. Returns `None` if it is already closed.
    pub(crate) fn keep_open(&self) -> Option<impl Drop + '_> {
        let is_closed = self.volume.cleaner.is_closed.read();
        (!*is_closed).then_some(is_closed)
    }

    /// Tells the cleaner to look at this log.
    pub(super) fn note_changed(&self, state: &LogState) {
        if state.config.cleanup_policy.compact {
            self.volume.cleaner.changed.lock().insert(self.number);
        }
    }

    /// Opens a segment that is not the last one.
    pub(crate) fn open_sealed(&self, base_offset: i64) -> Result<OpenOf<E>, DiskError> {
        self.volume.handles.existing(&self.log_path(base_offset))
    }

    /// Whether a segment has a file with aborted transactions.
    pub(crate) fn has_txn_index(&self, base_offset: i64) -> Result<bool, DiskError> {
        let path = self.folder().join(name(base_offset, SegmentFileKind::TxnIndex));
        self.volume.env.disk().try_exists(&path).map_err(DiskError::at("look at", &path))
    }

    /// The path of a file that the cleaner writes.
    pub(crate) fn cleaned_path(&self, base_offset: i64, kind: SegmentFileKind) -> PathBuf {
        self.folder().join(staged(base_offset, kind, FileStage::Cleaned))
    }

    /// Removes the files of a segment that the cleaner has not finished.
    pub(crate) fn remove_unfinished(&self, base_offset: i64) {
        // A new log may already use the folder of a deleted one, with the same file names. Leave those files alone.
        if self.state.lock().deleted {
            return;
        }
        for kind in CLEANED_KINDS {
            // If this fails, the next start removes them.
            let _ = self.volume.freeing.remove_file(&self.cleaned_path(base_offset, kind));
        }
    }

    /// Notes that retention is waiting for the cleaner. The flusher removes the log's expired segments as soon as the cleaner has
    /// finished.
    pub(super) fn note_expired(&self) {
        self.volume.cleaner.expired.lock().insert(self.number);
    }

    pub(super) fn request_checkpoint(&self, state: &mut LogState) {
        self.mark_dirty(state);
        self.volume.request_checkpoint();
    }

    /// Drops the results of a round if one of its `.swap` files is missing or has another size. This runs before the old segments,
    /// which would then be the only copy, are removed. An operator who is short of space may mistake such a file for garbage.
    pub(super) fn check_replacements(&self) -> Result<(), DiskError> {
        let listed: Vec<SegmentRecord> = {
            let state = self.state.lock();
            let is_listed = |one: &&Replacement| {
                matches!(one.stage, ReplacementStage::Listed(_)) && !state.deleted
            };
            state.cleaning.replacements.iter().filter(is_listed).map(|one| one.new).collect()
        };
        for SegmentRecord { base_offset, size, .. } in listed {
            let path =
                self.folder().join(staged(base_offset, SegmentFileKind::Log, FileStage::Swap));
            let is_whole = match self.volume.env.disk().metadata(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => false,
                found => found.map_err(DiskError::at("look at", &path))?.len == size,
            };
            if !is_whole {
                self.state.lock().cancel_cleaning();
                tracing::warn!(path = %path.display(), "a file of the cleaner was removed or changed; the log keeps its segments");
                break;
            }
        }
        Ok(())
    }

    /// Switches the log to the cleaned segments that a durable checkpoint lists. A flush calls this before it removes files.
    pub(super) fn use_replacements(&self, state: &mut LogState) {
        let count = &self.volume.checkpoints;
        let begun = count.begun.load(Ordering::Acquire);
        let done = count.done.load(Ordering::Acquire);
        if state.use_replacements(begun, done) {
            let offsets = state.offsets.local_log_start..state.cleaning.cleaned_end;
            // A repair also replaces segments, even in logs that are not compacted. Do not report that as a compaction.
            if state.config.cleanup_policy.compact || !offsets.is_empty() {
                self.note_removed(offsets, crate::repair::removal_log::RemovalReason::Compacted);
            }
            self.note_changed(state);
        }
        let Some(cleaning) = state.cleaning.existing() else { return };
        for files in &mut cleaning.dropped {
            files.until.get_or_insert(begun + 1);
        }
        if !cleaning.replacements.is_empty() || !cleaning.dropped.is_empty() {
            self.request_checkpoint(state);
        }
    }

    /// Gives the files of cleaned segments their final names. The old files are removed already. Also removes the files
    /// of dropped results.
    pub(super) fn finish_swaps(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let done = self.volume.checkpoints.done.load(Ordering::Acquire);
        let (swapped, dropped) = {
            let mut state = self.state.lock();
            // A log that was never cleaned has no such files.
            if state.cleaning.existing().is_none() {
                return Ok(());
            }
            let swapped = state.segments.list.iter().filter(|one| one.is_swap);
            let swapped: Vec<i64> = swapped.map(|one| one.base_offset).collect();
            let is_due = |files: &&DroppedFiles| files.until.is_some_and(|until| until <= done);
            let dropped = state.cleaning.dropped.iter().filter(is_due);
            (swapped, dropped.map(|files| files.base_offset).collect::<Vec<_>>())
        };
        if swapped.is_empty() && dropped.is_empty() {
            return Ok(());
        }
        for base_offset in swapped {
            self.rename_files(base_offset, FileStage::Swap, FileStage::Live)?;
            let mut state = self.state.lock();
            let renamed = state.segments.list.iter_mut().find(|one| one.base_offset == base_offset);
            renamed.into_iter().for_each(|one| one.is_swap = false);
        }
        for base_offset in &dropped {
            for stage in [FileStage::Cleaned, FileStage::Swap] {
                self.remove_staged(*base_offset, stage)?;
            }
        }
        if !dropped.is_empty() {
            let mut state = self.state.lock();
            state.cleaning.dropped.drain(..dropped.len());
            // The round's results were dropped, so the cleaner must check the log again.
            self.note_changed(&state);
        }
        written.note_folder(&self.folder());
        Ok(())
    }

    /// Renames finished segments from `.cleaned` to `.swap`, so that the checkpoint can list them. Only the flush of a checkpoint
    /// calls this.
    pub(super) fn name_replacements(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let new: Vec<i64> = {
            let state = self.state.lock();
            let is_new = |one: &&Replacement| one.stage == ReplacementStage::Written;
            let new = state.cleaning.replacements.iter().filter(is_new);
            new.map(|one| one.new.base_offset).collect()
        };
        for base_offset in new {
            self.rename_files(base_offset, FileStage::Cleaned, FileStage::Swap)?;
            written.note_folder(&self.folder());
            let mut state = self.state.lock();
            // Look the replacement up again, because the round's results may have been dropped while its files were renamed.
            let named = state.cleaning.existing().into_iter().flat_map(|one| &mut one.replacements);
            named
                .filter(|one| one.new.base_offset == base_offset)
                .for_each(|one| one.stage = ReplacementStage::Named);
        }
        Ok(())
    }

    /// Renames the files of a segment. Some of them may have the new name already.
    pub(super) fn rename_files(
        &self,
        base_offset: i64,
        from: FileStage,
        to: FileStage,
    ) -> Result<(), DiskError> {
        let path = |kind, stage| match stage {
            FileStage::Live => self.folder().join(name(base_offset, kind)),
            stage => self.folder().join(staged(base_offset, kind, stage)),
        };
        for kind in CLEANED_KINDS {
            let from = path(kind, from);
            let to = path(kind, to);
            match self.volume.env.disk().rename(&from, &to) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(DiskError::at("rename", &from)(error));
                }
                _ => {}
            }
            self.volume.handles.forget(&from);
        }
        Ok(())
    }

    fn remove_staged(&self, base_offset: i64, stage: FileStage) -> Result<(), DiskError> {
        for kind in CLEANED_KINDS {
            let path = self.folder().join(staged(base_offset, kind, stage));
            self.volume.handles.forget(&path);
            self.volume.freeing.remove_file(&path)?;
        }
        Ok(())
    }
}

fn is_cleanable(state: &LogState) -> bool {
    let is_here = !state.deleted && state.is_configured && state.file_work.has_folder;
    let is_free = state.cleaning.holds == 0 && !state.role.copying.is_copy;
    is_here && is_free && state.config.cleanup_policy.compact
}

fn is_roll_due(state: &LogState, now_ms: i64) -> bool {
    let due_ms = state.segments.list.last().and_then(|active| roll_due_ms(active, &state.config));
    due_ms.is_some_and(|due_ms| due_ms <= now_ms)
}

fn facts(state: &LogState) -> LogFacts<'_> {
    LogFacts {
        segments: &state.segments.list,
        local_log_start: state.offsets.local_log_start,
        last_stable: if planted(Plant::CleanedAboveStable) {
            i64::MAX
        } else {
            state.reported_offsets().last_stable
        },
        cleaned_end: state.cleaning.cleaned_end,
    }
}
