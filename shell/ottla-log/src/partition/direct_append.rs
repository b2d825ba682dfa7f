//! Direct appends: the WAL writer writes the records of one partition straight to its segments. The write-ahead log then only gets
//! a reference, so large appends are written once instead of twice (ADR 15).
//!
//! All records below the log end offset are written, including those of earlier small appends. So one reference also covers all
//! earlier records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::Env;
use ottla_plant::{Plant, planted};

use super::flush::piece_end;
use super::{FlushError, LogState, PartitionLog};
use crate::disk::unsynced::{SyncWork, Unsynced};
use crate::error::DiskError;
use crate::lazy::Lazy;
use crate::options::FlushMode;
use crate::write::wal::DirectAppendResult;

/// A direct append must also write the partition's earlier records that are only in memory. It is refused if their size exceeds
/// both [`BACKLOG_BYTES`] and this multiple of the append's own size.
const BACKLOG_FACTOR: u64 = 8;
const BACKLOG_BYTES: u64 = 1 << 20;
/// With `flush=none`, a new log gets its folder early once it has about this many bytes. Logs with few records need none yet.
const EARLY_FLUSH_BYTES: u64 = 64 << 10;
/// About the time of a step on a disk at its limit.
const SCARCE_LOCK_WAIT: Duration = Duration::from_millis(20);

impl<E: Env> PartitionLog<E> {
    pub(super) fn append_batches_directly(&self) -> Result<DirectAppendResult, DiskError> {
        // No direct appends for internal topics with `flush=none`. The metadata quorum still syncs the write-ahead log, so its
        // records must be in there.
        if self.volume.options.flush == FlushMode::None && self.id.topic.starts_with("__") {
            return Ok(DirectAppendResult::Refused);
        }
        // Do not wait for the lock. The flusher, a truncation or retention may hold it for long, and all other partitions would
        // wait too. But on a disk at its limit, each refusal gives the flusher more to write, which causes the next refusal.
        let mut files = self.files.try_lock();
        if files.is_none() && self.volume.wal.is_bandwidth_scarce() {
            files = self.files.try_lock_for(SCARCE_LOCK_WAIT);
        }
        let Some(mut written) = files else {
            return Ok(DirectAppendResult::Refused);
        };
        let is_durable = self.volume.options.flush == FlushMode::Wal;
        let end = {
            let state = self.state.lock();
            if !state.file_work.has_folder && (is_durable || has_large_write(&state)) {
                // Ask for a flush now. Until the folder exists, these records are written twice, the second time in a burst that
                // delays acknowledgements.
                self.volume.awaits_flush.store(true, Ordering::Release);
                self.volume.wal.flush_wanted.notify_one();
            }
            if is_durable && (has_large_backlog(&state) || begins_epoch(&state)) {
                return Ok(DirectAppendResult::Refused);
            }
            state.offsets.log_end
        };
        self.write_outside_pass(end, &mut written)
    }

    /// Sees to it that the records that are durable are in segments too, while the flusher cannot begin a pass. Returns false if
    /// that takes work which only a pass may do.
    pub(crate) fn write_durable_batches(&self) -> Result<bool, DiskError> {
        let offsets = self.state.lock().offsets;
        if offsets.flushed_end >= offsets.durable_end {
            return Ok(true);
        }
        match self.write_outside_pass(offsets.durable_end, &mut self.files.lock()) {
            // The partition was deleted, which has dropped its records from memory.
            _ if self.state.lock().deleted => Ok(true),
            written => Ok(written? != DirectAppendResult::Refused),
        }
    }

    /// Writes the batches below `end` to segments. This may run at any moment of a checkpoint, so it refuses a log that needs more
    /// than new bytes at its end.
    fn write_outside_pass(
        &self,
        end: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<DirectAppendResult, DiskError> {
        let wal = &self.volume.wal;
        let (removed, may_have_strays) = {
            let state = self.state.lock();
            let is_cut =
                state.wal.truncation_lsn > wal.checkpointed_lsn() && !planted(Plant::CutForgotten);
            // Only a pass creates folders, because it also moves away old folders with the same name.
            let can_append = !state.deleted && !is_cut && state.file_work.has_folder;
            if !can_append || state.file_work.barrier_lsn > wal.stable() {
                return Ok(DirectAppendResult::Refused);
            }
            (state.file_work.removed.to_vec(), state.file_work.may_have_strays)
        };
        self.remove_segment_files(&removed, written)?;
        if may_have_strays {
            self.remove_strays(written)?;
        }
        match self.write_batches(end, written) {
            Ok(_) => {}
            Err(FlushError::NotDurable(_)) => return Ok(DirectAppendResult::Refused),
            Err(FlushError::Disk(error)) => return Err(error),
        }
        let state = self.state.lock();
        // The partition may have been deleted during the write, which drops its records from memory.
        if state.deleted || state.offsets.flushed_end < end {
            return Ok(DirectAppendResult::Refused);
        }
        Ok(DirectAppendResult::Written { direct_append_lsn: state.wal.direct_append_lsn })
    }

    /// Files and folders that a sync must cover. `None` if there are none.
    pub(crate) fn unsynced(&self) -> Option<SyncWork> {
        let written = self.files.lock();
        // Forget the cached file, so that the next write adds it to the unsynced files again.
        *self.recent.lock() = None;
        (!written.is_empty()).then(|| written.work())
    }

    /// Notes that a sync has covered `work`.
    pub(crate) fn note_synced(&self, work: &SyncWork) {
        let mut written = self.files.lock();
        if let Some(unsynced) = written.existing() {
            unsynced.synced(work);
        }
    }
}

/// Whether the records that are only in memory are enough to be worth an early flush.
fn has_large_write(state: &LogState) -> bool {
    piece_end(state, EARLY_FLUSH_BYTES) < i64::MAX
}

/// Whether a direct append would mostly write records that are already durable in the write-ahead log. All appends would wait for
/// that, so these records are left to the flusher. Direct appends then begin after the flusher's next pass.
fn has_large_backlog(state: &LogState) -> bool {
    let offsets = state.offsets;
    if offsets.flushed_end >= offsets.durable_end {
        return false;
    }
    let own: usize = state.tail.from(offsets.durable_end).map(|batch| batch.len()).sum();
    piece_end(state, (BACKLOG_FACTOR * own as u64).max(BACKLOG_BYTES)) < offsets.durable_end
}

/// Whether the first batch of the latest leader epoch is not durable yet.
///
/// That batch must go to the write-ahead log. No checksum covers the epoch field in a segment, so recovery must not learn a new
/// epoch from there. This holds in every role, because a leader may have staged the batch while it was a follower or a future
/// replica.
fn begins_epoch(state: &LogState) -> bool {
    let latest = state.derived.epochs.latest();
    latest.is_some_and(|latest| latest.start_offset >= state.offsets.durable_end)
}

#[cfg(test)]
mod tests;
