//! Reads every batch of a stopped node's directory, and verifies it like the background scrubber.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::{Disk, File, OpenOptions};
use ottla_protocol::Uuid;
use ottla_repair::wal_replay::{RecoveryCase, case_of};

use crate::error::DiskError;
use crate::fault::OpenError;
use crate::migration;
use crate::options::TopicIdPartition;
use crate::read::open_file::OpenFile;
use crate::read::salvage::SalvagedFile;
use crate::repair::survey::survey;
use crate::segment::names::{SegmentFileKind, name};
use crate::segment::{CheckedWalk, SegmentPart};
use crate::write::checkpoint::{PartitionRecord, SegmentRecord};

/// Bytes of a segment that are not valid batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedBytes {
    pub id: TopicIdPartition,
    pub offsets: Range<i64>,
    pub path: PathBuf,
    pub bytes: Range<u64>,
    /// Only a header is damaged, and the node can restore it without another replica.
    pub is_fixable_locally: bool,
}

impl fmt::Display for DamagedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DamagedBytes { id, offsets, path, bytes, .. } = self;
        write!(f, "the offsets {} to {} of {id}", offsets.start, offsets.end - 1)?;
        write!(f, " (bytes {} to {} of {})", bytes.start, bytes.end - 1, path.display())
    }
}

/// Size of one read.
const READ_BYTES: usize = 2 << 20;

/// Returns the damage in the segments that the checkpoint lists. Missing files and bytes are reported by [`crate::inspect::check`]
/// instead. Calls `progress` with the bytes read so far and the total. Changes nothing.
///
/// # Errors
/// If the node runs, and transient disk errors.
pub fn verify<D: Disk>(
    disk: &D,
    root: &Path,
    mut progress: impl FnMut(u64, u64),
) -> Result<Vec<DamagedBytes>, OpenError> {
    let _lock = migration::lock(disk, root)?;
    let found = survey(disk, root, Uuid::ZERO)?;
    let is_clean = case_of(&found) == RecoveryCase::Clean;
    let logs = found.records();
    let logs: Vec<_> =
        logs.filter(|log| log.has_folder && !found.ended.contains(&log.number)).collect();
    let total = logs.iter().flat_map(|log| &log.segments).map(|segment| segment.size).sum();
    let mut damage = Vec::new();
    let mut done = 0;
    for log in logs {
        for (index, record) in log.segments.iter().enumerate() {
            let next = log.segments.get(index + 1).map(|next| next.base_offset);
            let end = next.unwrap_or(if is_clean { log.log_end } else { i64::MAX });
            let segment = ListedSegment { log, record, end, is_clean };
            damage.extend(segment.verify(disk, root, |read| progress(done + read, total))?);
            done += record.size;
        }
    }
    Ok(damage)
}

struct ListedSegment<'a> {
    log: &'a PartitionRecord,
    record: &'a SegmentRecord,
    end: i64,
    /// The node shut down cleanly. Otherwise the file may have changed since the checkpoint.
    is_clean: bool,
}

impl ListedSegment<'_> {
    fn verify<D: Disk>(
        &self,
        disk: &D,
        root: &Path,
        mut progress: impl FnMut(u64),
    ) -> Result<Vec<DamagedBytes>, DiskError> {
        let ListedSegment { log, record, end, is_clean } = *self;
        let mut path =
            root.join(log.id.to_string()).join(name(record.base_offset, SegmentFileKind::Log));
        let swap = path.with_extension("log.swap");
        if record.is_swap && disk.try_exists(&swap).map_err(DiskError::at("look at", &swap))? {
            path = swap;
        }
        let file = match disk.open(&path, &OpenOptions::read_only()) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened.map_err(DiskError::at("open", &path))?,
        };
        let len = file.len().map_err(DiskError::at("look at", &path))?;
        let size = if is_clean { len.min(record.size) } else { len };
        let source = SalvagedFile::new(Ok(Arc::new(OpenFile::new(file))), size)?;
        let epochs = if is_clean { log.epochs.clone() } else { Vec::new() };
        let mut walk = CheckedWalk::new(0, record.base_offset..end, epochs).reading(READ_BYTES);
        let mut damage = Vec::new();
        while walk.position() < record.size {
            match walk.next_part(&source).map_err(DiskError::at("read", &path))? {
                None => break,
                Some(SegmentPart::Whole(..)) => progress(walk.position().min(record.size)),
                Some(SegmentPart::Damaged(part)) => {
                    let offsets = part.offsets.start.max(log.local_log_start)
                        ..part.offsets.end.min(log.log_end);
                    let is_cut = len < record.size && part.bytes.end == len;
                    damage.extend((!offsets.is_empty() && !is_cut).then(|| DamagedBytes {
                        id: log.id.clone(),
                        offsets,
                        path: path.clone(),
                        bytes: part.bytes,
                        is_fixable_locally: part.repaired.is_some(),
                    }));
                }
            }
        }
        Ok(damage)
    }
}
