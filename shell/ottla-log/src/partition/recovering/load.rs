//! Loads records into the log's state that are only in its segments, because they were appended directly and the write-ahead log
//! has just a reference. Only recovery does this.
//!
//! Nothing is truncated or removed before all entries of the write-ahead log are replayed, because the segments have the only copy.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;
use ottla_env::{Disk, Env, File};
use ottla_protocol::records::BatchHeader;

use super::{FlushError, RecoveringLog};
use crate::disk::unsynced::Unsynced;
use crate::epochs::EpochEntry;
use crate::error::{Corruption, DiskError};
use crate::lazy::Lazy;
use crate::producers::end_marker;
use crate::read::index::{FileView, ReadAt};
use crate::repair::aside::log_files;
use crate::segment::names::{self, SegmentFileKind};
use crate::segment::{CheckedWalk, scan};
use crate::write::checkpoint::SegmentRecord;

/// What the write-ahead log says about records that were synced in their segments.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SyncedRecords<'a> {
    /// The segments have all records below this offset.
    pub(crate) end: i64,
    /// The leader epochs that begin among them. `None` if only the batches have them, as with `flush=none`.
    pub(crate) epochs: Option<&'a [EpochEntry]>,
}

impl<E: Env> RecoveringLog<E> {
    /// Loads the batches below `upto` that follow the log's end in its segments. Returns the new log end offset.
    ///
    /// It stops at the first damaged batch. If the records were never synced, that is a torn write and the log ends there.
    /// Otherwise the caller uses [`RecoveringLog::clear_damage`].
    ///
    /// The batches from `referenced_end` on are written again. The node may have stopped because their sync had failed. The page
    /// cache then still has them, but counts them as clean, so the next sync would succeed without writing them. Recovery's checkpoint
    /// would drop the write-ahead log, which may have the only durable copy of acknowledged records.
    pub(crate) fn load_from_segments(
        &self,
        upto: i64,
        referenced_end: i64,
        synced: Option<SyncedRecords>,
    ) -> Result<i64, DiskError> {
        let mut written = self.files.lock();
        loop {
            let (last, offsets) = {
                let state = self.state.lock();
                (state.segments.list.last().copied(), state.offsets)
            };
            // Also stop if there are batches in memory. They come from the write-ahead log, and the segments have nothing after
            // them.
            if offsets.log_end >= upto || offsets.flushed_end < offsets.log_end {
                return Ok(offsets.log_end);
            }
            if let Some(last) = last
                && self.load_from_last_segment(last, upto, referenced_end, synced, &mut written)?
                    > offsets.log_end
            {
                continue;
            }
            let is_next = last.is_none_or(|last| last.base_offset < offsets.log_end);
            if !is_next || !self.enter_next_segment(last.is_some(), &mut written)? {
                return Ok(offsets.log_end);
            }
        }
    }

    /// The file in which [`RecoveringLog::load_from_segments`] has stopped.
    pub(crate) fn last_segment_path(&self) -> PathBuf {
        let last = self.state.lock().segments.list.last().map(|last| last.base_offset);
        last.map_or_else(|| self.folder(), |base_offset| self.log_path(base_offset))
    }

    /// Moves the log end offset past records that the segments lack, because a later entry has removed them. That entry is replayed
    /// next.
    pub(crate) fn pass_over(&self, end: i64) {
        let mut state = self.state.lock();
        let end = state.offsets.log_end.max(end);
        (state.offsets.log_end, state.offsets.durable_end) = (end, end);
        if !state.role.replicated {
            state.raise_high_watermark(end);
        }
    }

    /// Removes the files of expired segments. Call it only once the checkpoint of this recovery is durable.
    pub(crate) fn end_recovery(&self) -> Result<(), FlushError> {
        let has_expired = {
            let mut state = self.state.lock();
            state.file_work.expired_lsn = 0;
            !state.file_work.expired.is_empty()
        };
        if has_expired { self.flush(None).map(drop) } else { Ok(()) }
    }

    /// Schedules a flush that truncates the segment files if they are longer than the log. The extra records were never
    /// acknowledged.
    pub(crate) fn note_ahead(&self) -> Result<(), DiskError> {
        let (last, log_end, has_folder) = {
            let state = self.state.lock();
            (state.segments.list.last().copied(), state.offsets.log_end, state.file_work.has_folder)
        };
        if !has_folder {
            return Ok(());
        }
        let length = |base_offset: i64| {
            let path = self.log_path(base_offset);
            match self.volume.env.disk().metadata(&path) {
                Ok(found) => Ok(Some(found.len)),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
                Err(error) => Err(DiskError::at("look at", &path)(error)),
            }
        };
        let is_longer = match last {
            Some(last) => length(last.base_offset)?.is_some_and(|length| length > last.size),
            None => false,
        };
        // Also look for files after skipped offsets. If they stayed until a clean shutdown, the next start would think that the
        // operator had added them.
        let folder = self.folder();
        let entries =
            self.volume.env.disk().read_dir(&folder).map_err(DiskError::at("list", &folder))?;
        let from = last.map_or(log_end, |last| last.base_offset.saturating_add(1));
        let mut files = entries.iter().filter_map(|entry| names::parse(&entry.name));
        let has_next = files.any(|(base, kind, _)| kind == SegmentFileKind::Log && base >= from);
        if is_longer {
            self.note_removed(
                log_end..log_end,
                crate::repair::removal_log::RemovalReason::TornTail,
            );
        }
        if is_longer || has_next {
            let mut state = self.state.lock();
            state.file_work.must_truncate = true;
            self.mark_dirty(&mut state);
        }
        Ok(())
    }

    /// Loads batches from the last segment. Returns the new log end offset.
    fn load_from_last_segment(
        &self,
        known: SegmentRecord,
        upto: i64,
        referenced_end: i64,
        synced: Option<SyncedRecords>,
        written: &mut Lazy<Unsynced>,
    ) -> Result<i64, DiskError> {
        let path = self.log_path(known.base_offset);
        let file = match self.volume.handles.existing(&path) {
            Err(error) if error.source.kind() == std::io::ErrorKind::NotFound => {
                return Ok(self.state.lock().offsets.log_end);
            }
            found => found?,
        };
        let size = file.len().map_err(DiskError::at("look at", &path))?;
        let source = FileView { file: &**file, size };
        // Records without a timestamp age from the file's last write, which is newer than the time in the checkpoint.
        let found =
            self.volume.env.disk().metadata(&path).map_err(DiskError::at("look at", &path))?;
        let modified_ms = known.modified_ms.max(found.modified_ms);
        let walk = synced.map(|synced| self.walk_unseen(known.size, synced));
        let mut state = self.state.lock();
        let mut record = SegmentRecord { modified_ms, ..known };
        let mut write_error = None;
        let mut listing = None;
        let mut take = |position: u64, header: &BatchHeader, batch: &Bytes| {
            if header.base_offset < state.offsets.log_end || header.last_offset() >= upto {
                return Err(Corruption::new(position, "the log ends before this batch"));
            }
            // A batch may skip offsets, because its leader has compacted them. But if a later file has those offsets, the batch is
            // in the wrong file, or its base offset is damaged, which the CRC does not cover. Taking it would drop that file's
            // records without a word.
            let log_end = state.offsets.log_end;
            if synced.is_some() && header.base_offset > log_end {
                let files = listing
                    .get_or_insert_with(|| log_files(self.volume.env.disk(), &self.folder()));
                let has_offsets = |&(base, bytes): &(i64, u64)| {
                    let is_next = base > log_end || base == log_end && bytes > 0;
                    is_next && base > known.base_offset && base < header.next_offset()
                };
                if !files.as_ref().is_ok_and(|files| !files.iter().any(has_offsets)) {
                    return Err(Corruption::new(position, "the next segment has these offsets"));
                }
            }
            let marker = end_marker(header, batch)?;
            // Write the bytes that were verified. A second read could return older ones, if the kernel has dropped the pages since.
            if header.last_offset() >= referenced_end
                && let Err(error) = file.write_all_at(batch, position)
            {
                write_error = Some(error);
                return Err(Corruption::new(position, "this batch cannot be written again"));
            }
            record.note(header.last_offset(), header.max_timestamp, header.size_in_bytes());
            state.load_from_segments(header, marker, record);
            Ok(())
        };
        // Stopping early is not an error here. The caller decides whether the log is long enough.
        let read = match walk {
            Some(walk) => visit_intact_batches(walk, &source, take),
            None => scan(&source, known.size, &mut take).map(drop),
        };
        read.map_err(DiskError::at("read", &path))?;
        listing.transpose()?;
        write_error.map_or(Ok(()), Err).map_err(DiskError::at("write", &path))?;
        if record.size > known.size {
            written.note_file(&path);
        }
        Ok(state.offsets.log_end)
    }

    /// Begins a scan of the batches that follow the log's end, at `position` of its last segment.
    pub(super) fn walk_unseen(&self, position: u64, synced: SyncedRecords) -> CheckedWalk {
        let state = self.state.lock();
        let latest = state.derived.epochs.latest().into_iter();
        let epochs = synced.epochs.map(|later| latest.chain(later.iter().copied()).collect());
        CheckedWalk::new(position, state.offsets.log_end..synced.end, epochs.unwrap_or_default())
    }

    /// Goes on to the segment that begins at the log end offset. Returns whether there is one.
    fn enter_next_segment(
        &self,
        has_segment: bool,
        written: &mut Lazy<Unsynced>,
    ) -> Result<bool, DiskError> {
        let now_ms = self.volume.env.wall_ms();
        let log_end = self.state.lock().offsets.log_end;
        let path = self.log_path(log_end);
        if !self.volume.env.disk().try_exists(&path).map_err(DiskError::at("look at", &path))? {
            return Ok(false);
        }
        if !self.has_folder() && !self.owns_folder()? {
            return Ok(false);
        }
        written.note_folder(&self.folder());
        written.note_folder(self.volume.path());
        if has_segment {
            return match self.roll(log_end, now_ms, written) {
                Err(FlushError::Disk(error)) => Err(error),
                _ => Ok(true),
            };
        }
        self.volume.deleted_folders.lock().retain(|folder| {
            folder.id.topic != self.id.topic || folder.id.partition != self.id.partition
        });
        let mut state = self.state.lock();
        state.file_work.has_folder = true;
        self.begin_segment(&mut state, log_end, now_ms);
        Ok(true)
    }
}

/// Calls `visit` for the batches before the first damage, until it returns an error.
fn visit_intact_batches(
    mut walk: CheckedWalk,
    source: &impl ReadAt,
    mut visit: impl FnMut(u64, &BatchHeader, &Bytes) -> Result<(), Corruption>,
) -> io::Result<()> {
    loop {
        let position = walk.position();
        if walk
            .next_whole(source)?
            .is_none_or(|(header, batch)| visit(position, &header, &batch).is_err())
        {
            return Ok(());
        }
    }
}
