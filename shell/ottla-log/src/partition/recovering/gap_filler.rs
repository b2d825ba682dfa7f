//! Writes *filler segments*: small segments with the transaction markers that were lost in a gap (a range of missing segment
//! files). A filler uses the last offsets of its gap, and those offsets still count as missing.

use std::ops::Range;

use ottla_env::{Disk, Env};
use ottla_protocol::records::batches;
use ottla_repair::outcomes::{LostMarker, Outcome};
use ottla_trees::IndirectSort;

use super::RecoveringLog;
use crate::error::DiskError;
use crate::segment::{Incoming, Segment};
use crate::write::checkpoint::SegmentRecord;

impl<E: Env> RecoveringLog<E> {
    /// Builds the markers for `endings` at the last offsets of `gap`, as many as fit.
    pub(crate) fn filler_markers(
        &self,
        gap: &Range<i64>,
        mut endings: Vec<LostMarker>,
        timestamp: i64,
    ) -> Vec<u8> {
        self.report_unknown(gap, &endings);
        endings.indirect_sort_by_key(|ending| ending.outcome);
        endings.truncate(usize::try_from(gap.end - gap.start).unwrap_or(0));
        let markers = (gap.end - endings.len() as i64..).zip(endings);
        markers.flat_map(|(offset, ending)| self.filler_marker(offset, ending, timestamp)).collect()
    }

    /// Logs an error for each transaction in `endings` whose outcome was lost with `gap`.
    pub(super) fn report_unknown(&self, gap: &Range<i64>, endings: &[LostMarker]) {
        for ending in endings.iter().filter(|ending| ending.outcome == Outcome::Unknown) {
            tracing::error!(
                partition = %self.id, producer_id = ending.producer_id, first_offset = ending.first_offset,
                "the outcome of a transaction is lost with the offsets {} to {}, so it counts as aborted; put the \
                 files back, or read its records with read_uncommitted",
                gap.start, gap.end - 1
            );
        }
    }

    /// Writes the filler segment for a gap that follows the segment `before`. If no transaction ends in the gap, the filler has one
    /// empty batch. If the folder is later moved to another directory, that batch tells recovery there that no marker is missing.
    pub(super) fn write_gap_filler(
        &self,
        before: &SegmentRecord,
        gap: &Range<i64>,
        endings: Vec<LostMarker>,
    ) -> Result<SegmentRecord, DiskError> {
        // Use the timestamp of the previous segment, so that the filler does not delay retention.
        let bytes = match endings.is_empty() {
            true => self.empty_batch(gap.end - 1),
            false => self.filler_markers(gap, endings, before.max_timestamp).into(),
        };
        let headers: Vec<_> = batches(&bytes).flatten().map(|(header, _)| header).collect();
        let base_offset = headers[0].base_offset;
        let config = self.config();
        let mut record = SegmentRecord::empty(base_offset, before.newest_ms());
        let mut segment = Segment::new(base_offset, record.created_ms, 0);
        for header in headers {
            let last_offset = header.last_offset();
            let max_timestamp = header.max_timestamp;
            record.note(last_offset, max_timestamp, header.size_in_bytes());
            let size = header.size_in_bytes() as u64;
            segment.add(&Incoming { size, max_timestamp, last_offset }, &config);
        }
        let (_, indexes) = segment.seal(record.created_ms);
        self.write_indexes(base_offset, &indexes, &mut self.files.lock())?;
        let path = self.log_path(base_offset);
        let replaced = self.volume.env.disk().replace_file(&path, &bytes);
        replaced.map_err(DiskError::at("replace", &path))?;
        self.volume.handles.forget(&path);
        Ok(record)
    }
}
