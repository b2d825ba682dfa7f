//! Handles damaged bytes in a segment. It finds their extent, records their offsets as a *damage mark* for the repair task, and
//! serves the intact batches around them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::{Advice, Disk, Env, OpenOptions};
use ottla_protocol::records::BatchHeader;
use smallvec::SmallVec;

use super::cold::{SegmentView, io_error};
use super::{LogState, PartitionLog};
use crate::error::DiskError;
use crate::fault::ReadError;
use crate::options::Slices;
use crate::read::open_file::OpenFile;
use crate::read::salvage::SalvagedFile;
use crate::repair::damage::{Damage, MarkedRange};
use crate::segment::names::SegmentFileKind;
use crate::segment::{BatchRunLimits, CheckedWalk, DamagedPart, HeaderWalk, Segment, SegmentPart};
use crate::write::checkpoint::SegmentRecord;

pub(super) type SalvagedOf<E> = SalvagedFile<<<E as Env>::Disk as Disk>::File>;

/// If a marked range is larger than this, a read fails at once instead of scanning the range again.
const SEARCHED_BYTES_MAX: u64 = 8 << 20;

impl<E: Env> PartitionLog<E> {
    /// The offset ranges that are marked as damaged, from the local log start offset on, in ascending order. Reads no file.
    pub fn damage(&self) -> Vec<Damage> {
        let marks = self.volume.damage.of(self.number).into_iter();
        let named = |MarkedRange { offsets, is_accepted, .. }| {
            let offsets =
                offsets.start.max(self.offsets().local_log_start_offset.get())..offsets.end;
            (!offsets.is_empty()).then(|| Damage { id: self.id.clone(), offsets, is_accepted })
        };
        marks.filter_map(named).collect()
    }

    /// Whether any records of the log are marked as damaged.
    pub fn is_damaged(&self) -> bool {
        !self.damage().is_empty()
    }

    /// The number of repairs in the log's directory since startup. A reader that has failed may retry once this number has risen.
    pub fn repairs_in_directory(&self) -> u64 {
        self.volume.damage.counts.repairs.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Whether the active segment has a damage mark. No more batches are appended to it then.
    pub(super) fn is_last_damaged(&self, state: &LogState) -> bool {
        let is_in_last = |mark: &MarkedRange| {
            let last = state.segments.list.last().filter(|last| last.size > 0);
            last.is_some_and(|last| {
                (last.base_offset..state.offsets.flushed_end).contains(&mark.offsets.start)
            })
        };
        self.volume.damage.of(self.number).iter().any(is_in_last)
    }

    /// Marks the active segment as damaged if its file was removed. Returns true if it is marked, so that the next batches go to a
    /// new segment.
    pub(super) fn mark_last_if_gone(&self) -> bool {
        let last = {
            let state = self.state.lock();
            let last = state.segments.list.last().filter(|last| last.size > 0);
            last.and_then(|last| super::cold::view_in(&state, last.base_offset))
        };
        let (Some(view), disk) = (last, self.volume.env.disk()) else { return false };
        let SegmentRecord { base_offset, size, .. } = view.record;
        let exists = |path: std::path::PathBuf| disk.try_exists(&path).ok();
        if (exists(self.log_path(base_offset)), exists(self.folder())) != (Some(false), Some(true))
        {
            return false;
        }
        let part = DamagedPart { bytes: 0..size, offsets: base_offset..view.end, repaired: None };
        self.mark(&view, &part, Some("the file is gone"));
        self.is_last_damaged(&self.state.lock())
    }

    /// Marks a part of a segment as damaged and logs it, unless the log has changed since `view`.
    pub(super) fn mark(&self, view: &SegmentView, part: &DamagedPart, failure: Option<&str>) {
        let state = self.state.lock();
        let is_current = !state.deleted && state.segments.rewrites == view.rewrites;
        if !is_current
            || part.offsets.is_empty()
            || part.offsets.end <= state.offsets.local_log_start
        {
            return;
        }
        let offsets = part.offsets.clone();
        let bytes = part.bytes.end - part.bytes.start;
        let is_new =
            self.volume.damage.add(self.number, MarkedRange { offsets, bytes, is_accepted: false });
        drop(state);
        if is_new {
            tracing::error!(
                path = %self.log_path(view.record.base_offset).display(), byte = part.bytes.start, bytes,
                cause = failure.unwrap_or("the bytes are no valid batches"),
                "the offsets {} to {} of {} are damaged; the node repairs them if a replica has them. Check the disk",
                part.offsets.start, part.offsets.end - 1, self.id
            );
        }
    }

    /// Updates the damage marks after a truncation. Removes the marks that reach past the `kept` offsets, and adds those that the
    /// truncation has `found`. Returns the marks that are new.
    pub(super) fn mark_kept(
        &self,
        mut found: Vec<MarkedRange>,
        kept: Range<i64>,
    ) -> Vec<MarkedRange> {
        // Keep marks from the manifest, which have size 0. If this truncation is being replayed, they may describe records that
        // were written after it.
        self.volume
            .damage
            .update(self.number, |mark| mark.bytes == 0 || mark.offsets.end <= kept.end);
        found.retain(|mark| {
            mark.offsets.end > kept.start && self.volume.damage.add(self.number, mark.clone())
        });
        found
    }

    /// Logs damage that a truncation has found.
    pub(super) fn report_mark(&self, mark: &MarkedRange) {
        tracing::error!(
            path = %self.folder().display(), bytes = mark.bytes,
            "the offsets {} to {} of {} are damaged; the node repairs them if a replica has them. Check the disk",
            mark.offsets.start, mark.offsets.end - 1, self.id
        );
    }

    /// The slow read, used after the normal one has failed: returns the intact batches from the first of `offsets` up to the next
    /// damage. `None` if there are none.
    pub(super) fn read_around_damage(
        &self,
        view: &SegmentView,
        offsets: Range<i64>,
        limits: BatchRunLimits,
    ) -> Result<Option<Slices>, ReadError> {
        let path = self.log_path(view.record.base_offset);
        let from = offsets.start;
        let is_known =
            |mark: &MarkedRange| mark.offsets.contains(&from) && mark.bytes > SEARCHED_BYTES_MAX;
        if let Some(mark) = self.volume.damage.of(self.number).into_iter().find(is_known) {
            return Err(unreadable(path, &mark.offsets, None));
        }
        let source =
            SalvagedFile::new(self.open_file(view, SegmentFileKind::Log), view.record.size);
        let source = source.map_err(|error| io_error(&error.path, &error.source))?;
        let mut walk = self.walk_near(view, from, &source)?;
        let mut found = Vec::new();
        let mut next_offset = from;
        while let Some(part) = walk.next_part(&source).map_err(|error| io_error(&path, &error))? {
            let (header, batch) = match self.readable(view, part, &source) {
                Ok(readable) => readable,
                Err(damaged) if damaged.end <= from => continue,
                Err(damaged) if found.is_empty() && damaged.start < offsets.end => {
                    return Err(unreadable(path, &damaged, source.failure()));
                }
                Err(_) => break,
            };
            if header.last_offset() >= offsets.end {
                break;
            }
            if header.last_offset() < from {
                continue;
            }
            if found.len() + batch.len() > limits.max_bytes
                && !(found.is_empty() && limits.min_one_batch)
            {
                return Ok(Some(slices(found, next_offset)));
            }
            found.extend_from_slice(&batch);
            next_offset = header.next_offset();
        }
        Ok((!found.is_empty()).then(|| slices(found, next_offset)))
    }

    /// Returns the batch that a scan has found in a segment, or the offsets of the damaged bytes if there is no readable batch.
    /// Damaged bytes get a damage mark, even if only a header was damaged and could be corrected.
    pub(super) fn readable(
        &self,
        view: &SegmentView,
        part: SegmentPart,
        source: &SalvagedOf<E>,
    ) -> Result<(BatchHeader, Bytes), Range<i64>> {
        match part {
            SegmentPart::Whole(header, batch) => Ok((header, batch)),
            SegmentPart::Damaged(part) => {
                self.mark(view, &part, source.failure());
                part.repaired.ok_or(part.offsets)
            }
        }
    }

    /// Begins a scan at a batch at or before `offset`. The index may be damaged too, so an entry is used only if its batch matches
    /// it.
    pub(super) fn walk_near(
        &self,
        view: &SegmentView,
        offset: i64,
        source: &SalvagedOf<E>,
    ) -> Result<CheckedWalk, ReadError> {
        let mut before = offset;
        let mut step = 1_i64;
        while before > view.record.base_offset {
            let entry = self.index_entry(view, before)?;
            let position = u64::from(entry.position);
            if position == 0 {
                break;
            }
            if let Ok(Some((_, header))) = HeaderWalk::short(source, position).next_batch()
                && header.last_offset() == entry.offset
                && header.base_offset <= offset
            {
                let mut walk = self.walk_from(position, header.base_offset..view.end);
                if matches!(walk.is_at_whole(source), Ok(true)) {
                    return Ok(walk);
                }
            }
            (before, step) =
                (before.min(entry.offset).saturating_sub(step), step.saturating_mul(2));
        }
        Ok(self.walk_whole(view))
    }

    /// Begins a scan of a whole segment.
    pub(super) fn walk_whole(&self, view: &SegmentView) -> CheckedWalk {
        self.walk_from(0, view.record.base_offset..view.end)
    }

    pub(super) fn walk_from(&self, position: u64, offsets: Range<i64>) -> CheckedWalk {
        CheckedWalk::new(position, offsets, self.state.lock().derived.epochs.entries().to_vec())
    }

    /// Opens a segment by its path for a read that tolerates damage. It bypasses the cache of open files, whose file may have been
    /// removed or replaced since.
    pub(super) fn salvage(
        &self,
        record: &SegmentRecord,
        direct: bool,
    ) -> Result<SalvagedOf<E>, DiskError> {
        let path = self.log_path(record.base_offset);
        let opened =
            self.volume.env.disk().open(&path, &OpenOptions { direct, ..OpenOptions::read_only() });
        let opened =
            opened.map(|file| Arc::new(OpenFile::new(file))).map_err(DiskError::at("open", &path));
        SalvagedFile::new(opened, record.size)
    }

    /// Makes readers take these bytes from the disk, and check them again.
    pub(super) fn distrust_cache(&self, base_offset: i64, bytes: &Range<u64>) {
        if let Ok(file) = self.volume.handles.existing(&self.log_path(base_offset)) {
            file.forget_from(bytes.start);
            let start = bytes.start - bytes.start % CACHE_PIECE_BYTES;
            let len = bytes.end.next_multiple_of(CACHE_PIECE_BYTES) - start;
            ottla_env::File::advise(&**file, start, len, Advice::DontNeed);
        }
    }

    /// Builds the indexes of a segment from its batches, including those after damaged bytes.
    pub(super) fn rebuild_indexes(&self, view: &SegmentView) -> Result<Segment, DiskError> {
        let record = view.record;
        let config = self.config();
        let source = SalvagedFile::new(self.open_file(view, SegmentFileKind::Log), record.size)?;
        let mut walk = self.walk_whole(view);
        let mut segment = Segment::new(record.base_offset, record.created_ms, 0);
        let path = self.log_path(record.base_offset);
        while let Some(part) = walk.next_part(&source).map_err(DiskError::at("read", &path))? {
            if let SegmentPart::Damaged(part) = &part {
                self.mark(view, part, source.failure());
            }
            segment.pass(&part, &config);
        }
        Ok(segment)
    }
}

/// The page cache evicts only whole folios, which may be this large.
const CACHE_PIECE_BYTES: u64 = 2 << 20;

fn slices(bytes: Vec<u8>, next_offset: i64) -> Slices {
    match bytes.len() {
        0 => Slices::empty(next_offset),
        len => Slices { chunks: SmallVec::from([bytes.into()]), bytes: len, next_offset },
    }
}

pub(super) fn unreadable(
    path: std::path::PathBuf,
    offsets: &Range<i64>,
    failure: Option<&str>,
) -> ReadError {
    match failure {
        Some(what) => ReadError::Io { path, what: what.to_owned(), is_damage: true },
        None => ReadError::Corrupt {
            path,
            what: format!("the offsets {} to {} are damaged", offsets.start, offsets.end - 1),
        },
    }
}
