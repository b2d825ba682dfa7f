//! Rejects partition folders that an operator has added to a directory after an export or after Kafka stopped, if their log start
//! offset is unknown. That offset is in a file of the directory that they came from, and [`super::carry_log_start_offsets`] cannot
//! always copy it. Without it, the log would serve deleted records again.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use std::collections::BTreeSet;
use std::path::Path;

use ottla_env::Disk;
use ottla_trees::CollectTree;

use super::adopt::folders;
use super::folder::DiskFolder;
use super::log_start_offsets::{folder_of, has_final_offsets, read};
use super::refusal;
use crate::fault::OpenError;
use crate::kafka_dir::dir_name::DirRole;
use crate::kafka_dir::{LOG_START_CHECKPOINT, METADATA_FOLDER, RECOVERY_POINT_CHECKPOINT};
use crate::repair::aside::has_records;
use crate::repair::owner;
use crate::write::checkpoint;
use crate::write::checkpoint::FILE_NAME;

/// Checks all `roots` for such folders, and changes nothing. `offline` is another directory of the node that cannot be read, and
/// that the operator has not declared lost.
pub(crate) fn refuse_unlisted_folders<D: Disk>(
    disk: &D,
    roots: &[&Path],
    offline: Option<&Path>,
) -> Result<(), OpenError> {
    if roots.len() == 1 && offline.is_none() {
        return Ok(());
    }
    let mut origins = Vec::new();
    for root in roots.iter().map(|root| DiskFolder::new(disk, root)) {
        if has_final_offsets(&root)? {
            origins.push((listed_by_kafka(&root)?, root));
        }
    }
    if let Some(offline) = offline {
        origins.iter().try_for_each(|(listed, from)| refuse_absent(from, listed, offline))?;
    }
    if origins.is_empty() && offline.is_none() {
        return Ok(());
    }
    for root in roots {
        let to = DiskFolder::new(disk, root);
        let is_ottlas = to.has(FILE_NAME)?;
        // After a crash of Kafka, its files lack the newest partitions.
        let lists_all =
            has_final_offsets(&to)? || !is_ottlas && !to.has(RECOVERY_POINT_CHECKPOINT)?;
        for name in unlisted_folders(disk, &to)? {
            let origin = origins.iter().find(|(listed, _)| listed.contains(&name));
            let what = match (origin.map(|(_, from)| from), offline) {
                (Some(from), _) if from.has(&name)? => format!(
                    "the partition also has a folder in {}, where it was at the last stop. Move one of the two out \
                     of the data directories",
                    from.path().display()
                ),
                (Some(from), _) if is_ottlas => format!(
                    "it was moved here from {}, but only one of the two directories is exported. Move it back, start \
                     and stop the node, and move it then",
                    from.path().display()
                ),
                (None, Some(offline)) if lists_all => format!(
                    "it was not here at the last stop. If it comes from {}, only that directory knows which of its \
                     records are deleted, and it cannot be read. Repair its disk. If it is lost for good, start once \
                     with ottla.log.dirs.lost=*: deleted records may then come back",
                    offline.display()
                ),
                _ => continue,
            };
            return Err(refusal(root.join(name), what));
        }
    }
    Ok(())
}

/// Fails if a listed folder is gone. It may have been moved to the `offline` directory, and an adoption would forget its log start
/// offset.
fn refuse_absent<D: Disk>(
    from: &DiskFolder<'_, D>,
    listed: &BTreeSet<String>,
    offline: &Path,
) -> Result<(), OpenError> {
    for name in listed {
        if !from.has(name)? {
            let what = format!(
                "it was here at the last stop, and may have been moved to {}, which cannot be read. Repair that \
                 disk. If it is lost for good, start once with ottla.log.dirs.lost=*",
                offline.display()
            );
            return Err(refusal(from.path().join(name), what));
        }
    }
    Ok(())
}

/// The folders that have records, are not listed by the directory, and have no log number of Ottla in `partition.metadata`.
fn unlisted_folders<D: Disk>(disk: &D, root: &DiskFolder<'_, D>) -> Result<Vec<String>, OpenError> {
    if !root.has("")? {
        return Ok(Vec::new());
    }
    let checkpoint = checkpoint::read(disk, root.path())?;
    let listed = match &checkpoint {
        Some(checkpoint) => {
            checkpoint.partitions.iter().map(|log| log.id.to_string()).collect_set()
        }
        None => listed_by_kafka(root)?,
    };
    let mut found = Vec::new();
    for (name, parsed) in folders(root, &root.names()?)? {
        if parsed.role != DirRole::Current || name == METADATA_FOLDER || listed.contains(name) {
            continue;
        }
        let folder = root.path().join(name);
        let is_named = owner::read(disk, &folder)?.is_some_and(|owner| owner.log.is_some());
        if !is_named && has_records(disk, &folder)? {
            found.push(name.to_owned());
        }
    }
    Ok(found)
}

fn listed_by_kafka<D: Disk>(root: &DiskFolder<'_, D>) -> Result<BTreeSet<String>, OpenError> {
    let ends = read(root, RECOVERY_POINT_CHECKPOINT)?;
    let starts = read(root, LOG_START_CHECKPOINT)?;
    Ok(ends.iter().chain(&starts).map(folder_of).collect_set())
}
