//! Sets records aside, which means keeping them in a `-stray` folder instead of deleting them. That is either a whole log, or a
//! copy of committed records that a truncation is about to remove. Both block.
//!
//! Neither changes a segment of the live log, so neither waits for the write-ahead log. A crash before the folder is renamed leaves
//! the log as it was.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::records::batches;
use ottla_protocol::{ErrorCode, Uuid};

use super::PartitionLog;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::{LogError, ReadError};
use crate::kafka_dir::dir_name::DirRole;
use crate::options::ReadOptions;
use crate::repair::aside::{
    self, AsideLog, AsideNote, AsideReason, AsideWriter, KeptSegment, TAIL,
};
use crate::repair::owner;
use crate::repair::removal_log::RemovalReason;
use crate::segment::names::{FileStage, SegmentFileKind, staged};

/// Bytes that a copy reads at once.
const COPY_BYTES: usize = 1 << 20;

impl<E: Env> PartitionLog<E> {
    /// Closes the log and moves its records to a `-stray` folder. After an error the log is unchanged, unless
    /// [`PartitionLog::is_deleted`] is true.
    pub(crate) fn set_aside(self: &Arc<Self>, reason: AsideReason) -> Result<(), LogError> {
        self.volume.wal.check()?;
        let written = self.files.lock();
        let role = self.freeze();
        let (note, tail, has_folder) = self.describe(reason);
        if note.log.bytes == 0 || note.log.offsets.is_empty() {
            return self
                .delete(RemovalReason::Empty)
                .map(drop)
                .inspect_err(|_| self.unfreeze(role));
        }
        let disk = self.volume.env.disk();
        let moved = if has_folder {
            let synced = self.volume.sync(&written.work());
            synced.and_then(|()| move_with_tail(disk, &self.folder(), &note, &tail))
        } else {
            self.in_new_folder(|folder| move_with_tail(disk, folder, &note, &tail))
        };
        // The rename may have happened even though the call returned an error.
        if let Err(error) = moved {
            match disk.try_exists(&note.log.path) {
                Ok(true) => {}
                known => {
                    if known.is_err() || error.doing == SYNC {
                        self.volume.wal.fail(&error);
                    }
                    self.unfreeze(role);
                    return Err(refusal(&error));
                }
            }
        }
        if has_folder {
            self.volume.handles.forget_folder(&self.folder());
        }
        // The rename must be durable before the Delete entry that ends the log. Otherwise recovery would delete the folder.
        if let Err(error) = self.sync_root() {
            self.volume.wal.fail(&error);
        }
        let needed_lsn = self.end_aside();
        if let Err(error) = aside::finish(disk, &note) {
            tracing::warn!(%error, "cannot tidy the folder of a set-aside log; the next start retries it");
        }
        self.volume.aside_logs.add(note.log, needed_lsn, None);
        Ok(self.volume.wal.check()?)
    }

    /// Returns the content of `ottla.aside` for the whole log, the batches that are only in memory, and whether the log has a
    /// folder.
    fn describe(&self, reason: AsideReason) -> (AsideNote, Vec<Bytes>, bool) {
        let state = self.state.lock();
        let kept = state.segments.list.iter().filter(|one| one.size > 0).map(|one| {
            let stage = if one.is_swap { FileStage::Swap } else { FileStage::Live };
            let file = staged(one.base_offset, SegmentFileKind::Log, stage);
            KeptSegment { base_offset: one.base_offset, size: one.size, file }
        });
        let mut kept: Vec<KeptSegment> = kept.collect();
        let unflushed = || state.tail.from(state.offsets.flushed_end);
        let tail: Vec<Bytes> = unflushed().map(|batch| batch.share()).collect();
        if let Some(first) = unflushed().next() {
            let size = tail.iter().map(|batch| batch.len() as u64).sum();
            kept.push(KeptSegment { base_offset: first.base_offset, size, file: TAIL.to_owned() });
        }
        let offsets = state.offsets.local_log_start..state.offsets.log_end;
        let log = self.aside_log(reason, offsets, kept.iter().map(|one| one.size).sum());
        let note = AsideNote { log, ended: self.owner().log, unfinished: Some(kept) };
        (note, tail, state.file_work.has_folder)
    }

    pub(super) fn aside_log(
        &self,
        reason: AsideReason,
        offsets: Range<i64>,
        bytes: u64,
    ) -> AsideLog {
        let env = &self.volume.env;
        let id = &self.id;
        AsideLog {
            topic: id.topic.to_string(),
            partition: id.partition,
            topic_id: id.topic_id,
            path: aside::unique_path(
                env,
                self.volume.path(),
                (&id.topic, id.partition),
                DirRole::Stray,
            ),
            reason,
            since_ms: env.wall_ms(),
            bytes,
            offsets,
        }
    }

    /// Calls `fill` with a new folder, which `fill` must rename. Until then its name ends in `-delete`, so the next start removes
    /// it after a crash.
    pub(super) fn in_new_folder<T>(
        &self,
        fill: impl FnOnce(&Path) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        let env = &self.volume.env;
        let id = &self.id;
        let folder = aside::unique_path(
            env,
            self.volume.path(),
            (&id.topic, id.partition),
            DirRole::Deleted,
        );
        let made = env.disk().create_dir_all(&folder).map_err(DiskError::at("create", &folder));
        let filled = made
            .and_then(|()| owner::write(env.disk(), &folder, self.owner()))
            .and_then(|()| fill(&folder));
        if filled.is_err() {
            // If this fails too, the next start removes the folder.
            let _ = if_there(env.disk().remove_dir_all(&folder));
        }
        filled
    }

    pub(super) fn sync_root(&self) -> Result<(), DiskError> {
        let root = self.volume.path();
        self.volume.env.disk().sync_dir(root).map_err(DiskError::at(SYNC, root))
    }

    /// Before a follower in `epoch` truncates at `offset`: sets aside a copy of the records from there on, if some are committed.
    ///
    /// # Errors
    /// If the log's role has changed, and the errors of [`PartitionLog::copy_aside`].
    pub(super) fn save_committed(
        self: &Arc<Self>,
        epoch: i32,
        offset: i64,
    ) -> Result<(), LogError> {
        let offsets = {
            let state = self.state.lock();
            state.role.source.check_truncation(Some(epoch))?;
            let committed = state.offsets.high_watermark.max(state.role.presumed_commit);
            let offsets = offset.max(state.offsets.local_log_start)..committed;
            // A future replica saves nothing, because its original saves the same records. Neither does the metadata log.
            if offsets.is_empty() || state.role.copying.is_copy || self.id.topic_id == Uuid::ONE {
                return Ok(());
            }
            // Save everything up to the log end offset. A follower learns the high watermark late, so the records above it may have
            // been acknowledged too.
            offsets.start..state.offsets.log_end
        };
        self.save(offsets, false)
    }

    /// Copies records to a `-stray` folder because no other replica may have them. Blocks.
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn copy_aside(self: &Arc<Self>, offsets: Range<i64>) -> Result<(), LogError> {
        let own = self.offsets();
        self.save(
            offsets.start.max(own.local_log_start_offset.get())..offsets.end.min(own.log_end),
            true,
        )
    }

    /// Copies records to a `-stray` folder. It holds no lock, because that may take long. A full disk is an error only with
    /// `is_sole_copy`; otherwise the records are not saved.
    fn save(self: &Arc<Self>, offsets: Range<i64>, is_sole_copy: bool) -> Result<(), LogError> {
        let last_epoch = self.state.lock().derived.epochs.epoch_for_offset(offsets.end - 1);
        let last_epoch = last_epoch.unwrap_or(-1);
        if offsets.is_empty()
            || self.volume.aside_logs.has_tail(
                (self.id.topic_id, self.id.partition),
                &offsets,
                last_epoch,
            )
        {
            return Ok(());
        }
        let disk = self.volume.env.disk();
        let saved = self.in_new_folder(|folder| {
            let bytes = self.copy_records(offsets.clone(), folder)?;
            let log = self.aside_log(AsideReason::Truncated, offsets.clone(), bytes);
            if bytes == 0 {
                return disk
                    .remove_dir_all(folder)
                    .map(|()| None)
                    .map_err(DiskError::at("remove", folder));
            }
            let note = AsideNote { log, ended: None, unfinished: None };
            aside::rename_to_stray(disk, folder, &note)?;
            self.sync_root().map(|()| Some(note.log))
        });
        match saved {
            Ok(log) => {
                log.into_iter().for_each(|log| self.volume.aside_logs.add(log, 0, Some(last_epoch)))
            }
            Err(error) if error.wants_room() && !is_sole_copy => tracing::error!(
                partition = %self.id, from = offsets.start, to = offsets.end,
                "the disk has no room to set committed records aside; the replica cuts them off without a copy"
            ),
            Err(error) => return Err(refusal(&error)),
        }
        Ok(())
    }

    /// Copies a damaged segment to a `-stray` folder before `offsets` are removed from it. Those are the damaged records, or the
    /// records after a damaged header.
    pub(super) fn save_damaged(
        &self,
        base_offset: i64,
        offsets: Range<i64>,
        reason: AsideReason,
    ) -> Result<(), LogError> {
        if self.id.topic_id == Uuid::ONE {
            return Ok(());
        }
        let disk = self.volume.env.disk();
        let saved = self.in_new_folder(|folder| {
            let bytes = aside::keep_damaged(disk, &self.log_path(base_offset), folder)?;
            let log = self.aside_log(reason, offsets, bytes);
            let note = AsideNote { log, ended: None, unfinished: None };
            aside::rename_to_stray(disk, folder, &note)?;
            self.sync_root().map(|()| note.log)
        });
        self.volume.aside_logs.add(saved.map_err(|error| refusal(&error))?, 0, None);
        Ok(())
    }

    /// Copies the batches to synced segments in `folder`, and damaged segments as they are. Returns their size.
    fn copy_records(
        self: &Arc<Self>,
        offsets: Range<i64>,
        folder: &Path,
    ) -> Result<u64, DiskError> {
        let mut writer = AsideWriter::new(self.volume.env.disk(), folder);
        let options =
            ReadOptions { max_bytes: COPY_BYTES, min_one_batch: true, upper: offsets.end };
        let mut from = offsets.start;
        while from < offsets.end {
            let slices = match self.read_blocking(from, &options) {
                Ok(slices) if slices.bytes > 0 => slices,
                // Retention has moved the local log start offset meanwhile.
                Err(ReadError::OffsetOutOfRange { local_log_start, .. })
                    if local_log_start > from =>
                {
                    from = local_log_start;
                    continue;
                }
                Err(ReadError::Io { path, what, .. }) if !self.has_vanished(from) => {
                    return Err(DiskError::at("read", &path)(std::io::Error::other(what)));
                }
                // Copy the damaged file as it is and continue, because later segments may be intact. Damage must not stop a
                // follower from truncating to match its leader.
                Err(ReadError::Corrupt { path, .. } | ReadError::Io { path, .. }) => {
                    writer.bytes += aside::keep_damaged(self.volume.env.disk(), &path, folder)?;
                    writer.end_segment()?;
                    from = self.view(from).ok().flatten().map_or(offsets.end, |view| view.end);
                    continue;
                }
                Ok(_) | Err(_) => break,
            };
            if !self.has_room_to_clean(slices.bytes as u64) {
                return Err(DiskError::at("write", folder)(std::io::ErrorKind::StorageFull.into()));
            }
            let mut asked = Some(std::mem::replace(&mut from, slices.next_offset));
            for (header, batch) in batches(&slices.into_bytes()).map_while(Result::ok) {
                // Offsets are skipped here, perhaps because a segment is missing. Begin a new file, because `read_aside` looks for
                // missing records only between files.
                if asked.take().is_some_and(|asked| asked < header.base_offset) {
                    writer.end_segment()?;
                }
                writer.push(&header, &batch)?;
            }
        }
        writer.sync()?;
        Ok(writer.bytes)
    }

    /// Whether the log lists a segment for `offset` whose file does not exist.
    pub(super) fn has_vanished(&self, offset: i64) -> bool {
        let listed =
            || self.view(offset).ok().flatten().map(|view| view.record).filter(|one| !one.is_swap);
        let Some(segment) = listed() else { return false };
        let exists = self.volume.env.disk().try_exists(&self.log_path(segment.base_offset));
        matches!(exists, Ok(false)) && listed() == Some(segment)
    }

    /// Tries to set aside a copy of a segment before its damaged bytes are dropped. A failure is only logged, because a full disk
    /// or a bad sector must not stop the repair.
    pub(crate) fn keep_damaged(&self, base_offset: i64, offsets: Range<i64>) {
        if let Err(error) = self.save_damaged(base_offset, offsets, AsideReason::Damaged) {
            tracing::warn!(partition = %self.id, %error, "the damaged bytes go without a copy");
        }
    }
}

fn move_with_tail<D: Disk>(
    disk: &D,
    folder: &Path,
    note: &AsideNote,
    tail: &[Bytes],
) -> Result<(), DiskError> {
    if !tail.is_empty() {
        let path = folder.join(TAIL);
        let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
        let file = disk.open(&path, &options).map_err(DiskError::at("create", &path))?;
        file.write_all_at(&tail.concat(), 0).map_err(DiskError::at("write", &path))?;
        file.sync_all().map_err(DiskError::at(SYNC, &path))?;
    }
    aside::rename_to_stray(disk, folder, note)
}

fn refusal(error: &DiskError) -> LogError {
    let message = format!("the records cannot be set aside: {error}");
    LogError::Refused { code: ErrorCode::KafkaStorageError, message }
}
