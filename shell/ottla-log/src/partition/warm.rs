//! Finds batches that can go from the page cache to a socket without a copy. Indexes and batch headers say where they
//! lie in a segment's file.
//!
//! Nothing here waits for the disk. If the disk is needed, or if this process has not checked all of the bytes yet, the
//! caller gets a [`ColdRead`], which checks them.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use ottla_env::{Disk, Env, File};
use ottla_protocol::records::BatchHeader;

use super::cold::{SegmentView, read_ahead_end};
use super::{ColdRead, LogState, PartitionLog};
use crate::fault::ReadError;
use crate::options::{ReadOptions, Slices};
use crate::read::index::{CachedView, OffsetEntry, OffsetIndex, ReadAt};
use crate::read::open_file::{FileRange, OpenFile, OpenOf};
use crate::segment::HeaderWalk;
use crate::write::tail::ChunkBounds;

/// Adjacent complete batches in a file, in offset order. The first may begin before the requested offset.
#[derive(Debug)]
pub struct FileRun<F> {
    pub range: FileRange<F>,
    /// The offset after the last record.
    pub next_offset: i64,
}

/// Result of a read for callers that can send files.
pub enum Sendable<E: Env> {
    /// The records, from memory. A batch may span several chunks.
    Hot(Slices),
    /// The range of a file that has the records, and is in the page cache.
    Warm(FileRun<<E::Disk as Disk>::File>),
    /// The records must be read: call [`ColdRead::run_for_sending`] through [`ColdRead::run_on_pool`].
    Cold(ColdRead<E>),
}

/// File positions from the offset index. `start` is where the search for the first batch begins. `jump` is a later batch that still
/// fits into the read, so that the headers before it need not be read.
struct Hints {
    start: u64,
    jump: OffsetEntry,
}

/// Whole batches in a segment.
struct SegmentRun {
    position: u64,
    end: u64,
    next_offset: i64,
}

impl<E: Env> PartitionLog<E> {
    /// Notes that a consumer or a follower has fetched these offsets. That decides whether new records stay in the page cache.
    pub fn note_fetch(&self, offsets: Range<i64>, is_consumer: bool) {
        let mut state = self.state.lock();
        match state.tail.start_offset() {
            Some(start) if start <= offsets.start => {
                state.readers.note_tail_read(offsets, is_consumer);
            }
            // Do not allocate reader state for a log that has had no new records.
            None if state.readers.existing().is_none() => {}
            _ => state.readers.note_segment_read(offsets, self.volume.env.now()),
        }
    }

    /// Like [`PartitionLog::read`], but leaves records in files where they are. Never waits for the disk.
    ///
    /// # Errors
    /// An offset outside the log, or a deleted partition.
    pub fn read_for_sending(
        self: &Arc<Self>,
        from: i64,
        options: &ReadOptions,
    ) -> Result<Sendable<E>, ReadError> {
        self.read_for_sending_within(from, options, usize::MAX)
    }

    /// Like [`PartitionLog::read_for_sending`], but takes at most `memory_bytes` from memory, or the one batch that `options` insist
    /// on. More than that comes from a segment, or is left for the next read if no segment has it yet.
    ///
    /// # Errors
    /// An offset outside the log, or a deleted partition.
    pub fn read_for_sending_within(
        self: &Arc<Self>,
        from: i64,
        options: &ReadOptions,
        memory_bytes: usize,
    ) -> Result<Sendable<E>, ReadError> {
        let mut state = self.state.lock();
        if let Some(slices) = super::read_memory(&state, from, options, ChunkBounds::Any)? {
            if slices.bytes <= memory_bytes {
                return Ok(Sendable::Hot(slices));
            }
            // This keeps the next records in the page cache.
            state.readers.note_segment_read(from..slices.next_offset, self.volume.env.now());
            if from >= state.offsets.flushed_end {
                let upper = slices.next_offset;
                let min_one = options.min_one_batch;
                let fewer = state.tail.read(from, upper, memory_bytes, min_one, ChunkBounds::Any);
                return Ok(Sendable::Hot(fewer));
            }
        }
        let options = ReadOptions { upper: options.upper.min(state.offsets.log_end), ..*options };
        let cold =
            || Sendable::Cold(ColdRead::new(self.clone(), from, options).within(memory_bytes));
        let Some(view) = super::cold::view_in(&state, from) else { return Ok(cold()) };
        let path = self.log_path(view.record.base_offset);
        if view.record.is_swap {
            return Ok(cold());
        }
        let handles = &self.volume.handles;
        let Some(file) = handles.if_open(&path) else { return Ok(cold()) };
        // Get the index under the same lock as the `.log`, because a cleaned segment may replace both files later.
        let index =
            if view.is_last { None } else { handles.if_open(&path.with_extension("index")) };
        let place = file.place(from);
        // The batch's CRC is not verified yet, so a blocking read from the disk is needed anyway. Reading its header here would
        // only start disk I/O on this thread.
        if place.is_some_and(|place| !file.is_checked(&(place..place + 1))) {
            return Ok(cold());
        }
        let active = if view.is_last {
            match active_hints(&state, &view, place, from, &options) {
                Some(hints) => Some(hints),
                None => return Ok(cold()),
            }
        } else {
            None
        };
        drop(state);
        let hints = active.map_or_else(|| sealed_hints(&view, index, place, from, &options), Ok);
        let source = CachedView { file: &**file, size: view.record.size };
        let range = from..options.upper.min(view.end);
        let Ok(hints) = hints else { return Ok(cold()) };
        let found = find(&source, &hints, range, &options, &file);
        match found.and_then(|found| found.map_or(Ok(None), |found| sendable::<E>(&file, &found))) {
            Ok(Some(run)) => Ok(Sendable::Warm(run)),
            Ok(None) => Ok(cold()),
            Err(_) => {
                // A read that must not wait fails if it misses the page cache, but the kernel still loads its pages and reads
                // ahead. The cold read may then find all of them cached. Without this, bytes from the disk would count as checked.
                file.forget_checked(hints.start..read_ahead_end(hints.start, options.max_bytes));
                Ok(cold())
            }
        }
    }
}

/// Hints from the index file of an older segment.
fn sealed_hints<F: File>(
    view: &SegmentView,
    index: Option<Arc<OpenFile<F>>>,
    place: Option<u64>,
    from: i64,
    options: &ReadOptions,
) -> io::Result<Hints> {
    let base_offset = view.record.base_offset;
    let file = index.ok_or_else(|| io::Error::from(io::ErrorKind::WouldBlock))?;
    let index = CachedView { file: &**file, size: file.len()? };
    let start = match place {
        Some(place) => place,
        None => u64::from(OffsetIndex::lookup_in(&index, base_offset, from)?.position),
    };
    let upper = options.upper.min(view.end);
    let limit = start.saturating_add(options.max_bytes as u64);
    let jump = OffsetIndex::last_within_in(&index, base_offset, limit, upper)?;
    Ok(Hints { start, jump })
}

/// Hints from the last segment's index. `None` if it is not in memory.
fn active_hints(
    state: &LogState,
    view: &SegmentView,
    place: Option<u64>,
    from: i64,
    options: &ReadOptions,
) -> Option<Hints> {
    let active = state.segments.active.as_ref()?;
    if active.base_offset() != view.record.base_offset {
        return None;
    }
    let start = place.unwrap_or_else(|| active.start_position(from));
    let limit = start.saturating_add(options.max_bytes as u64);
    let jump = active.offset_index.last_within(limit, options.upper.min(view.end));
    Some(Hints { start, jump })
}

/// Finds the batches for a range of offsets. `file` knows which skipped offsets were verified to be no damage. `None` if the caller
/// must use a cold read.
fn find<F>(
    source: &impl ReadAt,
    hints: &Hints,
    Range { start: from, end: upper }: Range<i64>,
    options: &ReadOptions,
    file: &OpenFile<F>,
) -> io::Result<Option<SegmentRun>> {
    let Some((position, first)) = first_batch(source, hints.start, from)? else { return Ok(None) };
    let limit = position.saturating_add(options.max_bytes as u64);
    let mut end = position + first.size_in_bytes() as u64;
    // Skipped offsets before the first batch could also be a damaged header. Accept them only if this range was verified before.
    let is_explained = || file.explains_gap(position) && file.is_checked(&(hints.start..end));
    if first.last_offset() >= upper || (first.base_offset > from && !is_explained()) {
        return Ok(None);
    }
    if end > limit {
        return Ok(options.min_one_batch.then(|| SegmentRun {
            position,
            end,
            next_offset: first.next_offset(),
        }));
    }
    let mut next_offset = first.next_offset();
    let jump = u64::from(hints.jump.position);
    if jump > end && jump <= limit {
        match HeaderWalk::short(source, jump).next_batch()? {
            Some((_, header))
                if header.last_offset() == hints.jump.offset
                    && header.last_offset() < upper
                    && header.base_offset >= next_offset =>
            {
                (end, next_offset) = (jump, header.base_offset);
            }
            // The index does not match the `.log` file. Fall back to the blocking read, which does not depend on the index.
            _ => return Ok(None),
        }
    }
    let mut walk = HeaderWalk::short(source, end);
    while let Some((at, header)) = walk.next_batch()? {
        let after = at + header.size_in_bytes() as u64;
        if after > limit || header.last_offset() >= upper {
            break;
        }
        if header.base_offset < next_offset {
            return Ok(None);
        }
        (end, next_offset) = (after, header.next_offset());
    }
    Ok(Some(SegmentRun { position, end, next_offset }))
}

/// The first batch at or after position `start` that holds `from` or a later offset.
fn first_batch(
    source: &impl ReadAt,
    start: u64,
    from: i64,
) -> io::Result<Option<(u64, BatchHeader)>> {
    let mut walk = HeaderWalk::short(source, start);
    while let Some((position, header)) = walk.next_batch()? {
        if header.last_offset() >= from {
            return Ok(Some((position, header)));
        }
    }
    Ok(None)
}

/// The batches as a range of the file. `None` unless all bytes are checked, and `WouldBlock` unless they are in the page cache.
fn sendable<E: Env>(
    file: &OpenOf<E>,
    found: &SegmentRun,
) -> io::Result<Option<FileRun<<E::Disk as Disk>::File>>> {
    let range = found.position..found.end;
    let Ok(len) = usize::try_from(range.end - range.start) else { return Ok(None) };
    if !file.is_checked(&range) {
        return Ok(None);
    }
    if !file.is_cached(range.start, len as u64) {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    file.mark_place(found.next_offset, found.end);
    let range = FileRange::new(Arc::clone(file), range.start, len);
    Ok(Some(FileRun { range, next_offset: found.next_offset }))
}
