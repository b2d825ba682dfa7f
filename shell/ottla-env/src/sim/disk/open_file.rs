//! A process's open files and locks on a simulated disk.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::effect::{DiskEffect, Inode};
use super::faults::{Call, DiskCallFault, Errno};
use super::file::FileState;
use super::handle::SimDisk;
use super::live::Live;
use crate::buffer::ALIGNMENT;
use crate::disk::{Advice, File, OpenOptions, OtherUsers};

/// Percentage of reads whose bytes are not in memory.
const EVICTED_PERCENT: u64 = 10;
/// EBADF: the file was not opened for this kind of access.
const EBADF: i32 = 9;

/// An open file of a [`SimDisk`].
pub struct SimFile {
    disk: SimDisk,
    pub(super) inode: Inode,
    options: OpenOptions,
    /// The path it was opened with.
    path: Arc<Path>,
}

/// A held lock of a [`SimDisk`].
pub struct SimLock {
    disk: SimDisk,
    inode: Inode,
}

impl SimLock {
    pub(super) fn new(disk: SimDisk, inode: Inode) -> SimLock {
        SimLock { disk, inode }
    }
}

impl SimFile {
    pub(super) fn new(disk: SimDisk, inode: Inode, options: OpenOptions, path: &Path) -> SimFile {
        SimFile { disk, inode, options, path: Arc::from(path) }
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.options.write { Ok(()) } else { Err(io::Error::from_raw_os_error(EBADF)) }
    }

    /// Checks the rules of O_DIRECT, as strictly as the strictest disk.
    fn check_direct(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let aligned = (bytes.as_ptr() as usize).is_multiple_of(ALIGNMENT)
            && bytes.len().is_multiple_of(ALIGNMENT)
            && position.is_multiple_of(ALIGNMENT as u64);
        if self.options.direct && !aligned {
            let text = "O_DIRECT with an unaligned buffer, length or position";
            return Err(io::Error::new(ErrorKind::InvalidInput, text));
        }
        Ok(())
    }

    fn write(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.attempt(Call::Write, &self.path, |live, fault| {
            if let Some(DiskCallFault::Fails(errno)) = fault {
                let some = live.random.index(bytes.len() + 1);
                return self.write_part(live, &bytes[..some], position, errno);
            }
            let free = live.bytes_that_fit(self.inode, position, bytes.len());
            if free < bytes.len() {
                return self.write_part(live, &bytes[..free], position, Errno::NoSpace);
            }
            let how = (self.options.dsync, live.wall_ms());
            let (first, rest) = match fault {
                Some(DiskCallFault::Short) => bytes.split_at(live.random.index(bytes.len())),
                _ => bytes.split_at(0),
            };
            if !first.is_empty() {
                live.commit_write(self.inode, position, first, how)?;
            }
            if !rest.is_empty() {
                live.commit_write(self.inode, position + first.len() as u64, rest, how)?;
            }
            Ok(())
        })
    }

    /// Applies the part of a failed write that was done; it is not durable.
    fn write_part(
        &self,
        live: &mut Live,
        bytes: &[u8],
        position: u64,
        errno: Errno,
    ) -> io::Result<()> {
        let at_ms = live.wall_ms();
        let bytes = Arc::from(bytes);
        live.commit(DiskEffect::Write { inode: self.inode, position, bytes, dsync: false, at_ms })?;
        Err(errno.error())
    }

    fn sync(&self, call: Call) -> io::Result<()> {
        let inode = self.inode;
        self.disk.attempt(call, &self.path, |live, fault| match fault {
            Some(DiskCallFault::Fails(errno)) => {
                live.commit(DiskEffect::FailSync { inode })?;
                Err(errno.error())
            }
            _ => live.commit(DiskEffect::Sync { inode }),
        })
    }
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if !self.options.read {
            return Err(io::Error::from_raw_os_error(EBADF));
        }
        self.check_direct(buf, position)?;
        self.disk.attempt(Call::Read, &self.path, |live, fault| {
            let len = match fault {
                Some(DiskCallFault::Fails(errno)) => return Err(errno.error()),
                Some(DiskCallFault::Short) => buf.len().min(1 + live.random.index(buf.len())),
                _ => buf.len(),
            };
            let file = live.state.file(self.inode);
            Ok(file.map_or(0, |file| file.read(&mut buf[..len], position)))
        })
    }

    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if !self.is_cached(position, buf.len() as u64) {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.read_at(buf, position)
    }

    /// Whether a range is cached is decided at random. Any page may have been evicted, even if it was just read.
    fn is_cached(&self, _position: u64, _len: u64) -> bool {
        !self.disk.live.lock().random.chance(EVICTED_PERCENT)
    }

    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.check_direct(bytes, position)?;
        self.write(bytes, position)
    }

    fn write_all_vectored_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        for slice in slices {
            self.check_direct(slice, position)?;
        }
        match slices {
            [bytes] => self.write(bytes, position),
            _ => self.write(&slices.concat(), position),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.sync(Call::SyncData)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync(Call::SyncAll)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.call(Call::SetLength, &self.path, |live| {
            let at_ms = live.wall_ms();
            live.commit(DiskEffect::SetLen { inode: self.inode, len, at_ms })
        })
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.attempt(Call::Allocate, &self.path, |live, fault| {
            let taken = live.state.file(self.inode).map_or(0, FileState::usage);
            let most = taken.saturating_add(live.free_bytes());
            let inode = self.inode;
            let at_ms = live.wall_ms();
            let errno = match fault {
                Some(DiskCallFault::Fails(errno)) => errno,
                _ if len > most => Errno::NoSpace,
                _ => return live.commit(DiskEffect::Allocate { inode, len, at_ms }),
            };
            // Part of the range stays allocated.
            let len = live.random.below(len.min(most) + 1);
            live.commit(DiskEffect::Allocate { inode, len, at_ms })?;
            Err(errno.error())
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.disk.call(Call::Length, &self.path, |live| {
            Ok(live.state.file(self.inode).map_or(0, FileState::len))
        })
    }

    fn is_direct(&self) -> bool {
        self.options.direct
    }

    /// Does nothing: unsynced pages may reach the disk at any time anyway.
    fn start_writeback(&self, _position: u64, _len: u64) -> io::Result<()> {
        self.disk.call(Call::Writeback, &self.path, |_live| Ok(()))
    }

    fn advise(&self, _position: u64, _len: u64, _advice: Advice) {}

    fn is_deleted(&self) -> bool {
        !self.disk.live.lock().state.tree.files().any(|named| named == self.inode)
    }

    /// A removed name that a power cut may restore counts as a possible user too.
    fn other_users(&self) -> OtherUsers {
        let live = self.disk.live.lock();
        match live.open.get(&self.inode) {
            _ if live.state.restorable().contains(&self.inode) => OtherUsers::Possible,
            Some(1) => OtherUsers::None,
            Some(_) => OtherUsers::Handles,
            None => OtherUsers::Possible,
        }
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut live = self.disk.live.lock();
        if live.process == self.disk.process {
            live.close(self.inode);
        }
    }
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut live = self.disk.live.lock();
        if live.process == self.disk.process {
            live.locks.remove(&self.inode);
        }
    }
}
