//! Reads what a truncation needs from a partition's segments: where to cut the last one, and the producers before the
//! cut. Changes nothing.

use std::io;

use bytes::Bytes;
use ottla_env::{Env, File};
use ottla_protocol::records::BatchHeader;

use super::PartitionLog;
use crate::checkpoint::SegmentRecord;
use crate::damage::DamageMark;
use crate::error::DiskError;
use crate::index::FileView;
use crate::producers::{KnownProducers, Producers, end_marker};
use crate::segment::{CheckedWalk, DamagedPart, SegmentPart};

/// State of a log below an offset.
pub(super) struct LogPrefix {
    /// The offset at which the log ends. A live cut makes it lower than the wanted one if damage reaches across that:
    /// the place of the cut is unknown, and a follower gets those records from the leader again.
    pub(super) offset: i64,
    /// Without the batches in memory from `end` on.
    pub(super) producers: Producers,
    pub(super) end: i64,
    /// The producers have seen every batch below `end`.
    pub(super) is_whole: bool,
    /// The segment that is cut, with only the batches below the offset.
    pub(super) cut: Option<SegmentRecord>,
    /// 1 plus the first offset of the last batch that stays in that segment; 0 if there is none.
    pub(super) reached: i64,
    /// Why the offset is lower, or why a segment could not be read.
    pub(super) damage: Option<String>,
    /// The damaged records that stay.
    pub(super) marks: Vec<DamageMark>,
}

/// The occasion of a cut.
#[derive(Debug, Clone, Copy)]
pub(super) enum CutKind {
    Live,
    /// A start repeats a cut. Anything may follow it in the file, because the flusher may have written there before the
    /// crash. Only the live cut's [`LogPrefix::reached`] tells such bytes from damaged records.
    Replayed {
        reached: i64,
    },
}

/// The part of a log to read.
struct PrefixQuestion {
    segments: Vec<SegmentRecord>,
    offset: i64,
    /// The producers of an earlier offset. Segments below it need not be read for them.
    known: KnownProducers,
    /// No batch behind `known` was deleted or cleaned.
    is_whole: bool,
    /// Gaps between segments are the cleaner's work, which keeps a marker as long as its records.
    is_compacted: bool,
    /// The producers at the log end.
    before: Producers,
    /// The offset at which the segments end.
    flushed_end: i64,
}

impl<E: Env> PartitionLog<E> {
    /// Reads the log below `offset`. The caller holds `files`, so the segments do not change.
    ///
    /// # Errors
    /// If the segment that is cut cannot be read, or for a reason that passes. Nothing may be cut then.
    pub(super) fn read_prefix(&self, offset: i64, kind: CutKind) -> Result<LogPrefix, DiskError> {
        let question = {
            let state = self.state.lock();
            let before = (*state.derived.producers).clone();
            let first = state.segments.list.first().map(|first| first.base_offset);
            let first = first.unwrap_or(state.offsets.flushed_end);
            let known = state.derived.known_producers(first..=offset);
            let is_whole = known.is_some() || (first == 0 && !state.cleaning.has_cleaned());
            // A log without producers need not be read for them.
            let at = if before.has_trace() { 0 } else { offset };
            let known = known.filter(|_| before.has_trace());
            PrefixQuestion {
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
        question: PrefixQuestion,
        kind: CutKind,
    ) -> Result<LogPrefix, DiskError> {
        let PrefixQuestion { segments, offset, known, is_whole, is_compacted, before, flushed_end } =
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
            // The file before this one may have been removed by hand.
            if segment.base_offset > prefix.end && !is_compacted {
                prefix.producers.pass_hole(&before);
            }
            let is_read = match self.read_below(
                &mut prefix,
                (segment, next_base.min(flushed_end)),
                (from, &before),
                is_cut.then_some((kind, is_compacted)),
            ) {
                // Like damage: only producers of these records are forgotten.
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

    /// Adds the batches of a segment to the prefix. `cut` also says whether the log is compacted. Returns false if the file is gone.
    fn read_below(
        &self,
        prefix: &mut LogPrefix,
        (segment, limit): (&SegmentRecord, i64),
        (from, before): (i64, &Producers),
        cut: Option<(CutKind, bool)>,
    ) -> Result<bool, DiskError> {
        let path = self.log_path(segment.base_offset);
        let file = match self.volume.handles.existing(&path) {
            // A later entry moves the log start past this segment, and its file is gone already.
            Err(error) if error.source.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        let unread = |error| DiskError::at("read", &path)(error);
        let mut kept = SegmentRecord::empty(segment.base_offset, segment.created_ms);
        kept.modified_ms = segment.modified_ms;
        let (mut end, mut reached, offset) = (segment.base_offset, 0, prefix.offset);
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
            // The replica may count as in sync, so it keeps the records behind the damage.
            (reached, end) = (end + 1, part.offsets.end);
            prefix.pass_damage(&mut kept, part, (from, before));
        }
        let Some((kind, is_compacted)) = cut else { return Ok(true) };
        // A whole batch may have a damaged offset. But the cleaner may have removed the last kept batch, or its file may be missing.
        let has_doubt = ends_in_damage || !is_compacted && kept.size < segment.size;
        match kind {
            CutKind::Live if ends_in_damage => {
                prefix.offset = end;
                prefix.damage =
                    Some(format!("{} is damaged at byte {}", path.display(), kept.size));
            }
            // The disk has damaged the last records since the live cut, and later records follow them.
            CutKind::Replayed { reached: live } if end < live && has_doubt => {
                let len = File::len(&**file).map_err(unread)?.min(segment.size);
                let source = FileView { size: len, ..source };
                let mut walk = CheckedWalk::new(kept.size, end..i64::MAX, Vec::new());
                walk.next_part(&source).map_err(unread)?;
                // Even if the file has lost them, a byte must stand for them: a reader takes none for compaction.
                let bytes = kept.size..walk.position().max(kept.size + 1);
                let part = DamagedPart { bytes, offsets: end..offset, mended: None };
                prefix.pass_damage(&mut kept, part, (from, before));
            }
            _ => {}
        }
        (prefix.cut, prefix.reached) = (Some(kept), reached);
        Ok(true)
    }
}

impl LogPrefix {
    /// Shows a batch to the producers, unless they know it because it lies below `from`.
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

    /// Keeps damaged bytes in their segment, so that a repair can write another replica's over them.
    fn pass_damage(
        &mut self,
        kept: &mut SegmentRecord,
        part: DamagedPart,
        known: (i64, &Producers),
    ) {
        let DamagedPart { bytes, offsets, mended } = part;
        let (bytes, mut timestamp) = (bytes.end - bytes.start, kept.max_timestamp);
        match mended {
            Some((header, batch)) => {
                self.pass_batch(&header, &batch, known);
                timestamp = header.max_timestamp;
            }
            None if offsets.end > known.0 => self.pass_hole(known.1),
            None => {}
        }
        kept.note(offsets.end - 1, timestamp, bytes as usize);
        if !offsets.is_empty() {
            self.marks.push(DamageMark { offsets, bytes, is_accepted: false });
        }
    }

    fn pass_hole(&mut self, before: &Producers) {
        self.producers.pass_hole(before);
        self.is_whole = false;
    }
}
