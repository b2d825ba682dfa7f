//! Reads and writes a folder's `partition.metadata`. It names the folder's owner: the topic id, as in Kafka, and also Ottla's
//! directory id and log number.

use std::path::Path;

use ottla_env::Disk;
pub(crate) use ottla_repair::owner::{FolderOwner, LogIdentity};

use crate::disk::small_file::read_small_file;
use crate::error::DiskError;
use crate::kafka_dir::PARTITION_METADATA;

/// `None` if the file is missing or damaged.
pub(crate) fn read<D: Disk>(disk: &D, folder: &Path) -> Result<Option<FolderOwner>, DiskError> {
    let path = folder.join(PARTITION_METADATA);
    let bytes = read_small_file(disk, &path, BYTES_MAX)?.unwrap_or_default();
    Ok(FolderOwner::parse(&String::from_utf8_lossy(&bytes)))
}

/// Replaces the file durably.
pub(crate) fn write<D: Disk>(disk: &D, folder: &Path, owner: FolderOwner) -> Result<(), DiskError> {
    let path = folder.join(PARTITION_METADATA);
    disk.replace_file(&path, owner.text().as_bytes()).map_err(DiskError::at("replace", &path))
}

const BYTES_MAX: u64 = 1 << 12;
