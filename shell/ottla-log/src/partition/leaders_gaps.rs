//! A leader names its gaps in each response to a follower, so every replica knows how it differs from its leader:
//!
//! | in a gap of the leader, the follower has | it |
//! |--|--|
//! | no records | notes the gap as its own, and names it when it leads |
//! | records, and a record behind the last gap | keeps them as unshared |
//! | other records | sets them aside, and goes back to the gap's start |
//!
//! The last row keeps outcomes right: the leader's stand-ins end only the transactions that the leader's own log opens.

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::batches;

use super::PartitionLog;
use super::role::AppendSource;
use crate::fault::ReadError;
use crate::loss::{LogGap, Loss, LossStage, merged, offsets_where, without};
use crate::options::{Offsets, ReadOptions};
use crate::producers::end_marker;
use crate::producers::stands_in;

/// Bytes that a search for records reads at once.
const SEARCH_BYTES: usize = 64 << 10;

impl<E: Env> PartitionLog<E> {
    /// The gaps of this log, in ascending order.
    pub fn gaps(&self) -> Vec<LogGap> {
        let own = self.volume.losses.of(&self.id);
        if own.is_empty() {
            return Vec::new();
        }
        let mut gaps = Vec::new();
        for is_accepted in [false, true] {
            let ranges =
                offsets_where(&own, |loss| loss.is_gap() && loss.is_awaited() != is_accepted);
            gaps.extend(ranges.into_iter().map(|offsets| LogGap { offsets, is_accepted }));
        }
        gaps.sort_by_key(|gap| gap.offsets.start);
        let deleted_to = LogGap::deleted_to(&gaps, self.offsets().log_start);
        gaps.retain(|gap| gap.offsets.end > deleted_to);
        gaps
    }

    /// The offset below which the records were deleted. Missing files may have raised the log start further.
    pub fn deleted_to(&self) -> i64 {
        LogGap::deleted_to(&self.gaps(), self.offsets().log_start)
    }

    /// The offset after the last gap that the leader has not named; 0 if it has named all. `None` for a log without gaps.
    pub fn unnamed_end(&self) -> Option<i64> {
        let own = merged(self.gaps().into_iter().map(|gap| gap.offsets).collect());
        own.first()?;
        let is_current = self.state.lock().role.has_current_names;
        let named = if is_current { self.volume.losses.named(&self.id) } else { Vec::new() };
        Some(without(&own, &named).last().map_or(0, |gap| gap.end))
    }

    /// Whether [`PartitionLog::note_leaders_gaps`] has nothing to do. Reads no file.
    pub fn knows_leaders_gaps(&self, gaps: &[LogGap]) -> bool {
        if !self.volume.losses.are_named(&self.id, gaps) {
            return false;
        }
        if gaps.is_empty() {
            return true;
        }
        let (own, offsets) = (self.volume.losses.of(&self.id), self.offsets());
        let has_current_names = self.state.lock().role.has_current_names;
        has_current_names
            && unknown(&own, gaps, offsets).is_empty()
            && own.iter().all(|loss| next_stage(loss, &own, gaps, offsets.log_end) == loss.stage)
    }

    /// Notes for each gap of the leader of `epoch` whether this log has records there. Reads and writes files.
    ///
    /// # Errors
    /// If the log cannot be read, or the gaps cannot be stored. The log must not copy more of this leader then.
    pub fn note_leaders_gaps(
        self: &Arc<Self>,
        epoch: i32,
        gaps: &[LogGap],
    ) -> Result<(), ReadError> {
        self.store_named(gaps)?;
        let (losses, rewrites) = (&self.volume.losses, self.state.lock().segments.rewrites);
        let (offsets, mut found) = (self.offsets(), Vec::new());
        for part in unknown(&losses.of(&self.id), gaps, offsets) {
            let has_records = self.has_records_in(&part)?;
            found.push(
                self.loss(part, if has_records { LossStage::Unshared } else { LossStage::Served }),
            );
        }
        let (mut state, end) = (self.state.lock(), offsets.log_end);
        if state.deleted || state.segments.rewrites != rewrites {
            return Ok(());
        }
        let lsn = state.wal.applied_lsn;
        found.iter().for_each(|loss| losses.put(loss.clone(), lsn));
        if state.role.source == AppendSource::Following(epoch) {
            let is_within = gaps.iter().any(|gap| gap.offsets.start < end && end < gap.offsets.end);
            state.role.end_within_gap = is_within.then_some(end);
            state.role.has_current_names = true;
            let own = losses.of(&self.id);
            losses.update(&self.id, lsn, |loss| {
                loss.stage = next_stage(loss, &own, gaps, end);
                true
            });
        }
        drop(state);
        for loss in losses.of(&self.id).iter().filter(|loss| found.contains(loss)) {
            tracing::warn!(topic_id = %self.id.topic_id, "the leader has a gap: {loss}");
        }
        // After a crash, a Restart entry behind the checkpoint would pass for a deletion of these offsets.
        self.volume.awaits_checkpoint.store(true, std::sync::atomic::Ordering::Release);
        self.volume.save_losses();
        Ok(())
    }

    /// Stores the leader's gaps before the log copies them, because a crash may come before it notes them as its own.
    fn store_named(&self, gaps: &[LogGap]) -> Result<(), ReadError> {
        let losses = &self.volume.losses;
        if losses.are_named(&self.id, gaps) {
            return Ok(());
        }
        let named = gaps.iter().map(|gap| self.loss(gap.offsets.clone(), LossStage::Gap));
        let earlier = losses.name(&self.id, named.collect());
        if !gaps.is_empty()
            && let Err(error) = self.volume.make_stable()
        {
            losses.name(&self.id, earlier);
            return Err(ReadError::Io {
                path: self.volume.path().to_path_buf(),
                what: error.to_string(),
            });
        }
        Ok(())
    }

    /// The offset to which a follower must go back before it copies more of a leader with these gaps. That leader may have
    /// forgotten the epochs in a gap, so only a record behind the gaps proves that both logs have the same history.
    pub fn rewind_for(&self, gaps: &[LogGap]) -> Option<i64> {
        gaps.last().filter(|last| self.offsets().log_end <= last.offsets.end)?;
        let unshared = self.unshared();
        let overlaps = |gap: &&LogGap| {
            unshared.iter().any(|own| own.start < gap.offsets.end && gap.offsets.start < own.end)
        };
        gaps.iter().find(overlaps).map(|gap| gap.offsets.start)
    }

    /// The offsets that this log has and other replicas may lack, in ascending order.
    pub fn unshared(&self) -> Vec<Range<i64>> {
        offsets_where(&self.volume.losses.of(&self.id), |loss| loss.stage == LossStage::Unshared)
    }

    /// Takes the offsets below `deleted_to` out of the losses, because the leader has deleted their records.
    pub fn forget_deleted(&self, deleted_to: i64) {
        if self.volume.losses.of(&self.id).iter().any(|loss| loss.offsets.start < deleted_to) {
            self.volume.losses.update(&self.id, 0, |loss| loss.keep_from(deleted_to));
        }
    }

    /// Whether a batch in `offsets` has records, and is no stand-in.
    pub(crate) fn has_records_in(
        self: &Arc<Self>,
        offsets: &Range<i64>,
    ) -> Result<bool, ReadError> {
        let options =
            ReadOptions { max_bytes: SEARCH_BYTES, min_one_batch: true, upper: offsets.end };
        let mut from = offsets.start.max(self.offsets().log_start);
        while from < offsets.end {
            let slices = self.read_blocking(from, &options)?;
            if slices.bytes == 0 {
                break;
            }
            from = slices.next_offset;
            let bytes = slices.into_bytes();
            let is_found = batches(&bytes).map_while(Result::ok).any(|(header, batch)| {
                let marker = end_marker(&header, &batch).ok().flatten();
                header.base_offset < offsets.end
                    && header.records_count > 0
                    && !stands_in(&header, marker)
            });
            if is_found {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn loss(&self, offsets: Range<i64>, stage: LossStage) -> Loss {
        Loss { id: self.id.clone(), path: self.volume.path().to_path_buf(), offsets, stage }
    }
}

/// The parts of the leader's gaps below the log's end that none of its `own` losses describes. None crosses the log start.
fn unknown(own: &[Loss], gaps: &[LogGap], offsets: Offsets) -> Vec<Range<i64>> {
    let Offsets { log_start, log_end, .. } = offsets;
    let known = offsets_where(own, |loss| loss.stage != LossStage::Fetching);
    let first = LogGap::deleted_to(gaps, log_start);
    let mut parts = Vec::new();
    for Range { start, end } in gaps.iter().map(|gap| gap.offsets.clone()) {
        for part in [start.max(first)..end.min(log_start), start.max(log_start)..end.min(log_end)] {
            parts.extend(without(&[part], &known));
        }
    }
    parts
}

/// The stage of one of the `own` losses beside a leader with these gaps. A follower gains nothing by a cut if the leader
/// has all its gaps, and it accepts what the leader has accepted.
fn next_stage(loss: &Loss, own: &[Loss], gaps: &[LogGap], log_end: i64) -> LossStage {
    let leaders = |is_wanted: &dyn Fn(&LogGap) -> bool| {
        merged(gaps.iter().filter(|gap| is_wanted(gap)).map(|gap| gap.offsets.clone()).collect())
    };
    let is_shared = || {
        let open = offsets_where(own, |loss| loss.stage == LossStage::Gap);
        gaps.iter().all(|gap| gap.offsets.end <= log_end)
            && without(&open, &leaders(&|_| true)).is_empty()
    };
    if !(loss.stage == LossStage::Served || loss.stage == LossStage::Gap && is_shared()) {
        return loss.stage;
    }
    let accepted = leaders(&|gap| gap.is_accepted && gap.offsets.end <= log_end);
    match without(std::slice::from_ref(&loss.offsets), &accepted).is_empty() {
        true => LossStage::Accepted,
        false => LossStage::Served,
    }
}
