//! Tracks the logs of an open data directory that are set aside (ADR 25).
//!
//! If nothing proves that records may be deleted, the node *sets them aside* instead: it moves them to a folder whose name ends in
//! `-stray`. The operator can list, restore and drop such folders with `ottla storage aside`. This file has the list in memory, and
//! `folder.rs` has the work on the disk.

mod folder;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::Uuid;
use ottla_trees::IndirectSort;
use parking_lot::Mutex;

pub(crate) use folder::{
    AsideWriter, TAIL, copy_file, deleted_path, finish, forget_note, has_records, keep_damaged,
    last_batch, list, log_files, note_of_folder, read_note, rename_to_stray, segments, unique_path,
};
pub use ottla_repair::aside::{AsideLog, AsideReason};
pub(crate) use ottla_repair::aside::{AsideNote, KeptSegment, NOTE};

/// The set-aside logs of an open directory.
#[derive(Debug, Default)]
pub(crate) struct AsideLogs {
    /// Oldest first.
    logs: Mutex<Vec<AsideEntry>>,
    checks: AtomicUsize,
}

#[derive(Debug)]
struct AsideEntry {
    log: AsideLog,
    /// The folder must stay until the write-ahead log is stable up to this position. Before that, only the folder tells recovery
    /// that the log has ended.
    needed_lsn: u64,
    /// Set for a copy of records that their log is about to truncate: the leader epoch of the last copied record.
    epoch: Option<i32>,
    is_topic_deleted: bool,
}

impl AsideLogs {
    /// Adds the set-aside logs that recovery has found on the disk.
    pub(crate) fn fill(&self, found: impl Iterator<Item = AsideLog>) {
        let mut logs = self.logs.lock();
        logs.extend(found.map(|log| AsideEntry {
            log,
            needed_lsn: 0,
            epoch: None,
            is_topic_deleted: false,
        }));
        logs.indirect_sort_by_key(|one| one.log.since_ms);
    }

    /// Adds a log that was set aside just now.
    pub(crate) fn add(&self, log: AsideLog, needed_lsn: u64, epoch: Option<i32>) {
        tracing::warn!(
            topic_id = %log.topic_id, from = log.offsets.start, to = log.offsets.end,
            "{log}; `ottla storage aside` lists, restores and drops such logs"
        );
        self.logs.lock().push(AsideEntry { log, needed_lsn, epoch, is_topic_deleted: false });
    }

    /// All set-aside logs, oldest first.
    pub(crate) fn logs(&self) -> Vec<AsideLog> {
        self.logs.lock().iter().map(|one| one.log.clone()).collect()
    }

    /// Whether this process has already set aside the records with these offsets and this last leader epoch. A failed truncation is
    /// retried, and must not save the records a second time.
    pub(crate) fn has_tail(&self, of: (Uuid, i32), offsets: &Range<i64>, epoch: i32) -> bool {
        self.logs.lock().iter().any(|AsideEntry { log, epoch: last, .. }| {
            (log.topic_id, log.partition) == of && log.offsets == *offsets && *last == Some(epoch)
        })
    }

    /// Notes that a partition's log was truncated. New records may reuse the offsets and the epoch of the saved ones, so `has_tail`
    /// must no longer match the saved copies.
    pub(crate) fn note_truncation(&self, of: (Uuid, i32)) {
        let mut logs = self.logs.lock();
        let own = logs.iter_mut().filter(|one| (one.log.topic_id, one.log.partition) == of);
        own.for_each(|one| one.epoch = None);
    }

    /// The oldest set-aside log that the node may delete by itself. It never deletes a folder whose reason is unknown.
    pub(crate) fn oldest(&self, stable_lsn: u64) -> Option<AsideLog> {
        let logs = self.logs.lock();
        let mut own = logs.iter().filter(|one| one.log.reason != AsideReason::Unexplained);
        own.find(|one| one.needed_lsn <= stable_lsn).map(|one| one.log.clone())
    }

    /// Notes that a committed record has deleted this topic. That is no proof for a log whose topic was unknown when it was set aside,
    /// nor for a folder of an operator: both may have been put back to rescue the deleted records.
    pub(crate) fn note_deleted_topic(&self, topic_id: Uuid) {
        for one in self.logs.lock().iter_mut().filter(|one| one.log.topic_id == topic_id) {
            one.is_topic_deleted =
                !matches!(one.log.reason, AsideReason::NotInMetadata | AsideReason::Unexplained);
        }
    }

    /// The logs of deleted topics that recovery no longer needs.
    pub(crate) fn of_deleted_topics(&self, stable_lsn: u64) -> Vec<AsideLog> {
        let logs = self.logs.lock();
        let due = logs.iter().filter(|one| one.is_topic_deleted && one.needed_lsn <= stable_lsn);
        due.map(|one| one.log.clone()).collect()
    }

    /// Whether the folder may be deleted, because recovery no longer needs it to know that its log has ended.
    pub(crate) fn may_remove(&self, path: &Path, stable_lsn: u64) -> bool {
        self.logs.lock().iter().any(|one| one.log.path == path && one.needed_lsn <= stable_lsn)
    }

    /// Returns the folder of the next set-aside log, in round-robin order.
    pub(crate) fn next_to_check(&self) -> Option<PathBuf> {
        let logs = self.logs.lock();
        let at = self.checks.fetch_add(1, Ordering::Relaxed).checked_rem(logs.len())?;
        Some(logs[at].log.path.clone())
    }

    pub(crate) fn forget(&self, path: &Path) {
        self.logs.lock().retain(|one| one.log.path != path);
    }
}
