//! An open file of the operating system. Every call gives its position, and a failed sync is never
//! retried.

#![allow(clippy::disallowed_types)]

use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{Errno, pwritev};

use super::calls::watched;
use super::portable;
#[cfg(target_os = "linux")]
use super::{linux_file, stable};
use crate::buffer::{ALIGNMENT, AlignedBuffer};
use crate::disk::{Advice, File, OtherUsers};

/// The maximum number of slices that pwritev(2) accepts in one call.
const SLICES_MAX: usize = 1024;
/// The size of each write when a file is filled with zeroes. The page cache keeps each write as one unit (a folio), and ext4 visits
/// all blocks of that unit on every later write into it. A later write of 512 bytes takes 2 us with units of 1 MiB, but only 0.5 us
/// with this size.
const ZEROES_LEN: usize = 64 << 10;
/// Like `ZEROES_LEN`, for direct I/O, where each write waits for the disk.
const DIRECT_ZEROES_LEN: usize = 1 << 20;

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

/// An open file.
#[derive(Debug)]
pub struct OsFile {
    file: fs::File,
    direct: AtomicBool,
    /// Set if O_DSYNC does not reach the disk, so that each write must be followed by a sync.
    syncs_after: bool,
    /// Whether only a memory mapping shows which pages of this file are cached; see [`linux_file::hides_its_pages`]. It is
    /// determined only when the usual calls find no cached pages.
    #[cfg(target_os = "linux")]
    hides_its_pages: std::sync::OnceLock<bool>,
    /// True until the kernel has refused RWF_DONTCACHE for this file.
    #[cfg(target_os = "linux")]
    may_drop_pages: AtomicBool,
}

impl OsFile {
    pub(super) fn new(file: fs::File, direct: bool, syncs_after: bool) -> OsFile {
        OsFile {
            file,
            direct: AtomicBool::new(direct),
            syncs_after,
            #[cfg(target_os = "linux")]
            hides_its_pages: std::sync::OnceLock::new(),
            #[cfg(target_os = "linux")]
            may_drop_pages: AtomicBool::new(true),
        }
    }

    /// Writes without the sync that `syncs_after` asks for.
    fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        watched(|| match self.is_direct() {
            true => self.write_direct(bytes, position),
            false => self.file.write_all_at(bytes, position),
        })
    }

    fn end_write(&self) -> io::Result<()> {
        if self.syncs_after { self.sync_data() } else { Ok(()) }
    }

    /// Writes with direct I/O as long as the disk accepts it, and the rest through the page cache with the same durability. The
    /// fallback is needed because a disk may have larger sectors than it reports, and a direct write may stop in the middle of a
    /// page.
    fn write_direct(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < bytes.len() {
            let before = done;
            match self.file.write_at(&bytes[done..], position + done as u64) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) if done + count == bytes.len() => return Ok(()),
                Ok(count) => done = (done + count) / ALIGNMENT * ALIGNMENT,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {}
                Err(error) => return Err(error),
            }
            if done == before {
                #[cfg(target_os = "linux")]
                self.direct.store(!stable::clear_direct(&self.file), Ordering::Relaxed);
                return self.file.write_all_at(&bytes[done..], position + done as u64);
            }
        }
        Ok(())
    }

    /// Writes a range of the bytes of `slices`, whose first byte belongs at `position`. `call` is pwritev(2).
    fn write_slices(
        slices: &[&[u8]],
        range: Range<usize>,
        position: u64,
        call: impl Fn(&[IoSlice<'_>], u64) -> rustix::io::Result<usize>,
    ) -> io::Result<()> {
        let mut vector = within(slices, range.clone());
        let mut rest = &mut vector[..];
        let mut position = position + range.start as u64;
        while !rest.is_empty() {
            match watched(|| call(&rest[..rest.len().min(SLICES_MAX)], position)) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    IoSlice::advance_slices(&mut rest, count);
                    position += count as u64;
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Without RWF_DONTCACHE (Linux 6.14, and not on each file system), this is a usual write.
    #[cfg(target_os = "linux")]
    fn write_uncached(&self, vector: &[IoSlice<'_>], position: u64) -> rustix::io::Result<usize> {
        if self.may_drop_pages.load(Ordering::Relaxed) {
            match linux_file::write_uncached(&self.file, vector, position) {
                Some(written) => return written,
                None => self.may_drop_pages.store(false, Ordering::Relaxed),
            }
        }
        pwritev(&self.file, vector, position)
    }

    /// Sends a range to a non-blocking socket.
    pub(super) fn send_to(
        &self,
        socket: impl AsFd,
        position: u64,
        len: usize,
    ) -> io::Result<usize> {
        #[cfg(target_os = "linux")]
        if !portable::is_on()
            && let Some(sent) = linux_file::send(&self.file, &socket, position, len)
        {
            return sent;
        }
        portable::send(&self.file, socket, position, len)
    }

    #[cfg(target_os = "linux")]
    fn hides_its_pages(&self) -> bool {
        *self.hides_its_pages.get_or_init(|| linux_file::hides_its_pages(&self.file))
    }

    /// Reserves space and extends the file. Returns `false` if the file system cannot do that.
    fn extend_to(&self, len: u64) -> io::Result<bool> {
        // On macOS the call adds `len` bytes to the space that the file has, and truncates a longer file.
        if portable::is_on() && !self.is_empty()? {
            return Ok(false);
        }
        loop {
            match watched(|| fallocate(&self.file, FallocateFlags::empty(), 0, len)) {
                Ok(()) => return Ok(true),
                Err(Errno::INTR) => {}
                // EOPNOTSUPP and ENOTSUP are the same number on Linux.
                Err(error) if [Errno::OPNOTSUPP, Errno::NOTSUP, Errno::NOSYS].contains(&error) => {
                    return Ok(false);
                }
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
            self.write(&zeroes[..count], position)?;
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
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            match linux_file::read_cached(&self.file, buf, position) {
                Some(read) => return read,
                None if self.hides_its_pages() => {}
                None => return Err(io::ErrorKind::WouldBlock.into()),
            }
        }
        match portable::is_cached(&self.file, position, buf.len() as u64) {
            true => self.read_at(buf, position),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn is_cached(&self, position: u64, len: u64) -> bool {
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            let is_cached = linux_file::is_cached(&self.file, position, len);
            if is_cached || !self.hides_its_pages() {
                return is_cached;
            }
        }
        portable::is_cached(&self.file, position, len)
    }

    #[inline]
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write(bytes, position)?;
        self.end_write()
    }

    fn write_all_vectored_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        let write = |vector: &[IoSlice<'_>], at| pwritev(&self.file, vector, at);
        OsFile::write_slices(slices, 0..usize::MAX, position, write)?;
        self.end_write()
    }

    /// A last page that is not full stays in the page cache, because the next append would otherwise have to read it from the disk.
    #[cfg(target_os = "linux")]
    fn write_all_uncached_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        if portable::is_on() || !self.may_drop_pages.load(Ordering::Relaxed) {
            return self.write_all_vectored_at(slices, position);
        }
        let len: usize = slices.iter().map(|slice| slice.len()).sum();
        let in_last_page = (position + len as u64) % rustix::param::page_size() as u64;
        let whole = len.saturating_sub(usize::try_from(in_last_page).unwrap_or(len));
        OsFile::write_slices(slices, 0..whole, position, |vector, at| {
            self.write_uncached(vector, at)
        })?;
        OsFile::write_slices(slices, whole..len, position, |vector, at| {
            pwritev(&self.file, vector, at)
        })?;
        self.end_write()
    }

    fn sync_data(&self) -> io::Result<()> {
        if portable::is_on() { self.sync_all() } else { watched(|| self.file.sync_data()) }
    }

    fn sync_all(&self) -> io::Result<()> {
        watched(|| portable::sync_all(&self.file))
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

    #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            return linux_file::start_writeback(&self.file, position, len);
        }
        Ok(())
    }

    #[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
    fn advise(&self, position: u64, len: u64, advice: Advice) {
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            linux_file::advise(&self.file, position, len, advice);
        }
    }

    #[cfg(target_os = "linux")]
    fn wait_for_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        if portable::is_on() {
            return Ok(());
        }
        uninterrupted(|| linux_file::wait_for_writeback(&self.file, position, len))
    }

    fn is_deleted(&self) -> bool {
        watched(|| rustix::fs::fstat(&self.file)).is_ok_and(|found| found.st_nlink == 0)
    }

    fn other_users(&self) -> OtherUsers {
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            return linux_file::other_users(&self.file);
        }
        OtherUsers::Possible
    }
}

/// The parts of `slices` that lie within the byte range `range`. Empty parts are left out, because an empty write would return 0,
/// which counts as an error.
fn within<'a>(slices: &[&'a [u8]], range: Range<usize>) -> Vec<IoSlice<'a>> {
    let mut parts = Vec::with_capacity(slices.len());
    let mut start = 0;
    for slice in slices {
        let inside = |at: usize| at.saturating_sub(start).min(slice.len());
        let part = &slice[inside(range.start)..inside(range.end)];
        if !part.is_empty() {
            parts.push(IoSlice::new(part));
        }
        start += slice.len();
    }
    parts
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rustix::fs::fcntl_getfl;

    use super::*;
    use crate::disk::{Disk, OpenOptions};
    use crate::os::OsDisk;

    fn unnamed(folder: &Path, name: &str, options: &OpenOptions) -> OsFile {
        let path = folder.join(format!("ottla-{name}-{}", std::process::id()));
        let file = OsDisk.open(&path, options).unwrap();
        std::fs::remove_file(&path).unwrap();
        file
    }

    /// Goal: a file for durable writes is opened with O_DSYNC and not O_SYNC, so that a write waits for no commit of the file
    /// system's journal. The portable mode uses neither flag, and syncs explicitly.
    #[test]
    fn a_durable_file_has_the_flag_for_its_data_alone() {
        for dsync in [true, false] {
            let options = OpenOptions { dsync, direct: true, ..OpenOptions::read_write_create() };
            let file = unnamed(&std::env::temp_dir(), "dsync", &options);
            let flags = fcntl_getfl(&file.file).unwrap().bits().cast_signed();
            let flags = flags & (libc::O_SYNC | libc::O_DSYNC);
            if portable::is_on() {
                assert_eq!((flags, file.syncs_after, file.is_direct()), (0, dsync, false));
            } else {
                assert_eq!(flags, if dsync { libc::O_DSYNC } else { 0 });
            }
        }
    }

    /// /dev/null takes every write and refuses every sync, so an error shows that a sync followed.
    #[test]
    fn both_kinds_of_durable_write_end_with_a_sync() {
        for syncs_after in [true, false] {
            let null = fs::OpenOptions::new().write(true).open("/dev/null").unwrap();
            let file = OsFile::new(null, false, syncs_after);
            let writes = [file.write_all_at(b"a", 0), file.write_all_vectored_at(&[b"a"], 0)];
            assert_eq!(writes.map(|write| write.is_err()), [syncs_after; 2]);
        }
    }

    /// Goal: uncached writes store the right bytes at any position relative to page boundaries. That also holds on a tmpfs, which
    /// rejects RWF_DONTCACHE.
    #[test]
    fn uncached_writes_leave_the_same_bytes() {
        let mut folders = vec![std::env::temp_dir()];
        folders.extend(cfg!(target_os = "linux").then(|| "/dev/shm".into()));
        let bytes: Vec<u8> = (0..300_000_u32).map(|at| at.to_le_bytes()[0] % 251).collect();
        for folder in folders {
            let file = unnamed(&folder, "uncached", &OpenOptions::read_write_create());
            for cuts in [0, 100, 4096, 4096, 8193, 12_288, 300_000].windows(2) {
                let slices: Vec<&[u8]> =
                    bytes[cuts[0]..cuts[1]].chunks(97).chain([&[][..]]).collect();
                file.write_all_uncached_at(&slices, cuts[0] as u64).unwrap();
            }
            file.sync_data().unwrap();
            let mut read = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
            file.read_exact_at(&mut read, 0).unwrap();
            assert!(read == bytes, "{folder:?}");
        }
    }

    #[test]
    fn a_file_knows_its_other_names_and_handles() {
        let path = std::env::temp_dir().join(format!("ottla-users-{}", std::process::id()));
        let file = OsDisk.open(&path, &OpenOptions::read_write_create()).unwrap();
        let named = file.other_users();
        let others = [OpenOptions::read_only(), OpenOptions::read_write()];
        let [reader, writer] = others.map(|options| OsDisk.open(&path, &options).unwrap());
        OsDisk.remove_file(&path).unwrap();
        let both = file.other_users();
        drop(writer);
        let one = file.other_users();
        drop(reader);
        let expected = match portable::is_on() {
            true => [OtherUsers::Possible; 4],
            false => {
                [OtherUsers::Possible, OtherUsers::Handles, OtherUsers::Handles, OtherUsers::None]
            }
        };
        assert_eq!([named, both, one, file.other_users()], expected);
    }

    #[test]
    fn written_bytes_are_found_in_memory_and_others_are_not() {
        let mut folders = vec![std::env::temp_dir()];
        // Also test a tmpfs, where, as on overlayfs, only a memory mapping shows which pages are cached.
        folders.extend(cfg!(target_os = "linux").then(|| "/dev/shm".into()));
        for folder in folders {
            let file = unnamed(&folder, "cached", &OpenOptions::read_write_create());
            file.write_all_at(&vec![7; 200_000], 0).unwrap();
            let mut bytes = [0; 3];
            assert_eq!((file.try_read_at(&mut bytes, 65_535).unwrap(), bytes), (3, [7; 3]));
            assert!(file.is_cached(70_001, 129_999), "{folder:?}");
            assert!(!file.is_cached(70_001, 8 << 20), "{folder:?}");
        }
    }
}
