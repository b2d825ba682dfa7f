//! Compares each log in the checkpoint with the files in its folder.
//!
//! This changes no file. It removes missing segments from the checkpoint's in-memory records, and reads the segments that differ.
//! The log end offset never changes, so that no offset is assigned twice.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. A *gap* is a range of a log's offsets whose segment
//! files are missing. A *gap filler* is a small segment that recovery writes at the end of a gap, with replacements for the
//! transaction markers that were lost in it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_protocol::Uuid;
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader};

use ottla_format::checkpoint::{PartitionRecord, SegmentRecord};
use ottla_format::error::DiskError;
use ottla_format::index::ReadAt;
use ottla_format::kafka_dir::METADATA_FOLDER;
use ottla_format::segment::HeaderWalk;
use ottla_format::segment::names::{self, FileStage, SegmentFileKind};

use crate::changes::SegmentChanges;
use crate::failure::{PlanFailure, refusal};
use crate::findings::Findings;
use crate::listing::{FolderListing, FolderReader, ListedFile};
use crate::loss::{Loss, without};
use crate::manifest::SegmentEnds;
use crate::owner::FolderOwner;
use crate::survey::Survey;

mod marking;
mod relist;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ComparisonOptions {
    /// The node did not shut down cleanly.
    pub(crate) follows_crash: bool,
    /// Damaged ranges will be fetched from other replicas, so a missing segment of a replicated log can be marked as damaged
    /// instead of becoming a gap.
    pub(crate) may_mark: bool,
}

/// Compares all logs.
///
/// # Errors
/// On a disk error, and if the metadata log lacks records, because a voter must not forget them.
pub(crate) fn compare(
    reader: &dyn FolderReader,
    root: &Path,
    directory: Uuid,
    survey: &mut Survey,
    ComparisonOptions { follows_crash, may_mark }: ComparisonOptions,
) -> Result<Findings, PlanFailure> {
    // The operator gave up the metadata log and then put its folder back. The checkpoint no longer lists that log, so startup would
    // delete its segments as leftovers.
    if survey.is_metadata_given_up {
        let what = "this metadata was given up, and cannot come back; run `ottla storage accept --metadata` again";
        return Err(refusal(&root.join(METADATA_FOLDER), what));
    }
    let mut findings = Findings::default();
    let mut by_id: BTreeMap<_, Vec<&Loss>> = BTreeMap::new();
    for loss in &survey.manifest.losses {
        by_id.entry(&loss.id).or_default().push(loss);
    }
    let unchanged = SegmentChanges::default();
    for record in survey.checkpoint.iter_mut().flat_map(|found| &mut found.partitions) {
        let changes = survey.changes.get(&record.number);
        // The folder of a deleted log may by now belong to a newer log with the same name.
        if changes.is_some_and(|changes| changes.is_deleted) {
            continue;
        }
        let losses = by_id.remove(&record.id).unwrap_or_default();
        let gaps = findings.take_known(&losses, changes.unwrap_or(&unchanged));
        if !record.has_folder && gaps.is_empty() {
            continue;
        }
        let key = (record.id.topic_id, record.id.partition);
        let mut ends = survey.manifest.absent.get(&key).cloned().unwrap_or_default();
        ends.retain(|(base, _), end| gaps.iter().any(|gap| gap.start < *end && *base < gap.end));
        let name = record.id.to_string();
        let listing = survey.folders.get(&name);
        let own = listing.filter(|one| is_own(one, record, directory, changes.is_some()));
        let mut log = ComparedLog {
            reader,
            folder: root.join(name),
            changes: changes.unwrap_or(&unchanged),
            follows_crash,
            may_mark,
            files: own.map_or(&[], |own| &own.files),
            is_longer: Cell::new(false),
            read_in_part: RefCell::default(),
            gaps,
            absent: ends.clone(),
            uncleaned: Vec::new(),
        };
        log.compare(record, own.is_some(), &mut findings)?;
        let is_nameless = listing.and_then(|one| one.owner).is_some_and(|one| one.log.is_none());
        findings
            .nameless
            .extend((is_nameless && record.id.topic_id != Uuid::ONE).then_some(record.number));
        findings.has_new_absent |= log.absent != ends;
        findings.absent.extend((!log.absent.is_empty()).then(|| (key, log.absent.clone())));
        if record.id.topic_id == Uuid::ONE
            && let Some(gap) = log.gaps.first()
        {
            return Err(PlanFailure::MetadataMissing {
                path: root.to_path_buf(),
                offsets: gap.clone(),
            });
        }
        log.add_to(&mut findings, record);
    }
    Ok(findings)
}

/// Whether the folder with the log's name really belongs to this log. `has_entries` says that the write-ahead log has entries for
/// the log after the checkpoint.
fn is_own(
    folder: &FolderListing,
    record: &PartitionRecord,
    directory: Uuid,
    has_entries: bool,
) -> bool {
    let own = FolderOwner::of(record.id.topic_id, directory, record.number);
    let is_empty = !has_entries && record.segments.iter().all(|one| one.size == 0);
    match folder.owner {
        _ if own.topic_id == Uuid::ONE => true,
        Some(found) if found == own => true,
        // The operator has replaced the folder of an empty log with a `-stray` folder, which must be imported.
        _ if is_empty && folder.has_note => false,
        // The folder's `partition.metadata` does not name exactly this log. Accept the folder only if that file does not contradict
        // the log, and the checkpoint says that the log has a folder.
        found => record.has_folder && found.is_none_or(|found| found.admits(own)),
    }
}

struct ComparedLog<'a> {
    reader: &'a dyn FolderReader,
    folder: PathBuf,
    changes: &'a SegmentChanges,
    follows_crash: bool,
    may_mark: bool,
    /// The segment files, sorted by base offset. Empty if the folder belongs to another log.
    files: &'a [ListedFile],
    /// Some file is longer than the checkpoint says.
    is_longer: Cell<bool>,
    /// For each file that has more bytes after its last valid batch, the offsets that were read from it.
    read_in_part: RefCell<Vec<Range<i64>>>,
    gaps: Vec<Range<i64>>,
    absent: SegmentEnds,
    /// The base offsets of compacted segments whose file dates from before the compaction, although it has the expected size.
    uncleaned: Vec<i64>,
}

impl ComparedLog<'_> {
    fn compare(
        &mut self,
        record: &mut PartitionRecord,
        has_folder: bool,
        findings: &mut Findings,
    ) -> Result<(), DiskError> {
        self.uncleaned = self.find_uncleaned(record)?;
        if has_folder
            && self.gaps.is_empty()
            && let Some(marked) = self.find_marked(record)?
        {
            let is_marked =
                |base: i64| marked.binary_search_by_key(&base, |offsets| offsets.start).is_ok();
            let sealed = record.segments.iter().rev().skip(1);
            let sealed =
                sealed.filter(|one| one.size > 0 && !one.is_swap && !is_marked(one.base_offset));
            let kinds = [SegmentFileKind::Index, SegmentFileKind::TimeIndex];
            let is_indexed = |one: &&SegmentRecord| {
                kinds
                    .iter()
                    .all(|kind| self.file(one.base_offset, *kind, FileStage::Live).is_some())
            };
            findings.unindexed.extend(
                sealed.filter(|one| !is_indexed(one)).map(|one| (record.number, one.base_offset)),
            );
            findings.marked.extend(marked.into_iter().map(|offsets| (record.number, offsets)));
            return Ok(());
        }
        let listed = record.segments.clone();
        let earlier = self.gaps.clone();
        self.relist(record, has_folder)?;
        // Files that were missing may have been restored. In that case the log counts as changed even if its segment list is the
        // same: a migration from Kafka already lists those files, but Kafka's snapshot and index files lack their transactions.
        let returned = without(&earlier, &self.gaps).first().map(|offsets| offsets.start);
        returned.into_iter().for_each(|offset| clean_again_from(record, offset));
        let has_returned = returned.is_some();
        if has_returned
            || record.segments != listed
            || record.has_folder != has_folder
            || self.lacks_markers(record)?
        {
            let is_unseen = |gap: &Range<i64>| {
                let is_known = |loss: &Loss| loss.id == record.id && loss.offsets == *gap;
                has_returned && may_be_migrated(record) && !findings.earlier.iter().any(is_known)
            };
            let unseen = self.gaps.iter().filter(|gap| is_unseen(gap)).cloned().collect();
            findings.changed.insert(record.number, unseen);
            let place = |one: &SegmentRecord| {
                listed.binary_search_by_key(&one.base_offset, |old| old.base_offset)
            };
            let new = record
                .segments
                .iter()
                .filter(|one| !place(one).is_ok_and(|at| listed[at] == **one));
            findings.unindexed.extend(new.map(|one| (record.number, one.base_offset)));
            record.has_folder = has_folder;
            record.index_saved = false;
            findings.differs = true;
        }
        Ok(())
    }

    /// Adds the repairs that this log still needs to `findings`.
    fn add_to(self, findings: &mut Findings, record: &PartitionRecord) {
        let sealed = record.segments.iter().rev().skip(1);
        let fileless = sealed.filter(|one| one.size == 0 && self.file_of(one).is_none());
        findings.fileless.extend(fileless.map(|one| (record.number, one.base_offset)));
        if self.may_have_extra_records(record) {
            findings.with_extra_records.insert(record.number, self.broken_files());
        }
        if !self.gaps.is_empty() {
            findings.gaps.insert(record.number, self.gaps);
        }
    }

    /// Whether an aborted transaction ends in a gap that has no replacement markers. Earlier releases recorded gaps without them.
    fn lacks_markers(&self, record: &PartitionRecord) -> Result<bool, DiskError> {
        let has_abort =
            |gap: &&Range<i64>| record.aborted.iter().any(|one| gap.contains(&one.last_offset));
        for gap in self.gaps.iter().filter(has_abort) {
            let at = record.segments.partition_point(|one| one.base_offset < gap.start);
            let Some([before, next]) = record.segments[at.saturating_sub(1)..].first_chunk() else {
                continue;
            };
            // If the log was moved here from another directory, the replacement markers are in the segment before the gap.
            if at > 0
                && (next.base_offset == gap.end || next.size == BATCH_HEADER_SIZE as u64)
                && self.find_batch(before, |header| header.base_offset >= gap.start)?.is_none()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a file may have records that the log does not list.
    fn may_have_extra_records(&self, record: &PartitionRecord) -> bool {
        let filled = record.segments.iter().rfind(|one| one.size > 0);
        let last_file = self.files.iter().rfind(|file| file.kind == SegmentFileKind::Log);
        let has_later = last_file.map(|file| file.base_offset) > filled.map(|one| one.base_offset);
        let is_listed =
            |base| record.segments.binary_search_by_key(&base, |one| one.base_offset).is_ok();
        let has_more = self
            .files
            .iter()
            .any(|file| file.kind == SegmentFileKind::Log && !is_listed(file.base_offset));
        has_later || has_more || self.is_longer.get() || !self.gaps.is_empty()
    }

    /// The base offsets of the files whose valid batches end where a gap begins, but which have more bytes.
    fn broken_files(&self) -> Vec<i64> {
        let in_gap = |read: &Range<i64>| self.gaps.iter().any(|gap| gap.start == read.end);
        self.read_in_part.take().into_iter().filter(in_gap).map(|read| read.start).collect()
    }

    /// Finds segment files that date from before a compaction. The cleaner merges segments, and the result may have the same size
    /// as the first old one. By size alone, that old file would pass as the result, and the other old files would be removed as
    /// leftovers.
    fn find_uncleaned(&self, record: &PartitionRecord) -> Result<Vec<i64>, DiskError> {
        let mut found = Vec::new();
        for (at, segment) in record.segments.iter().enumerate() {
            let base_offset = segment.base_offset;
            let end = end_of(record, at);
            let later =
                &self.files[self.files.partition_point(|file| file.base_offset <= base_offset)..];
            let mut within = later.iter().take_while(|file| file.base_offset < end);
            let is_newest = |one: &BatchHeader| one.last_offset() >= segment.max_timestamp_offset;
            if within.any(|file| (file.kind, file.stage) == (SegmentFileKind::Log, FileStage::Live))
                && self.changes.cut_from.is_none_or(|cut| cut >= end)
                && self
                    .file_of(segment)
                    .is_some_and(|file| file.len > 0 && file.len == segment.size)
                && self.find_batch(segment, is_newest)?.is_none()
            {
                found.push(base_offset);
            }
        }
        Ok(found)
    }

    fn is_uncleaned(&self, base_offset: i64) -> bool {
        self.uncleaned.binary_search(&base_offset).is_ok()
    }

    /// Whether a segment's file matches the checkpoint, or a WAL entry after the checkpoint explains the difference.
    fn fits(&self, record: &PartitionRecord, at: usize) -> Result<bool, DiskError> {
        let segment = &record.segments[at];
        let end = end_of(record, at);
        let cut = self.changes.cut_from.unwrap_or(i64::MAX);
        let is_last = at + 1 == record.segments.len();
        // A segment that the cleaner has emptied must be checked too: in a folder restored from a backup, it has records again.
        let is_cleaned = !is_last && segment.base_offset < record.cleaned_end;
        if segment.size == 0 && !is_cleaned || cut <= segment.base_offset {
            return Ok(true);
        }
        let Some(file) = self.file_of(segment) else { return Ok(segment.size == 0) };
        if cut < end {
            return Ok(true);
        }
        let length = file.len;
        self.is_longer.set(self.is_longer.get() || length > segment.size);
        // Only a crash explains a file that is longer than listed. After a clean shutdown, the operator must have put it there.
        let may_go_on = is_last && length > segment.size && self.follows_crash;
        Ok(length == segment.size && !self.is_uncleaned(segment.base_offset)
            || may_go_on && !self.has_other_batches(record, &self.path_of(file), segment.size)?)
    }

    /// Whether a file that is longer than `size` dates from before a truncation. It then has a batch of an earlier leader epoch at
    /// that position, or a batch that spans the position. A torn write leaves neither.
    fn has_other_batches(
        &self,
        record: &PartitionRecord,
        path: &Path,
        size: u64,
    ) -> Result<bool, DiskError> {
        let epoch = record
            .epochs
            .iter()
            .rfind(|one| one.start_offset < record.log_end)
            .map_or(0, |last| last.epoch);
        let walked = self.reader.open(path).and_then(|source| {
            match HeaderWalk::new(&source, size).next_batch() {
                Ok(Some((_, next))) if next.base_offset == record.log_end => {
                    return Ok(
                        next.records_count > 0 && (0..epoch).contains(&next.partition_leader_epoch)
                    );
                }
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                _ => {}
            }
            let mut walk = HeaderWalk::new(&source, 0);
            while let Some((at, header)) = walk.next_batch()?.filter(|(at, _)| *at < size) {
                if at + header.size_in_bytes() as u64 > size {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        match walked {
            // Corruption does not stop the startup. It is reported when the segment is read.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(false),
            walked => walked.map_err(DiskError::at("read", path)),
        }
    }

    fn file(
        &self,
        base_offset: i64,
        kind: SegmentFileKind,
        stage: FileStage,
    ) -> Option<&ListedFile> {
        let from = self.files.partition_point(|file| file.base_offset < base_offset);
        let mut own = self.files[from..].iter().take_while(|file| file.base_offset == base_offset);
        own.find(|file| (file.kind, file.stage) == (kind, stage))
    }

    /// `None` if the segment's file is missing.
    fn file_of(&self, segment: &SegmentRecord) -> Option<&ListedFile> {
        let in_stage = |stage| self.file(segment.base_offset, SegmentFileKind::Log, stage);
        let swap = if segment.is_swap { in_stage(FileStage::Swap) } else { None };
        swap.or_else(|| in_stage(FileStage::Live))
    }

    fn path_of(&self, file: &ListedFile) -> PathBuf {
        self.folder.join(names::staged(file.base_offset, file.kind, file.stage))
    }

    /// The first batch of a segment for which `is_wanted` returns true.
    fn find_batch(
        &self,
        segment: &SegmentRecord,
        is_wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<BatchHeader>, DiskError> {
        let Some(path) = self.file_of(segment).map(|file| self.path_of(file)) else {
            return Ok(None);
        };
        let walked = self.reader.open(&path).and_then(|file| {
            let size = segment.size.min(file.size());
            let source = file.sized(size);
            let mut walk = HeaderWalk::new(&source, 0);
            while let Some((_, header)) = walk.next_batch()? {
                if is_wanted(&header) {
                    return Ok(Some(header));
                }
            }
            Ok(None)
        });
        match walked {
            // Corruption does not stop the startup. It is reported when the segment is read.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            walked => walked.map_err(DiskError::at("read", &path)),
        }
    }
}

/// Makes the cleaner start again at `offset`, because a restored file may date from before the last compaction. The minimum is 1,
/// since 0 means "never cleaned". That loses nothing: the record at offset 0 cannot replace an earlier one.
fn clean_again_from(record: &mut PartitionRecord, offset: i64) {
    record.cleaned_end = record.cleaned_end.min(offset.max(1));
}

/// Whether the log has never had a WAL entry, as is the case right after a migration from Apache Kafka.
fn may_be_migrated(record: &PartitionRecord) -> bool {
    record.applied_lsn == 0
}

fn end_of(record: &PartitionRecord, at: usize) -> i64 {
    record.segments.get(at + 1).map_or(record.log_end, |next| next.base_offset)
}
