//! The indexes of a segment, and the views of open files through which they and the batches are read.

use std::io;

pub use ottla_format::index::*;

/// The first `size` bytes of an open file.
#[derive(Debug, Clone, Copy)]
pub struct FileView<'a, F> {
    pub file: &'a F,
    /// The readable length. Later bytes of the file are not valid yet, or only preallocated.
    pub size: u64,
}

impl<F: ottla_env::File> ReadAt for FileView<'_, F> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let want = buf.len().min(left);
        if want == 0 { Ok(0) } else { self.file.read_at(&mut buf[..want], position) }
    }
    fn size(&self) -> u64 {
        self.size
    }
}

/// Like [`FileView`], but never waits for the disk: bytes that are not in memory give `WouldBlock`.
#[derive(Debug, Clone, Copy)]
pub struct CachedView<'a, F> {
    pub file: &'a F,
    pub size: u64,
}

impl<F: ottla_env::File> ReadAt for CachedView<'_, F> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let left = usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
        let want = buf.len().min(left);
        if want == 0 { Ok(0) } else { self.file.try_read_at(&mut buf[..want], position) }
    }
    fn size(&self) -> u64 {
        self.size
    }
}
