//! Rolls a log whose active segment has only deleted records, as after `ottla topic empty`. Otherwise their bytes would stay on the
//! disk until all records that are appended to that segment later have expired too.

use std::sync::atomic::Ordering;

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::{FlushError, Lazy, LogState, PartitionLog};
use crate::disk::unsynced::Unsynced;

impl<E: Env> PartitionLog<E> {
    /// Has the flusher roll the log at once, if it is emptied.
    pub(super) fn request_roll_if_emptied(&self, state: &mut LogState) {
        if self.emptied_end(state).is_some() {
            self.mark_dirty(state);
            self.volume.awaits_flush.store(true, Ordering::Release);
            self.volume.wal.flush_wanted.notify_one();
        }
    }

    /// Writes the deleted records that are still in memory, because segments have no holes, and then rolls. A flush calls this before
    /// it writes the batches below `end`. Returns the number of bytes that it has written.
    pub(super) fn roll_if_emptied(
        &self,
        end: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<u64, FlushError> {
        let Some(start) = self.emptied_end(&self.state.lock()) else { return Ok(0) };
        let bytes = self.write_batches(start.min(end), written)?;
        let state = self.state.lock();
        if state.offsets.flushed_end == start && self.emptied_end(&state).is_some() {
            drop(state);
            self.roll_at_end(written)?;
            self.note_expired();
        }
        Ok(bytes)
    }

    /// The local log start offset, if the active segment has records below it, or is about to get some, and has none above it.
    pub(super) fn emptied_end(&self, state: &LogState) -> Option<i64> {
        let start = state.offsets.local_log_start;
        let flushed_end = state.offsets.flushed_end;
        let has_bytes = state.segments.list.last().is_some_and(|active| active.size > 0);
        let has_deleted = flushed_end == start && has_bytes
            || flushed_end < start && state.tail.from(flushed_end).next().is_some();
        // Snapshots trim the metadata log, and a future replica follows its original.
        let is_own = self.id.topic_id != Uuid::ONE && !state.role.copying.is_copy;
        (has_deleted && is_own && state.is_configured && !state.deleted).then_some(start)
    }
}
