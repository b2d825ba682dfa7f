//! Copies batches from memory to segments. Only this module appends to `.log` files and writes their indexes.
//!
//! It has two callers. The flusher writes records in the background that the write-ahead log also has, and syncs them before a
//! checkpoint. The WAL writer makes direct appends: it writes and syncs large amounts of records here, and puts only a reference
//! into the write-ahead log. A flush holds `files` until it ends, but `state` only between writes, so appends continue meanwhile.
//!
//! Each step may fail, and the whole flush is then repeated. The state forgets a pending step only once it is done.

use std::io;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use ottla_env::{Disk, Env, File};
use ottla_plant::{Plant, planted};
use smallvec::SmallVec;

use super::cold::SegmentView;
use super::role::AppendSource;
use super::{LogState, PartitionLog};
use crate::disk::unsynced::Unsynced;
use crate::error::DiskError;
use crate::lazy::Lazy;
use crate::livelock::LivelockDetector;
use crate::read::open_file::{OpenFile, OpenOf};
use crate::segment::{Incoming, IndexFiles, Segment, is_out_of_reach};
use crate::write::checkpoint::{Builder, PartitionRecord, SegmentRecord};
use crate::write::tail::TailBytes;

/// Why a flush did not finish.
#[derive(Debug)]
pub(crate) enum FlushError {
    /// The write-ahead log must first be durable up to this position.
    NotDurable(u64),
    Disk(DiskError),
}

impl From<DiskError> for FlushError {
    fn from(error: DiskError) -> FlushError {
        FlushError::Disk(error)
    }
}

/// The result of one flush.
pub(crate) struct FlushedPiece {
    pub(crate) bytes: u64,
    /// The flush has written all batches that were due.
    pub(crate) is_last: bool,
}

/// Largest write to the page cache. Larger ones are slower.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// Smaller batches count as this large, so that a write of many tiny ones does not hold the partition's lock for long.
const SLICE_BYTES_MIN: usize = 512;

/// The segment file that was written last. The reference is weak, so the cache of open files may close the file at any time.
pub(super) struct RecentFile<D: Disk> {
    base_offset: i64,
    file: Weak<OpenFile<D::File>>,
}

/// Batches for one write to a segment.
struct Chunk {
    base_offset: i64,
    position: u64,
    fresh: bool,
    /// Truncate the file to `position` first.
    cut: bool,
    /// Nobody will read these batches from the file, so the page cache need not keep them.
    is_unread: bool,
    /// The buffers that hold the batches; then, for each batch, the index of its buffer and its range there.
    buffers: SmallVec<TailBytes, 4>,
    batches: Vec<(usize, Range<usize>)>,
    facts: SegmentRecord,
    next_offset: i64,
}

impl<E: Env> PartitionLog<E> {
    /// Writes all batches to segments. With a checkpoint, adds the partition's state as of the last of them. Returns
    /// the number of bytes written.
    pub(crate) fn flush(&self, checkpoint: Option<&mut Builder>) -> Result<u64, FlushError> {
        self.flush_some(checkpoint, u64::MAX, i64::MAX).map(|piece| piece.bytes)
    }

    /// Writes about `bytes_max` bytes to segments. Unless the result has `is_last`, the caller must call this again, because the
    /// partition is no longer on the flusher's list of partitions to flush.
    pub(crate) fn flush_piece(&self, bytes_max: u64) -> Result<FlushedPiece, FlushError> {
        self.flush_some(None, bytes_max, i64::MAX)
    }

    /// Writes the batches below `offset` to segments. The caller must flush again.
    pub(super) fn flush_below(&self, offset: i64) -> Result<(), FlushError> {
        self.flush_some(None, u64::MAX, offset).map(drop)
    }

    fn flush_some(
        &self,
        checkpoint: Option<&mut Builder>,
        bytes_max: u64,
        upper: i64,
    ) -> Result<FlushedPiece, FlushError> {
        let mut files = self.files.lock();
        let flushed = self.flush_alone(checkpoint, bytes_max, upper, &mut files);
        if flushed.is_err() {
            self.mark_dirty(&mut self.state.lock());
        }
        flushed
    }

    fn flush_alone(
        &self,
        checkpoint: Option<&mut Builder>,
        bytes_max: u64,
        upper: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<FlushedPiece, FlushError> {
        self.check_replacements()?;
        let (end, is_last, removed, mut record, is_dirty) = {
            let mut state = self.state.lock();
            let is_dirty = std::mem::take(&mut state.file_work.is_dirty);
            if state.deleted {
                return Ok(FlushedPiece { bytes: 0, is_last: true });
            }
            if state.file_work.barrier_lsn > self.volume.wal.stable() {
                return Err(FlushError::NotDurable(state.file_work.barrier_lsn));
            }
            self.release_expired(&mut state);
            self.use_replacements(&mut state);
            let record: Option<PartitionRecord> =
                checkpoint.is_some().then(|| state.record(self.number, &self.id));
            let end =
                if record.is_some() { state.offsets.log_end } else { self.flush_end(&mut state) };
            let piece_end = piece_end(&state, bytes_max).min(end).min(upper);
            (piece_end, piece_end == end, state.file_work.removed.to_vec(), record, is_dirty)
        };
        self.remove_segment_files(&removed, written)?;
        self.finish_swaps(written)?;
        if is_dirty {
            self.remove_strays(written)?;
        }
        let bytes = self.write_batches(end, written)?;
        if is_dirty {
            self.truncate_file(written)?;
            self.roll_for_cleaner(written)?;
        }
        if let (Some(builder), Some(record)) = (checkpoint, record.as_mut()) {
            self.name_replacements(written)?;
            let mut state = self.state.lock();
            // A truncation may have left offsets without records at the end of the log. Count them as flushed, because recovery
            // expects the next segment to begin after them.
            if !state.deleted {
                state.offsets.flushed_end = state.offsets.flushed_end.max(record.log_end);
            }
            if !planted(Plant::SegmentSizeStale) {
                record.segments = state.segments.list.to_vec();
            }
            record.has_folder = state.file_work.has_folder;
            record.index_saved = state.segments.index_saved;
            let number = self.volume.checkpoints.begun.load(Ordering::Acquire);
            state.list_replacements(record, number);
            drop(state);
            builder.push(record);
        }
        Ok(FlushedPiece { bytes, is_last })
    }

    /// The offset up to which a flush writes. It leaves out records that the WAL writer is about to append directly. Otherwise the
    /// writer would find the files locked, and write those records to the write-ahead log too.
    fn flush_end(&self, state: &mut LogState) -> i64 {
        let wal = &self.volume.wal;
        let offsets = state.offsets;
        let is_direct = state.wal.direct_append_lsn > wal.checkpointed_lsn()
            && offsets.flushed_end >= offsets.durable_end;
        if is_direct && offsets.flushed_end < offsets.log_end {
            self.mark_dirty(state);
            return offsets.flushed_end;
        }
        offsets.log_end
    }

    /// Writes the batches in memory below `end` to segments. Returns the number of bytes.
    pub(super) fn write_batches(
        &self,
        end: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<u64, FlushError> {
        let mut bytes = 0;
        while let Some(chunk) = self.next_chunk(end, written)? {
            let is_last = chunk.next_offset >= end;
            let outcome = self.write_chunk(chunk, written).inspect_err(|_| {
                // The write has failed, but the indexes in memory already include its batches, and the file may hold a part of
                // them. So drop the indexes, and truncate the file before the next write.
                let mut state = self.state.lock();
                (state.segments.active, state.file_work.must_truncate) = (None, true);
            });
            match outcome {
                Err(_) if self.mark_last_if_gone() => continue,
                outcome => bytes += outcome?,
            }
            if is_last {
                break;
            }
        }
        Ok(bytes)
    }

    /// Writes the indexes of the last segment, so that the next start after a clean shutdown can read them.
    pub(crate) fn save_indexes(&self) -> Result<(), DiskError> {
        let mut written = self.files.lock();
        let saved = {
            let state = self.state.lock();
            if state.deleted || !state.file_work.has_folder {
                return Ok(());
            }
            state
                .segments
                .active
                .as_ref()
                .map(|active| (active.base_offset(), active.index_files()))
        };
        if let Some((base_offset, mut files)) = saved {
            files.txn = self.txn_index(base_offset, i64::MAX);
            self.write_indexes(base_offset, &files, &mut written)?;
            self.state.lock().segments.index_saved = true;
        }
        Ok(())
    }

    /// Collects the batches below `end` for the next write. Begins a new segment first if necessary.
    fn next_chunk(
        &self,
        end: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<Option<Chunk>, FlushError> {
        let now_ms = self.volume.env.wall_ms();
        let mut livelock = LivelockDetector::new();
        loop {
            let mut guard = self.state.lock();
            let state = &mut *guard;
            let flushed_end = state.offsets.flushed_end;
            // Compaction and truncation leave gaps between offsets, so the next batch may begin at or after `end`.
            let next = state.tail.from(flushed_end).next();
            let next = next.map(|batch| (batch.base_offset, batch.last_offset));
            let Some((first, last)) = next.filter(|(first, _)| flushed_end < end && *first < end)
            else {
                return Ok(None);
            };
            if !livelock.note(&self.volume.env, first, || format!("the flush of {}", self.id)) {
                let error = io::Error::other("no segment takes the next batch");
                return Err(DiskError::at("write", &self.folder())(error).into());
            }
            if !state.file_work.has_folder {
                drop(guard);
                self.make_folder(written)?;
                continue;
            }
            if state.segments.list.is_empty() {
                self.begin_segment(state, flushed_end, now_ms);
            }
            if !self.is_last_damaged(state)
                && let Some(chunk) = gather(state, end, now_ms)
            {
                return Ok(Some(Chunk { is_unread: self.is_unread(state), ..chunk }));
            }
            drop(guard);
            // The new segment's base offset is the end offset of the previous segment, because recovery looks for the file under
            // that name. The exception is a jump in offsets that is too large for the index's relative offsets.
            let base_offset = if is_out_of_reach(flushed_end, last) { first } else { flushed_end };
            self.roll(base_offset, now_ms, written)?;
        }
    }

    /// Whether new records can bypass the page cache, because nobody will read them from the segment soon. That holds on a
    /// follower, and if all readers get the records from memory. It never holds for compacted and internal topics, which the
    /// cleaner or a new coordinator reads, nor for a leader that uploads to tiered storage.
    fn is_unread(&self, state: &LogState) -> bool {
        let is_copy = matches!(state.role.source, AppendSource::Following(_))
            && !self.volume.options.serves_from_followers;
        let is_followed = |tail_start| state.readers.follow_tail(tail_start, self.volume.env.now());
        (is_copy || !state.config.tier.is_on && state.tail.start_offset().is_some_and(is_followed))
            && !state.config.cleanup_policy.compact
            && !self.id.topic.starts_with("__")
    }

    fn write_chunk(&self, chunk: Chunk, written: &mut Lazy<Unsynced>) -> Result<u64, FlushError> {
        let known = self.recent_file(&chunk);
        let is_known = known.is_some();
        let file = known.map_or_else(|| self.file_of(&chunk, written), Ok)?;
        let bytes = |(memory, range): &(usize, Range<usize>)| {
            let memory: &TailBytes = &chunk.buffers[*memory];
            memory.slices(range.clone())
        };
        let mut slices: Vec<&[u8]> = Vec::with_capacity(chunk.batches.len() + 1);
        slices.extend(chunk.batches.iter().flat_map(bytes).filter(|slice| !slice.is_empty()));
        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        if planted(Plant::FlushedBeforeWritten) {
            self.state.lock().offsets.flushed_end = chunk.next_offset;
        }
        let path = || self.log_path(chunk.base_offset);
        let failed = |error| DiskError::at("write", &path())(error);
        let range = chunk.position..chunk.position + length as u64;
        self.write_cached(&file, &slices, range, chunk.is_unread).map_err(failed)?;
        if !is_known {
            written.note_file(&path());
            let recent = RecentFile { base_offset: chunk.base_offset, file: Arc::downgrade(&file) };
            *self.recent.lock() = Some(Box::new(recent));
        }
        let mut state = self.state.lock();
        let last = state.segments.list.last_mut().expect("next_chunk made a segment");
        *last = chunk.facts;
        if state.segments.active.as_ref().is_some_and(|active| active.size() != chunk.facts.size) {
            // During the write, a reader rebuilt the indexes from a file without these batches.
            state.segments.active = None;
        }
        state.offsets.flushed_end = chunk.next_offset;
        (state.file_work.must_truncate, state.segments.index_saved) = (false, false);
        state.offsets.check();
        if chunk.fresh {
            // The segment has its first records, which starts the compaction lag. Tell the cleaner.
            self.note_changed(&state);
        }
        Ok(length as u64)
    }

    /// Returns the file of the previous write if `chunk` is simply appended to it, without creating or truncating a file.
    fn recent_file(&self, chunk: &Chunk) -> Option<OpenOf<E>> {
        if chunk.fresh || chunk.cut {
            return None;
        }
        let recent = self.recent.lock();
        let same = recent.as_ref().filter(|recent| recent.base_offset == chunk.base_offset);
        same.and_then(|recent| recent.file.upgrade())
    }

    /// Opens the file for a chunk, and truncates it if necessary.
    fn file_of(&self, chunk: &Chunk, written: &mut Lazy<Unsynced>) -> Result<OpenOf<E>, DiskError> {
        let path = self.log_path(chunk.base_offset);
        let handles = &self.volume.handles;
        let file = if chunk.fresh { handles.fresh(&path)? } else { handles.existing(&path)? };
        if chunk.fresh {
            written.note_folder(&self.folder());
        }
        if chunk.cut {
            file.forget_from(chunk.position);
            file.set_len(chunk.position).map_err(DiskError::at("cut", &path))?;
        }
        Ok(file)
    }

    pub(super) fn begin_segment(&self, state: &mut LogState, base_offset: i64, now_ms: i64) {
        let jitter_ms = match u64::try_from(state.config.segment_jitter_ms) {
            Ok(limit) if limit > 0 => (self.volume.env.random_u64() % limit).cast_signed(),
            _ => 0,
        };
        state.segments.list.push(SegmentRecord::empty(base_offset, now_ms));
        state.segments.active = Some(Box::new(Segment::new(base_offset, now_ms, jitter_ms)));
    }

    /// Ends the last segment, writes its indexes, and begins the next segment at `base_offset`. No batch lies between
    /// the two.
    pub(super) fn roll(
        &self,
        base_offset: i64,
        now_ms: i64,
        written: &mut Lazy<Unsynced>,
    ) -> Result<(), FlushError> {
        let (active, view) = {
            let state = self.state.lock();
            let record = *state.segments.list.last().expect("next_chunk made a segment");
            let view = SegmentView {
                record,
                is_last: true,
                end: base_offset,
                rewrites: state.segments.rewrites,
            };
            (state.segments.active.clone(), view)
        };
        let record = view.record;
        let path = self.log_path(record.base_offset);
        self.truncate_file(written)?;
        if record.size == 0 {
            // The empty segment has no file yet. Create it, because readers open every sealed segment.
            self.volume.handles.fresh(&path)?;
            written.note_file(&path);
        }
        let active = match active {
            Some(active) => *active,
            None if record.size == 0 => Segment::new(record.base_offset, record.created_ms, 0),
            None => self.rebuild_indexes(&view)?,
        };
        let (_, mut files) = active.seal(now_ms);
        files.txn = self.txn_index(record.base_offset, base_offset);
        self.write_indexes(record.base_offset, &files, written)?;
        let mut state = self.state.lock();
        state.segments.index_saved = false;
        state.offsets.flushed_end = state.offsets.flushed_end.max(base_offset);
        self.begin_segment(&mut state, base_offset, now_ms);
        self.note_changed(&state);
        Ok(())
    }

    /// The transaction index of a segment: aborted transactions that end at an offset in `from..to`.
    pub(super) fn txn_index(&self, from: i64, to: i64) -> Vec<u8> {
        let mut index = crate::read::index::TxnIndex::new();
        let state = self.state.lock();
        let inside = |last: i64| (from..to).contains(&last);
        state
            .derived
            .aborted
            .entries()
            .iter()
            .filter(|aborted| inside(aborted.last_offset))
            .for_each(|aborted| index.append(*aborted));
        index.encode()
    }

    pub(super) fn write_indexes(
        &self,
        base_offset: i64,
        files: &IndexFiles,
        written: &mut Lazy<Unsynced>,
    ) -> Result<(), DiskError> {
        let log = self.log_path(base_offset);
        let parts =
            [("index", &files.offset), ("timeindex", &files.time), ("txnindex", &files.txn)];
        for (suffix, bytes) in parts {
            if suffix == "txnindex" && bytes.is_empty() {
                continue;
            }
            let path = log.with_extension(suffix);
            let file = self.volume.handles.fresh(&path)?;
            file.write_all_at(bytes, 0).map_err(DiskError::at("write", &path))?;
            written.note_file(&path);
        }
        written.note_folder(&self.folder());
        Ok(())
    }
}

/// The offset at which a piece of about `bytes_max` bytes ends. If less than half that size would remain, the piece includes the
/// rest.
pub(super) fn piece_end(state: &LogState, bytes_max: u64) -> i64 {
    if bytes_max == u64::MAX {
        return i64::MAX;
    }
    let mut bytes = 0;
    let mut end = i64::MAX;
    for batch in state.tail.from(state.offsets.flushed_end) {
        if bytes >= bytes_max {
            end = end.min(batch.base_offset);
        }
        bytes += batch.len() as u64;
        if bytes > bytes_max + bytes_max / 2 && end < i64::MAX {
            return end;
        }
    }
    i64::MAX
}

/// Takes the next batches for the last segment, at most as many as fit one write. `None` if the first of them needs a
/// new segment.
fn gather(state: &mut LogState, end: i64, now_ms: i64) -> Option<Chunk> {
    let mut facts = *state.segments.list.last().expect("next_chunk made a segment");
    let position = facts.size;
    let mut batches = Vec::new();
    let mut bytes = 0;
    let mut next_offset = state.offsets.flushed_end;
    let mut buffers = SmallVec::new();
    let mut held = None;
    for batch in state.tail.from(state.offsets.flushed_end) {
        let length = batch.len();
        let full =
            bytes + length > WRITE_BYTES_MAX || batches.len() >= WRITE_BYTES_MAX / SLICE_BYTES_MIN;
        if batch.base_offset >= end || (full && bytes > 0) {
            break;
        }
        let incoming = Incoming {
            size: length as u64,
            max_timestamp: batch.max_timestamp,
            last_offset: batch.last_offset,
        };
        let must_roll = match &state.segments.active {
            Some(active) => active.roll_reason(&incoming, &state.config, now_ms).is_some(),
            // After a restart the indexes are not in memory, so decide from the segment's size and timestamps whether to roll.
            // `segment.ms` only counts once the broker has set the configuration, which is not yet the case during recovery.
            None => {
                facts.must_roll(&incoming, state.config.roll_bytes())
                    || state.is_configured
                        && facts.is_older(state.config.segment_ms, &incoming, now_ms)
            }
        };
        if must_roll {
            break;
        }
        if let Some(active) = &mut state.segments.active {
            active.add(&incoming, &state.config);
        }
        facts.note(batch.last_offset, batch.max_timestamp, length);
        facts.modified_ms = now_ms;
        bytes += length;
        next_offset = batch.last_offset + 1;
        if held != Some(batch.held) {
            held = Some(batch.held);
            buffers.push(batch.memory.clone());
        }
        batches.push((buffers.len() - 1, batch.range()));
    }
    let base_offset = facts.base_offset;
    let fresh = position == 0;
    let cut = state.file_work.must_truncate && position > 0;
    let chunk = Chunk {
        base_offset,
        position,
        fresh,
        cut,
        is_unread: false,
        buffers,
        batches,
        facts,
        next_offset,
    };
    (!chunk.batches.is_empty()).then_some(chunk)
}
