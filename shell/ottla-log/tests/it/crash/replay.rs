//! Goal: a replay that is long enough to flush segments along the way also finds the right state. The files may be ahead of the
//! replay: before the crash, the flusher truncated and removed them for entries that the replay has not reached yet.

use ottla_env::sim::{LossPlan, Random};
use ottla_log::{FlushMode, RemovalReason};

use super::{DiskWay, IN_LOG, IN_SEGMENTS, MIXED, Scenario, Script, open, seeds, sweep, values};
use crate::world::{batch, id};

/// Random appends and removals after one checkpoint. Each log has several segments in that checkpoint.
fn script(seed: u64, flush: FlushMode, way: DiskWay) -> Script {
    let mut at = Scenario::new(seed, flush, way);
    let mut ids = [id("alpha", 1, 0), id("beta", 1, 0)];
    for id in &ids {
        at.create(id);
        (0..4).for_each(|number| at.append(id, 0, batch(&[&[number; 1500]], 100)));
    }
    at.stop(true);
    at.script.options.checkpoint_bytes = 64 << 10;
    at.open();
    let mut random = Random::new(seed);
    for number in 10..50u8 {
        let one = &mut ids[random.index(2)];
        let log = at.partition(one);
        let offsets = log.offsets();
        let count = (offsets.log_end - offsets.local_log_start_offset.get()) as usize;
        let within = offsets.local_log_start_offset.get() + random.index(count + 1) as i64;
        match random.index(20) {
            0 | 1 => at.step("truncate", |_| log.truncate_to(within).unwrap()),
            2 => at.step("restart", |_| log.restart_at(within + 2).unwrap()),
            3 => at.step("delete records", |_| log.delete_records_before(within).unwrap().lsn),
            4 => {
                let why = RemovalReason::TopicDeleted;
                at.step("delete", |dir| {
                    dir.delete_partition(one.topic_id, 0, why).unwrap().unwrap()
                });
                *one = id(&one.topic, number, 0);
                at.create(one);
            }
            5 | 6 => at.pass(1500),
            _ => at.append(one, 1, batch(&[&vec![number; 300 + random.index(400)]], 200)),
        }
    }
    at.stop(false);
    at.script
}

#[test]
fn a_long_replay_passes_removals_that_the_files_have_already() {
    // With this seed, a segment is removed that the checkpoint lists as the last.
    let seed = 0;
    for way in [IN_LOG, MIXED] {
        let durable = script(seed, FlushMode::Wal, way);
        sweep(&durable, |_| LossPlan::kill(), 1);
        sweep(&durable, |seed| LossPlan::seeded(seed).in_flight(), 1);
        sweep(&script(seed, FlushMode::None, way), |_| LossPlan::kill(), 1);
    }
}

/// Goal: with `flush=none`, a power cut may lose the end of a log, but nothing from its middle.
#[test]
fn a_power_cut_without_flush_leaves_no_hole() {
    // With the last two seeds, the segments also lack a record that the write-ahead log has.
    for seed in (0..seeds()).chain([22, 38]) {
        let script = script(seed, FlushMode::None, IN_SEGMENTS);
        for prefix in 0..=script.recording.len() {
            let plan = LossPlan::seeded(seed * 1_000_003 + prefix as u64);
            let case = format!("seed {seed}, effect {prefix}");
            let disk = script.recording.state_at(prefix, &plan);
            let (_sim, dir) = open(disk, &script.options).expect(&case);
            for log in dir.partitions() {
                let offsets = log.offsets();
                let count = values(&log).len() as i64;
                assert_eq!(
                    count,
                    offsets.log_end - offsets.local_log_start_offset.get(),
                    "{case}, {}",
                    log.id()
                );
            }
        }
    }
}
