//! Finds offsets by timestamp, for ListOffsets. Reads the disk, so only for callers that may block.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BatchError, BatchHeader, batches, records};

use super::PartitionLog;
use super::cold::{SegmentView, io_error, read_ahead_end, view_in};
use super::damaged::{SalvagedOf, unreadable};
use crate::fault::ReadError;
use crate::options::{ReadOptions, TimestampedOffset};
use crate::read::index::{FileView, ReadAt, TimeEntry, TimeIndex};
use crate::read::open_file::OpenFile;
use crate::read::salvage::SalvagedFile;
use crate::segment::names::SegmentFileKind;
use crate::segment::{HeaderWalk, SegmentPart, TimestampOffset, find_timestamp, find_timestamp_in};

/// Limit for a decompressed batch.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
/// Size of one read of a search by time. The indexes lead close to the record.
const SEARCH_BYTES: usize = 16 << 10;
/// Size of one read if all batches must be checked.
const SCAN_BYTES: usize = 4 << 20;

impl<E: Env> PartitionLog<E> {
    /// The first record below `upper` whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// Damaged batches, and errors of the disk.
    pub fn offset_for_timestamp(
        self: &Arc<Self>,
        timestamp: i64,
        upper: i64,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        self.find_from(timestamp, self.offsets().local_log_start_offset.get(), upper)
    }

    fn find_from(
        &self,
        timestamp: i64,
        mut from: i64,
        upper: i64,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        while let Some(view) = self.view(from)? {
            if view.record.max_timestamp >= timestamp {
                let found = self.find_in_segment(&view, timestamp, from);
                if self.is_rewritten(&view) {
                    continue;
                }
                if let Some(found) =
                    found.inspect_err(|error| self.note_failed_read(from, error))?
                {
                    return Ok(answer(found).filter(|found| found.offset < upper));
                }
            }
            if view.end >= upper {
                return Ok(None);
            }
            from = view.end;
        }
        self.find_in_tail(timestamp, from, upper)
    }

    /// The record with the largest timestamp. If several records have it, the first of them.
    ///
    /// # Errors
    /// Damaged batches, and errors of the disk.
    pub fn max_timestamp_offset(
        self: &Arc<Self>,
        upper: i64,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let largest = {
            let state = self.state.lock();
            let flushed = state.segments.list.iter().map(|segment| segment.max_timestamp);
            let staged =
                state.tail.from(state.offsets.flushed_end).map(|batch| batch.max_timestamp);
            flushed.chain(staged).max().unwrap_or(-1)
        };
        if largest < 0 {
            return Ok(None);
        }
        match self.offset_for_timestamp(largest, upper)? {
            Some(found) => Ok(Some(found)),
            // The record with this timestamp was deleted, or is not below `upper`.
            None => match self.largest_timestamp_within(upper)? {
                ..0 => Ok(None),
                largest => self.offset_for_timestamp(largest, upper),
            },
        }
    }

    /// The largest timestamp from the local log start offset to `upper`, or -1. Segments and batches that lie wholly in this range
    /// have it cached. The others, at most one at each end, are read.
    fn largest_timestamp_within(self: &Arc<Self>, upper: i64) -> Result<i64, ReadError> {
        let mut largest = -1;
        let mut partly = Vec::new();
        let local_log_start = {
            let state = self.state.lock();
            let next_bases = state.segments.list.iter().skip(1).map(|next| next.base_offset);
            let ends = next_bases.chain([state.offsets.flushed_end]);
            let segments = state.segments.list.iter().zip(ends);
            let flushed = segments.map(|(one, end)| (one.base_offset..end, one.max_timestamp));
            let staged = state.tail.from(state.offsets.flushed_end);
            let staged =
                staged.map(|one| (one.base_offset..one.last_offset + 1, one.max_timestamp));
            for (range, max_timestamp) in flushed.chain(staged) {
                let seen = range.start.max(state.offsets.local_log_start)..range.end.min(upper);
                if seen == range {
                    largest = largest.max(max_timestamp);
                } else if !seen.is_empty() {
                    partly.push(seen);
                }
            }
            state.offsets.local_log_start
        };
        for range in partly {
            largest = largest.max(self.read_largest_timestamp(range, local_log_start)?);
        }
        Ok(largest)
    }

    fn read_largest_timestamp(
        self: &Arc<Self>,
        range: Range<i64>,
        local_log_start: i64,
    ) -> Result<i64, ReadError> {
        let mut from = range.start;
        let mut largest = -1;
        while from < range.end {
            let options =
                ReadOptions { max_bytes: SCAN_BYTES, min_one_batch: true, upper: range.end };
            let slices = self.read_blocking(from, &options)?;
            if slices.next_offset <= from {
                break;
            }
            from = slices.next_offset;
            for batch in batches(&slices.into_bytes()) {
                let found = batch.and_then(|(header, batch)| match header.base_offset {
                    base_offset if base_offset >= local_log_start => Ok(header.max_timestamp),
                    _ => largest_of_kept(&header, &batch, local_log_start),
                });
                let invalid = |error: BatchError| {
                    let error = io::Error::new(io::ErrorKind::InvalidData, error.to_string());
                    io_error(&self.folder(), &error)
                };
                largest = largest.max(found.map_err(invalid)?);
            }
        }
        Ok(largest)
    }

    fn find_in_segment(
        &self,
        view: &SegmentView,
        timestamp: i64,
        from: i64,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let path = || self.log_path(view.record.base_offset);
        let failed = |error| io_error(&path(), &error);
        let opened = self.open_file(view, SegmentFileKind::Log);
        let file = opened.as_ref().ok().cloned();
        let source = SalvagedFile::new(opened, view.record.size);
        let source = source.map_err(|error| failed(error.source))?;
        let entry = self.time_hint(view, timestamp)?;
        let helps = entry.offset > from.max(view.record.base_offset);
        let indexed = self.index_entry(view, if helps { entry.offset } else { from })?;
        if let Some(file) = &file {
            forget_read_ahead(file, indexed.position.into(), view.record.size);
        }
        let passed = if helps { batch_end(&source, indexed.position.into(), entry) } else { None };
        let (hint, mut walk) = match passed {
            Some((position, next_offset)) => {
                let mut walk =
                    self.walk_from(position, next_offset..view.end).reading(SEARCH_BYTES);
                // No checksum has confirmed the length of the entry's batch, and a damaged one may lead to a later batch. So only a
                // whole batch with the very next offset proves this position.
                let next = HeaderWalk::short(&source, position).next_batch().ok().flatten();
                let is_adjacent = next.is_some_and(|(_, next)| next.base_offset == next_offset);
                if !is_adjacent || !walk.is_at_whole(&source).map_err(failed)? {
                    walk = self.walk_near(view, entry.offset, &source)?.reading(SEARCH_BYTES);
                }
                (entry.offset, walk)
            }
            None => {
                let is_confirmed = helps && self.matches_batch(view, entry, &source)?;
                let hint = if is_confirmed { entry.offset } else { from };
                (hint, self.walk_near(view, hint, &source)?.reading(SEARCH_BYTES))
            }
        };
        while let Some(part) = walk.next_part(&source).map_err(failed)? {
            let (header, batch) = match self.readable(view, part, &source) {
                Ok(readable) => readable,
                Err(offsets) if offsets.end <= hint => continue,
                // The record may be among the damaged ones.
                Err(offsets) => return Err(unreadable(path(), &offsets, source.failure())),
            };
            let found = find_timestamp_in(&header, &batch, timestamp, from, UNPACKED_BYTES_MAX);
            if let Some(found) = found.map_err(failed)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Whether a time index entry matches the batch at its offset. Unlike [`batch_end`], a damaged header does not mislead it.
    fn matches_batch(
        &self,
        view: &SegmentView,
        entry: TimeEntry,
        source: &SalvagedOf<E>,
    ) -> Result<bool, ReadError> {
        let failed = |error| io_error(&self.log_path(view.record.base_offset), &error);
        let mut walk = self.walk_near(view, entry.offset, source)?.reading(SEARCH_BYTES);
        while let Some(part) = walk.next_part(source).map_err(failed)? {
            match part {
                SegmentPart::Whole(header, _) if header.last_offset() >= entry.offset => {
                    return Ok(header.max_timestamp == entry.timestamp);
                }
                // The batch is damaged, so the entry cannot be checked. Accept it: the search that follows runs into the damage and
                // reports it.
                SegmentPart::Damaged(part) if part.offsets.end > entry.offset => return Ok(true),
                _ => {}
            }
        }
        Ok(false)
    }

    /// Looks up the time index for a place to start the search. The entry is at or before the first record with `timestamp`.
    fn time_hint(&self, view: &SegmentView, timestamp: i64) -> Result<TimeEntry, ReadError> {
        let base_offset = view.record.base_offset;
        let first = TimeEntry { timestamp: -1, offset: base_offset };
        // An entry holds the largest timestamp up to its offset. Records up to that offset can be skipped only if this
        // timestamp is smaller than the wanted one.
        let overshoots = planted(Plant::TimeLookupOvershoots);
        let before = if overshoots { i64::MAX } else { timestamp.saturating_sub(1) };
        if view.is_last {
            return self.with_active(view, |active| active.time_index.lookup(before));
        }
        let Ok(file) = self.open_file(view, SegmentFileKind::TimeIndex) else {
            return Ok(first);
        };
        let Ok(size) = ottla_env::File::len(&**file) else { return Ok(first) };
        let index = FileView { file: &**file, size };
        Ok(TimeIndex::lookup_in(&index, base_offset, before).unwrap_or(first))
    }

    pub(super) fn find_in_tail(
        &self,
        timestamp: i64,
        from: i64,
        upper: i64,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let mut from = from;
        loop {
            let candidate = {
                let state = self.state.lock();
                // A flush since the last check may have moved these batches from memory to a segment.
                if view_in(&state, from).is_some() {
                    drop(state);
                    return self.find_from(timestamp, from, upper);
                }
                let found = state.tail.from(from).find(|batch| batch.max_timestamp >= timestamp);
                found.map(|batch| (batch.share(), batch.last_offset + 1))
            };
            let Some((batch, next)) = candidate else { return Ok(None) };
            let found = find_timestamp(&batch[..], 0, timestamp, from, UNPACKED_BYTES_MAX)
                .map_err(|error| io_error(&self.folder(), &error))?;
            if let Some(found) = found {
                return Ok(answer(found).filter(|found| found.offset < upper));
            }
            // The batch's only matching records lie before `from`, so continue the search after this batch.
            from = next;
        }
    }
}

/// The position and the offset after the batch of a time index entry, whose records are all too old for the search. `None` unless
/// the batch's header confirms the entry, because the index has no checksum. The headers are read from `start` on.
fn batch_end(source: &impl ReadAt, start: u64, entry: TimeEntry) -> Option<(u64, i64)> {
    let mut walk = HeaderWalk::short(source, start);
    loop {
        let (position, header) = walk.next_batch().ok()??;
        if header.last_offset() >= entry.offset {
            let is_confirmed =
                header.base_offset <= entry.offset && header.max_timestamp == entry.timestamp;
            let end = position + header.size_in_bytes() as u64;
            return is_confirmed.then_some((end, header.next_offset()));
        }
    }
}

/// Call this before a search reads at `position`. Unless it finds checked bytes in the page cache, the kernel may read ahead from
/// the disk, and those bytes must be checked again. Asking the kernel about all of them would take longer than the search.
fn forget_read_ahead<F: ottla_env::File>(file: &OpenFile<F>, position: u64, size: u64) {
    let read = position..(position + 2 * SEARCH_BYTES as u64).min(size);
    if !read.is_empty()
        && !(file.is_checked(&read) && file.is_cached(position, read.end - position))
    {
        file.forget_checked(position..read_ahead_end(position, SEARCH_BYTES));
    }
}

/// The largest timestamp among the records at or after the local log start offset.
fn largest_of_kept(
    header: &BatchHeader,
    batch: &Bytes,
    local_log_start: i64,
) -> Result<i64, BatchError> {
    let mut records = records(header, batch, UNPACKED_BYTES_MAX)?;
    let mut largest = -1;
    while let Some(record) = records.next_ref() {
        let record = record?;
        if record.offset >= local_log_start {
            largest = largest.max(record.timestamp);
        }
    }
    Ok(largest)
}

fn answer(found: TimestampOffset) -> Option<TimestampedOffset> {
    let TimestampOffset { timestamp, offset, leader_epoch } = found;
    Some(TimestampedOffset { offset, timestamp, leader_epoch })
}
