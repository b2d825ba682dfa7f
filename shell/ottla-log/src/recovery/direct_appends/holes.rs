//! Replays across the holes of a damaged write-ahead log.
//!
//! A log's first entry after a hole tells how far that log had grown. The records up to there are loaded from the segments, and
//! those that the segments lack become a gap (a recorded range of missing offsets). The metadata log gets no gap, because each of
//! its records builds on all earlier ones. It ends before the lost records instead.

use ottla_env::Env;
use ottla_protocol::Uuid;

use super::{DirectAppendReplay, EntryReplayError};
use crate::partition::RecoveringLog;
use crate::write::wal::{EntryKind, WalEntry};

impl DirectAppendReplay {
    pub(in crate::recovery) fn pass_hole(&mut self) {
        self.holes_passed += 1;
    }

    /// If a hole in the write-ahead log precedes `entry`, advances the log to the end offset that it had before that entry. Returns
    /// whether the entry can be replayed.
    pub(in crate::recovery) fn bridge_hole<E: Env>(
        &mut self,
        partition: &RecoveringLog<E>,
        entry: &WalEntry,
    ) -> Result<bool, EntryReplayError> {
        let Some(progress) = self.partitions.get_mut(&partition.number()) else { return Ok(true) };
        if self.holes_passed == 0 || progress.records.is_deleted || partition.is_covered(entry.lsn)
        {
            return Ok(true);
        }
        let head = &entry.head;
        if matches!(head.kind, EntryKind::Truncate | EntryKind::Restart) {
            let kept_end = if head.kind == EntryKind::Truncate { head.offset } else { i64::MIN };
            progress.gaps.iter_mut().for_each(|gap| gap.end = gap.end.min(kept_end));
            progress.gaps.retain(|gap| !gap.is_empty());
        }
        if progress.holes_bridged == self.holes_passed {
            return Ok(true);
        }
        let reached = match head.kind {
            EntryKind::Append => head.log_end_before().unwrap_or(head.offset),
            EntryKind::Stored
            | EntryKind::Truncate
            | EntryKind::LogStart
            | EntryKind::Epoch
            | EntryKind::Commit => head.offset,
            _ => i64::MIN,
        };
        progress.settle(partition)?;
        let log_end = progress.load(partition, reached.min(progress.records.end), None)?;
        // Record a gap only if no later entry says that the segments have these records. Otherwise replaying that entry finds their
        // absence.
        if log_end < reached && progress.records.end < reached {
            if partition.id().topic_id == Uuid::ONE {
                return Ok(false);
            }
            progress.gaps.push(log_end..reached);
            partition.pass_over(reached);
        }
        // These four kinds of entries give at most a lower limit for the log end offset. After them, the log's next entry must be
        // used to find the exact end.
        if !matches!(
            head.kind,
            EntryKind::LogStart | EntryKind::Commit | EntryKind::Tier | EntryKind::Move
        ) {
            progress.holes_bridged = self.holes_passed;
        }
        Ok(true)
    }

    /// The numbers of the logs whose last records may have been in lost writes.
    pub(in crate::recovery) fn unknown_ends(&self, lacks_end: bool) -> Vec<u64> {
        let all = self.partitions.iter();
        let unknown = all.filter(|(_, one)| lacks_end || one.holes_bridged < self.holes_passed);
        unknown.map(|(number, _)| *number).collect()
    }
}
