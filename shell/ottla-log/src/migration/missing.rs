//! Detects during an adoption that files were removed since the last shutdown. Kafka's checkpoint files only have the start and end
//! offset of each log, so only missing files at either end can be detected.
//!
//! An *export* converts a data directory to Apache Kafka's format, and an *adoption* converts it to Ottla's.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_env::Disk;

use super::adopt::KafkaOffsets;
use super::folder::DiskFolder;
use super::{METADATA_FOLDER, has_kafka_run, refusal};
use crate::fault::OpenError;
use crate::repair::last_run::report_unclean_shutdown;
use crate::segment::names::{FileStage, SegmentFileKind};

/// If a log is shorter than the export left it, makes the node register as after an unclean shutdown. Otherwise the controller
/// would count the replica as complete. `found` has the log number and the offsets of each folder. Returns the numbers of the logs
/// that lack their oldest files.
pub(super) fn report_shorter_logs<D: Disk>(
    disk: &D,
    root: &DiskFolder<'_, D>,
    offsets: &KafkaOffsets,
    found: &BTreeMap<&str, (u64, Range<i64>)>,
) -> Result<Vec<u64>, OpenError> {
    // If Kafka has run, `ottla.run` is stale anyway. Kafka also omits most log start offsets from its file, so they cannot be
    // compared.
    if has_kafka_run(disk, root.path())? {
        return Ok(Vec::new());
    }
    let mut is_shorter = false;
    let mut trimmed = Vec::new();
    for (name, had) in offsets.bounds().filter(|(name, _)| *name != METADATA_FOLDER) {
        let (number, has) = found.get(name).cloned().unwrap_or_default();
        trimmed.extend((has.start > had.start).then_some(number));
        if has.start > had.start || has.end < had.end {
            tracing::warn!(
                path = %root.join(name).path().display(), ?had, ?has,
                "files of a log were removed or moved since the export; this node's replicas are elected last"
            );
            is_shorter = true;
        }
    }
    if is_shorter {
        report_unclean_shutdown(disk, root.path())?;
    }
    Ok(trimmed)
}

/// Refuses a metadata log whose last segments are missing. A voter with it could elect a leader that lacks committed
/// records. `log_end` is `None` without any segment.
pub(super) fn refuse_shorter_metadata<D: Disk>(
    root: &DiskFolder<'_, D>,
    offsets: &KafkaOffsets,
    log_end: Option<i64>,
    is_controller: bool,
) -> Result<(), OpenError> {
    let folder = root.join(METADATA_FOLDER);
    let files = if root.has(METADATA_FOLDER)? { folder.files()? } else { Vec::new() };
    let is_shorter = match log_end {
        // An export writes a producer snapshot at the log end offset. A snapshot beyond the end shows that segments are missing.
        Some(log_end) => {
            let snapshots = folder.offsets(SegmentFileKind::Snapshot, FileStage::Live)?;
            offsets.is_clean && snapshots.last().is_some_and(|end| *end > log_end)
        }
        None => !files.is_empty() || is_controller && root.manifest()?.is_adopted,
    };
    let what = "segments of the metadata log are missing. Put them back. If they are lost for good, start the node \
                with an empty directory in place of this one: it copies the metadata from the other controllers. \
                Keep this one if it has the only replica of a partition";
    if is_shorter { Err(refusal(root.path(), what)) } else { Ok(()) }
}
