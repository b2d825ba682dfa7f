//! The differences between a checkpoint and the files.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use ottla_env::Disk;

use crate::error::DiskError;
use crate::loss::{Loss, merged};
use crate::recovery::absent::{self, AbsentSegments};
use crate::recovery::survey::SegmentChanges;

/// The result of the comparison.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The gaps of each log that has any, by its number.
    pub(crate) gaps: BTreeMap<u64, Vec<Range<i64>>>,
    /// The segments that stay listed although their files lack bytes: the log's number and the segment's offsets.
    pub(crate) marked: Vec<(u64, Range<i64>)>,
    /// The gaps of the last session. Files may have filled them since.
    pub(crate) earlier: Vec<Loss>,
    /// The logs whose folders may have records that the log does not list, by number. Each has the base offsets of its files
    /// that go on behind the start of a gap.
    pub(crate) with_surplus: BTreeMap<u64, Vec<i64>>,
    /// Numbers of the logs whose folders name no log.
    pub(crate) nameless: Vec<u64>,
    /// The checkpoint's file does not describe the segments.
    pub(crate) differs: bool,
    /// The logs whose segments are gone or back, by number. Each has the gaps whose batches its state has never seen.
    pub(crate) changed: BTreeMap<u64, Vec<Range<i64>>>,
    /// The segments in these gaps and in the earlier ones.
    pub(super) absent: AbsentSegments,
    /// The file of the absent segments lacks some.
    pub(super) has_new_absent: bool,
    /// Segments without fitting indexes: the log's number and the base offset.
    pub(crate) unindexed: Vec<(u64, i64)>,
    /// Likewise the segments that the cleaner has emptied, and whose files are missing.
    pub(super) fileless: Vec<(u64, i64)>,
}

impl Findings {
    /// Call this before a new gap is put on record: from then on no start notes the segments in it.
    pub(crate) fn save_new_absent<D: Disk>(&self, disk: &D, root: &Path) -> Result<(), DiskError> {
        if self.has_new_absent { absent::write(disk, root, &self.absent) } else { Ok(()) }
    }

    /// Returns the gaps among the known losses of a log, as the entries behind the checkpoint leave them.
    pub(super) fn take_known(
        &mut self,
        losses: &[&Loss],
        changes: &SegmentChanges,
    ) -> Vec<Range<i64>> {
        let (mut gaps, cut) = (Vec::new(), changes.cut_from.unwrap_or(i64::MAX));
        let is_left = |loss: &&&Loss| loss.offsets.end > changes.start && loss.offsets.start < cut;
        for loss in losses.iter().filter(is_left) {
            let offsets = loss.offsets.start.max(changes.start)..loss.offsets.end.min(cut);
            self.earlier.push(Loss { offsets: offsets.clone(), ..(*loss).clone() });
            gaps.push(offsets);
        }
        merged(gaps)
    }
}
