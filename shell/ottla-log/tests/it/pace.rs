//! How records reach their segments. No append waits behind a burst of writes for earlier records.

use std::path::Path;
use std::sync::Arc;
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
    written.append(10);
    written.sim.advance(Duration::from_secs(12));
    written
}

impl Written {
    fn append(&self, bytes: usize) {
        let records = batch(&[&vec![7; bytes]], 1000);
        loop {
            match self.log.append(records.clone(), &AppendOptions::client(0, 1000)) {
                Err(AppendError::Busy) => self.sim.block_on(self.dir.wait_for_space()),
                appended => {
                    let lsn = appended.unwrap().lsn;
                    return self.sim.block_on(self.dir.wait_durable(lsn)).unwrap();
                }
            }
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
    let (at, mut most) = (written(), 0);
    for _ in 0..1200 {
        let before = at.file_bytes();
        at.sim.advance(Duration::from_millis(1));
        at.append(50_000);
        most = most.max(at.file_bytes() - before);
    }
    assert!(most < 1_000_000, "{most} bytes at once");
    assert!(at.file_bytes() > 40_000_000, "{} bytes are flushed", at.file_bytes());
}

/// Goal: a piece of a flush may end in a gap between offsets, as a follower of a compacted topic has them.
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
    // small appends before it | it is in the segment
    for (count, is_stored) in [(0, true), (20, true), (100, false)] {
        let at = written();
        let before = at.file_bytes();
        (0..count).for_each(|_| at.append(50_000));
        at.append(200_000);
        assert_eq!(at.file_bytes() > before, is_stored, "after {count} appends");
    }
}

/// Goal: sizes alone choose the way, and the first reader of a heavy load needs neither the disk nor a copy.
#[test]
fn a_heavy_load_is_written_once_and_stays_ready_for_sending() {
    let at = written();
    for count in 1..=130 {
        at.append(500_000);
        assert_eq!(at.file_bytes(), at.log.size_in_bytes(), "after {count} appends");
    }
    let options = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: i64::MAX };
    // The simulated page cache denies each page by chance.
    let is_warm = |_| matches!(at.log.read_for_sending(1, &options), Ok(Sendable::Warm(_)));
    assert!((0..100).any(is_warm));
}

/// Goal: release 02c45b33 filled the last page of a busy segment with zeroes. A start after its crash cuts them off.
#[test]
fn a_recovery_cuts_off_zeroes_behind_the_last_batch() {
    for bytes in [1_000, 200_000] {
        let at = written();
        at.append(bytes);
        at.sim.advance(Duration::from_secs(12));
        let (expected, size) = (values(&at.log), at.file_bytes());
        at.sim.block_on(at.dir.abandon());
        let file = at.env.disk().open(Path::new(SEGMENT), &OpenOptions::read_write()).unwrap();
        file.set_len(size.next_multiple_of(4096)).unwrap();
        let (dir, _) = DataDir::open(at.env.clone(), DataDirOptions::new("/data")).unwrap();
        assert!(values(&dir.partitions()[0]) == expected);
        assert_eq!(at.file_bytes(), size);
    }
}

/// Goal: large runs of a new log do not pile up in the write-ahead log for want of a folder. Small ones need none yet.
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
