//! Tests that every combination of checkpoint, epoch file and WAL groups gets the right [`RecoveryCase`]. The expected case is
//! derived from the steps of a run, independently of the table in `plan`.

use ottla_protocol::Uuid;

use super::{RecoveryCase, RecoveryPlan, plan};
use crate::survey::Survey;
use crate::wal_damage::{WalDamage, durable_holes};
use ottla_format::checkpoint::{Checkpoint, CheckpointHeader};
use ottla_format::wal::epoch::EpochFile;
use ottla_format::wal::found::{FoundGroup, WalFile};
use ottla_format::wal::group::GroupHeader;

const EPOCH: u64 = 7;
const START: u64 = 100;

fn checkpoint(clean: bool) -> Checkpoint {
    let header = CheckpointHeader {
        directory: Uuid([1; 16]),
        epoch: EPOCH,
        wal_start_lsn: START,
        next_number: 1,
        clean,
    };
    Checkpoint { header, partitions: Vec::new() }
}

fn group(start_lsn: u64, durable_lsn: u64) -> FoundGroup {
    let header = GroupHeader {
        start_lsn,
        durable_lsn,
        payload_bytes: 10,
        padded_bytes: 64,
        elsewhere_bytes: 0,
    };
    FoundGroup { file: 0, position: 64, header, flipped: None }
}

/// Lists of WAL groups, each with the number that is replayed, and whether a later group proves that a missing one was durable.
fn shapes() -> Vec<(Vec<FoundGroup>, usize, bool)> {
    vec![
        (vec![], 0, false),
        (vec![group(100, 100), group(110, 110)], 2, false),
        // The first group begins before the checkpoint's position.
        (vec![group(95, 95), group(105, 105)], 2, false),
        (vec![group(100, 50), group(120, 50)], 1, false),
        (vec![group(100, 100), group(120, 110), group(130, 130)], 1, true),
        (vec![group(120, 100)], 0, false),
        (vec![group(120, 120)], 0, true),
    ]
}

#[test]
fn all_combinations_of_facts_get_the_right_case() {
    let mut cases = Vec::new();
    for checkpoint in [None, Some(checkpoint(true)), Some(checkpoint(false))] {
        for epoch in [None, Some(EPOCH - 1), Some(EPOCH), Some(EPOCH + 1), Some(EPOCH + 2)] {
            for (groups, taken, witnessed) in shapes() {
                let survey = Survey {
                    checkpoint: checkpoint.clone(),
                    epoch: epoch.map(|epoch| EpochFile { epoch, start_lsn: START }),
                    files: vec![WalFile { start_lsn: START, path: "w".into() }],
                    groups: groups.clone(),
                    wal_damage: WalDamage {
                        resumes_at: durable_holes(&groups, START),
                        ..WalDamage::default()
                    },
                    ..Survey::default()
                };
                let found = plan(&survey);
                expect(&survey, &found, taken, witnessed);
                cases.push(case(&found));
            }
        }
    }
    for wanted in [
        RecoveryCase::Clean,
        RecoveryCase::Replay,
        RecoveryCase::ReplayToHole,
        RecoveryCase::CheckpointLost,
        RecoveryCase::EpochContradicts,
        RecoveryCase::GroupLost,
    ] {
        assert!(cases.contains(&wanted), "{wanted:?}");
    }
    assert_eq!(case(&plan(&Survey::default())), RecoveryCase::New);
}

fn case(plan: &RecoveryPlan) -> RecoveryCase {
    match plan {
        RecoveryPlan::Go { case, .. } | RecoveryPlan::Refuse { case, .. } => *case,
    }
}

fn expect(survey: &Survey, found: &RecoveryPlan, taken: usize, witnessed: bool) {
    let Some(checkpoint) = &survey.checkpoint else {
        assert_eq!(case(found), RecoveryCase::CheckpointLost);
        return;
    };
    // A run that starts from a clean checkpoint has the next epoch. An unclean checkpoint is written within its own epoch.
    let epoch = survey.epoch.map(|file| file.epoch);
    let last_epoch = if checkpoint.header.clean { Some(EPOCH + 1) } else { Some(EPOCH) };
    let nothing_followed = checkpoint.header.clean && epoch.is_none_or(|epoch| epoch <= EPOCH);
    if nothing_followed {
        assert_eq!(*found, super::go(RecoveryCase::Clean, 0, START, 0));
    } else if epoch != last_epoch {
        assert_eq!(case(found), RecoveryCase::EpochContradicts);
    } else if witnessed {
        let end = survey.groups.last().unwrap().header.end_lsn();
        assert_eq!(*found, super::go(RecoveryCase::GroupLost, survey.groups.len(), end, 0));
    } else {
        let lost = survey.groups.len() - taken;
        let case = if lost == 0 { RecoveryCase::Replay } else { RecoveryCase::ReplayToHole };
        let end = survey.groups[..taken].last().map_or(START, |last| last.header.end_lsn());
        assert_eq!(*found, super::go(case, taken, end, lost));
    }
}
