//! Reads what a truncation needs from a partition's segments: where to cut the last one, and the producers before the
//! cut. Changes nothing.

use ottla_env::Env;

use super::PartitionLog;
use crate::checkpoint::SegmentRecord;
use crate::error::{Corruption, DiskError};
use crate::index::FileView;
use crate::producers::{KnownProducers, Producers, end_marker};
use crate::segment::scan;

/// State of a log below an offset.
pub(super) struct LogPrefix {
    /// The offset at which the log ends. It is lower than the wanted one if there is damage between them: what follows
    /// the damage cannot be read, and a follower gets it from the leader again.
    pub(super) offset: i64,
    /// Without the batches in memory from `end` on.
    pub(super) producers: Producers,
    pub(super) end: i64,
    /// The producers have seen every batch below `end`.
    pub(super) is_whole: bool,
    /// The segment that is cut, with only the batches below the offset.
    pub(super) cut: Option<SegmentRecord>,
    /// Damage in the files.
    pub(super) damage: Option<String>,
}

/// The part of a log to read.
pub(super) struct PrefixQuestion {
    pub(super) segments: Vec<SegmentRecord>,
    pub(super) offset: i64,
    /// The producers of an earlier offset. Segments below it need not be read for them.
    pub(super) known: KnownProducers,
    /// No batch behind `known` was deleted or cleaned.
    pub(super) is_whole: bool,
    /// Gaps between segments are the cleaner's work, which keeps a marker as long as its records.
    pub(super) is_compacted: bool,
    /// The producers at the log end.
    pub(super) before: Producers,
    /// Whether the segments reach the offset, so that one may have to be cut.
    pub(super) cuts_segments: bool,
}

impl<E: Env> PartitionLog<E> {
    /// Reads the log below an offset.
    ///
    /// # Errors
    /// If the segment that is cut cannot be read, or for a reason that passes. Nothing may be cut then.
    pub(super) fn read_segments(&self, question: PrefixQuestion) -> Result<LogPrefix, DiskError> {
        let PrefixQuestion {
            segments,
            offset,
            known,
            is_whole,
            is_compacted,
            before,
            cuts_segments,
        } = question;
        let KnownProducers { at: from, producers } = known;
        let mut prefix =
            LogPrefix { offset, producers, end: from, is_whole, cut: None, damage: None };
        let kept = segments.partition_point(|segment| segment.base_offset < offset);
        for (index, segment) in segments[..kept].iter().enumerate() {
            let is_cut = cuts_segments && index + 1 == kept;
            let next_base = segments.get(index + 1).map_or(i64::MAX, |next| next.base_offset);
            if next_base <= from && !is_cut {
                continue;
            }
            // The file before this one may have been removed by hand.
            if segment.base_offset > prefix.end && !is_compacted {
                prefix.producers.pass_hole(&before);
            }
            let is_read = match self.read_below(&mut prefix, segment, from, is_cut) {
                // Like damage: only producers of these records are forgotten.
                Err(error) if !is_cut && !error.passes() => {
                    prefix.damage = Some(error.to_string());
                    false
                }
                read => read?,
            };
            if !is_read {
                prefix.producers.pass_hole(&before);
                prefix.is_whole = false;
            }
        }
        Ok(prefix)
    }

    /// Adds the batches of a segment to the prefix. Returns false if the prefix lacks some of them.
    fn read_below(
        &self,
        prefix: &mut LogPrefix,
        segment: &SegmentRecord,
        from: i64,
        is_cut: bool,
    ) -> Result<bool, DiskError> {
        let path = self.log_path(segment.base_offset);
        let file = match self.volume.handles.existing(&path) {
            // A later entry moves the log start past this segment, and its file is gone already.
            Err(error) if error.source.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        let mut cut = SegmentRecord::empty(segment.base_offset, segment.created_ms);
        cut.modified_ms = segment.modified_ms;
        let mut end = segment.base_offset;
        let offset = prefix.offset;
        let source = FileView { file: &**file, size: segment.size };
        let scanned = scan(&source, 0, |_, header, batch| {
            if header.last_offset() >= offset {
                return Err(Corruption::new(0, REACHED));
            }
            if header.base_offset >= from {
                prefix.producers.apply(header, end_marker(header, batch)?);
                prefix.end = header.next_offset();
            }
            end = header.next_offset();
            cut.note(header.last_offset(), header.max_timestamp, batch.len());
            Ok(())
        });
        let ended = scanned.map_err(DiskError::at("read", &path))?;
        let damage = ended.filter(|ended| ended.what != REACHED);
        if let Some(damage) = &damage {
            prefix.damage = Some(format!("{}: {damage}", path.display()));
            if is_cut {
                prefix.offset = end;
            }
        }
        if is_cut {
            prefix.cut = Some(cut);
        }
        // The log ends before damage in the segment that is cut.
        Ok(is_cut || damage.is_none())
    }
}

const REACHED: &str = "the offset is reached";
