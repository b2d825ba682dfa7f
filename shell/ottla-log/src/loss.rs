//! Records that a directory should have and lacks. The file `ottla.losses` keeps them over restarts, until the records are
//! back, the log is cut back to fetch them anew, or the log start passes them.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::Disk;
use ottla_protocol::{Str, Uuid};
use parking_lot::Mutex;

use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::options::TopicIdPartition;

/// Offsets of a partition whose files are missing. The log has a gap there, and serves its other records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    pub id: TopicIdPartition,
    /// The data directory.
    pub path: PathBuf,
    pub offsets: Range<i64>,
    /// The operator has accepted the gap. It is neither reported nor fetched anew, but files that come back fill it.
    pub is_accepted: bool,
}

/// A gap of a log, as other replicas learn it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogGap {
    pub offsets: Range<i64>,
    pub is_accepted: bool,
}

impl LogGap {
    /// The offset below which the records of a log were deleted. Missing files may have raised its `log_start` further.
    pub fn deleted_to(gaps: &[LogGap], log_start: i64) -> i64 {
        gaps.iter().rev().fold(log_start, |start, gap| match gap.offsets.end >= start {
            true => start.min(gap.offsets.start),
            false => start,
        })
    }

    /// The first gap of a log that a follower must not pass on its way from `offset`. The follower would not know that it
    /// lacks those records. A gap below the `log_start` is only a later start.
    pub fn barrier(gaps: &[LogGap], log_start: i64, offset: i64) -> Option<&LogGap> {
        gaps.iter().find(|gap| !gap.is_accepted && gap.offsets.end > offset.max(log_start))
    }
}

impl Loss {
    /// Whether the records may still come back.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.is_accepted
    }

    /// Drops the offsets below `start`, so that files which come back do not revive them. Returns whether any are left.
    pub(crate) fn keep_from(&mut self, start: i64) -> bool {
        self.offsets.start = self.offsets.start.max(start);
        start < self.offsets.end
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, path, from, last) =
            (&self.id, self.path.display(), self.offsets.start, self.offsets.end - 1);
        write!(f, "{id} lacks the offsets {from} to {last}: their files are missing in {path}; ")?;
        f.write_str(match self.is_accepted {
            true => "their loss is accepted",
            false => "a follower fetches them anew, otherwise put the files back or run `ottla cluster accept-loss`",
        })
    }
}

const FILE_NAME: &str = "ottla.losses";
const HEAD: &str =
    "# topic, partition, topic id, first missing offset, offset after the last, stage\nversion ";
/// The stage of records that the log has, and that other replicas may lack. Only release 0.3.0 writes it.
const UNSHARED: &str = "unshared";
/// The stages of release 0.3.0 that are no gap of the log.
const RETIRED: [&str; 3] = ["fetching", "named", UNSHARED];
const BYTES_MAX: u64 = 1 << 30;
/// Has the node's last run. Without it, the node registers as after an unclean stop.
pub(crate) const RUN_FILE: &str = "ottla.run";

/// Marks the gaps that lie within an accepted one of `known`.
pub(crate) fn mark_accepted(losses: &mut [Loss], known: &[Loss]) {
    let mut accepted: BTreeMap<_, Vec<Range<i64>>> = BTreeMap::new();
    for loss in known.iter().filter(|loss| loss.is_accepted) {
        accepted.entry(&loss.id).or_default().push(loss.offsets.clone());
    }
    for loss in losses {
        let covers =
            |range: &Range<i64>| range.start <= loss.offsets.start && loss.offsets.end <= range.end;
        loss.is_accepted |=
            accepted.get(&loss.id).is_some_and(|ranges| merged(ranges.clone()).iter().any(covers));
    }
}

/// Reads the losses of a directory.
pub(crate) fn read<D: Disk>(disk: &D, root: &Path) -> Result<Vec<Loss>, OpenError> {
    read_lines(disk, root, |line| !RETIRED.iter().any(|stage| line.ends_with(stage)))
}

/// Reads the records that release 0.3.0 has noted as unshared. `None` if the file has no line of a retired stage.
pub(crate) fn read_retired<D: Disk>(disk: &D, root: &Path) -> Result<Option<Vec<Loss>>, OpenError> {
    let all = read_lines(disk, root, |line| RETIRED.iter().any(|stage| line.ends_with(stage)))?;
    (!all.is_empty()).then(|| read_lines(disk, root, |line| line.ends_with(UNSHARED))).transpose()
}

fn read_lines<D: Disk>(
    disk: &D,
    root: &Path,
    is_wanted: fn(&&str) -> bool,
) -> Result<Vec<Loss>, OpenError> {
    let path = root.join(FILE_NAME);
    let bytes = disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
    let Some(bytes) = bytes else { return Ok(Vec::new()) };
    let text = String::from_utf8_lossy(&bytes);
    let losses = text
        .strip_prefix(HEAD)
        .and_then(|rest| rest.strip_prefix("1\n").or(rest.strip_prefix("2\n")))
        .and_then(|rest| rest.lines().filter(is_wanted).map(|line| parse(line, root)).collect());
    let what =
        "this list of missing records is damaged; remove the file to accept their loss".to_owned();
    losses.ok_or(OpenError::Foreign { path, what })
}

fn parse(line: &str, root: &Path) -> Option<Loss> {
    let words: Vec<&str> = line.split(' ').collect();
    let [topic, partition, topic_id, from, to, stage] = words[..] else { return None };
    let (topic_id, partition) = (topic_id.parse().ok()?, partition.parse().ok()?);
    Some(Loss {
        id: TopicIdPartition { topic: Str::copy_from(topic), topic_id, partition },
        path: root.to_path_buf(),
        offsets: Some(from.parse().ok()?..to.parse().ok()?)
            .filter(|offsets| 0 <= offsets.start && !offsets.is_empty())?,
        is_accepted: stage == "accepted",
    })
}

/// Replaces the losses of a directory durably.
pub(crate) fn write<D: Disk>(disk: &D, root: &Path, losses: &[Loss]) -> Result<(), DiskError> {
    if losses.is_empty() {
        return remove(disk, root, FILE_NAME);
    }
    let (path, mut text) = (root.join(FILE_NAME), format!("{HEAD}1\n"));
    for Loss { id, offsets, is_accepted, .. } in losses {
        let stage = if *is_accepted { "accepted" } else { "gap" };
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "{} {} {} {} {} {stage}",
            id.topic, id.partition, id.topic_id, offsets.start, offsets.end
        );
    }
    disk.replace_file(&path, text.as_bytes()).map_err(DiskError::at("replace", &path))
}

/// Makes the node say that it may have lost records. This must be durable before a checkpoint hides the loss.
pub(crate) fn confess<D: Disk>(disk: &D, root: &Path) -> Result<(), DiskError> {
    remove(disk, root, RUN_FILE)
}

fn remove<D: Disk>(disk: &D, root: &Path, name: &str) -> Result<(), DiskError> {
    let path = root.join(name);
    if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))
}

/// The losses of an open directory.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    inner: Mutex<LossList>,
    /// Spares the fetches of a healthy directory the lock.
    is_used: AtomicBool,
    /// Held while the file is written.
    saving: Mutex<()>,
}

#[derive(Debug, Default)]
struct LossList {
    /// By topic id and partition.
    by_log: BTreeMap<(Uuid, i32), Vec<Loss>>,
    /// The file is out of date. It may be written once the write-ahead log is stable up to here.
    due_lsn: Option<u64>,
    changes: u64,
}

impl Losses {
    /// Sets the losses that the file has.
    pub(crate) fn fill(&self, all: Vec<Loss>) {
        for loss in all {
            self.add(loss);
        }
        self.inner.lock().due_lsn = None;
    }

    /// Makes the flusher write the file again, if there is one. It has no second copy but this memory.
    pub(crate) fn touch(&self) {
        if self.is_used.load(Ordering::Acquire) {
            self.inner.lock().changed(0);
        }
    }

    /// Whether a log has any loss.
    pub(crate) fn concern(&self, id: &TopicIdPartition) -> bool {
        self.inner.lock().by_log.contains_key(&(id.topic_id, id.partition))
    }

    /// The losses of a log.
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

    /// Adds a loss in place of those within it, because of the entry at `lsn`.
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

    /// Changes the losses of a log because of the entry at `lsn`. Those for which `keep` returns false end.
    pub(crate) fn update(
        &self,
        id: &TopicIdPartition,
        lsn: u64,
        keep: impl FnMut(&mut Loss) -> bool,
    ) {
        let (mut inner, key) = (self.inner.lock(), (id.topic_id, id.partition));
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

    /// Writes the file if it is out of date. Returns the position that must become stable first, if there is one.
    pub(crate) fn save<D: Disk>(
        &self,
        disk: &D,
        root: &Path,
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
        write(disk, root, &all)?;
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

/// The offsets of the `losses` for which `is_wanted` returns true, as sorted ranges that do not touch.
pub(crate) fn offsets_where(losses: &[Loss], is_wanted: impl Fn(&Loss) -> bool) -> Vec<Range<i64>> {
    merged(losses.iter().filter(|loss| is_wanted(loss)).map(|loss| loss.offsets.clone()).collect())
}

/// The same offsets as sorted ranges that do not touch.
pub(crate) fn merged(mut ranges: Vec<Range<i64>>) -> Vec<Range<i64>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    ranges
}

/// The offsets of `ranges` that `others` lack. Both are sorted.
pub(crate) fn without(ranges: &[Range<i64>], others: &[Range<i64>]) -> Vec<Range<i64>> {
    let mut rest = Vec::new();
    for range in ranges {
        let mut from = range.start;
        for other in others.iter().filter(|other| other.start < range.end) {
            rest.push(from..other.start);
            from = from.max(other.end);
        }
        rest.push(from..range.end);
    }
    merged(rest)
}
