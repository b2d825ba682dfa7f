//! Stand-ins: small segments with the transaction markers that a gap has swallowed.
//!
//! Consumers, followers, copies and Apache Kafka all learn a transaction's outcome from its marker. Without one, the
//! producer's next marker would decide. A stand-in has the last offsets of its gap, and those still count as missing.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_env::{Disk, Env, OpenOptions};
use ottla_protocol::records::{BatchHeader, BatchOptions, batches, control};

use super::PartitionLog;
use super::take_in::walk;
use crate::checkpoint::SegmentRecord;
use crate::error::{Corruption, DiskError};
use crate::index::FileView;
use crate::producers::{EndMarker, end_marker};
use crate::producers::{NO_COORDINATOR, stands_in};
use crate::segment::names::{SegmentFileKind, name};
use crate::segment::{Incoming, Segment};

/// The end of a transaction whose marker may be missing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LostMarker {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) first_offset: i64,
    pub(crate) outcome: Outcome,
}

/// In the order in which a small gap gives its offsets to markers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Aborted,
    /// Counts as aborted until the files are back.
    Unknown,
    Committed,
}

impl<E: Env> PartitionLog<E> {
    /// Markers at the last offsets of `gap`, as many as fit.
    pub(crate) fn stand_in_markers(
        &self,
        gap: &Range<i64>,
        mut endings: Vec<LostMarker>,
        timestamp: i64,
    ) -> Vec<u8> {
        self.report_unknown(gap, &endings);
        endings.sort_by_key(|ending| ending.outcome);
        endings.truncate(usize::try_from(gap.end - gap.start).unwrap_or(0));
        let markers = (gap.end - endings.len() as i64..).zip(endings);
        markers
            .flat_map(|(offset, ending)| self.stand_in_marker(offset, ending, timestamp))
            .collect()
    }

    pub(super) fn stand_in_marker(
        &self,
        base_offset: i64,
        ending: LostMarker,
        timestamp: i64,
    ) -> Bytes {
        let LostMarker { producer_id, producer_epoch, outcome, .. } = ending;
        let leader_epoch =
            self.state.lock().derived.epochs.epoch_for_offset(base_offset).unwrap_or(-1);
        let options = BatchOptions {
            base_offset,
            leader_epoch,
            producer_id,
            producer_epoch,
            ..BatchOptions::default()
        };
        let marker = control::end_transaction(
            options,
            timestamp,
            outcome == Outcome::Committed,
            NO_COORDINATOR,
        );
        marker.expect("a marker has only fixed fields")
    }

    /// Logs the `endings` whose outcome is lost with `gap`.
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

    /// Writes the stand-in of a gap behind the segment `before`. Without endings it has an empty batch, which tells a start
    /// in another directory that no marker is missing.
    pub(super) fn write_stand_in(
        &self,
        before: &SegmentRecord,
        gap: &Range<i64>,
        endings: Vec<LostMarker>,
    ) -> Result<SegmentRecord, DiskError> {
        // With the age of the segment before it, it does not hold up retention.
        let bytes = match endings.is_empty() {
            true => self.empty_batch(gap.end - 1),
            false => self.stand_in_markers(gap, endings, before.max_timestamp).into(),
        };
        let headers: Vec<_> = batches(&bytes).flatten().map(|(header, _)| header).collect();
        let (base_offset, config) = (headers[0].base_offset, self.config());
        let mut record = SegmentRecord::empty(base_offset, before.newest_ms());
        let mut segment = Segment::new(base_offset, record.created_ms, 0);
        for header in headers {
            let (last_offset, max_timestamp) = (header.last_offset(), header.max_timestamp);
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

/// Whether a segment has batches, and all of them only fill a gap.
pub(crate) fn is_stand_in<D: Disk>(
    disk: &D,
    folder: &Path,
    segment: &SegmentRecord,
) -> Result<bool, DiskError> {
    Ok(segment.size > 0 && each_header(disk, folder, segment, stands_in)?)
}

/// Shows the headers and markers of a segment to `visit`, while it returns true. Returns whether it has seen all.
pub(super) fn each_header<D: Disk>(
    disk: &D,
    folder: &Path,
    segment: &SegmentRecord,
    mut visit: impl FnMut(&BatchHeader, Option<EndMarker>) -> bool,
) -> Result<bool, DiskError> {
    if segment.size == 0 {
        return Ok(true);
    }
    let (path, mut seen) = (folder.join(name(segment.base_offset, SegmentFileKind::Log)), 0);
    let show = |position, header: &BatchHeader, batch: &Bytes| {
        let is_damaged = header.is_control() && header.verify_crc(batch).is_err();
        if is_damaged || !visit(header, end_marker(header, batch)?) {
            return Err(Corruption::new(position, "the walk ends here"));
        }
        seen = position + header.size_in_bytes() as u64;
        Ok(())
    };
    disk.open(&path, &OpenOptions::read_only())
        .and_then(|file| walk(&FileView { file: &file, size: segment.size }, 0, show))
        .map_err(DiskError::at("read", &path))?;
    Ok(seen == segment.size)
}
