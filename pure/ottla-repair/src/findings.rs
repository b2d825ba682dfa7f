//! The differences between a checkpoint and the files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::changes::SegmentChanges;
use crate::loss::{Loss, merged};
use crate::manifest::AbsentSegments;

/// The result of the comparison.
#[derive(Debug, Default)]
pub struct Findings {
    /// The gaps of each log that has any, by its number.
    pub gaps: BTreeMap<u64, Vec<Range<i64>>>,
    /// The segments that stay listed although their files lack bytes: the log's number and the segment's offsets.
    pub marked: Vec<(u64, Range<i64>)>,
    /// The gaps of the last session. Files may have filled them since.
    pub earlier: Vec<Loss>,
    /// The logs whose folders may have records that the log does not list, by number. Each has the base offsets of its files
    /// that go on behind the start of a gap.
    pub with_surplus: BTreeMap<u64, Vec<i64>>,
    /// Numbers of the logs that this start has made from folders.
    pub taken_in: Vec<u64>,
    /// Numbers of the logs whose folders name no log.
    pub nameless: Vec<u64>,
    /// The checkpoint's file does not describe the segments.
    pub differs: bool,
    /// The logs whose segments are gone or back, by number. Each has the gaps whose batches its state has never seen.
    pub changed: BTreeMap<u64, Vec<Range<i64>>>,
    /// Numbers of the logs whose replay has skipped missing files. They lack the leader epochs that begin there, also if those
    /// records are deleted or tiered and leave no gap.
    pub skipped: Vec<u64>,
    /// The segments in these gaps and in the earlier ones.
    pub absent: AbsentSegments,
    /// The manifest lacks some of them. It must get them with their gap: from then on no start notes them.
    pub has_new_absent: bool,
    /// Segments without fitting indexes: the log's number and the base offset.
    pub unindexed: Vec<(u64, i64)>,
    /// Likewise the segments that the cleaner has emptied, and whose files are missing.
    pub fileless: Vec<(u64, i64)>,
    /// Numbers of the logs whose last records may have been in lost writes of the write-ahead log.
    pub unknown_ends: Vec<u64>,
}

impl Findings {
    /// The numbers of all logs that differ from their checkpoint.
    pub fn logs(&self) -> BTreeSet<u64> {
        let segments = self.unindexed.iter().chain(&self.fileless).map(|(number, _)| number);
        let keys = self.gaps.keys().chain(self.with_surplus.keys()).chain(self.changed.keys());
        keys.chain(segments).chain(&self.nameless).chain(&self.unknown_ends).copied().collect()
    }

    pub fn gaps_of(&self, number: u64) -> &[Range<i64>] {
        self.gaps.get(&number).map_or(&[], Vec::as_slice)
    }

    /// Returns the gaps among the known losses of a log, as the entries behind the checkpoint leave them.
    pub(crate) fn take_known(
        &mut self,
        losses: &[&Loss],
        changes: &SegmentChanges,
    ) -> Vec<Range<i64>> {
        let mut gaps = Vec::new();
        let cut = changes.cut_from.unwrap_or(i64::MAX);
        let is_left = |loss: &&&Loss| loss.offsets.end > changes.start && loss.offsets.start < cut;
        for loss in losses.iter().filter(is_left) {
            let offsets = loss.offsets.start.max(changes.start)..loss.offsets.end.min(cut);
            self.earlier.push(Loss { offsets: offsets.clone(), ..(*loss).clone() });
            gaps.push(offsets);
        }
        merged(gaps)
    }
}
