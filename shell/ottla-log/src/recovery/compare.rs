//! Compares the logs of a checkpoint with their folders. It changes no file: it takes the segments that are missing out of
//! the records, and reads those that differ. The log end stays, so no offset is given twice.
//!
//! A log that fits costs one listing, one small read and a stat(2) for each segment. A log without a folder costs nothing.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_env::{Disk, File, OpenOptions};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader};

use crate::aside::{NOTE, read_note};
use crate::checkpoint::{PartitionRecord, SegmentRecord};
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::index::FileView;
use crate::kafka_dir::METADATA_FOLDER;
use crate::loss::{Loss, without};
use crate::owner::FolderOwner;
use crate::recovery::absent::{self, AbsentSegments, SegmentEnds};
use crate::recovery::findings::Findings;
use crate::recovery::survey::{SegmentChanges, Survey};
use crate::segment::HeaderWalk;
use crate::segment::names::{self, FileStage, SegmentFileKind};

mod marking;
mod relist;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ComparisonTerms {
    /// The last session did not stop in order.
    pub(crate) follows_crash: bool,
    /// A repair follows, so a missing segment of a replicated log needs no gap.
    pub(crate) may_mark: bool,
}

/// Compares all logs. `known` are the losses of earlier starts.
///
/// # Errors
/// Those of the disk. Also if the metadata log lacks records: a voter must not forget them.
pub(crate) fn compare<D: Disk>(
    disk: &D,
    root: &Path,
    directory: Uuid,
    survey: &mut Survey,
    known: &[Loss],
    ComparisonTerms { follows_crash, may_mark }: ComparisonTerms,
) -> Result<Findings, OpenError> {
    // The directory has forgotten that log, so a start would take its segments for leftovers.
    if read_note(disk, &root.join(METADATA_FOLDER))?.is_some() {
        let what = "this metadata was given up, and cannot come back; run `ottla storage accept --metadata` again";
        return Err(OpenError::Foreign { path: root.join(METADATA_FOLDER), what: what.to_owned() });
    }
    let mut findings = Findings::default();
    let mut by_id: BTreeMap<_, Vec<&Loss>> = BTreeMap::new();
    for loss in known {
        by_id.entry(&loss.id).or_default().push(loss);
    }
    let mut absent =
        if known.is_empty() { AbsentSegments::new() } else { absent::read(disk, root)? };
    let unchanged = SegmentChanges::default();
    for record in survey.checkpoint.iter_mut().flat_map(|found| &mut found.partitions) {
        let changes = survey.changes.get(&record.number);
        // The folder of a deleted log may belong to a newer one.
        if changes.is_some_and(|changes| changes.is_deleted) {
            continue;
        }
        let losses = by_id.remove(&record.id).unwrap_or_default();
        let gaps = findings.take_known(&losses, changes.unwrap_or(&unchanged));
        if !record.has_folder && gaps.is_empty() {
            continue;
        }
        let key = (record.id.topic_id, record.id.partition);
        let mut ends = absent.remove(&key).unwrap_or_default();
        ends.retain(|(base, _), end| gaps.iter().any(|gap| gap.start < *end && *base < gap.end));
        let mut log = ComparedLog {
            disk,
            folder: root.join(record.id.to_string()),
            changes: changes.unwrap_or(&unchanged),
            has_entries: changes.is_some(),
            follows_crash,
            may_mark,
            files: Vec::new(),
            is_nameless: false,
            is_longer: Cell::new(false),
            read_in_part: RefCell::default(),
            gaps,
            absent: ends.clone(),
            uncleaned: Vec::new(),
        };
        log.compare(record, directory, &mut findings)?;
        let sealed = record.segments.iter().rev().skip(1);
        let fileless = sealed.filter(|one| one.size == 0 && log.path_of(one).is_none());
        findings.fileless.extend(fileless.map(|one| (record.number, one.base_offset)));
        findings.nameless.extend(log.is_nameless.then_some(record.number));
        findings.has_new_absent |= log.absent != ends;
        findings.absent.extend((!log.absent.is_empty()).then(|| (key, log.absent.clone())));
        if let Some(gap) = log.gaps.first().filter(|_| record.id.topic_id == Uuid::ONE) {
            return Err(metadata_lost(log.folder, gap));
        }
        if log.may_have_surplus(record) {
            findings.with_surplus.insert(record.number, log.broken_files());
        }
        if !log.gaps.is_empty() {
            findings.gaps.insert(record.number, log.gaps);
        }
    }
    Ok(findings)
}

pub(super) fn metadata_lost(path: PathBuf, gap: &Range<i64>) -> OpenError {
    let path = path.parent().unwrap_or(&path).to_path_buf();
    OpenError::MetadataMissing { path, offsets: gap.clone() }
}

struct ComparedLog<'a, D> {
    disk: &'a D,
    folder: PathBuf,
    changes: &'a SegmentChanges,
    /// The write-ahead log has entries of the log behind the checkpoint.
    has_entries: bool,
    follows_crash: bool,
    may_mark: bool,
    /// The files of segments, sorted by base offset. None if the folder is not the log's.
    files: Vec<(i64, SegmentFileKind, FileStage)>,
    is_nameless: bool,
    /// A file is longer than its segment.
    is_longer: Cell<bool>,
    /// The offsets that were read from each file that goes on behind them.
    read_in_part: RefCell<Vec<Range<i64>>>,
    gaps: Vec<Range<i64>>,
    absent: SegmentEnds,
    /// The base offsets of cleaned segments whose file is from before the cleaning, though it has the listed size.
    uncleaned: Vec<i64>,
}

impl<D: Disk> ComparedLog<'_, D> {
    fn compare(
        &mut self,
        record: &mut PartitionRecord,
        directory: Uuid,
        findings: &mut Findings,
    ) -> Result<(), DiskError> {
        let has_folder = self.list(record, directory)?;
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
                kinds.iter().all(|kind| self.has(one.base_offset, *kind, FileStage::Live))
            };
            findings.unindexed.extend(
                sealed.filter(|one| !is_indexed(one)).map(|one| (record.number, one.base_offset)),
            );
            findings.marked.extend(marked.into_iter().map(|offsets| (record.number, offsets)));
            return Ok(());
        }
        let (listed, earlier) = (record.segments.clone(), self.gaps.clone());
        self.relist(record, has_folder)?;
        // An adoption lists the files that are back, but Kafka's small files do not have their transactions.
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
                has_returned && may_be_adopted(record) && !findings.earlier.iter().any(is_known)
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
            (record.has_folder, record.index_saved, findings.differs) = (has_folder, false, true);
        }
        Ok(())
    }

    /// Whether an aborted transaction ends in a gap that has no markers. An earlier release has found that gap.
    fn lacks_markers(&self, record: &PartitionRecord) -> Result<bool, DiskError> {
        let has_abort =
            |gap: &&Range<i64>| record.aborted.iter().any(|one| gap.contains(&one.last_offset));
        for gap in self.gaps.iter().filter(has_abort) {
            let at = record.segments.partition_point(|one| one.base_offset < gap.start);
            let Some([before, next]) = record.segments[at.saturating_sub(1)..].first_chunk() else {
                continue;
            };
            // A copy has the markers in the segment before the gap.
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
    fn may_have_surplus(&self, record: &PartitionRecord) -> bool {
        let filled = record.segments.iter().rfind(|one| one.size > 0);
        let last_file = self.files.iter().rfind(|file| file.1 == SegmentFileKind::Log);
        let has_later = last_file.map(|file| file.0) > filled.map(|one| one.base_offset);
        let is_listed =
            |base| record.segments.binary_search_by_key(&base, |one| one.base_offset).is_ok();
        let has_more =
            self.files.iter().any(|file| file.1 == SegmentFileKind::Log && !is_listed(file.0));
        has_later || has_more || self.is_longer.get() || !self.gaps.is_empty()
    }

    /// The base offsets of the files that go on into a gap.
    fn broken_files(&self) -> Vec<i64> {
        let in_gap = |read: &Range<i64>| self.gaps.iter().any(|gap| gap.start == read.end);
        self.read_in_part.take().into_iter().filter(in_gap).map(|read| read.start).collect()
    }

    /// Lists the folder. Returns whether it exists and is the log's.
    fn list(&mut self, record: &PartitionRecord, directory: Uuid) -> Result<bool, DiskError> {
        let entries = match self.disk.read_dir(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            entries => entries.map_err(DiskError::at("list", &self.folder))?,
        };
        let own = FolderOwner::of(record.id.topic_id, directory, record.number);
        let is_empty = !self.has_entries && record.segments.iter().all(|one| one.size == 0);
        let found = FolderOwner::read(self.disk, &self.folder)?;
        self.is_nameless = own.topic_id != Uuid::ONE && found.is_some_and(|one| one.log.is_none());
        let is_own = match found {
            _ if own.topic_id == Uuid::ONE => true,
            Some(found) if found == own => true,
            // A set-aside log has replaced the folder of an empty log, and is to be taken in.
            _ if is_empty && entries.iter().any(|entry| entry.name == NOTE) => false,
            // A log that has lost its folder trusts only its own name.
            found => record.has_folder && found.is_none_or(|found| found.admits(own)),
        };
        if is_own {
            self.files = entries.iter().filter_map(|entry| names::parse(&entry.name)).collect();
        }
        Ok(is_own)
    }

    fn has(&self, base_offset: i64, kind: SegmentFileKind, stage: FileStage) -> bool {
        let from = self.files.partition_point(|file| file.0 < base_offset);
        self.files[from..]
            .iter()
            .take_while(|file| file.0 == base_offset)
            .any(|file| (file.1, file.2) == (kind, stage))
    }

    /// The cleaner joins segments, and the result may have the size of the first one. The others then seem to be left over.
    fn find_uncleaned(&self, record: &PartitionRecord) -> Result<Vec<i64>, DiskError> {
        let mut found = Vec::new();
        for (at, segment) in record.segments.iter().enumerate() {
            let (base_offset, end) = (segment.base_offset, end_of(record, at));
            let later = &self.files[self.files.partition_point(|file| file.0 <= base_offset)..];
            let mut within = later.iter().take_while(|file| file.0 < end);
            let is_newest = |one: &BatchHeader| one.last_offset() >= segment.max_timestamp_offset;
            if within.any(|file| (file.1, file.2) == (SegmentFileKind::Log, FileStage::Live))
                && self.changes.cut_from.is_none_or(|cut| cut >= end)
                && let Some(path) = self.path_of(segment).filter(|_| segment.size > 0)
                && self.disk.metadata(&path).map_err(DiskError::at("look at", &path))?.len
                    == segment.size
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

    /// Whether a segment's file is as the checkpoint says, or a later entry explains the difference.
    fn fits(&self, record: &PartitionRecord, at: usize) -> Result<bool, DiskError> {
        let (segment, end) = (&record.segments[at], end_of(record, at));
        let (cut, is_last) =
            (self.changes.cut_from.unwrap_or(i64::MAX), at + 1 == record.segments.len());
        // A segment that the cleaner has emptied has records again in an older folder.
        let is_cleaned = !is_last && segment.base_offset < record.cleaned_end;
        if segment.size == 0 && !is_cleaned || cut <= segment.base_offset {
            return Ok(true);
        }
        let Some(path) = self.path_of(segment) else { return Ok(segment.size == 0) };
        if cut < end {
            return Ok(true);
        }
        let length = self.disk.metadata(&path).map_err(DiskError::at("look at", &path))?.len;
        self.is_longer.set(self.is_longer.get() || length > segment.size);
        // After an orderly stop, a longer file is the operator's.
        let may_go_on = is_last && length > segment.size && self.follows_crash;
        Ok(length == segment.size && !self.is_uncleaned(segment.base_offset)
            || may_go_on && !self.has_other_batches(record, &path, segment.size)?)
    }

    /// Whether a file that goes on behind `size` is from before a truncation: it has a batch of an earlier leader there, or
    /// one across that position. A torn write leaves neither.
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
        let walked = self.disk.open(path, &OpenOptions::read_only()).and_then(|file| {
            let source = FileView { file: &file, size: file.len()? };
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
            // Readers report the damage.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(false),
            walked => walked.map_err(DiskError::at("read", path)),
        }
    }

    /// `None` if the segment's file is missing.
    fn path_of(&self, segment: &SegmentRecord) -> Option<PathBuf> {
        let (base_offset, kind) = (segment.base_offset, SegmentFileKind::Log);
        let is_swap = segment.is_swap && self.has(base_offset, kind, FileStage::Swap);
        let stage = if is_swap { FileStage::Swap } else { FileStage::Live };
        self.has(base_offset, kind, stage)
            .then(|| self.folder.join(names::staged(base_offset, kind, stage)))
    }

    /// The first batch of a segment for which `is_wanted` returns true.
    fn find_batch(
        &self,
        segment: &SegmentRecord,
        is_wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<Option<BatchHeader>, DiskError> {
        let Some(path) = self.path_of(segment) else { return Ok(None) };
        let walked = self.disk.open(&path, &OpenOptions::read_only()).and_then(|file| {
            let source = FileView { file: &file, size: segment.size.min(file.len()?) };
            let mut walk = HeaderWalk::new(&source, 0);
            while let Some((_, header)) = walk.next_batch()? {
                if is_wanted(&header) {
                    return Ok(Some(header));
                }
            }
            Ok(None)
        });
        match walked {
            // Readers report the damage.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            walked => walked.map_err(DiskError::at("read", &path)),
        }
    }
}

/// A file that is back may be from before the last cleaning, so the cleaner must see its keys again. A log with 0 would count
/// as never cleaned, and the record at that offset replaces no other.
fn clean_again_from(record: &mut PartitionRecord, offset: i64) {
    record.cleaned_end = record.cleaned_end.min(offset.max(1));
}

/// Whether the log has had no entry, as after an adoption.
fn may_be_adopted(record: &PartitionRecord) -> bool {
    record.applied_lsn == 0
}

fn end_of(record: &PartitionRecord, at: usize) -> i64 {
    record.segments.get(at + 1).map_or(record.log_end, |next| next.base_offset)
}
