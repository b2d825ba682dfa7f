//! Gaps that missing files leave in a log. The log serves its other records and keeps its end.

use std::ops::Range;

use bytes::Bytes;
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::PartitionLog;
use crate::loss::{Loss, offsets_where};

impl<E: Env> PartitionLog<E> {
    /// Whether the log lacks records that may still come back, or has damaged ones. A copy in another directory would not know it.
    pub fn awaits_records(&self) -> bool {
        self.is_damaged() || self.skips_awaited_records() && !planted(Plant::MoveHidesGap)
    }

    /// Whether readers skip records that may still come back. They get an error for damaged ones.
    pub fn skips_awaited_records(&self) -> bool {
        self.volume.losses.of(&self.id).iter().any(Loss::is_awaited)
    }

    /// Whether the log has any loss, also an accepted one.
    pub(crate) fn has_losses(&self) -> bool {
        self.volume.losses.concern(&self.id)
    }

    /// Keeps the accepted ones among the `losses` that the replica had in another directory. It is here since `lsn`.
    pub(crate) fn inherit_losses(&self, losses: Vec<Loss>, lsn: u64) {
        for loss in losses.into_iter().filter(|loss| loss.is_accepted) {
            self.volume.losses.put(self.loss(loss.offsets, true), lsn);
        }
    }

    /// The offsets of all gaps, accepted ones too.
    pub(super) fn gap_ranges(&self) -> Vec<Range<i64>> {
        offsets_where(&self.volume.losses.of(&self.id), |_| true)
    }

    /// The offset at which to cut the log instead of `offset`. A part of a gap would lack the markers of its stand-in.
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
