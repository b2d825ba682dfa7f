//! The operating system's file systems.

#![allow(clippy::disallowed_types)]

use std::fs;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use rustix::fs::{FlockOperation, OFlags, fcntl_lock, flock};
use rustix::io::Errno;

use super::calls::watched;
use super::file::{OsFile, uninterrupted};
use super::{advice, input, portable};
use crate::disk::{Disk, Entry, File as _, FileKind, LockError, Metadata, OpenOptions};

/// All file systems of the machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct OsDisk;

/// An exclusive file lock. It is taken with flock(2), and also with fcntl(2), which Apache Kafka uses. The kernel releases both
/// when the process ends.
#[derive(Debug)]
pub struct OsLock(#[allow(dead_code)] fs::File);

impl OsDisk {
    /// Writes a new file that only its owner may read.
    ///
    /// # Errors
    /// Those of open(2) and write(2); `AlreadyExists` if there is such a file.
    pub fn create_private_file(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file =
            fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        io::Write::write_all(&mut file, bytes)?;
        // Sync the file and its folder, because the caller may remove the original next.
        file.sync_all()?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        self.sync_dir(folder.unwrap_or(Path::new(".")))
    }
}

impl Disk for OsDisk {
    type File = OsFile;
    type Lock = OsLock;

    fn open(&self, path: &Path, options: &OpenOptions) -> io::Result<OsFile> {
        let mut os_options = fs::OpenOptions::new();
        os_options.read(options.read).write(options.write).create(options.create);
        os_options.create_new(options.create_new).truncate(options.truncate);
        #[cfg(target_os = "linux")]
        if !portable::is_on() {
            // `OFlags::DSYNC` of rustix is O_SYNC, with which each write also waits for the file system to store the file's times.
            os_options.custom_flags(if options.dsync { libc::O_DSYNC } else { 0 });
            let file = watched(|| os_options.open(path))?;
            let direct = options.direct && super::stable::set_direct(&file);
            let syncs_after = options.dsync && super::stable::ignores_dsync(&file);
            return Ok(OsFile::new(file, direct, syncs_after));
        }
        Ok(OsFile::new(watched(|| os_options.open(path))?, false, options.dsync))
    }

    fn read_file(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        if input::is_pipe(path)? {
            return watched(|| input::read_once(path, limit));
        }
        let file = self.open(path, &OpenOptions::read_only())?;
        let len = file.len()?;
        if len > limit {
            return Err(input::too_long(path, limit));
        }
        // Some file systems, such as /proc, generate a file's content when it is read, and report a length of 0.
        if len == 0 {
            return watched(|| input::read_input(path, limit));
        }
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        uninterrupted(|| fs::create_dir_all(path))
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = uninterrupted(|| names_in(path))?;
        entries.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(entries)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let found = uninterrupted(|| fs::metadata(path))?;
        let modified = found.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified_ms = i64::try_from(modified.as_millis()).unwrap_or(i64::MAX);
        Ok(Metadata { kind: kind(found.file_type()), len: found.len(), modified_ms })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        uninterrupted(|| fs::remove_file(path))
    }

    /// Removes each file with a separately timed call. A large partition takes minutes, and as one call it would look like a disk
    /// that hangs.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        // A link to a folder is removed, but not the files in that folder.
        if uninterrupted(|| fs::symlink_metadata(path))?.is_dir() {
            let entries = uninterrupted(|| names_in(path))?;
            for entry in entries.into_iter().filter(|entry| entry.kind == FileKind::File) {
                self.remove_file(&path.join(entry.name))?;
            }
        }
        uninterrupted(|| fs::remove_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        uninterrupted(|| fs::rename(from, to))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
        let mut os_options = fs::OpenOptions::new();
        os_options.read(true).custom_flags(OFlags::DIRECTORY.bits().cast_signed());
        watched(|| portable::sync_all(&os_options.open(path)?))
    }

    fn lock(&self, path: &Path) -> Result<OsLock, LockError> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(LockError::Io)?;
        // Also lock with fcntl(2), which Java uses. On most file systems the two kinds of lock are independent. On NFS they
        // conflict even within one process, so this second lock fails there, but the flock(2) lock alone then keeps Java out.
        let exclusive = FlockOperation::NonBlockingLockExclusive;
        if matches!(fcntl_lock(&file, exclusive), Err(Errno::AGAIN | Errno::ACCESS)) {
            return Err(LockError::Held);
        }
        let _not_held = fcntl_lock(&file, FlockOperation::NonBlockingUnlock);
        match uninterrupted(|| Ok(flock(&file, exclusive)?)) {
            Ok(()) => {
                let _same_lock = fcntl_lock(&file, exclusive);
                Ok(OsLock(file))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(LockError::Held),
            Err(error) => Err(LockError::Io(error)),
        }
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        let found = uninterrupted(|| Ok(rustix::fs::statvfs(path)?))?;
        if found.f_blocks == 0 {
            // A tmpfs without a limit and many FUSE file systems report no size. They are not full.
            return Err(io::ErrorKind::Unsupported.into());
        }
        let free = found.f_bavail.saturating_mul(found.f_frsize);
        Ok((free, found.f_blocks.saturating_mul(found.f_frsize)))
    }

    fn created_ns(&self, path: &Path) -> io::Result<Option<u128>> {
        let created = uninterrupted(|| fs::metadata(path))?.created().ok();
        Ok(created.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).map(|at| at.as_nanos()))
    }

    #[cfg(target_os = "linux")]
    fn first_hole(&self, path: &Path) -> io::Result<Option<u64>> {
        let file = watched(|| fs::File::open(path))?;
        let len = uninterrupted(|| file.metadata())?.len();
        // ext4 and XFS report a reserved page as data while it is cached.
        super::linux_file::advise(&file, 0, 0, crate::disk::Advice::DontNeed);
        let hole = watched(|| rustix::fs::seek(&file, rustix::fs::SeekFrom::Hole(0)));
        Ok(hole.ok().filter(|position| *position < len))
    }

    fn is_shared(&self) -> bool {
        true
    }

    fn ignores_case(&self, file: &Path) -> bool {
        file.file_name().is_some_and(|name| {
            self.try_exists(&file.with_file_name(name.to_ascii_uppercase())).unwrap_or(false)
        })
    }

    fn advice(&self, path: &Path, error: &io::Error) -> Option<String> {
        advice::advice(path, error)
    }
}

fn names_in(path: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // Ottla creates only UTF-8 names, so other names are not its files.
        if let Ok(name) = entry.file_name().into_string() {
            entries.push(Entry { name, kind: kind(entry.file_type()?) });
        }
    }
    Ok(entries)
}

fn kind(found: fs::FileType) -> FileKind {
    if found.is_file() {
        FileKind::File
    } else if found.is_dir() {
        FileKind::Dir
    } else {
        FileKind::Other
    }
}
