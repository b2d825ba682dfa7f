//! Imports a partition folder at startup. An operator has moved the folder into this data directory or restored it from a backup,
//! so no log of the directory uses it yet. The import makes it a log, and this file decides that log's offsets and gaps.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *gap filler* is a small segment that recovery writes at
//! the end of a gap, with replacements for the transaction markers that were lost in it. A folder that cannot be imported is *set
//! aside*: it is renamed to end in `-stray`, and its records are kept but not served.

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

/// A partition folder that startup has read for [`crate::plan::StartRepair::ImportFolder`], and the facts needed to import it.
pub struct ImportedFolder<'a> {
    /// The state of the log as read from the folder's files. It already has the number that will identify it in this data
    /// directory.
    pub record: PartitionRecord,
    /// The folder's `ottla.aside` file. It exists if the node had renamed the folder to `-stray`, and the operator has renamed it
    /// back.
    pub note: Option<AsideNote>,
    /// An empty log of this data directory with the same topic name and partition, if there is one. The imported log replaces it.
    pub replaces: Option<SurveyedLog>,
    /// The gaps (missing offset ranges) that any data directory of the node had recorded before this startup.
    pub node_losses: &'a [Loss],
}

impl StartPlan {
    /// Records the import and the folder's gaps in the recovery plan, and returns the state of the new log. Returns `None` if the
    /// folder cannot be imported, in which case the caller must set it aside.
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
        // The imported log continues the offsets of the empty log that it replaces, so that no offset is assigned twice. This does
        // not apply if the empty log is a future replica (KIP-113), because then the current replica in another directory keeps the
        // offsets.
        //
        // A folder that comes back from `-stray` is rejected if this would raise its start offset. The records that the empty log
        // deleted at those offsets may have been different ones, so nothing proves that the folder's records may be deleted.
        if let Some(log) = replaces.filter(|log| !log.copying.is_copy)
            && (!self.continue_log(&mut record, &log)
                || note.is_some() && record.local_log_start > found.start)
        {
            return Ok(None);
        }
        gaps.retain(|gap| gap.end > record.local_log_start);
        let known = self.findings.gaps.remove(&record.number).unwrap_or_default();
        gaps.extend(without(&merged(known), std::slice::from_ref(&found)));
        // Find the gaps whose transaction markers are unknown, so that a later step writes replacements. The markers of a gap are
        // known only if it has a gap filler, and if the gap equals one that the node had recorded for the partition (or none was
        // recorded). A gap filler has markers only for the exact range that it was written for.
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

    /// Makes the imported log (`record`) continue the empty `log` that it replaces: raises its start and end offsets to those of
    /// `log`, and copies the replication state. Returns false and changes nothing if `log` has already deleted every offset that
    /// the folder has.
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

/// Gives a restored folder the local log start offset that its log had when it was renamed to `-stray`, so that deleted records do
/// not come back. That offset is in the folder's `note`, the file `ottla.aside`.
pub fn keep_start(record: &mut PartitionRecord, note: Option<&AsideNote>) {
    let start = note.map(|note| note.log.offsets.start);
    if let Some(start) =
        start.filter(|start| (record.local_log_start..record.log_end).contains(start))
    {
        record.local_log_start = start;
        record.high_watermark = record.high_watermark.max(start);
    }
}

/// Returns the log's offset ranges that no segment in the folder covers, not counting the segments at the base offsets
/// `gap_fillers`. Returns none if any segment looks compacted, because offsets that compaction removed cannot be told from a
/// missing file.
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
