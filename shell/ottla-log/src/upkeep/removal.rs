//! Deletes the folders of deleted partitions and of expired set-aside (`-stray`) logs. It also runs the task that gradually frees
//! their disk space, and that of removed segments.
//!
//! A folder is first renamed to end in `-delete`. If the process ends before the folder is gone, the next start finishes the
//! removal.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Disk, Env, FileKind};

use crate::disk::freeing::FreeingStep;
use crate::disk::pacer::WorkPiece;
use crate::disk::unsynced::Unsynced;
use crate::error::{DiskError, if_there};
use crate::kafka_dir::dir_name::{DirRole, parse};
use crate::partition::mark_deleted;
use crate::repair::aside::{AsideLog, deleted_path};
use crate::repair::owner;
use crate::repair::removal_log::RemovalReason;
use crate::volume::{DeletedFolder, Volume};

/// Pause after a transient error, and while all remaining files are still open in readers.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Removes the `-delete` folders that an earlier process has left. It lists them right away, because this process uses such names
/// for set-aside folders that it is still building.
pub(crate) fn remove_leftovers<E: Env>(volume: &Arc<Volume<E>>) {
    match leftovers(volume.env.disk(), volume.path()) {
        Ok(folders) => remove_later(volume, folders),
        Err(error) => {
            let path = volume.path().display();
            tracing::debug!(%path, %error, "cannot look for deleted folders; the next start looks again");
        }
    }
}

/// Removes the folders of partitions whose Delete entry is at or below `lsn`. They are renamed at once, and their space is freed a
/// little later. A folder whose `partition.metadata` names another log stays.
pub(crate) fn remove_deleted_folders<E: Env>(
    volume: &Arc<Volume<E>>,
    lsn: u64,
    written: &mut Unsynced,
) -> Result<(), DiskError> {
    let mut due: Vec<_> =
        volume.deleted_folders.lock().extract_if(.., |folder| folder.lsn <= lsn).collect();
    let disk = volume.env.disk();
    let mut marked = Vec::new();
    let mut done = Ok(());
    while let Some(DeletedFolder { id, number, .. }) = due.last() {
        let folder = volume.folder(&id.topic, id.partition);
        written.note_folder(volume.path());
        let renamed = owner::read(disk, &folder).and_then(|found| {
            let is_own = found.is_none_or(|found| found.admits(volume.owner(id.topic_id, *number)));
            (is_own && !volume.was_put_back(&folder)?)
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
    // During recovery, which may still fail, only rename the folders. They are removed once the directory is open.
    if !volume.is_recovering() {
        remove_later(volume, marked);
    }
    done
}

/// Removes the set-aside logs of deleted topics. Also removes the oldest set-aside log if its retention time is over, or if the disk
/// is short of space. In the last case, the next log is not removed until the space of this one is free.
pub(crate) fn expire_aside<E: Env>(volume: &Arc<Volume<E>>, is_short: bool) {
    let env = &volume.env;
    let aside_logs = &volume.aside_logs;
    for log in aside_logs.of_deleted_topics(volume.wal.stable()) {
        remove_aside(volume, &log, RemovalReason::TopicDeleted);
    }
    let Some(log) = aside_logs.oldest(volume.wal.stable()) else { return };
    let now_ms = env.wall_ms();
    let kept_ms = volume.options.aside_retention_ms;
    let is_expired = kept_ms >= 0 && now_ms.saturating_sub(log.since_ms) > kept_ms;
    // Wait for pending deletions first, because they may free enough space.
    let needs_space =
        is_short && !volume.freeing.is_busy() && volume.deleted_folders.lock().is_empty();
    if !is_expired && !needs_space {
        return;
    }
    remove_aside(
        volume,
        &log,
        if is_expired { RemovalReason::AsideExpired } else { RemovalReason::AsideForSpace },
    );
}

/// Removes a set-aside log. If that fails, the log stays in the list and is retried later.
pub(crate) fn remove_aside<E: Env>(volume: &Arc<Volume<E>>, log: &AsideLog, why: RemovalReason) {
    let doomed = match rename_to_deleted(&volume.env, log) {
        Ok(doomed) => doomed,
        Err(error) => {
            tracing::debug!(path = %log.path.display(), %error, "cannot remove a set-aside log; the node retries it");
            return;
        }
    };
    volume.aside_logs.forget(&log.path);
    volume.note_removal(&log.path.display(), log.offsets.clone(), why);
    remove_later(volume, doomed.into_iter().collect());
}

/// Renames the folder of a set-aside log to `-delete`, and returns its new path. If it is a link, only the link is removed, because
/// its target may be the folder of a live log.
fn rename_to_deleted<E: Env>(env: &E, log: &AsideLog) -> io::Result<Option<PathBuf>> {
    let entries = env.disk().read_dir(log.path.parent().unwrap_or(&log.path))?;
    if entries.iter().any(|entry| entry.kind != FileKind::Dir && log.path.ends_with(&entry.name)) {
        return env.disk().remove_file(&log.path).map(|()| None);
    }
    let doomed = deleted_path(env, log);
    if_there(env.disk().rename(&log.path, &doomed)).map(|()| Some(doomed))
}

fn remove_later<E: Env>(volume: &Arc<Volume<E>>, folders: Vec<PathBuf>) {
    volume.freeing.add_folders(folders);
    free_space(volume);
}

/// Starts the task that frees space, if there is work for it and it does not run.
pub(crate) fn free_space<E: Env>(volume: &Arc<Volume<E>>) {
    if volume.freeing.begin() {
        // The task ends by itself. The next start removes the rest.
        let _detached = volume.env.spawn("removal", free_all(Arc::clone(volume)));
    }
}

async fn free_all<E: Env>(volume: Arc<Volume<E>>) {
    let env = &volume.env;
    while volume.wal.check().is_ok() {
        let began = env.now();
        let own = Arc::clone(&volume);
        match env.run_blocking(move || own.freeing.step()).await {
            Ok(Ok(FreeingStep::Freed(_))) if volume.freeing.is_urgent() => {}
            Ok(Ok(FreeingStep::Freed(bytes))) => {
                volume.give_way(WorkPiece { began, bytes }, None).await;
            }
            Ok(Ok(FreeingStep::Waits)) => env.sleep(RETRY_PAUSE).await,
            Ok(Err(error)) if error.passes() => env.sleep(RETRY_PAUSE).await,
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot remove a deleted folder; the next start tries again");
            }
            // An error means that the process is stopping.
            Ok(Ok(FreeingStep::Done)) | Err(_) => return,
        }
    }
    let own = Arc::clone(&volume);
    let _stopping = env.run_blocking(move || own.freeing.close_files()).await;
}

fn leftovers<D: Disk>(disk: &D, root: &Path) -> io::Result<Vec<PathBuf>> {
    let is_deleted = |name: &str| parse(name).is_ok_and(|name| name.role == DirRole::Deleted);
    let folders = disk.read_dir(root)?.into_iter();
    let deleted = folders.filter(|entry| entry.kind == FileKind::Dir && is_deleted(&entry.name));
    Ok(deleted.map(|entry| root.join(entry.name)).collect())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_env::Disk;
    use ottla_env::sim::SimDisk;

    #[test]
    fn only_folders_that_are_marked_as_deleted_are_leftovers() {
        let disk = SimDisk::new(1);
        let folder = Path::new("/data/t-0.0123456789abcdef0123456789abcdef-delete");
        disk.create_dir_all(folder).unwrap();
        disk.create_dir_all(Path::new("/data/t-0")).unwrap();
        assert_eq!(super::leftovers(&disk, Path::new("/data")).unwrap(), [folder]);
    }
}
