//! Goal: the files of expired segments stay for as long as a replay may read them. Method: a truncation, whose replay
//! reads the first segment, and then a deletion of that segment's records.

use ottla_env::sim::LossPlan;
use ottla_log::FlushMode;

use super::{IN_LOG, Scenario, producer_batch, sweep};
use crate::world::{batch, id};

/// A scenario in which a truncation and a deletion both come after the last checkpoint.
fn truncated_and_expired() -> Scenario {
    let mut at = Scenario::new(1, FlushMode::Wal, IN_LOG);
    let id = id("alpha", 1, 0);
    at.create(&id);
    // After the truncation, only the first of two segments has batches of the producer.
    (0..3).for_each(|sequence| at.append(&id, 0, producer_batch(9, sequence, false)));
    (0..3).for_each(|number| at.append(&id, 0, batch(&[&[number; 1500]], 100)));
    (3..12).for_each(|sequence| at.append(&id, 0, producer_batch(9, sequence, false)));
    at.stop(true);
    at.script.options.checkpoint_bytes = 64 << 10;
    at.open();
    let log = at.partition(&id);
    at.step("truncate", |_| log.truncate_to(6).unwrap());
    at.step("delete records", |_| log.delete_records_before(5).unwrap().lsn);
    at
}

#[test]
fn a_flush_keeps_the_expired_segments_that_a_replay_reads() {
    let mut at = truncated_and_expired();
    (0..2).for_each(|number| at.append(&id("alpha", 1, 0), 0, batch(&[&[number; 1500]], 100)));
    at.pass(3000);
    at.stop(false);
    sweep(&at.script, |_| LossPlan::kill(), 1);
}

#[test]
fn a_recovery_keeps_the_expired_segments_that_its_repetition_reads() {
    let mut at = truncated_and_expired();
    at.stop(false);
    at.open();
    at.stop(false);
    sweep(&at.script, |_| LossPlan::kill(), 1);
}
