//! The gaps of a log as its replica acts on them. A follower is cut back to its first gap, and fetches the rest anew.
//!
//! A replica that may be elected must keep its log end. So a log *keeps* its gaps once it has led with them, or has found
//! that its leader lacks those records too. No follower copies a gap that is not accepted ([`LogGap::barrier`]).

use std::ops::Range;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::batches;

use super::PartitionLog;
use super::role::AppendSource;
use crate::fault::ReadError;
use crate::loss::{LogGap, Loss, merged, offsets_where, without};
use crate::options::ReadOptions;
use crate::producers::{end_marker, stands_in};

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
            let ranges = offsets_where(&own, |loss| loss.is_accepted == is_accepted);
            gaps.extend(ranges.into_iter().map(|offsets| LogGap { offsets, is_accepted }));
        }
        gaps.sort_by_key(|gap| gap.offsets.start);
        let deleted_to = LogGap::deleted_to(&gaps, self.offsets().log_start);
        gaps.retain(|gap| gap.offsets.end > deleted_to);
        gaps
    }

    /// From the first to the last offset that a follower must fetch anew. `None` for a log that keeps all of its gaps.
    pub fn missing(&self) -> Option<Range<i64>> {
        let own = self.volume.losses.of(&self.id);
        own.first()?;
        let kept_end = self.state.lock().role.kept_gaps_end;
        let open = offsets_where(&own, |loss| loss.is_awaited() && loss.offsets.end > kept_end);
        Some(open.first()?.start..open.last()?.end)
    }

    /// The first offset of each gap, accepted ones too, in ascending order.
    pub fn gap_starts(&self) -> Vec<i64> {
        let own = self.volume.losses.of(&self.id);
        let mut starts: Vec<i64> = own.iter().map(|gap| gap.offsets.start).collect();
        starts.sort_unstable();
        starts
    }

    /// The offset below which the records were deleted. Missing files may have raised the log start further.
    pub fn deleted_to(&self) -> i64 {
        self.whole_start().min(self.offsets().earliest)
    }

    /// The local start without the gaps at the log's front.
    pub fn whole_start(&self) -> i64 {
        LogGap::deleted_to(&self.gaps(), self.offsets().log_start)
    }

    /// Gives up fetching the missing records below the leader's log start. Their gaps stay until a deletion ends them, because
    /// the leader may only lack their files too.
    pub fn keep_gaps_below(&self, log_start: i64) {
        let mut state = self.state.lock();
        state.role.kept_gaps_end =
            state.role.kept_gaps_end.max(log_start.min(state.offsets.log_end));
    }

    /// Keeps the gaps that the leader of `epoch` has too, because a cut would gain nothing. Accepts those that it has accepted.
    pub fn compare_gaps(&self, epoch: i32, leaders: &[LogGap]) {
        let (Some(last), losses) = (leaders.last(), &self.volume.losses) else { return };
        let lacks_all = |own: &[Range<i64>], is_wanted: fn(&&LogGap) -> bool| {
            let gaps = leaders.iter().filter(is_wanted).map(|gap| gap.offsets.clone());
            without(own, &merged(gaps.collect())).is_empty()
        };
        let mut state = self.state.lock();
        let (log_end, role) = (state.offsets.log_end, &mut state.role);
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

    /// Notes the leader's accepted gaps that this log has passed since it ended at `before`, or begins behind. A coordinator
    /// must know where its records have a hole.
    pub fn note_accepted(&self, leaders: &[LogGap], before: i64) {
        let state = self.state.lock();
        let (own, known) = (state.offsets, self.gap_ranges());
        for LogGap { offsets, .. } in leaders.iter().filter(|gap| gap.is_accepted && !state.deleted)
        {
            let passed = offsets.start..offsets.end.min(own.log_end);
            let is_passed = before < passed.end || offsets.end <= own.log_start;
            if is_passed && !without(std::slice::from_ref(&passed), &known).is_empty() {
                self.volume.losses.put(self.loss(passed, true), state.wal.applied_lsn);
                // A start takes the gaps of a log from its checkpoint on.
                self.volume.awaits_checkpoint.store(true, std::sync::atomic::Ordering::Release);
            }
        }
    }

    /// Takes the offsets below `deleted_to` out of the losses, because the leader has deleted their records.
    pub fn forget_deleted(&self, deleted_to: i64) {
        if self.volume.losses.of(&self.id).iter().any(|loss| loss.offsets.start < deleted_to) {
            self.volume.losses.update(&self.id, 0, |loss| loss.keep_from(deleted_to));
        }
    }

    /// Whether a batch in `offsets` has records, and is no stand-in. Blocks.
    ///
    /// # Errors
    /// Those of a read.
    pub fn has_records_in(self: &Arc<Self>, offsets: &Range<i64>) -> Result<bool, ReadError> {
        let options =
            ReadOptions { max_bytes: SEARCH_BYTES, min_one_batch: true, upper: offsets.end };
        let mut from = offsets.start.max(self.offsets().log_start);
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

/// Whether one of these batches begins below `end`, has records, and is no stand-in.
pub fn has_records_below(bytes: &bytes::Bytes, end: i64) -> bool {
    batches(bytes).map_while(Result::ok).any(|(header, batch)| {
        let marker = end_marker(&header, &batch).ok().flatten();
        header.base_offset < end && header.records_count > 0 && !stands_in(&header, marker)
    })
}
