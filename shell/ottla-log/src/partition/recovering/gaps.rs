//! Recovery of a log whose segment files are partly missing. The missing offsets become *gaps*. The log starts at its first
//! remaining segment, and keeps its log end offset so that no offset is reused.
//!
//! A *filler segment* at the end of a gap replaces the transaction markers that were lost in it.

use std::ops::Range;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;

use super::{FlushError, RecoveringLog};
use crate::error::DiskError;
use crate::read::index::FileView;
use crate::repair::aside::log_files;
use crate::segment::{CheckedWalk, SegmentPart};
use crate::write::checkpoint::SegmentRecord;
use crate::write::tail::BatchLocation;

impl<E: Env> RecoveringLog<E> {
    /// During replay, skips missing files: moves the log end offset to the next segment file below `wanted`, or else to
    /// `otherwise`. Returns the skipped offsets. `None` if there are none, or if the last segment is damaged rather than missing.
    pub(crate) fn skip_missing(
        &self,
        wanted: i64,
        otherwise: Option<i64>,
    ) -> Result<Option<Range<i64>>, DiskError> {
        let is_own = self.has_folder() || self.owns_folder()?;
        let files =
            if is_own { log_files(self.volume.env.disk(), &self.folder())? } else { Vec::new() };
        let mut state = self.state.lock();
        let last = state.segments.list.last().copied();
        let from = state.offsets.log_end;
        let is_damaged = files.iter().any(|(base_offset, length)| {
            last.is_some_and(|last| last.base_offset == *base_offset && last.size < *length)
        });
        let next = files.iter().map(|file| file.0).find(|base| from < *base && *base < wanted);
        if is_damaged || state.offsets.flushed_end != from {
            return Ok(None);
        }
        let Some(to) = next.or(otherwise) else {
            return Ok(None);
        };
        if last.is_some_and(|last| last.size == 0) {
            state.segments.list.pop();
            state.segments.active = None;
        }
        (state.offsets.log_end, state.offsets.flushed_end, state.offsets.durable_end) =
            (to, to, to);
        if !state.role.replicated {
            state.raise_high_watermark(to);
        }
        Ok(Some(from..to))
    }

    /// Finishes the recovery of a log with gaps. Moves the local log start offset to the first remaining segment. If the last
    /// records are missing, appends an empty batch, so that readers and followers can reach the log end offset.
    pub(crate) fn close_gaps(&self) -> Result<(), FlushError> {
        self.roll_after_gaps()?;
        self.flush(None)?;
        let gaps = self.gap_ranges();
        let (last, log_end) = {
            let mut state = self.state.lock();
            // Files that an operator has put back may lie below the local log start offset. Expire those segments first.
            let deleted = state.remove_expired();
            self.expire_segments(&mut state, &deleted, 0);
            let list = &state.segments.list;
            let log_end = state.offsets.log_end;
            let last = list.iter().rfind(|one| one.size > 0).copied();
            // Start the log at the first existing segment, even if the cleaner has emptied it. With a higher start offset, the
            // records of the gaps before that segment would look as if they had been deleted on purpose.
            let is_there = |base: i64| !gaps.iter().any(|gap| gap.contains(&base));
            let first = last
                .and(list.iter().find(|one| one.size > 0 || is_there(one.base_offset)))
                .copied();
            let expired =
                state.raise_local_log_start(first.map_or(log_end, |first| first.base_offset));
            self.expire_segments(&mut state, &expired, 0);
            // If only empty segments are left, drop them. An append to one of them would make it span the gap.
            let is_emptied = |one: &mut SegmentRecord| last.is_none() && one.base_offset < log_end;
            while state.segments.list.pop_if(is_emptied).is_some() {
                state.segments.active = None;
            }
            (last, log_end)
        };
        let Some(last) = last else { return Ok(()) };
        let path = self.log_path(last.base_offset);
        let file = self.volume.handles.existing(&path)?;
        let source = FileView { file: &**file, size: last.size };
        // Count damaged records as present, so that a damaged header is not mistaken for a gap. The damage is reported when it is
        // read.
        let mut walk = CheckedWalk::new(0, last.base_offset..log_end, Vec::new());
        let mut end = last.base_offset;
        while let Some(part) = walk.next_part(&source).map_err(DiskError::at("read", &path))? {
            end = match part {
                SegmentPart::Whole(header, _) => header.next_offset(),
                SegmentPart::Damaged(part) => part.offsets.end,
            };
        }
        if end < log_end { self.append_empty_batch(log_end - 1) } else { Ok(()) }
    }

    /// Begins a new segment after each gap for the replayed records that follow it. If they went into the segment before the gap,
    /// neither a filler segment nor the missing file would fit in between.
    fn roll_after_gaps(&self) -> Result<(), FlushError> {
        for gap in self.gap_ranges() {
            let offsets = self.state.lock().offsets;
            if !(offsets.flushed_end..offsets.log_end).contains(&gap.end) {
                continue;
            }
            if offsets.flushed_end < gap.end {
                // The write-ahead log has lost the records of this gap, so there are batches in memory on both sides of it. Flush
                // the earlier ones first.
                self.flush_below(gap.start)?;
                let mut state = self.state.lock();
                let is_empty =
                    |last: &mut SegmentRecord| last.size == 0 && last.base_offset >= gap.start;
                if state.segments.list.pop_if(is_empty).is_some() {
                    state.segments.active = None;
                }
                state.offsets.flushed_end = gap.end;
            }
            let last = self.state.lock().segments.list.last().copied();
            if last.is_some_and(|last| last.base_offset < gap.end) {
                self.roll(gap.end, self.volume.env.wall_ms(), &mut self.files.lock())?;
            }
        }
        Ok(())
    }

    /// Appends an empty batch at `offset`. It gets a segment of its own, which can be dropped if the missing file is put back.
    fn append_empty_batch(&self, offset: i64) -> Result<(), FlushError> {
        let now_ms = self.volume.env.wall_ms();
        let batch = self.empty_batch(offset);
        let header = BatchHeader::parse(&batch).expect("a built batch is whole");
        {
            let mut state = self.state.lock();
            while state.segments.list.pop_if(|last| last.size == 0).is_some() {
                state.segments.active = None;
            }
            (state.offsets.log_end, state.offsets.flushed_end) = (offset, offset);
            state.tail.push(&header, BatchLocation::replayed(batch));
            state.offsets.log_end = offset + 1;
        }
        self.roll(offset, now_ms, &mut self.files.lock())?;
        self.flush(None)?;
        let mut written = self.files.lock();
        self.roll(offset + 1, now_ms, &mut written)?;
        let path = self.log_path(offset + 1);
        self.volume.handles.fresh(&path)?;
        written.note_file(&path);
        Ok(())
    }
}
