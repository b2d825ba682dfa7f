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

/// A directory with the usual options and one partition, on a simulated disk.
struct Written {
    sim: Sim,
    env: SimEnv,
    dir: DataDir<SimEnv>,
    log: Arc<PartitionLog<SimEnv>>,
}

fn written() -> Written {
    let sim = Sim::new(3);
    let env = SimEnv::clone(&sim.node("n"));
    sim.disk("n").set_latency(Duration::from_micros(100), Duration::from_micros(100));
    let (dir, _) = DataDir::open(env.clone(), DataDirOptions::new("/data")).unwrap();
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

/// Goal: beside small appends, the zeroes of the next write-ahead file come in single pieces, and are complete when it is needed.
#[test]
fn the_zeroes_of_a_write_ahead_file_are_spread_over_time() {
    let at = written();
    let recording = at.sim.disk("n").record();
    let mut pieces = Vec::new();
    for _ in 0..1100 {
        let before = recording.len();
        at.sim.advance(Duration::from_millis(1));
        at.append(20_000);
        let effects = (before..recording.len()).map(|index| recording.effect(index));
        pieces.push(effects.filter(|effect| effect.ends_with(", 1048576 bytes")).count());
    }
    assert_eq!(pieces.iter().sum::<usize>(), 16 + 64);
    // The pieces that become due during a flush pass are written together after it.
    assert!(pieces.iter().filter(|count| **count == 1).count() >= 60, "{pieces:?}");
    let files = at.env.disk().read_dir(Path::new("/data/wal")).unwrap();
    let names = files.iter().filter(|entry| entry.name.ends_with(".wal"));
    assert_eq!(names.count(), 3, "the writer has made no file of its own");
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
    // Try often, because the simulated page cache reports pages as missing at random.
    let is_warm = |_| matches!(at.log.read_for_sending(1, &options), Ok(Sendable::Warm(_)));
    assert!((0..100).any(is_warm));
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
