//! Detects whether a disk and its file system support direct and durable writes. Some disks do not accept our page size, and some
//! file systems ignore O_DSYNC. This module writes nothing.

#![allow(clippy::disallowed_types)]

use std::fs::File;

use rustix::fs::{AtFlags, OFlags, StatxFlags, fcntl_getfl, fcntl_setfl, fstatfs, statx};

/// Alignment of our direct writes; see `crate::disk::OpenOptions::direct`.
const PAGE: u32 = 4096;
/// STATX_DIOALIGN: requests the alignment for direct writes. Since Linux 6.1.
const DIRECT_ALIGNMENT: StatxFlags = StatxFlags::from_bits_retain(0x2000);
/// FUSE, including virtiofs: a write returns as soon as the daemon has received it.
const FUSE: i64 = 0x6573_5546;
/// 9p, which does not forward O_DSYNC.
const NINE_P: i64 = 0x0102_1997;

/// Sets O_DIRECT if the disk accepts our alignment. Returns whether it is set. Done after the open: if O_DIRECT made an open with
/// O_CREAT fail, the new file would be left over.
pub(super) fn set_direct(file: &File) -> bool {
    let found = statx(file, c"", AtFlags::EMPTY_PATH, DIRECT_ALIGNMENT).ok();
    let found = found.filter(|found| found.stx_mask & DIRECT_ALIGNMENT.bits() != 0);
    takes_pages(found.map(|found| found.stx_dio_offset_align)) && change(file, OFlags::union)
}

/// Clears O_DIRECT. Returns whether that succeeded.
pub(super) fn clear_direct(file: &File) -> bool {
    change(file, OFlags::difference)
}

/// Whether the file system ignores O_DSYNC, so that each write needs a sync.
pub(super) fn ignores_dsync(file: &File) -> bool {
    fstatfs(file).is_ok_and(|found| matches!(found.f_type, FUSE | NINE_P))
}

fn change(file: &File, how: impl Fn(OFlags, OFlags) -> OFlags) -> bool {
    fcntl_getfl(file).and_then(|flags| fcntl_setfl(file, how(flags, OFlags::DIRECT))).is_ok()
}

/// Whether the disk accepts direct writes at page boundaries. `alignment` is the required alignment of the file position: 0 if
/// direct writes are not supported, `None` if unknown.
fn takes_pages(alignment: Option<u32>) -> bool {
    alignment.is_none_or(|alignment| alignment > 0 && PAGE.is_multiple_of(alignment))
}

#[cfg(test)]
mod tests {
    use super::takes_pages;

    #[test]
    fn direct_writes_need_an_alignment_that_divides_a_page() {
        let table = [(None, true), (Some(0), false), (Some(512), true), (Some(4096), true)];
        for (alignment, takes) in table {
            assert_eq!(takes_pages(alignment), takes, "{alignment:?}");
        }
        assert!(!takes_pages(Some(16_384)), "sectors of 16 KiB");
    }
}
