//! Decides how much of the write-ahead log (WAL) is replayed at startup.
//!
//! A *WAL group* is one write to the WAL, and a *WAL epoch* is one run of the node. The run with epoch N takes these steps:
//!
//! 1. It finds a clean checkpoint of an earlier epoch, or none.
//! 2. It writes N to the file `wal/epoch`.
//! 3. It writes WAL groups of epoch N, and from time to time a checkpoint of epoch N.
//! 4. At a clean shutdown, it writes a clean checkpoint.
//!
//! Each row of the table in [`plan`] is either a step at which the node may have stopped, or a state that no run can leave.

use ottla_plant::{Plant, planted};

use crate::survey::Survey;

/// The state in which a directory was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryCase {
    /// The directory is new.
    New,
    /// The node shut down cleanly, or stopped before it wrote its new WAL epoch.
    Clean,
    /// All WAL groups of the last epoch are there, without a hole.
    Replay,
    /// There is a hole between the WAL groups, and none after it was durable. This happens after a power cut with `flush=none`.
    ReplayToHole,
    /// The directory has a write-ahead log, but the checkpoint is missing.
    CheckpointLost,
    /// The epoch file is missing, or does not match the checkpoint.
    EpochContradicts,
    /// WAL groups that were durable are missing or damaged. All others are replayed; see [`crate::wal_damage`].
    GroupLost,
}

/// Decision of recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryPlan {
    /// Replay the first `groups` WAL groups. The write-ahead log continues at `end_lsn`. The `lost_groups` come after a hole and
    /// were not durable, so they are dropped.
    Go { case: RecoveryCase, groups: usize, end_lsn: u64, lost_groups: usize },
    /// Do not open the directory.
    Refuse { case: RecoveryCase, why: String },
}

/// The end of the old WAL epoch and the start of the new one.
#[derive(Debug, Clone, Copy)]
pub struct WalEpochStart {
    /// The WAL epoch of the last run.
    pub old_epoch: u64,
    pub end_lsn: u64,
    pub start_lsn: u64,
}

impl WalEpochStart {
    /// The start of the next WAL epoch, if the entries of the last one end at `end_lsn`.
    pub(crate) fn after(survey: &Survey, end_lsn: u64) -> WalEpochStart {
        let known_epoch = survey.checkpoint.as_ref().map_or(0, |found| found.header.epoch);
        let old_epoch = survey.epoch.map_or(known_epoch, |file| file.epoch.max(known_epoch));
        // Files are named by position. A position above all existing names keeps new names unique.
        let above = survey.files.last().map_or(0, |file| file.start_lsn + 1);
        // A flush may have copied entries to segments whose group was never durable. New entries must get positions
        // above those that a partition in the checkpoint has already applied.
        let covered = survey.records().map(|record| record.applied_lsn).max().unwrap_or(0);
        WalEpochStart { old_epoch, end_lsn, start_lsn: end_lsn.max(above).max(covered) }
    }
}

/// The state in which the directory was found, as [`plan`] classifies it.
pub fn case_of(survey: &Survey) -> RecoveryCase {
    let (RecoveryPlan::Go { case, .. } | RecoveryPlan::Refuse { case, .. }) = plan(survey);
    case
}

/// Decides what to do with a directory.
pub fn plan(survey: &Survey) -> RecoveryPlan {
    //  checkpoint | epoch of `wal/epoch`                | groups  -> case
    //  none       | no epoch file, no write-ahead files |         -> New
    //  none       | anything else                       |         -> CheckpointLost
    //  clean      | none, or at most the checkpoint's   | ignored -> Clean
    //  clean      | the checkpoint's + 1                | read    -> `chain` decides
    //  clean      | higher                              |         -> EpochContradicts
    //  unclean    | the checkpoint's                    | read    -> `chain` decides
    //  unclean    | none, or another one                |         -> EpochContradicts
    let Some(checkpoint) = &survey.checkpoint else {
        if survey.epoch.is_none() && survey.files.is_empty() {
            return go(RecoveryCase::New, 0, 0, 0);
        }
        let why = "it has a write-ahead log but no checkpoint".to_owned();
        return RecoveryPlan::Refuse { case: RecoveryCase::CheckpointLost, why };
    };
    let header = &checkpoint.header;
    let ahead = survey.epoch.map(|file| (file, file.epoch.checked_sub(header.epoch)));
    match (header.clean, ahead) {
        (true, None | Some((_, None | Some(0)))) => {
            go(RecoveryCase::Clean, 0, header.wal_start_lsn, 0)
        }
        (true, Some((file, Some(1)))) => chain(survey, file.start_lsn.max(header.wal_start_lsn)),
        (false, Some((_, Some(0)))) => chain(survey, header.wal_start_lsn),
        (clean, ahead) => {
            let file = ahead.map_or("its epoch file is missing".to_owned(), |(file, _)| {
                format!("its epoch file has epoch {}", file.epoch)
            });
            let kind = if clean { "a clean" } else { "an unclean" };
            let why = format!("{file}, but it has {kind} checkpoint of epoch {}", header.epoch);
            RecoveryPlan::Refuse { case: RecoveryCase::EpochContradicts, why }
        }
    }
}

/// Follows the WAL groups from `start_lsn` to the first hole that a power cut has left.
fn chain(survey: &Survey, start_lsn: u64) -> RecoveryPlan {
    let mut end_lsn = start_lsn;
    let mut taken = 0;
    for found in &survey.groups {
        let start_lsn = found.header.start_lsn;
        if start_lsn > end_lsn && !survey.wal_damage.resumes_at.contains(&start_lsn) {
            break;
        }
        end_lsn = end_lsn.max(found.header.end_lsn());
        taken += 1;
    }
    let lost_groups = survey.groups.len() - taken;
    if planted(Plant::RecoveryDropsLastGroup) {
        taken = taken.saturating_sub(1);
    }
    let case = match lost_groups {
        _ if survey.wal_damage.exists() => RecoveryCase::GroupLost,
        0 => RecoveryCase::Replay,
        _ => RecoveryCase::ReplayToHole,
    };
    go(case, taken, end_lsn, lost_groups)
}

fn go(case: RecoveryCase, groups: usize, end_lsn: u64, lost_groups: usize) -> RecoveryPlan {
    RecoveryPlan::Go { case, groups, end_lsn, lost_groups }
}

#[cfg(test)]
mod tests;
