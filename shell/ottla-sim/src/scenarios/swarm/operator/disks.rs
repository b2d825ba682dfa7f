//! The changes that the operator makes to a node's disk. Every change is durable at once.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, SimDisk};

use super::super::cluster::{DATA, MORE, SwarmCluster};
use super::super::files;
use super::super::operator_actions::FileMistake;

/// A snapshot of a node's disk, with its page cache.
pub(super) fn back_up(cluster: &SwarmCluster<'_>, node: usize) -> SimDisk {
    cluster.disk(node).after(&LossPlan::kill())
}

pub(super) fn restore(disk: &SimDisk, backup: &SimDisk, directories: &[&str]) -> io::Result<()> {
    for directory in directories {
        remove(disk, directory)?;
        disk.copy_folder_from(backup, Path::new(directory))?;
    }
    Ok(())
}

/// Leaves empty folders, as a new disk or a bare mount point does.
pub(super) fn wipe(disk: &SimDisk, directories: &[&str]) -> io::Result<()> {
    for directory in directories {
        remove(disk, directory)?;
        disk.create_dir_all(Path::new(directory))?;
    }
    disk.sync_dir(Path::new("/"))
}

pub(super) fn remove(disk: &SimDisk, directory: &str) -> io::Result<()> {
    if disk.try_exists(Path::new(directory))? {
        disk.remove_dir_all(Path::new(directory))?;
    }
    disk.sync_dir(Path::new("/"))
}

/// The folders of a node's partitions, without that of the metadata log.
pub(super) fn partition_folders(
    cluster: &SwarmCluster<'_>,
    node: usize,
) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for root in cluster.directories(node).iter().map(Path::new) {
        let entries = cluster.disk(node).read_dir(root)?.into_iter().filter(files::is_partition);
        let entries = entries.filter(|entry| !entry.name.starts_with("__cluster_metadata"));
        found.extend(entries.map(|entry| root.join(entry.name)));
    }
    Ok(found)
}

/// Applies an operator's mistake to a partition directory. Returns the values of the records that this has removed from the disk.
pub(super) fn make_mistake(
    disk: &SimDisk,
    folder: &Path,
    mistake: FileMistake,
) -> io::Result<BTreeSet<String>> {
    tracing::info!(?mistake, folder = %folder.display(), "the operator changes files");
    let segments = files::segments(disk, folder)?;
    let root = Path::new(if folder.starts_with(DATA) { DATA } else { MORE });
    let mut removed = BTreeSet::new();
    match mistake {
        FileMistake::RemoveFolder => {
            removed = files::intact_values(disk, &segments)?;
            disk.remove_dir_all(folder)?;
        }
        FileMistake::RemoveOldestSegment => {
            let Some(oldest) = segments.first() else { return Ok(removed) };
            removed = files::intact_values(disk, &segments[..1])?;
            for entry in disk.read_dir(folder)? {
                let path = folder.join(entry.name);
                if path.file_stem() == oldest.file_stem() {
                    disk.remove_file(&path)?;
                }
            }
            disk.sync_dir(folder)?;
        }
        FileMistake::MoveFolder => {
            let other = Path::new(if folder.starts_with(DATA) { MORE } else { DATA });
            let target = other.join(folder.file_name().unwrap_or_default());
            // Skip the move if an unfinished move already has a folder there. Also skip a folder without records, which the
            // node would ignore and leave behind.
            if !disk.try_exists(&target)? && !files::intact_values(disk, &segments)?.is_empty() {
                disk.rename(folder, &target)?;
            }
        }
    }
    disk.sync_dir(root)?;
    Ok(removed)
}
