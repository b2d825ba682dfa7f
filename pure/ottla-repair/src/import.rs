//! Imports a partition folder that an operator has moved here or restored: decides the offsets and the gaps of the new log.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use ottla_format::checkpoint::PartitionRecord;
use ottla_format::error::DiskError;
use ottla_format::segment::HeaderWalk;
use ottla_format::segment::names::{SegmentFileKind, name};

use crate::aside::AsideNote;
use crate::listing::{FolderReader, is_gap_filler};
use crate::loss::{Loss, merged, offsets_where, without};
use crate::plan::StartPlan;
use crate::survey::SurveyedLog;

/// A folder that [`crate::plan::StartRepair::ImportFolder`] has read.
pub struct ImportedFolder<'a> {
    /// The log as its files describe it, with the log number that it will get.
    pub record: PartitionRecord,
    /// Set if the folder had been set aside (renamed to `-stray`) and the operator has renamed it back.
    pub note: Option<AsideNote>,
    /// The existing empty log with the same name, which the imported log replaces.
    pub replaces: Option<SurveyedLog>,
    /// The gaps that were on record in any directory of the node before this startup.
    pub node_losses: &'a [Loss],
}

impl StartPlan {
    /// Adds the folder's log to the plan and returns it. `None` if it cannot be imported, so that the folder must be set aside.
    ///
    /// # Errors
    /// If the `reader` cannot read a segment.
    pub fn import_folder(
        &mut self,
        ImportedFolder { mut record, note, replaces, node_losses }: ImportedFolder<'_>,
        reader: &dyn FolderReader,
    ) -> Result<Option<PartitionRecord>, DiskError> {
        let folder = self.root.join(record.id.to_string());
        keep_start(&mut record, note.as_ref());
        let found = record.local_log_start..record.log_end;
        let mut gap_fillers = Vec::new();
        for segment in &record.segments {
            gap_fillers
                .extend(is_gap_filler(reader, &folder, segment)?.then_some(segment.base_offset));
        }
        let mut gaps = match missing_segments(reader, &folder, &record, &gap_fillers) {
            // A corrupt segment does not stop the import. The damage is reported when the segment is read.
            Err(error) if error.source.kind() == ErrorKind::InvalidData => Vec::new(),
            gaps => gaps?,
        };
        // The imported log takes over the offsets of the empty log that it replaces, unless that log is only a future replica,
        // whose original in another directory has the offsets. A folder that was set aside is not imported if that would raise its
        // start offset: the empty log may have deleted different records with the same offsets.
        if let Some(log) = replaces.filter(|log| !log.copying.is_copy)
            && (!self.continue_log(&mut record, &log)
                || note.is_some() && record.local_log_start > found.start)
        {
            return Ok(None);
        }
        gaps.retain(|gap| gap.end > record.local_log_start);
        let known = self.findings.gaps.remove(&record.number).unwrap_or_default();
        gaps.extend(without(&merged(known), std::slice::from_ref(&found)));
        // A gap filler segment has transaction markers only for the gap that it was written for.
        let earlier = offsets_where(node_losses, |loss| loss.id == record.id);
        let is_unseen = |gap: &&Range<i64>| {
            !gap_fillers.iter().any(|base| gap.contains(base))
                || !earlier.is_empty() && !earlier.contains(gap)
        };
        self.findings
            .changed
            .insert(record.number, gaps.iter().filter(is_unseen).cloned().collect());
        self.findings.gaps.insert(record.number, gaps);
        self.findings.imported.push(record.number);
        Ok(Some(record))
    }

    /// Extends `record` with the offsets of the empty log that it replaces. False if that log has already deleted all of its
    /// offsets.
    fn continue_log(&self, record: &mut PartitionRecord, log: &SurveyedLog) -> bool {
        let gaps = self.findings.gaps_of(log.number).iter();
        let local_log_start = gaps.map(|gap| gap.start).fold(log.local_log_start, i64::min);
        if local_log_start >= record.log_end {
            return false;
        }
        record.local_log_start = record.local_log_start.max(local_log_start);
        record.log_end = record.log_end.max(log.log_end);
        record.high_watermark = record.local_log_start;
        record.replicated = log.is_replicated;
        record.copying = log.copying;
        true
    }
}

/// Restores the local log start offset that a folder's log had when it was set aside, as written in its `note`.
pub fn keep_start(record: &mut PartitionRecord, note: Option<&AsideNote>) {
    let start = note.map(|note| note.log.offsets.start);
    if let Some(start) =
        start.filter(|start| (record.local_log_start..record.log_end).contains(start))
    {
        record.local_log_start = start;
        record.high_watermark = record.high_watermark.max(start);
    }
}

/// The offset ranges that no segment in the folder covers. Compaction also leaves such ranges, so the result is empty if any
/// segment shows signs of compaction.
fn missing_segments(
    reader: &dyn FolderReader,
    folder: &Path,
    record: &PartitionRecord,
    gap_fillers: &[i64],
) -> Result<Vec<Range<i64>>, DiskError> {
    let mut present = Vec::new();
    for segment in record.segments.iter().filter(|one| !gap_fillers.contains(&one.base_offset)) {
        let path = folder.join(name(segment.base_offset, SegmentFileKind::Log));
        let unread = |error| DiskError::at("read", &path)(error);
        let source = reader.open(&path).map_err(unread)?.sized(segment.size);
        let mut walk = HeaderWalk::new(&source, 0);
        let mut end = segment.base_offset;
        while let Some((_, header)) = walk.next_batch().map_err(unread)? {
            if header.base_offset > end || header.records_count <= header.last_offset_delta {
                return Ok(Vec::new());
            }
            end = header.next_offset();
        }
        if segment.size == 0 && segment.base_offset < record.log_end {
            return Ok(Vec::new());
        }
        present.push(segment.base_offset..end);
    }
    Ok(without(std::slice::from_ref(&(record.local_log_start..record.log_end)), &present))
}
