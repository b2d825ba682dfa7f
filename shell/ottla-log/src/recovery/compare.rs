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
use crate::epochs::{self, EpochCache};
use crate::error::{Corruption, DiskError};
use crate::fault::OpenError;
use crate::index::FileView;
use crate::kafka_dir::METADATA_FOLDER;
use crate::loss::{Loss, LossStage, merged, without};
use crate::owner::FolderOwner;
use crate::partition::stands_in;
use crate::producers::{Producers, end_marker};
use crate::recovery::absent::{self, AbsentSegments, SegmentEnds};
use crate::recovery::findings::Findings;
use crate::recovery::survey::{SegmentChanges, Survey};
use crate::segment::names::{self, FileStage, SegmentFileKind};
use crate::segment::{HeaderWalk, scan};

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
    follows_crash: bool,
) -> Result<Findings, OpenError> {
    // The directory has forgotten that log, so a start would take its segments for leftovers.
    if read_note(disk, &root.join(METADATA_FOLDER))?.is_some() {
        let what = "this metadata was given up, and cannot come back; run `ottla storage accept --metadata` again";
        return Err(OpenError::Foreign { path: root.join(METADATA_FOLDER), what: what.to_owned() });
    }
    let cuts = survey.changes.iter().filter_map(|(number, one)| Some((*number, one.cut_from?)));
    let mut findings = Findings { cuts: cuts.collect(), ..Findings::default() };
    let mut by_id: BTreeMap<_, Vec<&Loss>> = BTreeMap::new();
    for loss in known.iter().filter(|loss| loss.stage != LossStage::Unshared) {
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
            files: Vec::new(),
            is_nameless: false,
            is_longer: Cell::new(false),
            read_in_part: RefCell::default(),
            gaps,
            absent: ends.clone(),
        };
        log.compare(record, directory, &mut findings)?;
        findings.nameless.extend(log.is_nameless.then_some(record.number));
        findings.has_new_absent |= log.absent != ends;
        findings.absent.extend((!log.absent.is_empty()).then(|| (key, log.absent.clone())));
        if let Some(gap) = log.gaps.first().filter(|_| record.id.topic_id == Uuid::ONE) {
            return Err(metadata_lost(log.folder, gap));
        }
        if log.may_have_surplus(record) {
            let in_gap = |read: &Range<i64>| log.gaps.iter().any(|gap| gap.start == read.end);
            let broken = log.read_in_part.take().into_iter().filter(in_gap).map(|read| read.start);
            findings.with_surplus.insert(record.number, broken.collect());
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
    /// The files of segments, sorted by base offset. None if the folder is not the log's.
    files: Vec<(i64, SegmentFileKind, FileStage)>,
    is_nameless: bool,
    /// A file is longer than its segment.
    is_longer: Cell<bool>,
    /// The offsets that were read from each file that goes on behind them.
    read_in_part: RefCell<Vec<Range<i64>>>,
    gaps: Vec<Range<i64>>,
    absent: SegmentEnds,
}

impl<D: Disk> ComparedLog<'_, D> {
    fn compare(
        &mut self,
        record: &mut PartitionRecord,
        directory: Uuid,
        findings: &mut Findings,
    ) -> Result<(), DiskError> {
        let has_folder = self.list(record, directory)?;
        if has_folder && self.gaps.is_empty() && self.all_fit(record)? {
            let sealed =
                record.segments.iter().rev().skip(1).filter(|one| one.size > 0 && !one.is_swap);
            let kinds = [SegmentFileKind::Index, SegmentFileKind::TimeIndex];
            let is_indexed = |one: &&SegmentRecord| {
                kinds.iter().all(|kind| self.has(one.base_offset, *kind, FileStage::Live))
            };
            findings.unindexed.extend(
                sealed.filter(|one| !is_indexed(one)).map(|one| (record.number, one.base_offset)),
            );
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

    fn all_fit(&self, record: &PartitionRecord) -> Result<bool, DiskError> {
        for at in 0..record.segments.len() {
            if !self.fits(record, at)? {
                return Ok(false);
            }
        }
        Ok(true)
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
        Ok(length == segment.size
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

    /// Lists the segments that are there, and notes the offsets that none of them has.
    fn relist(&mut self, record: &mut PartitionRecord, has_folder: bool) -> Result<(), DiskError> {
        let (mut segments, mut present) = (Vec::new(), Vec::new());
        let cut = self.changes.cut_from.unwrap_or(i64::MAX);
        let start = record.log_start.max(self.changes.start);
        for (at, segment) in record.segments.iter().enumerate() {
            // A stand-in is read again, because the missing file may be back.
            let is_in_gap = self.gaps.iter().any(|gap| {
                let is_inside = gap.contains(&segment.base_offset) && end_of(record, at) <= gap.end;
                is_inside && segment.size > 0 && !segment.is_swap
                    || segment.size <= BATCH_HEADER_SIZE as u64
                        && gap.end - 1 == segment.base_offset
            });
            let is_useful = segment.size > 0 || at + 1 < record.segments.len();
            if has_folder && !is_in_gap && self.fits(record, at)? && !self.has_grown(record, at)? {
                segments.push(*segment);
                // A cleaned segment may go on behind a gap.
                let later = self.gaps.partition_point(|gap| gap.start <= segment.base_offset);
                let mut from = segment.base_offset;
                // A move begins a segment where the one before it ends, also in a gap.
                if let Some(gap) = self.gaps[..later].last().filter(|gap| gap.contains(&from)) {
                    let is_real = |header: &BatchHeader| {
                        header.base_offset >= gap.end
                            || header.records_count > 0 && !header.is_control()
                    };
                    let first = self.find_batch(segment, is_real)?.map(|first| first.base_offset);
                    from = first.unwrap_or(if segment.size > 0 { gap.end } else { from });
                }
                // A deletion has shortened this gap, so its file may begin earlier.
                if self.gaps.get(later).is_some_and(|gap| gap.start == start) {
                    from = start;
                }
                let offsets = is_useful.then_some(from..end_of(record, at));
                present.extend(without(offsets.as_slice(), &self.gaps[later..]));
            } else if !is_in_gap && segment.size > 0 {
                self.note_absent(segment, end_of(record, at).min(cut));
            }
        }
        let first = record.segments.first().map_or(record.log_end, |first| first.base_offset);
        let mut wanted = self.gaps.clone();
        wanted.push(start.max(first)..record.log_end.min(cut));
        let wanted = merged(wanted);
        self.read_others(record, &wanted, &mut segments, &mut present)?;
        // Files that are back may begin below the log start, which a loss had raised. Only a deletion leaves it within a
        // segment. After an adoption, the list has the files below it too.
        let below = record.segments.partition_point(|one| one.base_offset < record.log_start);
        let was_deleted = below.checked_sub(1).is_some_and(|at| {
            record.segments[at].size > 0 && record.log_start < end_of(record, at)
        });
        let front = wanted
            .iter()
            .filter(|_| !was_deleted)
            .find(|range| range.start < record.log_start && record.log_start <= range.end);
        if let (Some(front), Some(first)) = (front, segments.first()) {
            record.log_start = record.log_start.min(front.start.max(first.base_offset));
        }
        // A segment that was read may begin with deleted records.
        if let Some(mut cache) = EpochCache::from_entries(record.epochs.clone()) {
            cache.truncate_from_start(record.log_start);
            record.epochs = cache.entries().to_vec();
        }
        (record.segments, self.gaps) = (segments, without(&wanted, &merged(present)));
        Ok(())
    }

    /// The offsets of a gap before the next segment belong to other files.
    fn note_absent(&mut self, segment: &SegmentRecord, next: i64) {
        let gap = self.gaps.iter().find(|gap| gap.end > segment.base_offset);
        let end = gap.map_or(next, |gap| gap.start.min(next));
        if end > segment.base_offset {
            self.absent.insert((segment.base_offset, segment.size), end);
        }
    }

    /// Whether a segment has records of the gap behind it. Its whole file is back, and an adoption has listed that.
    fn has_grown(&self, record: &PartitionRecord, at: usize) -> Result<bool, DiskError> {
        let (segment, end) = (&record.segments[at], end_of(record, at));
        let is_behind = |gap: &&Range<i64>| segment.base_offset < gap.start && gap.start < end;
        let Some(gap) = self.gaps.iter().rfind(is_behind).filter(|_| may_be_adopted(record)) else {
            return Ok(false);
        };
        let is_back = |header: &BatchHeader| {
            let overlaps = header.base_offset < gap.end && gap.start <= header.last_offset();
            // A copy has the markers of a stand-in here, but at the end of the gap.
            let is_real = !header.is_control() || header.base_offset == gap.start;
            overlaps && is_real && header.records_count > 0
        };
        Ok(self.find_batch(segment, is_back)?.is_some())
    }

    /// Reads the files that lie between the `segments`, and adds those with wanted offsets.
    fn read_others(
        &self,
        record: &mut PartitionRecord,
        wanted: &[Range<i64>],
        segments: &mut Vec<SegmentRecord>,
        present: &mut Vec<Range<i64>>,
    ) -> Result<(), DiskError> {
        let logs = self.files.iter().filter(|file| file.1 == SegmentFileKind::Log);
        let (mut producers, mut last_read) = (Producers::new(), None);
        let log_end = record.log_end;
        for &(base_offset, _, stage) in logs.filter(|file| file.0 < log_end) {
            if stage != FileStage::Live && !self.is_returned_swap(base_offset, stage)? {
                continue;
            }
            let at = segments.partition_point(|one| one.base_offset < base_offset);
            let limit = segments.get(at).map_or(record.log_end, |next| next.base_offset);
            let is_wanted =
                wanted.iter().any(|range| base_offset < range.end && range.start < limit);
            if limit == base_offset
                || !is_wanted
                || present.iter().any(|range| range.contains(&base_offset))
            {
                continue;
            }
            let listed = record.segments.binary_search_by_key(&base_offset, |one| one.base_offset);
            let before = segments[..at].last();
            let before = before.filter(|one| listed.is_err() && Some(one.base_offset) != last_read);
            // The cleaner joins the segments on both sides of a gap.
            let reaches = |header: &BatchHeader| header.last_offset() >= base_offset;
            if before.map_or(Ok(None), |before| self.find_batch(before, reaches))?.is_some() {
                continue;
            }
            let (found, end) = self.read(base_offset..limit, stage, &mut producers, record)?;
            let is_same =
                |one: &&SegmentRecord| (one.base_offset, one.size) == (base_offset, found.size);
            if found.size > 0 {
                if !record.segments.iter().any(|one| is_same(&one)) && end > base_offset {
                    clean_again_from(record, base_offset);
                }
                let known = record.segments.iter().find(is_same).copied().unwrap_or(found);
                segments.insert(at, SegmentRecord { is_swap: stage == FileStage::Swap, ..known });
                // A stand-in may have the same name and size.
                let listed_end =
                    self.absent.get(&(base_offset, found.size)).filter(|_| end > base_offset);
                present.push(base_offset..listed_end.map_or(end, |was| end.max(limit.min(*was))));
                last_read = Some(base_offset);
            }
        }
        Ok(())
    }

    /// Whether a file is a cleaned segment that a checkpoint has listed and an earlier start has missed. It counts only once its
    /// first old segment is gone: a swap that has not begun must not come before an earlier one.
    fn is_returned_swap(&self, base_offset: i64, stage: FileStage) -> Result<bool, DiskError> {
        if stage != FileStage::Swap || self.has(base_offset, SegmentFileKind::Log, FileStage::Live)
        {
            return Ok(false);
        }
        let path = self.folder.join(names::staged(base_offset, SegmentFileKind::Log, stage));
        let size = self.disk.metadata(&path).map_err(DiskError::at("look at", &path))?.len;
        Ok(self.absent.contains_key(&(base_offset, size)))
    }

    /// Reads the valid batches of a segment within `offsets`. Returns it with the offset after its last record.
    fn read(
        &self,
        offsets: Range<i64>,
        stage: FileStage,
        producers: &mut Producers,
        PartitionRecord { aborted, epochs, .. }: &mut PartitionRecord,
    ) -> Result<(SegmentRecord, i64), DiskError> {
        let path = self.folder.join(names::staged(offsets.start, SegmentFileKind::Log, stage));
        let (mut next, mut end) = (offsets.start, offsets.start);
        let read = self.disk.open(&path, &OpenOptions::read_only()).and_then(|file| {
            let mut record =
                SegmentRecord::empty(offsets.start, self.disk.metadata(&path)?.modified_ms);
            scan(&FileView { file: &file, size: file.len()? }, 0, |position, header, batch| {
                if header.base_offset < next || header.next_offset() > offsets.end {
                    return Err(Corruption::new(position, "another segment has these offsets"));
                }
                let begun = epochs.partition_point(|one| one.start_offset <= header.base_offset);
                let epoch = epochs[..begun].last().map_or(0, |one| one.epoch);
                if header.records_count > 0 && (0..epoch).contains(&header.partition_leader_epoch) {
                    return Err(Corruption::new(
                        position,
                        "a later leader has replaced this batch",
                    ));
                }
                let marker = end_marker(header, batch)?;
                // The log start and the cleaner may have dropped these transactions from the checkpoint.
                if let Some(ended) = producers.apply(header, marker).filter(|ended| ended.aborted)
                    && let Err(at) =
                        aborted.binary_search_by_key(&ended.last_offset, |one| one.last_offset)
                {
                    aborted.insert(at, ended.into());
                }
                record.note(header.last_offset(), header.max_timestamp, batch.len());
                next = header.next_offset();
                if (header.records_count > 0 || header.has_producer_id())
                    && !stands_in(header, marker)
                {
                    end = next;
                    epochs::restore(epochs, header.partition_leader_epoch, header.base_offset);
                }
                Ok(())
            })?;
            if file.len()? > record.size {
                self.is_longer.set(true);
                self.read_in_part
                    .borrow_mut()
                    .extend((end > offsets.start).then_some(offsets.start..end));
            }
            Ok(record)
        });
        Ok((read.map_err(DiskError::at("read", &path))?, end))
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
