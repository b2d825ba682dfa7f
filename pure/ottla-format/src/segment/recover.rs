//! Reads a whole segment and checks all CRCs and offsets.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchError, BatchHeader, verify_crc};

use super::{Segment, is_out_of_reach};
use crate::config::LogConfig;
use crate::error::Corruption;
use crate::index::ReadAt;

/// A segment that was rebuilt from its `.log` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveredSegment {
    /// Has an offset index and a time index. The caller makes the transaction index, because it knows the producers.
    pub segment: Segment,
    /// The first damage. The file must be cut there, at [`Segment::size`].
    pub corruption: Option<Corruption>,
}

/// Rebuilds a segment from its `.log` file, up to the first damage. `empty` is the segment without batches. Calls
/// `visit` with the position, header and bytes of each valid batch.
///
/// # Errors
/// Only errors of the disk. Damage is part of the result.
pub fn recover(
    empty: Segment,
    source: &(impl ReadAt + ?Sized),
    config: &LogConfig,
    mut visit: impl FnMut(u64, &BatchHeader, &Bytes),
) -> io::Result<RecoveredSegment> {
    let mut segment = empty;
    let corruption = scan(source, 0, |position, header, batch| {
        let is_beyond = is_out_of_reach(segment.base_offset(), header.last_offset());
        if header.base_offset < segment.next_offset() || is_beyond {
            let what = format!(
                "a batch has offset {}, but {} or more is expected",
                header.base_offset,
                segment.next_offset()
            );
            return Err(Corruption::new(position, what));
        }
        segment.append(header, config);
        visit(position, header, batch);
        Ok(())
    })?;
    Ok(RecoveredSegment { segment, corruption })
}

/// Calls `visit` for each batch from position `from` on. Stops at the first batch with a wrong size or CRC, or if
/// `visit` returns an error, and returns the reason.
///
/// # Errors
/// Only errors of the disk.
pub fn scan(
    source: &(impl ReadAt + ?Sized),
    from: u64,
    mut visit: impl FnMut(u64, &BatchHeader, &Bytes) -> Result<(), Corruption>,
) -> io::Result<Option<Corruption>> {
    let mut walk = BatchWalk::new(from);
    loop {
        match walk.next_batch(source)? {
            Ok(None) => return Ok(None),
            Ok(Some((position, header, batch))) => {
                if let Err(objection) = visit(position, &header, &batch) {
                    return Ok(Some(objection));
                }
            }
            Err(damage) => return Ok(Some(damage)),
        }
    }
}

/// A whole batch: its position, its header and its bytes.
pub type WalkedBatch = (u64, BatchHeader, Bytes);

/// Reads whole batches one by one and checks their CRCs.
#[derive(Debug, Default)]
pub struct BatchWalk {
    position: u64,
    /// The bytes from `position` on.
    buffer: BytesMut,
}

impl BatchWalk {
    /// A walk from `position`, which must be the beginning of a batch.
    pub fn new(position: u64) -> BatchWalk {
        BatchWalk { position, buffer: BytesMut::new() }
    }

    /// The next batch with its position and header. `None` at the end. The inner error is damage.
    ///
    /// # Errors
    /// Only errors of the disk.
    pub fn next_batch(
        &mut self,
        source: &(impl ReadAt + ?Sized),
    ) -> io::Result<Result<Option<WalkedBatch>, Corruption>> {
        let position = self.position;
        if position >= source.size() {
            return Ok(Ok(None));
        }
        fill(source, &mut self.buffer, position, BATCH_HEADER_SIZE)?;
        let header = match BatchHeader::parse(&self.buffer) {
            Ok(header) => header,
            Err(error) => return Ok(Err(damage(position, &error))),
        };
        let size = header.size_in_bytes();
        if size as u64 > source.size() - position {
            let error = BatchError::Truncated {
                needed: size,
                remaining: usize::try_from(source.size() - position).unwrap_or(usize::MAX),
            };
            return Ok(Err(damage(position, &error)));
        }
        fill(source, &mut self.buffer, position, size)?;
        if self.buffer.len() < size {
            // The file was cut since its size was read.
            let error = BatchError::Truncated { needed: size, remaining: self.buffer.len() };
            return Ok(Err(damage(position, &error)));
        }
        if let Err(error) = verify_crc(&self.buffer[..size]) {
            return Ok(Err(damage(position, &error)));
        }
        self.position += size as u64;
        Ok(Ok(Some((position, header, self.buffer.split_to(size).freeze()))))
    }
}

/// Reads until `buffer`, which begins at `position`, has at least `wanted` bytes or the source ends.
fn fill(
    source: &(impl ReadAt + ?Sized),
    buffer: &mut BytesMut,
    position: u64,
    wanted: usize,
) -> io::Result<()> {
    if buffer.remaining() >= wanted {
        return Ok(());
    }
    let held = buffer.len();
    let left = usize::try_from(source.size() - position).unwrap_or(usize::MAX);
    buffer.resize(wanted.max(CHUNK).min(left).max(held), 0);
    let mut filled = held;
    while filled < buffer.len() {
        match source.read_at(&mut buffer[filled..], position + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    buffer.truncate(filled);
    Ok(())
}

fn damage(position: u64, error: &BatchError) -> Corruption {
    Corruption::new(position, error.to_string())
}

const CHUNK: usize = 256 << 10;
