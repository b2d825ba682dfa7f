//! One owned allocation of zeroed, page-aligned bytes of a fixed size. It never grows.
//!
//! Large buffers are memory mappings of their own. They use memory only where they are written, and
//! return it to the system as soon as they are dropped, whatever the allocator would do.

#![allow(unsafe_code)]

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;

use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};

/// Addresses and lengths are multiples of this: the largest block size of common disks. The kernel's pages may be
/// larger.
pub const ALIGNMENT: usize = 4096;
/// Buffers of at least this many bytes are mapped.
const MAPPED_FROM: usize = 1 << 20;

/// Zeroed bytes at a page boundary; the length is a multiple of [`ALIGNMENT`].
pub struct AlignedBuffer {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: the memory is owned by this value alone and reached only through its borrows.
unsafe impl Send for AlignedBuffer {}
// SAFETY: a shared borrow only reads.
unsafe impl Sync for AlignedBuffer {}

impl AlignedBuffer {
    /// Allocates at least `len` zeroed bytes, rounded up to whole pages (at least one).
    ///
    /// # Panics
    /// If the length does not fit the address space.
    pub fn zeroed(len: usize) -> AlignedBuffer {
        let pages = len.div_ceil(ALIGNMENT).max(1);
        let bytes = pages.checked_mul(ALIGNMENT).expect("a buffer fits the address space");
        let layout = Layout::from_size_align(bytes, ALIGNMENT)
            .expect("a buffer fits the address space, the alignment is a power of two");
        let start = if bytes >= MAPPED_FROM {
            let access = ProtFlags::READ | ProtFlags::WRITE;
            let flags = MapFlags::PRIVATE;
            // SAFETY: a fresh mapping where the kernel finds space: it overlays nothing.
            unsafe { mmap_anonymous(std::ptr::null_mut(), bytes, access, flags) }
                .map_or(std::ptr::null_mut(), <*mut _>::cast)
        } else {
            // SAFETY: the layout is not of size zero.
            unsafe { alloc_zeroed(layout) }
        };
        let Some(start) = NonNull::new(start) else { handle_alloc_error(layout) };
        AlignedBuffer { start, layout }
    }

    /// Asks the system to back the buffer with huge pages. A direct write from them takes half the time, because the disk gets
    /// fewer, larger pieces. The cost is that writing one byte of such a page allocates 2 MiB of memory.
    pub fn prefer_huge_pages(&self) {
        #[cfg(target_os = "linux")]
        if self.layout.size() >= MAPPED_FROM {
            use rustix::mm::{Advice, madvise};
            let start = self.start.as_ptr().cast();
            // SAFETY: the range is the mapping from `zeroed`, and this advice does not change its contents.
            let _refused = unsafe { madvise(start, self.layout.size(), Advice::LinuxHugepage) };
        }
    }

    /// The address of the first byte, for [`super::SharedBuffer`], which hands out slices of the buffer.
    pub(super) fn start(&self) -> NonNull<u8> {
        self.start
    }

    /// The length, without borrowing the bytes.
    pub(super) fn capacity(&self) -> usize {
        self.layout.size()
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        let start = self.start.as_ptr();
        let bytes = self.layout.size();
        if bytes < MAPPED_FROM {
            // SAFETY: allocated in `zeroed` with this layout and freed only here.
            unsafe { dealloc(start, self.layout) }
            return;
        }
        // SAFETY: mapped in `zeroed` with this size and unmapped only here; nothing borrows it now.
        let unmapped = unsafe { munmap(start.cast(), bytes) };
        debug_assert!(unmapped.is_ok(), "a mapping of our own: {unmapped:?}");
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        // SAFETY: `layout.size()` initialised bytes, borrowed as long as `self`.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.layout.size()) }
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as above, and `&mut self` makes the borrow the only one.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.layout.size()) }
    }
}

impl std::fmt::Debug for AlignedBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AlignedBuffer").field("len", &self.layout.size()).finish()
    }
}
