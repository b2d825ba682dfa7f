//! The three indexes of a segment, in Kafka's formats: `.index`, `.timeindex`, `.txnindex`.
//!
//! The indexes of the active segment are in memory. They are written to files when the segment is sealed, and from then
//! on searched there, with one small read for each step of a binary search. An index that does not match its `.log`
//! file is rebuilt from it.

use std::io;

mod offset;
mod time;
mod txn;

pub use offset::{OffsetEntry, OffsetIndex};
pub use time::{TimeEntry, TimeIndex};
pub use txn::{AbortedTransaction, TxnIndex};

/// Bytes that can be read at a position.
pub trait ReadAt {
    /// Reads up to `buf.len()` bytes. Returns 0 at the end.
    ///
    /// # Errors
    /// Those of the disk.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;

    /// Number of bytes.
    fn size(&self) -> u64;

    /// Fills the whole `buf`.
    ///
    /// # Errors
    /// `UnexpectedEof` past the end, and those of the disk.
    fn read_exact_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buf.len() {
            match self.read_at(&mut buf[done..], position + done as u64) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl ReadAt for [u8] {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let start = usize::try_from(position).unwrap_or(usize::MAX).min(self.len());
        let count = buf.len().min(self.len() - start);
        buf[..count].copy_from_slice(&self[start..start + count]);
        Ok(count)
    }
    fn size(&self) -> u64 {
        self.len() as u64
    }
}

/// Searches entries of a fixed size. Returns the index of the first one that is not `before`. Reads one entry for each
/// step, until the remaining ones fit a page and are read at once.
fn partition_point(
    source: &(impl ReadAt + ?Sized),
    entry_size: usize,
    mut before: impl FnMut(&[u8]) -> bool,
) -> io::Result<u64> {
    let count = source.size() / entry_size as u64;
    let mut low = 0;
    let mut high = count;
    let mut entry = [0; 64];
    while (high - low) as usize > PAGE / entry_size {
        let middle = low + (high - low) / 2;
        source.read_exact_at(&mut entry[..entry_size], middle * entry_size as u64)?;
        if before(&entry[..entry_size]) { low = middle + 1 } else { high = middle }
    }
    let mut page = vec![0; (high - low) as usize * entry_size];
    source.read_exact_at(&mut page, low * entry_size as u64)?;
    let inside = page.chunks_exact(entry_size).position(|entry| !before(entry));
    Ok(inside.map_or(high, |index| low + index as u64))
}

const PAGE: usize = 4096;

/// The `N` bytes at `at`. The slice must have them.
fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the range has N bytes")
}
