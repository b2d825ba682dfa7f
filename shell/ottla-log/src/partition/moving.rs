//! Moves a replica to another data directory of the node (KIP-113). A *copy* there (Kafka's future replica) first fetches the whole
//! log. Then the log is frozen, and the copy replaces it.
//!
//! One entry in the write-ahead log of the copy's directory makes the copy the replica. Later appends to the copy come after this
//! entry. If a crash undoes the move, it also undoes these appends, so none of them was acknowledged. The old log is deleted once
//! the entry is durable. After a crash between the two steps, recovery finds both logs, and [`CopyState`] says which one is newer.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::records::batches;

use super::role::AppendSource;
use super::{LogState, PartitionLog};
use crate::error::Corruption;
use crate::fault::{LogError, ReadError};
use crate::options::ReadOptions;
use crate::producers::Producers;
use crate::write::checkpoint::CopyState;
use crate::write::wal::{EntryHead, EntryKind, EntryPayload, StageError, Urgency, WalEntry};

/// Role of a log before [`PartitionLog::freeze`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FormerRole(AppendSource);

impl<E: Env> PartitionLog<E> {
    /// Whether this log is a copy that has not replaced the replica yet.
    pub fn is_copy(&self) -> bool {
        self.state.lock().role.copying.is_copy
    }

    pub(crate) fn copying(&self) -> CopyState {
        self.state.lock().role.copying
    }

    /// Rejects appends and truncations from here on, until [`PartitionLog::unfreeze`] or until the log gets a new role.
    /// Returns the former role.
    pub fn freeze(&self) -> FormerRole {
        let mut state = self.state.lock();
        FormerRole(std::mem::replace(&mut state.role.source, AppendSource::Frozen))
    }

    /// Whether the log is frozen.
    pub fn is_frozen(&self) -> bool {
        self.state.lock().role.source == AppendSource::Frozen
    }

    /// Gives the log its former role back, because the move failed. Does nothing if the log got a new role meanwhile.
    pub fn unfreeze(&self, before: FormerRole) {
        let mut state = self.state.lock();
        if state.role.source == AppendSource::Frozen {
            state.role.source = before.0;
        }
    }

    /// Compares about `max_bytes` of a copy with its original, from the offset `from` on. Returns the offset at which to continue,
    /// or `None` at the end. If they differ, the copy is truncated there. Its removed records are set aside, because either log may
    /// be the correct one. Blocks.
    ///
    /// # Errors
    /// If a read or the truncation fails. The call may be repeated.
    pub fn truncate_to_common_prefix(
        self: &Arc<Self>,
        original: &Arc<PartitionLog<E>>,
        from: i64,
        max_bytes: usize,
    ) -> Result<Option<i64>, LogError> {
        let theirs = original.offsets();
        let from = from
            .max(theirs.local_log_start_offset.get())
            .max(self.offsets().local_log_start_offset.get());
        if from >= self.offsets().log_end {
            return Ok(None);
        }
        let read = |log: &Arc<PartitionLog<E>>, max_bytes| {
            let upper = log.offsets().log_end;
            match log.read_blocking(
                from.min(upper),
                &ReadOptions { max_bytes, min_one_batch: true, upper },
            ) {
                Err(ReadError::Corrupt { .. }) => Ok(None),
                read => read.map(|slices| Some(slices.into_bytes())).map_err(LogError::Read),
            }
        };
        let (own, other) = match (read(self, max_bytes)?, read(original, max_bytes)?) {
            (Some(own), Some(other)) => (own, other),
            // One of the logs is damaged here, so compare a single batch. If only the original is damaged, the future replica keeps
            // its batch, because the move may be rescuing the replica from a failing disk. That does not apply to a compacted log,
            // where the damaged batch may be a different, later one.
            _ => {
                let own = read(self, 1)?.unwrap_or_default();
                let same = if original.may_have_holes() { Bytes::new() } else { own.clone() };
                (own, read(original, 1)?.unwrap_or(same))
            }
        };
        let pairs = batches(&own).map_while(Result::ok).zip(batches(&other).map_while(Result::ok));
        match pairs.take_while(|(own, other)| own.1 == other.1).last() {
            Some(((header, _), _)) => Ok(Some(header.next_offset())),
            None => self.truncate_with_copy(from).map(|_| None),
        }
    }

    /// Whether a cleaner, here or on the leader, may have removed records of this log.
    fn may_have_holes(&self) -> bool {
        let state = self.state.lock();
        state.cleaning.has_cleaned() || state.config.cleanup_policy.compact || !state.is_configured
    }

    /// Makes the copy the replica. Returns the position that must become durable before `original` is deleted.
    ///
    /// The copy gets the producers of its original, which also knows those whose batches were deleted or cleaned.
    ///
    /// # Errors
    /// If the directory is offline, or the copy was deleted because its move was cancelled.
    pub fn become_replica(self: &Arc<Self>, original: &PartitionLog<E>) -> Result<u64, LogError> {
        let (log_end, producers, doubts, start) = {
            let theirs = original.state.lock();
            let doubts = (theirs.role.presumed_commit, theirs.role.doubt);
            let start = (theirs.role.is_start_guessed, theirs.role.may_lead);
            (theirs.offsets.log_end, (*theirs.derived.producers).clone(), doubts, start)
        };
        let front = original.state.lock().front();
        let mut payload = log_end.to_be_bytes().to_vec();
        producers.encode(&mut payload);
        let mut state = self.state.lock();
        super::truncate::check_exists(&state)?;
        if let Some(front) = &front {
            self.stage_front(&mut state, front)?;
        }
        let copying = CopyState { is_copy: false, ..state.role.copying };
        let (offset, extra) = copying.to_entry();
        let head = EntryHead { kind: EntryKind::Move, number: self.number, offset, extra };
        let entry =
            EntryPayload::new(payload.len(), |room: &mut [u8]| room.copy_from_slice(&payload));
        let lsn = match self.stage(&mut state, &head, entry, Urgency::MustGo) {
            // The producer state is too large for one entry. Write the entry without it; the next checkpoint has it.
            Err(StageError::TooLarge) => {
                self.stage_control(&mut state, EntryKind::Move, offset, extra)?
            }
            placed => placed?.lsn,
        };
        state.role.copying = copying;
        (state.role.presumed_commit, state.role.doubt) = doubts;
        (state.role.is_start_guessed, state.role.may_lead) = start;
        take_producers(&mut state, log_end, producers);
        self.inherit_losses(original.volume.losses.of(&self.id), lsn);
        // The cleaner skips copies, so tell it that this log is a replica now.
        self.note_changed(&state);
        Ok(lsn)
    }
}

/// The log end offset at the time when a Move entry was written. `None` for other kinds of entries, and for a Move entry that
/// carries no producer state.
pub(crate) fn moved_at(entry: &WalEntry) -> Option<i64> {
    if entry.head.kind != EntryKind::Move {
        return None;
    }
    let bytes = entry.payload.first_chunk()?;
    Some(i64::from_be_bytes(*bytes))
}

/// Restores the producer state that a Move entry carries.
pub(super) fn replay_producers(state: &mut LogState, entry: &WalEntry) -> Result<(), Corruption> {
    let Some(log_end) = moved_at(entry) else { return Ok(()) };
    let producers = Producers::decode(&mut entry.payload.slice(size_of::<i64>()..))?;
    take_producers(state, log_end, producers);
    Ok(())
}

fn take_producers(state: &mut LogState, log_end: i64, mut producers: Producers) {
    if state.offsets.log_end == log_end {
        producers.on_high_watermark(state.offsets.high_watermark);
        state.derived.set_producers(producers);
    }
}
