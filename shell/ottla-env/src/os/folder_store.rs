//! A folder as an object store. Each object is a file, by default one that only its owner may read. It is written and synced under a temporary
//! name, and then renamed.
//!
//! Its calls bypass [`super::OsDisk`] and the node's disk threads, because a network share that hangs must not end the node.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::env::OsEnv;
use crate::Env;
use crate::store::{
    ObjectPart, Store, StoreCall, StoreError, StoreFault, StoreUpload, StoredObject,
};

/// The objects below a folder. The first write makes the folder.
pub struct FolderStore {
    env: OsEnv,
    root: PathBuf,
    url: String,
    /// The permissions of new folders, before the umask. Files get them without the right to execute.
    mode: u32,
}

impl FolderStore {
    pub fn new(env: OsEnv, root: PathBuf) -> FolderStore {
        FolderStore { env, url: root.display().to_string(), root, mode: 0o700 }
    }

    /// Lets the umask decide who may read the files, for objects that other programs use.
    pub fn shared(self) -> FolderStore {
        FolderStore { mode: 0o777, ..self }
    }

    /// The store at an absolute path or `file:///FOLDER`, for builds without support for cloud storage. `None` for anything else.
    pub fn at(env: &OsEnv, url: &str) -> Option<Arc<dyn Store>> {
        let path = Path::new(url.strip_prefix("file://").unwrap_or(url));
        // Reject a URL with `%`. Builds with cloud storage percent-decode it, so it would name another folder there.
        let is_plain = path.is_absolute() && !(url.starts_with("file://") && url.contains('%'));
        is_plain.then(|| Arc::new(FolderStore::new(env.clone(), path.components().collect())) as _)
    }

    fn unfinished(&self) -> PathBuf {
        self.root.join(UNFINISHED).join(format!("{:016x}", self.env.random_u64()))
    }

    fn write(&self, name: &str, bytes: Bytes, replaces: bool) -> StoreCall<'static, ()> {
        let unfinished = self.unfinished();
        let path = self.root.join(name);
        let mode = self.mode;
        blocking(move || {
            let written = begin(&unfinished, mode).and_then(|file| {
                file.write_all_at(&bytes, 0)?;
                finish(&file, &unfinished, &path, replaces, mode)
            });
            written.inspect_err(|_| drop(fs::remove_file(&unfinished))).map_err(failure)
        })
    }
}

impl Store for FolderStore {
    fn url(&self) -> &str {
        &self.url
    }

    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, true)
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> StoreCall<'a, ()> {
        self.write(name, bytes, false)
    }

    fn get<'a>(&'a self, name: &'a str, part: ObjectPart) -> StoreCall<'a, Bytes> {
        let path = self.root.join(name);
        blocking(move || {
            let mut file = File::open(path).map_err(failure)?;
            let range = part.within(file.metadata().map_err(failure)?.len())?;
            let len = range.end - range.start;
            let mut bytes = Vec::with_capacity(len as usize);
            file.seek(SeekFrom::Start(range.start)).map_err(failure)?;
            file.take(len).read_to_end(&mut bytes).map_err(failure)?;
            Ok(bytes.into())
        })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> StoreCall<'a, Vec<StoredObject>> {
        let root = self.root.clone();
        let folder = format!("{folder}/");
        let after = after.unwrap_or_default().to_owned();
        blocking(move || {
            let mut found = Vec::new();
            walk(&root, &folder, (&after, limit), &mut found).map_err(failure)?;
            Ok(found)
        })
    }

    fn list_folders(&self) -> StoreCall<'_, Vec<String>> {
        let root = self.root.clone();
        blocking(move || {
            let mut names = Vec::new();
            for entry in if_any(fs::read_dir(root)).map_err(failure)?.into_iter().flatten() {
                let entry = entry.map_err(failure)?;
                let target = if_any(fs::metadata(entry.path())).map_err(failure)?;
                if target.is_some_and(|target| target.is_dir()) && entry.file_name() != UNFINISHED {
                    names.push(entry.file_name().to_string_lossy().into_owned());
                }
            }
            Ok(names)
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> StoreCall<'a, ()> {
        let paths = Vec::from_iter(names.iter().map(|name| self.root.join(name)));
        let unfinished = self.root.join(UNFINISHED);
        let now_ms = self.env.wall_ms();
        blocking(move || {
            let mut folders = Vec::from_iter(paths.iter().filter_map(|path| path.parent()));
            folders.dedup();
            for path in &paths {
                if_any(fs::remove_file(path)).map_err(failure)?;
            }
            for folder in folders {
                if_any(sync_folder(folder)).map_err(failure)?;
            }
            if_any(remove_leftovers(&unfinished, now_ms)).map(drop).map_err(failure)
        })
    }

    fn begin_upload<'a>(&'a self, name: &'a str) -> StoreCall<'a, Box<dyn StoreUpload>> {
        let unfinished = self.unfinished();
        let path = self.root.join(name);
        let mode = self.mode;
        blocking(move || {
            let file = Arc::new(begin(&unfinished, mode).map_err(failure)?);
            Ok(Box::new(FolderUpload { file, unfinished, path, len: 0, mode })
                as Box<dyn StoreUpload>)
        })
    }
}

struct FolderUpload {
    file: Arc<File>,
    unfinished: PathBuf,
    path: PathBuf,
    len: u64,
    mode: u32,
}

impl StoreUpload for FolderUpload {
    fn put_part(&mut self, bytes: Bytes) -> StoreCall<'static, ()> {
        let file = Arc::clone(&self.file);
        let position = self.len;
        self.len += bytes.len() as u64;
        blocking(move || file.write_all_at(&bytes, position).map_err(failure))
    }

    fn complete(self: Box<Self>) -> StoreCall<'static, ()> {
        blocking(move || {
            finish(&self.file, &self.unfinished, &self.path, true, self.mode).map_err(failure)
        })
    }

    fn abort(self: Box<Self>) -> StoreCall<'static, ()> {
        blocking(move || fs::remove_file(&self.unfinished).map_err(failure))
    }
}

#[expect(clippy::disallowed_methods, reason = "the environment's own pool serves the node's disks")]
fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> StoreCall<'static, T> {
    Box::pin(async {
        let stopped = |_| StoreError::new(StoreFault::Failed, "the process is stopping");
        tokio::task::spawn_blocking(work).await.map_err(stopped)?
    })
}

fn begin(unfinished: &Path, mode: u32) -> io::Result<File> {
    make_folder_of(unfinished, store_owner(unfinished)?, mode)?;
    OpenOptions::new().write(true).create_new(true).mode(mode & 0o666).open(unfinished)
}

fn finish(
    file: &File,
    unfinished: &Path,
    path: &Path,
    replaces: bool,
    mode: u32,
) -> io::Result<()> {
    let owner = store_owner(unfinished)?;
    give_to(owner, file)?;
    file.sync_all()?;
    let folder = make_folder_of(path, owner, mode)?;
    if replaces {
        fs::rename(unfinished, path)?;
        return sync_folder(folder);
    }
    let named = match renameat_with(CWD, unfinished, CWD, path, RenameFlags::NOREPLACE) {
        // NFS does not support a rename that fails if the name exists, but a hard link has the same effect.
        Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
            fs::hard_link(unfinished, path).and_then(|()| fs::remove_file(unfinished))
        }
        renamed => renamed.map_err(io::Error::from),
    };
    // Sync even if the name was taken, because the existing object may be the caller's own earlier attempt.
    sync_folder(folder)?;
    named
}

/// The ids of a user and a group.
type Owner = (u32, u32);

/// The user who has first written to the store, or else the owner of its folder. `None` for root, and if there is no folder yet.
fn store_owner(unfinished: &Path) -> io::Result<Option<Owner>> {
    for folder in unfinished.ancestors().skip(1).take(2) {
        if let Some(found) = if_any(fs::metadata(folder))? {
            return Ok((found.uid() != 0).then(|| (found.uid(), found.gid())));
        }
    }
    Ok(None)
}

/// Gives a new file or folder of root to the store's owner. Only its owner may read it, so one backup by hand with `sudo` would
/// otherwise lock the node out of its own store.
fn give_to(owner: Option<Owner>, file: &File) -> io::Result<()> {
    match owner {
        Some((user, group)) if file.metadata()?.uid() == 0 => fchown(file, Some(user), Some(group)),
        _ => Ok(()),
    }
}

/// Makes the folders above a path durably, and returns the innermost.
fn make_folder_of(path: &Path, owner: Option<Owner>, mode: u32) -> io::Result<&Path> {
    let folder = folder_of(path);
    if !folder.try_exists()? {
        let outer = make_folder_of(folder, owner, mode)?;
        match DirBuilder::new().mode(mode).create(folder) {
            Ok(()) => {
                // The store's owner could have put a link in the folder's place.
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                give_to(owner, &rustix::fs::open(folder, flags, Mode::empty())?.into())?;
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        sync_folder(outer)?;
    }
    Ok(folder)
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

/// Lists the objects below `folder`, which must end with a slash.
fn walk(
    root: &Path,
    folder: &str,
    (after, limit): (&str, usize),
    found: &mut Vec<StoredObject>,
) -> io::Result<()> {
    let mut names = Vec::new();
    for entry in if_any(fs::read_dir(root.join(folder)))?.into_iter().flatten() {
        let entry = entry?;
        let kind = entry.file_type()?;
        let is_folder = kind.is_dir() || kind.is_symlink() && fs::metadata(entry.path())?.is_dir();
        let slash = if is_folder { "/" } else { "" };
        names.push(format!("{folder}{}{slash}", entry.file_name().to_string_lossy()));
    }
    names.retain(|name| name.as_str() > after || name.ends_with('/') && after.starts_with(name));
    names.sort_unstable();
    for name in names {
        if found.len() >= limit {
            break;
        }
        if name.ends_with('/') {
            walk(root, &name, (after, limit), found)?;
        } else if let Some(file) = if_any(fs::metadata(root.join(&name)))? {
            found.push(StoredObject { name, bytes: file.len(), modified_ms: file.mtime() * 1000 });
        }
    }
    Ok(())
}

/// Removes the temporary files that killed writers have left behind.
fn remove_leftovers(unfinished: &Path, now_ms: i64) -> io::Result<()> {
    for entry in fs::read_dir(unfinished)? {
        let entry = entry?;
        if now_ms - entry.metadata()?.mtime() * 1000 > LEFTOVER_AGE_MS {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn if_any<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}

fn failure(error: io::Error) -> StoreError {
    let fault = match error.kind() {
        ErrorKind::NotFound => StoreFault::Missing,
        ErrorKind::AlreadyExists => StoreFault::Exists,
        ErrorKind::PermissionDenied => StoreFault::Denied,
        ErrorKind::NotADirectory | ErrorKind::ReadOnlyFilesystem => StoreFault::Unusable,
        ErrorKind::CrossesDevices => {
            let text = "the store's folders must all be on one file system; move the link or the mount to the folder that the URL names";
            return StoreError::new(StoreFault::Unusable, text);
        }
        _ => StoreFault::Failed,
    };
    StoreError::new(fault, error.to_string())
}

/// The folder for files that are still being written.
const UNFINISHED: &str = ".unfinished";
const LEFTOVER_AGE_MS: i64 = 24 * 3_600_000;
