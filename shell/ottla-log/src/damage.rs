//! The marks of a directory's damaged records, and the place of its scrubber. The file `ottla.scrub` keeps both.
//!
//! A mark only says where to look. The repair reads those bytes again, and ends the mark if they are whole. So a mark
//! that is out of date or lost does no harm, and the file need not be in step with the write-ahead log.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_env::Disk;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::DiskError;
use crate::note::NoteFile;
use crate::options::TopicIdPartition;

/// Records that a log has, and cannot read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub id: TopicIdPartition,
    pub offsets: Range<i64>,
    /// The operator has given them up, so they go if no replica has them.
    pub is_accepted: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (offsets {} to {})", self.id, self.offsets.start, self.offsets.end - 1)
    }
}

/// The progress of the scrubber in a directory. Times are of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ScrubPlace {
    /// The beginning of the last round, or the first look at the directory. `None` before that.
    pub began_ms: Option<i64>,
    /// The end of the last whole round.
    pub finished_ms: Option<i64>,
    /// The number of the log and the offset at which a round goes on. `None` between rounds.
    pub next: Option<(u64, i64)>,
}

/// Counts of a directory since the start.
#[derive(Debug, Default)]
pub struct RepairCounts {
    /// Marks that have ended because their records are whole again.
    pub repairs: AtomicU64,
    /// Bytes that repairs have taken from other replicas.
    pub fetched_bytes: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DamageMark {
    pub(crate) offsets: Range<i64>,
    /// Size of the damaged bytes; 0 for a mark from the file.
    pub(crate) bytes: u64,
    pub(crate) is_accepted: bool,
}

/// The marks of an open directory.
#[derive(Debug, Default)]
pub(crate) struct DamageMarks {
    inner: Mutex<MarkList>,
    /// Spares a healthy directory the lock.
    is_used: AtomicBool,
    /// Held while the file is written.
    saving: Mutex<()>,
    /// Notified for each new or accepted mark.
    pub(crate) noted: Notify,
    pub(crate) counts: RepairCounts,
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct MarkList {
    /// By the log's number, in the order of their offsets.
    by_log: BTreeMap<u64, Vec<DamageMark>>,
    place: ScrubPlace,
    is_changed: bool,
}

const FILE_NAME: &str = "ottla.scrub";
/// The file keeps so many marks. Readers and the scrubber find the others again.
const SAVED_MAX: usize = 10_000;

impl DamageMarks {
    /// Reads the file of a directory.
    pub(crate) fn load<D: Disk>(&self, disk: &D, root: &Path) -> Result<(), DiskError> {
        let Some(note) = NoteFile::read(disk, &root.join(FILE_NAME))? else { return Ok(()) };
        for (key, is_accepted) in [("damaged", false), ("accepted", true)] {
            for [number, from, to] in note.all(key).filter_map(numbers) {
                self.add(
                    number.cast_unsigned(),
                    DamageMark { offsets: from..to, bytes: 0, is_accepted },
                );
            }
        }
        let next = note
            .all("next")
            .find_map(numbers)
            .map(|[number, offset]| (number.cast_unsigned(), offset));
        let mut inner = self.inner.lock();
        inner.place =
            ScrubPlace { began_ms: note.one("began"), finished_ms: note.one("finished"), next };
        inner.is_changed = false;
        Ok(())
    }

    /// Writes the file if it is out of date.
    pub(crate) fn save<D: Disk>(&self, disk: &D, root: &Path) -> Result<(), DiskError> {
        let (_saving, mut note) = (self.saving.lock(), NoteFile::default());
        {
            let mut inner = self.inner.lock();
            if !std::mem::take(&mut inner.is_changed) {
                return Ok(());
            }
            let ScrubPlace { began_ms, finished_ms, next } = inner.place;
            began_ms.into_iter().for_each(|ms| note.add("began", ms));
            finished_ms.into_iter().for_each(|ms| note.add("finished", ms));
            next.into_iter()
                .for_each(|(number, offset)| note.add("next", format!("{number} {offset}")));
            let marks = inner
                .by_log
                .iter()
                .flat_map(|(number, own)| own.iter().map(move |mark| (number, mark)));
            for (number, DamageMark { offsets, is_accepted, .. }) in marks.take(SAVED_MAX) {
                let key = if *is_accepted { "accepted" } else { "damaged" };
                note.add(key, format!("{number} {} {}", offsets.start, offsets.end));
            }
        }
        note.write(disk, &root.join(FILE_NAME)).inspect_err(|_| self.inner.lock().is_changed = true)
    }

    /// The marks of a log.
    pub(crate) fn of(&self, number: u64) -> Vec<DamageMark> {
        if !self.is_used.load(Ordering::Acquire) {
            return Vec::new();
        }
        self.inner.lock().by_log.get(&number).cloned().unwrap_or_default()
    }

    /// The numbers of the logs with marks.
    pub(crate) fn logs(&self) -> Vec<u64> {
        self.inner.lock().by_log.keys().copied().collect()
    }

    /// Adds a mark in place of those that it overlaps. Returns whether it has offsets that none of them had.
    pub(crate) fn add(&self, number: u64, mut mark: DamageMark) -> bool {
        let mut inner = self.inner.lock();
        let own = inner.by_log.entry(number).or_default();
        let Range { start, end } = mark.offsets;
        let known = own.iter().find(|one| one.offsets.start <= start && end <= one.offsets.end);
        if known == Some(&mark) {
            return false;
        }
        // The operator has accepted only the offsets that were named.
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

    /// Changes the marks of a log. Those for which `keep` returns false end.
    pub(crate) fn update(&self, number: u64, keep: impl FnMut(&mut DamageMark) -> bool) {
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

    pub(crate) fn place(&self) -> ScrubPlace {
        self.inner.lock().place
    }

    pub(crate) fn set_place(&self, place: ScrubPlace) {
        let mut inner = self.inner.lock();
        (inner.place, inner.is_changed) = (place, true);
    }
}

/// Whether the file would lack `mark`. It does not have the size.
fn known_differs(own: &[DamageMark], mark: &DamageMark) -> bool {
    !own.iter().any(|one| (&one.offsets, one.is_accepted) == (&mark.offsets, mark.is_accepted))
}

fn numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let numbers: Option<Vec<i64>> = text.split(' ').map(|word| word.parse().ok()).collect();
    numbers?.try_into().ok()
}
