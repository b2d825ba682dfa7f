//! Finds extra records: those in a log's folder that do not fit into the log. An operator must have put them there, so startup
//! moves them to a `-stray` folder instead of deleting them.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. A *gap filler* is a small segment that recovery writes at
//! the end of a gap, with replacements for the transaction markers that were lost in it.

use std::ops::Range;
use std::path::Path;

use ottla_format::checkpoint::SegmentRecord;
use ottla_format::error::DiskError;
use ottla_protocol::records::BATCH_HEADER_SIZE;

use crate::listing::{FolderReader, is_gap_filler};

/// The records in a log's folder that do not belong to the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExtraRecords {
    /// Base offset and length of whole files.
    pub files: Vec<(i64, u64)>,
    /// The segments whose files are longer than the segment.
    pub longer: Vec<SegmentRecord>,
}

impl ExtraRecords {
    /// Finds unlisted `files` in the `gaps` and between the segments, and bytes after the end of a listed segment.
    ///
    /// After a crash, only files in the gaps count, and the ends of the `broken` files, which reach into a gap. Anything else is
    /// the node's own data, which was replaced or never acknowledged.
    pub fn find(
        mut files: Vec<(i64, u64)>,
        listed: &[SegmentRecord],
        log_end: i64,
        gaps: &[Range<i64>],
        follows_crash: bool,
        broken: &[i64],
    ) -> ExtraRecords {
        let counted = files.iter().filter(|(base, _)| !follows_crash || broken.contains(base));
        let longer = counted.filter_map(|(base, size)| {
            let at = listed.binary_search_by_key(base, |one| one.base_offset).ok()?;
            Some(listed[at]).filter(|one| !one.is_swap && *size > one.size)
        });
        let longer = longer.collect();
        // The old files that a compacted segment replaces still exist until its `.swap` file is renamed. They are not extra.
        let from =
            if listed.iter().any(|one| one.is_swap) { listed.last() } else { listed.first() };
        let from = from.map_or(log_end, |one| one.base_offset);
        files.retain(|(base, size)| {
            let is_foreign =
                !follows_crash && *base >= from || gaps.iter().any(|gap| gap.contains(base));
            let is_listed = listed.binary_search_by_key(base, |one| one.base_offset).is_ok();
            // Skip a file that only has room for one batch header. It is the empty batch that ends a gap, and has no records.
            is_foreign && !is_listed && *size > BATCH_HEADER_SIZE as u64
        });
        ExtraRecords { files, longer }
    }

    /// Removes from the extra records the gap fillers whose gaps were filled by restored files. They have no real records, so
    /// startup deletes them.
    ///
    /// # Errors
    /// If a segment cannot be read.
    pub fn without_gap_fillers(
        self,
        reader: &dyn FolderReader,
        folder: &Path,
        gaps: &[Range<i64>],
    ) -> Result<ExtraRecords, DiskError> {
        let mut files = Vec::new();
        for (base_offset, size) in self.files {
            let segment = SegmentRecord { size, ..SegmentRecord::empty(base_offset, 0) };
            if gaps.iter().any(|gap| gap.contains(&base_offset))
                || !is_gap_filler(reader, folder, &segment)?
            {
                files.push((base_offset, size));
            }
        }
        Ok(ExtraRecords { files, ..self })
    }

    /// The base offsets of the files with such records.
    pub fn base_offsets(&self) -> impl Iterator<Item = i64> {
        let longer = self.longer.iter().map(|segment| segment.base_offset);
        longer.chain(self.files.iter().map(|(base_offset, _)| *base_offset))
    }
}
