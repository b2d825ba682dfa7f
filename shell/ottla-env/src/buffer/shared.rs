//! An append-only buffer with one writer and many readers. Readers see a byte only after it was
//! published, and a published byte never changes.
//!
//! `0 <= published <= capacity`. Bytes below `published` are immutable and may be borrowed by any
//! reader, except for the one [`Hole`] that may be open among them. The hole and all bytes at or
//! above `published` belong to the one [`BufferWriter`]. Readers hold the allocation through an
//! `Arc`, so a view outlives the writer.

#![allow(unsafe_code)]

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::aligned::AlignedBuffer;

/// The buffer has too little space left for the bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferFull;

/// Length of a [`Hole`] in bytes.
pub const HOLE_BYTES: usize = 64;
/// Value of `hole` while no hole is open.
const NO_HOLE: usize = usize::MAX;

/// A range of [`HOLE_BYTES`] bytes that the writer has skipped and fills in later, exactly once. It is for a header whose contents
/// depend on the data that follows it.
#[derive(Debug)]
pub struct Hole {
    position: usize,
}

struct SharedMemory {
    memory: AlignedBuffer,
    /// The number of bytes that readers may read. The writer stores it with release ordering, after it has written those bytes.
    published: AtomicUsize,
    /// Start of the open hole. Stored before `published` passes the hole, and again after its bytes
    /// are written, both with release ordering: a reader that sees the hole closed sees its bytes.
    hole: AtomicUsize,
}

impl SharedMemory {
    #[inline]
    fn published(&self) -> usize {
        self.published.load(Ordering::Acquire)
    }

    /// Panics unless the range is published and does not touch the open hole. `published` must be
    /// loaded first: a hole is stored before `published` passes it.
    fn check(&self, range: &Range<usize>) {
        assert!(
            range.start <= range.end && range.end <= self.published(),
            "only published bytes can be read"
        );
        let hole = self.hole.load(Ordering::Acquire);
        let clear = range.end <= hole || range.start >= hole.saturating_add(HOLE_BYTES);
        assert!(clear, "an open hole cannot be read");
    }

    fn slice(&self, range: Range<usize>) -> &[u8] {
        self.check(&range);
        // SAFETY: the range is inside the allocation and below `published`: it is initialised. The
        // writer writes only at or above `published` and in the open hole, which `check` found
        // elsewhere; later holes lie above `published`. So the bytes do not change while borrowed.
        unsafe {
            let start = self.memory.start().as_ptr().add(range.start);
            std::slice::from_raw_parts(start, range.end - range.start)
        }
    }
}

/// The readers' handle. Cheap to clone.
#[derive(Clone)]
pub struct SharedBuffer {
    inner: Arc<SharedMemory>,
}

/// The writer's handle. There is one per buffer.
pub struct BufferWriter {
    inner: Arc<SharedMemory>,
}

/// A published range of the buffer that backs a [`Bytes`] value, and keeps the allocation alive for it.
struct BufferView {
    inner: Arc<SharedMemory>,
    range: Range<usize>,
}

impl AsRef<[u8]> for BufferView {
    fn as_ref(&self) -> &[u8] {
        self.inner.slice(self.range.clone())
    }
}

impl SharedBuffer {
    /// An empty buffer of `capacity` bytes, rounded up to whole pages, and its writer.
    #[allow(clippy::new_ret_no_self)]
    pub fn new(capacity: usize) -> (BufferWriter, SharedBuffer) {
        let memory = AlignedBuffer::zeroed(capacity);
        let published = AtomicUsize::new(0);
        let hole = AtomicUsize::new(NO_HOLE);
        let inner = Arc::new(SharedMemory { memory, published, hole });
        (BufferWriter { inner: inner.clone() }, SharedBuffer { inner })
    }

    /// Number of bytes that can be read.
    #[inline]
    pub fn published(&self) -> usize {
        self.inner.published()
    }

    /// Total number of bytes that fit.
    pub fn capacity(&self) -> usize {
        self.inner.memory.capacity()
    }

    /// Borrows a published range.
    ///
    /// # Panics
    /// If the range is not published, or touches the open hole.
    #[inline]
    pub fn as_written(&self, range: Range<usize>) -> &[u8] {
        self.inner.slice(range)
    }

    /// Shares a published range without copying it. The result keeps the whole buffer alive.
    ///
    /// # Panics
    /// If the range is not published, or touches the open hole.
    pub fn slice(&self, range: Range<usize>) -> Bytes {
        self.inner.check(&range);
        Bytes::from_owner(BufferView { inner: self.inner.clone(), range })
    }
}

impl BufferWriter {
    /// Appends `bytes`, publishes them and returns their position.
    ///
    /// # Errors
    /// [`BufferFull`]; nothing was written.
    pub fn append(&mut self, bytes: &[u8]) -> Result<usize, BufferFull> {
        self.append_with(bytes.len(), |space| space.copy_from_slice(bytes))
    }

    /// Lets `fill` write the next `len` bytes in place, then publishes them and returns their
    /// position. `fill` gets zeroes, or old bytes if the buffer was recycled.
    ///
    /// # Errors
    /// [`BufferFull`]; `fill` was not called.
    pub fn append_with(
        &mut self,
        len: usize,
        fill: impl FnOnce(&mut [u8]),
    ) -> Result<usize, BufferFull> {
        let position = self.inner.published();
        if len > self.inner.memory.capacity() - position {
            return Err(BufferFull);
        }
        // SAFETY: the range is inside the allocation and at or above `published`, where readers never read; `&mut self` on the only
        // writer makes this the only mutable borrow.
        let space = unsafe {
            let start = self.inner.memory.start().as_ptr().add(position);
            std::slice::from_raw_parts_mut(start, len)
        };
        fill(space);
        self.inner.published.store(position + len, Ordering::Release);
        Ok(position)
    }

    /// Skips [`HOLE_BYTES`], to be filled in later. Bytes appended after them can be read
    /// meanwhile.
    ///
    /// # Errors
    /// [`BufferFull`].
    ///
    /// # Panics
    /// If a hole is already open.
    #[inline]
    pub fn reserve(&mut self) -> Result<Hole, BufferFull> {
        let position = self.inner.published();
        assert_eq!(self.inner.hole.load(Ordering::Relaxed), NO_HOLE, "one hole at a time");
        if HOLE_BYTES > self.inner.memory.capacity() - position {
            return Err(BufferFull);
        }
        self.inner.hole.store(position, Ordering::Release);
        self.inner.published.store(position + HOLE_BYTES, Ordering::Release);
        Ok(Hole { position })
    }

    /// Fills the open hole. Readers can then read it like all other bytes.
    ///
    /// # Panics
    /// If the hole belongs to another buffer.
    #[allow(clippy::needless_pass_by_value)]
    pub fn fill(&mut self, hole: Hole, bytes: &[u8; HOLE_BYTES]) {
        assert_eq!(self.inner.hole.load(Ordering::Relaxed), hole.position, "the open hole");
        // SAFETY: the hole lies inside the allocation (`reserve` checked it), readers keep clear of it
        // while it is open, and `&mut self` on the only writer makes this the only write.
        unsafe {
            let start = self.inner.memory.start().as_ptr().add(hole.position);
            std::slice::from_raw_parts_mut(start, HOLE_BYTES).copy_from_slice(bytes);
        }
        self.inner.hole.store(NO_HOLE, Ordering::Release);
    }

    /// Number of published bytes.
    #[inline]
    pub fn published(&self) -> usize {
        self.inner.published()
    }

    /// Number of bytes that still fit.
    #[inline]
    pub fn remaining(&self) -> usize {
        self.inner.memory.capacity() - self.inner.published()
    }

    /// See [`AlignedBuffer::prefer_huge_pages`].
    pub fn prefer_huge_pages(&self) {
        self.inner.memory.prefer_huge_pages();
    }

    /// Returns a new handle for readers.
    pub fn reader(&self) -> SharedBuffer {
        SharedBuffer { inner: self.inner.clone() }
    }

    /// Empties the buffer for reuse. Returns `None` if a reader or a view still holds it; the
    /// memory is freed when the last of them is dropped.
    pub fn recycle(mut self) -> Option<BufferWriter> {
        let inner = Arc::get_mut(&mut self.inner)?;
        *inner.published.get_mut() = 0;
        *inner.hole.get_mut() = NO_HOLE;
        Some(self)
    }
}

impl std::fmt::Debug for SharedBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedBuffer")
            .field("published", &self.published())
            .field("capacity", &self.capacity())
            .finish()
    }
}

impl std::fmt::Debug for BufferWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BufferWriter").field("published", &self.published()).finish()
    }
}
