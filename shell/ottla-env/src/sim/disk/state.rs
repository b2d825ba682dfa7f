//! The complete contents of a disk. Cheap to clone: pages, files and folders are shared until
//! written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_trees::CollectTree;

use super::effect::{DiskEffect, Inode, NameChange};
use super::file::FileState;
use super::loss::LossPlan;
use super::tree::{Link, ROOT, Tree};

/// The contents of a disk, current and durable.
///
/// `durable` with all of `changes` applied equals `tree`.
#[derive(Debug, Clone)]
pub(super) struct DiskState {
    pub(super) tree: Tree,
    durable: Tree,
    /// Changes to names that are not durable yet, in order.
    changes: Vec<NameChange>,
    files: BTreeMap<Inode, Arc<FileState>>,
    next_inode: u64,
}

impl DiskState {
    pub(super) fn new() -> DiskState {
        DiskState {
            tree: Tree::new(),
            durable: Tree::new(),
            changes: Vec::new(),
            files: BTreeMap::new(),
            next_inode: ROOT.0 + 1,
        }
    }

    /// A number that no file or folder has had before.
    pub(super) fn next_inode(&self) -> Inode {
        Inode(self.next_inode)
    }

    pub(super) fn file(&self, inode: Inode) -> Option<&FileState> {
        self.files.get(&inode).map(|file| &**file)
    }

    pub(super) fn file_mut(&mut self, inode: Inode) -> Option<&mut FileState> {
        self.files.get_mut(&inode).map(Arc::make_mut)
    }

    /// Bytes taken by all files that have a name or are open. Other files are kept only because a
    /// power cut may restore them.
    pub(super) fn usage(&self, open: &BTreeMap<Inode, usize>) -> u64 {
        // Each write asks for this, and `collect` is quicker than `collect_set`.
        let named: BTreeSet<Inode> = self.tree.files().collect();
        let is_there = |inode: &Inode| named.contains(inode) || open.contains_key(inode);
        self.files.iter().filter(|(inode, _)| is_there(inode)).map(|(_, file)| file.usage()).sum()
    }

    pub(super) fn apply(&mut self, effect: &DiskEffect) {
        match effect {
            DiskEffect::Write { inode, position, bytes, dsync, at_ms } => {
                self.write(*inode, (*position, bytes), *dsync, *at_ms);
            }
            DiskEffect::Sync { inode } => {
                // Avoids copying a file that has nothing to sync.
                if self.file(*inode).is_some_and(|file| !file.is_clean())
                    && let Some(file) = self.file_mut(*inode)
                {
                    file.sync();
                }
            }
            DiskEffect::SyncDir { folder } => self.sync_names(*folder),
            DiskEffect::SetLen { .. }
            | DiskEffect::Allocate { .. }
            | DiskEffect::Name(_)
            | DiskEffect::FailSync { .. } => {
                self.apply_volatile(effect);
            }
        }
    }

    /// Applies a write without taking ownership of the bytes.
    pub(super) fn write(
        &mut self,
        inode: Inode,
        (position, bytes): (u64, &[u8]),
        dsync: bool,
        at_ms: i64,
    ) {
        let Some(file) = self.file_mut(inode) else { return };
        file.write(bytes, position);
        file.modified_ms = at_ms;
        if dsync {
            file.sync_range(position, bytes.len());
        }
    }

    /// Applies the effect to the page cache only: nothing becomes durable.
    pub(super) fn apply_volatile(&mut self, effect: &DiskEffect) {
        match effect {
            DiskEffect::Write { inode, position, bytes, at_ms, .. } => {
                self.write(*inode, (*position, bytes), false, *at_ms);
            }
            DiskEffect::SetLen { inode, len, at_ms } => {
                if let Some(file) = self.file_mut(*inode) {
                    file.set_len(*len);
                    file.modified_ms = *at_ms;
                }
            }
            DiskEffect::Allocate { inode, len, at_ms } => {
                if let Some(file) = self.file_mut(*inode) {
                    file.allocate(*len);
                    file.modified_ms = *at_ms;
                }
            }
            DiskEffect::Name(change) => {
                if let NameChange::Link { inode, is_folder, .. } = change {
                    self.next_inode = self.next_inode.max(inode.0 + 1);
                    if !is_folder {
                        self.files.insert(*inode, Arc::default());
                    }
                }
                self.tree.apply(change);
                self.changes.push(change.clone());
            }
            DiskEffect::FailSync { inode } => {
                if let Some(file) = self.file_mut(*inode) {
                    file.fail_sync();
                }
            }
            DiskEffect::Sync { .. } | DiskEffect::SyncDir { .. } => {}
        }
    }

    /// The disk after a power cut or the death of its process, with `in_flight` still in progress.
    pub(super) fn survivor(&self, in_flight: Option<&DiskEffect>, plan: &LossPlan) -> DiskState {
        if let Some(effect) = in_flight {
            let mut begun = self.clone();
            begun.apply_volatile(effect);
            return begun.survivor(None, plan);
        }
        if plan.keeps_all() {
            return self.clone();
        }
        let mut chance = plan.choices();
        let mut tree = self.durable.clone();
        for change in &self.changes[..chance.pick_names(self.changes.len())] {
            tree.apply(change);
        }
        let mut files = BTreeMap::new();
        for inode in tree.files().collect_set() {
            if let Some(file) = self.files.get(&inode) {
                let left = if file.is_clean() {
                    file.clone()
                } else {
                    Arc::new(file.survivor(&mut chance))
                };
                files.insert(inode, left);
            }
        }
        let durable = tree.clone();
        DiskState { tree, durable, changes: Vec::new(), files, next_inode: self.next_inode }
    }

    /// Copies a folder of `source` with all that is below it, under a free name. The copy is durable.
    pub(super) fn copy_folder(&mut self, source: &DiskState, from: Inode, to: (Inode, Arc<str>)) {
        let mut rest = vec![(Link { inode: from, is_folder: true }, to)];
        while let Some((original, (folder, name))) = rest.pop() {
            let inode = self.next_inode();
            let is_folder = original.is_folder;
            self.apply(&DiskEffect::Name(NameChange::Link { folder, name, inode, is_folder }));
            self.sync_names(folder);
            if let Some(file) = source.files.get(&original.inode) {
                self.files.insert(inode, file.clone());
                self.apply(&DiskEffect::Sync { inode });
            }
            let below = source.tree.folder(original.inode).into_iter().flatten();
            rest.extend(below.map(|(name, link)| (*link, (inode, name.clone()))));
        }
    }

    /// Removes files that are not open and have no name, neither current nor durable.
    pub(super) fn forget_unnamed(&mut self, open: &BTreeMap<Inode, usize>) {
        let kept = self.restorable();
        self.files.retain(|inode, _| kept.contains(inode) || open.contains_key(inode));
    }

    /// The files that have a name, or may have one after a power cut.
    pub(super) fn restorable(&self) -> BTreeSet<Inode> {
        let mut kept: BTreeSet<Inode> = self.tree.files().chain(self.durable.files()).collect_set();
        kept.extend(self.changes.iter().filter_map(|change| match change {
            NameChange::Link { inode, .. } => Some(*inode),
            NameChange::Unlink { .. } | NameChange::Rename { .. } => None,
        }));
        kept
    }

    /// Makes all changes durable up to the last one that concerns the folder: a journal commits in
    /// order.
    fn sync_names(&mut self, folder: Inode) {
        let last = self.changes.iter().rposition(|change| change.concerns(folder));
        if let Some(last) = last {
            for change in self.changes.drain(..=last) {
                self.durable.apply(&change);
            }
        }
    }
}
