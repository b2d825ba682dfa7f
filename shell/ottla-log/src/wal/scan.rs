//! Reads the files of the write-ahead log: all valid groups of a session, in order of position.
//!
//! There may be gaps between the groups. `ottla-repair` decides whether a gap is harmless or has cost acknowledged
//! records.

use std::io;
use std::path::Path;

use bytes::Bytes;
use ottla_env::{Disk, File, FileKind, OpenOptions};
use ottla_format::wal::found::{FoundGroup, WalFile};
use ottla_plant::{Plant, planted};

use super::files::parse_file_name;
use crate::error::DiskError;

/// The files of the write-ahead log in a folder, oldest first. Empty if the folder does not exist.
pub(crate) fn files<D: Disk>(disk: &D, folder: &Path) -> Result<Vec<WalFile>, DiskError> {
    let there = match disk.try_exists(folder) {
        Err(_) if planted(Plant::AnyErrorIsNotThere) => Ok(false),
        there => there,
    };
    if !there.map_err(DiskError::at("look at", folder))? {
        return Ok(Vec::new());
    }
    let entries = disk.read_dir(folder).map_err(DiskError::at("list", folder))?;
    let named = entries.into_iter().filter(|entry| entry.kind == FileKind::File);
    let mut files: Vec<WalFile> = named
        .filter_map(|entry| {
            let start_lsn = parse_file_name(&entry.name)?;
            Some(WalFile { start_lsn, path: folder.join(entry.name) })
        })
        .collect();
    files.sort_by_key(|file| file.start_lsn);
    Ok(files)
}

/// Reads a whole file of at most [`FILE_BYTES_MAX`]. It takes the memory of `last`, because new pages cost more than the
/// read.
pub(crate) fn read<D: Disk>(disk: &D, path: &Path, last: Bytes) -> Result<Bytes, DiskError> {
    let fill = || {
        let file = disk.open(path, &OpenOptions::read_only())?;
        let length = file.len()?;
        if length > FILE_BYTES_MAX {
            let text = format!("it has {length} bytes, but at most {FILE_BYTES_MAX} are allowed");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let mut bytes = last.try_into_mut().unwrap_or_default();
        bytes.resize(usize::try_from(length).map_err(io::Error::other)?, 0);
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes.freeze())
    };
    fill().map_err(DiskError::at("read", path))
}

/// Reads the first of `groups` once more, and those that follow it closely in the same file. Returns their payloads.
pub(crate) fn read_payloads<D: Disk>(
    disk: &D,
    files: &[WalFile],
    groups: &[FoundGroup],
) -> Result<Vec<Bytes>, DiskError> {
    let Some(first) = groups.first() else { return Ok(Vec::new()) };
    let (start, path) = (first.position, &files[first.file].path);
    let is_near =
        |group: &&FoundGroup| group.file == first.file && group.position < start + WINDOW_BYTES;
    let places: Vec<_> = groups.iter().take_while(is_near).map(FoundGroup::place).collect();
    let mut bytes = vec![0; places.last().map_or(0, |last| last.end - start)];
    let file = disk.open(path, &OpenOptions::read_only());
    let read = file.and_then(|file| file.read_exact_at(&mut bytes, start as u64));
    read.map_err(DiskError::at("read", path))?;
    let bytes = Bytes::from(bytes);
    Ok(places
        .into_iter()
        .map(|place| bytes.slice(place.start - start..place.end - start))
        .collect())
}

/// One read takes the groups that begin within this many bytes. The allocator reuses memory of that size.
const WINDOW_BYTES: usize = 1 << 20;
/// Largest file that is read.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 30;
