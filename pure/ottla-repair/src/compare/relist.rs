//! Rebuilds the segment list of a log whose folder does not match the checkpoint, because files are missing or have been restored.
//!
//! A *gap* is a range of offsets whose files are missing. A *gap filler* is a small segment at the end of a gap that has only
//! replacement transaction markers or an empty batch; see [`crate::outcomes`].

use std::ops::Range;

use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader};

use super::{ComparedLog, clean_again_from, end_of, may_be_migrated};
use crate::listing::ListedFile;
use crate::loss::{merged, without};
use ottla_format::checkpoint::{PartitionRecord, SegmentRecord};
use ottla_format::epochs::{self, EpochCache};
use ottla_format::error::{Corruption, DiskError};
use ottla_format::index::ReadAt;
use ottla_format::producers::is_filler_batch;
use ottla_format::producers::{Producers, end_marker};
use ottla_format::segment::names::{FileStage, SegmentFileKind};
use ottla_format::segment::scan;

impl ComparedLog<'_> {
    /// Replaces the segments in `record` with those whose files exist, and records the offsets that none of them has as gaps.
    pub(super) fn relist(
        &mut self,
        record: &mut PartitionRecord,
        has_folder: bool,
    ) -> Result<(), DiskError> {
        let mut segments = Vec::new();
        let mut present = Vec::new();
        let cut = self.changes.cut_from.unwrap_or(i64::MAX);
        let start = record.local_log_start.max(self.changes.start);
        for (at, segment) in record.segments.iter().enumerate() {
            // Do not trust the checkpoint's record of a gap filler. Read its file again, because the operator may have replaced it
            // with the real segment.
            let is_in_gap = self.gaps.iter().any(|gap| {
                let is_inside = gap.contains(&segment.base_offset) && end_of(record, at) <= gap.end;
                is_inside && segment.size > 0 && !segment.is_swap
                    || segment.size <= BATCH_HEADER_SIZE as u64
                        && gap.end - 1 == segment.base_offset
            });
            let is_useful = segment.size > 0 || at + 1 < record.segments.len();
            if has_folder && !is_in_gap && self.fits(record, at)? && !self.has_grown(record, at)? {
                segments.push(*segment);
                // A compacted segment may span a gap, so the gaps that begin inside it are subtracted from its offsets.
                let later = self.gaps.partition_point(|gap| gap.start <= segment.base_offset);
                let mut from = segment.base_offset;
                // A move between directories starts each segment where the previous one ends, even inside a gap. Such a segment
                // only covers the offsets from its first real batch on.
                if let Some(gap) = self.gaps[..later].last().filter(|gap| gap.contains(&from)) {
                    let is_real = |header: &BatchHeader| {
                        header.base_offset >= gap.end
                            || header.records_count > 0 && !header.is_control()
                    };
                    let first = self.find_batch(segment, is_real)?.map(|first| first.base_offset);
                    from = first.unwrap_or(if segment.size > 0 { gap.end } else { from });
                }
                // Records were deleted up to the middle of this gap. A file that fills it may begin below the start offset, so do
                // not count the offsets below the start as present.
                if self.gaps.get(later).is_some_and(|gap| gap.start == start) {
                    from = start;
                }
                let offsets = is_useful.then_some(from..end_of(record, at));
                present.extend(without(offsets.as_slice(), &self.gaps[later..]));
            } else if !is_in_gap && is_useful && !self.is_uncleaned(segment.base_offset) {
                self.note_absent(segment, end_of(record, at).min(cut));
            }
        }
        let first = record.segments.first().map_or(record.log_end, |first| first.base_offset);
        let mut wanted = self.gaps.clone();
        wanted.push(start.max(first)..record.log_end.min(cut));
        let wanted = merged(wanted);
        let gap_fillers = self.read_others(record, &wanted, &mut segments, &mut present)?;
        let gaps = without(&wanted, &merged(present));
        let emptied = self.emptied(&gaps, &segments, record.local_log_start);
        segments.retain(|SegmentRecord { base_offset, .. }| {
            !gap_fillers.contains(base_offset)
                || !emptied.iter().any(|gap| gap.contains(base_offset))
        });
        let mut gaps = without(&gaps, &emptied);
        if gaps != self.gaps {
            self.widen(&mut gaps, &mut segments, record.log_end.min(cut));
        }
        lower_start(record, &wanted, &segments);
        // A restored segment may begin with records that were deleted. Drop their leader epochs.
        if let Some(mut cache) = EpochCache::from_entries(record.epochs.clone()) {
            cache.truncate_from_start(record.log_start_offset());
            record.epochs = cache.entries().to_vec();
        }
        record.segments = segments;
        self.gaps = gaps;
        Ok(())
    }

    /// Returns the gaps in which no record was lost, because compaction had already emptied all their segments. A gap before the
    /// first segment is not returned if it ends after `start`, because the local log start offset must lie in a segment.
    fn emptied(
        &self,
        gaps: &[Range<i64>],
        segments: &[SegmentRecord],
        start: i64,
    ) -> Vec<Range<i64>> {
        let emptied = self.absent.iter().filter(|((_, size), _)| *size == 0);
        let emptied = merged(emptied.map(|((base_offset, _), end)| *base_offset..*end).collect());
        let first = segments.first().map_or(i64::MAX, |first| first.base_offset);
        // A gap has lost records if a non-empty segment is also recorded as missing in it. That can happen if a truncation has
        // reused the offsets.
        let has_filled = |gap: &Range<i64>| {
            self.absent.range((gap.start, 0)..(gap.end, 0)).any(|((_, size), _)| *size > 0)
        };
        let is_emptied = |gap: &&Range<i64>| {
            (first <= gap.start || gap.end <= start)
                && without(std::slice::from_ref(gap), &emptied).is_empty()
                && !has_filled(gap)
        };
        gaps.iter().filter(is_emptied).cloned().collect()
    }

    /// Extends each gap over the segments directly after it that the cleaner has emptied, and drops those segments.
    ///
    /// A later step may replace such a segment with a gap filler, or move the local log start offset past it. If its offsets were
    /// not part of the gap, files that are restored later would no longer connect to the rest of the log.
    fn widen(&mut self, gaps: &mut Vec<Range<i64>>, segments: &mut Vec<SegmentRecord>, end: i64) {
        let ends: Vec<i64> = segments.iter().skip(1).map(|next| next.base_offset).collect();
        let mut ends = ends.into_iter();
        segments.retain(|one| {
            let next = ends.next().unwrap_or(end).min(end);
            let is_emptied = one.size == 0 && !one.is_swap && one.base_offset < next;
            let before = gaps.binary_search_by_key(&one.base_offset, |gap| gap.end);
            let (true, Ok(at)) = (is_emptied, before) else { return true };
            gaps[at].end = gaps.get(at + 1).map_or(next, |later| later.start.min(next));
            self.absent.insert((one.base_offset, 0), gaps[at].end);
            false
        });
        *gaps = merged(std::mem::take(gaps));
    }

    /// Records a missing segment with its end offset. If a known gap begins before the `next` segment, the missing segment ends
    /// there, because the gap's offsets were in other files.
    fn note_absent(&mut self, segment: &SegmentRecord, next: i64) {
        let gap = self.gaps.iter().find(|gap| gap.end > segment.base_offset);
        let end = gap.map_or(next, |gap| gap.start.min(next));
        if end > segment.base_offset {
            self.absent.insert((segment.base_offset, segment.size), end);
        }
    }

    /// Whether a segment now has records of a gap that begins inside it. This happens if the operator restored its complete file
    /// while Apache Kafka had the directory, and the migration back to Ottla then listed that file.
    fn has_grown(&self, record: &PartitionRecord, at: usize) -> Result<bool, DiskError> {
        let segment = &record.segments[at];
        let end = end_of(record, at);
        let begins_inside = |gap: &&Range<i64>| segment.base_offset < gap.start && gap.start < end;
        if !may_be_migrated(record) {
            return Ok(false);
        }
        let Some(gap) = self.gaps.iter().rfind(begins_inside) else {
            return Ok(false);
        };
        let is_back = |header: &BatchHeader| {
            let overlaps = header.base_offset < gap.end && gap.start <= header.last_offset();
            // A log that was moved between directories has the gap filler's markers in this segment, at the end of the gap. They do
            // not count as restored records.
            let is_real = !header.is_control() || header.base_offset == gap.start;
            overlaps && is_real && header.records_count > 0
        };
        Ok(self.find_batch(segment, is_back)?.is_some())
    }

    /// Reads the files that lie between the `segments`, and adds those that have `wanted` offsets. Returns the base offsets of the
    /// gap fillers among them.
    fn read_others(
        &self,
        record: &mut PartitionRecord,
        wanted: &[Range<i64>],
        segments: &mut Vec<SegmentRecord>,
        present: &mut Vec<Range<i64>>,
    ) -> Result<Vec<i64>, DiskError> {
        let logs = self.files.iter().filter(|file| file.kind == SegmentFileKind::Log);
        let mut producers = Producers::new();
        let mut last_read = None;
        let mut gap_fillers = Vec::new();
        let log_end = record.log_end;
        let swaps = self.returned_swaps();
        for file in logs.filter(|file| file.base_offset < log_end) {
            let ListedFile { base_offset, stage, .. } = *file;
            let is_swap = swaps.binary_search(&base_offset).is_ok();
            if stage != if is_swap { FileStage::Swap } else { FileStage::Live } {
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
            // Skip the file if the previous segment already reaches its offsets: the cleaner merges the segments on both sides of a
            // gap.
            let reaches = |header: &BatchHeader| header.last_offset() >= base_offset;
            if before.map_or(Ok(None), |before| self.find_batch(before, reaches))?.is_some() {
                continue;
            }
            let (found, end) = self.read(file, limit, &mut producers, record)?;
            let is_same = |one: &&SegmentRecord| {
                (one.base_offset, one.size) == (base_offset, found.size)
                    && !self.is_uncleaned(base_offset)
            };
            let is_emptied = self.absent.contains_key(&(base_offset, 0)) && file.len == 0;
            if found.size > 0 || is_emptied {
                if !record.segments.iter().any(|one| is_same(&one)) && end > base_offset {
                    clean_again_from(record, base_offset);
                }
                let known = record.segments.iter().find(is_same).copied().unwrap_or(found);
                segments.insert(at, SegmentRecord { is_swap, ..known });
                // If this file is a segment that was recorded as missing, it covers the offsets up to the recorded end, even if
                // compaction removed its last records. But a gap filler may have the same name and size by chance. So a file
                // without real records gets the recorded end only if it is too small to have had any.
                let listed_end = self.absent.get(&(base_offset, found.size));
                let listed_end = if end > base_offset || found.size <= BATCH_HEADER_SIZE as u64 {
                    listed_end
                } else {
                    None
                };
                present.push(base_offset..listed_end.map_or(end, |was| end.max(limit.min(*was))));
                last_read = Some(base_offset);
                gap_fillers.extend((end == base_offset).then_some(base_offset));
            }
        }
        Ok(gap_fillers)
    }

    /// The base offsets of the `.swap` files that a checkpoint once listed, that an earlier startup found missing, and that exist
    /// again.
    fn returned_swaps(&self) -> Vec<i64> {
        let logs = || self.files.iter().filter(|file| file.kind == SegmentFileKind::Log);
        let has_returned = |swap: &&ListedFile| {
            let Some(end) = self.absent.get(&(swap.base_offset, swap.len)) else { return false };
            // A compacted `.swap` file may have the same size as the first old segment that it replaces. In that case the old
            // segment is assumed to be the missing file, unless another file begins before the missing file's recorded end offset.
            let old = self.file(swap.base_offset, SegmentFileKind::Log, FileStage::Live);
            old.is_none_or(|old| old.len != swap.len)
                || logs().any(|file| (swap.base_offset + 1..*end).contains(&file.base_offset))
        };
        let swaps = logs().filter(|file| file.stage == FileStage::Swap);
        swaps.filter(has_returned).map(|swap| swap.base_offset).collect()
    }

    /// Reads the valid batches of a file below `limit`. Returns its segment, and the offset after its last record.
    fn read(
        &self,
        file: &ListedFile,
        limit: i64,
        producers: &mut Producers,
        PartitionRecord { aborted, epochs, .. }: &mut PartitionRecord,
    ) -> Result<(SegmentRecord, i64), DiskError> {
        let path = self.path_of(file);
        let offsets = file.base_offset..limit;
        let mut next = offsets.start;
        let mut end = offsets.start;
        let read = self.reader.open(&path).and_then(|source| {
            let mut record = SegmentRecord::empty(offsets.start, file.modified_ms);
            scan(&source, 0, |position, header, batch| {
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
                // Deletion or compaction may have dropped this aborted transaction from the checkpoint, so add it again.
                if let Some(ended) = producers.apply(header, marker).filter(|ended| ended.aborted)
                    && let Err(at) =
                        aborted.binary_search_by_key(&ended.last_offset, |one| one.last_offset)
                {
                    aborted.insert(at, ended.into());
                }
                record.note(header.last_offset(), header.max_timestamp, batch.len());
                next = header.next_offset();
                if (header.records_count > 0 || header.has_producer_id())
                    && !is_filler_batch(header, marker)
                {
                    end = next;
                    epochs::restore(epochs, header.partition_leader_epoch, header.base_offset);
                }
                Ok(())
            })?;
            if source.size() > record.size {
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

/// Lowers the local log start offset if missing files had raised it and they have been restored.
///
/// If the start offset lies inside a listed segment, records were deleted on purpose, and it stays. After a migration from Kafka,
/// the list also has the files below the start offset, so their presence alone proves nothing.
fn lower_start(record: &mut PartitionRecord, wanted: &[Range<i64>], segments: &[SegmentRecord]) {
    let below = record.segments.partition_point(|one| one.base_offset < record.local_log_start);
    let was_deleted = below.checked_sub(1).is_some_and(|at| {
        record.segments[at].size > 0 && record.local_log_start < end_of(record, at)
    });
    if was_deleted {
        return;
    }
    let front = wanted
        .iter()
        .find(|range| range.start < record.local_log_start && record.local_log_start <= range.end);
    if let (Some(front), Some(first)) = (front, segments.first()) {
        record.local_log_start = record.local_log_start.min(front.start.max(first.base_offset));
    }
}
