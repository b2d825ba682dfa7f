//! The facts about a data directory, as one value. `ottla-log` fills it, and changes no file for that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_format::checkpoint::{
    Checkpoint, CopyState, PartitionRecord, SegmentRecord, decode_name,
};
use ottla_format::id::TopicIdPartition;
use ottla_format::kafka_dir::dir_name::DirName;
use ottla_format::wal::entry::{EntryKind, OPEN_END, WalEntry, entries};
use ottla_format::wal::epoch::EpochFile;
use ottla_format::wal::found::{FoundGroup, NewestNote, WalFile, groups};
use ottla_format::wal::group::WalSession;
use ottla_protocol::Uuid;

use crate::aside::AsideNote;
use crate::listing::{FolderListing, FolderListings};
use crate::manifest::DirManifest;
use crate::owner::{FolderOwner, LogIdentity};

/// Facts about a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Survey {
    pub checkpoint: Option<Checkpoint>,
    pub epoch: Option<EpochFile>,
    pub files: Vec<WalFile>,
    pub notes: Vec<NewestNote>,
    /// Valid groups of the newest session, in order of position.
    pub groups: Vec<FoundGroup>,
    /// The entries behind the checkpoint, by the number of their log.
    pub changes: BTreeMap<u64, SegmentChanges>,
    /// By the partition's number.
    pub stored: BTreeMap<u64, StoredRecords>,
    /// The folders with the name of a partition.
    pub names: Vec<FolderName>,
    /// The folders that a plan has asked for; see [`Survey::folders_to_compare`].
    pub folders: FolderListings,
    pub manifest: DirManifest,
    /// The folder of the metadata log has the note of a set-aside log.
    pub is_metadata_given_up: bool,
    pub aside: Vec<AsideNote>,
    /// Numbers of logs that are set aside. Their entries count for nothing, and `checkpoint` lacks them.
    pub ended: BTreeSet<u64>,
    /// The checkpoint's file has such a log.
    pub lists_ended: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FolderName {
    pub text: String,
    pub parsed: DirName,
    pub is_link: bool,
}

/// A log as the replay leaves it, or as the checkpoint has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurveyedLog {
    pub number: u64,
    pub id: TopicIdPartition,
    pub has_folder: bool,
    pub is_replicated: bool,
    pub copying: CopyState,
    pub log_start: i64,
    pub log_end: i64,
    /// Size of its records, also of those in memory.
    pub bytes: u64,
    pub segments: Vec<SegmentRecord>,
}

impl SurveyedLog {
    fn of(record: &PartitionRecord) -> SurveyedLog {
        SurveyedLog {
            number: record.number,
            id: record.id.clone(),
            has_folder: record.has_folder,
            is_replicated: record.replicated,
            copying: record.copying,
            log_start: record.log_start,
            log_end: record.log_end,
            bytes: record.segments.iter().map(|segment| segment.size).sum(),
            segments: record.segments.clone(),
        }
    }

    pub(crate) fn empty(number: u64, id: &TopicIdPartition) -> SurveyedLog {
        SurveyedLog {
            number,
            id: id.clone(),
            has_folder: false,
            is_replicated: false,
            copying: CopyState::default(),
            log_start: 0,
            log_end: 0,
            bytes: 0,
            segments: Vec::new(),
        }
    }

    /// Whether the log has a segment with this base offset, and a later one.
    pub(crate) fn is_sealed(&self, base_offset: i64) -> bool {
        let found = self.segments.binary_search_by_key(&base_offset, |one| one.base_offset);
        found.is_ok_and(|at| at + 1 < self.segments.len())
    }
}

/// Records of a partition that lie in segments alone, according to entries behind the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredRecords {
    /// The segments have all records below this offset.
    pub end: i64,
    /// If a truncation is the reason for `end`, the batches that it has kept reach at least this offset. Otherwise 0.
    pub reached: i64,
    /// The segments may also have later records without an entry (`flush=none`). `end` only says where they end at the
    /// latest.
    pub is_open: bool,
    /// A later entry deletes the partition. Its folder may belong to a new one with the same name.
    pub is_deleted: bool,
    /// Records below this offset are deleted, so their absence is no loss.
    pub start: i64,
}

/// Changes of a partition's segments by entries after the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentChanges {
    /// The name of a log that the checkpoint lacks.
    pub created: Option<TopicIdPartition>,
    /// The checkpoint covers the partition's entries up to this position.
    applied_lsn: u64,
    /// The offset after the last stored record.
    stored_end: Option<i64>,
    pub is_deleted: bool,
    /// The first offset that was removed at the end of the log.
    removed_from: Option<i64>,
    /// The `extra` of the Truncate entry at that offset.
    reached: i64,
    /// Segments with records at or after this offset may be shorter or missing.
    pub cut_from: Option<i64>,
    /// Records below this offset are deleted, so their absence is no loss.
    pub start: i64,
}

impl Survey {
    /// Finds the groups of the last session, unless it has stopped in order. `read` gives the bytes of a write-ahead file, and may
    /// use the memory of the one before.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn add_groups<F>(
        &mut self,
        directory: Uuid,
        mut read: impl FnMut(&WalFile, Bytes) -> Result<Bytes, F>,
    ) -> Result<(), F> {
        let (Some(checkpoint), Some(epoch)) = (&self.checkpoint, self.epoch) else {
            return Ok(());
        };
        if self.has_stopped_in_order() {
            return Ok(());
        }
        let session = WalSession { directory, epoch: epoch.epoch };
        let from_lsn = checkpoint.header.wal_start_lsn.max(epoch.start_lsn);
        let applied = checkpoint.partitions.iter();
        let applied = applied.map(|partition| (partition.number, partition.applied_lsn)).collect();
        let mut chain_end = from_lsn;
        let mut bytes = Bytes::new();
        for (index, file) in self.files.iter().enumerate() {
            if self.files.get(index + 1).is_some_and(|next| next.start_lsn <= from_lsn) {
                continue;
            }
            bytes = read(file, bytes)?;
            let least = self.groups.last().map_or(0, |last| last.header.end_lsn());
            for found in groups(&session, &bytes, index, least) {
                if found.header.end_lsn() > from_lsn {
                    // Groups after a gap were not durable, so they have changed no segment.
                    if found.header.start_lsn <= chain_end {
                        note_changes(&mut self.changes, &applied, &found, &bytes);
                        chain_end = found.header.end_lsn();
                    }
                    self.groups.push(found);
                }
            }
        }
        let stored = self.changes.iter().filter_map(|(number, one)| Some((*number, one.stored()?)));
        self.stored = stored.collect();
        Ok(())
    }

    /// The logs of the checkpoint.
    pub fn records(&self) -> impl Iterator<Item = &PartitionRecord> {
        self.checkpoint.iter().flat_map(|checkpoint| &checkpoint.partitions)
    }

    /// The logs of the checkpoint, and those that a later entry creates.
    pub fn logs(&self) -> impl Iterator<Item = SurveyedLog> {
        let created = self.changes.iter().filter(|(number, _)| !self.ended.contains(number));
        let created = created.filter_map(|(number, changes)| {
            Some(SurveyedLog::empty(*number, changes.created.as_ref()?))
        });
        self.records().map(SurveyedLog::of).chain(created)
    }

    /// The folders that [`Survey::drop_ended`] needs.
    pub fn folders_of_ended(&self) -> Vec<String> {
        let ended = self.aside.iter().filter(|note| note.ended.is_some());
        ended.map(|note| format!("{}-{}", note.log.topic, note.log.partition)).collect()
    }

    /// The folders that a comparison needs. A log without a folder and without a gap costs nothing.
    pub fn folders_to_compare(&self) -> Vec<String> {
        let with_gaps: BTreeSet<_> = self.manifest.losses.iter().map(|loss| &loss.id).collect();
        let is_deleted = |number| self.changes.get(&number).is_some_and(|one| one.is_deleted);
        let records = self.records().filter(|record| !is_deleted(record.number));
        let records = records.filter(|record| record.has_folder || with_gaps.contains(&record.id));
        records.map(|record| record.id.to_string()).collect()
    }

    fn has_stopped_in_order(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|Checkpoint { header, .. }| {
            header.clean && self.epoch.is_none_or(|epoch| epoch.epoch <= header.epoch)
        })
    }

    /// The note of the last session's newest write-ahead file, if that file is gone.
    pub fn lost_file(&self) -> Option<&NewestNote> {
        let epoch = self.epoch?.epoch;
        let notes = self.notes.iter().filter(|note| note.epoch == epoch);
        let newest = notes.max_by_key(|note| note.start_lsn)?;
        // The session may have gone on in a later file, and have recycled this one.
        self.files.iter().all(|file| file.start_lsn < newest.start_lsn).then_some(newest)
    }

    /// Numbers of the logs whose records in the checkpoint a later entry cuts off. Their files may be shorter or gone
    /// already, so a replay cannot append to them on its way to that entry.
    pub fn cut_logs(&self) -> BTreeSet<u64> {
        let records = self.records();
        let cut_from = |number| self.changes.get(&number).and_then(|changes| changes.cut_from);
        let cut = records.filter(|one| cut_from(one.number).is_some_and(|at| at < one.log_end));
        cut.map(|record| record.number).collect()
    }

    /// The log starts that entries behind the checkpoint set, by the number of their log.
    pub fn log_starts(&self) -> BTreeMap<u64, i64> {
        let starts = self.changes.iter().map(|(number, changes)| (*number, changes.start));
        starts.filter(|(_, start)| *start > 0).collect()
    }

    /// A note's number alone ends no log, because a backup and an adoption give numbers again. A log that can do without its
    /// folder goes on until a Delete entry, and is set aside again if need be.
    pub fn drop_ended(&mut self, directory: Uuid) {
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
                        && !self.has_folder(id, log)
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
    }

    /// Whether a log's folder is in its place, with segments.
    fn has_folder(&self, id: &TopicIdPartition, log: LogIdentity) -> bool {
        let folder = self.folders.get(&id.to_string()).unwrap_or(FolderListing::EMPTY);
        let own = FolderOwner { topic_id: id.topic_id, log: Some(log) };
        folder.owner.is_some_and(|owner| owner.admits(own)) && !folder.log_files().is_empty()
    }
}

impl SegmentChanges {
    /// A partition that was cut has no stored records behind the cut, until a checkpoint covers it. So the segments have
    /// all stored records below the lowest cut.
    fn stored(&self) -> Option<StoredRecords> {
        let stored_end = if self.is_deleted { i64::MIN } else { self.stored_end? };
        let end = stored_end.min(self.removed_from.unwrap_or(i64::MAX));
        let is_open = stored_end == OPEN_END;
        let reached = if self.removed_from == Some(end) { self.reached } else { 0 };
        Some(StoredRecords {
            end,
            reached,
            is_open,
            is_deleted: self.is_deleted,
            start: self.start,
        })
    }

    fn note(&mut self, entry: &WalEntry) {
        let offset = entry.head.offset;
        let lower =
            |known: Option<i64>, offset: i64| Some(known.map_or(offset, |known| known.min(offset)));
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
        if removed_from.is_some_and(|offset| self.removed_from.is_none_or(|known| offset < known)) {
            self.removed_from = removed_from;
            self.reached =
                if entry.head.kind == EntryKind::Truncate { entry.head.extra } else { 0 };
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
    // The replay reports malformed groups.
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
