//! Repairs a segment in place, by writing another replica's batches over its damaged bytes. Everything here blocks.
//!
//! Replicas have the same batches until the cleaner changes them, so the fetched batches fill the damaged part exactly. Only
//! damaged bytes are overwritten, and the segment's size stays the same. So a crash at any moment leaves no more damage than
//! before.
//!
//! Such a repair is called a *patch*. A *damage mark* records that a range of offsets cannot be read and needs a repair.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::records::{BatchHeader, batches};

use super::PartitionLog;
use super::cold::{SegmentView, view_in};
use crate::error::{DiskError, SYNC};
use crate::fault::RepairError;
use crate::read::salvage::PAGE_BYTES;
use crate::segment::{DamagedPart, SegmentPart, contradicted_epoch};

/// The repair of one damaged part.
pub struct SegmentPatch<E: Env> {
    log: Arc<PartitionLog<E>>,
    view: SegmentView,
    part: DamagedPart,
    /// Verified batches that are not written yet. They belong at `position`.
    held: Vec<u8>,
    position: u64,
    next_offset: i64,
    /// The cleaner may have made the replicas differ. Nothing is written then until the fetched batches are known to fill the
    /// damaged part exactly.
    is_compacted: bool,
}

/// Limit for buffering the patch of a compacted log in memory. For a larger damaged part, whole segments are refetched instead.
const HELD_BYTES_MAX: u64 = 32 << 20;

impl<E: Env> PartitionLog<E> {
    /// Reads the records at `offsets` again, which are marked as damaged, and fixes the damage that needs no other replica. Returns
    /// a patch for the first part that must be fetched. If there is none, removes the damage mark and returns `None`.
    ///
    /// # Errors
    /// If a disk operation fails, and [`RepairError::Outdated`] while the segment changes.
    pub fn begin_patch(
        self: &Arc<Self>,
        offsets: &Range<i64>,
    ) -> Result<Option<SegmentPatch<E>>, RepairError> {
        let Some(_open) = self.keep_open() else { return Err(RepairError::Outdated) };
        let mut from = offsets.start.max(self.offsets().local_log_start_offset.get());
        let segment_with = |offset| view_in(&self.state.lock(), offset);
        while from < offsets.end
            && let Some(view) = segment_with(from)
        {
            if view.record.is_swap {
                return Err(RepairError::Outdated);
            }
            if let Some(part) = self.find_part_to_fetch(&view, from..offsets.end)? {
                let is_compacted = self.may_be_compacted();
                let position = part.bytes.start;
                let next_offset = part.offsets.start;
                let log = Arc::clone(self);
                return Ok(Some(SegmentPatch {
                    log,
                    view,
                    part,
                    held: Vec::new(),
                    position,
                    next_offset,
                    is_compacted,
                }));
            }
            // Close the cached handle, because the operator may have replaced the file.
            self.close_segment(view.record.base_offset);
            from = view.end;
        }
        self.end_mark(offsets);
        Ok(None)
    }

    fn find_part_to_fetch(
        &self,
        view: &SegmentView,
        offsets: Range<i64>,
    ) -> Result<Option<DamagedPart>, RepairError> {
        let source = self.salvage(&view.record, false)?;
        let path = self.log_path(view.record.base_offset);
        let mut walk =
            self.walk_near(view, offsets.start, &source).map_err(|_| RepairError::Outdated)?;
        while let Some(part) = walk.next_part(&source).map_err(DiskError::at("read", &path))? {
            match part {
                SegmentPart::Whole(header, _) if header.base_offset >= offsets.end => break,
                SegmentPart::Whole(header, _) => self.note_time(view, &header),
                SegmentPart::Damaged(DamagedPart { bytes, repaired: Some((_, batch)), .. }) => {
                    self.write_patch(view, bytes.start, &batch)?;
                }
                SegmentPart::Damaged(part) if part.offsets.start >= offsets.end => break,
                SegmentPart::Damaged(part) => {
                    self.mark(view, &part, source.failure());
                    if part.offsets.end > offsets.start && !part.offsets.is_empty() {
                        return Ok(Some(part));
                    }
                }
            }
        }
        if self.is_rewritten(view) { Err(RepairError::Outdated) } else { Ok(None) }
    }

    /// Raises the segment's largest timestamp to that of a repaired batch. A truncation that kept the batch while it was damaged
    /// could not read its timestamp, and lookups and retention need it.
    fn note_time(&self, view: &SegmentView, header: &BatchHeader) {
        let segments = &mut self.state.lock().segments;
        if segments.rewrites != view.rewrites {
            return;
        }
        let found =
            segments.list.binary_search_by_key(&view.record.base_offset, |one| one.base_offset);
        let Some(own) = found.ok().map(|at| &mut segments.list[at]) else {
            return;
        };
        if header.max_timestamp > own.max_timestamp {
            (own.max_timestamp, own.max_timestamp_offset) =
                (header.max_timestamp, header.last_offset());
        }
    }

    fn end_mark(&self, offsets: &Range<i64>) {
        let state = self.state.lock();
        let local_log_start = state.offsets.local_log_start;
        let mut has_ended = false;
        self.volume.damage.update(self.number, |mark| {
            let is_within = offsets.start <= mark.offsets.start.max(local_log_start)
                && mark.offsets.end <= offsets.end;
            has_ended |= is_within;
            !is_within && mark.offsets.end > local_log_start
        });
        self.note_changed(&state);
        drop(state);
        let is_lost = |loss: &crate::repair::loss::Loss| {
            loss.is_accepted && loss.offsets.start < offsets.end && offsets.start < loss.offsets.end
        };
        if has_ended && !self.volume.losses.of(&self.id).iter().any(is_lost) {
            self.volume.damage.counts.repairs.fetch_add(1, Ordering::Relaxed);
            tracing::info!(
                "the offsets {} to {} of {} are whole again",
                offsets.start,
                offsets.end - 1,
                self.id
            );
        }
    }

    /// Whether the cleaner may have changed this log or another replica.
    pub(crate) fn may_be_compacted(&self) -> bool {
        let state = self.state.lock();
        state.config.cleanup_policy.compact || state.cleaning.cleaned_end > 0
    }

    /// Checks the CRC and the leader epoch of a batch from another replica. If the epoch equals this log's epoch at that offset,
    /// the batch has the same records.
    pub(crate) fn check_fetched(
        &self,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<(), RepairError> {
        let is_other =
            contradicted_epoch(self.state.lock().derived.epochs.entries(), header).is_some();
        match header.verify_crc(batch) {
            Err(_) => Err(RepairError::Unfit("its batches are damaged too")),
            Ok(_) if is_other => Err(RepairError::Unfit("it has records of another leader there")),
            Ok(_) => Ok(()),
        }
    }

    pub(crate) fn count_fetched(&self, bytes: usize) {
        self.volume.damage.counts.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Writes and syncs bytes within a segment. Makes its file if that is missing.
    pub(super) fn write_patch(
        &self,
        view: &SegmentView,
        position: u64,
        bytes: &[u8],
    ) -> Result<(), RepairError> {
        let disk = self.volume.env.disk();
        let path = self.log_path(view.record.base_offset);
        let file = {
            let _files = self.files.lock();
            if !self.is_listed(view) {
                return Err(RepairError::Outdated);
            }
            let file = disk
                .open(&path, &OpenOptions::read_write_create())
                .map_err(DiskError::at("open", &path))?;
            file.write_all_at(bytes, position).map_err(DiskError::at("write", &path))?;
            if view.is_last {
                // Drop the indexes in memory, because they may lack the batches that were just written.
                let segments = &mut self.state.lock().segments;
                (segments.active, segments.index_saved) = (None, false);
            }
            file
        };
        let synced = file
            .sync_data()
            .and_then(|()| disk.sync_dir(&self.folder()))
            .map_err(DiskError::at(SYNC, &path));
        match &synced {
            // Take the directory offline. The kernel reports a failed writeback to only one caller of sync, and the lost bytes may
            // be the flusher's.
            Err(error)
                if !error.passes() && error.source.kind() != std::io::ErrorKind::NotFound =>
            {
                self.volume.wal.fail(error)
            }
            _ => self.close_segment(view.record.base_offset),
        }
        Ok(synced?)
    }

    /// Whether the segment of `view` is still in the log, and was not truncated or replaced.
    pub(super) fn is_listed(&self, view: &SegmentView) -> bool {
        let state = self.state.lock();
        let list = &state.segments.list;
        let is_there =
            list.binary_search_by_key(&view.record.base_offset, |one| one.base_offset).is_ok();
        is_there && !state.deleted && state.segments.rewrites == view.rewrites
    }

    fn close_segment(&self, base_offset: i64) {
        let _files = self.files.lock();
        self.volume.handles.forget(&self.log_path(base_offset));
        *self.recent.lock() = None;
    }
}

impl<E: Env> SegmentPatch<E> {
    /// The offsets that are still needed.
    pub fn wanted(&self) -> Range<i64> {
        self.next_offset..self.part.offsets.end
    }

    /// The number of bytes that are still needed.
    pub fn wanted_bytes(&self) -> u64 {
        self.part.bytes.end - self.position - self.held.len() as u64
    }

    /// Accepts another replica's batches from the first wanted offset on. Returns whether the damaged part is now completely
    /// repaired.
    ///
    /// # Errors
    /// [`RepairError::Differs`] if these batches do not fill the part. The patch cannot go on after any error.
    pub fn take(&mut self, records: &Bytes) -> Result<bool, RepairError> {
        let log = Arc::clone(&self.log);
        let Some(_open) = log.keep_open() else { return Err(RepairError::Outdated) };
        if self.is_compacted && self.part.bytes.end - self.part.bytes.start > HELD_BYTES_MAX {
            return Err(RepairError::Differs);
        }
        log.count_fetched(records.len());
        let before = self.next_offset;
        for (header, batch) in batches(records).map_while(Result::ok) {
            if self.wanted().is_empty()
                || self.wanted_bytes() == 0 && header.base_offset >= self.part.offsets.end
            {
                self.next_offset = self.part.offsets.end;
                break;
            }
            let is_dense = header.base_offset == self.next_offset
                && header.records_count > header.last_offset_delta;
            let is_within = self.next_offset <= header.base_offset
                && header.next_offset() <= self.part.offsets.end;
            if !is_within
                || !(is_dense || self.is_compacted)
                || batch.len() as u64 > self.wanted_bytes()
            {
                return Err(RepairError::Differs);
            }
            log.check_fetched(&header, &batch)?;
            self.held.extend_from_slice(&batch);
            self.next_offset = header.next_offset();
        }
        // Require that all offsets are covered too. The first batches of a less compacted replica may have the right size by
        // chance.
        let is_whole = self.wanted().is_empty();
        match () {
            () if self.next_offset == before => {
                Err(RepairError::Unfit("it serves no records there"))
            }
            () if is_whole && self.wanted_bytes() > 0 => Err(RepairError::Differs),
            () if is_whole || !self.is_compacted => self.write(is_whole).map(|()| is_whole),
            () => Ok(false),
        }
    }

    /// Writes the buffered batches. A write to part of a page reads the rest of it, which fails on a bad sector. So only the last
    /// write may end within a page.
    fn write(&mut self, is_last: bool) -> Result<(), RepairError> {
        let end = self.position + self.held.len() as u64;
        let end = if is_last { end } else { (end - end % PAGE_BYTES as u64).max(self.position) };
        let count = (end - self.position) as usize;
        self.log.write_patch(&self.view, self.position, &self.held[..count])?;
        self.held.drain(..count);
        self.position = end;
        // Set the damage mark's size to 0. Readers then scan the range again instead of failing at once, and get the batches that
        // are already repaired.
        let first = self.part.offsets.start;
        self.log.volume.damage.update(self.log.number, |mark| {
            mark.bytes *= u64::from(!mark.offsets.contains(&first));
            true
        });
        Ok(())
    }
}
