//! Reads from segment files. Checks the CRC of each batch and never returns a damaged one.
//!
//! These are *cold* reads, which may wait for the disk. Bytes count as *checked* once this process has verified their CRC or has
//! written them itself.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::{Advice, Disk, Env};
use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use super::{FileRun, LogState, PartitionLog};
use crate::error::{Corruption, DiskError};
use crate::fault::ReadError;
use crate::options::{ReadOptions, Slices};
use crate::read::index::{FileView, OffsetEntry, OffsetIndex, ReadAt};
use crate::read::open_file::{FileRange, OpenFile, OpenOf, OrderedBatches};
use crate::segment::names::{FileStage, SegmentFileKind, name, staged};
use crate::segment::{
    BatchRun, BatchRunLimits, BatchWalk, CheckedWalk, HeaderWalk, IndexFiles, Segment,
    contradicted_epoch, find_batch, read_batches,
};
use crate::write::checkpoint::SegmentRecord;
use crate::write::tail::ChunkBounds;

mod queue;

/// A read that may wait for the disk.
pub struct ColdRead<E: Env> {
    partition: Arc<PartitionLog<E>>,
    from: i64,
    options: ReadOptions,
    /// Batches of more bytes than this stay in their file.
    memory_bytes: usize,
}

/// The checked batches of a [`ColdRead`].
pub enum ColdRecords<E: Env> {
    Memory(Slices),
    /// The range of a file that has the batches. The read has brought them into the page cache.
    File(FileRun<<E::Disk as Disk>::File>),
}

/// One segment, as it was when the read looked it up.
pub(super) struct SegmentView {
    pub(super) record: SegmentRecord,
    pub(super) is_last: bool,
    /// The offset after its last record.
    pub(super) end: i64,
    /// The value of `SegmentList::rewrites` at the lookup. If it changes, this view is stale.
    pub(super) rewrites: u64,
}

impl<E: Env> ColdRead<E> {
    pub(super) fn new(partition: Arc<PartitionLog<E>>, from: i64, options: ReadOptions) -> Self {
        ColdRead { partition, from, options, memory_bytes: usize::MAX }
    }

    pub(super) fn within(self, memory_bytes: usize) -> Self {
        ColdRead { memory_bytes, ..self }
    }

    /// Reads the batches from the disk, and blocks until the read is done.
    ///
    /// # Errors
    /// If a batch is damaged, the disk fails, or the offset was removed meanwhile.
    pub fn run(self) -> Result<Slices, ReadError> {
        match self.within(usize::MAX).read(usize::MAX)? {
            ColdRecords::Memory(slices) => Ok(slices),
            ColdRecords::File(_) => unreachable!("a buffer without a limit holds every read"),
        }
    }

    /// Like [`ColdRead::run`], for callers that can use `sendfile`. A large result is returned as a file range in the page cache
    /// instead of being copied.
    ///
    /// # Errors
    /// The errors of [`ColdRead::run`].
    pub fn run_for_sending(self) -> Result<ColdRecords<E>, ReadError> {
        self.read(CHECK_BUFFER_BYTES)
    }

    fn read(self, buffer_bytes: usize) -> Result<ColdRecords<E>, ReadError> {
        let ReadOptions { max_bytes, min_one_batch, upper } = self.options;
        let limits = BatchRunLimits { max_bytes, min_one_batch, buffer_bytes };
        let mut from = self.from;
        loop {
            let view = match self.partition.view(from)? {
                Some(view) => view,
                None => match self.partition.read_tail(from, &self.options) {
                    Some(slices) => return Ok(ColdRecords::Memory(slices)),
                    // The batch was flushed and dropped from memory after the segments were searched. Search them again.
                    None => continue,
                },
            };
            let offsets = from..upper.min(view.end);
            let read =
                self.partition.read_segment(&view, offsets.clone(), limits, self.memory_bytes);
            let read = read.or_else(|_| {
                Ok(self
                    .partition
                    .read_around_damage(&view, offsets, limits)?
                    .map(ColdRecords::Memory))
            });
            if self.partition.is_rewritten(&view) {
                continue;
            }
            match read {
                Ok(Some(ColdRecords::Memory(slices)))
                    if planted(Plant::FetchSkipsRestOfSegment)
                        && slices.chunks.is_empty()
                        && view.end < upper =>
                {
                    from = view.end;
                }
                Ok(Some(records)) => return Ok(records),
                // The rest of this segment was compacted away.
                Ok(None) if view.end < upper => from = view.end,
                Ok(None) => return Ok(ColdRecords::Memory(Slices::empty(self.from))),
                Err(error) => {
                    // If the segment was removed meanwhile, `view` returns the error that says so.
                    self.partition.view(from)?;
                    self.partition.note_failed_read(from, &error);
                    return Err(error);
                }
            }
        }
    }
}

impl<E: Env> PartitionLog<E> {
    /// The segment that holds `offset`. `None` if the offset is in memory or at the log end offset.
    pub(super) fn view(&self, offset: i64) -> Result<Option<SegmentView>, ReadError> {
        let state = self.state.lock();
        if state.deleted {
            return Err(ReadError::Deleted);
        }
        if offset < state.offsets.local_log_start || offset > state.offsets.log_end {
            let local_log_start = state.offsets.local_log_start;
            let log_end = state.offsets.log_end;
            return Err(ReadError::OffsetOutOfRange { local_log_start, log_end });
        }
        Ok(view_in(&state, offset))
    }

    /// Reads from memory. `None` if the batch with `from` was evicted from memory, because starting at the next batch there would
    /// skip records.
    pub(super) fn read_tail(&self, from: i64, options: &ReadOptions) -> Option<Slices> {
        let state = self.state.lock();
        let upper = options.upper.min(state.offsets.log_end);
        // If the log has no segments, the offsets below `flushed_end` have no records, so nothing is skipped.
        if from < state.offsets.flushed_end
            && !state.segments.list.is_empty()
            && state.tail.start_offset().is_none_or(|start| start > from)
        {
            return None;
        }
        Some(state.tail.read(
            from,
            upper,
            options.max_bytes,
            options.min_one_batch,
            ChunkBounds::WholeBatches,
        ))
    }

    /// Whether the log was truncated, restarted or cleaned since `view` was taken. The files may then differ from what the view
    /// describes, so the caller must look the segment up again.
    pub(super) fn is_rewritten(&self, view: &SegmentView) -> bool {
        self.state.lock().segments.rewrites != view.rewrites
    }

    /// Opens a file of a segment.
    pub(super) fn open_file(
        &self,
        view: &SegmentView,
        kind: SegmentFileKind,
    ) -> Result<OpenOf<E>, DiskError> {
        let base_offset = view.record.base_offset;
        let handles = &self.volume.handles;
        if view.record.is_swap {
            let path = self.folder().join(staged(base_offset, kind, FileStage::Swap));
            match handles.existing(&path) {
                // The `.swap` file was renamed to its final name meanwhile.
                Err(error) if error.source.kind() == io::ErrorKind::NotFound => {}
                opened => return opened,
            }
        }
        handles.existing(&self.folder().join(name(base_offset, kind)))
    }

    /// The normal read of a segment. It fails on anything suspicious, and [`PartitionLog::read_around_damage`] then finds the
    /// cause.
    fn read_segment(
        &self,
        view: &SegmentView,
        offsets: Range<i64>,
        limits: BatchRunLimits,
        memory_bytes: usize,
    ) -> io::Result<Option<ColdRecords<E>>> {
        let file = self.open_file(view, SegmentFileKind::Log).map_err(|error| error.source)?;
        let from = offsets.start;
        let source = self.volume.scheduled(&**file, view.record.size);
        let entry = self.index_entry(view, from).map_err(io::Error::other)?;
        let start = u64::from(entry.position);
        note_read_ahead(&file, start, limits.max_bytes, view.record.size);
        let run = read_batches(&source, start, offsets, limits)?;
        // Truncation and compaction leave skipped offsets, but a damaged header looks the same. So verify the batches around any
        // such place.
        let gap_end = match &run {
            // Either no batch follows, or the next one is not below `upper`.
            None => Some(
                find_batch(&source, start, from)?
                    .map_or(view.record.size, |(position, _)| position),
            ),
            // Also verify a read that returns a single batch which begins before the wanted offset. The CRC does not cover a
            // batch's base offset, and here no adjacent batch confirms it.
            Some(run) => (run.has_gap
                || run.edges.last().is_some_and(|last| last.base_offset < from))
            .then_some(run.range.end),
        };
        if let Some(end) = gap_end {
            verify_near(&file, &source, view, entry, end)?;
            verify_edges(&source, view, start..end, from, run.as_ref())?;
        }
        let has_other_epoch = |header| {
            contradicted_epoch(self.state.lock().derived.epochs.entries(), header).is_some()
        };
        if run.iter().flat_map(|run| &run.edges).any(has_other_epoch) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(run.map(|BatchRun { bytes, range, next_offset, .. }| {
            file.mark_checked(range.clone());
            if !range.is_empty() {
                file.mark_place(next_offset, range.end);
            }
            evict_passed_bytes(&file, &range);
            let len = (range.end - range.start) as usize;
            match bytes {
                _ if len == 0 => ColdRecords::Memory(Slices::empty(from)),
                Some(bytes) if len <= memory_bytes => ColdRecords::Memory(Slices {
                    chunks: SmallVec::from([bytes]),
                    bytes: len,
                    next_offset,
                }),
                _ => {
                    let range = FileRange::new(file, range.start, len);
                    ColdRecords::File(FileRun { range, next_offset })
                }
            }
        }))
    }

    /// The last entry of a segment's index at or below `offset`. Without one, the segment's beginning.
    pub(super) fn index_entry(
        &self,
        view: &SegmentView,
        offset: i64,
    ) -> Result<OffsetEntry, ReadError> {
        let base_offset = view.record.base_offset;
        if view.is_last {
            return self.with_active(view, |active| active.offset_index.lookup(offset));
        }
        let first = OffsetEntry { offset: base_offset, position: 0 };
        let Ok(file) = self.open_file(view, SegmentFileKind::Index) else { return Ok(first) };
        let Ok(size) = ottla_env::File::len(&**file) else { return Ok(first) };
        let index = FileView { file: &**file, size };
        let found = OffsetIndex::lookup_in(&index, base_offset, offset).ok();
        let inside = |entry: &OffsetEntry| u64::from(entry.position) < view.record.size;
        Ok(found.filter(inside).unwrap_or(first))
    }

    /// Calls `visit` with the last segment and its indexes. Reads the indexes from the disk if they are not in memory.
    pub(super) fn with_active<T>(
        &self,
        view: &SegmentView,
        visit: impl FnOnce(&Segment) -> T,
    ) -> Result<T, ReadError> {
        let record = &view.record;
        let (config, trusted) = {
            let state = self.state.lock();
            match &state.segments.active {
                Some(active) if active.base_offset() == record.base_offset => {
                    return Ok(visit(active));
                }
                _ => (state.config.clone(), state.segments.index_saved),
            }
        };
        let path = self.log_path(record.base_offset);
        let empty = Segment::new(record.base_offset, record.created_ms, 0);
        let saved = if trusted { self.saved_indexes(&path) } else { None };
        let opened = saved.and_then(|saved| {
            let file = self.open_file(view, SegmentFileKind::Log).ok()?;
            let source = FileView { file: &**file, size: record.size };
            Segment::open(empty, &saved, &source, &config).ok()?.ok()
        });
        // Check the saved indexes against the segment. A roll rewrites them, so a crash may have left the time index incomplete.
        let fits = |segment: &Segment| {
            segment.size() == record.size && segment.max_timestamp() == record.max_timestamp
        };
        let segment = match opened.filter(fits) {
            Some(segment) => segment,
            None => self.rebuild_indexes(view).map_err(|error| failed(&error))?,
        };
        let found = visit(&segment);
        let mut state = self.state.lock();
        let same = state.segments.list.last() == Some(record) && segment.size() == record.size;
        if state.segments.active.is_none() && same {
            state.segments.active = Some(Box::new(segment));
        }
        Ok(found)
    }

    fn saved_indexes(&self, log: &Path) -> Option<IndexFiles> {
        let read = |suffix: &str| {
            self.volume.env.disk().read_file(&log.with_extension(suffix), INDEX_BYTES_MAX).ok()
        };
        let txn = read("txnindex").unwrap_or_default();
        Some(IndexFiles { offset: read("index")?, time: read("timeindex")?, txn })
    }

    /// Logs an I/O error of a read, with a rate limit, and requests a checkpoint to test the disk. One bad sector should not take
    /// the directory offline. If the checkpoint fails too, the directory goes offline.
    pub(super) fn note_failed_read(&self, offset: i64, error: &ReadError) {
        if !matches!(error, ReadError::Io { .. }) || self.has_vanished(offset) {
            return;
        }
        let now = self.volume.env.now();
        let mut last = self.volume.failed_read.lock();
        if last.is_some_and(|last| now.since(last) < FAILED_READ_PAUSE) {
            return;
        }
        *last = Some(now);
        drop(last);
        self.volume.request_checkpoint();
        tracing::error!(partition = %self.id, offset, %error, "readers get a storage error; check the disk");
    }
}

/// The segment that holds `offset`. `None` if no segment does.
pub(super) fn view_in(state: &LogState, offset: i64) -> Option<SegmentView> {
    if offset >= state.offsets.flushed_end {
        return None;
    }
    let after = state.segments.list.partition_point(|segment| segment.base_offset <= offset);
    let index = after.saturating_sub(1);
    let record = state.segments.list.get(index).copied()?;
    let next = state.segments.list.get(index + 1).map(|next| next.base_offset);
    Some(SegmentView {
        record,
        is_last: next.is_none(),
        end: next.unwrap_or(state.offsets.flushed_end),
        rewrites: state.segments.rewrites,
    })
}

/// Largest index file that is read.
pub(super) const INDEX_BYTES_MAX: u64 = 64 << 20;

/// Larger reads are checked through a buffer of this size, which stays in the processor's cache, and sent from the file.
const CHECK_BUFFER_BYTES: usize = 128 << 10;

/// Call this before reading `len` bytes at `position`. If the read may go to the disk, the kernel also reads ahead. So the bytes
/// after the read must have their CRC verified again, even if it was verified before they left the page cache.
pub(super) fn note_read_ahead<F: ottla_env::File>(
    file: &OpenFile<F>,
    position: u64,
    len: usize,
    size: u64,
) {
    let ahead = read_ahead_end(position, len).min(size);
    if position < ahead && !file.is_cached(position, ahead - position) {
        file.note_ahead(ahead);
        file.forget_checked(position..ahead);
    }
}

/// The end of the bytes that the kernel may load for a read of `len` bytes at `position`.
pub(super) fn read_ahead_end(position: u64, len: usize) -> u64 {
    position.saturating_add(len as u64).saturating_add(AHEAD_BYTES)
}

/// Evicts bytes from the page cache once a reader of old records has passed them. They would push new records out, and the kernel's
/// read-ahead can reuse the pages. Bytes that were cached anyway are left alone. So are bytes that are not sent yet: the range that
/// was just `read`, and the ranges of slower readers.
///
/// Read-ahead is left to the kernel. An explicit request for it uses single pages, which costs three times as much.
fn evict_passed_bytes<F: ottla_env::File>(file: &OpenFile<F>, read: &Range<u64>) {
    let [to, next] = [read.start, read.end].map(|position| position - position % DROPPED_BYTES);
    // Go back twice the size of this read, because the reader's previous read may have been larger.
    let from = to.saturating_sub(2 * (next - to));
    if from < to && read.start < file.note_ahead(0) && !file.is_queued(&(from..to)) {
        file.forget_checked(from..to);
        file.advise(from, to - from, Advice::DontNeed);
    }
}

/// A reader counts as reading old records if some of this many bytes after its read are not in the page cache. The kernel's usual
/// read-ahead is smaller.
const AHEAD_BYTES: u64 = 8 << 20;
/// Bytes are evicted in units of this size, the largest folio of the page cache. The kernel keeps a folio that a request covers
/// only in part.
const DROPPED_BYTES: u64 = 2 << 20;

/// Verifies the checksums and the rising offsets of the batches from an index entry up to the first batch after position `end`. It
/// caches the result, because every read of a compacted log finds skipped offsets. A read must not wait for a whole segment, so
/// this stops at most [`VERIFY_BYTES`] after `end`.
fn verify_near<F: ottla_env::File>(
    file: &OpenFile<F>,
    source: &impl ReadAt,
    view: &SegmentView,
    entry: OffsetEntry,
    end: u64,
) -> io::Result<()> {
    let size = view.record.size;
    let from = u64::from(entry.position);
    let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let indexed = if from == 0 { None } else { HeaderWalk::short(source, from).next_batch()? };
    if indexed.is_some_and(|(_, header)| header.last_offset() > entry.offset) {
        return Err(invalid(format!("the offset index is wrong at byte {from} of the log")));
    }
    let first = OrderedBatches { start: from, end: from, next_offset: view.record.base_offset };
    let mut ordered = file.ordered_at(from).unwrap_or(first);
    if ordered.end > end || ordered.end == size {
        return Ok(());
    }
    let unread_end = ordered.end;
    let mut walk = BatchWalk::new(ordered.end);
    while ordered.end <= end.saturating_add(VERIFY_BYTES) {
        let next = walk.next_batch(source)?.map_err(|damage| invalid(damage.to_string()))?;
        let Some((position, header, _)) = next else { break };
        let expected = ordered.next_offset;
        if header.base_offset < expected || header.next_offset() > view.end {
            let what =
                format!("offset {} where {expected} or more is expected", header.base_offset);
            return Err(invalid(Corruption::new(position, what).to_string()));
        }
        ordered.next_offset = header.next_offset();
        ordered.end = position + header.size_in_bytes() as u64;
    }
    file.mark_checked(unread_end..ordered.end);
    file.mark_ordered(ordered);
    Ok(())
}

/// Verifies the batches just before and just after the ones that were read. A header may have been damaged since [`verify_near`]
/// cached its result, and the reader would then skip records silently. `bytes` reach from the index entry to the end of the read.
fn verify_edges(
    source: &impl ReadAt,
    view: &SegmentView,
    bytes: Range<u64>,
    from: i64,
    run: Option<&BatchRun>,
) -> io::Result<()> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    // The batches that begin below `end` must be intact, and have offsets below `limit`.
    let verify = |end: u64, limit: i64| -> io::Result<()> {
        let offsets = view.record.base_offset..limit;
        let mut walk = CheckedWalk::new(bytes.start, offsets, Vec::new()).reading(EDGE_BYTES);
        while walk.position() < end.min(source.size()) {
            walk.next_whole(source)?.ok_or_else(invalid)?;
        }
        Ok(())
    };
    let Some(run) = run else { return verify(bytes.end + 1, view.end) };
    if let Some(first) = run.edges.first().filter(|first| first.base_offset != from) {
        verify(run.range.start, first.base_offset)?;
    }
    match HeaderWalk::short(source, bytes.end).next_batch()? {
        Some((_, next)) if next.base_offset < run.next_offset => Err(invalid()),
        _ => Ok(()),
    }
}

/// Read size for the batches between an index entry and the first returned batch.
const EDGE_BYTES: usize = 16 << 10;
/// How many bytes after a read are verified with it, so that small reads do not verify the same bytes again and again.
const VERIFY_BYTES: u64 = 1 << 20;
/// Time between two reports of failed reads in one directory.
const FAILED_READ_PAUSE: std::time::Duration = std::time::Duration::from_secs(10);

fn failed(error: &DiskError) -> ReadError {
    io_error(&error.path, &error.source)
}

pub(super) fn io_error(path: &Path, error: &io::Error) -> ReadError {
    let path = PathBuf::from(path);
    let what = error.to_string();
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            ReadError::Corrupt { path, what }
        }
        _ => ReadError::Io { path, what, is_damage: false },
    }
}

#[cfg(test)]
mod tests;
