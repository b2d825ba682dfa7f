//! A small marker file next to the newest file of the write-ahead log. It names that file, its WAL epoch and its length. Without
//! the marker, recovery could not tell a lost or shortened last file from the normal end of the log.
//!
//! The marker is written after the file's name is durable, and is not synced. So it may name an older file, but never one that does
//! not exist yet. It is removed before the last file is.

use std::path::{Path, PathBuf};

use ottla_env::{Disk, File, OpenOptions};
use ottla_format::wal::found::NewestFileNote;

use super::files::{file_name, parse_file_name};
use crate::disk::small_file::read_small_file;
use crate::error::{DiskError, SYNC, if_there};

/// The marker files in a folder. A crash may leave more than one.
pub(crate) fn list_notes<D: Disk>(
    disk: &D,
    folder: &Path,
) -> Result<Vec<NewestFileNote>, DiskError> {
    let entries = match disk.read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(DiskError::at("list", folder))?,
    };
    let parse = |name: &str| {
        let (file, epoch) = name.split_once('-')?;
        Some((parse_file_name(file)?, epoch.parse().ok()?))
    };
    let mut notes = Vec::new();
    for entry in &entries {
        let Some((start_lsn, epoch)) = parse(&entry.name) else { continue };
        let path = folder.join(&entry.name);
        let text = read_small_file(disk, &path, 128)?.unwrap_or_default();
        let file_bytes = parse_length(&text, start_lsn);
        notes.push(NewestFileNote { epoch, start_lsn, file_bytes, path });
    }
    Ok(notes)
}

pub(crate) fn note_name(start_lsn: u64, epoch: u64) -> String {
    format!("{}-{epoch}", file_name(start_lsn))
}

/// The content of a marker file: the start position and the length of the WAL file. The position is included because a marker that
/// was just renamed still has the length of the previous file. The line is written twice, so that damage in the marker is not
/// mistaken for a shortened WAL file.
fn content(start_lsn: u64, file_bytes: u64) -> String {
    format!("{start_lsn:020} {file_bytes:020}\n").repeat(2)
}

fn parse_length(text: &[u8], start_lsn: u64) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?;
    let file_bytes = text.split_whitespace().nth(1)?.parse().ok()?;
    (text == content(start_lsn, file_bytes)).then_some(file_bytes)
}

/// Removes marker files durably. Recovery must do this before it removes or reuses the files that they name.
pub(crate) fn remove_notes<D: Disk>(disk: &D, notes: &[NewestFileNote]) -> Result<(), DiskError> {
    for NewestFileNote { path, .. } in notes {
        if_there(disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
    }
    let Some(folder) = notes.first().and_then(|note| note.path.parent()) else { return Ok(()) };
    disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))
}

/// Writes the marker files of one WAL epoch.
pub(super) struct NewestWriter {
    epoch: u64,
    path: Option<PathBuf>,
}

impl NewestWriter {
    pub(super) fn new(epoch: u64) -> NewestWriter {
        NewestWriter { epoch, path: None }
    }

    /// Removes all marker files durably, including those that a failed call has left. The call may be repeated.
    pub(super) fn withdraw<D: Disk>(&mut self, disk: &D, folder: &Path) -> Result<(), DiskError> {
        self.path = None;
        for NewestFileNote { path, .. } in list_notes(disk, folder)? {
            if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
        }
        // Sync even if there was nothing to remove, because an earlier call may have failed only at the sync.
        disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))
    }

    /// Points the marker at the file that begins at `start_lsn`. A failure only leaves the marker outdated, and must not stop the
    /// writes.
    pub(super) fn note<D: Disk>(
        &mut self,
        disk: &D,
        folder: &Path,
        start_lsn: u64,
        file_bytes: u64,
    ) {
        let path = folder.join(note_name(start_lsn, self.epoch));
        let written = match self.path.take() {
            Some(old) => disk.rename(&old, &path),
            None => disk.open(&path, &OpenOptions::read_write_create()).map(drop),
        };
        let filled = written.and_then(|()| {
            let file = disk.open(self.path.insert(path), &OpenOptions::read_write())?;
            file.write_all_at(content(start_lsn, file_bytes).as_bytes(), 0)
        });
        if let Err(error) = filled {
            tracing::debug!(%error, "cannot note the newest write-ahead file; the next one gets a note");
        }
    }
}
