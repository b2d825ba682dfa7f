//! Migrates a data directory from Apache Kafka to Ottla (*adoption*) and back (*export*). Both programs use the same segments. They
//! differ in where they keep the rest of a log's state: Kafka in many small files, Ottla in its checkpoint.
//!
//! The directory belongs to Ottla exactly while it has a checkpoint. A flag in the manifest marks a migration in progress, and the
//! empty file [`FENCE`] keeps Kafka from starting (ADR 22). The steps, with the commit point in bold:
//!
//! | adoption | export |
//! |--|--|
//! | repair the logs as Kafka's start would, and sync them | set the flag |
//! | set the flag, then create [`FENCE`] | write Kafka's files |
//! | **write the checkpoint** | remove the write-ahead log, then **rename the checkpoint** |
//! | remove Kafka's files, then clear the flag | remove [`FENCE`], then clear the flag |

use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_repair::manifest::DirManifest;

use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::{
    CLEAN_SHUTDOWN, CLEANER_OFFSET_CHECKPOINT, LEADER_EPOCH_CHECKPOINT, LOG_START_CHECKPOINT,
    METADATA_FOLDER, RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT,
    TIER_START_CHECKPOINT,
};
use crate::segment::names::SegmentFileKind;
use crate::write::checkpoint::{Checkpoint, FILE_NAME};

pub(crate) mod added_id;
mod adopt;
mod export;
mod folder;
mod kafka_log;
mod leftovers;
mod missing;
mod segments;
mod log_start_offsets;
mod unlisted_folders;
mod unused_export;
mod zookeeper;

pub(crate) use adopt::{adopt, read_folder};
pub(crate) use export::{export, has_kafka_run};
use folder::DiskFolder;
pub(crate) use folder::lock;
pub(crate) use log_start_offsets::{carry_log_start_offsets, local_log_start};
pub(crate) use unlisted_folders::refuse_unlisted_folders;
pub(crate) use unused_export::{forget_unfit_exports, unused_export};
pub use zookeeper::{FolderTopic, ZooKeeperBroker};

/// Name of the empty file that keeps Kafka from starting. It is in the folder of the metadata log, which every Kafka node opens
/// first. Kafka expects an offset in a `.snapshot` name, so it fails before it has touched a log, and its error shows this name.
const FENCE: &str = "run-ottla-storage-export-before-starting-kafka.snapshot";
/// If this file exists, a shutdown no longer exports the directories. It is not part of the manifest, because `ottla storage stay`
/// creates it from another process while the node runs.
const STAY: &str = "ottla.stay";
/// Kafka's files with state of all logs of a directory.
const KAFKAS_FILES: [&str; 5] = [
    CLEAN_SHUTDOWN,
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
    LOG_START_CHECKPOINT,
    CLEANER_OFFSET_CHECKPOINT,
];

/// Turns off the export at each clean shutdown. `root` is the directory of the metadata log. The node may be running.
///
/// # Errors
/// If a disk operation fails.
pub fn stay<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    DiskFolder::new(disk, root).touch(STAY)
}

/// Whether a clean shutdown exports the node's directories: they were adopted from Kafka, and `ottla storage stay` was not run.
pub(crate) fn is_on_trial<D: Disk>(
    disk: &D,
    root: &Path,
    manifest: &DirManifest,
) -> Result<bool, DiskError> {
    Ok(manifest.is_adopted && !DiskFolder::new(disk, root).has(STAY)?)
}

/// Whether Ottla owns the directory, which is the case exactly if it has a checkpoint.
pub(crate) fn is_ottlas<D: Disk>(disk: &D, root: &Path) -> Result<bool, DiskError> {
    DiskFolder::new(disk, root).has(FILE_NAME)
}

/// Test-reads the files of a directory in Kafka's format that startup needs before it opens any directory.
pub(crate) fn probe<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    let folder = DiskFolder::new(disk, root);
    if folder.has("")? && !folder.has(FILE_NAME)? {
        folder.names()?;
        folder.read(RECOVERY_POINT_CHECKPOINT)?;
        log_start_offsets::read(&folder, LOG_START_CHECKPOINT)?;
        unused_export(disk, root)?;
    }
    Ok(())
}

/// Writes the indexes of a sealed segment again, unless it is damaged.
pub(crate) fn reindex<D: Disk>(disk: &D, folder: &Path, base_offset: i64) -> Result<(), OpenError> {
    let folder = DiskFolder::new(disk, folder);
    let scanned = segments::scan(&folder, base_offset, |_, _| {})?;
    if scanned.damage.is_none() {
        scanned.save(&folder)?;
        tracing::info!(path = %folder.path().display(), base_offset, "rebuilt the indexes of a segment");
    }
    Ok(())
}

/// Creates the [`FENCE`] file that keeps Kafka from starting. Kafka would not see the records in the write-ahead log.
pub(crate) fn fence<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let root = DiskFolder::new(disk, root);
    root.make(METADATA_FOLDER)?.touch(FENCE)
}

/// Finishes an interrupted adoption, or rolls back an interrupted export. Rejects the checkpoint if Kafka has run on the directory
/// since it was written.
pub(crate) fn settle<D: Disk>(
    disk: &D,
    root: &Path,
    checkpoint: &Checkpoint,
) -> Result<(), OpenError> {
    let root = DiskFolder::new(disk, root);
    if root.manifest()?.is_migrating {
        remove_kafkas_files(disk, &root, checkpoint)?;
        return root.update_manifest(|manifest| manifest.is_migrating = false);
    }
    // Only a file with content proves that Kafka has run. If the fence file stopped Kafka's start, it left an empty one.
    let epochs = root.join(METADATA_FOLDER).metadata(LEADER_EPOCH_CHECKPOINT)?;
    if epochs.is_some_and(|file| file.len > 0) || root.has(RECOVERY_POINT_CHECKPOINT)? {
        let what = format!(
            "Apache Kafka has run on it without `ottla storage export`, so {FILE_NAME} does not describe its logs. \
             Nothing was changed. To go on with the logs as Kafka left them, move {FILE_NAME}, wal and \
             {METADATA_FOLDER}/{FENCE} out of the directory. Unless Ottla had stopped in order, this loses the records \
             that only wal has: if other replicas have them, start with an empty directory instead"
        );
        return Err(refusal(root.path(), what));
    }
    Ok(())
}

/// Removes Kafka's files that would go stale while Ottla runs. A producer snapshot at the base offset of a segment stays valid, and
/// is later removed with that segment.
fn remove_kafkas_files<D: Disk>(
    disk: &D,
    root: &DiskFolder<'_, D>,
    checkpoint: &Checkpoint,
) -> Result<(), DiskError> {
    // A killed process may have renamed the checkpoint without syncing the directory.
    root.sync()?;
    for record in &checkpoint.partitions {
        let name = record.id.to_string();
        if !root.has(&name)? {
            continue;
        }
        let folder = root.join(&name);
        folder.remove(LEADER_EPOCH_CHECKPOINT)?;
        // Remove `ottla.aside` if the adoption has already imported this restored folder. After an export that Kafka never used,
        // recovery does the import and still needs the file.
        let note = folder.metadata(crate::repair::aside::NOTE)?;
        if note.is_some_and(|note| note.len == 0 || checkpoint.header.epoch == 0) {
            folder.remove(crate::repair::aside::NOTE)?;
        }
        folder.remove_where(|file| {
            file.kind == SegmentFileKind::Snapshot && !file.is_in(&record.segments)
        })?;
        folder.sync()?;
        // The export created this folder for an empty log. The log's state says that it has no folder, so nothing else would ever
        // remove it.
        if !record.has_folder {
            crate::partition::remove_if_empty(disk, root.path(), folder.path())?;
        }
    }
    KAFKAS_FILES.iter().try_for_each(|name| root.remove(name))?;
    root.remove(TIER_START_CHECKPOINT)?;
    root.remove(unused_export::EXPORTED)?;
    root.sync()
}

fn refusal(path: impl Into<PathBuf>, what: impl Into<String>) -> OpenError {
    OpenError::Foreign { path: path.into(), what: what.into() }
}
