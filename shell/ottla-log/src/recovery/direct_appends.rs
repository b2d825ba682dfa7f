//! Replays the entries of partitions with direct appends, whose records are only in segments while the write-ahead log has just a
//! reference (a `Stored` entry).
//!
//! Such a partition loads its records from the segments, in the order in which the entries refer to them. Nothing is truncated or
//! removed before that, so an interrupted recovery finds the same records again. With `flush=none` a reference has an *open end*:
//! it says that all later records are in the segments too.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing.

mod holes;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_env::Env;
use ottla_protocol::records::batches;
use ottla_repair::changes::DirectAppends;
use ottla_repair::findings::Findings;
use ottla_trees::CollectTree;

use crate::epochs::EpochEntry;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::partition::{EntryError, RecoveringLog, SyncedRecords, moved_at};
use crate::registry::LogRegistry;
use crate::repair::removal_log::RemovalReason;
use crate::write::wal::{EntryKind, WalEntry, end_offset};

/// Why an entry was not replayed.
#[derive(Debug)]
pub(crate) enum EntryReplayError {
    /// The entry contradicts the log or cannot be read. Its checksum is valid, so a bug wrote it.
    Malformed(String),
    /// Records that were on stable storage are damaged in this segment.
    Damaged {
        segment: PathBuf,
        what: String,
    },
    Disk(DiskError),
}

impl EntryReplayError {
    /// The error of an entry in the file `path`.
    pub(crate) fn at(self, path: &Path) -> OpenError {
        match self {
            EntryReplayError::Malformed(what) => {
                OpenError::Corrupt { path: path.to_path_buf(), what }
            }
            EntryReplayError::Damaged { segment, what } => OpenError::Foreign {
                path: segment,
                what: format!(
                    "this segment is damaged: {what}. Move the file out of its folder and start again: its records then \
                     count as missing"
                ),
            },
            EntryReplayError::Disk(error) => error.into(),
        }
    }
}

impl From<EntryError> for EntryReplayError {
    fn from(error: EntryError) -> EntryReplayError {
        match error {
            EntryError::Contradiction(what) => EntryReplayError::Malformed(what),
            EntryError::Disk(error) => EntryReplayError::Disk(error),
        }
    }
}

impl From<DiskError> for EntryReplayError {
    fn from(error: DiskError) -> EntryReplayError {
        EntryReplayError::Disk(error)
    }
}

/// The replay state of a partition with direct appends.
struct Progress {
    records: DirectAppends,
    /// The log end offset after the replayed entries, if their records are not loaded from the segments yet.
    wanted: Option<i64>,
    /// Files are missing that the checkpoint lists.
    lacks_files: bool,
    /// Offsets whose files are missing.
    gaps: Vec<Range<i64>>,
    /// A replayed log start offset that could not be applied yet, because it was above the log end offset at that point of the
    /// replay. It is applied when the replay ends.
    owed_start: Option<i64>,
    /// The leader epochs in the entries whose records are not loaded from the segments yet.
    epochs: Vec<EpochEntry>,
    /// How many holes of the write-ahead log this log has recovered from. It recovers from a hole once a later entry reveals its
    /// end offset.
    holes_bridged: usize,
}

/// Replays the partitions with direct appends, which it keeps by log number.
pub(super) struct DirectAppendReplay {
    partitions: BTreeMap<u64, Progress>,
    holes_passed: usize,
}

impl DirectAppendReplay {
    pub(super) fn new(
        stored: BTreeMap<u64, DirectAppends>,
        findings: &Findings,
    ) -> DirectAppendReplay {
        let begin = |(number, records)| {
            let lacks_files = findings.gaps.contains_key(&number);
            (
                number,
                Progress {
                    records,
                    lacks_files,
                    wanted: None,
                    gaps: Vec::new(),
                    owed_start: None,
                    epochs: Vec::new(),
                    holes_bridged: 0,
                },
            )
        };
        DirectAppendReplay {
            partitions: stored.into_iter().map(begin).collect_map(),
            holes_passed: 0,
        }
    }

    /// Whether a partition has records in its segments that are not loaded into the log yet.
    pub(super) fn needs_segments<E: Env>(&self, partition: &RecoveringLog<E>) -> bool {
        let progress = self.partitions.get(&partition.number());
        progress.is_some_and(|one| {
            partition.offsets().log_end < one.records.end || !one.gaps.is_empty()
        })
    }

    /// Whether a later WAL entry deletes the log.
    pub(super) fn is_deleted_later(&self, number: u64) -> bool {
        self.partitions.get(&number).is_some_and(|progress| progress.records.is_deleted)
    }

    /// Replays an entry if its records lie in the segments. Returns whether it did. The caller replays all others.
    pub(super) fn replay<E: Env>(
        &mut self,
        partition: &RecoveringLog<E>,
        entry: &WalEntry,
    ) -> Result<bool, EntryReplayError> {
        let Some(progress) = self.partitions.get_mut(&partition.number()) else { return Ok(false) };
        let is_deleted_later = progress.records.is_deleted && entry.head.kind != EntryKind::Delete;
        if is_deleted_later || partition.is_covered(entry.lsn) {
            return Ok(true);
        }
        match entry.head.kind {
            EntryKind::Append => progress.append(partition, entry),
            EntryKind::Stored => {
                // An open-ended reference has no end offset. Later entries tell how far the log had grown.
                if !progress.records.is_open {
                    progress.wanted = Some(entry.head.extra);
                }
                partition.note_applied(entry.lsn);
                Ok(true)
            }
            _ => {
                progress.before_control(partition, entry)?;
                Ok(false)
            }
        }
    }

    /// Loads all remaining records from the segments. Adds the offsets whose files are missing to the gaps of their log.
    pub(super) fn end<E: Env>(
        &mut self,
        registry: &LogRegistry<E>,
        findings: &mut Findings,
    ) -> Result<(), EntryReplayError> {
        let Findings { gaps, changed, skipped, .. } = findings;
        for (number, progress) in &mut self.partitions {
            let Some(partition) = registry.by_number(*number).map(RecoveringLog) else { continue };
            progress.settle(&partition)?;
            if progress.records.has_unlogged {
                progress.load(&partition, progress.records.end, None)?;
            }
            if progress.records.is_open {
                progress.load(&partition, progress.records.end, None)?;
                // No entry refers to these records. If a segment is missing, the files after it show how far the log had grown.
                while gaps.contains_key(number)
                    && let Some(gap) = partition.skip_missing(progress.records.end, None)?
                {
                    progress.gaps.push(gap);
                    progress.load(&partition, progress.records.end, None)?;
                }
            }
            progress.owed_start.into_iter().for_each(|offset| partition.replay_start(offset));
            if !progress.gaps.is_empty() {
                skipped.push(*number);
                changed.insert(*number, progress.gaps.clone());
                let kept = |gap: &Range<i64>| gap.start.max(progress.records.start)..gap.end;
                gaps.entry(*number).or_default().extend(progress.gaps.iter().map(kept));
            }
        }
        Ok(())
    }
}

impl Progress {
    /// Replays an append. If the segments have later records, they have these too, so they are loaded from there. Returns false if
    /// the caller must replay the entry's own payload.
    fn append<E: Env>(
        &mut self,
        partition: &RecoveringLog<E>,
        entry: &WalEntry,
    ) -> Result<bool, EntryReplayError> {
        let end = end_offset(&entry.payload).ok_or_else(|| {
            EntryReplayError::Malformed("an append has a malformed batch".to_owned())
        })?;
        if self.records.is_open {
            return self.append_after_open_end(partition, entry, end);
        }
        let is_direct = end <= self.records.end;
        if is_direct {
            self.wanted = Some(end);
            for (header, _) in batches(&entry.payload).flatten() {
                let epoch = header.partition_leader_epoch;
                let start_offset = header.base_offset;
                if epoch >= 0 && self.epochs.last().is_none_or(|last| last.epoch != epoch) {
                    self.epochs.push(EpochEntry { epoch, start_offset });
                }
            }
            partition.note_applied(entry.lsn);
        } else {
            self.settle(partition)?;
            // These records are replayed from the write-ahead log, so nothing at or after them is taken from the segments.
            self.records.end = self.records.end.min(entry.head.offset);
        }
        Ok(is_direct)
    }

    /// Replays an append that ends at `end` and comes after an open-ended reference. Records without an entry of their own may
    /// precede it in the segments.
    fn append_after_open_end<E: Env>(
        &mut self,
        partition: &RecoveringLog<E>,
        entry: &WalEntry,
        end: i64,
    ) -> Result<bool, EntryReplayError> {
        let first = entry.head.offset;
        let had = entry.head.log_end_before().unwrap_or(i64::MIN);
        let mut log_end = self.load(partition, first.min(self.records.end), None)?;
        while (log_end + 1..=self.records.end).contains(&had)
            && (self.lacks_files || !partition.owns_folder()?)
            && let Some(gap) = partition.skip_missing(had, Some(had))?
        {
            self.gaps.push(gap);
            log_end = self.load(partition, first.min(self.records.end), None)?;
        }
        // A power cut has lost earlier records. Drop this append and end the log there, because a hole would go unnoticed.
        if log_end < had {
            partition.note_removed(first..end, RemovalReason::TornTail);
            partition.note_applied(entry.lsn);
            return Ok(true);
        }
        let taken =
            if end <= self.records.end { self.load(partition, end, None)? } else { log_end };
        if taken >= end {
            partition.note_applied(entry.lsn);
            return Ok(true);
        }
        // The remaining records are replayed from the write-ahead log, so nothing after them is taken from the segments.
        self.records.end = self.records.end.min(first.max(taken));
        if taken == log_end {
            return Ok(false);
        }
        let stored =
            batches(&entry.payload).flatten().take_while(|(one, _)| one.base_offset < taken);
        let payload = entry.payload.slice(stored.map(|(_, batch)| batch.len()).sum::<usize>()..);
        partition.replay(&WalEntry { payload, ..*entry })?;
        Ok(true)
    }

    /// Loads the batches below `upto` from the segments. Returns the new log end offset.
    fn load<E: Env>(
        &self,
        partition: &RecoveringLog<E>,
        upto: i64,
        synced: Option<SyncedRecords>,
    ) -> Result<i64, DiskError> {
        partition.load_from_segments(upto, self.records.referenced_end, synced)
    }

    /// Before an entry that is not an append, loads the records that the log had when that entry was written.
    fn before_control<E: Env>(
        &mut self,
        partition: &RecoveringLog<E>,
        entry: &WalEntry,
    ) -> Result<(), EntryReplayError> {
        let offset = moved_at(entry).unwrap_or(entry.head.offset);
        let removed = if self.records.is_open {
            let log_end = self.load(partition, offset.min(self.records.end), None)?;
            match entry.head.kind {
                // The truncation synced the records that it kept, so a power cut cannot explain their absence. Handle it as damage.
                EntryKind::Truncate
                    if offset == self.records.end && log_end < self.records.reached =>
                {
                    self.wanted = Some(offset + 1);
                    self.settle(partition)?;
                }
                EntryKind::LogStart if log_end < offset => self.owed_start = Some(offset),
                EntryKind::Restart => self.owed_start = None,
                _ => {}
            }
            // If the log ends below the truncation offset, the truncation has removed a batch that spanned that offset.
            (entry.head.kind == EntryKind::Truncate && log_end < offset).then_some(offset + 1)
        } else {
            let wanted = self.wanted;
            self.settle(partition)?;
            wanted
        };
        // A later truncation or restart has removed some of the records.
        removed.into_iter().for_each(|end| partition.pass_over(end));
        Ok(())
    }

    /// Loads the records of the replayed entries from the segments, except those that a later entry has removed.
    fn settle<E: Env>(&mut self, partition: &RecoveringLog<E>) -> Result<(), EntryReplayError> {
        let Some(wanted) = self.wanted.take() else { return Ok(()) };
        let epochs = std::mem::take(&mut self.epochs);
        let epochs = (!self.records.is_open).then_some(&epochs[..]);
        let synced = SyncedRecords { end: self.records.end, epochs };
        let upto = wanted.min(synced.end);
        // The log end offset at which damage was last cleared, so that the loop does not try the same place twice.
        let mut cleared_at = None;
        loop {
            let log_end = self.load(partition, upto, Some(synced))?;
            if log_end >= upto {
                return Ok(());
            }
            // If the records up to `wanted` must exist, invalid bytes at the end count as damage. A later truncation can explain
            // missing records, but not the absence of batches that it kept.
            let is_complete = wanted <= synced.end || log_end < self.records.reached;
            if cleared_at != Some(log_end) && partition.clear_damage(synced, is_complete)? {
                cleared_at = Some(log_end);
                continue;
            }
            if !is_complete && cleared_at != Some(log_end) {
                return Ok(());
            }
            if let Some(gap) = partition.skip_missing(upto, Some(upto))? {
                self.gaps.push(gap);
                continue;
            }
            let what = format!(
                "the segments of {} end at offset {log_end}, but records up to {wanted} were on stable storage",
                partition.id()
            );
            return Err(EntryReplayError::Damaged { segment: partition.last_segment_path(), what });
        }
    }
}
