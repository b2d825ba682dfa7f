//! Handles an export that Apache Kafka never used. The export keeps Ottla's checkpoint under another name, and the next start
//! continues with it. That start can therefore detect missing and foreign segments, which Kafka's checkpoint files would not
//! reveal.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use std::collections::BTreeSet;
use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use super::folder::{DiskFolder, lock};
use crate::fault::OpenError;
use crate::kafka_dir::{CLEAN_SHUTDOWN, RECOVERY_POINT_CHECKPOINT};
use crate::write::checkpoint;
use crate::write::checkpoint::{Checkpoint, FILE_NAME};

/// The name under which an export keeps the checkpoint.
pub(super) const EXPORTED: &str = "ottla.exported";
/// Content of the `.kafka_cleanshutdown` file that an export writes. Kafka removes the file before it opens a partition, and
/// neither Kafka nor an earlier Ottla writes the final newline. So this exact text proves that the export is unused. With the
/// broker epoch -1, the controller does not rely on this replica until it has caught up (KIP-966).
pub(super) const CLEAN_SHUTDOWN_TEXT: &str = "{\"version\":0,\"brokerEpoch\":-1}\n";

/// The checkpoint of an export that Kafka has not used. The metadata log is left out, because Kafka writes to it before it removes
/// the clean shutdown file.
pub(crate) fn unused_export<D: Disk>(
    disk: &D,
    path: &Path,
) -> Result<Option<Checkpoint>, OpenError> {
    let root = DiskFolder::new(disk, path);
    if root.has(FILE_NAME)? || root.text(CLEAN_SHUTDOWN)? != CLEAN_SHUTDOWN_TEXT {
        return Ok(None);
    }
    let mut checkpoint = match checkpoint::read_file(disk, path.join(EXPORTED)) {
        // Ignore an unreadable checkpoint: Kafka's files are enough for an adoption.
        Err(OpenError::Corrupt { .. } | OpenError::Version { .. }) => None,
        read => read?,
    };
    if let Some(found) = &mut checkpoint {
        found.partitions.retain(|record| record.id.topic_id != Uuid::ONE);
    }
    Ok(checkpoint)
}

/// Deletes the exported checkpoints of all directories if one directory must be adopted from Kafka's files, or if a folder was
/// moved between them. Only Kafka's files can carry a moved folder's log start offset before any directory is opened. Returns
/// whether the adoption will use Kafka's files.
pub(crate) fn forget_unfit_exports<D: Disk>(disk: &D, roots: &[&Path]) -> Result<bool, OpenError> {
    if !needs_kafkas_files(disk, roots)? {
        return Ok(false);
    }
    for path in roots {
        let root = DiskFolder::new(disk, path);
        if root.has(EXPORTED)? {
            let _lock = lock(disk, path)?;
            root.remove(EXPORTED)?;
            root.sync()?;
        }
    }
    Ok(true)
}

fn needs_kafkas_files<D: Disk>(disk: &D, roots: &[&Path]) -> Result<bool, OpenError> {
    for path in roots {
        let root = DiskFolder::new(disk, path);
        if root.has(FILE_NAME)? || !root.has(RECOVERY_POINT_CHECKPOINT)? {
            continue;
        }
        let Some(exported) = unused_export(disk, path)? else { return Ok(true) };
        let names: BTreeSet<String> = root.names()?.collect_set();
        let listed = exported.partitions.iter().map(|record| record.id.to_string());
        for gone in listed.filter(|name| !names.contains(name)) {
            for other in roots {
                if DiskFolder::new(disk, other).has(&gone)? {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
