//! Reads whole batches of one segment, by offset or by timestamp.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchError, BatchHeader, Crc32c, records};

use super::walk::HeaderWalk;
use crate::index::ReadAt;

/// Consecutive whole batches with valid checksums.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchRun {
    /// `None` if the read was larger than its buffer.
    pub bytes: Option<Bytes>,
    /// The batches' place in the segment.
    pub range: Range<u64>,
    /// The offset after the last batch. Without batches, the requested offset.
    pub next_offset: i64,
    /// The batches skip some offsets at or after the requested one.
    pub has_gap: bool,
    /// The headers of the first batch, of the last batch, and of each batch whose leader epoch differs from the previous batch's.
    pub edges: Vec<BatchHeader>,
}

/// Limits of one read.
#[derive(Debug, Clone, Copy)]
pub struct BatchRunLimits {
    pub max_bytes: usize,
    /// The first batch may be larger than `max_bytes`.
    pub min_one_batch: bool,
    /// A read that is larger than this is verified in pieces of this size. It then returns only the batches' range in the file, not
    /// their bytes.
    pub buffer_bytes: usize,
}

/// A record that was found by its timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: i64,
    pub offset: i64,
    pub leader_epoch: i32,
}

/// Finds the first batch at or after `start_position` that holds `offset` or a later one. `None` if the segment has
/// none.
///
/// # Errors
/// Errors of the disk. `InvalidData` if there is no valid batch at a position.
pub fn find_batch(
    source: &(impl ReadAt + ?Sized),
    start_position: u64,
    offset: i64,
) -> io::Result<Option<(u64, BatchHeader)>> {
    let mut walk = HeaderWalk::new(source, start_position);
    while let Some((position, header)) = walk.next_batch()? {
        if header.last_offset() >= offset {
            return Ok(Some((position, header)));
        }
    }
    Ok(None)
}

/// Reads and checks batches from the one that holds the first of `offsets` on. They end below the end of `offsets`.
/// Returns `None` if there is no such batch, and an empty run if the first batch is too large.
///
/// # Errors
/// Errors of the disk. `InvalidData` if there is no valid batch at a position, or if the offsets do not rise.
pub fn read_batches(
    source: &(impl ReadAt + ?Sized),
    start_position: u64,
    offsets: Range<i64>,
    limits: BatchRunLimits,
) -> io::Result<Option<BatchRun>> {
    let Some((position, first)) = find_batch(source, start_position, offsets.start)? else {
        return Ok(None);
    };
    if first.last_offset() >= offsets.end {
        return Ok(None);
    }
    let mut end = position;
    let mut next_offset = offsets.start;
    let mut has_gap = false;
    let wanted = match first.size_in_bytes() {
        size if size <= limits.max_bytes => limits.max_bytes,
        size if limits.min_one_batch => size,
        _ => 0,
    };
    let limit = position.saturating_add(wanted as u64).min(source.size());
    let mut window = ReadWindow::new(source, position..limit, limits.buffer_bytes);
    let mut edges = Vec::new();
    let mut last = None::<BatchHeader>;
    while let Ok(header) = BatchHeader::parse(window.bytes_at(end, BATCH_HEADER_SIZE)?) {
        let after = end + header.size_in_bytes() as u64;
        if after > limit || header.last_offset() >= offsets.end {
            break;
        }
        let computed = window.checksum(end + CHECKSUM_FROM..after)?;
        if computed != header.crc && !planted(Plant::BitFlipServed) {
            return Err(invalid(BatchError::CrcMismatch { stored: header.crc, computed }));
        }
        // The first batch may begin before the requested offset.
        if header.base_offset < next_offset && end > position {
            let what = format!("offset {} is out of order at byte {end}", header.base_offset);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        has_gap |= header.base_offset > next_offset;
        (end, next_offset) = (after, header.next_offset());
        if last
            .replace(header)
            .is_none_or(|last| last.partition_leader_epoch != header.partition_leader_epoch)
        {
            edges.push(header);
        }
    }
    edges.extend(last);
    let range = position..end;
    Ok(Some(BatchRun { bytes: window.into_bytes(&range), range, next_offset, has_gap, edges }))
}

/// Finds the first record at or after `from_offset` whose timestamp is at least `timestamp`. Starts at
/// `start_position`.
///
/// # Errors
/// Errors of the disk. `InvalidData` if there is no valid batch at a position, or if its records cannot be read.
pub fn find_timestamp(
    source: &(impl ReadAt + ?Sized),
    start_position: u64,
    timestamp: i64,
    from_offset: i64,
    unpacked_bytes_max: usize,
) -> io::Result<Option<TimestampOffset>> {
    let mut walk = HeaderWalk::new(source, start_position);
    while let Some((position, header)) = walk.next_batch()? {
        if header.max_timestamp < timestamp || header.last_offset() < from_offset {
            continue;
        }
        let mut batch = vec![0; header.size_in_bytes()];
        source.read_exact_at(&mut batch, position)?;
        let found =
            find_timestamp_in(&header, &batch.into(), timestamp, from_offset, unpacked_bytes_max)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Like [`find_timestamp`], in one batch.
///
/// # Errors
/// `InvalidData` if its records cannot be read.
pub fn find_timestamp_in(
    header: &BatchHeader,
    batch: &Bytes,
    timestamp: i64,
    from_offset: i64,
    unpacked_bytes_max: usize,
) -> io::Result<Option<TimestampOffset>> {
    if header.max_timestamp < timestamp || header.last_offset() < from_offset {
        return Ok(None);
    }
    let mut records = records(header, batch, unpacked_bytes_max).map_err(invalid)?;
    while let Some(record) = records.next_ref() {
        let record = record.map_err(invalid)?;
        if record.timestamp >= timestamp && record.offset >= from_offset {
            return Ok(Some(TimestampOffset {
                timestamp: record.timestamp,
                offset: record.offset,
                leader_epoch: header.partition_leader_epoch,
            }));
        }
    }
    Ok(None)
}

/// A buffer that moves forward through a range of a segment.
struct ReadWindow<'a, S: ?Sized> {
    source: &'a S,
    buffer: Vec<u8>,
    /// The part of the segment that is in the buffer.
    held: Range<u64>,
    end: u64,
}

impl<'a, S: ReadAt + ?Sized> ReadWindow<'a, S> {
    fn new(source: &'a S, range: Range<u64>, buffer_bytes: usize) -> ReadWindow<'a, S> {
        let len = (range.end - range.start).min(buffer_bytes.max(BATCH_HEADER_SIZE) as u64);
        let held = range.start..range.start;
        ReadWindow { source, buffer: vec![0; len as usize], held, end: range.end }
    }

    /// The bytes from `position` on. There are at least `least`, unless the range ends before.
    fn bytes_at(&mut self, position: u64, least: usize) -> io::Result<&[u8]> {
        if (position + least as u64).min(self.end) > self.held.end {
            let len = (self.end - position).min(self.buffer.len() as u64);
            self.source.read_exact_at(&mut self.buffer[..len as usize], position)?;
            self.held = position..position + len;
        }
        let start = self.held.start;
        Ok(&self.buffer[(position - start) as usize..(self.held.end - start) as usize])
    }

    fn checksum(&mut self, mut range: Range<u64>) -> io::Result<u32> {
        let mut digest = Crc32c::default();
        while !range.is_empty() {
            let bytes = self.bytes_at(range.start, 1)?;
            let len = (range.end - range.start).min(bytes.len() as u64);
            digest.update(&bytes[..len as usize]);
            range.start += len;
        }
        Ok(digest.finish())
    }

    /// The bytes of a range that was read. `None` if the window has moved on from its start.
    fn into_bytes(mut self, range: &Range<u64>) -> Option<Bytes> {
        self.buffer.truncate((range.end - range.start) as usize);
        (self.held.start == range.start).then(|| self.buffer.into())
    }
}

/// The CRC of a batch covers its bytes from here on.
pub(super) const CHECKSUM_FROM: u64 = 21;

fn invalid(error: BatchError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
