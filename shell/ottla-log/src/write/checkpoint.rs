//! Reads and repairs `ottla.checkpoint`, the file with the state of all partitions at one position of the write-ahead log. The file
//! has a second copy, which is read if the first is damaged.

use std::path::{Path, PathBuf};

use ottla_env::Disk;
pub(crate) use ottla_format::checkpoint::*;

use crate::disk::second_copy;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::write::wal;

/// Makes the checkpoint and its second copy equal again if they differ. The directory must not be open.
pub(crate) fn repair<D: Disk>(disk: &D, folder: &Path) -> Result<(), DiskError> {
    let path = folder.join(FILE_NAME);
    if disk.try_exists(&path).map_err(DiskError::at("look at", &path))?
        || has_wal_epoch(disk, folder)?
    {
        second_copy::repair(disk, &path, BYTES_MAX, |bytes| Checkpoint::decode(bytes).is_ok())?;
    }
    Ok(())
}

/// The path of the checkpoint or of its second copy, if that file is damaged and the other one is intact.
pub(crate) fn damaged<D: Disk>(disk: &D, folder: &Path) -> Result<Option<PathBuf>, DiskError> {
    if !has_wal_epoch(disk, folder)? {
        return Ok(None);
    }
    let path = folder.join(FILE_NAME);
    second_copy::damaged(disk, &path, BYTES_MAX, |bytes| Checkpoint::decode(bytes).is_ok())
}

/// Whether the directory has a checkpoint, intact or damaged.
pub(crate) fn exists<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
    let path = folder.join(FILE_NAME);
    let has = |path: &Path| disk.try_exists(path).map_err(DiskError::at("look at", path));
    Ok(has(&path)? || has_wal_epoch(disk, folder)? && has(&second_copy::copy_of(&path))?)
}

/// Reads the directory's checkpoint, or else its copy. `None` if it has none.
pub(crate) fn read<D: Disk>(disk: &D, folder: &Path) -> Result<Option<Checkpoint>, OpenError> {
    second_copy::read(
        &folder.join(FILE_NAME),
        || has_wal_epoch(disk, folder),
        |path| read_file(disk, path),
    )
}

/// Like [`read`], for a file of any name.
pub(crate) fn read_file<D: Disk>(disk: &D, path: PathBuf) -> Result<Option<Checkpoint>, OpenError> {
    let bytes = disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
    let checkpoint = bytes.map(|bytes| Checkpoint::decode(&bytes)).transpose();
    checkpoint.map_err(|error| match error {
        CheckpointError::Version(found) => OpenError::Version { path, found },
        CheckpointError::Corrupt(what) => OpenError::Corrupt { path, what },
    })
}

/// Whether the file `wal/epoch` exists. The second copy of a missing checkpoint is valid only then: an export, or an operator who
/// gives the directory to Kafka, removes the write-ahead log and may leave a stale copy.
fn has_wal_epoch<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
    wal::has_epoch(disk, folder)
}
