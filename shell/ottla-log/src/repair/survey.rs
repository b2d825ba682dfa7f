//! Collects the facts about a data directory from which `ottla-repair` plans its recovery. It decides nothing, and changes nothing.
//!
//! A folder costs one listing, one small read and a stat(2) for each segment.
//!
//! These facts are called the *survey*. A *WAL group* is one write to the write-ahead log (WAL). To *set aside* records is to move
//! them to a `-stray` folder instead of deleting them.

use std::io;
use std::path::Path;

use ottla_env::{Disk, File, FileKind, OpenOptions};
use ottla_protocol::Uuid;
use ottla_repair::listing::{
    FolderListing, FolderListings, FolderReader, ListedFile, SegmentBytes,
};
use ottla_repair::manifest::DirManifest;
use ottla_repair::survey::{FolderName, Survey};

use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::METADATA_FOLDER;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::read::index::ReadAt;
use crate::repair::aside::{self, NOTE, read_note};
use crate::repair::owner;
use crate::segment::names;
use crate::write::checkpoint;
use crate::write::wal;

/// Reads the checkpoint, `wal/epoch` and the descriptions of the set-aside logs. After an unclean shutdown it also reads the
/// write-ahead log, whose WAL groups must have the id `directory`.
pub(crate) fn survey<D: Disk>(disk: &D, root: &Path, directory: Uuid) -> Result<Survey, OpenError> {
    let folder = root.join("wal");
    let mut survey = Survey {
        checkpoint: checkpoint::read(disk, root)?,
        epoch: wal::read_epoch(disk, root)?,
        files: wal::scan_files(disk, &folder)?,
        notes: wal::list_notes(disk, &folder)?,
        ..Survey::default()
    };
    survey.add_groups(directory, |file, last| wal::read(disk, &file.path, last))?;
    let entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
    survey.aside = aside::list(disk, root, &entries)?;
    for entry in entries.into_iter().filter(|entry| entry.kind != FileKind::File) {
        let parsed = dir_name::parse(&entry.name).ok().filter(|name| name.role == DirRole::Current);
        let is_link = entry.kind != FileKind::Dir;
        survey.names.extend(parsed.map(|parsed| FolderName { text: entry.name, parsed, is_link }));
    }
    // Recovery drops a log that a `-stray` folder's note names, but only if the note has this directory's id. A caller that passes
    // a zero id does not need that check.
    if !directory.is_zero() {
        survey.folders = list_folders(disk, root, survey.folders_of_ended())?;
    }
    survey.drop_ended(directory);
    Ok(survey)
}

/// Adds the manifest and the folder listings, which the recovery plan needs besides the basic survey.
pub(crate) fn complete<D: Disk>(
    disk: &D,
    root: &Path,
    survey: &mut Survey,
    manifest: DirManifest,
) -> Result<(), DiskError> {
    survey.manifest = manifest;
    survey.is_metadata_given_up = read_note(disk, &root.join(METADATA_FOLDER))?.is_some();
    survey.folders = list_folders(disk, root, survey.folders_to_compare())?;
    Ok(())
}

/// The offset at which the latest snapshot of the metadata ends, by its name. 0 without one.
pub(crate) fn metadata_snapshot_end<D: Disk>(disk: &D, root: &Path) -> Result<i64, DiskError> {
    let folder = root.join(METADATA_FOLDER);
    let entries = match disk.read_dir(&folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(DiskError::at("list", &folder))?,
    };
    let end = |name: &str| name.strip_suffix(".checkpoint")?.split_once('-')?.0.parse().ok();
    Ok(entries.iter().filter_map(|entry| end(&entry.name)).max().unwrap_or(0))
}

/// Lists the files of these folders. Folders that do not exist are left out.
pub(crate) fn list_folders<D: Disk>(
    disk: &D,
    root: &Path,
    names: impl IntoIterator<Item = String>,
) -> Result<FolderListings, DiskError> {
    let mut folders = FolderListings::new();
    for name in names {
        folders.extend(list_folder(disk, &root.join(&name))?.map(|listing| (name, listing)));
    }
    Ok(folders)
}

pub(crate) fn list_folder<D: Disk>(
    disk: &D,
    folder: &Path,
) -> Result<Option<FolderListing>, DiskError> {
    let entries = match disk.read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries.map_err(DiskError::at("list", folder))?,
    };
    let owner = owner::read(disk, folder)?;
    let mut files = Vec::new();
    for entry in &entries {
        let Some((base_offset, kind, stage)) = names::parse(&entry.name) else { continue };
        let mut file = ListedFile { base_offset, kind, stage, len: 0, modified_ms: 0 };
        if file.may_have_records() {
            let path = folder.join(&entry.name);
            let found = disk.metadata(&path).map_err(DiskError::at("look at", &path))?;
            file.len = found.len;
            file.modified_ms = found.modified_ms;
        }
        files.push(file);
    }
    let has_note = entries.iter().any(|entry| entry.name == NOTE);
    let is_put_back = has_note && read_note(disk, folder)?.is_some();
    Ok(Some(FolderListing { owner, files, has_note, is_put_back }))
}

/// Gives the recovery plan read-only access to segments.
pub(crate) struct DiskReader<'a, D>(pub(crate) &'a D);

impl<D: Disk> FolderReader for DiskReader<'_, D> {
    fn open(&self, path: &Path) -> io::Result<SegmentBytes> {
        let file = self.0.open(path, &OpenOptions::read_only())?;
        Ok(SegmentBytes::new(WholeFile { size: file.len()?, file }))
    }
}

struct WholeFile<F> {
    file: F,
    size: u64,
}

impl<F: File> ReadAt for WholeFile<F> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position)
    }

    fn size(&self) -> u64 {
        self.size
    }
}
