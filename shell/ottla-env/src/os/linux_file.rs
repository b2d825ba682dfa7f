//! The calls on files that only Linux has. `portable` has replacements for other systems.

#![allow(clippy::disallowed_types)]

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{fadvise, fstatfs, sendfile};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev2};
use rustix::param::page_size;

use super::calls::watched;
use crate::disk::{Advice, OtherUsers};

pub(super) use writeback::{start as start_writeback, wait as wait_for_writeback};

/// The distance between two bytes that are read to test whether a range is cached. The page cache reads ahead in steps of about
/// this size.
const PROBE_STEP: u64 = 64 << 10;
/// Type of overlayfs, the root file system of a container. Its files have no cached pages of their own; the file system below it
/// has them.
const OVERLAY: i64 = 0x794c_7630;
const TMPFS: i64 = 0x0102_1994;

/// Sends a range to a non-blocking socket. `None` if the file system has no sendfile(2).
pub(super) fn send(
    file: &File,
    socket: impl AsFd,
    mut at: u64,
    len: usize,
) -> Option<io::Result<usize>> {
    loop {
        match watched(|| sendfile(&socket, file, Some(&mut at), len)) {
            Err(Errno::INTR) => {}
            Err(Errno::INVAL | Errno::NOSYS) => return None,
            answer => return Some(answer.map_err(Into::into)),
        }
    }
}

/// Reads bytes that are in memory. `None` if the file system cannot read without waiting.
pub(super) fn read_cached(file: &File, buf: &mut [u8], position: u64) -> Option<io::Result<usize>> {
    let mut into = [IoSliceMut::new(buf)];
    loop {
        match preadv2(file, &mut into, position, ReadWriteFlags::NOWAIT) {
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => return None,
            answer => return Some(answer.map_err(Into::into)),
        }
    }
}

/// Writes pages that the cache drops after their writeback. `None` if the kernel or the file system cannot do that.
pub(super) fn write_uncached(
    file: &File,
    vector: &[IoSlice<'_>],
    position: u64,
) -> Option<rustix::io::Result<usize>> {
    /// RWF_DONTCACHE, which rustix has no name for.
    const DONT_CACHE: ReadWriteFlags = ReadWriteFlags::from_bits_retain(0x80);
    match pwritev2(file, vector, position, DONT_CACHE) {
        // A sandbox that does not know the call answers with EPERM.
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => None,
        written => Some(written),
    }
}

/// Whether the whole range is known to be in memory.
pub(super) fn is_cached(file: &File, position: u64, len: u64) -> bool {
    match residence::resident_pages(file, position, len) {
        Some(pages) => pages >= pages_of(position, len, page_size() as u64),
        None => probe(file, position, len),
    }
}

/// Whether the file is on a file system, such as overlayfs, where only a memory mapping shows which of its pages are cached.
/// Network file systems do not count, because a read of a cached page may still wait for their server.
pub(super) fn hides_its_pages(file: &File) -> bool {
    fstatfs(file).is_ok_and(|found| matches!(found.f_type, OVERLAY | TMPFS))
}

pub(super) fn advise(file: &File, position: u64, len: u64, advice: Advice) {
    let advice = match advice {
        Advice::WillNeed => rustix::fs::Advice::WillNeed,
        Advice::DontNeed => rustix::fs::Advice::DontNeed,
    };
    // A length of zero means "to the end of the file", both for our callers and for posix_fadvise(2).
    let _ = fadvise(file, position, NonZeroU64::new(len), advice);
}

/// Finds out whether a deleted file is still open elsewhere, by trying to take a write lease on it. The kernel grants that only if
/// no other handle is open.
pub(super) fn other_users(file: &File) -> OtherUsers {
    if !watched(|| file.metadata()).is_ok_and(|found| found.nlink() == 0) {
        return OtherUsers::Possible;
    }
    match lease::take_and_return(file) {
        Ok(()) => OtherUsers::None,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => OtherUsers::Handles,
        Err(_) => OtherUsers::Possible,
    }
}

/// Number of pages that a range touches.
fn pages_of(position: u64, len: u64, page: u64) -> u64 {
    (position + len).div_ceil(page) - position / page
}

/// Reads single bytes of the range to see if it is in memory, for kernels without cachestat(2).
fn probe(file: &File, position: u64, len: u64) -> bool {
    let end = position + len;
    let mut at = position;
    let mut byte = [0];
    while at < end {
        if !matches!(read_cached(file, &mut byte, at), Some(Ok(1))) {
            return false;
        }
        at = if at + 1 == end { end } else { (at + PROBE_STEP).min(end - 1) };
    }
    true
}

mod writeback {
    //! Binding of sync_file_range(2): no crate we use has one.

    #![allow(unsafe_code)]

    use std::ffi::{c_int, c_uint};
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd;

    /// Waits for the pages that are being written.
    const SYNC_FILE_RANGE_WAIT_BEFORE: c_uint = 1;
    /// Starts writing dirty pages and does not wait for them.
    const SYNC_FILE_RANGE_WRITE: c_uint = 2;

    unsafe extern "C" {
        fn sync_file_range(fd: c_int, offset: i64, nbytes: i64, flags: c_uint) -> c_int;
    }

    pub(in crate::os) fn start(file: &File, position: u64, len: u64) -> io::Result<()> {
        call(file, position, len, SYNC_FILE_RANGE_WRITE)
    }

    pub(in crate::os) fn wait(file: &File, position: u64, len: u64) -> io::Result<()> {
        call(file, position, len, SYNC_FILE_RANGE_WAIT_BEFORE)
    }

    fn call(file: &File, position: u64, len: u64, flags: c_uint) -> io::Result<()> {
        let position = i64::try_from(position).map_err(io::Error::other)?;
        let len = i64::try_from(len).map_err(io::Error::other)?;
        // SAFETY: the descriptor is open while `file` is borrowed; no memory is passed.
        let answer = unsafe { sync_file_range(file.as_raw_fd(), position, len, flags) };
        if answer == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

mod lease {
    //! Binding of the leases of fcntl(2): no crate we use has one.

    #![allow(unsafe_code)]

    use std::ffi::c_int;
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd;

    /// The fcntl(2) command that chooses the signal for a broken lease. It has this number on all of Rust's Linux architectures.
    const F_SETSIG: c_int = 10;

    pub(super) fn take_and_return(file: &File) -> io::Result<()> {
        // An open(2) between the next two calls sends a signal. SIGIO would end the process, but SIGURG is ignored.
        control(file, F_SETSIG, libc::SIGURG)?;
        control(file, libc::F_SETLEASE, libc::F_WRLCK)?;
        control(file, libc::F_SETLEASE, libc::F_UNLCK)
    }

    fn control(file: &File, command: c_int, argument: c_int) -> io::Result<()> {
        // SAFETY: the descriptor is open while `file` is borrowed; these commands take a number, not memory.
        let answer = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
        if answer == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

mod residence {
    //! Binding of cachestat(2), which tells how much of a file is in memory: no crate we use has
    //! one.

    #![allow(unsafe_code)]

    use std::ffi::{c_long, c_uint};
    use std::fs::File;
    use std::os::fd::AsRawFd;

    /// Number of the system call on every architecture. It exists since Linux 6.5.
    const CACHESTAT: c_long = 451;

    #[repr(C)]
    struct ByteRange {
        start: u64,
        len: u64,
    }

    #[repr(C)]
    #[derive(Default)]
    struct PageCounts {
        cached: u64,
        dirty: u64,
        writeback: u64,
        evicted: u64,
        recently_evicted: u64,
    }

    unsafe extern "C" {
        fn syscall(number: c_long, ...) -> c_long;
    }

    /// Number of pages in memory among those the range touches; `None` if the kernel does not
    /// support the call.
    pub(super) fn resident_pages(file: &File, position: u64, len: u64) -> Option<u64> {
        let range = ByteRange { start: position, len };
        let mut counts = PageCounts::default();
        let from = std::ptr::from_ref(&range);
        let into = std::ptr::from_mut(&mut counts);
        // SAFETY: both structures have the kernel's layout and live throughout the call; the
        // descriptor is open while `file` is borrowed.
        let answer = unsafe { syscall(CACHESTAT, file.as_raw_fd(), from, into, 0 as c_uint) };
        (answer == 0).then_some(counts.cached)
    }
}

#[cfg(test)]
mod tests {
    use super::pages_of;

    #[test]
    fn a_range_is_counted_in_the_pages_of_the_kernel() {
        let counts = [4 << 10, 16 << 10, 64 << 10].map(|page| pages_of(1, 128 << 10, page));
        assert_eq!(counts, [33, 9, 3]);
    }
}
