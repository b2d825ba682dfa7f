//! Cache of open files. It closes the least recently used file first.
//!
//! Users of a file keep it open after the cache has closed it.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::{Disk, OpenOptions};
use parking_lot::Mutex;

use crate::error::DiskError;
use crate::read::open_file::OpenFile;

/// The open files of a data directory, at most `limit`.
pub(crate) struct Handles<D: Disk> {
    disk: D,
    limit: usize,
    open: Mutex<OpenFiles<D::File>>,
}

struct OpenFiles<F> {
    files: HashMap<PathBuf, (Arc<OpenFile<F>>, u64)>,
    by_use: BTreeMap<u64, PathBuf>,
    clock: u64,
    /// Counts the calls of `forget`, so that `get` notices a file that was replaced while it was being opened.
    forgotten: u64,
}

impl<D: Disk> Handles<D> {
    pub(crate) fn new(disk: D, limit: usize) -> Handles<D> {
        let open =
            OpenFiles { files: HashMap::new(), by_use: BTreeMap::new(), clock: 0, forgotten: 0 };
        Handles { disk, limit, open: Mutex::new(open) }
    }

    /// Opens an existing file.
    pub(crate) fn existing(&self, path: &Path) -> Result<Arc<OpenFile<D::File>>, DiskError> {
        self.get(path, &OpenOptions::read_write())
    }

    /// Creates a file, or empties an existing one.
    pub(crate) fn fresh(&self, path: &Path) -> Result<Arc<OpenFile<D::File>>, DiskError> {
        self.forget(path);
        let options = OpenOptions { truncate: true, ..OpenOptions::read_write_create() };
        self.get(path, &options)
    }

    /// Closes a file that is about to be removed or replaced.
    pub(crate) fn forget(&self, path: &Path) {
        let mut open = self.open.lock();
        open.forgotten += 1;
        if let Some((_file, used)) = open.files.remove(path) {
            open.by_use.remove(&used);
            // Closing a removed file frees its blocks, and readers of other files must not wait for that.
            drop(open);
        }
    }

    /// Closes all files in a folder.
    pub(crate) fn forget_folder(&self, folder: &Path) {
        let mut open = self.open.lock();
        let inside: Vec<PathBuf> =
            open.files.keys().filter(|path| path.starts_with(folder)).cloned().collect();
        for path in inside {
            if let Some((_, used)) = open.files.remove(&path) {
                open.by_use.remove(&used);
            }
        }
    }

    /// Closes the less recently used half of the files, because the process has no file descriptor left.
    pub(crate) fn close_idle(&self) {
        let mut open = self.open.lock();
        let half = open.files.len().div_ceil(2);
        for _ in 0..half {
            let Some((_, path)) = open.by_use.pop_first() else { return };
            open.files.remove(&path);
        }
    }

    /// Number of open files.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().files.len()
    }

    /// Returns a file only if it is already open, so it never blocks.
    pub(crate) fn if_open(&self, path: &Path) -> Option<Arc<OpenFile<D::File>>> {
        self.open.lock().used(path)
    }

    fn get(&self, path: &Path, options: &OpenOptions) -> Result<Arc<OpenFile<D::File>>, DiskError> {
        let forgotten = {
            let mut open = self.open.lock();
            if let Some(file) = open.used(path) {
                return Ok(file);
            }
            open.forgotten
        };
        let mut opened = self.disk.open(path, options).map_err(DiskError::at("open", path));
        if opened.as_ref().is_err_and(DiskError::wants_descriptors) {
            self.close_idle();
            opened = self.disk.open(path, options).map_err(DiskError::at("open", path));
        }
        let file = opened?;
        let file = Arc::new(OpenFile::new(file));
        let mut open = self.open.lock();
        // If a file was removed or replaced meanwhile, this handle may be stale. The caller checks for that, but later users of the
        // cache would not, so do not cache it.
        if open.forgotten == forgotten {
            open.insert(path, file.clone(), self.limit);
        }
        drop(open);
        Ok(file)
    }
}

impl<F> OpenFiles<F> {
    fn used(&mut self, path: &Path) -> Option<Arc<OpenFile<F>>> {
        let (file, used) = self.files.get_mut(path)?;
        self.clock += 1;
        let path = self.by_use.remove(used).expect("every file has its last use");
        *used = self.clock;
        self.by_use.insert(self.clock, path);
        Some(file.clone())
    }

    fn insert(&mut self, path: &Path, file: Arc<OpenFile<F>>, limit: usize) {
        while self.files.len() >= limit {
            let Some((_, oldest)) = self.by_use.pop_first() else { break };
            self.files.remove(&oldest);
        }
        self.clock += 1;
        if let Some((_, used)) = self.files.insert(path.to_path_buf(), (file, self.clock)) {
            self.by_use.remove(&used);
        }
        self.by_use.insert(self.clock, path.to_path_buf());
    }
}
