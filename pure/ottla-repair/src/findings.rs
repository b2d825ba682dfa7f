//! The differences that startup has found between a checkpoint and the files on disk.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. A *gap* is a range of a log's offsets whose segment
//! files are missing. A *log number* identifies a log within its data directory. The *manifest* is the file that records the gaps
//! across restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_trees::CollectTree;

use crate::changes::SegmentChanges;
use crate::loss::{Loss, merged};
use crate::manifest::AbsentSegments;

/// The result of the comparison.
#[derive(Debug, Default)]
pub struct Findings {
    /// The gaps (offset ranges whose files are missing) of each log that has any, by log number.
    pub gaps: BTreeMap<u64, Vec<Range<i64>>>,
    /// The segments to mark as damaged, because their files are missing or too short: the log number and the segment's offsets.
    pub marked: Vec<(u64, Range<i64>)>,
    /// The gaps that the manifest already listed before this startup. Restored files may have filled them since.
    pub earlier: Vec<Loss>,
    /// The logs whose folders may have records that the log does not list, by log number. The value has the base offsets of the
    /// files that continue past the start of a gap.
    pub with_extra_records: BTreeMap<u64, Vec<i64>>,
    /// Numbers of the logs that this startup has imported from folders.
    pub imported: Vec<u64>,
    /// Numbers of the logs whose `partition.metadata` lacks the line that identifies the log.
    pub nameless: Vec<u64>,
    /// The checkpoint on disk no longer describes the segments, so a new one must be written.
    pub differs: bool,
    /// The logs with segments that went missing or were restored, by log number. The value has the gaps whose batches were never
    /// applied to the log's producer state.
    pub changed: BTreeMap<u64, Vec<Range<i64>>>,
    /// Numbers of the logs whose replay has skipped missing files. Such a log lacks the leader epochs that begin in those files,
    /// even if their records were deleted or tiered and so leave no gap.
    pub skipped: Vec<u64>,
    /// The missing segments, both of the current gaps and of the `earlier` ones.
    pub absent: AbsentSegments,
    /// Some of the `absent` segments are not in the manifest yet. They must be written together with their gap, because the next
    /// checkpoint no longer lists them, so no later startup could find them.
    pub has_new_absent: bool,
    /// Segments whose indexes are missing or outdated: the log number and the base offset.
    pub unindexed: Vec<(u64, i64)>,
    /// Segments that the cleaner has emptied and whose files are missing: the log number and the base offset.
    pub fileless: Vec<(u64, i64)>,
    /// Numbers of the logs whose last records may have been in lost writes of the write-ahead log.
    pub unknown_ends: Vec<u64>,
}

impl Findings {
    /// The numbers of all logs that differ from their checkpoint.
    pub fn logs(&self) -> BTreeSet<u64> {
        let segments = self.unindexed.iter().chain(&self.fileless).map(|(number, _)| number);
        let keys =
            self.gaps.keys().chain(self.with_extra_records.keys()).chain(self.changed.keys());
        keys.chain(segments).chain(&self.nameless).chain(&self.unknown_ends).copied().collect_set()
    }

    pub fn gaps_of(&self, number: u64) -> &[Range<i64>] {
        self.gaps.get(&number).map_or(&[], Vec::as_slice)
    }

    /// Returns a log's recorded gaps, without the offsets that later WAL entries delete or truncate. Also adds them to `earlier`.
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
