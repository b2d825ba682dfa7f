//! Tests how records reach their segments. Goal: no append has to wait for a burst of writes of earlier records.
//!
//! The *flusher* copies records from memory to segments in the background. A large append instead goes straight to its segment.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, DataDir, DataDirOptions, LogConfig, PartitionLog,
    ReadOptions, Sendable,
};

use crate::basic::values;
use crate::world::{batch, id};

const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";
/// With a pause of a millisecond, these appends make about 55 MB/s. Each is too small for a direct append.
const HEAVY_STEP: [usize; 8] = [12_000; 8];

/// A directory with the usual options and one partition, on a simulated disk.
struct Written {
    sim: Sim,
    env: SimEnv,
    dir: DataDir<SimEnv>,
    log: Arc<PartitionLog<SimEnv>>,
}

fn written() -> Written {
    written_with(DataDirOptions::new("/data"))
}

fn written_with(options: DataDirOptions) -> Written {
    let sim = Sim::new(3);
    let env = SimEnv::clone(&sim.node("n"));
    sim.disk("n").set_latency(Duration::from_micros(100), Duration::from_micros(100));
    let (dir, _) = DataDir::open(env.clone(), options).unwrap();
    let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
    let written = Written { sim, env, dir, log };
    // The first flush makes the folder.
    written.append_at(0, 10);
    written.sim.advance(Duration::from_secs(12));
    written
}

impl Written {
    fn append(&self, bytes: usize) {
        self.append_at(1000, bytes);
    }

    fn append_at(&self, now_ms: i64, bytes: usize) {
        let records = batch(&[&vec![7; bytes]], 1000);
        loop {
            match self.log.append(records.clone(), &AppendOptions::client(0, now_ms)) {
                Err(AppendError::Busy) => self.sim.block_on(self.dir.wait_for_space()),
                appended => {
                    let lsn = appended.unwrap().lsn;
                    return self.sim.block_on(self.dir.wait_durable(lsn)).unwrap();
                }
            }
        }
    }

    /// Uses up the allowance for bursts that the idle disk has earned.
    fn begin_flood(&self) {
        let log = self.dir.create_partition(&id("burst", 3, 0), LogConfig::default()).unwrap();
        let large = batch(&[&vec![7; 900_000]], 1000);
        for _ in 0..15 {
            let lsn = log.append(large.clone(), &AppendOptions::client(0, 1000)).unwrap().lsn;
            self.sim.block_on(self.dir.wait_durable(lsn)).unwrap();
        }
    }

    /// Length of the first segment's file.
    fn file_bytes(&self) -> u64 {
        self.env.disk().metadata(Path::new(SEGMENT)).unwrap().len
    }
}

/// Goal: at 45 MB/s, the flusher keeps up and writes less than 1 MB between two appends.
#[test]
fn a_flush_is_spread_over_time() {
    let at = written();
    let mut most = 0;
    for _ in 0..1200 {
        let before = at.file_bytes();
        at.sim.advance(Duration::from_millis(1));
        at.append(50_000);
        most = most.max(at.file_bytes() - before);
    }
    assert!(most < 1_000_000, "{most} bytes at once");
    assert!(at.file_bytes() > 40_000_000, "{} bytes are flushed", at.file_bytes());
}

/// The MiB of zeroes that the write-ahead log gets at a time, beside `steps` times a pause of a millisecond and appends of
/// these sizes.
fn zeroes_beside(at: &Written, appends: &[usize], steps: usize) -> Vec<usize> {
    let recording = at.sim.disk("n").record();
    let zeroes = (0..steps).map(|_| {
        let before = recording.len();
        at.sim.advance(Duration::from_millis(1));
        appends.iter().for_each(|bytes| at.append(*bytes));
        let effects = (before..recording.len()).map(|index| recording.effect(index));
        let mib = |effect: String| {
            (1..=8).find(|mib| effect.ends_with(&format!(", {} bytes", mib << 20)))
        };
        effects.filter_map(mib).sum::<usize>()
    });
    zeroes.filter(|mib| *mib > 0).collect()
}

/// Goal: a disk that has never been full gets its zeroes, although the cheapest volume would have no room for them.
#[test]
fn the_zeroes_keep_ahead_of_a_heavy_load_on_a_quick_disk() {
    let zeroes = zeroes_beside(&written(), &HEAVY_STEP, 600);
    assert!(zeroes.iter().sum::<usize>() >= 16 + 64, "{zeroes:?}");
}

/// Goal: once the disk has been full, a burst outruns the zeroes and ends in a file without them. The light load after it gets a file
/// with zeroes, which are spread over time, and then the log is at rest.
#[test]
fn a_light_load_gets_the_zeroes_that_a_burst_has_outrun() {
    let at = written_with(DataDirOptions {
        scarcity_period_bytes: Some(1 << 20),
        ..DataDirOptions::new("/data")
    });
    let during = zeroes_beside(&at, &HEAVY_STEP, 250);
    assert!(during.iter().sum::<usize>() < 32, "{during:?}");
    let after = zeroes_beside(&at, &[100], 1200);
    assert!(after.len() >= 3 && after.iter().all(|mib| *mib < 8), "{after:?}");
    // These appends end before the new file is half full, which would begin the next one.
    assert!(zeroes_beside(&at, &[100], 600).is_empty());
}

/// Goal: the space that is kept for the log's growth includes an unfinished spare file. Otherwise that file would count twice, and
/// clients would be refused although the disk has room for them.
#[test]
fn an_unfinished_spare_takes_no_room_from_clients() {
    let at = written();
    let disk = at.sim.disk("n");
    // A quarter of the disk is kept for the log, and clients have 12 MiB.
    disk.set_capacity((disk.used_bytes() + (8 << 20)) / 3 * 4);
    assert_eq!(zeroes_beside(&at, &[100], 1200).iter().sum::<usize>(), 16);
}

/// Goal: a flush that is written in several pieces also works if a piece ends at skipped offsets, which a follower of a compacted
/// topic has.
#[test]
fn a_flush_in_pieces_passes_gaps() {
    let at = written();
    at.log.follow(0);
    let fetched = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    let mut bytes = at.file_bytes();
    for number in 1..=100_i64 {
        let mut records = batch(&[&[7; 30_000]], 100).to_vec();
        records[..8].copy_from_slice(&(10 * number).to_be_bytes());
        bytes += records.len() as u64;
        let appended = at.log.append(records.into(), &fetched).unwrap();
        at.sim.block_on(at.dir.wait_durable(appended.lsn)).unwrap();
    }
    at.sim.advance(Duration::from_secs(12));
    assert_eq!(at.file_bytes(), bytes, "one segment has all batches");
}

/// Goal: a large append goes straight to its segment only if few earlier records must go there with it.
#[test]
fn a_large_append_leaves_a_backlog_to_the_flusher() {
    // Each row: the number of small appends before the large one, and whether the large one goes straight to the segment.
    for (count, is_direct) in [(0, true), (20, true), (100, false)] {
        let at = written();
        let before = at.file_bytes();
        (0..count).for_each(|_| at.append(50_000));
        at.append(200_000);
        assert_eq!(at.file_bytes() > before, is_direct, "after {count} appends");
    }
}

/// Goal: large appends always go straight to the segment, and their first reader needs neither the disk nor a copy.
#[test]
fn a_heavy_load_is_written_once_and_stays_ready_for_sending() {
    let at = written();
    for count in 1..=130 {
        at.append(500_000);
        assert_eq!(at.file_bytes(), at.log.size_in_bytes(), "after {count} appends");
    }
    let options = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: i64::MAX };
    // The simulated page cache reports pages as missing at random, and the next 9 MiB need a new check then. So each attempt
    // begins after those.
    let is_warm = |from| matches!(at.log.read_for_sending(from, &options), Ok(Sendable::Warm(_)));
    assert!((1..130).step_by(20).any(is_warm));
}

/// Goal: recovery truncates zeroes after the last batch. Release 02c45b33 padded the last page of a busy segment with zeroes.
#[test]
fn a_recovery_cuts_off_zeroes_after_the_last_batch() {
    for bytes in [1_000, 200_000] {
        let at = written();
        at.append(bytes);
        at.sim.advance(Duration::from_secs(12));
        let expected = values(&at.log);
        let size = at.file_bytes();
        at.sim.block_on(at.dir.abandon());
        let file = at.env.disk().open(Path::new(SEGMENT), &OpenOptions::read_write()).unwrap();
        file.set_len(size.next_multiple_of(4096)).unwrap();
        let (dir, _) = DataDir::open(at.env.clone(), DataDirOptions::new("/data")).unwrap();
        assert!(values(&dir.partitions()[0]) == expected);
        assert_eq!(at.file_bytes(), size);
    }
}

/// Goal: a large append makes the flusher create a new log's folder at once, so that later ones can go straight to the segment. A
/// small append does not.
#[test]
fn the_first_large_run_gets_its_log_a_folder() {
    for (bytes, has_folder) in [(10, false), (200_000, true)] {
        let sim = Sim::new(4);
        let env = SimEnv::clone(&sim.node("n"));
        let (dir, _) = DataDir::open(env.clone(), DataDirOptions::new("/data")).unwrap();
        let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
        let new = Written { sim, env, dir, log };
        new.append(bytes);
        new.sim.advance(Duration::from_millis(50));
        assert_eq!(new.env.disk().try_exists(Path::new(SEGMENT)).unwrap(), has_folder);
    }
}

/// Goal: a partition that floods is held back only beside another partition's small appends, which are never held back for it.
#[test]
fn a_flood_waits_outside_the_log_while_there_are_small_appends() {
    for (has_small_appends, expected) in [(false, 8), (true, 1)] {
        let at = written();
        let import = at.dir.create_partition(&id("import", 2, 0), LogConfig::default()).unwrap();
        at.begin_flood();
        if has_small_appends {
            at.append(10);
        }
        let options = AppendOptions::client(0, 1000);
        let large = batch(&[&vec![7; 600_000]], 1000);
        let is_admitted = || import.append(large.clone(), &options).is_ok();
        assert_eq!((0..8).take_while(|_| is_admitted()).count(), expected);
        at.log.append(batch(&[&[7; 16_000]], 1000), &options).unwrap();
        at.sim.block_on(at.dir.wait_for_space());
        assert!(is_admitted());
    }
}

/// Goal: a follower's backlog is staged piece by piece beside the small appends of a replica that is in sync, and at once without
/// them. It does not queue behind the clients that flood.
#[test]
fn a_follower_that_catches_up_takes_turns_with_small_appends() {
    for (has_small_appends, expected) in [(false, 8), (true, 1)] {
        let at = written();
        let [in_sync, late] = [0, 1].map(|index| {
            let log = at.dir.create_partition(&id("copy", 2, index), LogConfig::default()).unwrap();
            log.follow(0);
            log
        });
        let copy = |log: &Arc<PartitionLog<SimEnv>>, bytes: usize| {
            let mut records = batch(&[&vec![7; bytes]], 1000).to_vec();
            records[..8].copy_from_slice(&log.offsets().log_end.to_be_bytes());
            let options =
                AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
            log.append(records.into(), &options).unwrap().lsn
        };
        at.sim.block_on(at.dir.wait_durable(copy(&in_sync, 10))).unwrap();
        at.sim.advance(Duration::from_millis(200));
        at.begin_flood();
        if has_small_appends {
            at.sim.block_on(at.dir.wait_durable(copy(&in_sync, 10))).unwrap();
        }
        let large = batch(&[&vec![7; 500_000]], 1000);
        at.log.append(large.clone(), &AppendOptions::client(0, 1000)).unwrap();
        let second = at.log.append(large, &AppendOptions::client(0, 1000));
        assert_eq!(matches!(second, Err(AppendError::Busy)), has_small_appends);
        let has_turn = || {
            let context = &mut Context::from_waker(Waker::noop());
            pin!(late.wait_for_backlog_turn(600_000)).poll(context).is_ready()
        };
        let turns = (0..8).take_while(|_| has_turn());
        let staged = turns.inspect(|_| late.note_backlog(600_000, copy(&late, 600_000)));
        assert_eq!(staged.count(), expected);
        at.sim.block_on(late.wait_for_backlog_turn(600_000));
        assert!(has_turn());
    }
}

/// Goal: the small batches with which a flood begins do not turn the limit on, because that would protect nobody.
#[test]
fn a_flood_is_not_held_back_for_its_own_first_batches() {
    let at = written();
    let import = at.dir.create_partition(&id("import", 2, 0), LogConfig::default()).unwrap();
    at.begin_flood();
    for now_ms in [1000, 1005] {
        let small = batch(&[&[7; 16_000]], 1000);
        let lsn = import.append(small, &AppendOptions::client(0, now_ms)).unwrap().lsn;
        at.sim.block_on(at.dir.wait_durable(lsn)).unwrap();
    }
    let options = AppendOptions::client(0, 1010);
    let large = batch(&[&vec![7; 600_000]], 1000);
    assert_eq!((0..8).take_while(|_| import.append(large.clone(), &options).is_ok()).count(), 8);
}

/// Goal: a flood over many partitions, which is not held back, leaves large batches an equal share.
#[test]
fn bulk_appends_may_stage_as_much_as_all_others() {
    let at = written();
    at.begin_flood();
    at.append(10);
    let options = AppendOptions::client(0, 1000);
    for partition in 0..30 {
        let log = at.dir.create_partition(&id("wide", 2, partition), LogConfig::default()).unwrap();
        log.append(batch(&[&vec![7; 95_000]], 1000), &options).unwrap();
    }
    let large = batch(&[&vec![7; 300_000]], 1000);
    assert_eq!((0..30).take_while(|_| at.log.append(large.clone(), &options).is_ok()).count(), 10);
}
