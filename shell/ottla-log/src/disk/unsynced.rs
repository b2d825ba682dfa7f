//! Files and folders with changes that no sync covers yet.
//!
//! A sync may run while the same files are written: it covers the changes that were noted before it began.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::lazy::Empty;

/// The changed paths, each with the sequence number of its last change.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    files: BTreeMap<PathBuf, u64>,
    folders: BTreeMap<PathBuf, u64>,
    changes: u64,
}

/// The changes that one sync covers.
#[derive(Debug, Default)]
pub(crate) struct SyncWork {
    pub(crate) files: Vec<PathBuf>,
    pub(crate) folders: Vec<PathBuf>,
    changes: u64,
}

impl SyncWork {
    /// Adds the paths of `others`, so that a single sync covers them all.
    pub(crate) fn join<'a>(&mut self, others: impl Iterator<Item = &'a SyncWork>) {
        for other in others {
            self.files.extend_from_slice(&other.files);
            self.folders.extend_from_slice(&other.folders);
        }
        for paths in [&mut self.files, &mut self.folders] {
            paths.sort_unstable();
            paths.dedup();
        }
    }
}

impl Empty for Unsynced {
    const EMPTY: &'static Unsynced =
        &Unsynced { files: BTreeMap::new(), folders: BTreeMap::new(), changes: 0 };
}

impl Unsynced {
    /// Notes that a file was written.
    pub(crate) fn note_file(&mut self, path: &Path) {
        self.changes += 1;
        note(&mut self.files, path, self.changes);
    }

    /// Notes that names in a folder have changed.
    pub(crate) fn note_folder(&mut self, path: &Path) {
        self.changes += 1;
        note(&mut self.folders, path, self.changes);
    }

    /// Forgets a file that is about to be removed.
    pub(crate) fn forget(&mut self, path: &Path) {
        self.files.remove(path);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.folders.is_empty()
    }

    /// All paths that a sync must cover now.
    pub(crate) fn work(&self) -> SyncWork {
        SyncWork {
            files: self.files.keys().cloned().collect(),
            folders: self.folders.keys().cloned().collect(),
            changes: self.changes,
        }
    }

    /// Forgets the changes that a successful sync has covered.
    pub(crate) fn synced(&mut self, work: &SyncWork) {
        self.files.retain(|_, change| *change > work.changes);
        self.folders.retain(|_, change| *change > work.changes);
        if self.is_empty() {
            // Free the memory of the maps. Keep the counter of changes, because an older sync may still be running and refers to
            // it.
            (self.files, self.folders) = (BTreeMap::new(), BTreeMap::new());
        }
    }
}

fn note(paths: &mut BTreeMap<PathBuf, u64>, path: &Path, change: u64) {
    match paths.get_mut(path) {
        Some(known) => *known = change,
        None => {
            paths.insert(path.to_path_buf(), change);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::Unsynced;

    /// Goal: a change that comes while a sync runs needs another sync.
    #[test]
    fn a_sync_covers_only_earlier_changes() {
        let a = Path::new("a");
        let b = Path::new("b");
        let mut unsynced = Unsynced::default();
        unsynced.note_file(a);
        unsynced.note_file(b);
        unsynced.note_folder(Path::new("f"));
        let work = unsynced.work();
        assert_eq!((work.files.len(), work.folders.len()), (2, 1));
        unsynced.note_file(b);
        unsynced.synced(&work);
        assert_eq!(unsynced.work().files, [b]);
        assert!(unsynced.work().folders.is_empty());
        unsynced.forget(b);
        assert!(unsynced.is_empty());
        // Two syncs run at the same time, and the slower one began earlier.
        unsynced.note_file(a);
        let slow = unsynced.work();
        let quick = unsynced.work();
        unsynced.synced(&quick);
        unsynced.note_file(a);
        unsynced.synced(&slow);
        assert_eq!(unsynced.work().files, [a]);
    }
}
