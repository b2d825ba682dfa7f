//! Collects facts about a data directory and decides nothing. Reads the checkpoint and the epoch file. If the last
//! session did not stop in order, also reads the write-ahead log.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use ottla_env::{Disk, Entry};
use ottla_protocol::Uuid;

use crate::aside::{self, AsideNote};
use crate::checkpoint::{Checkpoint, decode_name};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::options::TopicIdPartition;
use crate::owner::{FolderOwner, LogIdentity};
use crate::wal::{
    EntryKind, EpochFile, FoundGroup, NewestNote, OPEN_END, WalEntry, WalFile, WalSession, entries,
    groups, read, scan_files,
};

/// Facts about a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Survey {
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) epoch: Option<EpochFile>,
    pub(crate) files: Vec<WalFile>,
    pub(crate) notes: Vec<NewestNote>,
    /// Valid groups of the newest session, in order of position.
    pub(crate) groups: Vec<FoundGroup>,
    /// The entries behind the checkpoint, by the number of their log.
    pub(crate) changes: BTreeMap<u64, SegmentChanges>,
    /// By the partition's number.
    pub(crate) stored: BTreeMap<u64, StoredRecords>,
    /// The names in the directory.
    pub(crate) entries: Vec<Entry>,
    pub(crate) aside: Vec<AsideNote>,
    /// Numbers of logs that are set aside. Their entries count for nothing, and `checkpoint` lacks them.
    pub(crate) ended: BTreeSet<u64>,
    /// The checkpoint's file has such a log.
    pub(crate) lists_ended: bool,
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
    /// Records below this offset are deleted, so their absence is no loss.
    pub(crate) start: i64,
}

/// Changes of a partition's segments by entries after the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SegmentChanges {
    /// The name of a log that the checkpoint lacks.
    pub(crate) created: Option<TopicIdPartition>,
    /// The checkpoint covers the partition's entries up to this position.
    applied_lsn: u64,
    /// The offset after the last stored record.
    stored_end: Option<i64>,
    pub(super) is_deleted: bool,
    /// The first offset that was removed at the end of the log.
    removed_from: Option<i64>,
    /// Segments with records at or after this offset may be shorter or missing.
    pub(super) cut_from: Option<i64>,
    /// Records below this offset are deleted, so their absence is no loss.
    pub(super) start: i64,
}

/// Collects the facts about a directory.
pub(crate) fn survey<D: Disk>(
    disk: &D,
    folder: &Path,
    directory: Uuid,
) -> Result<Survey, OpenError> {
    let checkpoint = Checkpoint::read(disk, folder)?;
    let wal = folder.join("wal");
    let epoch = EpochFile::read(disk, folder)?;
    let files = scan_files(disk, &wal)?;
    let notes = NewestNote::list(disk, &wal)?;
    let mut survey = Survey { checkpoint, epoch, files, notes, ..Survey::default() };
    read_groups(disk, &mut survey, directory)?;
    survey.find_aside(disk, folder, directory)?;
    Ok(survey)
}

/// Reads the write-ahead log, unless the last session has stopped in order.
fn read_groups<D: Disk>(disk: &D, survey: &mut Survey, directory: Uuid) -> Result<(), OpenError> {
    let (Some(checkpoint), Some(epoch)) = (&survey.checkpoint, survey.epoch) else {
        return Ok(());
    };
    if survey.has_stopped_in_order() {
        return Ok(());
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
    let stored = changes.iter().filter_map(|(number, change)| Some((*number, change.stored()?)));
    survey.stored = stored.collect();
    survey.changes = changes;
    Ok(())
}

impl Survey {
    fn has_stopped_in_order(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|Checkpoint { header, .. }| {
            header.clean && self.epoch.is_none_or(|epoch| epoch.epoch <= header.epoch)
        })
    }

    /// The note of the last session's newest write-ahead file, if that file is gone.
    pub(super) fn lost_file(&self) -> Option<&NewestNote> {
        let epoch = self.epoch?.epoch;
        let notes = self.notes.iter().filter(|note| note.epoch == epoch);
        let newest = notes.max_by_key(|note| note.start_lsn)?;
        // The session may have gone on in a later file, and have recycled this one.
        self.files.iter().all(|file| file.start_lsn < newest.start_lsn).then_some(newest)
    }

    /// Numbers of the logs whose records in the checkpoint a later entry cuts off. Their files may be shorter or gone
    /// already, so a replay cannot append to them on its way to that entry.
    pub(super) fn cut_logs(&self) -> BTreeSet<u64> {
        let records = self.checkpoint.iter().flat_map(|checkpoint| &checkpoint.partitions);
        let cut_from = |number| self.changes.get(&number).and_then(|changes| changes.cut_from);
        let cut = records.filter(|one| cut_from(one.number).is_some_and(|at| at < one.log_end));
        cut.map(|record| record.number).collect()
    }

    /// The log starts that entries behind the checkpoint set, by the number of their log.
    pub(super) fn log_starts(&self) -> BTreeMap<u64, i64> {
        let starts = self.changes.iter().map(|(number, changes)| (*number, changes.start));
        starts.filter(|(_, start)| *start > 0).collect()
    }

    /// A note's number alone ends no log, because a backup and an adoption give numbers again. A log that can do without its
    /// folder goes on until a Delete entry, and is set aside again if need be.
    fn find_aside<D: Disk>(
        &mut self,
        disk: &D,
        root: &Path,
        directory: Uuid,
    ) -> Result<(), DiskError> {
        self.entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
        self.aside = aside::list(disk, root, &self.entries)?;
        let own = self.aside.iter().filter_map(|note| Some((note, note.ended?)));
        let own: Vec<_> = own.filter(|(_, log)| log.directory == directory).collect();
        let used = own.iter().map(|(_, log)| log.number).max();
        let listed = self.checkpoint.iter().flat_map(|checkpoint| &checkpoint.partitions);
        let created = self.changes.iter().filter_map(|(n, one)| Some((*n, one.created.as_ref()?)));
        let listed = listed.map(|record| {
            (record.number, (&record.id, record.segments.iter().any(|one| one.size > 0)))
        });
        let known = listed.chain(created.map(|(number, id)| (number, (id, false))));
        let known: BTreeMap<_, _> = known.filter(|_| used.is_some()).collect();
        for (note, log) in own {
            let changes = self.changes.get(&log.number);
            let has_ended = match known.get(&log.number) {
                Some((id, _))
                    if (id.topic_id, id.partition) != (note.log.topic_id, note.log.partition) =>
                {
                    false
                }
                Some((id, has_records)) if !changes.is_some_and(|changes| changes.is_deleted) => {
                    let is_stored = changes.is_some_and(|changes| changes.stored_end.is_some());
                    // The checkpoint of an orderly stop lists no log that has ended.
                    let may_lack_entry = !self.has_stopped_in_order();
                    // The operator gives up the metadata log of a stopped node, so no entry follows.
                    (id.topic_id == Uuid::ONE || may_lack_entry && (*has_records || is_stored))
                        && !has_folder(disk, root, id, log)?
                }
                _ => true,
            };
            self.ended.extend(has_ended.then_some(log.number));
        }
        if let Some(Checkpoint { header, partitions }) = &mut self.checkpoint {
            let count = partitions.len();
            partitions.retain(|record| !self.ended.contains(&record.number));
            self.lists_ended = partitions.len() < count;
            // A crash may have undone the creation of such a log. No other log may get its number.
            header.next_number =
                header.next_number.max(used.map_or(0, |last| last.saturating_add(1)));
        }
        Ok(())
    }
}

/// Whether a log's folder is in its place, with segments.
fn has_folder<D: Disk>(
    disk: &D,
    root: &Path,
    id: &TopicIdPartition,
    log: LogIdentity,
) -> Result<bool, DiskError> {
    let folder = root.join(id.to_string());
    let own = FolderOwner { topic_id: id.topic_id, log: Some(log) };
    Ok(FolderOwner::read(disk, &folder)?.is_some_and(|owner| owner.admits(own))
        && !aside::log_files(disk, &folder)?.is_empty())
}

impl SegmentChanges {
    /// A partition that was cut has no stored records behind the cut, until a checkpoint covers it. So the segments have
    /// all stored records below the lowest cut.
    fn stored(&self) -> Option<StoredRecords> {
        let stored_end = if self.is_deleted { i64::MIN } else { self.stored_end? };
        let end = stored_end.min(self.removed_from.unwrap_or(i64::MAX));
        let (is_open, is_deleted) = (stored_end == OPEN_END, self.is_deleted);
        Some(StoredRecords { end, is_open, is_deleted, start: self.start })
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
        if entry.head.kind == EntryKind::Create {
            self.created = decode_name(&entry.payload).ok().map(|(id, _)| id);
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
