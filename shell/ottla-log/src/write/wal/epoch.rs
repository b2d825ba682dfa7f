//! Reads and writes the file `wal/epoch`, which has the current WAL epoch. Each start raises the epoch before its first write.
//! Every WAL group (one write) carries the epoch, so old groups in a recycled file are ignored.

use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_format::wal::epoch::{EPOCH_BYTES, EpochFile};

use crate::disk::second_copy;
use crate::error::DiskError;
use crate::fault::OpenError;

const PATH: &str = "wal/epoch";

/// Reads `wal/epoch`, or else its second copy. `None` if there is none. If both are damaged, that is an error: with a wrong epoch,
/// recovery would ignore valid WAL groups.
pub(crate) fn read_epoch<D: Disk>(disk: &D, root: &Path) -> Result<Option<EpochFile>, OpenError> {
    second_copy::read(
        &root.join(PATH),
        || Ok(true),
        |path| {
            let bytes = disk
                .read_file_if_any(&path, EPOCH_BYTES as u64)
                .map_err(DiskError::at("read", &path))?;
            bytes
                .map(|bytes| EpochFile::decode(&bytes))
                .transpose()
                .map_err(|what| OpenError::Corrupt { path, what })
        },
    )
}

/// Replaces `wal/epoch` and its second copy.
pub(crate) fn write_epoch<D: Disk>(
    disk: &D,
    root: &Path,
    file: EpochFile,
) -> Result<(), DiskError> {
    second_copy::replace(disk, &root.join(PATH), &file.encode())
}

/// Whether a directory has `wal/epoch` or its second copy.
pub(crate) fn has_epoch<D: Disk>(disk: &D, root: &Path) -> Result<bool, DiskError> {
    let path = root.join(PATH);
    let has = |path: &Path| disk.try_exists(path).map_err(DiskError::at("look at", path));
    Ok(has(&path)? || has(&second_copy::copy_of(&path))?)
}

/// The path of `wal/epoch` or of its second copy, if that file is damaged and the other one is intact.
pub(crate) fn damaged_epoch<D: Disk>(disk: &D, root: &Path) -> Result<Option<PathBuf>, DiskError> {
    let path = root.join(PATH);
    second_copy::damaged(disk, &path, EPOCH_BYTES as u64, |bytes| EpochFile::decode(bytes).is_ok())
}

/// Makes `wal/epoch` and its second copy equal again if they differ.
pub(crate) fn repair_epoch<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    second_copy::repair(disk, &root.join(PATH), EPOCH_BYTES as u64, |bytes| {
        EpochFile::decode(bytes).is_ok()
    })
}
