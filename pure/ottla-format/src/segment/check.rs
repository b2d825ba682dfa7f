//! Iterates over a segment, checks each batch, and continues after damaged bytes. Pure.
//!
//! A batch's CRC does not cover its offset, length, leader epoch and magic byte. These fields are checked against the neighbouring
//! batches and the log's leader epochs.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader, Crc32c};

use super::read::CHECKSUM_FROM;
use crate::epochs::EpochEntry;
use crate::index::ReadAt;

/// The next part of a segment.
#[derive(Debug)]
pub enum SegmentPart {
    Whole(BatchHeader, Bytes),
    Damaged(DamagedPart),
}

/// Damaged bytes between two valid batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedPart {
    pub bytes: Range<u64>,
    /// The offsets between the two valid batches. In a compacted log, the damaged bytes may have held only some of them.
    pub offsets: Range<i64>,
    /// The repaired batch, if the bytes are a single batch that is damaged only in fields that its CRC does not cover.
    pub repaired: Option<(BatchHeader, Bytes)>,
}

/// An iterator over a segment's parts. It holds one read buffer or one valid batch in memory, whichever is larger.
#[derive(Debug)]
pub struct CheckedWalk {
    position: u64,
    /// The offsets that the remaining batches may have.
    offsets: Range<i64>,
    /// The log's leader epochs. Batches before the first entry are not checked against them.
    epochs: Vec<EpochEntry>,
    /// The leader epoch of the last whole batch, unless `epochs` confirm it.
    unconfirmed_epoch: Option<i32>,
    window: Bytes,
    window_start: u64,
    read_bytes: usize,
}

impl CheckedWalk {
    /// A walk from `position`, which must be the beginning of a batch.
    pub fn new(position: u64, offsets: Range<i64>, epochs: Vec<EpochEntry>) -> CheckedWalk {
        let window = Bytes::new();
        let read_bytes = READ_BYTES;
        CheckedWalk {
            position,
            offsets,
            epochs,
            unconfirmed_epoch: None,
            window,
            window_start: 0,
            read_bytes,
        }
    }

    /// The same walk with reads of this size.
    pub fn reading(self, read_bytes: usize) -> CheckedWalk {
        CheckedWalk { read_bytes, ..self }
    }

    /// The position of the next part.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The next part; `None` at the end. Bytes that the source lacks before its size are damage.
    pub fn next_part(&mut self, source: &impl ReadAt) -> io::Result<Option<SegmentPart>> {
        if self.position >= source.size() {
            return Ok(None);
        }
        if let Some((header, batch)) = self.next_whole(source)? {
            return Ok(Some(SegmentPart::Whole(header, batch)));
        }
        let (after, end) = self.find_whole(source)?;
        let bytes = self.position..after;
        let offsets = self.offsets.start..end;
        let repaired = self.repair_header(source, &bytes, &offsets)?;
        (self.position, self.offsets.start) = (after, end);
        Ok(Some(SegmentPart::Damaged(DamagedPart { bytes, offsets, repaired })))
    }

    /// The next batch. `None` at the end and at damage, where the walk then stays.
    pub fn next_whole(&mut self, source: &impl ReadAt) -> io::Result<Option<(BatchHeader, Bytes)>> {
        let at = self.position;
        let Some(header) = self.ordered_header(source, at)? else { return Ok(None) };
        let size = header.size_in_bytes();
        if !self.has_right_epoch(source, at, &header)? {
            return Ok(None);
        }
        // Verify the CRC of a large batch in pieces before allocating a buffer for it, because its length field may be damaged.
        let is_large = size > self.read_bytes;
        if is_large && !self.has_crc(source, at..at + size as u64, header.crc)? {
            return Ok(None);
        }
        let batch = self.bytes_at(source, at, size)?;
        if batch.len() < size || header.verify_crc(&batch[..size]).is_err() {
            return Ok(None);
        }
        (self.position, self.offsets.start) = (at + size as u64, header.next_offset());
        self.unconfirmed_epoch = self.unconfirmed_epoch_of(&header);
        Ok(Some((header, batch.slice(..size))))
    }

    /// Whether the next part is a whole batch. The walk stays before it, and keeps what it has read.
    pub fn is_at_whole(&mut self, source: &impl ReadAt) -> io::Result<bool> {
        let before = (self.position, self.offsets.start, self.unconfirmed_epoch);
        let is_whole = self.next_whole(source)?.is_some();
        (self.position, self.offsets.start, self.unconfirmed_epoch) = before;
        Ok(is_whole)
    }

    /// The header at `at`, if its batch lies within the segment and between its neighbours.
    fn ordered_header(&mut self, source: &impl ReadAt, at: u64) -> io::Result<Option<BatchHeader>> {
        let Some(header) = self.header_at(source, at)? else { return Ok(None) };
        let after = at + header.size_in_bytes() as u64;
        if after > source.size() || !self.is_within(&header) {
            return Ok(None);
        }
        if header.base_offset == self.offsets.start {
            return Ok(Some(header));
        }
        // The offset jumps ahead. Compaction causes that too, so accept the batch unless it overlaps the next one.
        let next = self.header_at(source, after)?.filter(|next| self.is_within(next));
        Ok(next.is_none_or(|next| next.base_offset >= header.next_offset()).then_some(header))
    }

    fn is_within(&self, header: &BatchHeader) -> bool {
        self.offsets.start <= header.base_offset && header.last_offset() < self.offsets.end
    }

    /// Whether the batch's leader epoch is plausible. One that contradicts the epoch cache is accepted if a neighbouring batch has
    /// it too: damage does not give two batches the same wrong epoch, but the cache may have lost it. A neighbour whose epoch the
    /// cache confirms does not count, because one flipped bit can turn an epoch into the one before or after it.
    fn has_right_epoch(
        &mut self,
        source: &impl ReadAt,
        at: u64,
        header: &BatchHeader,
    ) -> io::Result<bool> {
        let epoch = header.partition_leader_epoch;
        if self.other_epoch(header).is_none() || self.unconfirmed_epoch == Some(epoch) {
            return Ok(true);
        }
        let next = self.header_at(source, at + header.size_in_bytes() as u64)?;
        Ok(next.and_then(|next| self.unconfirmed_epoch_of(&next)) == Some(epoch))
    }

    fn unconfirmed_epoch_of(&self, header: &BatchHeader) -> Option<i32> {
        let epoch = header.partition_leader_epoch;
        (epoch_at(&self.epochs, header.base_offset) != Some(epoch)).then_some(epoch)
    }

    /// The epoch that the epoch cache has for this batch, if it differs from the batch's own.
    fn other_epoch(&self, header: &BatchHeader) -> Option<i32> {
        contradicted_epoch(&self.epochs, header)
    }

    /// The position and base offset of the next valid batch after the damage. Without one, the segment's size and end offset.
    fn find_whole(&mut self, source: &impl ReadAt) -> io::Result<(u64, i64)> {
        let declared = self
            .header_at(source, self.position)?
            .map(|own| self.position + own.size_in_bytes() as u64);
        if let Some(at) = declared
            && let Some(offset) = self.whole_at(source, at)?
        {
            return Ok((at, offset));
        }
        let mut from = self.position + 1;
        loop {
            let window = self.bytes_at(source, from, BATCH_HEADER_SIZE)?;
            if window.len() < BATCH_HEADER_SIZE {
                return Ok((source.size(), self.offsets.end));
            }
            for (at, head) in (from..).zip(window.windows(BATCH_HEADER_SIZE)) {
                let may_fit = head[MAGIC_AT] == MAGIC
                    && BatchHeader::parse(head).is_ok_and(|one| self.is_within(&one));
                if may_fit && let Some(offset) = self.whole_at(source, at)? {
                    return Ok((at, offset));
                }
            }
            from += (window.len() - BATCH_HEADER_SIZE + 1) as u64;
        }
    }

    /// The base offset of the batch at `at`, if it is valid and leaves at least one offset for the damaged bytes before it.
    fn whole_at(&mut self, source: &impl ReadAt, at: u64) -> io::Result<Option<i64>> {
        let header =
            self.ordered_header(source, at)?.filter(|one| one.base_offset > self.offsets.start);
        let Some(header) = header else { return Ok(None) };
        let is_whole = self.has_crc(source, at..at + header.size_in_bytes() as u64, header.crc)?;
        Ok(is_whole.then_some(header.base_offset))
    }

    /// Repairs the header fields that the CRC does not cover. If the CRC shows that `bytes` are exactly one batch, its length,
    /// offset and leader epoch follow from its place in the log.
    fn repair_header(
        &mut self,
        source: &impl ReadAt,
        bytes: &Range<u64>,
        offsets: &Range<i64>,
    ) -> io::Result<Option<(BatchHeader, Bytes)>> {
        let size = (bytes.end - bytes.start) as usize;
        let head = self.bytes_at(source, bytes.start, BATCH_HEADER_SIZE)?;
        let (Some(head), true) =
            (head.first_chunk::<BATCH_HEADER_SIZE>(), size <= REPAIRED_BYTES_MAX)
        else {
            return Ok(None);
        };
        let mut head = *head;
        head[LENGTH_AT..LENGTH_AT + 4]
            .copy_from_slice(&(size as i32 - LENGTH_AT as i32 - 4).to_be_bytes());
        head[MAGIC_AT] = MAGIC;
        let Ok(mut header) = BatchHeader::parse(&head) else { return Ok(None) };
        if !self.has_crc(source, bytes.clone(), header.crc)? {
            return Ok(None);
        }
        if offsets.end - offsets.start == i64::from(header.last_offset_delta) + 1 {
            header.base_offset = offsets.start;
        }
        if header.base_offset < offsets.start || header.next_offset() > offsets.end {
            return Ok(None);
        }
        header.partition_leader_epoch =
            self.other_epoch(&header).unwrap_or(header.partition_leader_epoch);
        let old = self.bytes_at(source, bytes.start, size)?;
        let Some(records) = old.get(BATCH_HEADER_SIZE..size) else { return Ok(None) };
        let new = [&header.to_bytes(), records].concat();
        // If the repair changed nothing, the real fault is that two neighbouring batches have conflicting offsets. Do not report it
        // as repaired, because the next check would find the same damage.
        Ok((new != old[..size] && header.verify_crc(&new).is_ok()).then(|| (header, new.into())))
    }

    fn has_crc(&mut self, source: &impl ReadAt, batch: Range<u64>, crc: u32) -> io::Result<bool> {
        let mut digest = Crc32c::default();
        let mut at = batch.start + CHECKSUM_FROM;
        while at < batch.end {
            let bytes = self.bytes_at(source, at, 1)?;
            let count = bytes.len().min((batch.end - at) as usize);
            if count == 0 {
                return Ok(false);
            }
            digest.update(&bytes[..count]);
            at += count as u64;
        }
        Ok(digest.finish() == crc)
    }

    fn header_at(&mut self, source: &impl ReadAt, at: u64) -> io::Result<Option<BatchHeader>> {
        Ok(BatchHeader::parse(&self.bytes_at(source, at, BATCH_HEADER_SIZE)?).ok())
    }

    /// The bytes from `at` on: at least `least`, unless the source ends before.
    fn bytes_at(&mut self, source: &impl ReadAt, at: u64, least: usize) -> io::Result<Bytes> {
        let left = usize::try_from(source.size().saturating_sub(at)).unwrap_or(usize::MAX);
        let window_end = self.window_start + self.window.len() as u64;
        if left == 0 {
            return Ok(Bytes::new());
        }
        if at < self.window_start || at + least.min(left) as u64 > window_end {
            let mut buffer = vec![0; least.max(self.read_bytes).min(left)];
            let mut filled = 0;
            while filled < buffer.len() {
                match source.read_at(&mut buffer[filled..], at + filled as u64) {
                    Ok(0) => break,
                    Ok(count) => filled += count,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
            buffer.truncate(filled);
            (self.window, self.window_start) = (buffer.into(), at);
        }
        Ok(self.window.slice((at - self.window_start) as usize..))
    }
}

/// The epoch that `epochs` have for a batch, if it differs from the batch's own. Batches without an epoch or without records are
/// never contradicted.
pub fn contradicted_epoch(epochs: &[EpochEntry], header: &BatchHeader) -> Option<i32> {
    let own = header.partition_leader_epoch;
    let known = epoch_at(epochs, header.base_offset)?;
    (known != own && own != -1 && header.records_count > 0).then_some(known)
}

fn epoch_at(epochs: &[EpochEntry], offset: i64) -> Option<i32> {
    let begun = epochs.partition_point(|entry| entry.start_offset <= offset);
    epochs[..begun].last().map(|entry| entry.epoch)
}

const READ_BYTES: usize = 256 << 10;
const REPAIRED_BYTES_MAX: usize = 128 << 20;
const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;
const MAGIC: u8 = 2;

#[cfg(test)]
mod tests;
