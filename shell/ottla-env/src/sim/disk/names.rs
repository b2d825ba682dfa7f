//! The calls of a simulated disk that take a path. Each makes the checks that the kernel would make, and then changes the disk.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::effect::{DiskEffect, Inode, NameChange};
use super::faults::{Call, DiskCallFault};
use super::handle::SimDisk;
use super::live::Live;
use super::open_file::{SimFile, SimLock};
use super::paths::{self, ResolvedPath, error, find, find_folder};
use super::tree::{Link, ROOT};
use crate::disk::{Disk, Entry, FileKind, LockError, Metadata, OpenOptions};

/// Opens or creates the file. The flags mean the same as in POSIX.
fn open_inode(live: &mut Live, path: &Path, options: &OpenOptions) -> io::Result<Inode> {
    live.check_handles()?;
    match find(&live.state.tree, path)? {
        ResolvedPath::Root => Err(error(ErrorKind::IsADirectory, path)),
        ResolvedPath::Named { link: Some(_), .. } if options.create_new => {
            Err(error(ErrorKind::AlreadyExists, path))
        }
        ResolvedPath::Named { link: Some(link), .. } if link.is_folder => {
            Err(error(ErrorKind::IsADirectory, path))
        }
        ResolvedPath::Named { link: Some(link), .. } => {
            if options.truncate {
                let at_ms = live.wall_ms();
                live.commit(DiskEffect::SetLen { inode: link.inode, len: 0, at_ms })?;
            }
            Ok(link.inode)
        }
        ResolvedPath::Named { folder, name, link: None }
            if options.create || options.create_new =>
        {
            live.link(folder, name, false)
        }
        ResolvedPath::Named { link: None, .. } => Err(error(ErrorKind::NotFound, path)),
    }
}

impl Disk for SimDisk {
    type File = SimFile;
    type Lock = SimLock;

    fn large_write_bytes(&self) -> usize {
        self.live.lock().large_write_bytes
    }

    fn open(&self, path: &Path, options: &OpenOptions) -> io::Result<SimFile> {
        self.call(Call::Open, path, |live| {
            let makes = options.create || options.create_new || options.truncate;
            if !(options.write || options.read && !makes) {
                return Err(error(ErrorKind::InvalidInput, path));
            }
            let inode = open_inode(live, path, options)?;
            *live.open.entry(inode).or_default() += 1;
            Ok(SimFile::new(self.clone(), inode, *options, path))
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.call(Call::MakeDir, path, |live| {
            let mut folder = ROOT;
            for name in paths::names(path)? {
                folder = match live.state.tree.link(folder, name) {
                    Some(link) if link.is_folder => link.inode,
                    Some(_) => return Err(error(ErrorKind::NotADirectory, path)),
                    None => live.link(folder, Arc::from(name), true)?,
                };
            }
            Ok(())
        })
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.call(Call::ReadDir, path, |live| {
            live.check_handles()?;
            let folder = find_folder(&live.state.tree, path)?;
            let names = live.state.tree.folder(folder).into_iter().flatten();
            let entry = |(name, link): (&Arc<str>, &Link)| Entry {
                name: name.to_string(),
                kind: if link.is_folder { FileKind::Dir } else { FileKind::File },
            };
            Ok(names.map(entry).collect())
        })
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let folder = Metadata { kind: FileKind::Dir, len: 0, modified_ms: 0 };
        self.call(Call::Stat, path, |live| match find(&live.state.tree, path)? {
            ResolvedPath::Root => Ok(folder),
            ResolvedPath::Named { link: None, .. } => Err(error(ErrorKind::NotFound, path)),
            ResolvedPath::Named { link: Some(link), .. } => {
                Ok(live.state.file(link.inode).map_or(folder, |file| Metadata {
                    kind: FileKind::File,
                    len: file.len(),
                    modified_ms: file.modified_ms,
                }))
            }
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Remove, path, |live| match find(&live.state.tree, path)? {
            ResolvedPath::Named { folder, name, link: Some(link) } if !link.is_folder => {
                live.commit(DiskEffect::Name(NameChange::Unlink { folder, name }))
            }
            ResolvedPath::Named { link: None, .. } => Err(error(ErrorKind::NotFound, path)),
            ResolvedPath::Root | ResolvedPath::Named { .. } => {
                Err(error(ErrorKind::IsADirectory, path))
            }
        })
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.call(Call::Remove, path, |live| match find(&live.state.tree, path)? {
            ResolvedPath::Root => Err(error(ErrorKind::InvalidInput, path)),
            ResolvedPath::Named { link: None, .. } => Err(error(ErrorKind::NotFound, path)),
            ResolvedPath::Named { link: Some(link), .. } if !link.is_folder => {
                Err(error(ErrorKind::NotADirectory, path))
            }
            ResolvedPath::Named { folder, name, link: Some(link) } => {
                for (folder, name) in live.below(link.inode) {
                    live.commit(DiskEffect::Name(NameChange::Unlink { folder, name }))?;
                }
                live.commit(DiskEffect::Name(NameChange::Unlink { folder, name }))
            }
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call(Call::Rename, from, |live| {
            let found = find(&live.state.tree, from)?;
            let ResolvedPath::Named { folder: from_folder, name: from_name, link: Some(moved) } =
                found
            else {
                return Err(error(ErrorKind::NotFound, from));
            };
            let ResolvedPath::Named { folder, name, link: replaced } = find(&live.state.tree, to)?
            else {
                return Err(error(ErrorKind::InvalidInput, to));
            };
            match replaced {
                Some(replaced) if replaced.inode == moved.inode => return Ok(()),
                Some(replaced) if replaced.is_folder && !moved.is_folder => {
                    return Err(error(ErrorKind::IsADirectory, to));
                }
                Some(replaced) if moved.is_folder && !replaced.is_folder => {
                    return Err(error(ErrorKind::NotADirectory, to));
                }
                Some(replaced) if replaced.is_folder && !live.below(replaced.inode).is_empty() => {
                    return Err(error(ErrorKind::DirectoryNotEmpty, to));
                }
                _ => {}
            }
            if moved.is_folder && to.starts_with(from) {
                return Err(error(ErrorKind::InvalidInput, to));
            }
            let change = NameChange::Rename { from: (from_folder, from_name), to: (folder, name) };
            live.commit(DiskEffect::Name(change))
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.call(Call::SyncDir, path, |live| {
            live.check_handles()?;
            let folder = find_folder(&live.state.tree, path)?;
            live.commit(DiskEffect::SyncDir { folder })?;
            let Live { state, open, .. } = live;
            state.forget_unnamed(open);
            Ok(())
        })
    }

    fn lock(&self, path: &Path) -> Result<SimLock, LockError> {
        let options = OpenOptions::read_write_create();
        let taken = self.call(Call::Lock, path, |live| {
            let inode = open_inode(live, path, &options)?;
            Ok(live.locks.insert(inode).then(|| SimLock::new(self.clone(), inode)))
        });
        taken.map_err(LockError::Io)?.ok_or(LockError::Held)
    }

    /// Reads the whole file in one call without copying twice: some files consist mostly of pages
    /// that were never written.
    fn read_file(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, &OpenOptions::read_only())?;
        self.attempt(Call::Read, path, |live, fault| {
            if let Some(DiskCallFault::Fails(errno)) = fault {
                return Err(errno.error());
            }
            let Some(state) = live.state.file(file.inode) else { return Ok(Vec::new()) };
            let len = state.len();
            if len > limit {
                let text =
                    format!("{} has {len} bytes, but at most {limit} are allowed", path.display());
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
            Ok(state.read_all())
        })
    }

    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.call(Call::Space, path, |live| {
            find(&live.state.tree, path)?;
            Ok((live.capacity.saturating_sub(live.used_bytes()), live.capacity))
        })
    }
}
