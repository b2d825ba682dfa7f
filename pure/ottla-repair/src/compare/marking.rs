//! Finds the segments of a replicated log whose files are gone or cut short, and that a repair can fill in place.
//!
//! The checkpoint has the size of each and the state after it, so it stays in the log like a file that vanishes while the node
//! runs. The replica then keeps its other records, and fetches only this segment.

use std::ops::Range;

use ottla_protocol::Uuid;

use super::{ComparedLog, end_of};
use ottla_format::checkpoint::PartitionRecord;
use ottla_format::error::DiskError;
use ottla_format::segment::names::SegmentFileKind;

impl ComparedLog<'_> {
    /// The offsets of the segments to mark: none if all files fit. `None` if the log must be listed anew.
    pub(super) fn find_marked(
        &self,
        record: &PartitionRecord,
    ) -> Result<Option<Vec<Range<i64>>>, DiskError> {
        let mut marked = Vec::new();
        for (at, segment) in record.segments.iter().enumerate() {
            if self.fits(record, at)? {
                continue;
            }
            if marked.is_empty() && !self.is_repairable(record)
                || !self.lacks_only_bytes(record, at)
            {
                return Ok(None);
            }
            marked.push(segment.base_offset..end_of(record, at));
        }
        Ok(Some(marked))
    }

    /// A truncation in the replay reads the segments. A file that the log does not list shows a folder of another age.
    fn is_repairable(&self, record: &PartitionRecord) -> bool {
        let is_listed =
            |base| record.segments.binary_search_by_key(&base, |one| one.base_offset).is_ok();
        let first = record.segments.first().map_or(0, |first| first.base_offset);
        let mut logs = self.files.iter().filter(|file| file.kind == SegmentFileKind::Log);
        self.may_mark
            && record.replicated
            && record.id.topic_id != Uuid::ONE
            && self.changes.cut_from.is_none()
            && record.segments.iter().all(|one| !one.is_swap)
            && logs.all(|file| {
                !(first..record.log_end).contains(&file.base_offset) || is_listed(file.base_offset)
            })
    }

    fn lacks_only_bytes(&self, record: &PartitionRecord, at: usize) -> bool {
        let segment = &record.segments[at];
        let start = record.log_start.max(self.changes.start);
        // A replay goes on in the last segment.
        if self.follows_crash && at + 1 == record.segments.len() {
            return false;
        }
        // People remove the oldest files on all nodes of a full cluster. The log then starts later, and readers go on.
        let Some(file) = self.file_of(segment) else {
            let is_there = |before: usize| {
                let one = &record.segments[before];
                one.size > 0 && end_of(record, before) > start && self.file_of(one).is_some()
            };
            return (0..at).any(is_there);
        };
        // A file from before a cleaning may be shorter too.
        file.len < segment.size && segment.base_offset >= record.cleaned_end
    }
}
