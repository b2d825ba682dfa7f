//! Writes that bypass the page cache: what they leave in the files, and when the log uses them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::os::OsEnv;
use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_log::{
    AppendError, AppendOptions, DataDir, DataDirOptions, FlushMode, LogConfig, PartitionLog,
    ReadOptions,
};

use crate::basic::values;
use crate::world::{batch, id, small};

async fn append<E: Env>(dir: &DataDir<E>, log: &Arc<PartitionLog<E>>, value: &[u8]) {
    let records = batch(&[value], 1000);
    loop {
        match log.append(records.clone(), &AppendOptions::client(0, 1000)) {
            Err(AppendError::Busy) => dir.wait_for_space().await,
            appended => return dir.wait_durable(appended.unwrap().lsn).await.unwrap(),
        }
    }
}

/// Bytes in the files of the log's segments that belong to no batch. The log must be in its segments completely.
fn zeroes<E: Env>(env: &E, root: &Path, log: &PartitionLog<E>) -> u64 {
    let folder = root.join(log.id().to_string());
    let entries = env.disk().read_dir(&folder).unwrap();
    let logs = entries.iter().filter(|entry| entry.name.ends_with(".log"));
    let length = |name: &str| env.disk().metadata(&folder.join(name)).unwrap().len;
    logs.map(|entry| length(&entry.name)).sum::<u64>() - log.size_in_bytes()
}

fn always_direct(path: &Path) -> DataDirOptions {
    DataDirOptions { stored_bytes_min: Some(1), direct_bytes_min: Some(1), ..small(path) }
}

/// Goal: on a real file system, direct writes, writes through the cache and reads of one file agree, also after a stop.
#[test]
fn a_real_file_has_what_both_kinds_of_writes_gave_it() {
    let name = format!("ottla-log-direct-{}", std::process::id());
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let options = DataDirOptions { direct_bytes_min: Some(2_000), ..always_direct(&path) };
    let config = LogConfig { segment_bytes: 100_000, ..LogConfig::default() };
    let scenario = |env: OsEnv| async move {
        let mut expected = Vec::new();
        for is_orderly in [false, true] {
            let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
            let log = dir.create_partition(&id("orders", 1, 0), config.clone()).unwrap();
            for number in 0..60_usize {
                // Smaller than the limit, within a page, and larger than the buffer of a write.
                expected
                    .push(vec![number as u8; [100, 2_500, 4_026, 20_000][number % 4] + number / 4]);
                append(&dir, &log, expected.last().unwrap()).await;
                assert!(values(&log) == expected, "after {} appends", expected.len());
            }
            if is_orderly { dir.close().await } else { dir.abandon().await }
        }
        let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
        let log = dir.partitions().remove(0);
        assert!(values(&log) == expected);
        assert_eq!(zeroes(&env, &options.path, &log), 0);
        dir.close().await;
    };
    ottla_env::os::run(Some(1), scenario).unwrap();
    std::fs::remove_dir_all(path).unwrap();
}

/// A directory with one partition on a simulated disk.
pub(crate) struct Written {
    pub(crate) sim: Sim,
    env: SimEnv,
    pub(crate) dir: DataDir<SimEnv>,
    pub(crate) log: Arc<PartitionLog<SimEnv>>,
}

impl Written {
    pub(crate) fn new(options: DataDirOptions, config: LogConfig) -> Written {
        let sim = Sim::new(3);
        let env = SimEnv::clone(&sim.node("n"));
        sim.disk("n").set_latency(Duration::from_micros(100), Duration::from_micros(100));
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let log = dir.create_partition(&id("orders", 1, 0), config).unwrap();
        let written = Written { sim, env, dir, log };
        // The first flush makes the folder.
        written.append(10);
        written.sim.advance(Duration::from_secs(12));
        written
    }

    pub(crate) fn append(&self, bytes: usize) {
        self.sim.block_on(append(&self.dir, &self.log, &vec![7; bytes]));
    }

    /// Length of the first segment's file.
    pub(crate) fn file_bytes(&self) -> u64 {
        let path = Path::new("/data/orders-0/00000000000000000000.log");
        self.env.disk().metadata(path).unwrap().len
    }

    fn zeroes(&self) -> u64 {
        zeroes(&self.env, Path::new("/data"), &self.log)
    }

    /// Appends 40 MB, with this pause before each half MB. Returns whether the last write was direct.
    fn load(&self, pause_ms: u64, mut after_each: impl FnMut(&Written)) -> bool {
        let mut before = 0;
        for _ in 0..80 {
            before = self.dir.direct_bytes();
            self.sim.advance(Duration::from_millis(pause_ms));
            self.append(500_000);
            after_each(self);
        }
        self.dir.direct_bytes() > before
    }

    fn read(&self, offset: i64) {
        let upper = self.log.offsets().high_watermark;
        let options = ReadOptions { max_bytes: 1, min_one_batch: true, upper };
        assert_eq!(self.log.read_blocking(offset, &options).unwrap().next_offset, offset + 1);
    }
}

/// Goal: Kafka's tools find only batches in a segment, unless it is being written.
#[test]
fn zeroes_are_cut_off_at_a_roll_after_a_rest_and_at_a_stop() {
    let config = LogConfig { segment_bytes: 10_000, ..LogConfig::default() };
    let at = Written::new(always_direct(Path::new("/data")), config);
    let files = at.sim.disk("n").open_files();
    at.append(5_000);
    assert_eq!(at.zeroes(), 8192 - at.log.size_in_bytes());
    at.sim.advance(Duration::from_secs(3));
    assert_eq!((at.zeroes(), at.sim.disk("n").open_files()), (0, files));
    at.append(1_000);
    let sealed = at.log.size_in_bytes();
    at.append(5_000);
    assert_eq!(
        (at.log.segments_count(), at.zeroes()),
        (2, 8192 - (at.log.size_in_bytes() - sealed))
    );
    at.sim.block_on(at.dir.close());
    assert_eq!(at.zeroes(), 0);
}

/// Goal: a process without a file descriptor to spare writes through the cache.
#[test]
fn a_write_needs_no_second_handle() {
    let at = Written::new(always_direct(Path::new("/data")), LogConfig::default());
    at.sim.disk("n").set_open_files_max(at.sim.disk("n").open_files());
    at.append(5_000);
    assert_eq!((at.zeroes(), values(&at.log).len()), (0, 2));
}

/// Goal: without a setting, only a heavy load bypasses the cache, and only while no reader is behind.
#[test]
fn the_load_and_the_readers_decide() {
    let usual = DataDirOptions::new("/data");
    let at = Written::new(usual.clone(), LogConfig::default());
    let keep_up = |at: &Written| at.read(at.log.offsets().log_end - 1);
    assert!(!at.load(50, |_| {}), "10 MB/s");
    assert!(at.load(1, |_| {}), "nobody reads");
    assert!(at.load(1, keep_up), "a consumer keeps up");
    assert!(!at.load(1, |_| {}), "it pauses");
    at.read(1);
    assert!(!at.load(1, keep_up), "it has read from a segment");
    let at = Written::new(DataDirOptions { flush: FlushMode::None, ..usual }, LogConfig::default());
    assert!(!at.load(1, |_| {}), "appends must not wait for the disk");
}
