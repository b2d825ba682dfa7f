//! The list of *losses* of an open directory: offset ranges of a log whose segment files are missing.
//!
//! The manifest keeps a loss across restarts. It ends when the files are put back, when the log is truncated to refetch the
//! records, or when the log start offset passes it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::Disk;
use ottla_protocol::Uuid;
pub use ottla_repair::loss::{LogGap, Loss};
pub(crate) use ottla_repair::loss::{merged, offsets_where, without};
use parking_lot::Mutex;

use crate::error::DiskError;
use crate::options::TopicIdPartition;
use crate::repair::manifest::ManifestFile;

/// The missing offset ranges of all logs of an open directory.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    inner: Mutex<LossList>,
    /// False until the first loss is added, so that fetches in a healthy directory never take the lock.
    is_used: AtomicBool,
    /// Held while the manifest is written.
    saving: Mutex<()>,
}

#[derive(Debug, Default)]
struct LossList {
    /// By topic id and partition.
    by_log: BTreeMap<(Uuid, i32), Vec<Loss>>,
    /// Set if the manifest is out of date. It may be rewritten once the write-ahead log is stable up to this position.
    due_lsn: Option<u64>,
    changes: u64,
}

impl Losses {
    /// Adds a loss that the manifest has already.
    pub(crate) fn restore(&self, loss: Loss) {
        self.add(loss);
        self.inner.lock().due_lsn = None;
    }

    /// Whether any missing offset range is recorded for a log.
    pub(crate) fn concern(&self, id: &TopicIdPartition) -> bool {
        self.inner.lock().by_log.contains_key(&(id.topic_id, id.partition))
    }

    /// The missing offset ranges of a log.
    pub(crate) fn of(&self, id: &TopicIdPartition) -> Vec<Loss> {
        if !self.is_used.load(Ordering::Acquire) {
            return Vec::new();
        }
        self.inner.lock().by_log.get(&(id.topic_id, id.partition)).cloned().unwrap_or_default()
    }

    /// The losses for which `is_wanted` returns true.
    pub(crate) fn matching(&self, is_wanted: impl Fn(&Loss) -> bool) -> Vec<Loss> {
        self.inner
            .lock()
            .by_log
            .values()
            .flatten()
            .filter(|loss| is_wanted(loss))
            .cloned()
            .collect()
    }

    /// Adds a loss. Returns false if it is known.
    pub(crate) fn add(&self, loss: Loss) -> bool {
        let mut inner = self.inner.lock();
        let own = inner.by_log.entry((loss.id.topic_id, loss.id.partition)).or_default();
        let key = |loss: &Loss| (loss.offsets.start, loss.is_accepted);
        let is_new = !own.iter().any(|known| key(known) == key(&loss));
        if is_new {
            self.is_used.store(true, Ordering::Release);
            own.push(loss);
            inner.changed(0);
        }
        is_new
    }

    /// Adds a loss, which replaces the losses within its range. `lsn` is the position of the WAL entry that caused the change.
    pub(crate) fn put(&self, loss: Loss, lsn: u64) {
        let mut inner = self.inner.lock();
        let own = inner.by_log.entry((loss.id.topic_id, loss.id.partition)).or_default();
        own.retain(|one| {
            one.offsets.start < loss.offsets.start || loss.offsets.end < one.offsets.end
        });
        own.push(loss);
        self.is_used.store(true, Ordering::Release);
        inner.changed(lsn);
    }

    /// Calls `keep` for each loss of a log, which may change it, and removes those for which it returns false. `lsn` is the
    /// position of the WAL entry that caused the change.
    pub(crate) fn update(
        &self,
        id: &TopicIdPartition,
        lsn: u64,
        keep: impl FnMut(&mut Loss) -> bool,
    ) {
        let mut inner = self.inner.lock();
        let key = (id.topic_id, id.partition);
        let Some(before) = inner.by_log.remove(&key) else { return };
        let mut own = before.clone();
        own.retain_mut(keep);
        if own != before {
            inner.changed(lsn);
        }
        if !own.is_empty() {
            inner.by_log.insert(key, own);
        }
    }

    /// Writes the manifest if it is out of date. If the write-ahead log must first be stable up to a later position, returns that
    /// position instead.
    pub(crate) fn save<D: Disk>(
        &self,
        disk: &D,
        manifest: &ManifestFile,
        stable_lsn: u64,
    ) -> Result<Option<u64>, DiskError> {
        let _saving = self.saving.lock();
        let (all, changes) = {
            let inner = self.inner.lock();
            if inner.due_lsn.is_none_or(|lsn| lsn > stable_lsn) {
                return Ok(inner.due_lsn);
            }
            (inner.by_log.values().flatten().cloned().collect::<Vec<_>>(), inner.changes)
        };
        manifest.update(disk, |manifest| manifest.losses = all)?;
        let mut inner = self.inner.lock();
        if inner.changes == changes {
            inner.due_lsn = None;
        }
        Ok(None)
    }
}

impl LossList {
    fn changed(&mut self, lsn: u64) {
        self.due_lsn = self.due_lsn.max(Some(lsn));
        self.changes += 1;
    }
}
