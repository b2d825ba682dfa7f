//! Collects facts about a data directory and decides nothing. Reads the checkpoint and the epoch file. If the last
//! session did not stop in order, also reads the write-ahead log, and the sizes of the segments that its entries
//! concern.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use ottla_env::Disk;
use ottla_protocol::Uuid;

use crate::checkpoint::Checkpoint;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::segment::names::{FileStage, SegmentFileKind, name, staged};
use crate::wal::{
    EntryKind, EpochFile, FoundGroup, OPEN_END, WalEntry, WalFile, WalSession, entries, groups,
    read, scan_files,
};

/// Facts about a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Survey {
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) epoch: Option<EpochFile>,
    pub(crate) files: Vec<WalFile>,
    /// Valid groups of the newest session, in order of position.
    pub(crate) groups: Vec<FoundGroup>,
    /// Segments that are shorter than the checkpoint says, although no entry has truncated or removed them.
    pub(crate) short_segments: Vec<String>,
    /// By the partition's number.
    pub(crate) stored: BTreeMap<u64, StoredRecords>,
}

/// Records of a partition that lie in segments alone, according to entries behind the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredRecords {
    /// The segments have all records below this offset.
    pub(crate) end: i64,
    /// The segments may also have later records without an entry (`flush=none`). `end` only says where they end at the
    /// latest.
    pub(crate) is_open: bool,
    /// A later entry deletes the partition. Its folder may belong to a new one with the same name.
    pub(crate) is_deleted: bool,
}

/// Changes of a partition's segments by entries after the checkpoint.
#[derive(Debug, Default)]
struct SegmentChanges {
    /// The checkpoint covers the partition's entries up to this position.
    applied_lsn: u64,
    /// The offset after the last stored record.
    stored_end: Option<i64>,
    is_deleted: bool,
    /// The first offset that was removed at the end of the log.
    removed_from: Option<i64>,
    /// Segments with records at or after this offset may be shorter or missing.
    cut_from: Option<i64>,
    /// Segments with only records below this offset may be missing.
    start: i64,
}

/// Collects the facts about a directory.
pub(crate) fn survey<D: Disk>(
    disk: &D,
    folder: &Path,
    directory: Uuid,
) -> Result<Survey, OpenError> {
    let checkpoint = Checkpoint::read(disk, folder)?;
    let wal = folder.join("wal");
    let epoch = EpochFile::read(disk, &wal.join("epoch"))?;
    let files = scan_files(disk, &wal)?;
    let mut survey = Survey { checkpoint, epoch, files, ..Survey::default() };
    let (Some(checkpoint), Some(epoch)) = (&survey.checkpoint, survey.epoch) else {
        return Ok(survey);
    };
    if checkpoint.header.clean && epoch.epoch <= checkpoint.header.epoch {
        return Ok(survey);
    }
    let session = WalSession { directory, epoch: epoch.epoch };
    let from_lsn = checkpoint.header.wal_start_lsn.max(epoch.start_lsn);
    let applied = checkpoint.partitions.iter();
    let applied = applied.map(|partition| (partition.number, partition.applied_lsn)).collect();
    let mut changes = BTreeMap::new();
    let (mut chain_end, mut bytes) = (from_lsn, Bytes::new());
    for (index, file) in survey.files.iter().enumerate() {
        let next = survey.files.get(index + 1);
        if next.is_some_and(|next| next.start_lsn <= from_lsn) {
            continue;
        }
        bytes = read(disk, &file.path, bytes)?;
        let least = survey.groups.last().map_or(0, |last: &FoundGroup| last.header.end_lsn());
        for found in groups(&session, &bytes, index, least) {
            if found.header.end_lsn() > from_lsn {
                // Groups after a gap were not durable, so they have changed no segment.
                if found.header.start_lsn <= chain_end {
                    note_changes(&mut changes, &applied, &found, &bytes);
                    chain_end = found.header.end_lsn();
                }
                survey.groups.push(found);
            }
        }
    }
    survey.short_segments = short_segments(disk, folder, checkpoint, &changes)?;
    let stored = changes.iter().filter_map(|(number, change)| Some((*number, change.stored()?)));
    survey.stored = stored.collect();
    Ok(survey)
}

impl SegmentChanges {
    /// A partition that was cut has no stored records behind the cut, until a checkpoint covers it. So the segments have
    /// all stored records below the lowest cut.
    fn stored(&self) -> Option<StoredRecords> {
        let stored_end = if self.is_deleted { i64::MIN } else { self.stored_end? };
        let end = stored_end.min(self.removed_from.unwrap_or(i64::MAX));
        let (is_open, is_deleted) = (stored_end == OPEN_END, self.is_deleted);
        Some(StoredRecords { end, is_open, is_deleted })
    }

    fn note(&mut self, entry: &WalEntry) {
        let (offset, lower) = (entry.head.offset, |known: Option<i64>, offset: i64| {
            Some(known.map_or(offset, |known| known.min(offset)))
        });
        let removed_from = match entry.head.kind {
            EntryKind::Truncate => Some(offset),
            EntryKind::Restart | EntryKind::Delete => Some(i64::MIN),
            _ => None,
        };
        if let Some(offset) = removed_from {
            self.cut_from = lower(self.cut_from, offset);
        }
        if entry.head.kind == EntryKind::LogStart {
            self.start = self.start.max(offset);
        }
        // An open end also stands for records that came after the checkpoint.
        let is_open = entry.head.kind == EntryKind::Stored && entry.head.extra == OPEN_END;
        if entry.lsn <= self.applied_lsn && !is_open {
            return;
        }
        self.is_deleted |= entry.head.kind == EntryKind::Delete;
        if let Some(offset) = removed_from {
            self.removed_from = lower(self.removed_from, offset);
        }
        if entry.head.kind == EntryKind::Stored {
            self.stored_end = self.stored_end.max(Some(entry.head.extra));
        }
    }
}

fn note_changes(
    changes: &mut BTreeMap<u64, SegmentChanges>,
    applied: &BTreeMap<u64, u64>,
    found: &FoundGroup,
    file: &Bytes,
) {
    // `apply` reports malformed groups.
    let Ok(entries) = entries(&found.payload(file), found.header.start_lsn) else { return };
    // Entries with number 0 belong to no single partition.
    for entry in entries.iter().filter(|entry| entry.head.number > 0) {
        let change = changes.entry(entry.head.number).or_insert_with(|| {
            let applied_lsn = applied.get(&entry.head.number).copied().unwrap_or(0);
            SegmentChanges { applied_lsn, ..SegmentChanges::default() }
        });
        change.note(entry);
    }
}

/// The length of a file. `None` if it does not exist.
fn length<D: Disk>(disk: &D, path: &Path) -> Result<Option<u64>, DiskError> {
    match disk.metadata(path) {
        Ok(metadata) => Ok(Some(metadata.len)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DiskError::at("look at", path)(error)),
    }
}

fn short_segments<D: Disk>(
    disk: &D,
    folder: &Path,
    checkpoint: &Checkpoint,
    changes: &BTreeMap<u64, SegmentChanges>,
) -> Result<Vec<String>, DiskError> {
    let mut short = Vec::new();
    for partition in &checkpoint.partitions {
        let Some(change) = changes.get(&partition.number) else { continue };
        let segments = &partition.segments;
        for (index, segment) in segments.iter().enumerate() {
            let end = segments.get(index + 1).map_or(partition.log_end, |next| next.base_offset);
            let is_expected = end <= change.start || change.cut_from.is_some_and(|cut| cut < end);
            if is_expected || segment.size == 0 {
                continue;
            }
            let folder = folder.join(partition.id.to_string());
            let path = folder.join(name(segment.base_offset, SegmentFileKind::Log));
            let swap = staged(segment.base_offset, SegmentFileKind::Log, FileStage::Swap);
            let swapped = if segment.is_swap { length(disk, &folder.join(swap))? } else { None };
            let found = swapped.or(length(disk, &path)?).unwrap_or(0);
            if found < segment.size {
                let (path, size) = (path.display(), segment.size);
                short.push(format!("{path} has {found} bytes, but {size} were synced"));
            }
        }
    }
    Ok(short)
}
