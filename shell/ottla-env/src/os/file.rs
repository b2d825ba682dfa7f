//! An open file of the operating system. Every call gives its position, and a failed sync is never
//! retried.

#![allow(clippy::disallowed_types)]

use std::fs;
use std::io::{self, IoSlice};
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

/// Most slices that pwritev(2) accepts in one call.
const SLICES_MAX: usize = 1024;
/// Bytes written at once when a file is filled with zeroes. The page cache keeps each write as one
/// piece, and ext4 visits all blocks of a piece on every later write into it: a write of 512 bytes
/// takes 2 us in pieces of 1 MiB, but 0.5 us in pieces of this size.
const ZEROES_LEN: usize = 64 << 10;
/// The same past the page cache, where each write waits for the disk.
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
    /// O_DSYNC does not reach the disk, so each write is followed by a sync.
    syncs_after: bool,
    /// See [`linux_file::hides_its_pages`]. Asked only when the usual calls find no pages.
    #[cfg(target_os = "linux")]
    hides_its_pages: std::sync::OnceLock<bool>,
}

impl OsFile {
    pub(super) fn new(file: fs::File, direct: bool, syncs_after: bool) -> OsFile {
        OsFile {
            file,
            direct: AtomicBool::new(direct),
            syncs_after,
            #[cfg(target_os = "linux")]
            hides_its_pages: std::sync::OnceLock::new(),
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
        // On macOS the call adds `len` bytes to the space that the file has, and cuts a longer file.
        if portable::is_on() && !self.is_empty()? {
            return Ok(false);
        }
        loop {
            match watched(|| fallocate(&self.file, FallocateFlags::empty(), 0, len)) {
                Ok(()) => return Ok(true),
                Err(Errno::INTR) => {}
                // The first two are one number on Linux.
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

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write(bytes, position)?;
        self.end_write()
    }

    fn write_all_vectored_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        let (mut rest, mut skip, mut position) = (slices, 0, position);
        loop {
            // An empty write would return 0, which is treated as an error.
            while rest.first().is_some_and(|slice| slice.len() == skip) {
                (rest, skip) = (&rest[1..], 0);
            }
            if rest.is_empty() {
                return self.end_write();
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

    fn other_users(&self) -> OtherUsers {
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            return linux_file::other_users(&self.file);
        }
        OtherUsers::Possible
    }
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

    /// Goal: a durable write waits for its bytes, and for no commit of the file system's journal. The portable way trusts
    /// no flag.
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
        // A tmpfs, which hides its pages as overlayfs does.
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
