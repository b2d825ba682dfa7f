//! Reads, writes and removes `ottla.run`, which has the broker epoch of the node's last run and says how that run ended. Like
//! Kafka's clean shutdown file, it lets the node tell the controller that it has lost no records (KIP-966).

use std::path::Path;

use ottla_env::Disk;
use ottla_format::checkpoint::Checkpoint;
use ottla_format::wal::epoch::EpochFile;
use ottla_repair::last_run::{LastRun, RUN_FILE, RunStage};

use crate::disk::small_file::read_small_file;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::kafka_dir::META_PROPERTIES;
use crate::repair::manifest;
use crate::write::checkpoint;
use crate::write::wal::{has_epoch, note_name};

const BYTES_MAX: u64 = 2 << 20;

/// `None` if the file is missing or damaged. Also `None` if the directory was copied while its node ran, because the node may have
/// acknowledged more records after the copy.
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

/// Removes `ottla.run`, so that the node registers as after an unclean shutdown and the controller knows that it may have lost
/// records. This must be durable before a new checkpoint hides the loss.
pub(crate) fn report_unclean_shutdown<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let path = root.join(RUN_FILE);
    if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))
}

/// Rejects a directory whose node was killed and whose `wal` folder is gone, for example because it links to an unmounted disk. The
/// clean checkpoint from the shutdown before that run would otherwise look current, and the run's records would be lost silently.
pub(crate) fn refuse_missing_wal<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    // A missing `wal` is expected during an export, which removes it first.
    if has_epoch(disk, root)?
        || manifest::read(disk, root)?.is_migrating
        || read(disk, root)?.is_none_or(|run| run.stage == RunStage::Stopped)
        || !checkpoint::read(disk, root)?.is_some_and(|found| found.header.clean)
    {
        return Ok(());
    }
    let what = "the node did not stop in order, and wal/epoch is missing. Mount the disk or put the files back. If they are \
                lost, remove the folder or link `wal`, and start the node: it then keeps the records that its segments have";
    Err(OpenError::Foreign { path: root.to_path_buf(), what: what.to_owned() })
}

/// If the `wal` folder is gone although the node was killed, creates a new one with a marker that names a lost WAL file.
///
/// Startup then handles this like any write-ahead log that has lost its end: it keeps the records in the segments, and reports the
/// loss. An empty folder or a link may be a disk that is not mounted, so it is left alone.
pub(crate) fn replace_lost_wal<D: Disk>(disk: &D, root: &Path) -> Result<(), OpenError> {
    if has_epoch(disk, root)? {
        return Ok(());
    }
    let Some(Checkpoint { header, .. }) = checkpoint::read(disk, root)? else { return Ok(()) };
    let was_killed = read(disk, root)?.is_some_and(|run| run.stage != RunStage::Stopped);
    let entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
    if header.clean && !was_killed
        || entries.iter().any(|entry| entry.name == "wal")
        || manifest::read(disk, root)?.is_migrating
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

/// Removes `ottla.run` if the last run was killed. An export calls this because it removes `wal`, and a later start would otherwise
/// reject the directory for the missing folder.
pub(crate) fn forget_unfinished_run<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let is_unfinished = read(disk, root)?.is_some_and(|run| run.stage != RunStage::Stopped);
    if is_unfinished { report_unclean_shutdown(disk, root) } else { Ok(()) }
}

/// The creation time of `meta.properties`. Copy tools do not preserve it, so it tells a copied directory from its original.
fn birth<D: Disk>(disk: &D, root: &Path) -> Result<Option<u128>, DiskError> {
    let path = root.join(META_PROPERTIES);
    disk.created_ns(&path).map_err(DiskError::at("look at", &path))
}
