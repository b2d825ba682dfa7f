//! Frees the space of removed files and folders a little at a time. If the blocks of a large file are all freed at once, every
//! other write to the disk may have to wait.
//!
//! A large file is unlinked at once, but stays open here. Once no reader has it open, it is truncated step by step. After a crash
//! the kernel frees the rest, so nothing needs to be cleaned up.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::{Disk, File, FileKind, OpenOptions, OtherUsers};
use parking_lot::Mutex;

use crate::error::{DiskError, if_there};

/// The queue of removed files and folders whose disk space is not free yet.
pub(crate) struct Freeing<D: Disk> {
    disk: D,
    files_max: usize,
    /// Set if the disk has little free space, or if its free space was not measured yet. Files are then freed at once.
    is_urgent: AtomicBool,
    queue: Mutex<FreeingQueue<D::File>>,
}

struct FreeingQueue<F> {
    /// Unlinked files that are still open. They are freed before the folders, because each takes a file descriptor.
    files: VecDeque<F>,
    folders: VecDeque<QueuedFolder>,
    /// Set while a task is calling [`Freeing::step`] to work through the queue.
    is_running: bool,
}

struct QueuedFolder {
    path: PathBuf,
    /// The files from the last listing that are not removed yet.
    files: Vec<String>,
}

/// Result of [`Freeing::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FreeingStep {
    /// About this many bytes were freed.
    Freed(u64),
    /// All remaining files are still open in readers.
    Waits,
    Done,
}

impl<D: Disk> Freeing<D> {
    /// `handles_max` is the directory's limit of open files.
    pub(crate) fn new(disk: D, handles_max: usize) -> Freeing<D> {
        let queue =
            FreeingQueue { files: VecDeque::new(), folders: VecDeque::new(), is_running: false };
        let is_urgent = AtomicBool::new(true);
        let queue = Mutex::new(queue);
        Freeing { disk, files_max: handles_max / HANDLES_PARTS, is_urgent, queue }
    }

    /// Unlinks a file, if it exists. Returns the bytes that were freed, or for a large file, the bytes that its first step will
    /// free.
    pub(crate) fn remove_file(&self, path: &Path) -> Result<u64, DiskError> {
        // If the size is unknown or the file cannot be opened, it is simply freed at once.
        let bytes = self.disk.metadata(path).map_or(0, |found| found.len);
        let is_kept = bytes > STEP_BYTES
            && !self.is_urgent()
            && self.queue.lock().files.len() < self.files_max;
        let file = is_kept.then(|| self.disk.open(path, &OpenOptions::read_write()).ok()).flatten();
        if_there(self.disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
        self.queue.lock().files.extend(file);
        Ok(bytes.min(STEP_BYTES))
    }

    /// Queues folders to be removed with all their files.
    pub(crate) fn add_folders(&self, paths: Vec<PathBuf>) {
        let folders = paths.into_iter().map(|path| QueuedFolder { path, files: Vec::new() });
        self.queue.lock().folders.extend(folders);
    }

    /// Records how many bytes clients may still append. If that is too little, frees all queued files at once. Returns whether it
    /// freed any.
    pub(crate) fn note_room(&self, bytes: u64) -> bool {
        self.is_urgent.store(bytes < ROOM_MIN, Ordering::Release);
        bytes < ROOM_MIN && self.close_files() > 0
    }

    /// Frees all files at once. Returns their number.
    pub(crate) fn close_files(&self) -> usize {
        let files = std::mem::take(&mut self.queue.lock().files);
        files.len()
    }

    pub(crate) fn is_urgent(&self) -> bool {
        self.is_urgent.load(Ordering::Acquire)
    }

    /// Whether more space will be free soon.
    pub(crate) fn is_busy(&self) -> bool {
        let queue = self.queue.lock();
        queue.is_running || !queue.is_empty()
    }

    /// Returns true if there is work and no task is doing it. The caller must then call [`Freeing::step`] until it is done.
    pub(crate) fn begin(&self) -> bool {
        let mut queue = self.queue.lock();
        !queue.is_empty() && !std::mem::replace(&mut queue.is_running, true)
    }

    /// Frees about [`STEP_BYTES`]. Blocks.
    ///
    /// # Errors
    /// If a folder cannot be removed. It stays in the queue only if the error is transient.
    pub(crate) fn step(&self) -> Result<FreeingStep, DiskError> {
        if self.cut_a_file() {
            return Ok(FreeingStep::Freed(STEP_BYTES));
        }
        let mut folder = {
            let mut queue = self.queue.lock();
            queue.is_running = !queue.is_empty();
            match queue.folders.pop_front() {
                Some(folder) => folder,
                None if queue.is_running => return Ok(FreeingStep::Waits),
                None => return Ok(FreeingStep::Done),
            }
        };
        let freed = self.remove_some(&mut folder);
        match &freed {
            Ok(Some(_)) => self.queue.lock().folders.push_front(folder),
            Err(error) if error.passes() => self.queue.lock().folders.push_back(folder),
            Ok(None) | Err(_) => {}
        }
        freed.map(|bytes| FreeingStep::Freed(bytes.unwrap_or(FILE_BYTES_MIN)))
    }

    /// Shortens or closes the first file that has no reader. Returns false if there is none.
    fn cut_a_file(&self) -> bool {
        let count = self.queue.lock().files.len();
        for _ in 0..count {
            let Some(file) = self.queue.lock().files.pop_front() else { break };
            match file.other_users() {
                OtherUsers::Handles => self.queue.lock().files.push_back(file),
                // Only close the file. Truncating it would also shorten its hard links, such as those of a backup by `cp -l`.
                OtherUsers::Possible => return true,
                OtherUsers::None => {
                    // After an error, closing the file frees the rest.
                    if cut(&file).is_ok_and(|left| left > 0) {
                        self.queue.lock().files.push_front(file);
                    }
                    return true;
                }
            }
        }
        false
    }

    /// Removes files of a folder, and returns their bytes. Returns `None` once it has removed the folder.
    fn remove_some(&self, folder: &mut QueuedFolder) -> Result<Option<u64>, DiskError> {
        let QueuedFolder { path, files } = folder;
        if files.is_empty() {
            let entries = match self.disk.read_dir(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                entries => entries.map_err(DiskError::at("list", path))?,
            };
            let entries = entries.into_iter().filter(|entry| entry.kind == FileKind::File);
            files.extend(entries.rev().map(|entry| entry.name));
        }
        let mut freed = 0;
        while let Some(name) = files.last() {
            freed += self.remove_file(&path.join(name))?.max(FILE_BYTES_MIN);
            files.pop();
            if freed >= STEP_BYTES {
                return Ok(Some(freed));
            }
        }
        if_there(self.disk.remove_dir_all(path)).map_err(DiskError::at("remove", path))?;
        Ok(None)
    }
}

impl<F> FreeingQueue<F> {
    fn is_empty(&self) -> bool {
        self.files.is_empty() && self.folders.is_empty()
    }
}

/// Truncates a file to the last multiple of [`STEP_BYTES`] before its end. Returns the new length.
///
/// A file system and its disk may put off the real work of freeing blocks until the next sync. Without a sync after each
/// truncation, that work would add up, and one write of the write-ahead log would wait for all of it. The file is unlinked, so a
/// failed sync loses nothing.
fn cut<F: File>(file: &F) -> io::Result<u64> {
    let left = file.len()?.saturating_sub(1) / STEP_BYTES * STEP_BYTES;
    file.set_len(left)?;
    file.sync_data()?;
    Ok(left)
}

/// Bytes that are freed in one step. This is also the size of the largest folio (multi-page unit) of the page cache. Truncating
/// inside a folio would zero its rest, although `sendfile` may still be sending those bytes to a socket.
const STEP_BYTES: u64 = 2 << 20;
/// Removing a smaller file costs about as much as freeing this many bytes.
const FILE_BYTES_MIN: u64 = 64 << 10;
/// If clients have less free space than this, files are freed at once: space then matters more than latency.
const ROOM_MIN: u64 = 1 << 30;
/// Unlinked files may use at most the directory's limit of open files divided by this. Further files are freed at once.
const HANDLES_PARTS: usize = 8;

#[cfg(test)]
mod tests;
