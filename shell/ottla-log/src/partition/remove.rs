//! The only place that writes WAL entries which remove records. Each removal needs a [`RemovalReason`], and is logged and counted.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_format::wal::entry::TIERED;

use super::{LogState, PartitionLog, TieredPrefix};
use crate::repair::removal_log::RemovalReason;
use crate::volume::DeletedFolder;
use crate::write::checkpoint::encode_name;
use crate::write::wal::{EntryHead, EntryKind, EntryPayload, StageError, Urgency};

/// The records that a WAL entry removes.
#[derive(Debug, Clone, Copy)]
pub(super) enum RemovedPart<'a> {
    /// The records from the first offset on. The second number is the end of the batches that must remain; see
    /// `LogPrefix::reached`.
    From(i64, i64),
    /// The records below this offset.
    Below(i64),
    /// The local records below this offset. Tiered storage still has them.
    Local(i64),
    /// All local records. The log continues at this offset. The second value describes the records before it in tiered storage, if
    /// any.
    All(i64, Option<&'a TieredPrefix>),
}

impl<E: Env> PartitionLog<E> {
    /// Stages the WAL entry, and logs and counts the removal. The caller changes the state. Returns the entry's position.
    pub(super) fn stage_removal(
        self: &Arc<Self>,
        state: &mut LogState,
        part: RemovedPart<'_>,
        why: RemovalReason,
    ) -> Result<u64, StageError> {
        let start = state.offsets.local_log_start;
        let end = state.offsets.log_end;
        let log_start_offset = state.tier_start.unwrap_or(start).min(start);
        let (kind, offset, removed) = match part {
            RemovedPart::From(offset, _) => (EntryKind::Truncate, offset, offset..end),
            RemovedPart::Below(offset) => (EntryKind::LogStart, offset, log_start_offset..offset),
            RemovedPart::Local(offset) => (EntryKind::LogStart, offset, start..offset),
            RemovedPart::All(offset, _) => (EntryKind::Restart, offset, start..end),
        };
        let (extra, bytes) = match part {
            RemovedPart::From(_, reached) => (reached, Vec::new()),
            RemovedPart::Local(_) => (TIERED, Vec::new()),
            RemovedPart::All(_, Some(front)) => (TIERED, front.encode()),
            _ => (0, Vec::new()),
        };
        let head = EntryHead { kind, number: self.number, offset, extra };
        let payload =
            EntryPayload::new(bytes.len(), |room: &mut [u8]| room.copy_from_slice(&bytes));
        let lsn = self.stage(state, &head, payload, Urgency::MustGo)?.lsn;
        if !removed.is_empty() {
            self.note_removed(removed, why);
        }
        if kind != EntryKind::LogStart {
            self.volume.aside_logs.note_truncation((self.id.topic_id, self.id.partition));
        }
        if kind == EntryKind::Truncate && self.has_losses() {
            // The refetched records may have the same offsets and epochs, but be batched differently. A running move to another
            // directory would not notice that, so make it start over.
            state.cleaning.restarts += 1;
        }
        self.volume.losses.update(&self.id, lsn, |loss| match part {
            // Missing records below the offset are no longer a loss: they would be deleted by now anyway, or tiered storage has
            // them.
            RemovedPart::Below(offset) | RemovedPart::Local(offset) => loss.keep_from(offset),
            RemovedPart::From(offset, _) => offset > loss.offsets.start,
            RemovedPart::All(..) => false,
        });
        Ok(lsn)
    }

    /// Deletes the partition. Appends and reads fail from here on, and the flusher removes the folder. Returns the
    /// position that must become durable.
    pub(crate) fn delete(
        self: &Arc<Self>,
        why: RemovalReason,
    ) -> Result<u64, crate::fault::LogError> {
        let mut state = self.state.lock();
        super::truncate::check_exists(&state)?;
        let lsn = self.stage_end(&mut state)?;
        self.end(&mut state, lsn);
        self.note_removed(state.offsets.local_log_start..state.offsets.log_end, why);
        if state.file_work.has_folder || state.file_work.has_partial_folder {
            self.volume.deleted_folders.lock().push(self.deleted_folder(lsn));
        }
        Ok(lsn)
    }

    /// Ends a log whose folder was set aside. Returns the position of the Delete entry. Until that is durable, recovery needs the
    /// set-aside folder to know that the log has ended.
    pub(super) fn end_aside(self: &Arc<Self>) -> u64 {
        let mut state = self.state.lock();
        let lsn = self.stage_end(&mut state).ok();
        self.end(&mut state, lsn.unwrap_or(0));
        state.file_work.has_folder = false;
        // The log's half-made folder was not renamed, because the records went to a new one. Delete it.
        if state.file_work.has_partial_folder
            && let Some(lsn) = lsn
        {
            self.volume.deleted_folders.lock().push(self.deleted_folder(lsn));
        }
        lsn.unwrap_or(u64::MAX)
    }

    pub(super) fn deleted_folder(&self, lsn: u64) -> DeletedFolder {
        DeletedFolder { lsn, id: self.id.clone(), number: self.number }
    }

    pub(crate) fn note_removed(&self, offsets: Range<i64>, why: RemovalReason) {
        self.volume.note_removal(&self.id, offsets, why);
    }

    fn stage_end(self: &Arc<Self>, state: &mut LogState) -> Result<u64, StageError> {
        let head = EntryHead { kind: EntryKind::Delete, number: self.number, offset: 0, extra: 0 };
        // The entry has the partition's name, because a checkpoint may drop the partition before its folder is removed.
        let name = encode_name(&self.id, state.config.segment_bytes);
        let fill = |room: &mut [u8]| room.copy_from_slice(&name);
        Ok(self.stage(state, &head, EntryPayload::new(name.len(), fill), Urgency::MustGo)?.lsn)
    }

    fn end(&self, state: &mut LogState, lsn: u64) {
        state.deleted = true;
        state.tail.clear();
        self.volume.losses.update(&self.id, lsn, |_| false);
    }
}
