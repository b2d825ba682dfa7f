//! Replays entries of the write-ahead log into one partition during recovery. The state changes are the same as in a live log, but
//! nothing is written to the write-ahead log. Entries that the checkpoint covers are skipped, so replay may be repeated.

use ottla_env::Env;
use ottla_format::wal::entry::TIERED;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::batches;

use super::{LogState, RecoveringLog};
use crate::error::DiskError;
use crate::partition::TieredPrefix;
use crate::partition::moving::replay_producers;
use crate::partition::scan::TruncationKind;
use crate::producers::end_marker;
use crate::repair::damage::MarkedRange;
use crate::write::checkpoint::CopyState;
use crate::write::tail::BatchLocation;
use crate::write::wal::{EntryKind, WalEntry};

/// Why an entry cannot be replayed.
#[derive(Debug)]
pub(crate) enum EntryError {
    /// It contradicts the log. Its checksum is valid, so a bug wrote it.
    Contradiction(String),
    /// A segment that the entry refers to cannot be read.
    Disk(DiskError),
}

impl<E: Env> RecoveringLog<E> {
    /// Applies one entry of this partition. Returns the number of bytes that it added to memory.
    pub(crate) fn replay(&self, entry: &WalEntry) -> Result<usize, EntryError> {
        if self.is_covered(entry.lsn) {
            return Ok(0);
        }
        let offset = entry.head.offset;
        match entry.head.kind {
            EntryKind::Append => self.replay_append(entry)?,
            EntryKind::Truncate => {
                self.replay_truncation(offset, entry.head.extra).map_err(EntryError::Disk)?
            }
            EntryKind::LogStart if planted(Plant::TrimForgotten) => {}
            EntryKind::Delete if planted(Plant::DeletedTopicReturns) => {}
            EntryKind::LogStart => {
                if entry.head.extra != TIERED {
                    self.state.lock().raise_tier_start(offset);
                }
                self.replay_start(offset);
            }
            EntryKind::Tier => self.state.lock().attach(&self.front_in(entry)?),
            EntryKind::Restart => {
                let front =
                    (entry.head.extra == TIERED).then(|| self.front_in(entry)).transpose()?;
                let mut state = self.state.lock();
                let removed = state.restart_after_tier(offset, front);
                self.mark_kept(Vec::new(), 0..0);
                self.remove_segments(&mut state, removed, 0);
                self.mark_dirty(&mut state);
            }
            EntryKind::Epoch => {
                let epoch = i32::try_from(entry.head.extra).map_err(|_| {
                    EntryError::Contradiction("a leader epoch has more than 32 bits".to_owned())
                })?;
                self.state.lock().derived.epochs.assign(epoch, offset);
            }
            EntryKind::Commit => {
                let replicated = entry.head.extra == 1;
                let _told_nobody = self.state.lock().note_commit(offset, replicated);
            }
            EntryKind::Delete => self.forget(),
            EntryKind::Stored => {
                let what = format!("{}: an entry refers to records in its segments", self.id);
                return Err(EntryError::Contradiction(what));
            }
            EntryKind::Create | EntryKind::Move => {
                let mut state = self.state.lock();
                state.role.copying = CopyState::from_entry(offset, entry.head.extra);
                replay_producers(&mut state, entry)
                    .map_err(|error| EntryError::Contradiction(format!("{}: {error}", self.id)))?;
            }
        }
        self.state.lock().wal.applied_lsn = entry.lsn;
        Ok(entry.payload.len())
    }

    /// Finishes the replay. Drops the leader epochs that begin after the log end offset: with `flush=none`, a power cut may keep
    /// their entries and lose the records before them. A follower would then reject those records when it refetches them.
    pub(crate) fn end_replay(&self) {
        let mut state = self.state.lock();
        let after_end = state.offsets.log_end.saturating_add(1);
        state.derived.epochs.truncate_from_end(after_end);
        state.role.purged_end = state.offsets.log_end;
        // A power cut may also keep the entry of a deletion and lose the deleted records, which leaves the log start offset too
        // high.
        state.tier_start = state.tier_start.map(|start| start.min(state.offsets.local_log_start));
        let is_found = |mark: &&MarkedRange| {
            mark.bytes > 0 && mark.offsets.end > state.offsets.local_log_start
        };
        let marks = self.volume.damage.of(self.number);
        marks.iter().filter(is_found).for_each(|mark| self.report_mark(mark));
    }

    fn front_in(&self, entry: &WalEntry) -> Result<TieredPrefix, EntryError> {
        let malformed = || format!("{}: its start in the tier is malformed", self.id);
        TieredPrefix::decode(entry.payload.clone())
            .ok_or_else(|| EntryError::Contradiction(malformed()))
    }

    /// Raises the local log start offset, at most to the log end offset.
    pub(crate) fn replay_start(&self, offset: i64) {
        let mut state = self.state.lock();
        let offset = offset.min(state.offsets.log_end);
        let removed = state.raise_local_log_start(offset);
        self.expire_segments(&mut state, &removed, 0);
        // A flush before the crash may have written files that the checkpoint does not know.
        self.mark_dirty(&mut state);
    }

    /// Whether the log already has the entry that ends at position `lsn`.
    pub(crate) fn is_covered(&self, lsn: u64) -> bool {
        lsn <= self.state.lock().wal.applied_lsn && !planted(Plant::ReplayedTwice)
    }

    /// Records that the log has all entries up to position `lsn`.
    pub(crate) fn note_applied(&self, lsn: u64) {
        self.state.lock().wal.applied_lsn = lsn;
    }

    fn replay_truncation(&self, offset: i64, reached: i64) -> Result<(), DiskError> {
        let _files = self.files.lock();
        if offset < self.state.lock().offsets.log_end {
            let prefix = self.read_prefix(offset, TruncationKind::Replayed { reached })?;
            // Do not log the damage marks yet. A later entry may explain the unexpected bytes, so only marks that remain after the
            // replay are real damage.
            self.truncate_state(&mut self.state.lock(), prefix, 0);
            self.mark_dirty(&mut self.state.lock());
        } else {
            self.state.lock().derived.epochs.truncate_from_end(offset);
        }
        Ok(())
    }

    fn replay_append(&self, entry: &WalEntry) -> Result<(), EntryError> {
        let mut state = self.state.lock();
        for batch in batches(&entry.payload) {
            let (header, bytes) = batch
                .map_err(|error| EntryError::Contradiction(format!("{}: {error}", self.id)))?;
            if header.base_offset < state.offsets.log_end {
                let base = header.base_offset;
                let end = state.offsets.log_end;
                let what = format!("{}: offset {base} is below the log end {end}", self.id);
                return Err(EntryError::Contradiction(what));
            }
            let marker = end_marker(&header, &bytes)
                .map_err(|error| EntryError::Contradiction(format!("{}: {error}", self.id)))?;
            state.apply(&header, marker, BatchLocation::replayed(bytes));
        }
        let end = state.offsets.log_end;
        state.offsets.durable_end = end;
        if !state.role.replicated {
            state.raise_high_watermark(end);
        }
        self.mark_dirty(&mut state);
        Ok(())
    }

    /// Applies a deletion.
    fn forget(&self) {
        let mut state: parking_lot::MutexGuard<'_, LogState> = self.state.lock();
        state.deleted = true;
        state.tail.clear();
        self.volume.deleted_folders.lock().push(self.deleted_folder(0));
    }
}
