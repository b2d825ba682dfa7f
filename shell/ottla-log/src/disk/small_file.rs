//! Reads small files that startup can rebuild or do without if they are damaged.

use std::path::Path;

use ottla_env::{Disk, File, OpenOptions};

use crate::error::DiskError;

/// Reads a small file. `None` if it is missing. A file on a bad sector reads as empty, so that it counts as damaged.
///
/// # Errors
/// All other disk errors.
pub fn read_small_file<D: Disk>(
    disk: &D,
    path: &Path,
    bytes_max: u64,
) -> Result<Option<Vec<u8>>, DiskError> {
    match disk.read_file_if_any(path, bytes_max).map_err(DiskError::at("read", path)) {
        Err(error) if error.is_bad_sector() && is_only_bad_file(disk, path) => Ok(Some(Vec::new())),
        read => read,
    }
}

/// Whether the error is permanent and limited to this file: the file still opens, but three more reads fail. One bad sector must
/// not keep a node from starting.
fn is_only_bad_file<D: Disk>(disk: &D, path: &Path) -> bool {
    let opened = disk.open(path, &OpenOptions::read_only());
    opened.is_ok_and(|file| (0..3).all(|_| file.read_at(&mut [0], 0).is_err()))
}
