//! Describes a segment from its files: with a few small reads if its indexes fit, otherwise by reading all of it.

use std::io;

use bytes::{Buf, Bytes};
use ottla_env::{Disk, File};
use ottla_protocol::records::BatchHeader;

use super::folder::DiskFolder;
use super::refusal;
use crate::config::LogConfig;
use crate::error::{Corruption, DiskError};
use crate::fault::OpenError;
use crate::producers::end_marker;
use crate::producers::is_filler_batch;
use crate::read::index::{AbortedTransaction, FileView, TxnIndex};
use crate::segment::names::SegmentFileKind::{self, Index, Log, TimeIndex};
use crate::segment::names::name;
use crate::segment::{HeaderWalk, IndexFiles, Segment, recover};
use crate::write::checkpoint::SegmentRecord;

/// A segment as it was found on the disk.
#[derive(Debug, Clone, Copy)]
pub(super) struct FoundSegment {
    pub(super) record: SegmentRecord,
    pub(super) next_offset: i64,
}

/// A segment that was read up to its end, or up to its first damaged batch.
pub(super) struct ScannedSegment {
    pub(super) found: FoundSegment,
    pub(super) damage: Option<Corruption>,
    indexes: IndexFiles,
}

/// Describes a segment with a few small reads: the last entry of each index, the first batch header, and the headers after the last
/// indexed batch. `None` if the indexes do not match the `.log`.
pub(super) fn read_summary<D: Disk>(
    folder: &DiskFolder<'_, D>,
    base_offset: i64,
) -> Result<Option<FoundSegment>, DiskError> {
    let entries = last_entry(folder, &name(base_offset, Index), 8)?.zip(last_entry(
        folder,
        &name(base_offset, TimeIndex),
        12,
    )?);
    let Some((mut place, mut time)) = entries else { return Ok(None) };
    let indexed = place.try_get_u32().ok().map(|relative| base_offset + i64::from(relative));
    let position = u64::from(place.try_get_u32().unwrap_or(0));
    let summary = folder.with_file(&name(base_offset, Log), |file, found| {
        let source = FileView { file, size: found.len };
        let mut record = SegmentRecord::empty(base_offset, found.modified_ms);
        if let (Ok(timestamp @ 0..), Ok(relative)) = (time.try_get_i64(), time.try_get_u32()) {
            record.max_timestamp = timestamp;
            record.max_timestamp_offset = base_offset + i64::from(relative);
        }
        if let Some((_, first)) = HeaderWalk::short(&source, 0).next_batch()? {
            record.first_timestamp = first.max_timestamp;
        }
        let mut fits = position == 0 || record.max_timestamp >= record.first_timestamp;
        record.size = position;
        let mut walk = HeaderWalk::new(&source, position);
        let mut next_offset = base_offset;
        while let Some((_, header)) = walk.next_batch()? {
            fits &= header.base_offset >= next_offset;
            record.note(header.last_offset(), header.max_timestamp, header.size_in_bytes());
            next_offset = header.next_offset();
        }
        fits &= indexed.unwrap_or(-1).max(record.max_timestamp_offset) < next_offset;
        Ok(fits.then_some(FoundSegment { record, next_offset }))
    });
    match summary {
        Err(error) if error.source.kind() == io::ErrorKind::InvalidData => Ok(None),
        summary => summary,
    }
}

/// The last entry of an index; no bytes if it has none. `None` if the file is missing, torn or still preallocated.
fn last_entry<D: Disk>(
    folder: &DiskFolder<'_, D>,
    name: &str,
    bytes: u8,
) -> Result<Option<Bytes>, DiskError> {
    let whole = folder.metadata(name)?.filter(|found| found.len.is_multiple_of(bytes.into()));
    let Some(found) = whole else { return Ok(None) };
    let Some(position) = found.len.checked_sub(bytes.into()) else { return Ok(Some(Bytes::new())) };
    let mut entry = vec![0; bytes.into()];
    folder.with_file(name, |file, _| file.read_exact_at(&mut entry, position))?;
    Ok(entry.iter().any(|byte| *byte != 0).then(|| entry.into()))
}

/// Reads and checks a whole segment, and calls `visit` for each batch. Changes nothing.
pub(super) fn scan<D: Disk>(
    folder: &DiskFolder<'_, D>,
    base_offset: i64,
    mut visit: impl FnMut(&BatchHeader, &Bytes),
) -> Result<ScannedSegment, OpenError> {
    let log = name(base_offset, Log);
    let scanned = folder.with_file(&log, |file, found| {
        let mut record = SegmentRecord::empty(base_offset, found.modified_ms);
        let empty = Segment::new(base_offset, 0, 0);
        let source = FileView { file, size: found.len };
        let recovered = recover(empty, &source, &LogConfig::default(), |_, header, batch| {
            record.note(header.last_offset(), header.max_timestamp, header.size_in_bytes());
            visit(header, batch);
        })?;
        if has_old_message(file, record.size, found.len)? {
            return Ok(None);
        }
        let (sealed, indexes) = recovered.segment.seal(0);
        let found = FoundSegment { record, next_offset: sealed.next_offset };
        Ok(Some(ScannedSegment { found, damage: recovered.corruption, indexes }))
    })?;
    scanned.ok_or_else(|| {
        let what = "it has records in a message format from before Kafka 0.11, which Ottla cannot read. With Kafka, \
                    delete these records or copy them to a new topic, then start Ottla again";
        refusal(folder.path().join(log), what)
    })
}

/// Whether a segment is a filler that recovery wrote in place of missing records: it has batches, and all are filler batches.
pub(super) fn is_gap_filler<D: Disk>(
    folder: &DiskFolder<'_, D>,
    base_offset: i64,
) -> Result<bool, OpenError> {
    let mut only_fills = true;
    let scanned = scan(folder, base_offset, |header, batch| {
        only_fills &= end_marker(header, batch).is_ok_and(|marker| is_filler_batch(header, marker));
    })?;
    Ok(only_fills && scanned.damage.is_none() && scanned.found.record.size > 0)
}

/// Whether a complete message of format 0 or 1 begins at `position`. Such a message must not be truncated as if it were damage.
fn has_old_message(file: &impl File, position: u64, size: u64) -> io::Result<bool> {
    // Offset, length, CRC and format.
    let mut head = [0; 17];
    if size - position < head.len() as u64 {
        return Ok(false);
    }
    file.read_exact_at(&mut head, position)?;
    let length = u64::from((&head[8..]).get_u32());
    let crc = u64::from((&head[12..]).get_u32());
    if head[16] > 1 || !(OLD_MESSAGE_BYTES_MIN..=size - position - 12).contains(&length) {
        return Ok(false);
    }
    if length > OLD_MESSAGE_BYTES_CHECKED {
        return Ok(true);
    }
    let mut message = vec![0; length as usize - 4];
    file.read_exact_at(&mut message, position + 16)?;
    Ok(u64::from(ottla_protocol::records::crc32(&message)) == crc)
}

const OLD_MESSAGE_BYTES_MIN: u64 = 14;
/// A longer message is assumed to be intact without checking its CRC.
const OLD_MESSAGE_BYTES_CHECKED: u64 = 16 << 20;

impl ScannedSegment {
    /// Truncates the `.log` at the damage, syncs it, and replaces the offset index and the time index.
    pub(super) fn save<D: Disk>(&self, folder: &DiskFolder<'_, D>) -> Result<(), DiskError> {
        let SegmentRecord { base_offset, size, .. } = self.found.record;
        folder.truncate_and_sync(&name(base_offset, Log), size)?;
        // Write the time index first. After a crash in between, an old time index next to a new offset index would look valid.
        folder.write(&name(base_offset, TimeIndex), &self.indexes.time)?;
        folder.write(&name(base_offset, Index), &self.indexes.offset)
    }

    /// Fails if the segment is damaged.
    pub(super) fn check<D: Disk>(&self, folder: &DiskFolder<'_, D>) -> Result<(), OpenError> {
        let Some(damage) = &self.damage else { return Ok(()) };
        let path = folder.path().join(name(self.found.record.base_offset, Log));
        Err(OpenError::Corrupt { path, what: damage.to_string() })
    }
}

/// Makes the transaction index of each segment agree with `aborted`.
pub(super) fn save_aborted<D: Disk>(
    folder: &DiskFolder<'_, D>,
    segments: &[SegmentRecord],
    mut aborted: &[AbortedTransaction],
) -> Result<(), DiskError> {
    for segment in segments.iter().rev() {
        let first = aborted.partition_point(|one| one.last_offset < segment.base_offset);
        let mut index = TxnIndex::new();
        aborted[first..].iter().for_each(|one| index.append(*one));
        aborted = &aborted[..first];
        let file = name(segment.base_offset, SegmentFileKind::TxnIndex);
        let bytes = index.encode();
        if folder.read(&file)?.unwrap_or_default() != bytes {
            folder.write(&file, &bytes)?;
        }
    }
    Ok(())
}
