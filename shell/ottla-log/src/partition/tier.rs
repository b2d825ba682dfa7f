//! The log's side of tiered storage (ADR 58): its log start offset and local log start offset, and the removal of local records
//! that were uploaded. The log never calls the object store itself.
//!
//! Removing local records that tiered storage has is called *eviction*.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_tier::{TierObject, TieredLog};

use super::remove::RemovedPart;
use super::truncate::{check_exists, check_moving, facts};
use super::{LogState, PartitionLog, TieredPrefix};
use crate::fault::LogError;
use crate::repair::loss::LogGap;
use crate::repair::removal_log::RemovalReason;
use crate::write::wal::{EntryHead, EntryKind, EntryPayload, Urgency};

impl<E: Env> PartitionLog<E> {
    /// A snapshot of the log for the decisions of tiered storage. `None` if the log does not use tiered storage.
    pub fn tiered(&self) -> Option<TieredLog> {
        self.state.lock().is_tiered().then_some(())?;
        let gaps = self.gaps();
        let awaited = gaps.iter().filter(|gap| !gap.is_accepted).map(|gap| gap.offsets.clone());
        let damaged = self.damage().into_iter().map(|damage| damage.offsets);
        let mut flaws: Vec<Range<i64>> = awaited.chain(damaged).collect();
        flaws.sort_by_key(|flaw| flaw.start);
        let state = self.state.lock();
        let offsets = state.reported_offsets();
        let whole_start = LogGap::deleted_to(&gaps, offsets.local_log_start_offset.get())
            .max(offsets.log_start_offset);
        flaws.retain(|flaw| flaw.end > whole_start);
        let log = (!state.deleted).then(|| TieredLog {
            is_attached: state.tier_start.is_some(),
            was_untiered: state.was_untiered,
            log_start_offset: offsets.log_start_offset,
            whole_start,
            local_log_start: offsets.local_log_start_offset.get(),
            last_stable: offsets.last_stable,
            high_watermark: offsets.high_watermark,
            flushed_end: state.offsets.flushed_end,
            log_end: offsets.log_end,
            epochs: state.derived.epochs.clone(),
            segments: state.segments.list.iter().map(facts).collect(),
            flaws,
            config: Arc::clone(&state.config),
            now_ms: self.volume.env.wall_ms(),
        });
        log.inspect(TieredLog::assert_ordered)
    }

    /// Requests a flush if `local.retention.ms` is shorter than the flush interval. Only records in segments can be uploaded.
    pub fn hasten_flush(&self, log: &TieredLog) {
        let tier = &log.config.tier;
        let is_brief = u64::try_from(tier.local_retention_ms)
            .is_ok_and(|ms| ms < self.volume.options.flush_age_ms);
        if is_brief && tier.uploads() && log.flushed_end < log.log_end {
            self.volume.awaits_flush.store(true, std::sync::atomic::Ordering::Release);
            self.volume.wal.flush_wanted.notify_one();
        }
    }

    /// Whether the log start offset is still unknown, and must be looked up in the bucket.
    pub fn lacks_start(&self) -> bool {
        let state = self.state.lock();
        state.tier_start.is_none() && state.log_start_offset() < state.offsets.local_log_start
    }

    /// Sets the log start offset and the leader epochs that were found in the bucket. `local_log_start` is the local log start offset for
    /// which they were looked up. Does nothing if the log has changed since.
    ///
    /// # Errors
    /// If the log is being moved or was deleted, or the directory is offline.
    pub fn attach(
        self: &Arc<Self>,
        local_log_start: i64,
        front: &TieredPrefix,
    ) -> Result<(), LogError> {
        let mut state = self.state.lock();
        check_exists(&state)?;
        check_moving(&state)?;
        if state.tier_start.is_some() || state.offsets.local_log_start != local_log_start {
            return Ok(());
        }
        self.stage_front(&mut state, front)
    }

    /// Removes the local records up to the end of the object `last`. The caller has verified that the bucket has all of this log's
    /// records from `from` to there. Does nothing if the log has changed so that this no longer holds. Blocks.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::attach`].
    pub fn evict_to(self: &Arc<Self>, from: i64, last: &TierObject) -> Result<(), LogError> {
        let _files = self.files.lock();
        let whole_start = self.whole_start();
        let mut state = self.state.lock();
        check_exists(&state)?;
        check_moving(&state)?;
        let end = last.offsets.end;
        let is_proven = state.tier_start.is_some_and(|start| from <= whole_start.max(start))
            && end <= state.offsets.high_watermark.min(state.offsets.flushed_end)
            && state.derived.epochs.epoch_for_offset(end - 1).unwrap_or(0) == last.epoch;
        if !is_proven {
            return Ok(());
        }
        let tier_start = state.tier_start;
        let lsn = self.stage_removal(&mut state, RemovedPart::Local(end), RemovalReason::Tiered)?;
        let mut removed = state.raise_local_log_start(end);
        assert!(Some(state.log_start_offset()) <= tier_start, "evicted records stay in the log");
        // As with retention, the active segment is removed too if all its records are covered.
        if end == state.offsets.flushed_end && !state.cleaning.is_busy() {
            removed.extend(state.segments.take_below(end));
        }
        self.expire_segments(&mut state, &removed, lsn);
        Ok(())
    }

    /// Removes all segments if they lie below the local log start offset. Returns how many.
    ///
    /// Replaying an eviction, or moving the log to another directory, only raises that offset and keeps the last segment. An idle
    /// log has no later eviction that would remove it.
    pub(super) fn remove_evicted(
        self: &Arc<Self>,
        state: &mut LogState,
        whole_start: i64,
    ) -> Result<usize, LogError> {
        let has_bytes = state.segments.list.iter().any(|segment| segment.size > 0);
        if !has_bytes || state.offsets.flushed_end != whole_start {
            return Ok(0);
        }
        let lsn =
            self.stage_removal(state, RemovedPart::Local(whole_start), RemovalReason::Tiered)?;
        let removed = state.segments.take_below(whole_start);
        self.expire_segments(state, &removed, lsn);
        Ok(removed.len())
    }

    /// Deletes the tiered records below `offset`, and no local ones. Blocks.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::attach`].
    pub fn expire_tiered(
        self: &Arc<Self>,
        offset: i64,
        why: RemovalReason,
    ) -> Result<(), LogError> {
        let _files = self.files.lock();
        let mut state = self.state.lock();
        check_exists(&state)?;
        check_moving(&state)?;
        let offset = offset.min(state.offsets.local_log_start);
        self.advance_log_start(&mut state, offset, why).map(drop)
    }

    /// If the start in tiered storage is still unknown, sets it to the local log start offset. A deletion that reaches that offset
    /// removes all tiered records, so the bucket need not be asked.
    pub(super) fn attach_here(self: &Arc<Self>, state: &mut LogState) -> Result<(), LogError> {
        match state.empty_front(state.offsets.local_log_start) {
            Some(front) if state.tier_start.is_none() => self.stage_front(state, &front),
            _ => Ok(()),
        }
    }

    pub(super) fn stage_front(
        self: &Arc<Self>,
        state: &mut LogState,
        front: &TieredPrefix,
    ) -> Result<(), LogError> {
        let bytes = front.encode();
        let offset = front.start;
        let head = EntryHead { kind: EntryKind::Tier, number: self.number, offset, extra: 0 };
        let payload =
            EntryPayload::new(bytes.len(), |room: &mut [u8]| room.copy_from_slice(&bytes));
        self.stage(state, &head, payload, Urgency::MustGo)?;
        state.attach(front);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
