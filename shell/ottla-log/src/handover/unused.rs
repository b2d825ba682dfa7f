//! An export that Apache Kafka has not used. The export keeps its checkpoint under another name, and the next start goes on
//! with it. So that start notices missing and foreign files, of which Kafka's own small files know nothing.

use std::collections::BTreeSet;
use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use super::folder::{DiskFolder, lock};
use crate::checkpoint;
use crate::checkpoint::{Checkpoint, FILE_NAME};
use crate::fault::OpenError;
use crate::kafka_dir::{CLEAN_SHUTDOWN, RECOVERY_POINT_CHECKPOINT};

/// The checkpoint of the last export.
pub(super) const EXPORTED: &str = "ottla.exported";
/// Kafka removes the file with this text before it opens a partition. Neither Kafka nor an earlier release writes the line
/// end. Without a broker epoch, the controller does not count on this replica until it has caught up (KIP-966).
pub(super) const CLEAN_SHUTDOWN_TEXT: &str = "{\"version\":0,\"brokerEpoch\":-1}\n";

/// The checkpoint of an unused export. It lacks the metadata log, to which Kafka writes before it removes the mark.
pub(crate) fn unused_export<D: Disk>(
    disk: &D,
    path: &Path,
) -> Result<Option<Checkpoint>, OpenError> {
    let root = DiskFolder::new(disk, path);
    if root.has(FILE_NAME)? || root.text(CLEAN_SHUTDOWN)? != CLEAN_SHUTDOWN_TEXT {
        return Ok(None);
    }
    let mut checkpoint = match checkpoint::read_file(disk, path.join(EXPORTED)) {
        // Kafka's files have all that a start needs.
        Err(OpenError::Corrupt { .. } | OpenError::Version { .. }) => None,
        read => read?,
    };
    if let Some(found) = &mut checkpoint {
        found.partitions.retain(|record| record.id.topic_id != Uuid::ONE);
    }
    Ok(checkpoint)
}

/// Makes a start read Kafka's files in all directories if it must in one, or if a folder has moved between them. Only
/// these files can carry its log start along before any directory is opened. Returns whether the start reads them.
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
        let names: BTreeSet<String> = root.names()?.into_iter().collect();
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
