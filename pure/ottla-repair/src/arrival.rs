//! Decides the bounds and the gaps of a log that is made from a folder, once the folder has been read.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

use ottla_format::checkpoint::PartitionRecord;
use ottla_format::error::DiskError;
use ottla_format::segment::HeaderWalk;
use ottla_format::segment::names::{SegmentFileKind, name};

use crate::aside::AsideNote;
use crate::listing::{FolderReader, is_stand_in};
use crate::loss::{Loss, merged, offsets_where, without};
use crate::plan::StartPlan;
use crate::survey::SurveyedLog;

/// A folder that [`crate::plan::StartRepair::TakeIn`] has read.
pub struct ArrivedFolder<'a> {
    /// The log that its files describe, with the number that it is to have.
    pub record: PartitionRecord,
    /// It was set aside, and is restored.
    pub note: Option<AsideNote>,
    /// The empty log with its name.
    pub replaces: Option<SurveyedLog>,
    /// The gaps that all directories of the node had before this start.
    pub node_losses: &'a [Loss],
}

impl StartPlan {
    /// Adds the log of a folder to the plan, and returns it. `None` if the folder must be set aside.
    ///
    /// # Errors
    /// Those of the `reader`.
    pub fn take_in(
        &mut self,
        ArrivedFolder { mut record, note, replaces, node_losses }: ArrivedFolder<'_>,
        reader: &dyn FolderReader,
    ) -> Result<Option<PartitionRecord>, DiskError> {
        let folder = self.root.join(record.id.to_string());
        keep_start(&mut record, note.as_ref());
        let found = record.log_start..record.log_end;
        let mut stand_ins = Vec::new();
        for segment in &record.segments {
            stand_ins.extend(is_stand_in(reader, &folder, segment)?.then_some(segment.base_offset));
        }
        let mut gaps = match missing_segments(reader, &folder, &record, &stand_ins) {
            // Readers report the damage.
            Err(error) if error.source.kind() == ErrorKind::InvalidData => Vec::new(),
            gaps => gaps?,
        };
        // An empty copy only gives way: the original in the other directory has the bounds. An empty log may have deleted other
        // records than those of a folder that was set aside.
        if let Some(log) = replaces.filter(|log| !log.copying.is_copy)
            && (!self.continue_log(&mut record, &log)
                || note.is_some() && record.log_start > found.start)
        {
            return Ok(None);
        }
        gaps.retain(|gap| gap.end > record.log_start);
        let known = self.findings.gaps.remove(&record.number).unwrap_or_default();
        gaps.extend(without(&merged(known), std::slice::from_ref(&found)));
        // A stand-in has the markers only for the gap that it was written for.
        let earlier = offsets_where(node_losses, |loss| loss.id == record.id);
        let is_unseen = |gap: &&Range<i64>| {
            !stand_ins.iter().any(|base| gap.contains(base))
                || !earlier.is_empty() && !earlier.contains(gap)
        };
        self.findings
            .changed
            .insert(record.number, gaps.iter().filter(is_unseen).cloned().collect());
        self.findings.gaps.insert(record.number, gaps);
        self.findings.taken_in.push(record.number);
        Ok(Some(record))
    }

    /// Gives a folder's record the bounds of the empty log that it replaces. False if that log has deleted its records.
    fn continue_log(&self, record: &mut PartitionRecord, log: &SurveyedLog) -> bool {
        let gaps = self.findings.gaps_of(log.number).iter();
        let log_start = gaps.map(|gap| gap.start).fold(log.log_start, i64::min);
        if log_start >= record.log_end {
            return false;
        }
        record.log_start = record.log_start.max(log_start);
        record.log_end = record.log_end.max(log.log_end);
        record.high_watermark = record.log_start;
        record.replicated = log.is_replicated;
        record.copying = log.copying;
        true
    }
}

/// Gives the log of a restored folder the start that it had when it was set aside with `note`.
pub fn keep_start(record: &mut PartitionRecord, note: Option<&AsideNote>) {
    let start = note.map(|note| note.log.offsets.start);
    if let Some(start) = start.filter(|start| (record.log_start..record.log_end).contains(start)) {
        record.log_start = start;
        record.high_watermark = record.high_watermark.max(start);
    }
}

/// The offsets between the segments of a folder that none of them has. Compaction leaves such holes too, so a folder with
/// its traces within a segment has none.
fn missing_segments(
    reader: &dyn FolderReader,
    folder: &Path,
    record: &PartitionRecord,
    stand_ins: &[i64],
) -> Result<Vec<Range<i64>>, DiskError> {
    let mut present = Vec::new();
    for segment in record.segments.iter().filter(|one| !stand_ins.contains(&one.base_offset)) {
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
    Ok(without(std::slice::from_ref(&(record.log_start..record.log_end)), &present))
}
