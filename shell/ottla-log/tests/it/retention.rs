//! Goal: records expire on time, even if nothing is appended.

use std::path::Path;
use std::time::Duration;

use ottla_env::sim::Sim;
use ottla_env::{Disk, Env};
use ottla_log::{AppendOptions, DataDir, DataDirOptions, LogConfig};

use crate::world::{batch, config, id, small};

#[test]
fn an_idle_log_expires() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let options = DataDirOptions { retention_check_ms: 1000, ..small(Path::new("/data")) };
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let config = LogConfig { retention_ms: 60_000, ..config() };
        let partition = dir.create_partition(&id("t", 1, 0), config).unwrap();
        let now_ms = env.wall_ms();
        partition.append(batch(&[b"old"], now_ms), &AppendOptions::client(0, now_ms)).unwrap();
        env.sleep(Duration::from_secs(50)).await;
        assert_eq!(
            (partition.offsets().local_log_start_offset.get(), partition.offsets().log_end),
            (0, 1)
        );
        env.sleep(Duration::from_secs(30)).await;
        assert_eq!(
            (partition.offsets().local_log_start_offset.get(), partition.offsets().log_end),
            (1, 1)
        );

        // A changed setting is applied soon, too.
        let now_ms = env.wall_ms();
        partition.append(batch(&[b"new"], now_ms), &AppendOptions::client(0, now_ms)).unwrap();
        env.sleep(Duration::from_secs(20)).await;
        assert_eq!(
            (partition.offsets().local_log_start_offset.get(), partition.offsets().log_end),
            (1, 2)
        );
        partition.set_config(LogConfig { retention_ms: 10_000, ..LogConfig::default() });
        env.sleep(Duration::from_secs(5)).await;
        assert_eq!(
            (partition.offsets().local_log_start_offset.get(), partition.offsets().log_end),
            (2, 2)
        );
    });
}

/// Goal: `segment.ms` also rolls a segment that began before a restart, so that its records can expire.
#[test]
fn a_busy_log_expires_after_a_restart() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let mut starts = Vec::new();
        for appends in [1, 10] {
            let options = DataDirOptions { retention_check_ms: 1000, ..small(Path::new("/data")) };
            let (dir, _) = DataDir::open(env.clone(), options).unwrap();
            let config = LogConfig { segment_ms: 25_000, retention_ms: 75_000, ..config() };
            let partition = dir.create_partition(&id("t", 1, 0), config).unwrap();
            for _ in 0..appends {
                let now_ms = env.wall_ms();
                let options = AppendOptions::client(0, now_ms);
                partition.append(batch(&[b"v"], now_ms), &options).unwrap();
                env.sleep(Duration::from_secs(10)).await;
            }
            starts.push(partition.offsets().local_log_start_offset.get());
            dir.close().await;
        }
        assert_eq!(starts, [0, 3]);
    });
}

#[test]
fn a_log_with_the_default_segment_size_stays_within_twice_its_limit() {
    const LIMIT: u64 = 3_000_000;
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env.clone(), DataDirOptions::new("/data")).unwrap();
        let retention_bytes = LIMIT.cast_signed();
        let config =
            LogConfig { retention_bytes, adapts_segment_bytes: true, ..LogConfig::default() };
        let partition = dir.create_partition(&id("t", 1, 0), config).unwrap();
        let records = batch(&[&vec![7; 200_000]], env.wall_ms());
        for _ in 0..60 {
            let appended =
                partition.append(records.clone(), &AppendOptions::client(0, env.wall_ms()));
            dir.wait_durable(appended.unwrap().lsn).await.unwrap();
        }
        env.sleep(Duration::from_secs(15)).await;
        assert!(
            (LIMIT..2 * LIMIT).contains(&partition.size_in_bytes()),
            "{}",
            partition.size_in_bytes()
        );
    });
}

#[test]
fn the_files_of_a_growing_log_stay_within_twice_its_limit() {
    const LIMIT: u64 = 3_000_000;
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env.clone(), DataDirOptions::new("/data")).unwrap();
        let retention_bytes = LIMIT.cast_signed();
        let config =
            LogConfig { retention_bytes, adapts_segment_bytes: true, ..LogConfig::default() };
        let partition = dir.create_partition(&id("t", 1, 0), config).unwrap();
        let records = batch(&[&vec![7; 50_000]], env.wall_ms());
        let folder = Path::new("/data/t-0");
        for tenth_of_second in 0..400 {
            let appended =
                partition.append(records.clone(), &AppendOptions::client(0, env.wall_ms()));
            dir.wait_durable(appended.unwrap().lsn).await.unwrap();
            env.sleep(Duration::from_millis(100)).await;
            // The first flush comes after ten seconds.
            if tenth_of_second > 150 {
                let files = env.disk().read_dir(folder).unwrap().into_iter();
                let length = |name: String| env.disk().metadata(&folder.join(name)).unwrap().len;
                let bytes: u64 = files.map(|file| length(file.name)).sum();
                assert!(bytes < 2 * LIMIT, "{bytes} after {tenth_of_second}");
            }
        }
    });
}
