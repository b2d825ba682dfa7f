//! `ottla.arrivals`: the logs that a start has made from folders, until it has settled them with the node's other
//! directories, or with the metadata if those have no such log. A checkpoint lists such a log like any other, so a start after an interrupted one could not tell.

use std::path::Path;

use ottla_env::Disk;

use crate::error::{DiskError, SYNC, if_there};

const FILE: &str = "ottla.arrivals";
const BYTES_MAX: u64 = 64 << 20;

/// The numbers of the logs.
pub(crate) fn read<D: Disk>(disk: &D, root: &Path) -> Result<Vec<u64>, DiskError> {
    let path = root.join(FILE);
    let bytes = disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
    let text = String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
    Ok(text.lines().filter_map(|line| line.parse().ok()).collect())
}

/// Replaces the numbers, durably. Without any, the file goes.
pub(crate) fn write<D: Disk>(disk: &D, root: &Path, numbers: &[u64]) -> Result<(), DiskError> {
    let path = root.join(FILE);
    if numbers.is_empty() {
        if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
        return disk.sync_dir(root).map_err(DiskError::at(SYNC, root));
    }
    let text: String = numbers.iter().map(|number| format!("{number}\n")).collect();
    disk.replace_file(&path, text.as_bytes()).map_err(DiskError::at("replace", &path))
}
