//! Removes the bytes of deleted records from the segment in which the log starts, as after `ottla topic empty`. Otherwise they would
//! stay on the disk until all later records of that segment have expired too.
//!
//! A deletion within the active segment rolls it. Usually the whole segment then goes. If it has later records, because producers went
//! on, it is *trimmed*: replaced by a copy of these.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::{LogState, PartitionLog};
use crate::error::DiskError;
use crate::fault::RepairError;
use crate::segment::{HeaderWalk, SegmentPart};
use crate::volume::PlannedTrim;

/// A log whose start keeps moving, like a repartition topic of Kafka Streams, is neither rolled nor trimmed each time.
const REST_MIN: Duration = Duration::from_secs(60);
/// A larger rest is not copied. Otherwise a follower whose segments end at other offsets than its leader's would copy half a segment
/// whenever retention deletes one.
const KEPT_BYTES_MAX: u64 = 64 << 20;
const FAILURE_PAUSE: Duration = Duration::from_secs(300);

impl<E: Env> PartitionLog<E> {
    /// Plans the trim. The first deletion after a rest also has the flusher roll the log at once, so that few later records share the
    /// segment.
    pub(super) fn note_deletion(&self, state: &mut LogState) {
        let start = state.offsets.local_log_start;
        let is_in_active = state.segments.list.last().is_none_or(|last| last.base_offset < start);
        if self.plan_trim(state).is_some_and(|plan| plan.roll_bytes == 0) && is_in_active {
            self.mark_dirty(state);
            self.volume.awaits_flush.store(true, Ordering::Release);
            self.volume.wal.flush_wanted.notify_one();
        }
    }

    /// Whether the active segment must be rolled now, because it has deleted records.
    pub(super) fn is_roll_for_trim_due(&self, state: &LogState) -> bool {
        let start = state.offsets.local_log_start;
        let Some(active) = state.segments.list.last() else { return false };
        active.base_offset < start
            && active.size > 0
            && state.offsets.flushed_end >= start
            && self.plan_trim(state).is_some_and(|plan| {
                active.size >= plan.roll_bytes || plan.due.is_none_or(|due| due <= self.env().now())
            })
    }

    /// Snapshots trim the metadata log, and a future replica follows its original.
    fn owns_segments(&self, state: &LogState) -> bool {
        let is_own = self.id.topic_id != Uuid::ONE && !state.role.copying.is_copy;
        is_own && state.is_configured && !state.deleted
    }

    /// Keeps the plan in step with the log start offset, and returns it.
    pub(super) fn plan_trim(&self, state: &LogState) -> Option<PlannedTrim> {
        let start = state.offsets.local_log_start;
        let is_within = state.segments.list.first().is_some_and(|first| first.base_offset < start)
            || state.offsets.flushed_end < start;
        // These records have only left the disk, and the tier still has them.
        let is_evicted = state.tier_start.is_some_and(|tier_start| tier_start < start);
        let now = self.env().now();
        let mut plans = self.volume.cleaner.trims.lock();
        let old = plans.remove(&self.number);
        let is_recent = old.is_some_and(|old| old.due.is_some_and(|due| now < due));
        if !is_within && !is_recent || is_evicted || !self.owns_segments(state) {
            return None;
        }
        let active_bytes = state.segments.list.last().map_or(0, |active| active.size);
        let roll_bytes = if is_recent { active_bytes + KEPT_BYTES_MAX / 4 } else { 0 };
        let new = PlannedTrim { start, due: Some(now + REST_MIN), roll_bytes };
        let plan = old.filter(|old| old.start == start).unwrap_or(new);
        plans.insert(self.number, plan);
        Some(plan)
    }

    pub(crate) fn is_trim_due(&self) -> bool {
        let mut state = self.state.lock();
        if self.is_roll_for_trim_due(&state) {
            self.request_checkpoint(&mut state);
            return false;
        }
        let due = self.plan_trim(&state).and_then(|plan| plan.due);
        due.is_some_and(|due| due <= self.env().now()) && state.cleaning.holds == 0
    }

    /// Trims the first segment. The next checkpoint puts the copy in use. Blocks.
    ///
    /// # Errors
    /// If the copy cannot be made. The log is then unchanged, and is due again later.
    pub fn trim(self: &Arc<Self>) -> Result<(), RepairError> {
        let start = self.offsets().local_log_start_offset.get();
        let outcome = match self.trim_at(start) {
            Err(RepairError::Outdated) => return Ok(()),
            outcome => outcome,
        };
        let due = outcome.is_err().then(|| self.env().now() + FAILURE_PAUSE);
        let plan = PlannedTrim { start, due, roll_bytes: 0 };
        self.volume.cleaner.trims.lock().insert(self.number, plan);
        outcome
    }

    fn trim_at(self: &Arc<Self>, start: i64) -> Result<(), RepairError> {
        let Some(open) = self.keep_open() else { return Err(RepairError::Outdated) };
        // Records below the start may only seem deleted, because their files are missing.
        if self.awaits_records() || self.has_losses() || self.is_damaged() {
            return Err(RepairError::Outdated);
        }
        let view = self.view(start).ok().flatten().filter(|view| !view.record.is_swap);
        let view = view.ok_or(RepairError::Outdated)?;
        let path = self.log_path(view.record.base_offset);
        let source = self.salvage(&view.record, false)?;
        let first =
            HeaderWalk::short(&source, 0).next_batch().map_err(DiskError::at("read", &path))?;
        let mut walk = self.walk_near(&view, start, &source).map_err(|_| RepairError::Outdated)?;
        let has_deleted = first.is_some_and(|(_, header)| header.last_offset() < start);
        if !has_deleted || view.record.size - walk.position() > KEPT_BYTES_MAX {
            return Ok(());
        }
        drop(open);
        self.begin_rewrite(start, false)?.replace(&view.record, |writer| {
            while let Some(part) = walk.next_part(&source).map_err(DiskError::at("read", &path))? {
                match part {
                    SegmentPart::Whole(header, _) if header.last_offset() < start => {}
                    SegmentPart::Whole(_, batch) => writer.push(&batch)?,
                    SegmentPart::Damaged(_) => return Err(RepairError::Unaccepted),
                }
            }
            if self.is_listed(&view) { Ok(()) } else { Err(RepairError::Outdated) }
        })
    }
}
