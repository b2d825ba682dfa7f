//! Reads what a truncation needs from a partition's segments: the byte position at which to truncate, and the producer state before
//! that point. Changes nothing.
//!
//! The part of the log that the truncation keeps is called the *prefix*. A truncation is either *live*, or *replayed* from the
//! write-ahead log by recovery.

use std::io;

use bytes::Bytes;
use ottla_env::{Env, File};
use ottla_protocol::records::BatchHeader;

use super::PartitionLog;
use crate::error::DiskError;
use crate::producers::{KnownProducers, Producers, end_marker};
use crate::read::index::FileView;
use crate::repair::damage::MarkedRange;
use crate::segment::{CheckedWalk, DamagedPart, SegmentPart};
use crate::write::checkpoint::SegmentRecord;

/// The state of a log below the truncation offset.
pub(super) struct LogPrefix {
    /// The offset at which the log will end. A live truncation lowers it if damage spans the requested offset, because the byte
    /// position is then unknown. A follower refetches those records from the leader.
    pub(super) offset: i64,
    /// The producer state from the batches below `end`. The caller adds the later batches, which are in memory.
    pub(super) producers: Producers,
    pub(super) end: i64,
    /// `producers` was built from every batch below `end`; none was deleted, cleaned or unreadable.
    pub(super) is_whole: bool,
    /// The segment that is truncated, with only the batches below the offset.
    pub(super) cut: Option<SegmentRecord>,
    /// 1 plus the base offset of the last batch that stays in that segment; 0 if there is none. The WAL entry stores it for replay.
    pub(super) reached: i64,
    /// Describes the damage that has lowered `offset`, or that made a segment unreadable.
    pub(super) damage: Option<String>,
    /// The damaged records that stay.
    pub(super) marks: Vec<MarkedRange>,
}

/// Whether a truncation happens now or is being replayed.
#[derive(Debug, Clone, Copy)]
pub(super) enum TruncationKind {
    Live,
    /// Recovery repeats a truncation. Any bytes may follow the truncation point in the file, because the flusher may have written
    /// there before the crash. Only the [`LogPrefix::reached`] of the original truncation tells such bytes from damaged records.
    Replayed {
        reached: i64,
    },
}

/// The part of a log to read.
struct PrefixQuery {
    segments: Vec<SegmentRecord>,
    offset: i64,
    /// A snapshot of the producer state at an earlier offset. The segments below that offset need not be read.
    known: KnownProducers,
    /// No batch after `known` was deleted or cleaned.
    is_whole: bool,
    /// Skipped offsets between segments come from the cleaner. That loses no transaction outcome, because it keeps a marker as long
    /// as its records.
    is_compacted: bool,
    /// The producers at the log end offset.
    before: Producers,
    /// The offset at which the segments end.
    flushed_end: i64,
}

impl<E: Env> PartitionLog<E> {
    /// Reads the log below `offset`. The caller holds `files`, so the segments do not change.
    ///
    /// # Errors
    /// If the segment to truncate cannot be read, or on a transient error. Nothing may be truncated then.
    pub(super) fn read_prefix(
        &self,
        offset: i64,
        kind: TruncationKind,
    ) -> Result<LogPrefix, DiskError> {
        let question = {
            let state = self.state.lock();
            let before = (*state.derived.producers).clone();
            let first = state.segments.list.first().map(|first| first.base_offset);
            let first = first.unwrap_or(state.offsets.flushed_end);
            let known = state.derived.known_producers(first..=offset);
            let is_whole = known.is_some() || (first == 0 && !state.cleaning.has_cleaned());
            // If the log has never had producer state, there is none to rebuild, so start reading at the truncation offset.
            let at = if before.has_trace() { 0 } else { offset };
            let known = if before.has_trace() { known } else { None };
            PrefixQuery {
                segments: state.segments.list.to_vec(),
                offset,
                known: known.unwrap_or(KnownProducers { at, producers: Producers::new() }),
                is_whole,
                is_compacted: state.config.cleanup_policy.compact || state.cleaning.has_cleaned(),
                before,
                flushed_end: state.offsets.flushed_end,
            }
        };
        self.read_segments(question, kind)
    }

    fn read_segments(
        &self,
        question: PrefixQuery,
        kind: TruncationKind,
    ) -> Result<LogPrefix, DiskError> {
        let PrefixQuery { segments, offset, known, is_whole, is_compacted, before, flushed_end } =
            question;
        let KnownProducers { at: from, producers } = known;
        let mut prefix = LogPrefix {
            offset,
            producers,
            end: from,
            is_whole,
            cut: None,
            reached: 0,
            damage: None,
            marks: Vec::new(),
        };
        let kept = segments.partition_point(|segment| segment.base_offset < offset);
        for (index, segment) in segments[..kept].iter().enumerate() {
            let is_cut = flushed_end > offset && index + 1 == kept;
            let next_base = segments.get(index + 1).map_or(i64::MAX, |next| next.base_offset);
            if next_base <= from && !is_cut {
                continue;
            }
            // Offsets are missing before this segment, perhaps because an operator removed a file. Any transaction may have ended
            // there.
            if segment.base_offset > prefix.end && !is_compacted {
                prefix.producers.pass_hole(&before);
            }
            let is_read = match self.read_below(
                &mut prefix,
                segment,
                next_base.min(flushed_end),
                from,
                &before,
                is_cut.then_some((kind, is_compacted)),
            ) {
                // Treat an unreadable earlier segment like damage: only the producer state from its records is lost.
                Err(error) if !is_cut && !error.passes() => {
                    prefix.damage = Some(error.to_string());
                    false
                }
                read => read?,
            };
            if !is_read {
                prefix.pass_hole(&before);
            }
        }
        Ok(prefix)
    }

    /// Adds the batches of a segment to the prefix. `cut` is set for the segment that is truncated, and also says whether the log
    /// is compacted. Returns false if the file is missing.
    fn read_below(
        &self,
        prefix: &mut LogPrefix,
        segment: &SegmentRecord,
        limit: i64,
        from: i64,
        before: &Producers,
        cut: Option<(TruncationKind, bool)>,
    ) -> Result<bool, DiskError> {
        let path = self.log_path(segment.base_offset);
        let file = match self.volume.handles.existing(&path) {
            // During replay, the file may already be gone because a later entry moves the log start offset past it.
            Err(error) if error.source.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        let unread = |error| DiskError::at("read", &path)(error);
        let mut kept = SegmentRecord::empty(segment.base_offset, segment.created_ms);
        kept.modified_ms = segment.modified_ms;
        let mut end = segment.base_offset;
        let mut reached = 0;
        let offset = prefix.offset;
        let source = FileView { file: &**file, size: segment.size };
        let mut walk = CheckedWalk::new(0, end..limit, Vec::new());
        let mut ends_in_damage = false;
        while end < offset {
            let part = match walk.next_part(&source).map_err(unread)? {
                Some(SegmentPart::Whole(header, batch)) if header.last_offset() < offset => {
                    prefix.pass_batch(&header, &batch, (from, before));
                    kept.note(header.last_offset(), header.max_timestamp, batch.len());
                    (reached, end) = (header.base_offset + 1, header.next_offset());
                    continue;
                }
                Some(SegmentPart::Damaged(part)) => part,
                _ => break,
            };
            ends_in_damage = part.offsets.end > offset;
            if ends_in_damage {
                break;
            }
            // Keep the records after the damage, because the replica may count as in sync.
            (reached, end) = (end + 1, part.offsets.end);
            prefix.pass_damage(&mut kept, part, (from, before));
        }
        let Some((kind, is_compacted)) = cut else { return Ok(true) };
        // If the scan stopped before the end of the segment, a batch with a valid CRC may have a damaged base offset. In a
        // compacted log that proves nothing, because the cleaner may have removed the last kept batch.
        let has_doubt = ends_in_damage || !is_compacted && kept.size < segment.size;
        match kind {
            TruncationKind::Live if ends_in_damage => {
                prefix.offset = end;
                prefix.damage =
                    Some(format!("{} is damaged at byte {}", path.display(), kept.size));
            }
            // The original truncation kept more records than can be read now, so they were damaged since. Keep their bytes and mark
            // them.
            TruncationKind::Replayed { reached: live } if end < live && has_doubt => {
                let len = File::len(&**file).map_err(unread)?.min(segment.size);
                let source = FileView { size: len, ..source };
                let mut walk = CheckedWalk::new(kept.size, end..i64::MAX, Vec::new());
                walk.next_part(&source).map_err(unread)?;
                // Keep at least one byte for them, even if the file is too short. With no bytes, a reader would mistake the skipped
                // offsets for compaction.
                let bytes = kept.size..walk.position().max(kept.size + 1);
                let part = DamagedPart { bytes, offsets: end..offset, repaired: None };
                prefix.pass_damage(&mut kept, part, (from, before));
            }
            _ => {}
        }
        (prefix.cut, prefix.reached) = (Some(kept), reached);
        Ok(true)
    }
}

impl LogPrefix {
    /// Applies a batch to the producer state, unless it lies below `from` and so is already in the snapshot.
    fn pass_batch(&mut self, header: &BatchHeader, batch: &Bytes, known: (i64, &Producers)) {
        let (from, before) = known;
        if header.base_offset < from {
            return;
        }
        match end_marker(header, batch) {
            Ok(marker) => {
                self.producers.apply(header, marker);
                self.end = header.next_offset();
            }
            Err(_) => self.pass_hole(before),
        }
    }

    /// Keeps damaged bytes in their segment, so that a repair can overwrite them with another replica's batches.
    fn pass_damage(
        &mut self,
        kept: &mut SegmentRecord,
        part: DamagedPart,
        known: (i64, &Producers),
    ) {
        let DamagedPart { bytes, offsets, repaired } = part;
        let bytes = bytes.end - bytes.start;
        let mut timestamp = kept.max_timestamp;
        match repaired {
            Some((header, batch)) => {
                self.pass_batch(&header, &batch, known);
                timestamp = header.max_timestamp;
            }
            None if offsets.end > known.0 => self.pass_hole(known.1),
            None => {}
        }
        kept.note(offsets.end - 1, timestamp, bytes as usize);
        if !offsets.is_empty() {
            self.marks.push(MarkedRange { offsets, bytes, is_accepted: false });
        }
    }

    fn pass_hole(&mut self, before: &Producers) {
        self.producers.pass_hole(before);
        self.is_whole = false;
    }
}
