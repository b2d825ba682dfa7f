//! Walks through the headers of a segment's batches, with few reads.

use std::io;

use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader};

use crate::index::ReadAt;

/// Iterates over headers. Skips the records of large batches without reading them.
pub struct HeaderWalk<'a, S: ?Sized> {
    source: &'a S,
    position: u64,
    window: Vec<u8>,
    /// Position of the window's first byte.
    window_start: u64,
    /// Size of one read.
    step: usize,
}

impl<'a, S: ReadAt + ?Sized> HeaderWalk<'a, S> {
    /// A walk from `position`, which must be the beginning of a batch.
    pub fn new(source: &'a S, position: u64) -> HeaderWalk<'a, S> {
        HeaderWalk { source, position, window: Vec::new(), window_start: 0, step: WINDOW }
    }

    /// A walk over few headers, with smaller reads.
    pub fn short(source: &'a S, position: u64) -> HeaderWalk<'a, S> {
        HeaderWalk { step: SHORT_WINDOW, ..HeaderWalk::new(source, position) }
    }

    /// The next header and its position. `None` at the end.
    ///
    /// # Errors
    /// Errors of the disk. `InvalidData` if there is no whole batch at the position.
    pub fn next_batch(&mut self) -> io::Result<Option<(u64, BatchHeader)>> {
        let position = self.position;
        if position >= self.source.size() {
            return Ok(None);
        }
        let invalid = |what: &dyn std::fmt::Display| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{what} at byte {position}"))
        };
        let header =
            BatchHeader::parse(self.bytes_at(position)?).map_err(|error| invalid(&error))?;
        let end = position + header.size_in_bytes() as u64;
        if end > self.source.size() {
            return Err(invalid(&"a batch is longer than the rest of the segment"));
        }
        self.position = end;
        Ok(Some((position, header)))
    }

    /// The bytes from `position` on. They have at least a whole header, unless the source ends before.
    fn bytes_at(&mut self, position: u64) -> io::Result<&[u8]> {
        let window_end = self.window_start + self.window.len() as u64;
        let inside =
            position >= self.window_start && position + BATCH_HEADER_SIZE as u64 <= window_end;
        if !inside {
            self.window.resize(self.step, 0);
            let mut filled = 0;
            while filled < BATCH_HEADER_SIZE {
                match self.source.read_at(&mut self.window[filled..], position + filled as u64)? {
                    0 => break,
                    count => filled += count,
                }
            }
            self.window.truncate(filled);
            self.window_start = position;
        }
        Ok(&self.window[(position - self.window_start) as usize..])
    }
}

const WINDOW: usize = 8 << 10;
const SHORT_WINDOW: usize = 512;
