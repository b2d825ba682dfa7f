//! The allocator of Ottla's programs: mimalloc, with fewer size classes for the buffers of requests and fetches.
//!
//! Between 64 and 512 KiB mimalloc has twelve size classes, and most take pages of 4 MiB on each thread. Requests come in all sizes,
//! so a busy node would keep dozens of such pages partly filled. With three classes, a freed buffer serves the next request.

#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc_aligned, mi_zalloc_aligned,
};

/// The type for a program's `#[global_allocator]`.
#[derive(Debug)]
pub struct OsAllocator;

// SAFETY: mimalloc returns null or a block of at least the given size and alignment, and no size is ever lowered. It knows the size
// of each block itself, and any thread may free one.
unsafe impl GlobalAlloc for OsAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let size = block_size(layout.size());
        // SAFETY: the alignment of a layout is a power of two, and each block of mimalloc is aligned to a word.
        unsafe {
            match layout.align() <= size_of::<usize>() {
                true => mi_malloc(size).cast(),
                false => mi_malloc_aligned(size, layout.align()).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the alignment of a layout is a power of two.
        unsafe { mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller passes a live block of this allocator.
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller passes a live block of this allocator, with its alignment.
        unsafe { mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }
}

#[inline]
fn block_size(size: usize) -> usize {
    if (64 << 10..512 << 10).contains(&size) { size.next_power_of_two() } else { size }
}
