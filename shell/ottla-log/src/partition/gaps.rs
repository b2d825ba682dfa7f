//! Gaps: offset ranges of a log whose segment files are missing. The log serves its other records and keeps its log end offset, so
//! that no offset is reused. A gap is *awaited* until its records are back or the operator *accepts* the loss.

use std::ops::Range;

use bytes::Bytes;
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::PartitionLog;
use crate::loss::{Loss, offsets_where};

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

    /// The offset at which to truncate instead of `offset`: the start of the gap if `offset` lies in one. A partial gap would lack
    /// its filler segment, whose transaction markers are at the end of the gap.
    pub(super) fn outside_gaps(&self, offset: i64) -> i64 {
        let gaps = self.gap_ranges();
        let within = gaps.iter().find(|gap| gap.contains(&offset));
        within.map_or(offset, |gap| gap.start.max(self.offsets().log_start).min(offset))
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
}
