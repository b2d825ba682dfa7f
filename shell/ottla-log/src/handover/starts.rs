//! The log start of a folder that an operator has moved between Kafka's directories. Kafka keeps it in a file of the old
//! directory, and without it the adoption would serve deleted records again.

use std::collections::BTreeSet;
use std::path::Path;

use ottla_env::Disk;

use super::folder::{DiskFolder, lock};
use super::refusal;
use crate::checkpoint::FILE_NAME;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::offset_checkpoint::{self, PartitionOffset};
use crate::kafka_dir::{CLEAN_SHUTDOWN, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, dir_name};

/// Copies the log starts of the folders that `from` has lost to those of `roots` that have them now. This must come before
/// the adoption of either directory.
pub(crate) fn carry_starts<D: Disk>(
    disk: &D,
    from: &Path,
    roots: &[&Path],
) -> Result<(), OpenError> {
    let from = DiskFolder::new(disk, from);
    if !has_final_offsets(&from)? {
        return Ok(());
    }
    carry_losses(disk, &from, roots)?;
    let mut lost = Vec::new();
    for start in read(&from, LOG_START_CHECKPOINT)? {
        if !from.has(&folder_of(&start))? {
            lost.push(start);
        }
    }
    for root in roots.iter().filter(|_| !lost.is_empty()) {
        let to = DiskFolder::new(disk, root);
        if to.has(FILE_NAME)? {
            continue;
        }
        let mut starts = read(&to, LOG_START_CHECKPOINT)?;
        let own = read(&to, RECOVERY_POINT_CHECKPOINT)?;
        let own: BTreeSet<_> = own.iter().chain(&starts).map(folder_of).collect();
        let count = starts.len();
        for start in lost.iter().filter(|start| !own.contains(&folder_of(start))) {
            if to.has(&folder_of(start))? {
                starts.push(start.clone());
            }
        }
        if starts.len() > count {
            let _lock = lock(disk, root)?;
            to.write(LOG_START_CHECKPOINT, offset_checkpoint::format(&starts).as_bytes())?;
        }
    }
    Ok(())
}

/// Without its gaps, a start would neither report them nor read the transactions of a file that is back.
fn carry_losses<D: Disk>(
    disk: &D,
    from: &DiskFolder<'_, D>,
    roots: &[&Path],
) -> Result<(), OpenError> {
    let losses = from.manifest()?.losses;
    for root in roots.iter().filter(|_| !losses.is_empty()) {
        let to = DiskFolder::new(disk, root);
        let mut own = to.manifest()?.losses;
        let count = own.len();
        for loss in &losses {
            let folder = loss.id.to_string();
            let is_known = own[..count].iter().any(|one| one.id == loss.id);
            if !is_known && !from.has(&folder)? && to.has(&folder)? {
                own.push(loss.clone());
            }
        }
        if own.len() > count && !to.has(FILE_NAME)? {
            let _lock = lock(disk, root)?;
            to.update_manifest(|manifest| manifest.losses = own)?;
        }
    }
    Ok(())
}

/// The log start that Kafka's file has for a folder, or 0.
pub(crate) fn log_start<D: Disk>(disk: &D, root: &Path, folder: &str) -> Result<i64, OpenError> {
    let starts = read(&DiskFolder::new(disk, root), LOG_START_CHECKPOINT)?;
    Ok(starts.iter().find(|start| folder_of(start) == folder).map_or(0, |start| start.offset))
}

/// Whether Kafka's files describe the directory's logs. After a crash, they may name a topic that was deleted and created
/// anew.
pub(super) fn has_final_offsets<D: Disk>(root: &DiskFolder<'_, D>) -> Result<bool, DiskError> {
    Ok(!root.has(FILE_NAME)? && root.has(CLEAN_SHUTDOWN)?)
}

/// Reads one of Kafka's files of offsets. Only the log starts cannot be done without.
pub(super) fn read<D: Disk>(
    root: &DiskFolder<'_, D>,
    file: &str,
) -> Result<Vec<PartitionOffset>, OpenError> {
    let text = root.text(file)?;
    let path = root.path().join(file);
    match offset_checkpoint::parse(&text) {
        Ok(offsets) => return Ok(offsets),
        // Kafka creates these files empty.
        Err(_) if text.is_empty() => {}
        Err(error) if file == LOG_START_CHECKPOINT => {
            let what = format!(
                "it is damaged ({error}), and says which records are deleted. Repair it. If you remove it, the \
                 records before each log start that are still in a segment come back"
            );
            return Err(refusal(path, what));
        }
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "ignores a damaged file: its offsets count as 0");
        }
    }
    Ok(Vec::new())
}

pub(super) fn folder_of(offset: &PartitionOffset) -> String {
    dir_name::current(&offset.topic, offset.partition)
}
