//! Goal: a crash at any moment of a cleaning leaves the last committed value of each key, and the log can be cleaned
//! again.

use std::sync::Arc;

use ottla_env::sim::LossPlan;
use ottla_log::{AppendOptions, CleaningLimits, FlushMode};
use ottla_protocol::records::{BatchBuilder, BatchOptions, control};

use super::{DiskWay, IN_LOG, IN_SEGMENTS, Scenario, Script, check, open, producer, sweep};
use crate::cleaner::{Log, clean, compacted, consume, table};
use crate::world::id;

const LIMITS: CleaningLimits = CleaningLimits { map_bytes: 24 * 40, map_load: 0.9 };

impl Scenario {
    fn write(&mut self, log: &Log, key: u8, value: Option<&[u8]>, transactional: bool) {
        let producer = BatchOptions { base_sequence: 0, ..producer(7) };
        let options = if transactional { producer } else { BatchOptions::default() };
        let mut builder = BatchBuilder::new(BatchOptions { transactional, ..options });
        builder.push(5, Some(&[key]), value, &[]);
        self.append(log.id(), 0, builder.build());
    }

    /// Cleans the log, and waits until the result is in use.
    fn clean(&mut self, log: &Log) {
        for _ in 0..2 {
            self.step("clean", |dir| {
                clean(log, &LIMITS);
                dir.staged()
            });
            self.pass(2500);
        }
    }
}

/// Appends to a compacted log, cleans it and truncates it. The topic name `latest` tells `fingerprint` to compare only the last
/// values.
pub(super) fn script(seed: u64, flush: FlushMode, way: DiskWay) -> Script {
    let mut at = Scenario::new(seed, flush, way);
    let id = id("latest", 1, 0);
    at.create(&id);
    let log = at.partition(&id);
    log.set_config(compacted());
    for number in 0..30u8 {
        let value = (number % 4 > 0).then_some([number; 150]);
        at.write(&log, number % 5, value.as_ref().map(|value| &value[..]), false);
    }
    at.write(&log, 1, Some(b"aborted"), true);
    let marker = control::end_transaction(producer(7), 0, false, 4).unwrap();
    let coordinator = AppendOptions::coordinator(0, 1_000_000);
    at.step("abort", |_| log.append(marker.clone(), &coordinator).unwrap().lsn);
    at.pass(1500);
    at.clean(&log);
    for number in 0..12u8 {
        at.write(&log, number % 3, Some(&[number; 300]), false);
    }
    at.pass(1500);
    // Truncate while the cleaner's result is not swapped in yet. That result no longer matches the log.
    at.step("clean", |dir| {
        clean(&log, &LIMITS);
        dir.staged()
    });
    at.step("truncate", |_| log.truncate_to(25).unwrap());
    at.write(&log, 9, Some(&[9; 900]), false);
    at.write(&log, 9, Some(&[8; 900]), false);
    at.pass(2500);
    at.clean(&log);
    at.step("delete records", |_| log.delete_records_before(26).unwrap().lsn);
    at.write(&log, 9, Some(&[7; 900]), false);
    at.write(&log, 9, Some(&[6; 900]), false);
    at.pass(1500);
    at.clean(&log);
    drop(log);
    at.stop(true);
    at.open();
    let log = at.partition(&id);
    log.set_config(compacted());
    at.write(&log, 9, Some(&[5; 900]), false);
    at.write(&log, 9, Some(&[4; 900]), false);
    at.pass(1500);
    at.clean(&log);
    at.step("delete topic", |dir| {
        dir.delete_partition(id.topic_id, 0, ottla_log::RemovalReason::TopicDeleted)
            .unwrap()
            .unwrap()
    });
    drop(log);
    at.create(&super::id("latest", 2, 0));
    at.pass(1500);
    at.stop(false);
    at.script
}

/// Opens the disk after a crash, cleans all logs, and checks that the last value of each key is unchanged.
fn clean_after(script: &Script, prefix: usize, plan: &LossPlan) {
    let disk = script.recording.state_at(prefix, plan);
    let (sim, dir) = open(disk, &script.options).unwrap();
    for log in dir.partitions() {
        let expected = table(&consume(&log).0);
        log.set_config(compacted());
        for _ in 0..4 {
            clean(&log, &LIMITS);
            sim.advance(std::time::Duration::from_millis(2500));
        }
        let found = table(&consume(&log).0);
        assert_eq!(found, expected, "effect {prefix}, {plan:?}");
    }
    drop(Arc::new(dir));
}

fn cut_everywhere(script: &Script, plans: impl Fn(u64) -> LossPlan + Sync, seeds: u64) {
    sweep(script, &plans, seeds);
    for prefix in (0..script.recording.len()).step_by(7) {
        clean_after(script, prefix, &plans(prefix as u64));
    }
    // Check that the scenario really swapped in cleaned segments. Otherwise the crashes above would prove nothing.
    let last = script.recording.len();
    assert!(check(script, last, &plans(1), 1).is_ok());
    let swaps = (0..last).filter(|at| script.recording.effect(*at).contains(".swap"));
    assert!(swaps.count() > 20);
}

#[test]
fn a_power_cut_while_cleaning_loses_nothing() {
    for (seed, way) in [(21, IN_LOG), (22, IN_SEGMENTS)] {
        let script = script(seed, FlushMode::Wal, way);
        sweep(&script, |_| LossPlan::lose_all(), 1);
        cut_everywhere(
            &script,
            |seed| LossPlan::seeded(seed).in_flight(),
            super::seeds().div_ceil(5),
        );
    }
}

#[test]
fn a_killed_process_loses_nothing_while_cleaning() {
    for (seed, way) in [(23, IN_LOG), (24, IN_SEGMENTS)] {
        cut_everywhere(&script(seed, FlushMode::None, way), |_| LossPlan::kill(), 1);
    }
}
