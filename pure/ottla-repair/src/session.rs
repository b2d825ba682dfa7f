//! Decides how much of the write-ahead log a start replays.
//!
//! These are the steps of a session with epoch N. It finds a clean checkpoint of an earlier epoch, or none. It replaces
//! `wal/epoch` by N. It writes groups of epoch N, and replaces the checkpoint by one of epoch N from time to time. An
//! orderly stop ends with a clean checkpoint. Each row of the table is a step at which the node may have stopped, or a
//! state that no session leaves behind.

use ottla_plant::{Plant, planted};

use crate::survey::Survey;

/// The state in which a directory was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryCase {
    /// The directory is new.
    New,
    /// The last session stopped in order, or before it wrote its epoch.
    Clean,
    /// All groups of the last session are there, without a gap.
    Replay,
    /// There is a gap between the groups, and no group after it was acknowledged. This happens after a power cut in
    /// `flush=none`.
    ReplayToHole,
    /// There was a session, but the checkpoint is missing.
    CheckpointLost,
    /// The epoch file is missing, or does not match the checkpoint.
    EpochContradicts,
    /// Groups that were durable are missing or damaged. All others are replayed; see [`crate::wal_damage`].
    GroupLost,
}

/// Decision of recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecoveryPlan {
    /// Replay the first `groups` groups. The write-ahead log continues at `end_lsn`. The groups after a gap are lost,
    /// and had no acknowledged records.
    Go { case: RecoveryCase, groups: usize, end_lsn: u64, lost_groups: usize },
    /// Do not open the directory.
    Refuse { case: RecoveryCase, why: String },
}

/// End of the old session and start of the new one.
#[derive(Debug, Clone, Copy)]
pub struct SessionStart {
    /// Epoch of the old session.
    pub old_epoch: u64,
    pub end_lsn: u64,
    pub start_lsn: u64,
}

impl SessionStart {
    /// The session after one whose entries end at `end_lsn`.
    pub(crate) fn after(survey: &Survey, end_lsn: u64) -> SessionStart {
        let known_epoch = survey.checkpoint.as_ref().map_or(0, |found| found.header.epoch);
        let old_epoch = survey.epoch.map_or(known_epoch, |file| file.epoch.max(known_epoch));
        // Files are named by position. A position above all existing names keeps new names unique.
        let above = survey.files.last().map_or(0, |file| file.start_lsn + 1);
        // A flush may have copied entries to segments whose group was never durable. New entries must get positions
        // above those that a partition in the checkpoint has already applied.
        let covered = survey.records().map(|record| record.applied_lsn).max().unwrap_or(0);
        SessionStart { old_epoch, end_lsn, start_lsn: end_lsn.max(above).max(covered) }
    }
}

/// The row of the table that a directory falls under.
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

/// Follows the groups from `start_lsn` to the first hole that a power cut has left.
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
