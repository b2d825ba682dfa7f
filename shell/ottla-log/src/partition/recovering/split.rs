//! Lets recovery continue past damage in directly appended records, which exist only in a segment and not in the write-ahead log.
//!
//! The log's state has never seen the damaged batches, so patching their bytes later would not restore their producers and markers.
//! The segment is therefore split around the damage, which then counts as a missing file. Each step may be repeated after a crash.

use ottla_env::{Disk, Env, File, OpenOptions};

use super::{RecoveringLog, SyncedRecords};
use crate::error::{DiskError, SYNC};
use crate::read::index::{FileView, ReadAt};
use crate::repair::aside::log_files;
use crate::segment::{DamagedPart, SegmentPart};

impl<E: Env> RecoveringLog<E> {
    /// Fixes or cuts out the damage at which [`RecoveringLog::load_from_segments`] has stopped, and returns whether there was any.
    /// Invalid bytes at the very end of the log count as damage only with `is_complete`. Otherwise a later truncation explains
    /// them.
    pub(crate) fn clear_damage(
        &self,
        synced: SyncedRecords,
        is_complete: bool,
    ) -> Result<bool, DiskError> {
        let (last, log_end) = {
            let state = self.state.lock();
            let is_in_segments = state.offsets.flushed_end == state.offsets.log_end;
            let last = if is_in_segments { state.segments.list.last().copied() } else { None };
            (last, state.offsets.log_end)
        };
        let files = if last.is_some() {
            log_files(self.volume.env.disk(), &self.folder())?
        } else {
            Vec::new()
        };
        let found = last
            .and_then(|last| Some((last, files.iter().find(|file| file.0 == last.base_offset)?.1)));
        let Some((last, size)) = found.filter(|(last, size)| last.size < *size) else {
            return Ok(false);
        };
        let next_base =
            files.iter().map(|file| file.0).find(|base| log_end < *base && *base < synced.end);
        let synced = SyncedRecords { end: next_base.unwrap_or(synced.end), ..synced };
        let path = self.log_path(last.base_offset);
        let file = self.volume.handles.existing(&path)?;
        let source = FileView { file: &**file, size };
        let part = self
            .walk_unseen(last.size, synced)
            .next_part(&source)
            .map_err(DiskError::at("read", &path))?;
        let Some(SegmentPart::Damaged(DamagedPart { bytes, offsets, repaired })) = part else {
            return Ok(false);
        };
        if let Some((_, batch)) = repaired {
            // A truncation in the middle of a batch removes the whole batch, and the next append begins at the truncation offset.
            // That append is no damaged copy of the removed records, even if it would fill their offsets exactly.
            let mut base_offset = [0; 8];
            let read = source.read_exact_at(&mut base_offset, bytes.start);
            read.map_err(DiskError::at("read", &path))?;
            if !is_complete && next_base.is_none() && i64::from_be_bytes(base_offset) == synced.end
            {
                return Ok(false);
            }
            file.write_all_at(&batch, bytes.start).map_err(DiskError::at("write", &path))?;
            tracing::warn!(path = %path.display(), byte = bytes.start, "mended a damaged header of a batch; check the disk");
        } else if bytes.end < size || is_complete || next_base.is_some() {
            tracing::error!(
                path = %path.display(), byte = bytes.start,
                "the offsets {} to {} of {} are damaged, and count as missing. Check the disk",
                offsets.start, offsets.end - 1, self.id
            );
            self.keep_damaged(last.base_offset, offsets.clone());
            if bytes.end < size {
                copy_rest(self.volume.env.disk(), &source, bytes.end, &self.log_path(offsets.end))?;
            }
            file.set_len(bytes.start).map_err(DiskError::at("cut", &path))?;
        } else {
            return Ok(false);
        }
        file.sync_all().map_err(DiskError::at(SYNC, &path))?;
        Ok(true)
    }
}

/// Copies the bytes of `source` from `from` on to a new file, which gets the name `path` once it is durable.
fn copy_rest<D: Disk>(
    disk: &D,
    source: &impl ReadAt,
    from: u64,
    path: &std::path::Path,
) -> Result<(), DiskError> {
    let unfinished = path.with_extension("log.cleaned");
    let copy = || {
        let file = disk.open(
            &unfinished,
            &OpenOptions { truncate: true, ..OpenOptions::read_write_create() },
        )?;
        for at in (from..source.size()).step_by(COPY_BYTES) {
            let mut piece = vec![0; COPY_BYTES.min((source.size() - at) as usize)];
            source.read_exact_at(&mut piece, at)?;
            file.write_all_at(&piece, at - from)?;
        }
        file.sync_all()?;
        disk.rename(&unfinished, path)?;
        disk.sync_dir(path.parent().unwrap_or(path))
    };
    copy().map_err(DiskError::at("write", path))
}

const COPY_BYTES: usize = 1 << 20;
