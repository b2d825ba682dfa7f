//! Reads and replaces `ottla.manifest`, the file with everything that a data directory remembers besides its logs: missing and
//! damaged ranges, the list of the node's directories, and the state of a migration. `ottla-repair` defines its format.
//!
//! Release 0.3.0 kept these facts in separate files, which the first update converts. While a log has missing ranges, a *downgrade
//! blocker* file keeps that release from starting, because it would not see them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::Disk;
use ottla_repair::manifest::DirManifest;
use ottla_repair::upgrade::{
    self, DOWNGRADE_BLOCKER, DOWNGRADE_BLOCKER_TEXT, FILES, ManifestSources,
};
use parking_lot::Mutex;

use crate::disk::small_file::read_small_file;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::kafka_dir::MANIFEST;

const BYTES_MAX: u64 = 1 << 30;

/// The manifest of a directory that this process has locked. There must be only one such value for a directory at a time.
#[derive(Debug)]
pub(crate) struct ManifestFile {
    root: PathBuf,
    /// The last content that was durable. Readers do not wait for a write.
    current: Mutex<Arc<DirManifest>>,
    /// Held while the files change.
    files: Mutex<ManifestFiles>,
}

#[derive(Debug, Default)]
struct ManifestFiles {
    sources: ManifestSources,
    /// The files may differ from `current`, or have an older format, so the next update must write them.
    is_stale: bool,
}

/// The manifest of a directory. Changes nothing.
pub(crate) fn read<D: Disk>(disk: &D, root: &Path) -> Result<DirManifest, OpenError> {
    Ok(read_files(disk, root)?.0)
}

/// Changes the manifest of a directory that is not open, durably.
pub(crate) fn update<D: Disk>(
    disk: &D,
    root: &Path,
    change: impl FnOnce(&mut DirManifest),
) -> Result<(), OpenError> {
    ManifestFile::load(disk, root)?.update(disk, change)?;
    // A killed process may have made the same change without syncing the directory, so sync it in any case.
    Ok(disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?)
}

/// Like [`read`], and also returns which files exist and whether they are damaged.
pub(crate) fn read_files<D: Disk>(
    disk: &D,
    root: &Path,
) -> Result<(DirManifest, ManifestSources), OpenError> {
    let mut files = BTreeMap::new();
    for name in FILES {
        let path = root.join(name);
        // An unreadable manifest may be treated as an empty file, because the missing checksum then shows that it is damaged. The
        // files of release 0.3.0 have no checksum, so there an empty file would look valid.
        let bytes = match name {
            MANIFEST => read_small_file(disk, &path, BYTES_MAX)?,
            _ => disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?,
        };
        files.extend(bytes.map(|bytes| (name, String::from_utf8_lossy(&bytes).into_owned())));
    }
    Ok(upgrade::read(root, &files)?)
}

impl ManifestFile {
    /// The manifest of a directory that has no manifest file.
    pub(crate) fn empty(root: &Path) -> ManifestFile {
        ManifestFile {
            root: root.to_path_buf(),
            current: Mutex::default(),
            files: Mutex::default(),
        }
    }

    /// Reads the manifest and changes nothing. The first [`ManifestFile::update`] converts older files, and replaces a damaged
    /// manifest.
    pub(crate) fn load<D: Disk>(disk: &D, root: &Path) -> Result<ManifestFile, OpenError> {
        let (manifest, sources) = read_files(disk, root)?;
        let is_stale = sources.is_damaged
            || !sources.older.is_empty()
            || sources.has_downgrade_blocker != manifest.needs_downgrade_blocker();
        let file = ManifestFile::empty(root);
        *file.current.lock() = Arc::new(manifest);
        *file.files.lock() = ManifestFiles { sources, is_stale };
        Ok(file)
    }

    pub(crate) fn current(&self) -> Arc<DirManifest> {
        Arc::clone(&self.current.lock())
    }

    /// Applies `change`, and writes the manifest durably if its content differs. After an error the disk has either the old content
    /// or the new. Blocks.
    pub(crate) fn update<D: Disk>(
        &self,
        disk: &D,
        change: impl FnOnce(&mut DirManifest),
    ) -> Result<(), DiskError> {
        let mut files = self.files.lock();
        let current = self.current();
        let mut next = DirManifest::clone(&current);
        change(&mut next);
        if next == *current && !files.is_stale {
            return Ok(());
        }
        files.is_stale = true;
        let sources = &mut files.sources;
        // First write the current content as a manifest, and remove the older files. They would take precedence over the change,
        // and a downgrade blocker without a manifest would make the next start fail.
        if !sources.older.is_empty() || !sources.is_whole && next.needs_downgrade_blocker() {
            self.replace(disk, sources, &current)?;
            self.remove_older(disk, sources, current.needs_downgrade_blocker())?;
        }
        if next.needs_downgrade_blocker() && !sources.has_downgrade_blocker {
            self.write_downgrade_blocker(disk, sources)?;
        }
        self.replace(disk, sources, &next)?;
        if !next.needs_downgrade_blocker()
            && (sources.has_downgrade_blocker || current.needs_downgrade_blocker())
        {
            sources.has_downgrade_blocker = false;
            self.remove(disk, &[DOWNGRADE_BLOCKER])?;
        }
        *self.current.lock() = Arc::new(next);
        files.is_stale = false;
        Ok(())
    }

    /// Rewrites the files from memory, because they have no second copy on the disk from which damage could be repaired. Blocks.
    pub(crate) fn renew<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        {
            let mut files = self.files.lock();
            files.is_stale |= files.sources.is_whole;
            files.sources.has_downgrade_blocker &= !self.current().needs_downgrade_blocker();
        }
        self.update(disk, |_| {})
    }

    fn replace<D: Disk>(
        &self,
        disk: &D,
        sources: &mut ManifestSources,
        manifest: &DirManifest,
    ) -> Result<(), DiskError> {
        let path = self.root.join(MANIFEST);
        disk.replace_file(&path, manifest.text().as_bytes())
            .map_err(DiskError::at("replace", &path))?;
        if std::mem::take(&mut sources.is_damaged) {
            tracing::warn!(
                path = %path.display(),
                "replaced a damaged file, which named no missing records; check the disk. A node that came from Apache \
                 Kafka needs `ottla storage export` from here on to go back"
            );
        }
        sources.is_whole = true;
        Ok(())
    }

    /// Removes the files of the older format. The downgrade blocker is written first, so that after a crash an older release finds
    /// either the blocker or its own files.
    fn remove_older<D: Disk>(
        &self,
        disk: &D,
        sources: &mut ManifestSources,
        needs_downgrade_blocker: bool,
    ) -> Result<(), DiskError> {
        if needs_downgrade_blocker {
            self.write_downgrade_blocker(disk, sources)?;
            sources.older.retain(|name| *name != DOWNGRADE_BLOCKER);
        }
        self.remove(disk, &sources.older)?;
        sources.older.clear();
        Ok(())
    }

    fn write_downgrade_blocker<D: Disk>(
        &self,
        disk: &D,
        sources: &mut ManifestSources,
    ) -> Result<(), DiskError> {
        let path = self.root.join(DOWNGRADE_BLOCKER);
        disk.replace_file(&path, DOWNGRADE_BLOCKER_TEXT.as_bytes())
            .map_err(DiskError::at("replace", &path))?;
        sources.has_downgrade_blocker = true;
        Ok(())
    }

    fn remove<D: Disk>(&self, disk: &D, names: &[&str]) -> Result<(), DiskError> {
        for path in names.iter().map(|name| self.root.join(name)) {
            if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
        }
        disk.sync_dir(&self.root).map_err(DiskError::at(SYNC, &self.root))
    }
}
