//! Carries the log start offset along when an operator has moved a partition folder between directories in Kafka's format. Kafka
//! keeps that offset in a file of the old directory. Without it, the adopted log would serve deleted records again.

use std::path::Path;

use ottla_env::Disk;
use ottla_trees::CollectTree;

use super::folder::{DiskFolder, lock};
use super::refusal;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::offset_checkpoint::{self, PartitionOffset};
use crate::kafka_dir::{CLEAN_SHUTDOWN, LOG_START_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, dir_name};
use crate::write::checkpoint::FILE_NAME;

/// For each folder that is gone from `from`, copies its log start offset to the directory in `roots` that has the folder now. This
/// must run before either directory is adopted.
pub(crate) fn carry_log_start_offsets<D: Disk>(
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
    if lost.is_empty() {
        return Ok(());
    }
    for root in roots {
        let to = DiskFolder::new(disk, root);
        if to.has(FILE_NAME)? {
            continue;
        }
        let mut starts = read(&to, LOG_START_CHECKPOINT)?;
        let own = read(&to, RECOVERY_POINT_CHECKPOINT)?;
        let own = own.iter().chain(&starts).map(folder_of).collect_set();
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

/// Copies the recorded missing offset ranges of moved folders to their new directory. Without them, recovery would neither report
/// the missing records, nor read the transactions of a file that was put back.
fn carry_losses<D: Disk>(
    disk: &D,
    from: &DiskFolder<'_, D>,
    roots: &[&Path],
) -> Result<(), OpenError> {
    let losses = from.manifest()?.losses;
    if losses.is_empty() {
        return Ok(());
    }
    for root in roots {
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

/// The offset that Kafka's `log-start-offset-checkpoint` has for a folder, or 0.
pub(crate) fn local_log_start<D: Disk>(
    disk: &D,
    root: &Path,
    folder: &str,
) -> Result<i64, OpenError> {
    let starts = read(&DiskFolder::new(disk, root), LOG_START_CHECKPOINT)?;
    Ok(starts.iter().find(|start| folder_of(start) == folder).map_or(0, |start| start.offset))
}

/// Whether Kafka's files describe the directory's logs. After a crash, they may name a topic that was deleted and created again.
pub(super) fn has_final_offsets<D: Disk>(root: &DiskFolder<'_, D>) -> Result<bool, DiskError> {
    Ok(!root.has(FILE_NAME)? && root.has(CLEAN_SHUTDOWN)?)
}

/// Reads one of Kafka's offset checkpoint files. A damaged file counts as empty, except the one with the log start offsets, which
/// is an error.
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
