//! Files of the write-ahead log. They are preallocated, written from front to back, and recycled under a new name.
//!
//! The first file of a new directory is short, because the first acknowledgement waits while its zeroes are written. Later files
//! are larger, up to the configured size, so that a node with little load writes few zeroes. They are made in the background,
//! before the previous one is full. A write that finds no such file only reserves the space of one; see `spare.rs`.
//!
//! A file is named after the position of its first WAL group (one write of the log). The caller writes one group at a time. After a
//! transient error it must write the same group again, which then goes to the same place.

mod erasure;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::{Disk, File, OpenOptions};
use ottla_plant::{Plant, planted};

pub(crate) use self::erasure::ErasureStep;
use super::newest::NewestWriter;
use crate::error::{DiskError, SYNC};
use crate::options::FlushMode;

/// The first file of a new directory has the full size divided by this.
const FIRST_PARTS: u64 = 16;
/// Each new file is this many times as large as the one before it, up to the full size.
const GROWTH: u64 = 4;
/// A log that has grown to this many files of the full size counts as busy.
const BUSY_FILES: u64 = 2;
/// Up to this fraction of a file may lack zeroes for good. With the usual size, that is room for 512 small writes.
const UNWRITTEN_PARTS: u64 = 32;
/// Name of a file that is prepared for later.
pub(crate) const SPARE: &str = "spare";
/// Alignment that `O_DIRECT` writes need.
pub(super) const ALIGNMENT: u64 = 4096;

const NO_ENTRIES: u64 = u64::MAX;

/// Name of the file whose first WAL group begins at `start_lsn`.
pub(crate) fn file_name(start_lsn: u64) -> String {
    format!("{start_lsn:020}.wal")
}

/// The position in a name from [`file_name`].
pub(crate) fn parse_file_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".wal")?;
    (digits.len() == 20).then(|| digits.parse().ok()).flatten()
}

/// A file with WAL groups that were not synced yet (`flush=none`).
pub(crate) struct UnsyncedFile<F> {
    file: Arc<F>,
    path: PathBuf,
}

impl<F: File> UnsyncedFile<F> {
    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        self.file.sync_data().map_err(DiskError::at(SYNC, &self.path))
    }
}

struct CurrentFile<F> {
    file: Arc<F>,
    path: PathBuf,
    position: u64,
    bytes: u64,
    zeroes: Zeroes,
    /// The position of its first WAL group.
    start_lsn: u64,
    /// The file has no bytes of entries below this position. It is below `start_lsn` if it has bytes of an earlier use.
    oldest_lsn: u64,
}

/// Whether the unused part of a file has been written before. If not, each write also waits for the file system's journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Zeroes {
    /// The file has them, or needs none because its writes are not synced.
    Present,
    Missing,
    /// They are missing, and a spare file is ready to take this file's place.
    Replaced,
}

/// A full file.
struct FullFile {
    /// The position after its last entry.
    end_lsn: u64,
    path: PathBuf,
    bytes: u64,
    /// The file must not be recycled. It was left early for a spare, so that much of it lacks zeroes, or it has erased records.
    is_replaced: bool,
    oldest_lsn: u64,
}

/// A file that can be used again.
struct FreeFile {
    path: PathBuf,
    bytes: u64,
    /// [`NO_ENTRIES`] for a new file, and 0 for one of an earlier WAL epoch.
    oldest_lsn: u64,
}

/// The files of one WAL epoch.
pub(crate) struct WalFiles<D: Disk> {
    disk: D,
    folder: PathBuf,
    flush: FlushMode,
    /// Full size of a file.
    file_bytes: u64,
    /// Size of the next new file.
    next_bytes: u64,
    /// The maximum number of files that are kept for reuse. Reuse saves filling a new file with zeroes, which costs as much as
    /// writing its entries.
    free_max: usize,
    current: Option<CurrentFile<D::File>>,
    /// Oldest first.
    full: VecDeque<FullFile>,
    /// Oldest first.
    unsynced: Vec<UnsyncedFile<D::File>>,
    free: Vec<FreeFile>,
    newest: Option<NewestWriter>,
    written_bytes: u64,
    /// The last write has failed.
    has_failed_write: bool,
    /// The bytes of entries below this position are to leave the files; see `erasure.rs`.
    erased_lsn: u64,
    /// The current file has such bytes, and waits for a spare.
    awaits_spare: bool,
}

impl<D: Disk> WalFiles<D> {
    /// Begins a WAL epoch without any files.
    pub(crate) fn new(
        disk: D,
        folder: &Path,
        flush: FlushMode,
        file_bytes: u64,
        free_max: usize,
    ) -> WalFiles<D> {
        WalFiles {
            disk,
            folder: folder.to_path_buf(),
            flush,
            file_bytes,
            next_bytes: (file_bytes / FIRST_PARTS).next_multiple_of(ALIGNMENT),
            free_max,
            current: None,
            full: VecDeque::new(),
            unsynced: Vec::new(),
            free: Vec::new(),
            newest: None,
            written_bytes: 0,
            has_failed_write: false,
            erased_lsn: 0,
            awaits_spare: false,
        }
    }

    /// Turns on the marker file that names the newest file of this WAL `epoch`; see `newest.rs`.
    pub(crate) fn noting(self, epoch: u64) -> WalFiles<D> {
        WalFiles { newest: Some(NewestWriter::new(epoch)), ..self }
    }

    /// Takes over the files of earlier WAL epochs. Recycles those that have a usual size and their zeroes, and removes the others.
    pub(crate) fn adopt(&mut self, leftover: Vec<PathBuf>) -> Result<(), DiskError> {
        // Do not reuse the spare file, because a crash may have interrupted the writing of its zeroes.
        let spare = self.spare_path();
        if self.disk.try_exists(&spare).map_err(DiskError::at("look at", &spare))? {
            self.disk.remove_file(&spare).map_err(DiskError::at("remove", &spare))?;
        }
        for path in leftover {
            let metadata = match self.disk.metadata(&path) {
                // On a full disk, recovery may have removed the file to free space.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                found => found.map_err(DiskError::at("look at", &path))?,
            };
            let usual = self.next_bytes..=self.file_bytes;
            let is_usual = usual.contains(&metadata.len) && metadata.len % ALIGNMENT == 0;
            if is_usual
                && self.free.len() < self.free_max
                && !self.is_largely_unwritten(&path, metadata.len)?
            {
                self.free.push(FreeFile { path, bytes: metadata.len, oldest_lsn: 0 });
            } else {
                self.disk.remove_file(&path).map_err(DiskError::at("remove", &path))?;
            }
        }
        Ok(())
    }

    /// Whether an earlier WAL epoch has only reserved this file, and has not filled it. A light load could stay in it for days.
    fn is_largely_unwritten(&self, path: &Path, bytes: u64) -> Result<bool, DiskError> {
        if self.flush == FlushMode::None {
            return Ok(false);
        }
        let hole = self.disk.first_hole(path).map_err(DiskError::at("look at", path))?;
        Ok(hole.is_some_and(|position| position + self.file_bytes / UNWRITTEN_PARTS < bytes))
    }

    /// Size of the files with entries that are still needed.
    pub(crate) fn used_bytes(&self) -> u64 {
        let full: u64 = self.full.iter().map(|file| file.bytes).sum();
        full + self.current.as_ref().map_or(0, |current| current.bytes)
    }

    /// Size of all files.
    pub(crate) fn total_bytes(&self) -> u64 {
        self.used_bytes() + self.free.iter().map(|file| file.bytes).sum::<u64>()
    }

    /// The size of all WAL groups that were written.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Whether the current file is only reserved.
    pub(crate) fn lacks_zeroes(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.zeroes != Zeroes::Present)
    }

    /// Removes the recycled files.
    pub(crate) fn shed(&mut self) {
        for file in self.free.drain(..) {
            // If this fails, the next start finds the file.
            let _gone = self.disk.remove_file(&file.path);
        }
    }

    /// Writes one WAL group. It is on stable storage afterwards (`flush=wal`), or in the page cache (`flush=none`).
    pub(crate) fn write(&mut self, group: &[u8], start_lsn: u64) -> Result<(), DiskError> {
        let length = group.len() as u64;
        self.make_room(length, start_lsn)?;
        let current = self.current.as_mut().expect("make_room leaves a file");
        let written = current.file.write_all_at(group, current.position);
        self.has_failed_write = written.is_err();
        written.map_err(DiskError::at("write", &current.path))?;
        current.position += length;
        self.written_bytes += length;
        if self.flush == FlushMode::None
            && !self.unsynced.last().is_some_and(|last| Arc::ptr_eq(&last.file, &current.file))
        {
            let file = Arc::clone(&current.file);
            self.unsynced.push(UnsyncedFile { file, path: current.path.clone() });
        }
        Ok(())
    }

    /// Whether the next file should be prepared now: the current one lacks zeroes, or it is half full or must be left, and there is no
    /// recycled file.
    pub(crate) fn wants_spare(&self) -> bool {
        self.current.as_ref().is_some_and(|current| match current.zeroes {
            Zeroes::Missing => !self.free.iter().any(|free| free.path.ends_with(SPARE)),
            _ => {
                self.free.is_empty() && (self.awaits_spare || current.position > current.bytes / 2)
            }
        })
    }

    /// Path and size of the next file, for [`allocate`].
    pub(crate) fn spare(&self) -> (PathBuf, u64) {
        (self.spare_path(), self.next_bytes)
    }

    /// Adds a file from [`allocate`]. It replaces a current file that lacks zeroes, in which a light load could stay for days.
    pub(crate) fn add_spare(&mut self, path: PathBuf, bytes: u64) {
        if let Some(current) = self.current.as_mut().filter(|file| file.zeroes == Zeroes::Missing) {
            current.zeroes = Zeroes::Replaced;
        }
        self.free.push(FreeFile { path, bytes, oldest_lsn: NO_ENTRIES });
        // An erasure says nothing about the load.
        if !self.awaits_spare {
            self.grow(bytes);
        }
    }

    /// Raises the size of the next file, after a file of `bytes` was created.
    fn grow(&mut self, bytes: u64) {
        self.next_bytes = (bytes * GROWTH).clamp(self.next_bytes, self.file_bytes);
    }

    fn spare_path(&self) -> PathBuf {
        self.folder.join(SPARE)
    }

    /// Takes the files that were written since the last call. The caller syncs them.
    pub(crate) fn take_unsynced(&mut self) -> Vec<UnsyncedFile<D::File>> {
        std::mem::take(&mut self.unsynced)
    }

    /// Returns files from [`WalFiles::take_unsynced`] whose sync must be repeated.
    pub(crate) fn put_back(&mut self, unsynced: Vec<UnsyncedFile<D::File>>) {
        self.unsynced.splice(..0, unsynced);
    }

    /// Recycles or removes the files whose entries are all below `lsn`.
    pub(crate) fn recycle(&mut self, lsn: u64) -> Result<(), DiskError> {
        // If the next file could not be created, the newest file is full and may be recycled too. Remove its marker first, or
        // recovery would report the file as lost.
        let frees_all =
            self.current.is_none() && self.full.back().is_some_and(|last| last.end_lsn <= lsn);
        if frees_all && let Some(newest) = &mut self.newest {
            newest.withdraw(&self.disk, &self.folder)?;
        }
        // Do not reuse files that are much smaller than new ones, because the log would have to switch files more often. A busy log
        // keeps no short file at all: the second half of one is used up before the zeroes of a whole spare file can be written.
        let is_busy = self.total_bytes() >= BUSY_FILES * self.file_bytes;
        let bytes_min = if is_busy { self.next_bytes } else { self.next_bytes / GROWTH };
        while let Some(FullFile { path, bytes, is_replaced, oldest_lsn, .. }) =
            self.full.front().filter(|full| full.end_lsn <= lsn)
        {
            let is_usual = (bytes_min..=self.file_bytes).contains(bytes);
            if is_usual && !is_replaced && self.free.len() < self.free_max {
                self.free.push(FreeFile {
                    path: path.clone(),
                    bytes: *bytes,
                    oldest_lsn: *oldest_lsn,
                });
            } else {
                self.disk.remove_file(path).map_err(DiskError::at("remove", path))?;
            }
            self.full.pop_front();
        }
        Ok(())
    }

    fn make_room(&mut self, padded: u64, start_lsn: u64) -> Result<(), DiskError> {
        let fits =
            self.current.as_ref().is_some_and(|current| current.position + padded <= current.bytes);
        if fits && !self.leaves_for_spare(padded) {
            return Ok(());
        }
        if !fits && let Some(current) = &mut self.current {
            current.erase_rest(self.erased_lsn)?;
        }
        self.leave_current(start_lsn, fits);
        let path = self.folder.join(file_name(start_lsn));
        let (FreeFile { bytes, oldest_lsn, .. }, zeroes) = self.obtain(&path, padded)?;
        match self.begin(&path) {
            Ok(file) => {
                let file = Arc::new(file);
                self.current = Some(CurrentFile {
                    file,
                    path,
                    position: 0,
                    bytes,
                    zeroes,
                    start_lsn,
                    oldest_lsn: oldest_lsn.min(start_lsn),
                });
                if let Some(newest) = &mut self.newest {
                    newest.note(&self.disk, &self.folder, start_lsn, bytes);
                }
                Ok(())
            }
            Err(error) => {
                // The next attempt uses this file.
                self.free.push(FreeFile { path, bytes, oldest_lsn });
                Err(error)
            }
        }
    }

    /// Ends the current file, whose entries are all below `end_lsn`.
    fn leave_current(&mut self, end_lsn: u64, is_replaced: bool) {
        self.awaits_spare = false;
        let Some(CurrentFile { path, bytes, oldest_lsn, .. }) = self.current.take() else { return };
        self.full.push_back(FullFile { end_lsn, path, bytes, is_replaced, oldest_lsn });
    }

    /// Whether a write of `padded` bytes goes to the spare file that has replaced the current one. Large writes stay in a file that is
    /// half full, because they soon fill it, and it can then be recycled.
    ///
    /// A failed write may have reached the disk, so it must be repeated in the same place. Otherwise recovery would find its
    /// entries in two files.
    fn leaves_for_spare(&self, padded: u64) -> bool {
        let slow_writes_max = self.file_bytes / UNWRITTEN_PARTS / ALIGNMENT;
        self.current.as_ref().is_some_and(|current| {
            current.zeroes == Zeroes::Replaced
                && current.bytes - current.position
                    > (slow_writes_max * padded).min(current.bytes / 2)
                && !self.has_failed_write
                && !self.free.is_empty()
        })
    }

    /// Makes sure that the file `path` exists and has room for a write of `padded` bytes.
    fn obtain(&mut self, path: &Path, padded: u64) -> Result<(FreeFile, Zeroes), DiskError> {
        // An earlier attempt or WAL epoch may have created a file of this name. Take it off the free list even if it is too short,
        // because recycling that name later would destroy the file that replaces it.
        if let Some(at) = self.free.iter().position(|free| free.path == path) {
            let made = self.free.remove(at);
            if made.bytes >= padded {
                return Ok((made, Zeroes::Present));
            }
        }
        if let Some(at) = self.free.iter().rposition(|free| free.bytes >= padded) {
            let old = &self.free[at].path;
            self.disk.rename(old, path).map_err(DiskError::at("rename", old))?;
            return Ok((
                FreeFile { path: path.to_path_buf(), ..self.free.remove(at) },
                Zeroes::Present,
            ));
        }
        let short = (self.file_bytes / FIRST_PARTS).max(padded).next_multiple_of(ALIGNMENT);
        let whole = self.next_bytes.max(short);
        let writes_zeroes = self.flush == FlushMode::Wal && self.written_bytes == 0;
        let allocate = |bytes| allocate(&self.disk, path, bytes, writes_zeroes).map(|()| bytes);
        let bytes = match allocate(whole) {
            // On a full disk, try a short file: a deletion must go through this log before it can free space.
            Err(error) if error.passes() && short < whole => allocate(short).map_err(|_| error),
            made => made,
        }?;
        self.grow(bytes);
        let lacks_zeroes = self.flush == FlushMode::Wal && !writes_zeroes;
        let file = FreeFile { path: path.to_path_buf(), bytes, oldest_lsn: NO_ENTRIES };
        Ok((file, if lacks_zeroes { Zeroes::Missing } else { Zeroes::Present }))
    }

    /// Opens a file for writing.
    fn begin(&self, path: &Path) -> Result<D::File, DiskError> {
        let options = self.open_options();
        let file = self.disk.open(path, &options).map_err(DiskError::at("open", path))?;
        // The file's name must be durable before any write to it counts as durable.
        if !planted(Plant::WalFolderNotSynced) {
            self.disk.sync_dir(&self.folder).map_err(DiskError::at(SYNC, &self.folder))?;
        }
        Ok(file)
    }

    fn open_options(&self) -> OpenOptions {
        let durable = self.flush == FlushMode::Wal && !planted(Plant::WalNotSynced);
        OpenOptions { direct: durable, dsync: durable, ..OpenOptions::read_write() }
    }
}

/// Makes a file of `bytes`. With `writes_zeroes`, later writes do not change its metadata; without, its space is only reserved.
/// After an error it removes the file, so the call may be repeated even if a sync failed.
pub(crate) fn allocate<D: Disk>(
    disk: &D,
    path: &Path,
    bytes: u64,
    writes_zeroes: bool,
) -> Result<(), DiskError> {
    let fill = |file: &D::File| {
        if writes_zeroes { file.allocate(bytes) } else { file.reserve(bytes) }?;
        file.sync_all()
    };
    create(disk, path, writes_zeroes, fill).map(drop)
}

/// Creates an empty file and calls `fill`. After an error it removes the file.
pub(super) fn create<D: Disk>(
    disk: &D,
    path: &Path,
    writes_zeroes: bool,
    fill: impl FnOnce(&D::File) -> std::io::Result<()>,
) -> Result<D::File, DiskError> {
    // Bypass the page cache. Otherwise the sync would send the whole file to the disk at once, and acknowledgements would have to
    // wait for it.
    let direct = writes_zeroes;
    let options = OpenOptions { truncate: true, direct, ..OpenOptions::read_write_create() };
    let file = disk.open(path, &options).map_err(DiskError::at("create", path))?;
    if let Err(error) = fill(&file) {
        drop(file);
        let _gone = disk.remove_file(path);
        return Err(DiskError::at("allocate", path)(error));
    }
    Ok(file)
}

#[cfg(test)]
mod tests;
