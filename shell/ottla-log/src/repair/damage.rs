//! The list of damaged offset ranges in a data directory, and the position of the scrubber (the background task that reads all
//! segments to find damage). The manifest stores both.
//!
//! A *damage mark* only says where to look. The repair reads those bytes again, and removes the mark if they are intact. So a stale
//! or lost mark does no harm, and the manifest need not be consistent with the write-ahead log.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_env::Disk;
use ottla_repair::manifest::{DirManifest, ScrubProgress, StoredDamageMark};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::DiskError;
use crate::options::TopicIdPartition;
use crate::repair::manifest::ManifestFile;

/// Records that belong to a log but cannot be read, because their bytes are damaged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub id: TopicIdPartition,
    pub offsets: Range<i64>,
    /// The operator has accepted their loss, so they are dropped if no replica has them.
    pub is_accepted: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (offsets {} to {})", self.id, self.offsets.start, self.offsets.end - 1)
    }
}

/// Repair and scrub counters of a directory since startup.
#[derive(Debug, Default)]
pub struct RepairCounts {
    /// Number of damage marks that were removed because their records are intact again.
    pub repairs: AtomicU64,
    /// Bytes that repairs have taken from other replicas.
    pub fetched_bytes: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MarkedRange {
    pub(crate) offsets: Range<i64>,
    /// Size of the damaged bytes. 0 for a mark that was loaded from the manifest, which stores no size.
    pub(crate) bytes: u64,
    pub(crate) is_accepted: bool,
}

/// The damage marks of an open directory.
#[derive(Debug, Default)]
pub(crate) struct DamageMarks {
    inner: Mutex<MarkList>,
    /// False until the first mark is added, so that a healthy directory never takes the lock.
    is_used: AtomicBool,
    /// Held while the manifest is written.
    saving: Mutex<()>,
    /// Notified when a mark is added, or when the operator accepts the loss of its records.
    pub(crate) noted: Notify,
    pub(crate) counts: RepairCounts,
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct MarkList {
    /// The marks of each log, by log number and then by offset.
    by_log: BTreeMap<u64, Vec<MarkedRange>>,
    place: ScrubProgress,
    is_changed: bool,
}

/// The manifest stores at most this many marks. After a restart, readers and the scrubber find the remaining damage again.
const SAVED_MAX: usize = 10_000;

impl DamageMarks {
    pub(crate) fn restore(manifest: &DirManifest) -> DamageMarks {
        let marks = DamageMarks::default();
        for StoredDamageMark { number, offsets, is_accepted } in manifest.marks.iter().cloned() {
            marks.add(number, MarkedRange { offsets, bytes: 0, is_accepted });
        }
        marks.set_place(manifest.scrub);
        marks.inner.lock().is_changed = false;
        marks
    }

    /// Writes the manifest if it is out of date.
    pub(crate) fn save<D: Disk>(&self, disk: &D, file: &ManifestFile) -> Result<(), DiskError> {
        let _saving = self.saving.lock();
        let mut inner = self.inner.lock();
        if !std::mem::take(&mut inner.is_changed) {
            return Ok(());
        }
        let all = inner.by_log.iter().flat_map(|(number, own)| {
            own.iter().map(|mark| StoredDamageMark {
                number: *number,
                offsets: mark.offsets.clone(),
                is_accepted: mark.is_accepted,
            })
        });
        let marks = all.take(SAVED_MAX).collect();
        let place = inner.place;
        drop(inner);
        let saved = file.update(disk, |manifest| {
            manifest.marks = marks;
            manifest.scrub = place;
        });
        saved.inspect_err(|_| self.inner.lock().is_changed = true)
    }

    /// The damage marks of the log with this number.
    pub(crate) fn of(&self, number: u64) -> Vec<MarkedRange> {
        if !self.is_used.load(Ordering::Acquire) {
            return Vec::new();
        }
        self.inner.lock().by_log.get(&number).cloned().unwrap_or_default()
    }

    /// The numbers of the logs that have damage marks.
    pub(crate) fn logs(&self) -> Vec<u64> {
        self.inner.lock().by_log.keys().copied().collect()
    }

    /// Adds a damage mark, which replaces the marks that it overlaps. Returns true unless an existing mark already covered it.
    pub(crate) fn add(&self, number: u64, mut mark: MarkedRange) -> bool {
        let mut inner = self.inner.lock();
        let own = inner.by_log.entry(number).or_default();
        let Range { start, end } = mark.offsets;
        let known = own.iter().find(|one| one.offsets.start <= start && end <= one.offsets.end);
        if known == Some(&mark) {
            return false;
        }
        // Inherit the operator's acceptance only from a mark that covers all these offsets.
        mark.is_accepted |= known.is_some_and(|known| known.is_accepted);
        let is_new = known.is_none();
        inner.is_changed |= known_differs(&inner.by_log[&number], &mark);
        let own = inner.by_log.entry(number).or_default();
        own.retain(|one| one.offsets.end <= start || end <= one.offsets.start);
        own.insert(own.partition_point(|one| one.offsets.start < start), mark);
        self.is_used.store(true, Ordering::Release);
        if is_new {
            self.noted.notify_one();
        }
        is_new
    }

    /// Calls `keep` for each damage mark of a log, which may change it. Removes the marks for which it returns false.
    pub(crate) fn update(&self, number: u64, keep: impl FnMut(&mut MarkedRange) -> bool) {
        if !self.is_used.load(Ordering::Acquire) {
            return;
        }
        let mut inner = self.inner.lock();
        let Some(before) = inner.by_log.remove(&number) else { return };
        let mut own = before.clone();
        own.retain_mut(keep);
        inner.is_changed |= own != before;
        if !own.is_empty() {
            inner.by_log.insert(number, own);
        }
    }

    pub(crate) fn place(&self) -> ScrubProgress {
        self.inner.lock().place
    }

    pub(crate) fn set_place(&self, place: ScrubProgress) {
        let mut inner = self.inner.lock();
        inner.place = place;
        inner.is_changed = true;
    }
}

/// Whether adding `mark` changes what the manifest stores. The manifest does not store the size.
fn known_differs(own: &[MarkedRange], mark: &MarkedRange) -> bool {
    !own.iter().any(|one| (&one.offsets, one.is_accepted) == (&mark.offsets, mark.is_accepted))
}
