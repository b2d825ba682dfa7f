//! Manages the folder of a partition: creates it at the first flush, deletes the files of removed segments, and deletes the folder
//! with the partition.
//!
//! Each step may fail and is then repeated. The state forgets a pending step only once it is done.
//!
//! A *flush* copies a log's batches from memory to its segments. To *set aside* records is to move them to a `-stray` folder
//! instead of deleting them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::records::BATCH_HEADER_SIZE;
use ottla_repair::folders::FolderCase;
use ottla_repair::listing::FolderListing;
use ottla_trees::CollectTree;

use super::PartitionLog;
use crate::disk::unsynced::Unsynced;
use crate::error::{DiskError, SYNC, if_there};
use crate::kafka_dir::dir_name::{DirName, DirRole, suffixed};
use crate::kafka_dir::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::lazy::Lazy;
use crate::repair::aside::{self, AsideReason, NOTE, TAIL};
use crate::repair::loss::{Loss, offsets_where};
use crate::repair::owner::FolderOwner;
use crate::repair::removal_log::RemovalReason;
use crate::repair::survey::list_folder;
use crate::segment::names::{self, FileStage, SegmentFileKind, name};
use crate::volume::{DeletedFolder, Volume};
use crate::write::checkpoint::SegmentRecord;

impl<E: Env> PartitionLog<E> {
    /// Deletes the files of removed segments. The caller has checked that the WAL entries that removed them are durable.
    pub(super) fn remove_segment_files(
        &self,
        removed: &[i64],
        written: &mut Lazy<Unsynced>,
    ) -> Result<(), DiskError> {
        if removed.is_empty() {
            return Ok(());
        }
        if self.has_folder() {
            written.note_folder(&self.folder());
        }
        for base_offset in removed.iter().copied() {
            for kind in SegmentFileKind::ALL {
                let path = self.folder().join(name(base_offset, kind));
                written.forget(&path);
                self.volume.freeing.remove_file(&path)?;
                // Close the handle only after the removal, because until then a reader may open the file again. A stale handle
                // would be wrong, since a cleaned segment may take over the name.
                self.volume.handles.forget(&path);
            }
        }
        // The list may have grown meanwhile.
        let mut state = self.state.lock();
        state.file_work.removed.drain(..removed.len());
        if state.file_work.removed.is_empty() {
            state.file_work.removed.clear();
        }
        Ok(())
    }

    /// Removes segment files that the log does not list, once after a restart. They exist if a flush wrote them after the last
    /// checkpoint, and the log was truncated before the node stopped.
    pub(super) fn remove_strays(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let known: BTreeSet<i64> = {
            let mut state = self.state.lock();
            state.file_work.may_have_strays &= state.file_work.has_folder;
            if !state.file_work.may_have_strays {
                return Ok(());
            }
            let waiting = state.file_work.removed.iter().chain(state.file_work.expired.iter());
            let listed = state.segments.list.iter().map(|segment| segment.base_offset);
            listed.chain(waiting.copied()).collect_set()
        };
        // Keep files in the missing offset ranges. An operator may have put one back while the node runs, and the next start
        // imports it.
        let mut gaps = self.volume.losses.of(&self.id);
        // A `.swap` file may hold the only copy of records that are still missing.
        let awaited = offsets_where(&gaps, Loss::is_awaited);
        gaps.retain(|_| !self.volume.is_recovering());
        let local_log_start = self.offsets().local_log_start_offset.get();
        // A file that fills a missing range at the front of the log may begin below that range, with deleted records.
        let fills = |base: i64, gap: &Range<i64>| {
            base < gap.end && (base >= gap.start || gap.end <= local_log_start)
        };
        let is_kept =
            |base: i64| known.contains(&base) || gaps.iter().any(|gap| fills(base, &gap.offsets));
        let disk = self.volume.env.disk();
        let folder = self.folder();
        for entry in disk.read_dir(&folder).map_err(DiskError::at("list", &folder))? {
            let Some((base_offset, kind, stage)) = names::parse(&entry.name) else { continue };
            // The cleaner has not run yet in this process, so `.cleaned` and `.swap` files are left over from an earlier one.
            let is_live = stage == FileStage::Live;
            let is_back = stage == FileStage::Swap
                && !known.contains(&base_offset)
                && awaited.iter().any(|gap| fills(base_offset, gap));
            if is_back || is_live && (kind == SegmentFileKind::Snapshot || is_kept(base_offset)) {
                continue;
            }
            let path = folder.join(&entry.name);
            self.volume.handles.forget(&path);
            written.forget(&path);
            written.note_folder(&folder);
            self.volume.freeing.remove_file(&path)?;
            if is_live && kind == SegmentFileKind::Log && base_offset >= self.offsets().log_end {
                self.note_removed(base_offset..base_offset, RemovalReason::TornTail);
            }
        }
        self.state.lock().file_work.may_have_strays = false;
        Ok(())
    }

    /// Truncates the last segment's file to the size that the log has for it, unless a write has done so. Otherwise a start without
    /// the checkpoint would find truncated records again.
    pub(super) fn truncate_file(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let last = {
            let state = self.state.lock();
            if !state.file_work.must_truncate {
                return Ok(());
            }
            state.segments.list.last().copied()
        };
        let Some(last) = last else { return Ok(()) };
        let path = self.log_path(last.base_offset);
        // The segment may have no file yet.
        let there = self.volume.env.disk().try_exists(&path);
        if last.size == 0 && !there.map_err(DiskError::at("look at", &path))? {
            return Ok(());
        }
        match self.truncate_file_to(&last, written) {
            Err(_) if self.mark_last_if_gone() => {}
            cut => cut?,
        }
        self.state.lock().file_work.must_truncate = false;
        Ok(())
    }

    /// Truncates a segment's file to the size in `segment`.
    pub(super) fn truncate_file_to(
        &self,
        segment: &SegmentRecord,
        written: &mut Lazy<Unsynced>,
    ) -> Result<(), DiskError> {
        let path = self.log_path(segment.base_offset);
        // Do not create the file. If it was removed, `set_len` would bring it back full of zeroes.
        let file = self.volume.handles.existing(&path)?;
        file.forget_from(segment.size);
        file.set_len(segment.size).map_err(DiskError::at("cut", &path))?;
        written.note_file(&path);
        Ok(())
    }

    /// Whether the partition's folder has been made, as far as the log knows.
    pub(crate) fn has_folder(&self) -> bool {
        self.state.lock().file_work.has_folder
    }

    /// The identity that this log writes into its folder's `partition.metadata`.
    pub(crate) fn owner(&self) -> FolderOwner {
        self.volume.owner(self.id.topic_id, self.number)
    }

    /// Whether the existing folder with this log's name may be cleared. That holds if its records belong to a deleted log, or were
    /// flushed after the last checkpoint and will be written again.
    fn has_only_leftovers(&self) -> Result<bool, DiskError> {
        let volume = &self.volume;
        let listing = list_folder(volume.env.disk(), &self.folder())?.unwrap_or_default();
        let follows_crash = volume.is_recovering();
        let has_first_batch = follows_crash && self.has_first_batch_of(&listing)?;
        let of = (&*self.id.topic, self.id.partition);
        let was_deleted = |one: &DeletedFolder| one.may_be(volume.directory_id, of, listing.owner);
        let mut case = FolderCase::of(&listing, Some(self.owner()), has_first_batch);
        case.follows_crash = follows_crash;
        // If this log has missing files, a folder that names this log in its `partition.metadata` was restored by the operator, and
        // must be kept.
        case.names_log &= !self.has_losses();
        case.is_deleted = !(follows_crash && listing.is_put_back)
            && volume.deleted_folders.lock().iter().any(was_deleted);
        Ok(case.is_leftover())
    }

    /// Whether the folder has this topic id but no log number, and its first batch is also in this log's memory. It was then
    /// written by this log.
    pub(crate) fn has_first_batch_of(&self, folder: &FolderListing) -> Result<bool, DiskError> {
        if folder.owner != Some(FolderOwner { topic_id: self.id.topic_id, log: None }) {
            return Ok(false);
        }
        let disk = self.volume.env.disk();
        let mut files = folder.log_files().into_iter();
        let Some((base_offset, _)) = files.find(|(_, size)| *size >= BATCH_HEADER_SIZE as u64)
        else {
            return Ok(true);
        };
        let path = self.log_path(base_offset);
        let mut header = [0; BATCH_HEADER_SIZE];
        let file = disk.open(&path, &OpenOptions::read_only());
        file.and_then(|file| file.read_exact_at(&mut header, 0))
            .map_err(DiskError::at("read", &path))?;
        let state = self.state.lock();
        Ok(state
            .tail
            .from(base_offset)
            .next()
            .is_some_and(|batch| batch.share().starts_with(&header)))
    }

    /// Removes the files in the folder of a partition that should not have one yet.
    pub(crate) fn clear_folder(&self) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let handles = &self.volume.handles;
        clear_folder(disk, handles, self.volume.path(), &self.folder(), &self.id)
    }

    /// Makes the partition's folder, at its first flush. Log files in an existing folder are removed if they are
    /// leftovers, and otherwise set aside. Other files stay: the metadata log's folder also holds the quorum's state and
    /// snapshots.
    pub(super) fn make_folder(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let folder = self.folder();
        if disk.try_exists(&folder).map_err(DiskError::at("look at", &folder))? {
            if self.has_only_leftovers()? {
                self.clear_folder()?;
            } else {
                let topic = self.id.topic.to_string();
                let partition = self.id.partition;
                set_unknown_aside(
                    &self.volume,
                    &DirName { topic, partition, role: DirRole::Current },
                )?;
            }
        }
        self.volume.deleted_folders.lock().retain(|folder| {
            folder.id.topic != self.id.topic || folder.id.partition != self.id.partition
        });
        {
            let mut state = self.state.lock();
            if state.deleted {
                return Ok(());
            }
            // Remember that the folder may exist. The next steps may fail, and the log may be deleted before they are retried.
            state.file_work.has_partial_folder = true;
        }
        disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
        let path = folder.join(PARTITION_METADATA);
        let file = self.volume.handles.fresh(&path)?;
        let text = self.owner().text();
        file.write_all_at(text.as_bytes(), 0).map_err(DiskError::at("write", &path))?;
        written.note_file(&path);
        written.note_folder(&folder);
        written.note_folder(self.volume.path());
        let work = &mut self.state.lock().file_work;
        (work.has_folder, work.has_partial_folder) = (true, false);
        Ok(())
    }
}

/// Removes the log files in a folder. Removes the folder too if it has no other files.
fn clear_folder<D: Disk>(
    disk: &D,
    handles: &crate::read::handles::Handles<D>,
    root: &Path,
    folder: &Path,
    id: &crate::options::TopicIdPartition,
) -> Result<(), DiskError> {
    let entries = disk.read_dir(folder).map_err(DiskError::at("list", folder))?;
    let (own, others): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|entry| is_of_a_log(&entry.name));
    if others.is_empty() {
        return remove_folder(disk, handles, root, folder, id);
    }
    handles.forget_folder(folder);
    for entry in own {
        let path = folder.join(&entry.name);
        disk.remove_file(&path).map_err(DiskError::at("remove", &path))?;
    }
    Ok(())
}

fn is_of_a_log(name: &str) -> bool {
    names::parse(name).is_some()
        || [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT, NOTE, TAIL].contains(&name)
}

/// Removes a folder.
fn remove_folder<D: Disk>(
    disk: &D,
    handles: &crate::read::handles::Handles<D>,
    root: &Path,
    folder: &Path,
    id: &crate::options::TopicIdPartition,
) -> Result<(), DiskError> {
    let aside = mark_deleted(disk, handles, root, folder, id)?;
    if_there(disk.remove_dir_all(&aside)).map_err(DiskError::at("remove", &aside))
}

/// Gives a folder the name that Kafka gives to deleted folders, so that an interrupted removal is recognized. Returns
/// its new path.
pub(crate) fn mark_deleted<D: Disk>(
    disk: &D,
    handles: &crate::read::handles::Handles<D>,
    root: &Path,
    folder: &Path,
    id: &crate::options::TopicIdPartition,
) -> Result<PathBuf, DiskError> {
    handles.forget_folder(folder);
    let unique: String = id.topic_id.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let aside = root.join(suffixed(&id.topic, id.partition, &unique, DirRole::Deleted));
    // An earlier attempt may have been interrupted here.
    if_there(disk.remove_dir_all(&aside)).map_err(DiskError::at("remove", &aside))?;
    if_there(disk.rename(folder, &aside)).map_err(DiskError::at("rename", folder))?;
    Ok(aside)
}

/// Renames a folder that belongs to no log of the directory to `-stray`, and records it as set aside.
pub(crate) fn set_unknown_aside<E: Env>(
    volume: &Volume<E>,
    name: &DirName,
) -> Result<(), DiskError> {
    let env = &volume.env;
    let root = volume.path();
    let folder = volume.folder(&name.topic, name.partition);
    let mut note = aside::note_of_folder(env.disk(), &folder, name)?;
    // A restored folder may still contain deleted records. Only its old `ottla.aside` has the log start offset, so keep that
    // offset.
    if let Some(earlier) = aside::read_note(env.disk(), &folder)?.map(|note| note.log.offsets) {
        note.log.offsets = earlier.start..earlier.end.max(note.log.offsets.end);
    }
    note.log.path = aside::unique_path(env, root, (&name.topic, name.partition), DirRole::Stray);
    (note.log.reason, note.log.since_ms) = (AsideReason::UnknownFolder, env.wall_ms());
    aside::rename_to_stray(env.disk(), &folder, &note)?;
    volume.aside_logs.add(note.log, 0, None);
    env.disk().sync_dir(root).map_err(DiskError::at(SYNC, root))
}

/// Removes a folder that belongs to no log, if it has no records and no foreign files. The partition may get a folder in another
/// directory, and Apache Kafka refuses to start if both exist.
pub(crate) fn remove_if_empty<D: Disk>(
    disk: &D,
    root: &Path,
    folder: &Path,
) -> Result<(), DiskError> {
    for entry in disk.read_dir(folder).map_err(DiskError::at("list", folder))? {
        let is_harmless = match names::parse(&entry.name) {
            Some((_, kind, stage)) => kind != SegmentFileKind::Log || stage == FileStage::Live,
            None => [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT].contains(&&*entry.name),
        };
        if !is_harmless {
            return Ok(());
        }
    }
    if aside::has_records(disk, folder)? {
        return Ok(());
    }
    disk.remove_dir_all(folder).map_err(DiskError::at("remove", folder))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))
}
