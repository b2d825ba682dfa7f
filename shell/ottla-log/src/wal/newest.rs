//! An empty file beside the newest file of the write-ahead log, which names it and its session. Without that note, a start could
//! not tell the loss of that file from the end of the log.
//!
//! The note follows once the file's name is durable, and is not synced. So it may be late, but it is never early. It
//! goes before the last file does.

use std::path::{Path, PathBuf};

use ottla_env::{Disk, OpenOptions};
use ottla_format::wal::found::NewestNote;

use super::files::{file_name, parse_file_name};
use crate::error::{DiskError, SYNC, if_there};

/// The notes in a folder. A crash may leave more than one.
pub(crate) fn list_notes<D: Disk>(disk: &D, folder: &Path) -> Result<Vec<NewestNote>, DiskError> {
    let entries = match disk.read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(DiskError::at("list", folder))?,
    };
    let parse = |name: &str| {
        let (file, epoch) = name.split_once('-')?;
        let (epoch, start_lsn) = (epoch.parse().ok()?, parse_file_name(file)?);
        Some(NewestNote { epoch, start_lsn, path: folder.join(name) })
    };
    Ok(entries.iter().filter_map(|entry| parse(&entry.name)).collect())
}

/// Removes notes durably, before a start removes or reuses the files that they name.
pub(crate) fn remove_notes<D: Disk>(disk: &D, notes: &[NewestNote]) -> Result<(), DiskError> {
    for NewestNote { path, .. } in notes {
        if_there(disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
    }
    let Some(folder) = notes.first().and_then(|note| note.path.parent()) else { return Ok(()) };
    disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))
}

/// Writes the notes of one session.
pub(super) struct NewestWriter {
    epoch: u64,
    path: Option<PathBuf>,
}

impl NewestWriter {
    pub(super) fn new(epoch: u64) -> NewestWriter {
        NewestWriter { epoch, path: None }
    }

    /// Removes the notes durably, also those that a failed call has left. The call may be repeated.
    pub(super) fn withdraw<D: Disk>(&mut self, disk: &D, folder: &Path) -> Result<(), DiskError> {
        self.path = None;
        for NewestNote { path, .. } in list_notes(disk, folder)? {
            if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
        }
        // An earlier call may have failed only here.
        disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))
    }

    /// Names the file that begins at `start_lsn`. A failure only leaves the note late, and must not stop the writes.
    pub(super) fn note<D: Disk>(&mut self, disk: &D, folder: &Path, start_lsn: u64) {
        let path = folder.join(format!("{}-{}", file_name(start_lsn), self.epoch));
        let written = match self.path.take() {
            Some(old) => disk.rename(&old, &path),
            None => disk.open(&path, &OpenOptions::read_write_create()).map(drop),
        };
        match written {
            Ok(()) => self.path = Some(path),
            Err(error) => {
                tracing::debug!(%error, "cannot note the newest write-ahead file; the next one gets a note")
            }
        }
    }
}
