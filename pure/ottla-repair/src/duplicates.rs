//! The last round of startup recovery: resolves a partition that has logs in several data directories of a node.
//!
//! Hard rule: **startup leaves one replica of each partition, and deletes another log only if that replica has all its records.**
//! With two replicas, either could become leader or follower, and the same offsets could refer to other records after a restart.
//! `ottla-log` asserts the rule.
//!
//! A *gap* is a range of a log's offsets whose segment files are missing. To *set aside* records is to move them to a `-stray`
//! folder instead of deleting them.

use std::ops::Range;

use ottla_format::checkpoint::CopyState;

use crate::aside::AsideReason;
use crate::loss::{Loss, merged, without};
use crate::table::{TableRow, decide, row};

/// One of the logs of a partition.
#[derive(Debug, Clone, Default)]
pub struct DuplicateLog {
    /// The index of its directory.
    pub dir: usize,
    pub local_log_start: i64,
    pub log_end: i64,
    pub bytes: u64,
    pub copying: CopyState,
    /// Each leader epoch with its first offset, oldest first.
    pub epochs: Vec<(i32, i64)>,
    /// The leader epoch of the last record. It is known even if retention has deleted that record.
    pub epoch_of_last_record: Option<i32>,
    /// The range from the first to the last offset that the log must refetch.
    pub missing: Option<Range<i64>>,
    /// The first offset of the log's first gap, whether or not the operator has accepted that loss.
    pub first_gap: Option<i64>,
    /// The log has missing records whose loss is not accepted, or damaged records.
    pub awaits_records: bool,
    /// The log's gaps that the manifest already listed before this startup.
    pub earlier: Vec<Loss>,
}

/// A step that removes the log in the directory `dir` from service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DuplicateRepair {
    /// Deletes a log that its future replica has replaced. A crash interrupted the move before the deletion.
    DeleteMoved {
        dir: usize,
    },
    SetCopyAside {
        dir: usize,
        why: AsideReason,
    },
    /// Moves a duplicate to a `-stray` folder. It comes from a backup, or from a lost disk that is back. It is not deleted, because
    /// the log in `kept` may lack some of its records.
    SetDuplicateAside {
        dir: usize,
        kept: usize,
    },
}

/// Finishes the moves of one partition between directories. A future replica without an original is set aside instead of deleted,
/// because the original may have been on a lost disk.
pub fn plan_moves(logs: &[DuplicateLog], has_offline_dirs: bool) -> Vec<DuplicateRepair> {
    let mut replicas: Vec<&DuplicateLog> = logs.iter().filter(|log| !log.copying.is_copy).collect();
    let mut repairs = Vec::new();
    for log in replicas.clone() {
        if replicas.iter().any(|other| other.has_replaced(log)) {
            replicas.retain(|one| !std::ptr::eq(*one, log));
            repairs.push(DuplicateRepair::DeleteMoved { dir: log.dir });
        }
    }
    for copy in logs.iter().filter(|log| log.copying.is_copy) {
        let why = match replicas.first() {
            None if !has_offline_dirs => AsideReason::UnknownFolder,
            // Abort the move, because the future replica may have been copied before a gap appeared in the original or was filled.
            Some(original)
                if original.awaits_records
                    || copy.first_gap.is_some()
                    || !original.earlier.is_empty() =>
            {
                AsideReason::Duplicate
            }
            _ => continue,
        };
        repairs.push(DuplicateRepair::SetCopyAside { dir: copy.dir, why });
    }
    repairs
}

/// Keeps the most advanced replica of one partition, and sets the others aside.
pub fn plan_duplicates(logs: &[DuplicateLog]) -> Vec<DuplicateRepair> {
    let mut replicas: Vec<&DuplicateLog> = logs.iter().filter(|log| !log.copying.is_copy).collect();
    let mut repairs = Vec::new();
    for log in replicas.clone() {
        let is_better = |other: &&&DuplicateLog| {
            !std::ptr::eq(**other, log) && other.progress() >= log.progress()
        };
        if let Some(kept) = replicas.iter().find(is_better).map(|kept| kept.dir) {
            replicas.retain(|one| !std::ptr::eq(*one, log));
            repairs.push(DuplicateRepair::SetDuplicateAside { dir: log.dir, kept });
        }
    }
    repairs
}

impl DuplicateLog {
    /// Whether this log replaced `old` in a move, so that `old` may be deleted.
    ///
    /// A future replica replaces its original only once it has all of its records. If the two have different leader epochs at the
    /// end of `old`, one of them comes from a disk that was declared lost. If this log starts earlier, it has records that were
    /// deleted since.
    fn has_replaced(&self, old: &DuplicateLog) -> bool {
        let epoch = if old.local_log_start < old.log_end { old.epoch_of_last_record } else { None };
        let own = self.epochs.iter().rfind(|(_, start)| *start < old.log_end);
        let own =
            if old.log_end > self.local_log_start { own.map(|(epoch, _)| *epoch) } else { None };
        self.copying.follows(old.copying)
            && self.log_end >= old.log_end
            && self.local_log_start >= old.local_log_start
            && (epoch.is_none() || own == epoch)
            && self.missing.is_none()
    }

    /// The order in which duplicates are preferred. The end offset counts more than completeness, because a log that ends earlier
    /// would assign offsets twice. With equal ends, the later start wins, because the other log has records that were deleted
    /// since.
    fn progress(&self) -> (Option<i32>, i64, i64, bool) {
        let deleted_to =
            self.first_gap.map_or(self.local_log_start, |gap| gap.min(self.local_log_start));
        (
            self.epochs.last().map(|(epoch, _)| *epoch),
            self.log_end,
            deleted_to,
            self.missing.is_none(),
        )
    }
}

/// A partition folder that an operator has moved by hand. One directory has imported it as the `new` log, and another still has the
/// `old` log in its checkpoint.
#[derive(Debug, Clone, Copy)]
pub struct ManualMove<'a> {
    pub old: &'a DuplicateLog,
    pub new: &'a DuplicateLog,
    /// Whether this startup has imported the folder. False if an earlier startup did.
    pub is_first: bool,
    /// The old log was also imported during this startup.
    pub is_old_imported: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManualMoveVerdict {
    /// The two logs are treated like any other duplicates.
    Leave,
    /// The new log takes over the offsets and the later records of the old log, which is removed.
    Continue,
    /// The old log was created empty, while the partition's records were in another directory. It is deleted.
    ReplaceBlank,
    /// The new log is set aside.
    Duplicate,
}

#[derive(Debug, Clone, Copy)]
struct ManualMoveCase {
    is_first: bool,
    has_served: bool,
    has_moved_on: bool,
    is_old_blank: bool,
    lacks_front: bool,
    is_partial: bool,
    is_outdated: bool,
}

const MANUAL_MOVES: &[TableRow<ManualMoveCase, ManualMoveVerdict>] = {
    use ManualMoveVerdict::{Continue, Duplicate, Leave, ReplaceBlank};
    &[
        row("it has been the replica since it came", |it| !it.is_first && it.has_served, Leave),
        row("its folder has been moved again", |it| !it.is_first && it.has_moved_on, Leave),
        row("the old log never had a record", |it| it.is_old_blank, ReplaceBlank),
        row("the old log does not miss its records", |it| !it.lacks_front, Duplicate),
        row(
            "the move is half done, and the old folder has records that it lacks",
            |it| it.is_partial,
            Duplicate,
        ),
        row("it has seen the old log's last leader replaced", |it| it.is_outdated, Duplicate),
        row("it has the records that the old log misses", |_| true, Continue),
    ]
};

impl ManualMove<'_> {
    pub fn decide(&self) -> (ManualMoveVerdict, &'static str) {
        let ManualMove { old, new, is_first, is_old_imported } = *self;
        let is_later = new.epoch_of_last_record > old.epoch_of_last_record;
        let is_gone =
            new.missing.as_ref().is_some_and(|gap| gap.end >= new.log_end) && new.bytes == 0;
        let whole_from = new.missing.as_ref().map_or(new.local_log_start, |gap| gap.end);
        let case = ManualMoveCase {
            is_first,
            has_served: is_later && old.log_end > 0,
            has_moved_on: is_gone || is_old_imported,
            is_old_blank: old.log_end == 0 && old.first_gap.is_none(),
            lacks_front: self.lost().is_some(),
            is_partial: old.local_log_start < whole_from.min(old.log_end),
            is_outdated: is_later && new.log_end < old.log_end,
        };
        let row = decide(MANUAL_MOVES, &case);
        (row.verdict, row.label)
    }

    /// The offsets that are missing at the start of the old log, if the moved folder may have them.
    pub fn lost(&self) -> Option<Range<i64>> {
        let ManualMove { old, new, is_first, .. } = *self;
        // Only the first startup that finds the old log's files missing still knows their leader epochs. A later startup can only
        // compare the epochs of the two logs' last records.
        let was_missed = old.earlier.iter().any(|gap| gap.offsets.end == old.local_log_start);
        let is_comparable =
            is_first || !was_missed || old.epoch_of_last_record == new.epoch_of_last_record;
        let lost = old.missing.clone();
        lost.filter(|lost| {
            is_comparable && lost.end <= old.local_log_start && lost.start < new.log_end
        })
    }

    /// The gaps of the new log if it keeps the folder's records up to `kept_end`, and the recorded losses that it inherits.
    pub fn gaps(&self, lost: Range<i64>, kept_end: i64) -> (Vec<Range<i64>>, Vec<Loss>) {
        // An interrupted startup may have recorded the whole moved folder as a loss. Leave that one out.
        let earlier: Vec<Loss> =
            self.old.earlier.iter().filter(|loss| loss.offsets != lost).cloned().collect();
        let mut gaps =
            without(&[lost], std::slice::from_ref(&(self.new.local_log_start..kept_end)));
        let open = earlier.iter().filter(|loss| loss.is_awaited()).map(|loss| loss.offsets.clone());
        gaps.extend(open.filter(|gap| gap.start > self.new.local_log_start));
        (merged(gaps), earlier)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::walk;

    #[test]
    fn the_old_log_of_a_move_by_hand_ends_only_if_no_record_ends_with_it() {
        let case = |facts: [bool; 7]| ManualMoveCase {
            is_first: facts[0],
            has_served: facts[1],
            has_moved_on: facts[2],
            is_old_blank: facts[3],
            lacks_front: facts[4],
            is_partial: facts[5],
            is_outdated: facts[6],
        };
        walk(MANUAL_MOVES, case, |it, verdict| {
            let is_settled = !it.is_first && (it.has_served || it.has_moved_on);
            let fits = it.is_old_blank || it.lacks_front && !it.is_partial && !it.is_outdated;
            let ends_old =
                matches!(verdict, ManualMoveVerdict::Continue | ManualMoveVerdict::ReplaceBlank);
            assert_eq!(*verdict == ManualMoveVerdict::Leave, is_settled, "{it:?}");
            assert_eq!(ends_old, fits && !is_settled, "{it:?}");
        });
    }

    /// Method: tries all combinations of three logs, where each log has one of two end offsets and one of three move counts.
    #[test]
    fn one_replica_stays_and_none_ends_later() {
        for shapes in 0..6_u8.pow(3) {
            let log = |dir: u8| {
                let shape = shapes / 6_u8.pow(dir.into()) % 6;
                let copying = CopyState { is_copy: false, moves: shape / 2 };
                DuplicateLog {
                    dir: dir.into(),
                    log_end: (shape % 2).into(),
                    copying,
                    ..DuplicateLog::default()
                }
            };
            let mut logs: Vec<DuplicateLog> = (0..3).map(log).collect();
            let end = logs.iter().map(|log| log.log_end).max().unwrap();
            for plan in [|logs: &[DuplicateLog]| plan_moves(logs, false), plan_duplicates] {
                for repair in plan(&logs) {
                    let (DuplicateRepair::DeleteMoved { dir }
                    | DuplicateRepair::SetCopyAside { dir, .. }
                    | DuplicateRepair::SetDuplicateAside { dir, .. }) = repair;
                    logs.retain(|log| log.dir != dir);
                }
            }
            assert_eq!(logs.iter().map(|log| log.log_end).collect::<Vec<_>>(), [end], "{shapes}");
        }
    }
}
