//! Reads the files of the write-ahead log for recovery.
//!
//! Valid WAL groups (writes) may have holes between them. `ottla-repair` decides whether a hole is harmless or has lost
//! acknowledged records.

use std::io;
use std::path::Path;

use bytes::Bytes;
use ottla_env::{Disk, File, FileKind, OpenOptions};
use ottla_format::wal::found::{FoundGroup, WalFile};
use ottla_plant::{Plant, planted};
use ottla_repair::survey::WalBytes;
use ottla_trees::IndirectSort;

use super::files::parse_file_name;
use crate::error::DiskError;
use crate::read::salvage::{FAILED_PAGES_MAX, PAGE_BYTES};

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
    files.indirect_sort_by_key(|file| file.start_lsn);
    Ok(files)
}

/// Reads a whole file of at most [`FILE_BYTES_MAX`]. It reuses the buffer `last`, because allocating new pages costs more than the
/// read.
pub(crate) fn read<D: Disk>(disk: &D, path: &Path, last: Bytes) -> Result<WalBytes, DiskError> {
    let failed = |error| DiskError::at("read", path)(error);
    let file = disk.open(path, &OpenOptions::read_only()).map_err(failed)?;
    let length = file.len().map_err(failed)?;
    if length > FILE_BYTES_MAX {
        let text = format!("it has {length} bytes, but at most {FILE_BYTES_MAX} are allowed");
        return Err(failed(io::Error::new(io::ErrorKind::InvalidData, text)));
    }
    let mut bytes = last.try_into_mut().unwrap_or_default();
    bytes.resize(usize::try_from(length).map_err(io::Error::other).map_err(failed)?, 0);
    let unreadable_end = match file.read_exact_at(&mut bytes, 0).map_err(failed) {
        Err(error) if error.is_bad_sector() => read_pages(&file, &mut bytes, path)?,
        read => read.map(|()| 0)?,
    };
    Ok(WalBytes { bytes: bytes.freeze(), unreadable_end })
}

/// Reads a file page by page, with zeroes for those on bad sectors. Returns the end of the last such page, or 0.
fn read_pages<F: File>(file: &F, bytes: &mut [u8], path: &Path) -> Result<usize, DiskError> {
    let mut unreadable_end = 0;
    let mut failed_pages = 0;
    for (start, page) in (0..).step_by(PAGE_BYTES).zip(bytes.chunks_mut(PAGE_BYTES)) {
        if failed_pages < FAILED_PAGES_MAX {
            match file.read_exact_at(page, start as u64).map_err(DiskError::at("read", path)) {
                Ok(()) => continue,
                Err(error) if error.is_bad_sector() => failed_pages += 1,
                Err(error) => return Err(error),
            }
        }
        page.fill(0);
        unreadable_end = start + page.len();
    }
    Ok(unreadable_end)
}

/// Reads the first of the WAL `groups` again, together with those that directly follow it in the same file. Returns their payloads.
pub(crate) fn read_payloads<D: Disk>(
    disk: &D,
    files: &[WalFile],
    groups: &[FoundGroup],
) -> Result<Vec<Bytes>, DiskError> {
    let Some(first) = groups.first() else { return Ok(Vec::new()) };
    let start = first.position;
    let path = &files[first.file].path;
    // Read only adjacent groups together, because the bytes between two groups may be unreadable.
    let is_near = |pair: &&[FoundGroup]| {
        pair[1].file == first.file
            && pair[1].position as u64 == pair[0].end()
            && pair[1].position < start + WINDOW_BYTES
    };
    let near = &groups[..=groups.windows(2).take_while(|pair| is_near(pair)).count()];
    let places: Vec<_> = near.iter().map(FoundGroup::place).collect();
    let mut bytes = vec![0; places.last().map_or(0, |last| last.end - start)];
    let file = disk.open(path, &OpenOptions::read_only());
    let read = file.and_then(|file| file.read_exact_at(&mut bytes, start as u64));
    read.map_err(DiskError::at("read", path))?;
    let bytes = Bytes::from(bytes);
    let stored = places.iter().map(|place| bytes.slice(place.start - start..place.end - start));
    Ok(near.iter().zip(stored).map(|(group, stored)| group.restore(stored)).collect())
}

/// One read covers the WAL groups that begin within this many bytes. The allocator reuses memory of that size.
const WINDOW_BYTES: usize = 1 << 20;
/// Largest file that is read.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 30;
