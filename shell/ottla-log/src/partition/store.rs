//! Writes the records of one partition straight to its segments, for the write-ahead log's writer. The log then only
//! refers to them.
//!
//! Everything below the log end is written, whoever staged it, so that a reference covers all earlier records too.

use std::sync::atomic::Ordering;

use ottla_env::Env;
use ottla_plant::{Plant, planted};

use super::flush::piece_end;
use super::{FlushError, LogState, PartitionLog};
use crate::error::DiskError;
use crate::options::FlushMode;
use crate::unsynced::SyncWork;
use crate::wal::StoreAnswer;

/// A store writes at most this many times its own bytes of earlier records, or [`BACKLOG_BYTES`].
const BACKLOG_FACTOR: u64 = 8;
const BACKLOG_BYTES: u64 = 1 << 20;

impl<E: Env> PartitionLog<E> {
    pub(super) fn store_batches(&self) -> Result<StoreAnswer, DiskError> {
        // The metadata quorum syncs the log, also if others do not wait for that.
        if self.volume.options.flush == FlushMode::None && self.id.topic.starts_with("__") {
            return Ok(StoreAnswer::Refused);
        }
        // The flusher, a truncation or retention may hold the files for long. All other partitions would wait too.
        let Some(mut written) = self.files.try_lock() else { return Ok(StoreAnswer::Refused) };
        let wal = &self.volume.wal;
        let (end, removed, may_have_strays) = {
            let state = self.state.lock();
            let is_cut =
                state.wal.cut_lsn > wal.checkpointed_lsn() && !planted(Plant::CutForgotten);
            // Only the flusher makes folders, because it also moves away old ones with the same name.
            let can_store = !state.deleted && !is_cut && state.file_work.has_folder;
            if !state.file_work.has_folder && self.volume.options.flush == FlushMode::Wal {
                // Until then these records are written twice, the second time in a burst that delays acknowledgements.
                self.volume.awaits_flush.store(true, Ordering::Release);
                wal.flush_wanted.notify_one();
            }
            if !can_store || state.file_work.barrier_lsn > wal.stable() {
                return Ok(StoreAnswer::Refused);
            }
            if self.volume.options.flush == FlushMode::Wal
                && (has_large_backlog(&state) || begins_epoch(&state))
            {
                return Ok(StoreAnswer::Refused);
            }
            let work = &state.file_work;
            (state.offsets.log_end, work.removed.to_vec(), work.may_have_strays)
        };
        self.remove_segment_files(&removed, &mut written)?;
        if may_have_strays {
            self.remove_strays(&mut written)?;
        }
        match self.write_batches(end, &mut written) {
            Ok(_) => {}
            Err(FlushError::NotDurable(_)) => return Ok(StoreAnswer::Refused),
            Err(FlushError::Disk(error)) => return Err(error),
        }
        let state = self.state.lock();
        // A deletion drops the records from memory at any time.
        if state.deleted || state.offsets.flushed_end < end {
            return Ok(StoreAnswer::Refused);
        }
        Ok(StoreAnswer::Stored { stored_lsn: state.wal.stored_lsn })
    }

    /// Files and folders that a sync must cover. `None` if there are none.
    pub(crate) fn unsynced(&self) -> Option<SyncWork> {
        let written = self.files.lock();
        // Later writes must be noted once more.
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

/// Whether a store would mostly write records that are durable already. All appends would wait for that, so these records
/// are left to the flusher. A stream of large runs begins its stores after the flusher's next pass.
fn has_large_backlog(state: &LogState) -> bool {
    let offsets = state.offsets;
    if offsets.flushed_end >= offsets.durable_end {
        return false;
    }
    let own: usize = state.tail.from(offsets.durable_end).map(|batch| batch.len()).sum();
    piece_end(state, (BACKLOG_FACTOR * own as u64).max(BACKLOG_BYTES)) < offsets.durable_end
}

/// Whether the first batch of an epoch has yet to become durable. That batch goes to the write-ahead log, because no checksum
/// covers the epoch in a segment, and a start must not learn it from there. The role does not matter: a leader may have staged
/// the batch as a follower, or as the copy of a move.
fn begins_epoch(state: &LogState) -> bool {
    let latest = state.derived.epochs.latest();
    latest.is_some_and(|latest| latest.start_offset >= state.offsets.durable_end)
}
