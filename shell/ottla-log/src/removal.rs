//! Removes the folders of deleted partitions and of expired set-aside logs in the background, a little at a time. If the blocks of a large file are all
//! freed at once, every other write to the disk may wait for that.
//!
//! The folders have names that mark them as deleted. If the process ends before it has removed them, the next start goes
//! on with them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::{Disk, Env, File, FileKind, OpenOptions};

use crate::aside::doomed_path;
use crate::error::{DiskError, if_there};
use crate::kafka_dir::dir_name::{DirRole, parse};
use crate::ledger::RemovalReason;
use crate::owner::FolderOwner;
use crate::partition::mark_deleted;
use crate::unsynced::Unsynced;
use crate::volume::{DeletedFolder, Volume};

/// Bytes that are freed at once. A multiple of 2 MiB, the largest piece of the page cache.
const STEP_BYTES: u64 = 32 << 20;
/// Pause after each step.
const PAUSE: Duration = Duration::from_millis(25);
/// Pause after an error that passes by itself.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Removes the folders that an earlier process has left behind. Looks for them at once, because this process builds
/// set-aside logs under such names.
pub(crate) fn remove_leftovers<E: Env>(volume: &Arc<Volume<E>>) {
    match leftovers(volume.env.disk(), volume.path()) {
        Ok(folders) => remove_later(volume, folders),
        Err(error) => {
            let path = volume.path().display();
            tracing::debug!(%path, %error, "cannot look for deleted folders; the next start looks again");
        }
    }
}

/// Removes the folders of partitions that were deleted at a position up to `lsn`. They get another name at once, and
/// their space is free a little later. A folder that names another log stays.
pub(crate) fn remove_deleted_folders<E: Env>(
    volume: &Arc<Volume<E>>,
    lsn: u64,
    written: &mut Unsynced,
) -> Result<(), DiskError> {
    let mut due: Vec<_> =
        volume.deleted_folders.lock().extract_if(.., |folder| folder.lsn <= lsn).collect();
    let (disk, mut marked, mut done) = (volume.env.disk(), Vec::new(), Ok(()));
    while let Some(DeletedFolder { id, number, .. }) = due.last() {
        let folder = volume.folder(&id.topic, id.partition);
        written.note_folder(volume.path());
        let renamed = FolderOwner::read(disk, &folder).and_then(|found| {
            let is_own = found.is_none_or(|found| found.admits(volume.owner(id.topic_id, *number)));
            is_own
                .then(|| mark_deleted(disk, &volume.handles, volume.path(), &folder, id))
                .transpose()
        });
        match renamed {
            Ok(path) => marked.extend(path),
            Err(error) => {
                volume.deleted_folders.lock().append(&mut due);
                done = Err(error);
                break;
            }
        }
        due.pop();
    }
    // Recovery may still fail, so the start removes these folders at its end.
    if !volume.is_recovering() {
        remove_later(volume, marked);
    }
    done
}

/// Removes the oldest set-aside log if its time is over, or if the disk is short of space. The next one waits until the
/// space of this one is free.
pub(crate) fn expire_aside<E: Env>(volume: &Arc<Volume<E>>, is_short: bool) {
    let (env, shelf) = (&volume.env, &volume.shelf);
    let Some(log) = shelf.oldest(volume.wal.stable()) else { return };
    let (now_ms, kept_ms) = (env.wall_ms(), volume.options.aside_retention_ms);
    let is_expired = kept_ms >= 0 && now_ms.saturating_sub(log.since_ms) > kept_ms;
    // Deleted topics may free enough space.
    let needs_space = is_short
        && shelf.removing.load(Ordering::Acquire) == 0
        && volume.deleted_folders.lock().is_empty();
    if !is_expired && !needs_space {
        return;
    }
    let doomed = doomed_path(env, &log);
    if let Err(error) = if_there(env.disk().rename(&log.path, &doomed)) {
        tracing::debug!(path = %log.path.display(), %error, "cannot remove a set-aside log; the flusher retries it");
        return;
    }
    shelf.forget(&log.path);
    let why = if is_expired { RemovalReason::AsideExpired } else { RemovalReason::AsideForSpace };
    volume.ledger.note(&log.path.display(), log.offsets, why, now_ms);
    remove_later(volume, vec![doomed]);
}

fn remove_later<E: Env>(volume: &Arc<Volume<E>>, folders: Vec<PathBuf>) {
    if folders.is_empty() {
        return;
    }
    volume.shelf.removing.fetch_add(1, Ordering::AcqRel);
    let own = volume.clone();
    // The task ends by itself. The next start removes the rest.
    let _detached = volume.env.spawn("removal", async move {
        remove_folders(&own, folders).await;
        own.shelf.removing.fetch_sub(1, Ordering::AcqRel);
    });
}

async fn remove_folders<E: Env>(volume: &Volume<E>, folders: Vec<PathBuf>) {
    for folder in folders {
        loop {
            if volume.wal.check().is_err() {
                return;
            }
            let (disk, path) = (volume.env.disk().clone(), folder.clone());
            match volume.env.run_blocking(move || free_some(&disk, &path)).await {
                Ok(Ok(true)) => volume.env.sleep(PAUSE).await,
                Ok(Ok(false)) => break,
                Ok(Err(error)) if error.passes() => volume.env.sleep(RETRY_PAUSE).await,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot remove a deleted folder; the next start tries again");
                    break;
                }
                // The process is stopping.
                Err(_) => return,
            }
        }
    }
}

fn leftovers<D: Disk>(disk: &D, root: &Path) -> io::Result<Vec<PathBuf>> {
    let is_deleted = |name: &str| parse(name).is_ok_and(|name| name.role == DirRole::Deleted);
    let folders = disk.read_dir(root)?.into_iter();
    let deleted = folders.filter(|entry| entry.kind == FileKind::Dir && is_deleted(&entry.name));
    Ok(deleted.map(|entry| root.join(entry.name)).collect())
}

/// Shortens or removes files in a folder until [`STEP_BYTES`] are free, then returns true. Returns false once it has
/// removed the folder.
fn free_some<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
    free_step(disk, folder).map_err(DiskError::at("remove", folder))
}

fn free_step<D: Disk>(disk: &D, folder: &Path) -> io::Result<bool> {
    let entries = match disk.read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    let mut freed = 0;
    for entry in entries.iter().filter(|entry| entry.kind == FileKind::File) {
        let path = folder.join(&entry.name);
        let length = disk.metadata(&path)?.len;
        // A cut would also shorten the file under its other names, as in a backup by `cp -l`.
        if length > STEP_BYTES && !disk.has_other_names(&path)? {
            // A cut within a piece of the page cache fills its rest with zeroes, also for a socket that still sends it.
            let kept = (length - 1) / STEP_BYTES * STEP_BYTES;
            disk.open(&path, &OpenOptions::read_write())?.set_len(kept)?;
            return Ok(true);
        }
        disk.remove_file(&path)?;
        freed += length;
        if freed >= STEP_BYTES {
            return Ok(true);
        }
    }
    disk.remove_dir_all(folder)?;
    Ok(false)
}

#[cfg(test)]
mod tests;
