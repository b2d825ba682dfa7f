//! Reads and writes the owner of a folder, in its `partition.metadata`.

use std::path::Path;

use ottla_env::Disk;
pub(crate) use ottla_repair::owner::{FolderOwner, LogIdentity};

use crate::error::DiskError;
use crate::kafka_dir::PARTITION_METADATA;

/// `None` if the file is missing or damaged.
pub(crate) fn read<D: Disk>(disk: &D, folder: &Path) -> Result<Option<FolderOwner>, DiskError> {
    let path = folder.join(PARTITION_METADATA);
    let bytes = match disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))
    {
        Err(error) if error.is_bad_sector() && is_only_bad_file(disk, &path) => Vec::new(),
        read => read?.unwrap_or_default(),
    };
    Ok(FolderOwner::parse(&String::from_utf8_lossy(&bytes)))
}

/// Replaces the file durably.
pub(crate) fn write<D: Disk>(disk: &D, folder: &Path, owner: FolderOwner) -> Result<(), DiskError> {
    let path = folder.join(PARTITION_METADATA);
    disk.replace_file(&path, owner.text().as_bytes()).map_err(DiskError::at("replace", &path))
}

/// Whether further reads fail too, on a disk that still opens the file. One bad sector must not stop a node's start.
fn is_only_bad_file<D: Disk>(disk: &D, path: &Path) -> bool {
    let opened = disk.open(path, &ottla_env::OpenOptions::read_only());
    opened.is_ok_and(|file| (0..3).all(|_| ottla_env::File::read_at(&file, &mut [0], 0).is_err()))
}

const BYTES_MAX: u64 = 1 << 12;
