//! Reports that the write-ahead log has lost writes, and moves its damaged files to a `-stray` folder. `ottla-repair` has the rules
//! for replaying such a log.

use std::path::{Path, PathBuf};

use ottla_env::{Disk, Env};
use ottla_protocol::Uuid;
use ottla_repair::survey::Survey;

use crate::error::{DiskError, SYNC};
use crate::fault::OpenError;
use crate::kafka_dir::METADATA_FOLDER;
use crate::kafka_dir::dir_name::DirRole;
use crate::options::DataDirOptions;
use crate::repair::aside::{self, AsideLog, AsideNote, AsideReason};
use crate::volume::Volume;
use crate::write::wal::WalFile;

/// Name of an empty marker file in the folder of the metadata log. It means that the log may have lost records that this node has
/// acknowledged to a leader, so a voter must catch up before it votes again. The quorum removes the file once it has recorded that
/// in its election state.
pub const INCOMPLETE_METADATA: &str = "ottla.incomplete";

/// Takes the place of a topic in the name of the set-aside folder.
const FOLDER_NAME: &str = "__write_ahead_log";

/// Logs the damage.
///
/// # Errors
/// If the newest WAL file of a node without peers is gone. An operator may have moved it, and no other node has its records.
pub(super) fn report(survey: &Survey, options: &DataDirOptions) -> Result<(), OpenError> {
    let needs_operator = survey.wal_damage.lacks_end && !options.has_peers;
    if needs_operator && let Some(note) = survey.lost_file() {
        let what = format!(
            "the newest file of the write-ahead log is gone, which began at position {}. Put it back. If it is lost, run \
             `ottla storage accept`: the node then keeps all records that its segments have, and gives later offsets again",
            note.start_lsn
        );
        return Err(OpenError::Foreign { path: options.path.clone(), what });
    }
    for group in survey.groups.iter().filter(|group| group.flipped.is_some()) {
        tracing::warn!(
            path = %survey.files[group.file].path.display(), byte = group.position,
            "corrected a flipped bit in a write of the write-ahead log; check the disk"
        );
    }
    if survey.wal_damage.exists() {
        tracing::error!(
            path = %options.path.display(),
            "the write-ahead log has lost writes; the node takes their records from its segments and from other replicas. \
             Check the disk"
        );
    }
    Ok(())
}

pub(super) fn mark_metadata_incomplete<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    let folder = root.join(METADATA_FOLDER);
    disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
    let path = folder.join(INCOMPLETE_METADATA);
    disk.replace_file(&path, &[]).map_err(DiskError::at("write", &path))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))
}

/// Creates the `-stray` folder for the damaged WAL files. It must be durable before a new checkpoint hides the damage. The files
/// are moved into it after that checkpoint.
pub(super) fn begin_folder<E: Env>(
    volume: &Volume<E>,
    files: &[WalFile],
) -> Result<PathBuf, DiskError> {
    let env = &volume.env;
    let root = volume.path();
    let disk = env.disk();
    let mut bytes = 0;
    for WalFile { path, .. } in files {
        bytes += disk.metadata(path).map_err(DiskError::at("look at", path))?.len;
    }
    let log = AsideLog {
        topic: FOLDER_NAME.to_owned(),
        partition: 0,
        topic_id: Uuid::ZERO,
        path: aside::unique_path(env, root, (FOLDER_NAME, 0), DirRole::Stray),
        reason: AsideReason::LostWrites,
        since_ms: env.wall_ms(),
        bytes,
        offsets: 0..0,
    };
    let unfinished = aside::deleted_path(env, &log);
    disk.create_dir_all(&unfinished).map_err(DiskError::at("create", &unfinished))?;
    aside::rename_to_stray(
        disk,
        &unfinished,
        &AsideNote { log: log.clone(), ended: None, unfinished: None },
    )?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?;
    let path = log.path.clone();
    volume.aside_logs.add(log, 0, None);
    Ok(path)
}

/// Moves the WAL files to the `-stray` folder. None of them is recycled, because they may lie on bad sectors.
pub(super) fn move_files<D: Disk>(disk: &D, files: &[WalFile], to: &Path) -> Result<(), DiskError> {
    for WalFile { path, .. } in files {
        let target = to.join(path.file_name().unwrap_or_default());
        match disk.rename(path, &target) {
            // The folder `wal` is a link to another disk.
            Err(error) if error.kind() == std::io::ErrorKind::CrossesDevices => {
                let _may_be_unreadable = aside::copy_file(disk, path, &target);
                disk.remove_file(path).map_err(DiskError::at("remove", path))?;
            }
            moved => moved.map_err(DiskError::at("rename", path))?,
        }
    }
    let from = files.first().and_then(|file| file.path.parent());
    for folder in std::iter::once(to).chain(from) {
        disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))?;
    }
    Ok(())
}
