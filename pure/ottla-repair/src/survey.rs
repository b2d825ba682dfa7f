//! Everything that startup reads from a data directory before it plans the recovery. `ottla-log` collects it without changing a
//! file.
//!
//! These facts are called the *survey*. A *WAL group* is one write to the write-ahead log (WAL). A *WAL epoch* lasts from one
//! startup of the node to the next. A *gap* is a range of a log's offsets whose segment files are missing. A *log number*
//! identifies a log within its data directory.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_format::checkpoint::{Checkpoint, CopyState, PartitionRecord, SegmentRecord};
use ottla_format::id::TopicIdPartition;
use ottla_format::kafka_dir::dir_name::DirName;
use ottla_format::wal::entry::{WalEntry, entries};
use ottla_format::wal::epoch::EpochFile;
use ottla_format::wal::found::{FoundGroup, NewestFileNote, WalFile, groups};
use ottla_format::wal::group::{PAGE_BYTES, WalEpochId};
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use crate::aside::AsideNote;
use crate::changes::{DirectAppends, SegmentChanges};
use crate::listing::{FolderListing, FolderListings};
use crate::manifest::DirManifest;
use crate::owner::{FolderOwner, LogIdentity};
use crate::wal_damage::{WalDamage, durable_holes, infer};

/// Facts about a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Survey {
    pub checkpoint: Option<Checkpoint>,
    pub epoch: Option<EpochFile>,
    pub files: Vec<WalFile>,
    pub notes: Vec<NewestFileNote>,
    /// The valid WAL groups of the newest WAL epoch, in order of position.
    pub groups: Vec<FoundGroup>,
    pub wal_damage: WalDamage,
    /// The number and id of each log that has a folder, but whose Create entry was lost from the write-ahead log.
    pub recreated: Vec<(u64, TopicIdPartition)>,
    /// The number of the metadata log and its new start, if a snapshot replaces its missing segments.
    pub metadata_start: Option<(u64, i64)>,
    /// The effect of the WAL entries after the checkpoint, by log number.
    pub changes: BTreeMap<u64, SegmentChanges>,
    /// The records that were appended directly to the segments, by log number.
    pub stored: BTreeMap<u64, DirectAppends>,
    /// The folders with the name of a partition.
    pub names: Vec<FolderName>,
    /// The listings of the partition folders that the recovery plan needs; see [`Survey::folders_to_compare`].
    pub folders: FolderListings,
    pub manifest: DirManifest,
    /// The operator gave up the metadata log: its folder has the note file of a log that was set aside.
    pub is_metadata_given_up: bool,
    pub aside: Vec<AsideNote>,
    /// Numbers of the logs that were moved to `-stray` folders. Their WAL entries are ignored, and they are removed from
    /// `checkpoint`.
    pub ended: BTreeSet<u64>,
    /// The checkpoint on disk still lists one of the `ended` logs.
    pub lists_ended: bool,
}

/// The content of a write-ahead file.
#[derive(Debug, Default)]
pub struct WalBytes {
    pub bytes: Bytes,
    /// The end of the file's last unreadable page, or 0 if there is none. Unreadable pages are filled with zeroes in `bytes`.
    pub unreadable_end: usize,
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
    pub local_log_start: i64,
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
            local_log_start: record.local_log_start,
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
            local_log_start: 0,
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

impl Survey {
    /// Finds the WAL groups of the last epoch, unless the node shut down cleanly. `read` returns the bytes of a WAL file, and may
    /// reuse the buffer of the previous file.
    ///
    /// # Errors
    /// If `read` fails.
    pub fn add_groups<F>(
        &mut self,
        directory: Uuid,
        mut read: impl FnMut(&WalFile, Bytes) -> Result<WalBytes, F>,
    ) -> Result<(), F> {
        let (Some(checkpoint), Some(epoch)) = (&self.checkpoint, self.epoch) else {
            return Ok(());
        };
        if self.has_stopped_in_order() {
            return Ok(());
        }
        let wal_epoch = WalEpochId { directory, epoch: epoch.epoch };
        let from_lsn = checkpoint.header.wal_start_lsn.max(epoch.start_lsn);
        self.read_groups(&wal_epoch, from_lsn, &mut read)?;
        let resumes_at = durable_holes(&self.groups, from_lsn);
        if !resumes_at.is_empty() {
            self.wal_damage = WalDamage { resumes_at, ..WalDamage::default() };
            self.read_groups(&wal_epoch, from_lsn, &mut read)?;
        }
        self.wal_damage.lacks_end |= self.lost_file().is_some();
        let stored = self.changes.iter().filter_map(|(number, one)| Some((*number, one.stored()?)));
        self.stored = stored.collect_map();
        Ok(())
    }

    /// Collects the WAL groups, and applies their entries to `changes` up to the first hole that is not known damage. The groups
    /// after such a hole were never durable, so they have changed no segment.
    fn read_groups<F>(
        &mut self,
        wal_epoch: &WalEpochId,
        from_lsn: u64,
        read: &mut impl FnMut(&WalFile, Bytes) -> Result<WalBytes, F>,
    ) -> Result<(), F> {
        self.groups.clear();
        self.changes.clear();
        let listed = self.records().map(|one| (one.number, SegmentChanges::after(Some(one))));
        let listed: BTreeMap<u64, SegmentChanges> = listed.collect_map();
        let mut chain_end = from_lsn;
        let mut file = WalBytes::default();
        for index in 0..self.files.len() {
            if self.files.get(index + 1).is_some_and(|next| next.start_lsn <= from_lsn) {
                continue;
            }
            file = read(&self.files[index], file.bytes)?;
            let least = self.groups.last().map_or(0, |last| last.header.end_lsn());
            let found = groups(wal_epoch, &file.bytes, index, least);
            if index + 1 == self.files.len() {
                let valid_end = found.last().map_or(0, FoundGroup::end);
                self.wal_damage.lacks_end = self.is_end_damaged(&file, valid_end);
            }
            for group in found.into_iter().filter(|group| group.header.end_lsn() > from_lsn) {
                let start_lsn = group.header.start_lsn;
                if start_lsn <= chain_end || self.wal_damage.resumes_at.contains(&start_lsn) {
                    // Ignore a malformed group here, because the replay reports it later.
                    let all = entries(&group.payload(&file.bytes), start_lsn).unwrap_or_default();
                    all.iter().for_each(|entry| self.note_entry(entry, &listed));
                    chain_end = group.header.end_lsn();
                }
                self.groups.push(group);
            }
        }
        Ok(())
    }

    /// Whether the newest WAL file may have lost groups after `valid_end`. A WAL file is extended to its full length before the
    /// marker file that names it is written, so a shorter file has been truncated since.
    fn is_end_damaged(&self, file: &WalBytes, valid_end: u64) -> bool {
        let (Some(epoch), Some(newest)) = (self.epoch, self.files.last()) else { return false };
        let names_it =
            |note: &NewestFileNote| note.epoch == epoch.epoch && note.start_lsn == newest.start_lsn;
        let length = file.bytes.len();
        let is_cut = |note: &NewestFileNote| match note.file_bytes {
            Some(whole) => (length as u64) < whole,
            None => length == 0 || !length.is_multiple_of(PAGE_BYTES),
        };
        self.notes.iter().any(|note| names_it(note) && is_cut(note))
            || newest.start_lsn >= epoch.start_lsn && file.unreadable_end as u64 > valid_end
    }

    /// Applies one WAL entry to the summary of its log's changes. `listed` has the state of each log in the checkpoint.
    fn note_entry(&mut self, entry: &WalEntry, listed: &BTreeMap<u64, SegmentChanges>) {
        // Entries with number 0 belong to no single partition.
        if entry.head.number == 0 {
            return;
        }
        let first = |number| listed.get(&number).cloned().unwrap_or_default();
        let number = entry.head.number;
        if self.wal_damage.resumes_at.first().is_some_and(|first| *first < entry.lsn) {
            let changes = self.changes.get(&number).cloned().unwrap_or_else(|| first(number));
            if let Some(lost) = infer(entry, &changes, |id| self.log_named(id)) {
                let number = lost.head.number;
                self.changes.entry(number).or_insert_with(|| first(number)).note(&lost);
                self.wal_damage.inferred.insert(entry.lsn, lost);
            }
        }
        self.changes.entry(number).or_insert_with(|| first(number)).note(entry);
    }

    /// The number and the id of the log that uses the folder with this topic name and partition, unless a WAL entry has deleted it.
    pub(crate) fn log_named(&self, name: &TopicIdPartition) -> Option<(u64, TopicIdPartition)> {
        let listed = self.records().map(|record| (record.number, &record.id));
        let created =
            self.changes.iter().filter_map(|(number, one)| Some((*number, one.created.as_ref()?)));
        let found = listed.chain(created).find(|(number, id)| {
            (id.partition, &id.topic) == (name.partition, &name.topic)
                && !self.changes.get(number).is_some_and(|one| one.is_deleted)
        });
        found.map(|(number, id)| (number, id.clone()))
    }

    /// Lets the metadata log begin at `offset`, the end of a snapshot.
    pub fn start_metadata_at(&mut self, offset: i64) {
        let Some(record) = self.records().find(|record| record.id.topic_id == Uuid::ONE) else {
            return;
        };
        let number = record.number;
        let first = SegmentChanges::after(Some(record));
        let changes = self.changes.entry(number).or_insert(first);
        changes.start = changes.start.max(offset);
        self.metadata_start = Some((number, offset));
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

    /// The names of the folders that must be listed before [`Survey::drop_ended`] is called.
    pub fn folders_of_ended(&self) -> Vec<String> {
        let ended = self.aside.iter().filter(|note| note.ended.is_some());
        ended.map(|note| format!("{}-{}", note.log.topic, note.log.partition)).collect()
    }

    /// The folders that must be listed for the comparison with the checkpoint. Logs without a folder and without a gap are skipped.
    /// After a crash all folders are listed, because each may have records that the write-ahead log lacks.
    pub fn folders_to_compare(&self) -> BTreeSet<String> {
        let is_crashed = self.checkpoint.is_some() && !self.has_stopped_in_order();
        let all = self.names.iter().filter(|name| is_crashed && !name.is_link);
        let with_gaps = self.manifest.losses.iter().map(|loss| &loss.id).collect_set();
        let is_deleted = |number| self.changes.get(&number).is_some_and(|one| one.is_deleted);
        let records = self.records().filter(|record| !is_deleted(record.number));
        let records = records.filter(|record| record.has_folder || with_gaps.contains(&record.id));
        records
            .map(|record| record.id.to_string())
            .chain(all.map(|name| name.text.clone()))
            .collect_set()
    }

    fn has_stopped_in_order(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|Checkpoint { header, .. }| {
            header.clean && self.epoch.is_none_or(|epoch| epoch.epoch <= header.epoch)
        })
    }

    /// If the newest WAL file of the last epoch is missing, returns the marker file that names it.
    pub fn lost_file(&self) -> Option<&NewestFileNote> {
        let epoch = self.epoch?.epoch;
        let notes = self.notes.iter().filter(|note| note.epoch == epoch);
        let newest = notes.max_by_key(|note| note.start_lsn)?;
        // The file is not lost if a later WAL file exists: the node may have continued in the later file, and recycled this one.
        self.files.iter().all(|file| file.start_lsn < newest.start_lsn).then_some(newest)
    }

    /// Numbers of the logs that a WAL entry truncates below their checkpointed end offset. Their files may already be shorter or
    /// gone, so the replay cannot append to them before it reaches that entry.
    pub fn cut_logs(&self) -> BTreeSet<u64> {
        let records = self.records();
        let cut_from = |number| self.changes.get(&number).and_then(|changes| changes.cut_from);
        let cut = records.filter(|one| cut_from(one.number).is_some_and(|at| at < one.log_end));
        cut.map(|record| record.number).collect_set()
    }

    /// The local log start offsets that WAL entries after the checkpoint set, by log number.
    pub fn local_log_starts(&self) -> BTreeMap<u64, i64> {
        let starts = self.changes.iter().map(|(number, changes)| (*number, changes.start));
        starts.filter(|(_, start)| *start > 0).collect_map()
    }

    /// Removes the logs that were moved to `-stray` folders from the checkpoint, and adds them to `ended`.
    ///
    /// The log number in a folder's note is not enough, because numbers are reused after a restore from backup or a migration from
    /// Kafka. So the partition must match too. A log that does not need its folder stays until a Delete entry, and is set aside
    /// again if necessary.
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
        let known: BTreeMap<_, _> =
            if used.is_some() { known.collect_map() } else { BTreeMap::new() };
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
                    // The checkpoint of a clean shutdown never lists a log that was set aside.
                    let may_lack_entry = !self.has_stopped_in_order();
                    // The metadata log never gets a Delete entry, because the operator gives it up while the node is stopped.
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
            // A crash may have lost the creation of a log that was set aside. No other log may get its number.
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
