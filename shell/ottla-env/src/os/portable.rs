//! The portable mode: replacements for the system calls that only Linux has. macOS always uses it. Linux uses it if
//! `OTTLA_PORTABLE` is 1, so that tests can run it (ADR 40).

#![allow(unsafe_code, clippy::disallowed_types)]

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use rustix::param::page_size;

use super::file::uninterrupted;

/// The maximum number of bytes that one call copies from a file to a socket. Bytes that the socket does not accept are read again
/// by the next call.
const COPY_BYTES: usize = 64 << 10;

/// Whether this process uses the portable mode.
pub(super) fn is_on() -> bool {
    static ASKED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("OTTLA_PORTABLE").is_some_and(|value| value == "1"));
    !cfg!(target_os = "linux") || *ASKED
}

/// Makes a file or a folder durable.
pub(super) fn sync_all(file: &File) -> io::Result<()> {
    // On macOS, fsync(2) and O_DSYNC leave the bytes in the drive's cache. A file system without F_FULLFSYNC gives an
    // error, and we do not fall back to a weaker call.
    #[cfg(target_os = "macos")]
    return Ok(rustix::io::retry_on_intr(|| rustix::fs::fcntl_fullfsync(file))?);
    #[cfg(not(target_os = "macos"))]
    file.sync_all()
}

/// Copies the beginning of a range to a non-blocking socket.
pub(super) fn send(file: &File, socket: impl AsFd, position: u64, len: usize) -> io::Result<usize> {
    let mut bytes = vec![0; len.min(COPY_BYTES)];
    match uninterrupted(|| file.read_at(&mut bytes, position))? {
        0 => Ok(0),
        count => Ok(rustix::io::retry_on_intr(|| rustix::io::write(&socket, &bytes[..count]))?),
    }
}

/// Whether the whole range is known to be in memory. Maps it and asks mincore(2), which reads nothing from the disk.
pub(super) fn is_cached(file: &File, position: u64, len: u64) -> bool {
    let page = page_size();
    let before = position % page as u64;
    let Ok(bytes) = usize::try_from(before.saturating_add(len)) else { return false };
    if len == 0 {
        return true;
    }
    let anywhere = std::ptr::null_mut();
    let from = position - before;
    // SAFETY: a fresh mapping where the kernel finds space. It is never read, so the file may shrink meanwhile.
    let mapped = unsafe { mmap(anywhere, bytes, ProtFlags::READ, MapFlags::SHARED, file, from) };
    let Ok(start) = mapped else { return false };
    let mut pages = vec![0_u8; bytes.div_ceil(page)];
    // SAFETY: the range is the mapping, and `pages` has a byte for each of its pages.
    let is_known = unsafe { libc::mincore(start, bytes, pages.as_mut_ptr().cast()) } == 0;
    // SAFETY: mapped above with this size; nothing refers to it.
    let _ours = unsafe { munmap(start, bytes) };
    is_known && pages.iter().all(|state| state & 1 == 1)
}

/// The memory of the machine, in bytes.
pub(super) fn machine_bytes() -> Option<u64> {
    // SAFETY: the call takes only a number.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).ok()?.checked_mul(page_size() as u64)
}

/// Fills the bytes from the system's secure generator.
#[cfg(target_os = "macos")]
pub(super) fn fill_random(into: &mut [u8]) {
    // getentropy(2) gives at most this many bytes at once.
    for part in into.chunks_mut(256) {
        // SAFETY: the call writes the bytes of `part` and no others.
        let answer = unsafe { libc::getentropy(part.as_mut_ptr().cast(), part.len()) };
        assert!(answer == 0, "getentropy: {}", io::Error::last_os_error());
    }
}
