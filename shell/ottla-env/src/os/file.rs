//! An open file of the operating system. Every call gives its position, and a failed sync is never
//! retried.

#![allow(clippy::disallowed_types)]

use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, fadvise, fallocate, sendfile};
use rustix::io::{Errno, ReadWriteFlags, preadv2, pwritev};

use super::calls::watched;
use super::stable;
use crate::buffer::AlignedBuffer;
use crate::disk::{Advice, File};

/// Most slices that pwritev(2) accepts in one call on Linux.
const SLICES_MAX: usize = 1024;
/// Bytes written at once when a file is filled with zeroes. The page cache keeps each write as one
/// piece, and ext4 visits all blocks of a piece on every later write into it: a write of 512 bytes
/// takes 2 us in pieces of 1 MiB, but 0.5 us in pieces of this size.
const ZEROES_LEN: usize = 64 << 10;
/// The same past the page cache, where each write waits for the disk.
const DIRECT_ZEROES_LEN: usize = 1 << 20;

/// Distance of two probes in bytes: the page cache reads ahead in steps of about this size.
const PROBE_STEP: u64 = 64 << 10;
const PAGE: u64 = 4096;

/// Runs a call that may wait for the disk, and repeats it after EINTR: a signal interrupted it
/// before it did anything.
pub(super) fn uninterrupted<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match watched(&mut call) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            answer => return answer,
        }
    }
}

/// Number of pages that a range touches.
fn pages_of(position: u64, len: u64) -> u64 {
    (position + len).div_ceil(PAGE) - position / PAGE
}

/// An open file.
#[derive(Debug)]
pub struct OsFile {
    file: fs::File,
    direct: AtomicBool,
    /// The file system ignores O_DSYNC, so each write is followed by a sync.
    syncs_after: bool,
}

impl OsFile {
    pub(super) fn new(file: fs::File, direct: bool, syncs_after: bool) -> OsFile {
        OsFile { file, direct: AtomicBool::new(direct), syncs_after }
    }

    /// Writes past the page cache as long as the disk accepts it. The rest goes through the page
    /// cache and is just as durable. A disk may have larger sectors than it reports, and may stop
    /// before a page boundary.
    fn write_direct(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            let before = done;
            match self.file.write_at(&bytes[done..], position + done as u64) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) if done + count == bytes.len() => return Ok(()),
                Ok(count) => done = (done + count) / PAGE as usize * PAGE as usize,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {}
                Err(error) => return Err(error),
            }
            if done == before {
                self.direct.store(!stable::clear_direct(&self.file), Ordering::Relaxed);
                return self.file.write_all_at(&bytes[done..], position + done as u64);
            }
        }
        Ok(())
    }

    /// Calls pwritev(2) once with as many slices as it accepts, leaving out the first `skip` bytes.
    fn write_some(&self, slices: &[&[u8]], skip: usize, position: u64) -> io::Result<usize> {
        let mut vector = Vec::with_capacity(slices.len().min(SLICES_MAX));
        for (index, slice) in slices.iter().take(SLICES_MAX).enumerate() {
            vector.push(IoSlice::new(if index == 0 { &slice[skip..] } else { slice }));
        }
        loop {
            match watched(|| pwritev(&self.file, &vector, position)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => return Ok(count),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Sends a range to a non-blocking socket with sendfile(2).
    pub(super) fn send_to(
        &self,
        socket: impl AsFd,
        position: u64,
        len: usize,
    ) -> io::Result<usize> {
        let mut at = position;
        loop {
            match watched(|| sendfile(&socket, &self.file, Some(&mut at), len)) {
                Ok(count) => return Ok(count),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Reads single bytes of the range to see if it is in memory, for kernels without cachestat(2).
    fn probe(&self, position: u64, len: u64) -> bool {
        let (end, mut at, mut byte) = (position + len, position, [0]);
        while at < end {
            if !matches!(self.try_read_at(&mut byte, at), Ok(1)) {
                return false;
            }
            at = if at + 1 == end { end } else { (at + PROBE_STEP).min(end - 1) };
        }
        true
    }

    /// Calls fallocate(2). Returns `false` if the file system does not support it.
    fn extend_to(&self, len: u64) -> io::Result<bool> {
        loop {
            match watched(|| fallocate(&self.file, FallocateFlags::empty(), 0, len)) {
                Ok(()) => return Ok(true),
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => return Ok(false),
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn write_zeroes(&self, len: u64) -> io::Result<()> {
        let piece = if self.is_direct() { DIRECT_ZEROES_LEN } else { ZEROES_LEN };
        let zeroes = AlignedBuffer::zeroed(piece);
        let mut position = 0;
        while position < len {
            let count = usize::try_from(len - position).unwrap_or(piece).min(piece);
            self.write_all_at(&zeroes[..count], position)?;
            position += count as u64;
        }
        Ok(())
    }
}

impl File for OsFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        uninterrupted(|| self.file.read_at(buf, position))
    }

    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut into = [IoSliceMut::new(buf)];
        loop {
            match preadv2(&self.file, &mut into, position, ReadWriteFlags::NOWAIT) {
                Err(Errno::INTR) => {}
                // The file system does not support the flag, so it is unknown what is in memory.
                Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                answer => return Ok(answer?),
            }
        }
    }

    fn is_cached(&self, position: u64, len: u64) -> bool {
        residence::resident_pages(&self.file, position, len)
            .map_or_else(|| self.probe(position, len), |pages| pages >= pages_of(position, len))
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        watched(|| {
            if self.is_direct() {
                self.write_direct(bytes, position)?;
            } else {
                self.file.write_all_at(bytes, position)?;
            }
            if self.syncs_after { self.file.sync_data() } else { Ok(()) }
        })
    }

    fn write_all_vectored_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        let (mut rest, mut skip, mut position) = (slices, 0, position);
        loop {
            // An empty write would return 0, which is treated as an error.
            while rest.first().is_some_and(|slice| slice.len() == skip) {
                (rest, skip) = (&rest[1..], 0);
            }
            if rest.is_empty() {
                return Ok(());
            }
            let mut count = self.write_some(rest, skip, position)?;
            position += count as u64;
            while count > 0 {
                let step = count.min(rest[0].len() - skip);
                (skip, count) = (skip + step, count - step);
                if skip == rest[0].len() {
                    (rest, skip) = (&rest[1..], 0);
                }
            }
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        watched(|| self.file.sync_data())
    }

    fn sync_all(&self) -> io::Result<()> {
        watched(|| self.file.sync_all())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        watched(|| self.file.set_len(len))
    }

    fn reserve(&self, len: u64) -> io::Result<()> {
        if self.extend_to(len)? { Ok(()) } else { self.allocate(len) }
    }

    /// Also writes the zeroes. fallocate(2) alone leaves unwritten extents: the first write to each
    /// must convert it, which costs a journal commit in the following fdatasync(2).
    fn allocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        self.extend_to(len)?;
        self.write_zeroes(len)?;
        self.sync_all()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(uninterrupted(|| self.file.metadata())?.len())
    }

    fn is_direct(&self) -> bool {
        self.direct.load(Ordering::Relaxed)
    }

    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        writeback::start(&self.file, position, len)
    }

    fn advise(&self, position: u64, len: u64, advice: Advice) {
        let advice = match advice {
            Advice::WillNeed => rustix::fs::Advice::WillNeed,
            Advice::DontNeed => rustix::fs::Advice::DontNeed,
        };
        // A length of zero means "to the end of the file" for both.
        let _ = fadvise(&self.file, position, NonZeroU64::new(len), advice);
    }
}

mod writeback {
    //! Binding of sync_file_range(2): no crate we use has one.

    #![allow(unsafe_code)]

    use std::ffi::{c_int, c_uint};
    use std::fs::File;
    use std::io;
    use std::os::fd::AsRawFd;

    /// Starts writing dirty pages and does not wait for them.
    const SYNC_FILE_RANGE_WRITE: c_uint = 2;

    unsafe extern "C" {
        fn sync_file_range(fd: c_int, offset: i64, nbytes: i64, flags: c_uint) -> c_int;
    }

    pub(super) fn start(file: &File, position: u64, len: u64) -> io::Result<()> {
        let position = i64::try_from(position).map_err(io::Error::other)?;
        let len = i64::try_from(len).map_err(io::Error::other)?;
        // SAFETY: the descriptor is open while `file` is borrowed; no memory is passed.
        let answer =
            unsafe { sync_file_range(file.as_raw_fd(), position, len, SYNC_FILE_RANGE_WRITE) };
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
        let (from, into) = (std::ptr::from_ref(&range), std::ptr::from_mut(&mut counts));
        // SAFETY: both structures have the kernel's layout and live throughout the call; the
        // descriptor is open while `file` is borrowed.
        let answer = unsafe { syscall(CACHESTAT, file.as_raw_fd(), from, into, 0 as c_uint) };
        (answer == 0).then_some(counts.cached)
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::fcntl_getfl;

    use crate::disk::{Disk, OpenOptions};
    use crate::os::OsDisk;

    /// Goal: a durable write waits for its bytes, and for no commit of the file system's journal.
    #[test]
    fn a_durable_file_has_the_flag_for_its_data_alone() {
        let path = std::env::temp_dir().join(format!("ottla-dsync-{}", std::process::id()));
        for (dsync, expected) in [(true, libc::O_DSYNC), (false, 0)] {
            let options = OpenOptions { dsync, direct: true, ..OpenOptions::read_write_create() };
            let flags = fcntl_getfl(&OsDisk.open(&path, &options).unwrap().file).unwrap();
            std::fs::remove_file(&path).unwrap();
            assert_eq!(flags.bits().cast_signed() & libc::O_SYNC, expected);
        }
    }
}
