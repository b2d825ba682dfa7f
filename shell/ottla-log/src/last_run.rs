//! Reads, writes and removes `ottla.run`, the note of the node's last run.

use std::path::Path;

use ottla_env::Disk;
use ottla_format::checkpoint::Checkpoint;
use ottla_format::wal::epoch::EpochFile;
use ottla_repair::last_run::{LastRun, RUN_FILE, RunStage};

use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::kafka_dir::META_PROPERTIES;
use crate::small_file::read_small_file;
use crate::wal::{has_epoch, note_name};
use crate::{checkpoint, manifest};

const BYTES_MAX: u64 = 2 << 20;

/// `None` without a whole file, and in a copy of a directory that was in use: the node may have gone on after the copy.
pub(crate) fn read<D: Disk>(disk: &D, root: &Path) -> Result<Option<LastRun>, DiskError> {
    let path = root.join(RUN_FILE);
    let Some(bytes) = read_small_file(disk, &path, BYTES_MAX)? else { return Ok(None) };
    let Some((run, born)) = LastRun::parse(&String::from_utf8_lossy(&bytes)) else {
        tracing::warn!(path = %path.display(), "ignores a damaged file, and writes it again");
        return Ok(None);
    };
    if run.stage != RunStage::Stopped && born != birth(disk, root)? {
        tracing::warn!(
            path = %root.display(),
            "the directory is a copy that was made while its node ran, so it may lack records"
        );
        return Ok(None);
    }
    Ok(Some(run))
}

pub(crate) fn write<D: Disk>(disk: &D, root: &Path, run: &LastRun) -> Result<(), DiskError> {
    let path = root.join(RUN_FILE);
    let text = run.text(birth(disk, root)?);
    disk.replace_file(&path, text.as_bytes()).map_err(DiskError::at("write", &path))
}

/// Makes the node say that it may have lost records: it registers as after an unclean stop. This must be durable before a
/// checkpoint hides the loss.
pub(crate) fn confess<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let path = root.join(RUN_FILE);
    if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))
}

/// Refuses a directory whose node was killed and whose `wal` is gone, as when it is a link to a disk that is not mounted. The
/// checkpoint of the stop before that run would pass for the last one.
pub(crate) fn refuse_lost_session<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    // An export removes `wal` first.
    if has_epoch(disk, root)?
        || manifest::read(disk, root)?.is_handing_over
        || read(disk, root)?.is_none_or(|run| run.stage == RunStage::Stopped)
        || !checkpoint::read(disk, root)?.is_some_and(|found| found.header.clean)
    {
        return Ok(());
    }
    let what = "the node did not stop in order, and wal/epoch is missing. Mount the disk or put the files back. If they are \
                lost, remove the folder or link `wal`, and start the node: it then keeps the records that its segments have";
    Err(OpenError::Foreign { path: root.to_path_buf(), what: what.to_owned() })
}

/// Replaces a folder `wal` that is gone although its node was killed, by one that names a lost file.
///
/// The start then treats it as any write-ahead log without its end: it keeps the records of the segments, and reports the loss. An
/// empty folder or a link may be a disk that is not mounted, so it is left alone.
pub(crate) fn replace_lost_wal<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    if has_epoch(disk, root)? {
        return Ok(());
    }
    let Some(Checkpoint { header, .. }) = checkpoint::read(disk, root)? else { return Ok(()) };
    let was_killed = read(disk, root)?.is_some_and(|run| run.stage != RunStage::Stopped);
    let entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
    if header.clean && !was_killed
        || entries.iter().any(|entry| entry.name == "wal")
        || manifest::read(disk, root)?.is_handing_over
    {
        return Ok(());
    }
    let epoch = header.epoch + u64::from(header.clean);
    let folder = root.join("wal.new");
    let epoch_file = EpochFile { epoch, start_lsn: header.wal_start_lsn }.encode();
    let created = disk
        .create_dir_all(&folder)
        .and_then(|()| disk.replace_file(&folder.join("epoch"), &epoch_file))
        .and_then(|()| disk.replace_file(&folder.join(note_name(0, epoch)), &[]))
        .and_then(|()| disk.rename(&folder, &root.join("wal")))
        .and_then(|()| disk.sync_dir(root));
    Ok(created.map_err(DiskError::at("write", &folder))?)
}

/// For an export, which removes `wal`. The note of a killed run would make a later start miss that folder.
pub(crate) fn forget_unfinished_run<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let is_unfinished = read(disk, root)?.is_some_and(|run| run.stage != RunStage::Stopped);
    if is_unfinished { confess(disk, root) } else { Ok(()) }
}

/// No tool that copies files keeps the time at which a file was made.
fn birth<D: Disk>(disk: &D, root: &Path) -> Result<Option<u128>, DiskError> {
    let path = root.join(META_PROPERTIES);
    disk.created_ns(&path).map_err(DiskError::at("look at", &path))
}
