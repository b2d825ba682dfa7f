//! Errors of the disk and damaged files. Error codes for clients are in `validate` and `producers`.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use ottla_plant::{Plant, planted};

/// A failed operation on a file.
#[derive(Debug)]
pub struct DiskError {
    /// The operation: "read", "write", "sync"...
    pub doing: &'static str,
    pub path: PathBuf,
    pub source: io::Error,
}

impl DiskError {
    /// For `map_err`: `disk.open(..).map_err(DiskError::at("open", path))`.
    pub fn at(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DiskError {
        move |source| DiskError { doing, path: path.to_path_buf(), source }
    }

    /// Whether the error is transient, so that the call may be retried (ADR 1). A failed sync is final, because the kernel may have
    /// dropped the bytes that it could not write.
    pub fn passes(&self) -> bool {
        if planted(Plant::PassingTakenForFinal) {
            return false;
        }
        if self.doing == SYNC && planted(Plant::FinalErrorRetried) {
            return true;
        }
        let is_sync = self.doing == SYNC;
        match self.source.kind() {
            // Check this first. Without a free file descriptor the file could not even be opened, so no sync has failed and a retry
            // is safe.
            _ if self.wants_descriptors() => true,
            io::ErrorKind::StorageFull
            | io::ErrorKind::QuotaExceeded
            | io::ErrorKind::OutOfMemory
            | io::ErrorKind::Interrupted => !is_sync,
            _ => false,
        }
    }

    /// Whether the disk or the file system has lost these bytes.
    pub fn is_bad_sector(&self) -> bool {
        matches!(self.source.raw_os_error(), Some(EIO | EBADMSG | EUCLEAN))
    }

    /// Whether the process or the machine has no free file descriptor.
    pub fn wants_descriptors(&self) -> bool {
        matches!(self.source.raw_os_error(), Some(EMFILE | ENFILE))
    }

    /// Whether the disk or the user's quota is full.
    pub fn wants_room(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

/// Ignores `NotFound`, for a rename or removal of a file that may not exist.
pub fn if_there(done: io::Result<()>) -> io::Result<()> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

/// [`DiskError::doing`] of a sync.
pub const SYNC: &str = "sync";
const EIO: i32 = 5;
/// Linux file systems return this and `EUCLEAN` if their own checksums fail.
const EBADMSG: i32 = 74;
const EUCLEAN: i32 = 117;
/// The machine has no free file descriptor.
const ENFILE: i32 = 23;
/// The process has no free file descriptor.
const EMFILE: i32 = 24;

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {} {}: {}", self.doing, self.path.display(), self.source)
    }
}

impl std::error::Error for DiskError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// Damage in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Corruption {
    /// Position in the file.
    pub position: u64,
    pub what: String,
}

impl Corruption {
    /// Damage at a position.
    pub fn new(position: u64, what: impl Into<String>) -> Corruption {
        Corruption { position, what: what.into() }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.what, self.position)
    }
}

impl std::error::Error for Corruption {}

#[cfg(test)]
mod tests {
    use super::{DiskError, SYNC};
    use std::io::Error;
    use std::path::Path;

    /// Goal: transient errors are distinguished from final ones. The numbers are Linux's: EINTR, EIO, ENOMEM, ENFILE, EMFILE,
    /// ENOSPC, EROFS, EDQUOT.
    #[test]
    fn only_some_errors_are_transient() {
        let table = [
            (4, true, false),
            (5, false, false),
            (12, true, false),
            (23, true, true),
            (24, true, true),
            (28, true, false),
            (30, false, false),
            (122, true, false),
        ];
        for (errno, write, sync) in table {
            let passes = |doing| {
                DiskError::at(doing, Path::new("/f"))(Error::from_raw_os_error(errno)).passes()
            };
            assert_eq!((passes("write"), passes(SYNC)), (write, sync), "error {errno}");
        }
    }
}
