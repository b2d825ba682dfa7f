//! File operations that a migration makes in a folder. Each is idempotent, and its error names the file.

use std::io;
use std::path::{Path, PathBuf};

use ottla_env::{Disk, File, LockError, Metadata, OpenOptions};
use ottla_repair::manifest::DirManifest;

use crate::error::{DiskError, SYNC};
use crate::fault::OpenError;
use crate::kafka_dir::PARTITION_METADATA;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::repair::aside::{copy_file, keep_damaged};
use crate::repair::manifest;
use crate::repair::owner;
use crate::segment::names::{self, FileStage, SegmentFileKind};
use crate::write::checkpoint::SegmentRecord;

/// Largest file that is read as a whole.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// A data directory, or the folder of a partition.
pub(super) struct DiskFolder<'a, D> {
    disk: &'a D,
    path: PathBuf,
}

/// The parsed name of a segment's file.
#[derive(Debug, Clone, Copy)]
pub(super) struct NamedFile {
    pub(super) base_offset: i64,
    pub(super) kind: SegmentFileKind,
    pub(super) stage: FileStage,
}

impl NamedFile {
    pub(super) fn name(&self) -> String {
        names::staged(self.base_offset, self.kind, self.stage)
    }

    pub(super) fn is_in(&self, segments: &[SegmentRecord]) -> bool {
        segments.binary_search_by_key(&self.base_offset, |one| one.base_offset).is_ok()
    }
}

impl<'a, D: Disk> DiskFolder<'a, D> {
    pub(super) fn new(disk: &'a D, path: &Path) -> Self {
        DiskFolder { disk, path: path.to_path_buf() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the folder's `partition.metadata` has Ottla's directory id and log number.
    pub(super) fn has_owner(&self) -> Result<bool, DiskError> {
        Ok(owner::read(self.disk, &self.path)?.is_some_and(|owner| owner.log.is_some()))
    }

    pub(super) fn manifest(&self) -> Result<DirManifest, OpenError> {
        manifest::read(self.disk, &self.path)
    }

    pub(super) fn update_manifest(
        &self,
        change: impl FnOnce(&mut DirManifest),
    ) -> Result<(), OpenError> {
        manifest::update(self.disk, &self.path, change)
    }

    pub(super) fn join(&self, name: &str) -> Self {
        DiskFolder { disk: self.disk, path: self.path.join(name) }
    }

    /// A folder in this one, which is made if necessary.
    pub(super) fn make(&self, name: &str) -> Result<Self, DiskError> {
        if !self.has(name)? {
            self.call("create", name, |path| self.disk.create_dir_all(path))?;
            self.sync()?;
        }
        Ok(self.join(name))
    }

    pub(super) fn names(&self) -> Result<Vec<String>, DiskError> {
        let entries = self.disk.read_dir(&self.path).map_err(DiskError::at("list", &self.path))?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    /// The files of segments, by rising base offset.
    pub(super) fn files(&self) -> Result<Vec<NamedFile>, DiskError> {
        let parsed = self.names()?.into_iter().filter_map(|name| names::parse(&name));
        Ok(parsed
            .map(|(base_offset, kind, stage)| NamedFile { base_offset, kind, stage })
            .collect())
    }

    /// The base offsets of the files of one kind and stage, rising.
    pub(super) fn offsets(
        &self,
        kind: SegmentFileKind,
        stage: FileStage,
    ) -> Result<Vec<i64>, DiskError> {
        let files =
            self.files()?.into_iter().filter(|file| (file.kind, file.stage) == (kind, stage));
        Ok(files.map(|file| file.base_offset).collect())
    }

    pub(super) fn metadata(&self, name: &str) -> Result<Option<Metadata>, DiskError> {
        self.call("look at", name, |path| if_any(self.disk.metadata(path)))
    }

    pub(super) fn has(&self, name: &str) -> Result<bool, DiskError> {
        Ok(self.metadata(name)?.is_some())
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.call("read", name, |path| self.disk.read_file_if_any(path, FILE_BYTES_MAX))
    }

    /// The text of a file. Empty if there is none.
    pub(super) fn text(&self, name: &str) -> Result<String, DiskError> {
        Ok(String::from_utf8_lossy(&self.read(name)?.unwrap_or_default()).into_owned())
    }

    /// Opens a file for `read`.
    pub(super) fn with_file<T>(
        &self,
        name: &str,
        read: impl FnOnce(&D::File, Metadata) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        self.call("read", name, |path| {
            read(&self.disk.open(path, &OpenOptions::read_only())?, self.disk.metadata(path)?)
        })
    }

    /// Replaces a file as a whole, durably.
    pub(super) fn write(&self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        self.call("replace", name, |path| self.disk.replace_file(path, bytes))
    }

    /// Creates an empty file durably, unless the file exists.
    pub(super) fn touch(&self, name: &str) -> Result<(), DiskError> {
        self.call("create", name, |path| self.disk.open(path, &OpenOptions::read_write_create()))?;
        self.sync()
    }

    /// Truncates a file to `size` bytes if it is longer, and syncs it.
    pub(super) fn truncate_and_sync(&self, name: &str, size: u64) -> Result<(), DiskError> {
        self.call(SYNC, name, |path| {
            let file = self.disk.open(path, &OpenOptions::read_write())?;
            if file.len()? > size {
                file.set_len(size)?;
            }
            file.sync_all()
        })
    }

    /// Renames a file or folder, if it exists.
    pub(super) fn rename(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.call("rename", from, |path| {
            if_any(self.disk.rename(path, &self.path.join(to))).map(drop)
        })
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), DiskError> {
        self.call("remove", name, |path| if_any(self.disk.remove_file(path)).map(drop))
    }

    /// Removes files of segments durably, those with the highest base offset first.
    pub(super) fn remove_where(&self, goes: impl Fn(&NamedFile) -> bool) -> Result<(), DiskError> {
        let mut files = self.files()?;
        files.retain(goes);
        files.iter().rev().try_for_each(|file| self.remove(&file.name()))?;
        if files.is_empty() { Ok(()) } else { self.sync() }
    }

    /// Durably moves the `.log` files at `bases`, which follow the `damaged` segment, to a new `-stray` folder next to this one.
    /// That folder also gets a copy of the damaged segment. If no later segment has records, this does nothing unless `keeps_last`
    /// is set.
    pub(super) fn set_aside(
        &self,
        damaged: i64,
        bases: &[i64],
        keeps_last: bool,
    ) -> Result<(), DiskError> {
        let own = self.path.file_name().unwrap_or_default().to_string_lossy();
        let (Ok(own), Some(root)) = (dir_name::parse(&own), self.path.parent()) else {
            return Ok(());
        };
        let mut logs = Vec::new();
        for name in bases.iter().map(|base| names::name(*base, SegmentFileKind::Log)) {
            logs.extend(self.metadata(&name)?.filter(|log| log.len > 0).map(|log| (name, log)));
        }
        let copied = names::name(damaged, SegmentFileKind::Log);
        // The folder's name is derived from the first file, which is moved last. So a retry after a crash finds the same folder.
        let (base_offset, first) = match (logs.first(), self.metadata(&copied)?) {
            (Some((_, first)), _) => (bases[0], first.modified_ms),
            (None, Some(own)) if keeps_last => (damaged, own.modified_ms),
            _ => return Ok(()),
        };
        let unique = format!("{base_offset:016x}{first:016x}");
        let stray = dir_name::suffixed(&own.topic, own.partition, &unique, DirRole::Stray);
        let stray = DiskFolder::new(self.disk, root).make(&stray)?;
        if let Some(topic_id) = self.read(PARTITION_METADATA)? {
            stray.write(PARTITION_METADATA, &topic_id)?;
        }
        keep_damaged(self.disk, &self.path.join(copied), &stray.path)?;
        for (name, _) in logs.iter().rev() {
            let to = stray.path.join(name);
            match self.call("rename", name, |path| self.disk.rename(path, &to)) {
                // The partition's folder is a link to another disk, so copy the file. The caller removes the original.
                Err(error) if error.source.kind() == io::ErrorKind::CrossesDevices => {
                    copy_file(self.disk, &self.path.join(name), &to)?;
                }
                renamed => renamed?,
            }
        }
        stray.sync()?;
        tracing::warn!(path = %stray.path.display(), "set aside the damaged segment and those after it");
        self.sync()
    }

    pub(super) fn remove_folder(&self, name: &str) -> Result<(), DiskError> {
        self.call("remove", name, |path| if_any(self.disk.remove_dir_all(path)).map(drop))
    }

    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.disk.sync_dir(&self.path).map_err(DiskError::at(SYNC, &self.path))
    }

    fn call<T>(
        &self,
        doing: &'static str,
        name: &str,
        call: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let path = self.path.join(name);
        call(&path).map_err(DiskError::at(doing, &path))
    }
}

/// Takes the lock of a data directory. Apache Kafka uses the same file.
pub(crate) fn lock<D: Disk>(disk: &D, root: &Path) -> Result<D::Lock, OpenError> {
    let path = root.join(".lock");
    disk.lock(&path).map_err(|error| match error {
        LockError::Held => OpenError::Locked { path: root.to_path_buf() },
        LockError::Io(error) => DiskError::at("lock", &path)(error).into(),
    })
}

fn if_any<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}
