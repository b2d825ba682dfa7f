//! Gaps: offset ranges of a log whose segment files are missing. The log serves its other records and keeps its log end offset, so
//! that no offset is reused. A gap is *awaited* until its records are back or the operator *accepts* the loss.
//!
//! Normally a follower truncates to its first gap, and refetches the rest from the leader.
//!
//! A replica that may be elected must not lower its log end offset. So a log *keeps* its gaps once it has led with them, or has
//! found that its leader lacks those records too. A follower never fetches past a gap of its leader until the operator has accepted
//! that loss ([`LogGap::barrier`]).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

use super::PartitionLog;
use super::role::AppendSource;
use crate::fault::ReadError;
use crate::options::ReadOptions;
use crate::producers::{end_marker, is_filler_batch};
use crate::repair::loss::{LogGap, Loss, merged, offsets_where, without};

/// Bytes that a search for records reads at once.
const SEARCH_BYTES: usize = 64 << 10;

impl<E: Env> PartitionLog<E> {
    /// Whether the log has damaged records, or lacks records that may still come back. It must not be moved then, because a copy in
    /// another directory would not know of them.
    pub fn awaits_records(&self) -> bool {
        self.is_damaged() || self.skips_awaited_records() && !planted(Plant::MoveHidesGap)
    }

    /// Whether readers silently skip missing records that may still come back. Damaged records do not count, because reading them
    /// is an error.
    pub fn skips_awaited_records(&self) -> bool {
        self.volume.losses.of(&self.id).iter().any(Loss::is_awaited)
    }

    /// Whether any missing offset range is recorded for the log, even one whose loss is accepted.
    pub(crate) fn has_losses(&self) -> bool {
        self.volume.losses.concern(&self.id)
    }

    /// Takes over the accepted `losses` that the replica had in its previous directory. `lsn` is the position of the WAL entry that
    /// completed the move.
    pub(crate) fn inherit_losses(&self, losses: Vec<Loss>, lsn: u64) {
        for loss in losses.into_iter().filter(|loss| loss.is_accepted) {
            self.volume.losses.put(self.loss(loss.offsets, true), lsn);
        }
    }

    /// The offset ranges of all gaps, including those whose loss is accepted.
    pub(super) fn gap_ranges(&self) -> Vec<Range<i64>> {
        offsets_where(&self.volume.losses.of(&self.id), |_| true)
    }

    /// The offset at which to truncate instead of `offset`: the start of the gap, if `offset` lies in one. Keeping only the first
    /// part of a gap would drop its filler segment, which is at the gap's end and replaces the transaction markers lost in it.
    pub(super) fn outside_gaps(&self, offset: i64) -> i64 {
        let gaps = self.gap_ranges();
        let within = gaps.iter().find(|gap| gap.contains(&offset));
        within.map_or(offset, |gap| {
            gap.start.max(self.offsets().local_log_start_offset.get()).min(offset)
        })
    }

    /// A batch without records at `offset`, like those that the cleaner leaves.
    pub(crate) fn empty_batch(&self, offset: i64) -> Bytes {
        let leader_epoch = self.state.lock().derived.epochs.epoch_for_offset(offset).unwrap_or(-1);
        BatchBuilder::new(BatchOptions {
            base_offset: offset,
            leader_epoch,
            ..BatchOptions::default()
        })
        .build()
    }

    /// The gaps (missing offset ranges) of this log, in ascending order.
    pub fn gaps(&self) -> Vec<LogGap> {
        let own = self.volume.losses.of(&self.id);
        if own.is_empty() {
            return Vec::new();
        }
        let mut gaps = Vec::new();
        for is_accepted in [false, true] {
            let ranges = offsets_where(&own, |loss| loss.is_accepted == is_accepted);
            gaps.extend(ranges.into_iter().map(|offsets| LogGap { offsets, is_accepted }));
        }
        gaps.sort_by_key(|gap| gap.offsets.start);
        let deleted_to = LogGap::deleted_to(&gaps, self.offsets().local_log_start_offset.get());
        gaps.retain(|gap| gap.offsets.end > deleted_to);
        gaps
    }

    /// The range from the first to the last missing offset that a follower must refetch. `None` if there is nothing to refetch.
    pub fn missing(&self) -> Option<Range<i64>> {
        let own = self.volume.losses.of(&self.id);
        own.first()?;
        let kept_end = self.state.lock().role.kept_gaps_end;
        let open = offsets_where(&own, |loss| loss.is_awaited() && loss.offsets.end > kept_end);
        Some(open.first()?.start..open.last()?.end)
    }

    /// The first offset of each gap, including those whose loss is accepted, in ascending order.
    pub fn gap_starts(&self) -> Vec<i64> {
        let own = self.volume.losses.of(&self.id);
        let mut starts: Vec<i64> = own.iter().map(|gap| gap.offsets.start).collect();
        starts.sort_unstable();
        starts
    }

    /// The offset below which records were deleted on purpose. The log may start later than that if its oldest files are missing.
    pub fn deleted_to(&self) -> i64 {
        self.whole_start().min(self.offsets().log_start_offset)
    }

    /// The local log start offset that the log would have if its oldest files were not missing.
    pub fn whole_start(&self) -> i64 {
        LogGap::deleted_to(&self.gaps(), self.offsets().local_log_start_offset.get())
    }

    /// Stops trying to refetch missing records below the leader's log start offset. Their gaps stay recorded until a deletion
    /// covers them, because the leader may also just be missing those files.
    pub fn keep_gaps_below(&self, local_log_start: i64) {
        let mut state = self.state.lock();
        state.role.kept_gaps_end =
            state.role.kept_gaps_end.max(local_log_start.min(state.offsets.log_end));
    }

    /// Compares this follower's gaps with those of the leader of `epoch`. If the leader lacks the same records, the follower keeps
    /// its gaps, because truncating and refetching would gain nothing. Losses that the leader has accepted become accepted here
    /// too.
    pub fn compare_gaps(&self, epoch: i32, leaders: &[LogGap]) {
        let (Some(last), losses) = (leaders.last(), &self.volume.losses) else { return };
        let lacks_all = |own: &[Range<i64>], is_wanted: fn(&&LogGap) -> bool| {
            let gaps = leaders.iter().filter(is_wanted).map(|gap| gap.offsets.clone());
            without(own, &merged(gaps.collect())).is_empty()
        };
        let mut state = self.state.lock();
        let log_end = state.offsets.log_end;
        let role = &mut state.role;
        if role.source != AppendSource::Following(epoch) || last.offsets.end > log_end {
            return;
        }
        let is_open = |loss: &Loss| loss.is_awaited() && loss.offsets.end > role.kept_gaps_end;
        if lacks_all(&offsets_where(&losses.of(&self.id), is_open), |_| true) {
            role.kept_gaps_end = log_end;
        }
        losses.update(&self.id, 0, |loss| {
            loss.is_accepted |= loss.offsets.end <= role.kept_gaps_end
                && lacks_all(std::slice::from_ref(&loss.offsets), |gap| gap.is_accepted);
            true
        });
    }

    /// Records the leader's accepted gaps as gaps of this follower too, because a coordinator that later loads this log must know
    /// where records are missing. This applies to gaps that the follower has fetched past since its log end offset was `before`,
    /// and to gaps below its local log start offset.
    pub fn note_accepted(&self, leaders: &[LogGap], before: i64) {
        let state = self.state.lock();
        let own = state.offsets;
        let known = self.gap_ranges();
        for LogGap { offsets, .. } in leaders.iter().filter(|gap| gap.is_accepted && !state.deleted)
        {
            let passed = offsets.start..offsets.end.min(own.log_end);
            let is_passed = before < passed.end || offsets.end <= own.local_log_start;
            if is_passed && !without(std::slice::from_ref(&passed), &known).is_empty() {
                self.volume.losses.put(self.loss(passed, true), state.wal.applied_lsn);
                // Request a checkpoint, because recovery only applies gaps that lie within the checkpointed log.
                self.volume.awaits_checkpoint.store(true, std::sync::atomic::Ordering::Release);
            }
        }
    }

    /// Removes the offsets below `deleted_to` from the recorded gaps, because the leader has deleted those records.
    pub fn forget_deleted(&self, deleted_to: i64) {
        if self.volume.losses.of(&self.id).iter().any(|loss| loss.offsets.start < deleted_to) {
            self.volume.losses.update(&self.id, 0, |loss| loss.keep_from(deleted_to));
        }
    }

    /// Whether any batch in `offsets` has real records, as opposed to filler batches. Blocks.
    ///
    /// # Errors
    /// If a read fails.
    pub fn has_records_in(self: &Arc<Self>, offsets: &Range<i64>) -> Result<bool, ReadError> {
        let options =
            ReadOptions { max_bytes: SEARCH_BYTES, min_one_batch: true, upper: offsets.end };
        let mut from = offsets.start.max(self.offsets().local_log_start_offset.get());
        while from < offsets.end {
            let slices = self.read_blocking(from, &options)?;
            if slices.bytes == 0 {
                break;
            }
            from = slices.next_offset;
            if has_records_below(&slices.into_bytes(), offsets.end) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn loss(&self, offsets: Range<i64>, is_accepted: bool) -> Loss {
        Loss { id: self.id.clone(), path: self.volume.path().to_path_buf(), offsets, is_accepted }
    }
}

/// Whether one of these batches begins below `end` and has real records. Filler batches for missing records do not count.
pub fn has_records_below(bytes: &Bytes, end: i64) -> bool {
    batches(bytes).map_while(Result::ok).any(|(header, batch)| {
        let marker = end_marker(&header, &batch).ok().flatten();
        header.base_offset < end && header.records_count > 0 && !is_filler_batch(&header, marker)
    })
}
