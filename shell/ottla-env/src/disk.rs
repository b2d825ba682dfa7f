//! Files and folders. Every call blocks, so callers keep them off the network threads.
//!
//! Durability follows POSIX: bytes are durable after `sync_data` (or after a write through a
//! `dsync` handle), names after `sync_dir` of their folder. After a power cut the simulated disk
//! may lose everything else.

use std::io;
use std::path::Path;

/// The default of `Disk::large_write_bytes`. On common disks, one sync takes about as long as writing this many bytes.
const LARGE_WRITE_BYTES: usize = 128 << 10;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(clippy::struct_excessive_bools)]
pub struct OpenOptions {
    /// Open for reading.
    pub read: bool,
    /// Open for writing.
    pub write: bool,
    /// Create the file if it does not exist.
    pub create: bool,
    /// Create the file; fail if it exists.
    pub create_new: bool,
    /// Truncate the file to length zero.
    pub truncate: bool,
    /// Bypass the page cache. Buffers, offsets and lengths must then be multiples of 4096. If the
    /// file system does not support it, the file is opened without; see [`File::is_direct`].
    pub direct: bool,
    /// Each write returns only when its bytes are on stable storage.
    pub dsync: bool,
}

impl OpenOptions {
    /// Opens an existing file for reading.
    pub const fn read_only() -> OpenOptions {
        OpenOptions {
            read: true,
            write: false,
            create: false,
            create_new: false,
            truncate: false,
            direct: false,
            dsync: false,
        }
    }
    /// Opens a file for reading and writing, and creates it if it does not exist.
    pub const fn read_write_create() -> OpenOptions {
        OpenOptions { write: true, create: true, ..OpenOptions::read_only() }
    }
    /// Opens an existing file for reading and writing.
    pub const fn read_write() -> OpenOptions {
        OpenOptions { write: true, ..OpenOptions::read_only() }
    }
}

/// Kind of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A folder.
    Dir,
    /// Anything else, such as a socket or a device.
    Other,
}

/// Metadata of a file or folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metadata {
    /// Whether it is a file or a folder.
    pub kind: FileKind,
    /// Length in bytes.
    pub len: u64,
    /// Time of the last change, in milliseconds since 1970.
    pub modified_ms: i64,
}

/// An entry of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The name, without the folder.
    pub name: String,
    /// Whether it is a file or a folder.
    pub kind: FileKind,
}

/// Reason why a file could not be locked.
#[derive(Debug)]
pub enum LockError {
    /// Another process holds the lock.
    Held,
    /// The file could not be opened or locked.
    Io(io::Error),
}

/// Advice to the operating system about coming reads; see posix_fadvise(2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advice {
    /// The range will be read soon, in order.
    WillNeed,
    /// The range will not be read again soon.
    DontNeed,
}

/// Whether anybody else may still use an open file whose name was removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherUsers {
    /// The file has no name and no other handle, in any process. Nobody can see a change of it.
    None,
    /// The file has no name, but another handle.
    Handles,
    /// The file has another name, or the system cannot tell.
    Possible,
}

/// A file system.
pub trait Disk: Clone + Send + Sync + 'static {
    /// An open file.
    type File: File;
    /// A file lock. Dropping it releases the lock.
    type Lock: Send + Sync + 'static;

    /// Opens a file.
    ///
    /// # Errors
    /// Those of open(2).
    fn open(&self, path: &Path, options: &OpenOptions) -> io::Result<Self::File>;
    /// Creates a folder and its missing parents.
    ///
    /// # Errors
    /// Those of mkdir(2).
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Lists a folder, sorted by name.
    ///
    /// # Errors
    /// Those of opendir(3).
    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>>;
    /// Reads the metadata of a path; `NotFound` if it does not exist.
    ///
    /// # Errors
    /// Those of stat(2).
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    /// Deletes a file.
    ///
    /// # Errors
    /// Those of unlink(2).
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Deletes a folder and everything in it.
    ///
    /// # Errors
    /// Those of rmdir(2) and unlink(2).
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames atomically, replacing any file that has the new name.
    ///
    /// # Errors
    /// Those of rename(2).
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Makes changes to the names in a folder durable.
    ///
    /// # Errors
    /// Those of fsync(2).
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Locks a file exclusively, creating it if it does not exist.
    ///
    /// # Errors
    /// [`LockError::Held`] if another process holds the lock.
    fn lock(&self, path: &Path) -> Result<Self::Lock, LockError>;
    /// Free and total bytes of the file system that holds `path`.
    ///
    /// # Errors
    /// Those of statvfs(3), and `Unsupported` if the file system does not report its size.
    fn space(&self, path: &Path) -> io::Result<(u64, u64)>;

    /// The size from which on it is cheaper to write records directly to their segment and sync that file, than to write them to
    /// the write-ahead log first and to the segment later.
    fn large_write_bytes(&self) -> usize {
        LARGE_WRITE_BYTES
    }

    /// Always `None`. It is kept only for compatibility with earlier releases.
    #[deprecated = "every write of a segment goes through the page cache"]
    fn direct_write_bytes(&self) -> Option<usize> {
        None
    }

    /// The time at which a file was made, in nanoseconds since 1970. `None` if the file system does not keep it.
    ///
    /// # Errors
    /// Those of stat(2).
    fn created_ns(&self, _path: &Path) -> io::Result<Option<u128>> {
        Ok(None)
    }

    /// The position of the first part of a file that was never written, although it may be reserved ([`File::reserve`]). `None` if
    /// there is no such part, or if the system cannot tell. The file leaves the page cache.
    ///
    /// # Errors
    /// Those of open(2) and fstat(2).
    fn first_hole(&self, _path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// Whether other programs, such as Apache Kafka or a storage tool, may change a node's files while the node is stopped. This is
    /// false for a simulated disk, which only the node itself uses.
    fn is_shared(&self) -> bool {
        false
    }

    /// Whether this file, whose name is in lower case, is also found in upper case, as on the usual disks of macOS and Windows.
    fn ignores_case(&self, _file: &Path) -> bool {
        false
    }

    /// Tells an operator how to solve an error that a call on `path` returned: which limit to
    /// raise, or whose file to change. `None` if the disk has nothing to add to the error.
    fn advice(&self, _path: &Path, _error: &io::Error) -> Option<String> {
        None
    }

    /// Whether a path exists. Only ENOENT means that it does not.
    ///
    /// # Errors
    /// All other errors of stat(2): it is then unknown whether the path exists.
    fn try_exists(&self, path: &Path) -> io::Result<bool> {
        match self.metadata(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
    /// Whether a path exists and its metadata can be read.
    #[deprecated = "also returns false if the disk refuses to look: use `try_exists`"]
    fn exists(&self, path: &Path) -> bool {
        self.metadata(path).is_ok()
    }
    /// Reads a whole file of at most `limit` bytes. On a real disk it may be a pipe, which then gives the same bytes to
    /// every call.
    ///
    /// # Errors
    /// Those of open(2) and pread(2), and `InvalidData` if the file is longer than `limit`.
    fn read_file(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, &OpenOptions::read_only())?;
        let len = file.len()?;
        if len > limit {
            let text =
                format!("{} has {len} bytes, but at most {limit} are allowed", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let mut bytes = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }
    /// Like [`Disk::read_file`], but returns `None` if the file does not exist.
    ///
    /// # Errors
    /// Those of [`Disk::read_file`], except `NotFound`.
    fn read_file_if_any(&self, path: &Path, limit: u64) -> io::Result<Option<Vec<u8>>> {
        match self.read_file(path, limit) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
    /// Replaces a whole file atomically: after a crash either the old or the new contents are
    /// there. Writes a temporary file beside it, syncs it, renames it and syncs the folder.
    ///
    /// # Errors
    /// Those of the single steps. The old file stays if a step before the rename fails.
    fn replace_file(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut aside = path.as_os_str().to_owned();
        aside.push(".tmp");
        let aside = Path::new(&aside);
        let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
        let file = self.open(aside, &options)?;
        file.write_all_at(bytes, 0)?;
        file.sync_all()?;
        self.rename(aside, path)?;
        match path.parent() {
            Some(folder) => self.sync_dir(folder),
            None => Ok(()),
        }
    }
}

/// An open file. Every call gives its position; there is no cursor.
pub trait File: Send + Sync + 'static {
    /// Reads up to `buf.len()` bytes and returns their number; 0 at the end of the file.
    ///
    /// # Errors
    /// Those of pread(2).
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Like [`File::read_at`], but never waits for the disk: `WouldBlock` if the bytes are not in
    /// memory.
    ///
    /// # Errors
    /// Those of preadv2(2).
    fn try_read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Whether reading this range would not wait for the disk. `false` if unknown.
    fn is_cached(&self, position: u64, len: u64) -> bool;
    /// Writes all of `bytes`.
    ///
    /// # Errors
    /// Those of pwrite(2). Some of the bytes may have been written.
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;
    /// Writes all slices, one after the other.
    ///
    /// # Errors
    /// Those of pwritev(2). Some of the bytes may have been written.
    fn write_all_vectored_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()>;
    /// Like [`File::write_all_vectored_at`], for bytes that nobody will read soon. The page cache may drop them once they are
    /// on the disk, and use their pages again.
    ///
    /// # Errors
    /// Those of pwritev(2). Some of the bytes may have been written.
    fn write_all_uncached_at(&self, slices: &[&[u8]], position: u64) -> io::Result<()> {
        self.write_all_vectored_at(slices, position)
    }
    /// Makes all written bytes durable, and the length needed to read them.
    ///
    /// # Errors
    /// Those of fdatasync(2). Never call it again after an error: the bytes may be lost although
    /// the next call succeeds.
    fn sync_data(&self) -> io::Result<()>;
    /// Makes all written bytes and the file's metadata durable.
    ///
    /// # Errors
    /// Those of fsync(2).
    fn sync_all(&self) -> io::Result<()>;
    /// Truncates the file to `len` bytes, or extends it with zeroes.
    ///
    /// # Errors
    /// Those of ftruncate(2).
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Reserves the first `len` bytes and fills them with zeroes, so that later writes change no
    /// metadata.
    ///
    /// # Errors
    /// Those of fallocate(2), `StorageFull` among them.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Like [`File::allocate`], but it need not write the zeroes. The first sync of each part of the file is then slower.
    ///
    /// # Errors
    /// Those of fallocate(2), `StorageFull` among them.
    fn reserve(&self, len: u64) -> io::Result<()> {
        self.allocate(len)
    }
    /// The length in bytes.
    ///
    /// # Errors
    /// Those of fstat(2).
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    ///
    /// # Errors
    /// Those of fstat(2).
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Whether reads and writes bypass the page cache.
    fn is_direct(&self) -> bool;
    /// Starts writing a range to the disk without waiting for it. Used to limit the dirty pages in
    /// the page cache.
    ///
    /// # Errors
    /// Those of sync_file_range(2).
    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()>;
    /// Waits for the writeback of a range, as far as it has started. This makes nothing durable.
    ///
    /// # Errors
    /// Those of sync_file_range(2). Treat one like a failed sync, because the next sync will not report it again.
    fn wait_for_writeback(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }
    /// Gives the operating system advice about a range. It may be ignored.
    fn advise(&self, position: u64, len: u64, advice: Advice);
    /// Whether the file is known to have no name any more, so that only its handles keep its space.
    fn is_deleted(&self) -> bool {
        false
    }
    /// Whether anybody else can still read this file.
    fn other_users(&self) -> OtherUsers {
        OtherUsers::Possible
    }
    /// Always `None`. It is kept only for compatibility with earlier releases.
    ///
    /// # Errors
    /// None.
    #[deprecated = "every write of a segment goes through the page cache"]
    fn reopen_direct(&self) -> io::Result<Option<Self>>
    where
        Self: Sized,
    {
        Ok(None)
    }

    /// Reads exactly `buf.len()` bytes.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file ends first, and those of pread(2).
    fn read_exact_at(&self, buf: &mut [u8], position: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buf.len() {
            match self.read_at(&mut buf[done..], position + done as u64) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
