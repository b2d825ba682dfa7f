//! Removes records: at the end of a log (truncation, restart), at its start (DeleteRecords, retention), or all with the
//! partition. Each is one entry of the write-ahead log. The files change once that entry is durable.
//!
//! Truncation also rolls back the producers, epochs and aborted transactions. Live truncation and replay share
//! [`PartitionLog::truncate_state`] for it.
//!
//! A *restart* empties a log and lets it continue at a given offset. To *set aside* records is to move them to a `-stray` folder
//! instead of deleting them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::BatchHeader;
use ottla_protocol::{ErrorCode, Uuid};

use super::remove::RemovedPart;
use super::role::{AppendSource, LogDoubt};
use super::scan::{LogPrefix, TruncationKind};
use super::{LogState, PartitionLog, TieredPrefix};
use crate::disk::unsynced::Unsynced;
use crate::fault::{AppendError, LogError};
use crate::options::{DeletedRecords, FlushMode, TopicIdPartition};
use crate::producers::{RollbackFacts, end_marker};
use crate::repair::damage::MarkedRange;
use crate::repair::removal_log::RemovalReason;
use crate::retention::{Bounds, Breach, RetentionPlan, SegmentFacts, plan};
use crate::validate::OFFSET_MAX;
use crate::write::checkpoint::{CopyState, SegmentRecord};
use crate::write::wal::{EntryHead, EntryKind, EntryPayload, Urgency};

/// Value of `expired_lsn` until recovery has written its checkpoint.
const IN_RECOVERY: u64 = u64::MAX;

impl<E: Env> PartitionLog<E> {
    /// Removes all batches that reach `offset` or begin after it. The next record gets `offset`. Reads segments, so only for
    /// callers that may block. Returns the position that must become durable.
    ///
    /// # Errors
    /// If the offset is below the local log start offset, the log may not be truncated in its role, or the directory is offline.
    pub fn truncate_to(self: &Arc<Self>, offset: i64) -> Result<u64, LogError> {
        self.truncate_in(None, offset)
    }

    /// Like [`PartitionLog::truncate_to`], for a follower in `epoch`. Rejected if the log's role has changed since. Committed
    /// records are set aside first.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::truncate_to`].
    pub fn truncate_following(self: &Arc<Self>, epoch: i32, offset: i64) -> Result<u64, LogError> {
        let offset = self.outside_gaps(offset);
        self.save_committed(epoch, offset)?;
        self.truncate_in(Some(epoch), offset).inspect(|_| self.guess_start_if_blank())
    }

    /// Like [`PartitionLog::truncate_to`], but sets the records aside first. Fails if the disk has no room for that.
    pub(crate) fn truncate_with_copy(self: &Arc<Self>, offset: i64) -> Result<u64, LogError> {
        self.copy_aside(offset..self.offsets().log_end)?;
        self.truncate_to(offset)
    }

    fn truncate_in(self: &Arc<Self>, epoch: Option<i32>, offset: i64) -> Result<u64, LogError> {
        let files = self.files.lock();
        self.sync_before_truncation(offset, &files)?;
        {
            let mut state = self.state.lock();
            check_exists(&state)?;
            state.role.source.check_truncation(epoch)?;
            check_names(&state)?;
            if offset >= state.offsets.log_end {
                return self.truncate_epochs(&mut state);
            }
            if offset < state.offsets.local_log_start {
                let message = format!(
                    "offset {offset} is below the log start {}",
                    state.offsets.local_log_start
                );
                return Err(out_of_range(message));
            }
        }
        let prefix = self.read_prefix(offset, TruncationKind::Live).map_err(|error| {
            if !error.passes() {
                self.volume.wal.fail(&error);
            }
            unreadable(&error)
        })?;
        // Damage forces a lower truncation offset. Only a follower may accept that, because its leader sends those records again.
        if let (Some(damage), Some(cut), true) =
            (&prefix.damage, prefix.cut, prefix.offset < offset)
        {
            if epoch.is_none() {
                return Err(unreadable(damage));
            }
            self.save_damaged(
                cut.base_offset,
                prefix.offset..offset,
                crate::repair::aside::AsideReason::Truncated,
            )?;
        }
        let mut state = self.state.lock();
        state.role.source.check_truncation(epoch)?;
        let reached = prefix.reached.max(self.synced_for_truncation(&state, prefix.offset));
        let lsn = self.stage_removal(
            &mut state,
            RemovedPart::From(prefix.offset, reached),
            RemovalReason::LeaderTruncation,
        )?;
        if let Some(damage) = &prefix.damage {
            tracing::error!(
                partition = %self.id, damage, log_end = prefix.offset,
                "truncation found a damaged batch; check the disk. Retries of later batches may not be recognized as \
                 duplicates"
            );
        }
        let found = self.truncate_state(&mut state, prefix, lsn);
        found.iter().for_each(|mark| self.report_mark(mark));
        self.mark_dirty(&mut state);
        Ok(lsn)
    }

    /// With `flush=none`, syncs the segments before a truncation. Otherwise a power cut could keep the Truncate entry and lose the
    /// records below it, and replay would leave a hole.
    fn sync_before_truncation(&self, offset: i64, written: &Unsynced) -> Result<(), LogError> {
        let has_effect = {
            let state = self.state.lock();
            let end = state.offsets.log_end;
            let latest = state.derived.epochs.latest();
            offset < end || latest.is_some_and(|latest| latest.start_offset >= end)
        };
        if self.volume.options.flush == FlushMode::Wal || !has_effect {
            return Ok(());
        }
        self.volume.sync(&written.work()).map_err(|error| {
            if !error.passes() {
                self.volume.wal.fail(&error);
            }
            let message = format!("records before the truncation cannot be synced: {error}");
            LogError::Refused { code: ErrorCode::KafkaStorageError, message }
        })
    }

    /// The end of the segments that `sync_before_truncation` has synced, if a truncation at `offset` keeps them all; otherwise 0.
    /// The Truncate entry stores it, because no other entry tells recovery that these records must exist.
    fn synced_for_truncation(&self, state: &LogState, offset: i64) -> i64 {
        let end = state.offsets.flushed_end;
        if self.volume.options.flush == FlushMode::None && end <= offset { end } else { 0 }
    }

    /// Removes epochs without records. A new leader notes its epoch at the log end offset before it appends; another leader may not
    /// know that epoch.
    fn truncate_epochs(self: &Arc<Self>, state: &mut LogState) -> Result<u64, LogError> {
        let end = state.offsets.log_end;
        if state.derived.epochs.latest().is_none_or(|latest| latest.start_offset < end) {
            return Ok(state.wal.applied_lsn);
        }
        let reached = self.synced_for_truncation(state, end);
        let lsn = self.stage_control(state, EntryKind::Truncate, end, reached)?;
        state.derived.epochs.truncate_from_end(end);
        Ok(lsn)
    }

    /// Removes all records. The next one gets `offset`. Returns the position that must become durable.
    ///
    /// # Errors
    /// If no log can begin at the offset, the log may not be truncated in its role, or the directory is offline.
    pub fn restart_at(self: &Arc<Self>, offset: i64) -> Result<u64, LogError> {
        check_restart(offset, offset)?;
        self.restart_in(None, offset, None)
    }

    /// Like [`PartitionLog::restart_at`], for a follower in `epoch`. Rejected if the log's role has changed since.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::restart_at`].
    pub fn restart_following(self: &Arc<Self>, epoch: i32, offset: i64) -> Result<u64, LogError> {
        self.restart_after_tier(epoch, offset, None)
    }

    /// Like [`PartitionLog::restart_following`]. With a `front`, the records before `offset` are in tiered storage.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::restart_at`].
    pub fn restart_after_tier(
        self: &Arc<Self>,
        epoch: i32,
        offset: i64,
        front: Option<TieredPrefix>,
    ) -> Result<u64, LogError> {
        check_restart(front.as_ref().map_or(offset, |front| front.start), offset)?;
        // The leader has deleted or tiered the records below `offset`, so they need not be saved in a `-stray` folder. But after an
        // unclean election the leader may never have had them, so in that case all records are saved.
        let is_passed_over = self.state.lock().role.doubt == Some(LogDoubt::PassedOver);
        self.save_committed(epoch, if is_passed_over { 0 } else { offset })?;
        self.restart_in(Some(epoch), offset, front)
    }

    fn restart_in(
        self: &Arc<Self>,
        epoch: Option<i32>,
        offset: i64,
        front: Option<TieredPrefix>,
    ) -> Result<u64, LogError> {
        let _files = self.files.lock();
        let mut state = self.state.lock();
        check_exists(&state)?;
        state.role.source.check_truncation(epoch)?;
        check_names(&state)?;
        let why = match offset >= state.offsets.log_end {
            true if self.id.topic_id == Uuid::ONE => RemovalReason::Snapshot,
            true if front.is_some() => RemovalReason::Tiered,
            true => RemovalReason::LeaderLogStart,
            false => RemovalReason::LeaderTruncation,
        };
        let front = front.or_else(|| state.empty_front(offset));
        let lsn = self.stage_removal(&mut state, RemovedPart::All(offset, front.as_ref()), why)?;
        let removed = state.restart_after_tier(offset, front);
        self.remove_segments(&mut state, removed, lsn);
        Ok(lsn)
    }

    /// Moves the log start offset to `offset`: Kafka's DeleteRecords.
    ///
    /// # Errors
    /// If the offset is above the high watermark, the log is being moved to another directory, or the directory is offline.
    pub fn delete_records_before(
        self: &Arc<Self>,
        offset: i64,
    ) -> Result<DeletedRecords, LogError> {
        let why = match self.state.lock().role.source {
            _ if self.id.topic_id == Uuid::ONE => RemovalReason::Snapshot,
            AppendSource::Following(_) => RemovalReason::LeaderLogStart,
            _ if &*self.id.topic == "__share_group_state" => RemovalReason::Snapshot,
            _ => RemovalReason::DeleteRecords,
        };
        let _files = self.files.lock();
        let mut state = self.state.lock();
        check_exists(&state)?;
        check_moving(&state)?;
        let beyond = planted(Plant::LogStartPastHighWatermark) && offset <= state.offsets.log_end;
        if (offset > state.offsets.high_watermark && !beyond) || offset < 0 {
            let message = format!(
                "offset {offset} is not between 0 and the high watermark {}",
                state.offsets.high_watermark
            );
            return Err(out_of_range(message));
        }
        let is_unknown = state.tier_start.is_none() && state.is_tiered();
        if is_unknown
            && why == RemovalReason::DeleteRecords
            && (1..state.offsets.local_log_start).contains(&offset)
        {
            let message = "the log has not found its start in the tier yet; retry".to_owned();
            return Err(LogError::Refused { code: ErrorCode::KafkaStorageError, message });
        }
        let is_missing =
            || self.volume.losses.of(&self.id).iter().any(|loss| loss.offsets.start < offset);
        let is_asked = matches!(why, RemovalReason::DeleteRecords | RemovalReason::LeaderLogStart);
        if is_asked
            && offset <= state.tier_start.unwrap_or(state.offsets.local_log_start)
            && is_missing()
        {
            // Missing files have raised the log start offset above `offset`, and it falls again if they are put back. Write the
            // entry anyway, so that it cannot fall below `offset`.
            self.stage_removal(&mut state, RemovedPart::Below(offset), why)?;
        }
        self.advance_log_start(&mut state, offset, why)
    }

    /// Prepares an empty follower for a batch that begins before its log start offset. DeleteRecords can leave a leader's log start
    /// offset in the middle of a batch, and followers then get the whole batch. The log restarts at the batch's first offset.
    /// Returns the former log start offset, which the caller restores with [`PartitionLog::delete_before`] after the append.
    pub(super) fn begin_in_batch(
        self: &Arc<Self>,
        first: &BatchHeader,
        epoch: i32,
    ) -> Result<Option<i64>, AppendError> {
        let is_within = |state: &LogState| {
            state.offsets.local_log_start == state.offsets.log_end
                && first.base_offset < state.offsets.log_end
                && first.next_offset() > state.offsets.log_end
                && !state.deleted
                && state.role.source.check_truncation(Some(epoch)).is_ok()
        };
        if !is_within(&self.state.lock()) || planted(Plant::BatchBeforeStartRefused) {
            return Ok(None);
        }
        // An append must not wait for the disk, so return `Busy`. The task that holds `files` will finish soon.
        let Some(_files) = self.files.try_lock() else { return Err(AppendError::Busy) };
        let mut state = self.state.lock();
        if !is_within(&state) {
            return Ok(None);
        }
        let front = state.empty_front(first.base_offset);
        let part = RemovedPart::All(first.base_offset, front.as_ref());
        let lsn = self.stage_removal(&mut state, part, RemovalReason::LeaderLogStart)?;
        let local_log_start = state.offsets.local_log_start;
        let removed = state.restart_after_tier(first.base_offset, front);
        self.remove_segments(&mut state, removed, lsn);
        Ok(Some(local_log_start))
    }

    /// Moves the log start offset to that of the leader. If the write-ahead log has no room now, the leader's next response repeats
    /// the request.
    pub(super) fn delete_before(self: &Arc<Self>, local_log_start: i64) {
        let mut state = self.state.lock();
        // The lock was released after the append, so a truncation may have come between.
        let local_log_start = local_log_start.min(state.offsets.log_end);
        if let Err(error) =
            self.advance_log_start(&mut state, local_log_start, RemovalReason::LeaderLogStart)
        {
            tracing::debug!(partition = %self.id, %error, "cannot move the log start now; the next fetch retries it");
        }
    }

    /// Begins a leader epoch at the log end offset. Does nothing if the log has this epoch or a newer one.
    ///
    /// # Errors
    /// If the directory is offline.
    pub fn assign_leader_epoch(self: &Arc<Self>, epoch: i32) -> Result<(), LogError> {
        let mut state = self.state.lock();
        check_exists(&state)?;
        if state.derived.epochs.latest().is_some_and(|latest| latest.epoch >= epoch) {
            return Ok(());
        }
        let end = state.offsets.log_end;
        self.stage_control(&mut state, EntryKind::Epoch, end, i64::from(epoch))?;
        state.derived.epochs.assign(epoch, end);
        Ok(())
    }

    /// Removes segments by the topic's retention settings. Returns how many. Does nothing while the cleaner works on the
    /// log; the flusher then calls this again soon.
    pub(crate) fn retain(self: &Arc<Self>, now_ms: i64) -> Result<usize, LogError> {
        let _files = self.files.lock();
        let whole_start = self.whole_start();
        let mut state = self.state.lock();
        if state.deleted || !state.is_configured || state.segments.list.is_empty() {
            return Ok(0);
        }
        // Skip a future replica. It takes the log start offset of its original, whose segments may end at other offsets.
        if state.role.copying.is_copy {
            return Ok(0);
        }
        if state.cleaning.is_busy() {
            self.note_expired();
            return Ok(0);
        }
        // Tiered records are older than all local segments and must be deleted first, which tiered storage's driver does.
        if state.tier_start.is_some_and(|start| start < whole_start) {
            return self.remove_evicted(&mut state, whole_start);
        }
        let facts: Vec<SegmentFacts> = state.segments.list.iter().map(facts).collect();
        let bounds = Bounds {
            local_log_start: state.offsets.local_log_start,
            high_watermark: state.offsets.high_watermark.min(state.offsets.flushed_end),
            log_end: state.offsets.flushed_end,
        };
        let RetentionPlan { delete, roll_active, new_local_log_start } =
            plan(&facts, &bounds, now_ms, &state.config);
        if delete.is_empty() {
            // The last process may have ended before it trimmed the log.
            self.plan_trim(&state);
            return Ok(0);
        }
        // The reason for deleting the last of these segments is reported for all of them. Segments that are already below the local
        // log start offset do not move that offset.
        let is_by_time = delete.last() == Some(&Breach::Time);
        let why =
            if is_by_time { RemovalReason::RetentionTime } else { RemovalReason::RetentionSize };
        if new_local_log_start > state.offsets.local_log_start {
            self.advance_log_start(&mut state, new_local_log_start, why)?;
        }
        if roll_active || state.has_expired() {
            // Write an entry even if the start offset is unchanged. The last checkpoint may still list these segments, so their
            // files must wait for a checkpoint after this entry.
            let lsn =
                self.stage_control(&mut state, EntryKind::LogStart, new_local_log_start, 0)?;
            let removed = if roll_active { state.segments.take() } else { state.remove_expired() };
            self.expire_segments(&mut state, &removed, lsn);
        }
        Ok(delete.len())
    }

    /// Writes the first entry of a new partition.
    pub(crate) fn announce(
        self: &Arc<Self>,
        name: &[u8],
        copying: CopyState,
    ) -> Result<u64, LogError> {
        let mut state = self.state.lock();
        state.role.copying = copying;
        let (offset, extra) = copying.to_entry();
        let head = EntryHead { kind: EntryKind::Create, number: self.number, offset, extra };
        let fill = |room: &mut [u8]| room.copy_from_slice(name);
        let placed =
            self.stage(&mut state, &head, EntryPayload::new(name.len(), fill), Urgency::MustGo)?;
        state.file_work.barrier_lsn = placed.lsn;
        Ok(placed.lsn)
    }

    /// Rolls back all state from batches at or after the prefix's offset. Returns the damage marks that it has added.
    pub(super) fn truncate_state(
        &self,
        state: &mut LogState,
        prefix: LogPrefix,
        lsn: u64,
    ) -> Vec<MarkedRange> {
        let offset = prefix.offset.max(state.offsets.local_log_start);
        let found = self.mark_kept(prefix.marks, state.offsets.local_log_start..offset);
        let aborted = state.derived.aborted.entries().iter();
        let reopened = aborted.filter(|one| one.first_offset < offset && offset <= one.last_offset);
        let reopened: Vec<_> = reopened.map(|one| (one.producer_id, one.first_offset)).collect();
        let removed = state.truncate(offset);
        if let Some(cut) = prefix.cut {
            match state.segments.list.last_mut() {
                Some(kept) if kept.base_offset == cut.base_offset => *kept = cut,
                _ => {}
            }
        }
        if planted(Plant::TruncationKeepsProducers) {
            self.remove_segments(state, removed, lsn);
            return found;
        }
        let before = std::mem::replace(&mut state.derived.producers, prefix.producers.into());
        let tail: Vec<_> = state.tail.from(prefix.end.max(0)).map(|batch| batch.share()).collect();
        for batch in tail {
            let header = BatchHeader::parse(&batch).expect("batches in memory are whole");
            let marker = end_marker(&header, &batch).expect("the append has read the marker");
            state.derived.producers.apply(&header, marker);
        }
        if before.has_trace() || !reopened.is_empty() {
            let is_whole = prefix.is_whole;
            let facts =
                RollbackFacts { before: &before, end: offset, reopened: &reopened, is_whole };
            state.derived.producers.complete_rollback(&facts);
        }
        let high_watermark = state.offsets.high_watermark;
        if let Some(producers) = state.derived.producers.existing() {
            producers.on_high_watermark(high_watermark);
        }
        state.offsets.check();
        self.remove_segments(state, removed, lsn);
        found
    }

    pub(super) fn advance_log_start(
        self: &Arc<Self>,
        state: &mut LogState,
        offset: i64,
        why: RemovalReason,
    ) -> Result<DeletedRecords, LogError> {
        if offset >= state.offsets.local_log_start {
            self.attach_here(state)?;
        }
        if offset <= state.tier_start.unwrap_or(state.offsets.local_log_start) {
            return Ok(DeletedRecords {
                log_start_offset: state.log_start_offset(),
                lsn: state.wal.applied_lsn,
            });
        }
        let lsn = self.stage_removal(state, RemovedPart::Below(offset), why)?;
        state.raise_tier_start(offset);
        let removed = state.raise_local_log_start(offset);
        self.expire_segments(state, &removed, lsn);
        if state.has_expired() {
            self.note_expired();
        }
        if matches!(why, RemovalReason::DeleteRecords | RemovalReason::LeaderLogStart) {
            self.note_deletion(state);
        }
        Ok(DeletedRecords { log_start_offset: offset, lsn })
    }

    /// Queues segments below the local log start offset for deletion. The flusher removes their files once recovery no longer needs
    /// them.
    pub(super) fn expire_segments(
        &self,
        state: &mut LogState,
        removed: &[SegmentRecord],
        lsn: u64,
    ) {
        state.file_work.barrier_lsn = state.file_work.barrier_lsn.max(lsn);
        if !removed.is_empty() {
            state.file_work.expired.extend(removed.iter().map(|segment| segment.base_offset));
            state.file_work.expired_lsn = if lsn == 0 { IN_RECOVERY } else { lsn };
            self.mark_dirty(state);
        }
    }

    /// Lets the next flush delete the files of expired segments, once a checkpoint no longer lists them. Until then recovery may
    /// read them, because it replays entries that are older than the removal.
    pub(super) fn release_expired(&self, state: &mut LogState) {
        if state.file_work.expired.is_empty() {
            return;
        }
        let expired_lsn = state.file_work.expired_lsn;
        let is_needed = expired_lsn > self.volume.wal.checkpointed_lsn();
        let is_recovery = expired_lsn == IN_RECOVERY;
        let is_early = planted(Plant::ExpiredTooEarly) && !is_recovery
            || planted(Plant::ExpiredInRecovery) && is_recovery;
        if is_needed && !is_early {
            self.mark_dirty(state);
            self.volume.awaits_checkpoint.store(true, Ordering::Release);
            return;
        }
        let expired = state.file_work.expired.take();
        state.file_work.removed.extend(expired);
    }

    pub(super) fn remove_segments(
        &self,
        state: &mut LogState,
        removed: Vec<SegmentRecord>,
        lsn: u64,
    ) {
        state.file_work.barrier_lsn = state.file_work.barrier_lsn.max(lsn);
        if !removed.is_empty() {
            state.file_work.removed.extend(removed.iter().map(|segment| segment.base_offset));
            self.mark_dirty(state);
        }
    }

    pub(super) fn stage_control(
        self: &Arc<Self>,
        state: &mut LogState,
        kind: EntryKind,
        offset: i64,
        extra: i64,
    ) -> Result<u64, LogError> {
        let head = EntryHead { kind, number: self.number, offset, extra };
        Ok(self.stage(state, &head, EntryPayload::new(0, |_| {}), Urgency::MustGo)?.lsn)
    }
}

pub(super) fn facts(segment: &SegmentRecord) -> SegmentFacts {
    SegmentFacts {
        base_offset: segment.base_offset,
        size: segment.size,
        max_timestamp: segment.max_timestamp,
        modified_ms: segment.modified_ms,
    }
}

pub(super) fn check_exists(state: &LogState) -> Result<(), LogError> {
    if state.deleted {
        let message = "the partition was deleted".to_owned();
        return Err(LogError::Refused { code: ErrorCode::UnknownTopicOrPartition, message });
    }
    Ok(())
}

/// Rejects impossible start offsets for a restart. They come from a leader, and the next start could not load them.
fn check_restart(log_start: i64, local_log_start: i64) -> Result<(), LogError> {
    if [0, log_start, local_log_start, OFFSET_MAX].is_sorted() {
        return Ok(());
    }
    Err(out_of_range(format!(
        "no log can start at offset {log_start} with local records from offset {local_log_start}"
    )))
}

/// Rejects changes while a cleaned segment is still a `.swap` file. The flusher renames it at once, unless the disk returns an
/// error.
fn check_names(state: &LogState) -> Result<(), LogError> {
    let is_named = state.segments.list.iter().all(|segment| !segment.is_swap);
    if is_named { Ok(()) } else { Err(LogError::Busy) }
}

/// Rejects changes while a future replica is about to replace the log, because it would not have them.
pub(super) fn check_moving(state: &LogState) -> Result<(), LogError> {
    if state.role.source == AppendSource::Frozen {
        let message = "the partition is being moved to another log directory; retry".to_owned();
        return Err(LogError::Refused { code: ErrorCode::NotLeaderOrFollower, message });
    }
    Ok(())
}

/// The error for a truncation that could not read the log. The truncation may be retried.
fn unreadable(what: &dyn std::fmt::Display) -> LogError {
    let message = format!("records before the truncation cannot be read: {what}");
    LogError::Refused { code: ErrorCode::KafkaStorageError, message }
}

fn out_of_range(message: String) -> LogError {
    LogError::Refused { code: ErrorCode::OffsetOutOfRange, message }
}

/// Prints only the partition and the log number, for error texts.
impl<E: Env> std::fmt::Debug for PartitionLog<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let id: &TopicIdPartition = self.id();
        f.debug_struct("Partition").field("id", id).field("number", &self.number).finish()
    }
}
