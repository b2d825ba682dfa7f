//! Tests appends and reads of a data directory, mostly on the real disk, across clean shutdowns and kills.

use std::path::PathBuf;

use ottla_env::Env;
use ottla_env::os::OsEnv;
use ottla_log::{AppendOptions, DataDir, FlushMode, LogConfig, PartitionLog, ReadOptions};
use ottla_protocol::records::{batches, records};

use crate::world::{batch, config, id, small};

fn folder(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("ottla-log-{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&path);
    path
}

pub(crate) fn values<E: ottla_env::Env>(
    partition: &std::sync::Arc<PartitionLog<E>>,
) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    let offsets = partition.offsets();
    let mut from = offsets.local_log_start_offset.get();
    while from < offsets.log_end {
        let options = ReadOptions { max_bytes: 3000, min_one_batch: true, upper: offsets.log_end };
        let slices = partition.read_blocking(from, &options).unwrap();
        if slices.bytes == 0 {
            // A truncation may leave offsets without records at the end of the log.
            assert_eq!(slices.next_offset, from);
            break;
        }
        assert!(slices.next_offset > from, "a read returns a higher next offset");
        from = slices.next_offset;
        for one in batches(&slices.into_bytes()) {
            let (header, bytes) = one.unwrap();
            for record in records(&header, &bytes, 1 << 20).unwrap() {
                found.push(record.unwrap().value.unwrap().to_vec());
            }
        }
    }
    found
}

fn run(flush: FlushMode, orderly: bool, name: &str) {
    let path = folder(name);
    let scenario = {
        let path = path.clone();
        move |env: OsEnv| async move {
            let options = || ottla_log::DataDirOptions { flush, ..small(&path) };
            let mut expected = Vec::new();
            for round in 0..3 {
                let (dir, report) = DataDir::open(env.clone(), options()).unwrap();
                assert_eq!(report.partitions, usize::from(round > 0), "{report:?}");
                let partition = dir.create_partition(&id("orders", 1, 0), config()).unwrap();
                assert_eq!(values(&partition), expected, "round {round}, {report:?}");
                for number in 0..60u32 {
                    let value = [&number.to_be_bytes()[..], &[7; 300]].concat();
                    let append = AppendOptions::client(round, 1000 + i64::from(number));
                    let appended = loop {
                        match partition.append(batch(&[&value, &value], 1000), &append) {
                            Err(ottla_log::AppendError::Busy) => dir.wait_for_space().await,
                            other => break other.unwrap(),
                        }
                    };
                    expected.extend([value.clone(), value]);
                    dir.wait_durable(appended.lsn).await.unwrap();
                    assert_eq!(partition.offsets().high_watermark, expected.len() as i64);
                }
                assert_eq!(values(&partition), expected);
                if orderly {
                    dir.close().await;
                    assert!(partition.segments_count() > 1);
                } else {
                    dir.abandon().await;
                }
            }
        }
    };
    ottla_env::os::run(Some(1), scenario).unwrap();
    std::fs::remove_dir_all(&path).unwrap();
}

#[test]
fn wal_mode_survives_an_orderly_stop() {
    run(FlushMode::Wal, true, "wal-orderly");
}

#[test]
fn wal_mode_survives_a_kill() {
    run(FlushMode::Wal, false, "wal-killed");
}

#[test]
fn none_mode_survives_an_orderly_stop() {
    run(FlushMode::None, true, "none-orderly");
}

#[test]
fn none_mode_survives_a_kill() {
    run(FlushMode::None, false, "none-killed");
}

/// Goal: an append of any size that was refused as busy eventually succeeds.
#[test]
fn large_appends_get_room() {
    let sim = ottla_env::sim::Sim::new(4);
    let env = sim.node("n");
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env, small(std::path::Path::new("/data"))).unwrap();
        let config = ottla_log::LogConfig { segment_bytes: 50_000, ..config() };
        let partition = dir.create_partition(&id("large", 1, 0), config).unwrap();
        let mut last = 0;
        for number in 0..200usize {
            let value = vec![7; [100, 23_000, 9000, 300][number % 4]];
            last = loop {
                let append = AppendOptions::client(0, 1000);
                match partition.append(batch(&[&value], 1000), &append) {
                    Err(ottla_log::AppendError::Busy) => dir.wait_for_space().await,
                    other => break other.unwrap().lsn,
                }
            };
        }
        dir.wait_durable(last).await.unwrap();
        assert_eq!(values(&partition).len(), 200);
        dir.close().await;
        dir.wait_for_space().await;
    });
}

/// Goal: the first flush of a log keeps other files in the partition's folder, also if it is repeated after a kill. The
/// metadata log's folder has the quorum's votes too.
#[test]
fn a_first_flush_keeps_other_files() {
    let path = folder("others");
    let kept = path.join("orders-0").join("quorum-state");
    let scenario = {
        let path = path.clone();
        let kept = kept.clone();
        move |env: OsEnv| async move {
            for round in 0..3 {
                let (dir, _) = DataDir::open(env.clone(), small(&path)).unwrap();
                let partition = dir.create_partition(&id("orders", 1, 0), config()).unwrap();
                if round == 0 {
                    std::fs::create_dir_all(kept.parent().unwrap()).unwrap();
                    std::fs::write(&kept, "votes").unwrap();
                }
                let records = batch(&[&[round; 2_000]], 1000);
                let lsn = partition.append(records, &AppendOptions::client(0, 1000)).unwrap().lsn;
                dir.wait_durable(lsn).await.unwrap();
                if round == 0 {
                    dir.abandon().await
                } else {
                    dir.close().await
                }
                assert_eq!(std::fs::read_to_string(&kept).unwrap(), "votes", "round {round}");
                assert!(
                    kept.with_file_name("partition.metadata").try_exists().unwrap() || round == 0
                );
            }
        }
    };
    ottla_env::os::run(Some(1), scenario).unwrap();
    let _ = std::fs::remove_dir_all(&path);
}

/// Goal: if the disk is too slow, large appends wait once a few writes are queued. Small appends do not wait for them, and find
/// room.
#[test]
fn small_appends_go_before_large_ones_that_wait() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        let sim = ottla_env::sim::Sim::new(5);
        let env = sim.node("n");
        sim.block_on(async move {
            // With flush=wal the limit is the number of queued WAL groups. With flush=none it is the size of the buffers.
            let buffer_budget_bytes = 256 << 10;
            let wal_cap_bytes = 1 << 20;
            let path = std::path::Path::new("/data");
            let options = ottla_log::DataDirOptions {
                flush,
                buffer_budget_bytes,
                wal_cap_bytes,
                ..small(path)
            };
            let ahead = 16 * options.group_bytes as u64;
            let (dir, _) = DataDir::open(env, options).unwrap();
            let config = ottla_log::LogConfig { segment_bytes: 50_000, ..config() };
            let partition = dir.create_partition(&id("mixed", 1, 0), config).unwrap();
            dir.wait_durable(dir.staged()).await.unwrap();
            // Returns whether the append was accepted.
            let append = |length: usize| {
                let records = batch(&[&vec![7; length]], 1000);
                match partition.append(records, &AppendOptions::client(0, 1000)) {
                    Err(ottla_log::AppendError::Busy) => false,
                    other => other.is_ok_and(|appended| !appended.duplicate) || panic!("rejected"),
                }
            };
            // The test awaits nothing here, so neither the writer nor the flusher runs in flush=wal.
            let mut appended = 0;
            while append(6000) {
                appended += 1;
            }
            assert!(appended > 1, "large appends are accepted while there is room");
            if flush == FlushMode::Wal {
                let waiting = dir.staged() - dir.durable();
                assert!((ahead..ahead + 6200).contains(&waiting), "{waiting} bytes wait");
            }
            for _ in 0..10 {
                assert!(append(300), "small appends still have room");
                appended += 1;
            }
            dir.wait_for_space().await;
            while !append(6000) {
                dir.wait_for_space().await;
            }
            assert_eq!(values(&partition).len(), appended + 1);
            dir.close().await;
        });
    }
}

/// Goal: after a task has panicked, the node accepts no records. The next start has all acknowledged ones.
#[test]
fn a_failed_node_accepts_no_records_and_loses_none() {
    for flush in [FlushMode::Wal, FlushMode::None] {
        let path = folder("node-failed");
        let scenario = {
            let path = path.clone();
            move |env: OsEnv| async move {
                let options = || ottla_log::DataDirOptions { flush, ..small(&path) };
                let append = AppendOptions::client(0, 1000);
                let node = env.for_new_node();
                let (dir, _) = DataDir::open(node.clone(), options()).unwrap();
                let partition = dir.create_partition(&id("orders", 1, 0), config()).unwrap();
                let kept = partition.append(batch(&[b"kept"], 1000), &append).unwrap();
                dir.wait_durable(kept.lsn).await.unwrap();
                let deferred = AppendOptions { defer_write: true, ..append };
                let staged = partition.append(batch(&[b"staged"], 1000), &deferred).unwrap();
                let _panicked = node.spawn("unlucky", async { panic!("on purpose") }).await;
                dir.commit().await;
                // The write may have finished before the panic.
                let was_written = dir.wait_durable(staged.lsn).await.is_ok();
                partition.append(batch(&[b"refused"], 1000), &append).unwrap_err();
                dir.close().await;
                let (dir, _) = DataDir::open(env.for_new_node(), options()).unwrap();
                let partition = dir.partition(partition.id().topic_id, 0).unwrap();
                let found = values(&partition);
                // The second record may be there or not, unless it was acknowledged.
                assert_eq!(found[0], b"kept");
                assert!(!was_written || found.len() == 2, "{found:?}");
                assert!(found[1..].iter().all(|value| value == b"staged"), "{found:?}");
                dir.close().await;
            }
        };
        ottla_env::os::run(Some(1), scenario).unwrap();
        std::fs::remove_dir_all(&path).unwrap();
    }
}

/// Goal: every large append is acknowledged, although a commit does not wake a writer that is waiting for more bytes. Method: the
/// producers finish one after the other, so the writer also waits for bytes that never come.
#[test]
fn producers_with_large_appends_all_get_their_answers() {
    let path = folder("linger");
    let options = ottla_log::DataDirOptions::new(&path);
    let scenario = |env: OsEnv| async move {
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
        let producer = |rounds: usize| {
            let dir = dir.clone();
            let log = log.clone();
            let records = batch(&[&[7; 150_000]], 1000);
            env.spawn("producer", async move {
                let append = AppendOptions { defer_write: true, ..AppendOptions::client(0, 1000) };
                for _ in 0..rounds {
                    let lsn = log.append(records.clone(), &append).unwrap().lsn;
                    dir.commit().await;
                    dir.wait_durable(lsn).await.unwrap();
                }
            })
        };
        for task in [40, 60, 80].map(producer) {
            task.await.unwrap();
        }
        assert_eq!(log.offsets().high_watermark, 180);
        dir.close().await;
    };
    ottla_env::os::run(Some(2), scenario).unwrap();
    std::fs::remove_dir_all(path).unwrap();
}

/// Goal: a node with one network thread has group commit too. Method: all producers are ready before the first of them runs.
#[test]
fn producers_on_one_thread_share_their_writes() {
    const PRODUCERS: u64 = 40;
    let path = folder("one-thread");
    let options = ottla_log::DataDirOptions::new(&path);
    let scenario = |env: OsEnv| async move {
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
        let producer = |dir: DataDir<OsEnv>, log: std::sync::Arc<PartitionLog<OsEnv>>| async move {
            let append = AppendOptions { defer_write: true, ..AppendOptions::client(0, 1000) };
            let lsn = log.append(batch(&[b"order"], 1000), &append).unwrap().lsn;
            dir.commit().await;
            dir.wait_durable(lsn).await.unwrap();
        };
        producer(dir.clone(), log.clone()).await;
        let (before, _) = dir.writes();
        let start = {
            let env = env.clone();
            let dir = dir.clone();
            let log = log.clone();
            async move {
                let spawn = |_| env.spawn("producer", producer(dir.clone(), log.clone()));
                for task in Vec::from_iter((0..PRODUCERS).map(spawn)) {
                    task.await.unwrap();
                }
            }
        };
        env.spawn("producers", start).await.unwrap();
        let writes = dir.writes().0 - before;
        assert!(writes <= PRODUCERS / 4, "{writes} writes");
        assert_eq!(log.offsets().high_watermark.unsigned_abs(), PRODUCERS + 1);
        dir.close().await;
    };
    ottla_env::os::run(Some(1), scenario).unwrap();
    std::fs::remove_dir_all(path).unwrap();
}
