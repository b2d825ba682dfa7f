//! Reads as much as possible of a damaged segment file. Unreadable pages read as zeroes, and a missing file as an empty one, so
//! that a [`crate::segment::CheckedWalk`] reports them as damage. Transient errors are still returned as errors.

use std::cell::{Cell, OnceCell};
use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_env::File;
use ottla_env::buffer::AlignedBuffer;

use crate::error::DiskError;
use crate::read::index::ReadAt;
use crate::read::open_file::OpenFile;

pub(crate) struct SalvagedFile<F> {
    file: Option<Arc<OpenFile<F>>>,
    size: u64,
    /// The first error of the disk.
    failure: OnceCell<String>,
    failed_pages: Cell<u32>,
}

impl<F: File> SalvagedFile<F> {
    /// Wraps the first `size` bytes of a file. If the file could not be `opened` because of a permanent error, it reads as empty.
    pub(crate) fn new(
        opened: Result<Arc<OpenFile<F>>, DiskError>,
        size: u64,
    ) -> Result<Self, DiskError> {
        let (file, failure) = match opened {
            Ok(file) => (Some(file), OnceCell::new()),
            Err(error) if error.passes() => return Err(error),
            Err(error) => (None, error.source.to_string().into()),
        };
        Ok(SalvagedFile { file, size, failure, failed_pages: Cell::new(0) })
    }

    /// Why some bytes could not be read at all.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Tries one read. A transient error is returned. A permanent error gives `Err(None)`, and is remembered if the read was of a
    /// single page.
    fn attempt(&self, file: &F, buf: &mut [u8], position: u64) -> Result<usize, Option<io::Error>> {
        let read = if file.is_direct() {
            read_direct(file, buf, position)
        } else {
            file.read_at(buf, position)
        };
        read.map_err(|source| {
            let error = DiskError::at("read", Path::new(""))(source);
            if error.passes() {
                return Some(error.source);
            }
            if buf.len() <= PAGE_BYTES {
                self.failure.get_or_init(|| error.source.to_string());
            }
            None
        })
    }
}

impl<F: File> ReadAt for SalvagedFile<F> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let (Some(file), count @ 1..) = (&self.file, buf.len().min(left)) else { return Ok(0) };
        // After a failed read, retry only the first page. Stop that after many bad pages, because each read of a bad sector may
        // take seconds.
        let page = PAGE_BYTES - (position % PAGE_BYTES as u64) as usize;
        let least =
            if self.failed_pages.get() < FAILED_PAGES_MAX { page.min(count) } else { count };
        for count in [count, least] {
            match self.attempt(file, &mut buf[..count], position) {
                Ok(count) => return Ok(count),
                Err(Some(error)) => return Err(error),
                Err(None) => {}
            }
        }
        self.failed_pages.set(self.failed_pages.get() + 1);
        buf[..least].fill(0);
        Ok(least)
    }

    fn size(&self) -> u64 {
        self.size
    }
}

/// Reads the whole pages around the wanted bytes.
fn read_direct<F: File>(file: &F, buf: &mut [u8], position: u64) -> io::Result<usize> {
    let skipped = (position % PAGE_BYTES as u64) as usize;
    let mut pages = AlignedBuffer::zeroed((skipped + buf.len()).next_multiple_of(PAGE_BYTES));
    let count =
        file.read_at(&mut pages, position - skipped as u64)?.saturating_sub(skipped).min(buf.len());
    if count == 0 && position < file.len()? {
        return Err(io::ErrorKind::Interrupted.into());
    }
    buf[..count].copy_from_slice(&pages[skipped..skipped + count]);
    Ok(count)
}

pub(crate) const PAGE_BYTES: usize = 4096;
/// After this many bad pages, a failed read is no longer retried page by page, because each read of a bad sector may take seconds.
pub(crate) const FAILED_PAGES_MAX: u32 = 256;
