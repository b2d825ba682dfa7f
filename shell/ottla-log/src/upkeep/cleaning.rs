//! One round of log compaction. It reads the dirty part of a log to learn the last offset of each key, then rewrites the sealed
//! segments without the superseded records. As in Kafka, a *group* of adjacent segments becomes one new segment.
//!
//! The round works in small steps, so that the caller can pause between them. It takes no lock that appends, reads or flushes wait
//! for, because the segments that it reads never change.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::{Env, contained};
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchHeader, Compression, RecordRefs, decompress,
};

use crate::cleaner::{
    CleanableRange, CleanedBatch, CleaningRules, KeyMap, SLOT_BYTES, TransactionTrack, groups,
};
use crate::error::{Corruption, DiskError};
use crate::partition::{PartitionLog, Replacement, RoundStart};
use crate::producers::end_marker;
use crate::read::index::{AbortedTransaction, FileView};
use crate::read::open_file::OpenOf;
use crate::segment::{BatchWalk, CheckedWalk, SegmentPart};
use crate::upkeep::segment_writer::SegmentWriter;
use crate::write::checkpoint::SegmentRecord;

/// Bytes that a step reads at least, unless the round ends before.
const STEP_BYTES: u64 = 1 << 20;

/// Limits of the log cleaner.
#[derive(Debug, Clone, Copy)]
pub struct CleaningLimits {
    /// Memory for the map of keys. A round ends early if the map is full.
    pub map_bytes: usize,
    /// The part of the map that may be used.
    pub map_load: f64,
}

/// Result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CleaningStep {
    /// Bytes that were read and written.
    pub bytes: u64,
    pub is_done: bool,
    /// Set if the round must wait for this many bytes of disk space. The space comes free when the flusher removes the files that
    /// the round has replaced, after the next checkpoint.
    pub awaits_room: Option<u64>,
}

/// Why a round ended early. The log is unchanged by its unfinished part.
#[derive(Debug)]
pub enum CleaningError {
    /// The log has changed, for example by a truncation or deletion. The next round begins again.
    Outdated,
    Disk(DiskError),
    /// The disk lacks this many free bytes, after subtracting the space that is kept for the node and its clients.
    NoRoom(u64),
    /// A segment is damaged. The cleaner must not touch it.
    Damaged(String),
}

impl std::fmt::Display for CleaningError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CleaningError::Outdated => f.write_str("the log has changed meanwhile"),
            CleaningError::Disk(error) => error.fmt(f),
            CleaningError::NoRoom(bytes) => {
                write!(f, "the disk has no room for a new segment of up to {bytes} bytes")
            }
            CleaningError::Damaged(what) => f.write_str(what),
        }
    }
}

impl std::error::Error for CleaningError {}

impl From<DiskError> for CleaningError {
    fn from(error: DiskError) -> CleaningError {
        CleaningError::Disk(error)
    }
}

/// Totals of a finished round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CleaningTotals {
    /// Size of the old segments.
    pub read_bytes: u64,
    /// Size of the new segments.
    pub kept_bytes: u64,
    pub keys: usize,
}

/// A round in progress.
pub struct Cleaning<E: Env> {
    log: Arc<PartitionLog<E>>,
    number: u64,
    range: CleanableRange,
    config: Arc<crate::config::LogConfig>,
    rules: CleaningRules,
    aborted: Vec<AbortedTransaction>,
    transactions: TransactionTrack,
    /// Segments that are still to be read for the map.
    unmapped: VecDeque<SegmentRecord>,
    /// The map is complete or full.
    is_mapped: bool,
    /// All segments below the end of the range. They are divided into groups once the map is complete.
    segments: Vec<SegmentRecord>,
    groups: VecDeque<Vec<SegmentRecord>>,
    /// The base offset of the segment after the last group.
    groups_end: i64,
    /// The base offsets of all segments of the round, rising.
    bases: Vec<i64>,
    reader: Option<SegmentReader<E>>,
    writer: Option<GroupWriter<E>>,
    totals: CleaningTotals,
}

/// The segment that is being read.
struct SegmentReader<E: Env> {
    record: SegmentRecord,
    file: OpenOf<E>,
    walk: BatchWalk,
    /// The file position after the last intact batch that was read.
    position: u64,
    /// The offsets that the remaining batches may have.
    offsets: Range<i64>,
}

impl<E: Env> SegmentReader<E> {
    /// Skips a damaged range if all its records are below the local log start offset, because such damage is never repaired.
    /// Returns whether it skipped anything.
    fn skip_deleted(&mut self, local_log_start: i64) -> bool {
        let source = FileView { file: &**self.file, size: self.record.size };
        match CheckedWalk::new(self.position, self.offsets.clone(), Vec::new()).next_part(&source) {
            Ok(Some(SegmentPart::Damaged(part))) if part.offsets.end <= local_log_start => {
                (self.position, self.offsets.start) = (part.bytes.end, part.offsets.end);
                self.walk = BatchWalk::new(self.position);
                true
            }
            _ => false,
        }
    }
}

/// The new segment that replaces a group of old segments.
struct GroupWriter<E: Env> {
    segment: SegmentWriter<E>,
    /// Segments of the group that are still to be read.
    unread: VecDeque<SegmentRecord>,
    /// Size of the old batches that are still to be read.
    unread_bytes: u64,
}

impl<E: Env> PartitionLog<E> {
    /// Begins a round of cleaning. `None` if the log needs none now. Allocating and freeing the key map takes milliseconds, so only
    /// callers that may block should call this or drop the result.
    pub fn clean(self: &Arc<Self>, limits: &CleaningLimits) -> Option<Cleaning<E>> {
        // Missing segment files may still be put back. Their records would need the later tombstones and transaction markers, so
        // the cleaner must not remove those yet.
        if self.awaits_records() {
            return None;
        }
        let env = self.env();
        let now_ms = env.wall_ms();
        let RoundStart { number, range, segments, aborted, config } = self.begin_round(now_ms)?;
        // The map needs at most one slot for each dirty offset.
        let dirty = usize::try_from(range.end - range.first_dirty).unwrap_or(usize::MAX);
        let keys_max = ((limits.map_bytes / SLOT_BYTES) as f64 * limits.map_load) as usize;
        let secret = [env.random_u64(), env.random_u64()];
        let rules = CleaningRules {
            keys: KeyMap::new(keys_max.min(dirty), limits.map_load, secret)
                .complete_from(range.first_dirty),
            mapped_end: range.first_dirty,
            round_end: range.end,
            now_ms,
            delete_retention_ms: config.delete_retention_ms,
            unpacked_bytes_max: usize::try_from(config.max_decompressed_message_bytes)
                .unwrap_or(usize::MAX),
            last_batches: self.last_batches(),
        };
        let after = segments.partition_point(|one| one.base_offset <= range.first_dirty);
        Some(Cleaning {
            log: Arc::clone(self),
            number,
            range,
            config,
            rules,
            transactions: TransactionTrack::new(aborted.clone()),
            aborted,
            unmapped: segments[after.saturating_sub(1)..].iter().copied().collect(),
            is_mapped: false,
            bases: segments.iter().map(|one| one.base_offset).collect(),
            segments,
            groups: VecDeque::new(),
            groups_end: 0,
            reader: None,
            writer: None,
            totals: CleaningTotals::default(),
        })
    }
}

impl<E: Env> Drop for Cleaning<E> {
    /// Ends the round. If the caller stops between two steps, unfinished files stay. The next round or the next start replaces or
    /// removes them.
    fn drop(&mut self) {
        self.log.end_round();
    }
}

impl<E: Env> Cleaning<E> {
    /// The log that is being cleaned.
    pub fn log(&self) -> &Arc<PartitionLog<E>> {
        &self.log
    }

    /// The work of the round so far.
    pub fn totals(&self) -> CleaningTotals {
        self.totals
    }

    /// Does a part of the work. Reads and writes the disk, so only for callers that may block.
    ///
    /// # Errors
    /// See [`CleaningError`]. The round is over then.
    pub fn step(&mut self) -> Result<CleaningStep, CleaningError> {
        let log = Arc::clone(&self.log);
        let Some(_open) = log.keep_open() else { return Err(CleaningError::Outdated) };
        let done = self.step_open();
        if let (Err(_), Some(writer)) = (&done, &self.writer) {
            log.remove_unfinished(writer.segment.base_offset());
        }
        // If the log has changed, its files may have been truncated or removed. That explains the error.
        done.map_err(
            |error| {
                if log.is_round_valid(self.number) { error } else { CleaningError::Outdated }
            },
        )
    }

    fn step_open(&mut self) -> Result<CleaningStep, CleaningError> {
        if !self.log.is_round_valid(self.number) {
            return Err(CleaningError::Outdated);
        }
        let mut step = CleaningStep { bytes: 0, is_done: false, awaits_room: None };
        let ahead = self.bytes_ahead();
        if ahead > 0 && !self.log.has_room_to_clean(ahead) {
            if self.writer.is_some() || !self.log.awaits_swaps() {
                return Err(CleaningError::NoRoom(ahead));
            }
            return Ok(CleaningStep { awaits_room: Some(ahead), ..step });
        }
        while step.bytes < STEP_BYTES {
            let done = if self.is_mapped { self.copy()? } else { self.map()? };
            let Some(count) = done else {
                self.log.note_round(self.range.first_dirty);
                return Ok(CleaningStep { is_done: true, ..step });
            };
            step.bytes += count;
            // End the step between two groups, so that the next step checks the free space for the next group.
            if self.is_mapped && self.writer.is_none() {
                break;
            }
        }
        Ok(step)
    }

    /// Upper limit for the bytes that the current group still has to write, or between groups, for the whole next group.
    fn bytes_ahead(&self) -> u64 {
        let size = |group: &[SegmentRecord]| group.iter().map(|one| one.size).sum();
        match (&self.writer, self.groups.front()) {
            (Some(writer), _) => writer.unread_bytes + writer.segment.pending_bytes(),
            (None, Some(next)) => size(next),
            // The segments are not divided into groups yet, so compute the first group here. If the key map fills up, that group
            // only gets smaller, so its size is still an upper limit.
            (None, None) => {
                let first = groups(&self.segments, self.range.end, &self.config);
                size(&self.segments[..first.first().copied().unwrap_or(0)])
            }
        }
    }

    /// Adds the keys of the next batch to the map. Returns the number of bytes read.
    fn map(&mut self) -> Result<Option<u64>, CleaningError> {
        let Some((header, batch)) = self.next_batch(|round| round.unmapped.pop_front())? else {
            (self.rules.mapped_end, self.is_mapped) = (self.range.end, true);
            return Ok(Some(0));
        };
        let marker = end_marker(&header, &batch).map_err(|error| self.damaged(&error))?;
        let is_dirty = header.last_offset() >= self.range.first_dirty;
        if header.is_control() {
            self.transactions.pass_marker(&header, marker);
        } else if (!self.transactions.pass_data(&header) || planted(Plant::AbortedKeyMapped))
            && is_dirty
        {
            // A panic while parsing records must only end this round, not the node.
            let mapped = contained(|| self.map_records(&header, &batch));
            self.is_mapped = !mapped.map_err(|panicked| self.damaged(&panicked))??;
        }
        if self.is_mapped {
            self.reader = None;
        } else if is_dirty {
            self.rules.mapped_end = header.next_offset();
        }
        Ok(Some(batch.len() as u64))
    }

    /// Returns false if the map is full.
    fn map_records(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<bool, CleaningError> {
        let packed = &batch[BATCH_HEADER_SIZE..];
        let codec = header.compression().map_err(|error| self.damaged(&error))?;
        let unpacked = match codec {
            Compression::None => None,
            _ if header.records_count == 0 => None,
            codec => {
                let unpacked = decompress(codec, packed, self.rules.unpacked_bytes_max);
                Some(unpacked.map_err(|error| self.damaged(&error))?)
            }
        };
        let mut keys = Vec::new();
        for record in RecordRefs::new(header, unpacked.as_deref().unwrap_or(packed)) {
            let record = record.map_err(|error| self.damaged(&error))?;
            if record.offset >= self.range.first_dirty {
                keys.extend(record.key.map(|key| (key, record.offset)));
            }
        }
        let taken = self.rules.keys.put(&keys);
        if let Some((_, last)) = keys[..taken].last() {
            self.rules.mapped_end = last + 1;
        }
        Ok(taken == keys.len())
    }

    /// Copies the next batch. Returns the number of bytes read and written, or `None` at the end of the round.
    fn copy(&mut self) -> Result<Option<u64>, CleaningError> {
        if self.writer.is_none() && !self.begin_group()? {
            return Ok(None);
        }
        let next = self.next_batch(|round| {
            round.writer.as_mut().and_then(|writer| writer.unread.pop_front())
        })?;
        let Some((header, batch)) = next else { return self.end_group().map(Some) };
        let clean = || self.rules.clean(&header, &batch, &mut self.transactions);
        let cleaned = contained(clean).unwrap_or_else(|panicked| Err(panicked.to_string()));
        let (cleaned, indexed) = cleaned.map_err(|what| self.damaged(&what))?;
        let writer = self.writer.as_mut().expect("the group has begun");
        writer.segment.aborted.extend(indexed);
        writer.unread_bytes = writer.unread_bytes.saturating_sub(batch.len() as u64);
        if cleaned != CleanedBatch::Unchanged
            && header.delete_horizon_ms().is_some_and(|ms| ms <= self.rules.now_ms)
        {
            self.log.note_purged(header.next_offset());
        }
        let kept = match cleaned {
            CleanedBatch::Unchanged => Some(batch.clone()),
            CleanedBatch::Rewritten(rewritten) => Some(rewritten),
            CleanedBatch::Removed => None,
        };
        let read = batch.len() as u64;
        self.totals.read_bytes += read;
        let Some(kept) = kept else { return Ok(Some(read)) };
        writer.segment.push(&kept)?;
        self.totals.kept_bytes += kept.len() as u64;
        Ok(Some(read + kept.len() as u64))
    }

    /// Begins the next group, after the map is complete. Returns false if there is none.
    fn begin_group(&mut self) -> Result<bool, CleaningError> {
        if !self.segments.is_empty() {
            let segments = std::mem::take(&mut self.segments);
            let mapped = segments.partition_point(|one| one.base_offset < self.rules.mapped_end);
            let end = segments.get(mapped).map_or(self.range.end, |next| next.base_offset);
            let mut rest = segments[..mapped].iter().copied();
            for count in groups(&segments[..mapped], end, &self.config) {
                self.groups.push_back(rest.by_ref().take(count).collect());
            }
            if planted(Plant::AbortedRecordsKept) {
                self.aborted.clear();
            }
            self.transactions = TransactionTrack::new(std::mem::take(&mut self.aborted));
            self.totals.keys = self.rules.keys.keys_count();
            self.groups_end = end;
        }
        let Some(old) = self.groups.pop_front() else { return Ok(false) };
        self.rules.last_batches = self.log.last_batches();
        self.writer = Some(GroupWriter {
            unread_bytes: old.iter().map(|one| one.size).sum(),
            unread: old.iter().copied().collect(),
            segment: SegmentWriter::create(&self.log, old, Arc::clone(&self.config))?,
        });
        Ok(true)
    }

    /// Completes the files of a group and hands them to the log. Returns the number of bytes written.
    fn end_group(&mut self) -> Result<u64, CleaningError> {
        let mut segment = self.writer.take().expect("the group has begun").segment;
        let base_offset = segment.base_offset();
        let written = segment.complete();
        let end = self.groups.front().map_or(self.groups_end, |next| next[0].base_offset);
        let cleaned_end = self.groups.is_empty().then_some(self.rules.mapped_end);
        let replacement = Replacement { cleaned_end, ..segment.into_replacement(end) };
        let is_taken = written.is_ok() && self.log.take_cleaned(self.number, replacement);
        if !is_taken {
            self.log.remove_unfinished(base_offset);
        }
        let bytes = written?;
        if is_taken { Ok(bytes) } else { Err(CleaningError::Outdated) }
    }

    /// The next batch of the segment that is being read, or of the one that `next` returns.
    fn next_batch(
        &mut self,
        mut next: impl FnMut(&mut Self) -> Option<SegmentRecord>,
    ) -> Result<Option<(BatchHeader, Bytes)>, CleaningError> {
        loop {
            if self.reader.is_none() {
                let Some(record) = next(self) else { return Ok(None) };
                let file = self.log.open_sealed(record.base_offset)?;
                let after = self.bases.partition_point(|base| *base <= record.base_offset);
                let end = self.bases.get(after).copied().unwrap_or(self.range.end);
                let walk = BatchWalk::new(0);
                let offsets = record.base_offset..end;
                self.reader = Some(SegmentReader { record, file, walk, position: 0, offsets });
            }
            let Some(reader) = &mut self.reader else { continue };
            let source = self.log.volume().scheduled(&**reader.file, reader.record.size);
            let next = reader.walk.next_batch(&source);
            match next.map_err(|error| DiskError::at("read", &self.log.folder())(error))? {
                Ok(Some((position, header, batch))) => {
                    // The CRC does not cover the base offset, so check it here. With a wrong offset, the key map would point to
                    // another key's record.
                    let Range { start, end } = reader.offsets;
                    if header.base_offset < start || header.last_offset() >= end {
                        let what = format!("offset {} is out of order", header.base_offset);
                        return Err(self.damaged(&Corruption::new(position, what)));
                    }
                    reader.offsets.start = header.next_offset();
                    reader.position = position + batch.len() as u64;
                    return Ok(Some((header, batch)));
                }
                Ok(None) => self.reader = None,
                Err(_) if reader.skip_deleted(self.log.offsets().local_log_start_offset.get()) => {}
                Err(damage) => return Err(self.damaged(&damage)),
            }
        }
    }

    /// The error for damage in the segment that is being read.
    fn damaged(&self, what: &dyn std::fmt::Display) -> CleaningError {
        let base_offset = self.reader.as_ref().map_or(-1, |reader| reader.record.base_offset);
        CleaningError::Damaged(format!("segment {base_offset:020}.log is damaged: {what}"))
    }
}
