//! Goal: after a power cut at any moment of a move to another directory, recovery finds the replica exactly once, with all
//! acknowledged records. Any unsynced write may be lost.
//!
//! Method: runs moves in both directions, with appends before, during and after them, on a disk that records every effect (write,
//! sync, rename). Then the test opens the disk as it was after each effect, with random losses.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, Recording, Sim, SimDisk, SimEnv};
use ottla_log::{
    AppendOptions, BatchOrigin, DataDirOptions, DataDirs, LogConfig, PartitionLog, ReadOptions,
    TieredPrefix, TopicIdPartition,
};
use ottla_tier::TierObject;

use crate::basic::values;
use crate::world::{batch, config, id, small};

type Dirs = DataDirs<SimEnv>;
type Log = Arc<PartitionLog<SimEnv>>;

fn options() -> Vec<DataDirOptions> {
    let of = |folder: &str| DataDirOptions {
        flush_bytes: 2 << 10,
        checkpoint_bytes: 5 << 10,
        cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qg".to_owned()),
        ..small(Path::new(folder))
    };
    vec![of("/a"), of("/b")]
}

struct Script {
    recording: Recording,
    /// For each acknowledged append: the number of disk effects, and the number of records, at that time.
    acknowledged: Vec<(usize, usize)>,
    appended: usize,
}

impl Script {
    async fn append(&mut self, dirs: &Dirs, log: &Log) {
        let value = [u8::try_from(self.appended).unwrap(); 300];
        let appended = log.append(batch(&[&value], 100), &AppendOptions::client(0, 0)).unwrap();
        self.appended += 1;
        let dir = dirs.iter().find(|dir| dir.directory_id() == log.directory_id()).unwrap();
        dir.wait_durable(appended.lsn).await.unwrap();
        self.acknowledged.push((self.recording.len(), self.appended));
    }
}

fn of() -> TopicIdPartition {
    id("t", 1, 0)
}

/// Copies at most `batches` batches.
async fn copy(dirs: &Dirs, from: &Log, to: &Log, batches: usize) {
    let replica = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
    for _ in 0..batches {
        let next = to.offsets().log_end;
        let upper = from.offsets().log_end;
        if next == upper {
            break;
        }
        let read = ReadOptions { max_bytes: 1, min_one_batch: true, upper };
        let bytes = from.read_blocking(next, &read).unwrap().into_bytes();
        let appended = to.append(bytes, &replica).unwrap();
        let dir = dirs.iter().find(|dir| dir.directory_id() == to.directory_id()).unwrap();
        dir.wait_durable(appended.lsn).await.unwrap();
    }
}

/// Moves the partition to the other directory. Returns its new log.
async fn relocate(script: &mut Script, dirs: &Dirs, log: &Log) -> Log {
    let other = dirs.iter().find(|dir| dir.directory_id() != log.directory_id()).unwrap();
    let target = dirs.begin_copy(log, other.directory_id()).unwrap();
    target.follow(0);
    copy(dirs, log, &target, 2).await;
    script.append(dirs, log).await;
    copy(dirs, log, &target, usize::MAX).await;
    let _before = log.freeze();
    copy(dirs, log, &target, usize::MAX).await;
    let lsn = target.become_replica(log).unwrap();
    target.lead(0).unwrap();
    script.append(dirs, &target).await;
    other.wait_durable(lsn).await.unwrap();
    dirs.delete_replaced(log).unwrap();
    script.append(dirs, &target).await;
    target
}

fn script(seed: u64) -> Script {
    let sim = Sim::new(seed);
    let env = sim.node("n");
    let recording = sim.disk("n").record();
    let mut script = Script { recording, acknowledged: vec![(0, 0)], appended: 0 };
    sim.block_on(async {
        let dirs = DataDirs::open(&env, options(), false).unwrap();
        let mut log = dirs.create_partition(&of(), config()).unwrap();
        log.lead(0).unwrap();
        for _ in 0..5 {
            script.append(&dirs, &log).await;
        }
        for _ in 0..2 {
            log = relocate(&mut script, &dirs, &log).await;
            sim.sleep(Duration::from_millis(2500)).await;
        }
        // One move is cancelled, and another one is unfinished when the node stops.
        let other = dirs.iter().find(|dir| dir.directory_id() != log.directory_id()).unwrap();
        let target = dirs.begin_copy(&log, other.directory_id()).unwrap();
        target.follow(0);
        copy(&dirs, &log, &target, 3).await;
        dirs.give_up_copies(&of()).unwrap();
        script.append(&dirs, &log).await;
        let target = dirs.begin_copy(&log, other.directory_id()).unwrap();
        target.follow(0);
        copy(&dirs, &log, &target, 4).await;
        dirs.close().await;
    });
    script
}

fn check(script: &Script, prefix: usize, disk: SimDisk) -> Result<(), String> {
    let least = script.acknowledged.iter().rfind(|(effects, _)| *effects <= prefix);
    let least = least.map_or(0, |(_, records)| *records);
    let sim = Sim::new(1);
    let env = sim.node_on("n", disk);
    let dirs = DataDirs::open(&env, options(), false).map_err(|error| error.to_string())?;
    let found: Vec<Log> = dirs.partitions();
    let [log] = &found[..] else {
        return if found.is_empty() && least == 0 {
            Ok(())
        } else {
            Err(format!("the partition exists {} times", found.len()))
        };
    };
    let values = values(log);
    let is_in_order = values.iter().enumerate().all(|(at, value)| usize::from(value[0]) == at);
    if values.len() < least || !is_in_order {
        return Err(format!("{} records are there, but {least} were acknowledged", values.len()));
    }
    let copies = dirs.copies();
    let is_elsewhere = copies.iter().all(|copy| copy.directory_id() != log.directory_id());
    if copies.len() > 1 || !is_elsewhere {
        return Err(format!("there are {} copies", copies.len()));
    }
    // The replica must accept appends.
    sim.block_on(async {
        log.lead(1).map_err(|error| error.to_string())?;
        let appended = log.append(batch(&[&[9]], 100), &AppendOptions::client(1, 0));
        appended.map(|_| ()).map_err(|error| error.to_string())
    })
}

#[test]
fn a_power_cut_at_any_moment_of_a_move_loses_nothing() {
    let script = script(21);
    let mut opened = 0;
    for prefix in 0..=script.recording.len() {
        let seeds = crate::crash::seeds();
        let seeded =
            (0..seeds).map(|seed| LossPlan::seeded(seed * 1_000_003 + prefix as u64).in_flight());
        for plan in [LossPlan::lose_all(), LossPlan::kill()].into_iter().chain(seeded) {
            let disk = script.recording.state_at(prefix, &plan);
            if let Err(error) = check(&script, prefix, disk) {
                panic!("effect {prefix} of {}, {plan:?}: {error}", script.recording.len());
            }
            opened += 1;
        }
    }
    println!("{opened} states, {} effects", script.recording.len());
}

/// Goal: retention does not run on a future replica. With another log start offset than its original, it could not replace that.
#[test]
fn retention_leaves_a_copy_alone() {
    let sim = Sim::new(22);
    let env = sim.node("n");
    sim.block_on(async {
        let soon = |options| DataDirOptions { retention_check_ms: 1000, ..options };
        let dirs = DataDirs::open(&env, options().into_iter().map(soon).collect(), false).unwrap();
        let log = dirs.create_partition(&of(), LogConfig { retention_ms: -1, ..config() }).unwrap();
        log.lead(0).unwrap();
        log.append(batch(&[b"old"], 100), &AppendOptions::client(0, 0)).unwrap();
        let other = dirs.iter().find(|dir| dir.directory_id() != log.directory_id()).unwrap();
        let target = dirs.begin_copy(&log, other.directory_id()).unwrap();
        target.follow(0);
        copy(&dirs, &log, &target, usize::MAX).await;
        target.advance_high_watermark(1);
        target.set_config(LogConfig { retention_ms: 1000, ..config() });
        sim.sleep(Duration::from_secs(10)).await;
        assert_eq!(target.offsets().local_log_start_offset.get(), 0);
        target.become_replica(&log).unwrap();
        sim.sleep(Duration::from_secs(10)).await;
        assert_eq!(target.offsets().local_log_start_offset.get(), 1);
    });
}

/// Goal: after a move, an idle replica removes a segment whose records the original evicted to tiered storage during the move.
#[test]
fn a_moved_replica_removes_a_last_segment_that_the_tier_has() {
    let sim = Sim::new(24);
    let env = sim.node("n");
    sim.block_on(async {
        let soon = |options| DataDirOptions { retention_check_ms: 1000, ..options };
        let dirs = DataDirs::open(&env, options().into_iter().map(soon).collect(), false).unwrap();
        let mut tiered = LogConfig { retention_ms: -1, ..config() };
        tiered.tier.is_on = true;
        let log = dirs.create_partition(&of(), tiered.clone()).unwrap();
        log.lead(0).unwrap();
        log.attach(0, &TieredPrefix::default()).unwrap();
        log.append(batch(&[b"old"], 100), &AppendOptions::client(0, 0)).unwrap();
        let other = dirs.iter().find(|dir| dir.directory_id() != log.directory_id()).unwrap();
        let target = dirs.begin_copy(&log, other.directory_id()).unwrap();
        target.follow(0);
        target.set_config(tiered);
        copy(&dirs, &log, &target, usize::MAX).await;
        target.advance_high_watermark(1);
        sim.sleep(Duration::from_secs(10)).await;
        log.advance_high_watermark(1);
        log.evict_to(
            0,
            &TierObject { offsets: 0..1, epoch: 0, newest_ms: 100, bytes: 0, generation: 0 },
        )
        .unwrap();
        target.delete_records_before(log.offsets().local_log_start_offset.get()).unwrap();
        target.become_replica(&log).unwrap();
        dirs.delete_replaced(&log).unwrap();
        let has_segment = || {
            let paths = ["/a", "/b"].map(|dir| format!("{dir}/t-0/{:020}.log", 0));
            paths.iter().any(|path| sim.disk("n").try_exists(Path::new(path)).unwrap())
        };
        let facts = || {
            let log = target.tiered().unwrap();
            (log.log_start_offset, log.local_log_start, log.segments.len())
        };
        assert_eq!((facts(), has_segment()), ((0, 1, 1), true));
        sim.sleep(Duration::from_secs(60)).await;
        assert_eq!((facts(), has_segment()), ((0, 1, 0), false));
    });
}

/// Goal: recovery succeeds if a replica has left a directory and come back just before a crash. The directory then has the
/// replica's `-delete` folder, and a new folder that no checkpoint lists.
#[test]
fn a_start_removes_both_folders_of_a_replica_that_came_back() {
    let sim = Sim::new(23);
    let env = sim.node("n");
    sim.block_on(async {
        let dirs = DataDirs::open(&env, vec![small(Path::new("/a"))], false).unwrap();
        let log = dirs.create_partition(&of(), config()).unwrap();
        let appended = log.append(batch(&[b"kept"], 100), &AppendOptions::client(0, 0)).unwrap();
        dirs.iter().next().unwrap().wait_durable(appended.lsn).await.unwrap();
    });
    let disk = sim.disk("n").after(&LossPlan::kill());
    let unique = format!("{:032x}", u128::from_be_bytes(of().topic_id.0));
    let deleted = format!("/a/t-0.{unique}-delete");
    for folder in ["/a/t-0", &deleted] {
        disk.create_dir_all(Path::new(folder)).unwrap();
    }
    let sim = Sim::new(1);
    let env = sim.node_on("n", disk.clone());
    let dirs = DataDirs::open(&env, vec![small(Path::new("/a"))], false).unwrap();
    assert_eq!(values(&dirs.partitions()[0]), [&b"kept"[..]]);
    assert!(!disk.try_exists(Path::new(&deleted)).unwrap());
}
