//! The folder of a partition: made at its first flush, rid of the files that the log has removed, and removed itself with
//! the partition.
//!
//! Each step may fail and is then repeated. The state forgets a pending step only once it is done.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ottla_env::{Disk, Env, File};

use super::PartitionLog;
use crate::error::DiskError;
use crate::kafka_dir::dir_name::{DirRole, suffixed};
use crate::kafka_dir::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, partition_metadata};
use crate::lazy::Lazy;
use crate::segment::names::{self, FileStage, SegmentFileKind, name};
use crate::unsynced::Unsynced;
use crate::volume::DeletedFolder;

impl<E: Env> PartitionLog<E> {
    /// Removes the files of removed segments. The write-ahead log is durable past the entries that removed them.
    pub(super) fn remove_segment_files(
        &self,
        removed: &[i64],
        written: &mut Lazy<Unsynced>,
    ) -> Result<(), DiskError> {
        if removed.is_empty() {
            return Ok(());
        }
        let disk = self.volume.env.disk();
        if self.has_folder() {
            written.note_folder(&self.folder());
        }
        for base_offset in removed.iter().copied() {
            for kind in SegmentFileKind::ALL {
                let path = self.folder().join(name(base_offset, kind));
                written.forget(&path);
                if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
                // Afterwards, because a reader may open the file until it is gone. A cleaned segment gets its name.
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

    /// Removes segment files that the log does not know, once after a start. A flush wrote them after the last
    /// checkpoint, and the log was truncated before the stop.
    pub(super) fn remove_strays(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let known: BTreeSet<i64> = {
            let mut state = self.state.lock();
            state.file_work.may_have_strays &= state.file_work.has_folder;
            if !state.file_work.may_have_strays {
                return Ok(());
            }
            let waiting = state.file_work.removed.iter().chain(state.file_work.expired.iter());
            let listed = state.segments.list.iter().map(|segment| segment.base_offset);
            listed.chain(waiting.copied()).collect()
        };
        let (disk, folder) = (self.volume.env.disk(), self.folder());
        for entry in disk.read_dir(&folder).map_err(DiskError::at("list", &folder))? {
            let Some((base_offset, kind, stage)) = names::parse(&entry.name) else { continue };
            // The cleaner begins after this, so files of an other stage are left over from an earlier process.
            let is_live = stage == FileStage::Live;
            if is_live && (kind == SegmentFileKind::Snapshot || known.contains(&base_offset)) {
                continue;
            }
            let path = folder.join(&entry.name);
            self.volume.handles.forget(&path);
            written.forget(&path);
            written.note_folder(&folder);
            disk.remove_file(&path).map_err(DiskError::at("remove", &path))?;
        }
        self.state.lock().file_work.may_have_strays = false;
        Ok(())
    }

    /// Cuts the last segment's file where the log was truncated, unless a write has done so. A start that finds only
    /// the files must not find removed records.
    pub(super) fn cut_file(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let last = {
            let state = self.state.lock();
            state.segments.list.last().filter(|_| state.file_work.must_cut).copied()
        };
        let Some(last) = last else { return Ok(()) };
        let path = self.log_path(last.base_offset);
        // The segment may have no file yet.
        let there = self.volume.env.disk().try_exists(&path);
        if last.size == 0 && !there.map_err(DiskError::at("look at", &path))? {
            return Ok(());
        }
        let file = self.volume.handles.created(&path)?;
        file.forget_from(last.size);
        file.set_len(last.size).map_err(DiskError::at("cut", &path))?;
        written.note_file(&path);
        self.state.lock().file_work.must_cut = false;
        Ok(())
    }

    /// Whether the partition's folder has been made, as far as the log knows.
    pub(crate) fn has_folder(&self) -> bool {
        self.state.lock().file_work.has_folder
    }

    /// Removes the files in the folder of a partition that should not have one yet.
    pub(crate) fn clear_folder(&self) -> Result<(), DiskError> {
        let (disk, handles) = (self.volume.env.disk(), &self.volume.handles);
        clear_folder(disk, handles, self.volume.path(), &self.folder(), &self.id)
    }

    /// Makes the partition's folder, at its first flush. Log files in an existing folder belong to a deleted partition
    /// of the same name, or to a flush after the last checkpoint, and are removed. Other files stay: the metadata log's
    /// folder also holds the quorum's state and snapshots.
    pub(super) fn make_folder(&self, written: &mut Lazy<Unsynced>) -> Result<(), DiskError> {
        let (disk, folder) = (self.volume.env.disk(), self.folder());
        if disk.try_exists(&folder).map_err(DiskError::at("look at", &folder))? {
            self.clear_folder()?;
        }
        self.volume.deleted_folders.lock().retain(|folder| {
            folder.id.topic != self.id.topic || folder.id.partition != self.id.partition
        });
        disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
        let path = folder.join(PARTITION_METADATA);
        let file = self.volume.handles.fresh(&path)?;
        let text = partition_metadata::format(self.id.topic_id);
        file.write_all_at(text.as_bytes(), 0).map_err(DiskError::at("write", &path))?;
        written.note_file(&path);
        written.note_folder(&folder);
        written.note_folder(self.volume.path());
        let mut state = self.state.lock();
        state.file_work.has_folder = true;
        if state.deleted {
            // The partition was deleted meanwhile, when it had no folder to remove.
            let (lsn, id) = (state.wal.applied_lsn, self.id.clone());
            self.volume.deleted_folders.lock().push(DeletedFolder { lsn, id });
        }
        Ok(())
    }
}

/// Removes the log files in a folder. Removes the folder too if it has no other files.
fn clear_folder<D: Disk>(
    disk: &D,
    handles: &crate::handles::Handles<D>,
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
    names::parse(name).is_some() || [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT].contains(&name)
}

/// Removes a folder.
fn remove_folder<D: Disk>(
    disk: &D,
    handles: &crate::handles::Handles<D>,
    root: &Path,
    folder: &Path,
    id: &crate::options::TopicIdPartition,
) -> Result<(), DiskError> {
    let aside = set_folder_aside(disk, handles, root, folder, id)?;
    if_there(disk.remove_dir_all(&aside)).map_err(DiskError::at("remove", &aside))
}

/// Gives a folder the name that Kafka gives to deleted folders, so that an interrupted removal is recognized. Returns
/// its new path.
pub(crate) fn set_folder_aside<D: Disk>(
    disk: &D,
    handles: &crate::handles::Handles<D>,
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

/// Accepts that a file to rename or remove does not exist.
pub(crate) fn if_there(done: std::io::Result<()>) -> std::io::Result<()> {
    match done {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}
