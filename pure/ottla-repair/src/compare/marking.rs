//! Finds the segments of a replicated log whose files are missing or too short, and that can be refetched from another replica.
//!
//! The checkpoint has the size of each such segment and the log's state after it. So the segment stays in the log and is marked as
//! damaged, like a file that vanishes while the node runs. The replica keeps its other records, and fetches only this segment.

use std::ops::Range;

use ottla_protocol::Uuid;

use super::{ComparedLog, end_of};
use ottla_format::checkpoint::PartitionRecord;
use ottla_format::error::DiskError;
use ottla_format::segment::names::SegmentFileKind;

impl ComparedLog<'_> {
    /// The offsets of the segments to mark as damaged, which is empty if all files match the checkpoint. `None` if marking is not
    /// enough, so that the segment list must be rebuilt.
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

    /// Whether segments of this log may be marked. That is not so if the replay will truncate the log, which reads the segments, or
    /// if the folder has an unlisted segment file, which shows that it is older or newer than the checkpoint.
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
        let start = record.local_log_start.max(self.changes.start);
        // After a crash, the replay appends to the last segment, so that segment must be complete.
        if self.follows_crash && at + 1 == record.segments.len() {
            return false;
        }
        // Missing files at the start of the log are not marked: operators delete the oldest files on all nodes when the disks are
        // full. The log then starts at a later offset, and consumers continue there.
        let Some(file) = self.file_of(segment) else {
            let is_there = |before: usize| {
                let one = &record.segments[before];
                one.size > 0 && end_of(record, before) > start && self.file_of(one).is_some()
            };
            return (0..at).any(is_there);
        };
        // In the compacted part, a shorter file may be another version of the segment, and not a truncated one.
        file.len < segment.size && segment.base_offset >= record.cleaned_end
    }
}
