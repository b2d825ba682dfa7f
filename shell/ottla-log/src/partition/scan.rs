//! Reads what a truncation needs from a partition's segments: where to cut the last one, and the producers before the
//! cut. Changes nothing.

use std::io;
use std::ops::Range;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;

use super::PartitionLog;
use crate::checkpoint::SegmentRecord;
use crate::error::{Corruption, DiskError};
use crate::index::{FileView, ReadAt};
use crate::producers::{KnownProducers, Producers, end_marker};
use crate::segment::{BatchWalk, HeaderWalk};

/// State of a log below an offset.
pub(super) struct LogPrefix {
    /// The offset at which the log ends. It is lower than the wanted one if a header between them is damaged: the
    /// batches behind it cannot be found, and a follower gets them from the leader again.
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
    /// The offset at which the segments end.
    pub(super) flushed_end: i64,
}

impl<E: Env> PartitionLog<E> {
    /// Reads the log below an offset.
    ///
    /// # Errors
    /// If the segment that is cut cannot be read, or for a reason that passes. Nothing may be cut then.
    pub(super) fn read_segments(&self, question: PrefixQuestion) -> Result<LogPrefix, DiskError> {
        let PrefixQuestion { segments, offset, known, is_whole, is_compacted, before, flushed_end } =
            question;
        let KnownProducers { at: from, producers } = known;
        let mut prefix =
            LogPrefix { offset, producers, end: from, is_whole, cut: None, damage: None };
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
                is_cut,
            ) {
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
        (segment, limit): (&SegmentRecord, i64),
        (from, before): (i64, &Producers),
        is_cut: bool,
    ) -> Result<bool, DiskError> {
        let path = self.log_path(segment.base_offset);
        let file = match self.volume.handles.existing(&path) {
            // A later entry moves the log start past this segment, and its file is gone already.
            Err(error) if error.source.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        let unread = |error| DiskError::at("read", &path)(error);
        let mut cut = SegmentRecord::empty(segment.base_offset, segment.created_ms);
        cut.modified_ms = segment.modified_ms;
        let (mut end, offset) = (segment.base_offset, prefix.offset);
        let source = FileView { file: &**file, size: segment.size };
        let mut walk = BatchWalk::new(0);
        loop {
            let damage = match walk.next_batch(&source).map_err(unread)? {
                Ok(None) => break,
                // No checksum covers the base offset, so a hole before a batch needs the next one as a witness.
                Ok(Some((at, header, _)))
                    if header.base_offset != end
                        && !is_in_order(&source, at, &header, end..limit).map_err(unread)? =>
                {
                    Corruption::new(at, format!("offset {} is out of order", header.base_offset))
                }
                Ok(Some((_, header, _))) if header.last_offset() >= offset => break,
                Ok(Some((_, header, batch))) => match end_marker(&header, &batch) {
                    Ok(marker) => {
                        if header.base_offset >= from {
                            prefix.producers.apply(&header, marker);
                            prefix.end = header.next_offset();
                        }
                        end = header.next_offset();
                        cut.note(header.last_offset(), header.max_timestamp, batch.len());
                        continue;
                    }
                    Err(damage) => damage,
                },
                Err(damage) => damage,
            };
            prefix.damage = Some(format!("{}: {damage}", path.display()));
            if !is_cut {
                return Ok(false);
            }
            // The replica may count as in sync, so it keeps the records behind a damaged batch if it can find them.
            let Some(header) = header_below(&source, cut.size, end..offset).map_err(unread)? else {
                prefix.offset = end;
                break;
            };
            end = header.next_offset();
            if end > from {
                prefix.producers.pass_hole(before);
                prefix.is_whole = false;
            }
            cut.note(header.last_offset(), cut.max_timestamp, header.size_in_bytes());
            walk = BatchWalk::new(cut.size);
        }
        if is_cut {
            prefix.cut = Some(cut);
        }
        Ok(true)
    }
}

/// The header of the damaged batch at `position`, if its length is right and its offsets lie within `offsets`.
fn header_below(
    source: &impl ReadAt,
    position: u64,
    offsets: Range<i64>,
) -> io::Result<Option<BatchHeader>> {
    let Some(header) = header_at(source, position)? else { return Ok(None) };
    let next = position + header.size_in_bytes() as u64;
    let is_framed = next == source.size() || header_at(source, next)?.is_some();
    Ok((is_framed && is_in_order(source, position, &header, offsets)?).then_some(header))
}

/// Whether the batch at `position` lies within `offsets`, and below the next batch.
fn is_in_order(
    source: &impl ReadAt,
    position: u64,
    header: &BatchHeader,
    offsets: Range<i64>,
) -> io::Result<bool> {
    let next = header_at(source, position + header.size_in_bytes() as u64)?;
    let end = next.map_or(offsets.end, |next| next.base_offset.min(offsets.end));
    Ok(offsets.start <= header.base_offset && header.last_offset() < end)
}

fn header_at(source: &impl ReadAt, position: u64) -> io::Result<Option<BatchHeader>> {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match HeaderWalk::short(source, position).next_batch() {
        Err(error) if matches!(error.kind(), InvalidData | UnexpectedEof) => Ok(None),
        found => Ok(found?.map(|(_, header)| header)),
    }
}
