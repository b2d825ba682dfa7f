//! Goal: a log that is set aside (moved to a `-stray` folder) keeps all its records through a crash at any moment. It is deleted
//! only when its retention ends or the disk is short of space.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::os::OsEnv;
use ottla_env::sim::{LossPlan, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env};
use ottla_log::{
    AppendError, AppendOptions, AsideLog, AsideReason, BatchOrigin, DataDir, DataDirOptions,
    PartitionLog, RemovalReason, inspect,
};
use ottla_protocol::records::{batches, records};

use crate::basic::values;
use crate::world::{batch, config, id, small};

pub(crate) type Log = Arc<PartitionLog<SimEnv>>;

fn options() -> DataDirOptions {
    DataDirOptions { aside_retention_ms: 60_000, ..small(Path::new("/data")) }
}

/// Appends one record of 1,000 bytes for each number, and waits for each.
pub(crate) async fn write(dir: &DataDir<SimEnv>, log: &Log, numbers: std::ops::Range<u8>) {
    for number in numbers {
        let appended = loop {
            match log.append(batch(&[&[number; 1000]], 1000), &AppendOptions::client(0, 1000)) {
                Err(AppendError::Busy) => dir.wait_for_space().await,
                other => break other.unwrap(),
            }
        };
        dir.wait_durable(appended.lsn).await.unwrap();
    }
}

pub(crate) fn numbers(log: &Log) -> Vec<u8> {
    values(log).iter().map(|value| value[0]).collect()
}

/// The numbers in the segments of a set-aside log, as Kafka's tools would read them.
pub(crate) fn numbers_aside(disk: &SimDisk, log: &AsideLog) -> Vec<u8> {
    let mut found = Vec::new();
    for entry in disk.read_dir(&log.path).unwrap().iter().filter(|one| one.name.ends_with(".log")) {
        let bytes = disk.read_file(&log.path.join(&entry.name), 1 << 20).unwrap();
        for (header, batch) in batches(&bytes.into()).map(Result::unwrap) {
            let each = records(&header, &batch, 1 << 20).unwrap();
            found.extend(each.map(|record| record.unwrap().value.unwrap()[0]));
        }
    }
    found
}

/// Goal: a power cut while a log is set aside loses no record. A new log reuses the partition's name at once, either for the same
/// topic or for a recreated topic with another id.
#[test]
fn a_power_cut_leaves_each_record_in_the_log_or_aside() {
    for (count, incarnation, direct_append_bytes_min) in
        [(2, 1, usize::MAX), (14, 2, usize::MAX), (14, 1, 1)]
    {
        let options =
            DataDirOptions { direct_append_bytes_min: Some(direct_append_bytes_min), ..options() };
        let sim = Sim::new(3);
        let env = sim.node("n");
        let recording = sim.disk("n").record();
        let old = id("t", 1, 0);
        let new = id("t", incarnation, 0);
        let (dir, _) = DataDir::open(env, options.clone()).unwrap();
        let log = dir.create_partition(&old, config()).unwrap();
        sim.block_on(write(&dir, &log, 0..count));
        let begun = recording.len();
        dir.set_aside(old.topic_id, 0, AsideReason::NameTaken).unwrap();
        let ended = recording.len();
        let log = dir.create_partition(&new, config()).unwrap();
        sim.block_on(write(&dir, &log, 100..112));
        let written = recording.len();
        sim.block_on(dir.close());
        for prefix in begun..=recording.len() {
            for plan in [
                LossPlan::kill(),
                LossPlan::lose_all(),
                LossPlan::seeded(prefix as u64).in_flight(),
            ] {
                let sim = Sim::new(1);
                let disk = recording.state_at(prefix, &plan);
                // The operator can read the set-aside log even before recovery has finished its folder.
                for aside in inspect::aside_logs(&disk, &options.path).unwrap() {
                    let mut offsets = Vec::new();
                    inspect::read_aside(&disk, &aside, |header, _| {
                        offsets.push(header.base_offset);
                        true
                    })
                    .unwrap();
                    assert!(offsets.into_iter().eq(0..count.into()), "{count}, effect {prefix}");
                }
                let (dir, _) =
                    DataDir::open(sim.node_on("n", disk.clone()), options.clone()).unwrap();
                let live: Vec<u8> = dir.partitions().iter().flat_map(numbers).collect();
                let (all, case): (Vec<u8>, _) =
                    ((0..count).collect(), format!("{count}, effect {prefix}, {plan:?}"));
                assert_eq!(dir.losses(), [], "{case}");
                let [aside] = &dir.aside()[..] else {
                    assert_eq!((live, dir.aside(), prefix < ended), (all, vec![], true), "{case}");
                    continue;
                };
                let facts = (aside.topic_id, aside.reason, aside.offsets.clone());
                assert_eq!(
                    facts,
                    (old.topic_id, AsideReason::NameTaken, 0..count.into()),
                    "{case}"
                );
                assert_eq!(numbers_aside(&disk, aside), all, "{case}");
                let later: Vec<u8> = (100..112).collect();
                // Until its Delete entry is durable, the old log is also recovered, if the write-ahead log has all its records.
                let is_kept = live == all && prefix < written;
                assert!(
                    is_kept || later.starts_with(&live) && (prefix < written || live == later),
                    "{case}: {live:?}"
                );
            }
        }
    }
}

#[test]
fn a_follower_saves_the_committed_records_that_it_truncates() {
    let sim = Sim::new(3);
    let (dir, _) = DataDir::open(sim.node("n"), options()).unwrap();
    let log = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    log.set_replicated(true).unwrap();
    sim.block_on(write(&dir, &log, 0..14));
    log.advance_high_watermark(12);
    log.follow(1);
    log.truncate_following(1, 13).unwrap();
    assert_eq!(dir.aside(), [], "these records were not committed");
    log.truncate_following(1, 5).unwrap();
    log.restart_following(1, 2).unwrap();
    let saved: Vec<_> =
        dir.aside().iter().map(|one| (one.reason, numbers_aside(&sim.disk("n"), one))).collect();
    let cut = AsideReason::Truncated;
    assert_eq!(saved, [(cut, (5..13).collect()), (cut, vec![2, 3, 4])]);
    assert_eq!(dir.removals(RemovalReason::LeaderTruncation), 3);
}

#[test]
fn other_records_with_the_same_offsets_and_epoch_are_saved_too() {
    let sim = Sim::new(3);
    let (dir, _) = DataDir::open(sim.node("n"), options()).unwrap();
    let log = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    log.set_replicated(true).unwrap();
    log.follow(1);
    for number in [7, 8] {
        let mut bytes = batch(&[&[number]], 1000).to_vec();
        ottla_protocol::records::set_leader_epoch(&mut bytes, 1);
        let copied =
            AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(1, 1000) };
        let lsn = log.append(bytes.into(), &copied).unwrap().lsn;
        sim.block_on(dir.wait_durable(lsn)).unwrap();
        log.advance_high_watermark(1);
        log.truncate_following(1, 0).unwrap();
    }
    let saved: Vec<_> = dir.aside().iter().map(|one| numbers_aside(&sim.disk("n"), one)).collect();
    assert_eq!(saved, [[7], [8]]);
}

#[test]
fn set_aside_logs_go_after_their_time_or_for_space() {
    let sim = Sim::new(3);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let (dir, _) = DataDir::open(env, options()).unwrap();
    let kafkas = Path::new("/data/k-0.0123456789abcdef0123456789abcdef-stray");
    disk.create_dir_all(kafkas).unwrap();
    for topic in ["a", "b"] {
        let log = dir.create_partition(&id(topic, 1, 0), config()).unwrap();
        sim.block_on(write(&dir, &log, 0..3));
        dir.set_aside(log.id().topic_id, 0, AsideReason::NotAssigned).unwrap();
        sim.advance(Duration::from_secs(25));
    }
    let first = dir.aside()[0].path.clone();
    sim.block_on(dir.close());
    let (dir, _) = DataDir::open(sim.node_on("m", disk.clone()), options()).unwrap();
    let state = || {
        let mut topics: Vec<String> = dir.aside().into_iter().map(|one| one.topic).collect();
        topics.sort();
        (
            topics.concat(),
            dir.removals(RemovalReason::AsideExpired),
            dir.removals(RemovalReason::AsideForSpace),
        )
    };
    assert_eq!(state(), ("abk".to_owned(), 0, 0));
    sim.advance(Duration::from_secs(15));
    assert_eq!(state(), ("bk".to_owned(), 1, 0));
    assert!(!disk.try_exists(&first).unwrap());
    let (free, total) = dir.space().unwrap();
    disk.set_capacity(total - free);
    sim.advance(Duration::from_secs(5));
    assert_eq!(state(), ("k".to_owned(), 1, 1));
}

/// A partition's folder may be a symbolic link. Its target must survive, because an operator may link to it again.
#[test]
fn a_set_aside_link_expires_without_its_target() {
    let root = std::env::temp_dir().join(format!("ottla-log-link-{}", std::process::id()));
    let data = root.join("data");
    let target = root.join("elsewhere");
    let segment = target.join("00000000000000000000.log");
    let scenario = move |env: OsEnv| async move {
        let options = DataDirOptions { aside_retention_ms: 0, ..small(&data) };
        let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
        let log = dir.create_partition(&id("t", 1, 0), config()).unwrap();
        log.append(batch(&[b"kept"], 1000), &AppendOptions::client(0, 1000)).unwrap();
        dir.close().await;
        drop((log, dir));
        std::fs::rename(data.join("t-0"), &target).unwrap();
        std::os::unix::fs::symlink(&target, data.join("t-0")).unwrap();
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        dir.set_aside(id("t", 1, 0).topic_id, 0, AsideReason::NotAssigned).unwrap();
        dir.commit().await;
        let expired = async {
            while !dir.aside().is_empty() {
                env.sleep(Duration::from_millis(20)).await;
            }
        };
        env.timeout(Duration::from_secs(60), expired).await.expect("the link expires");
        dir.close().await;
        let names = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(names.filter(|name| name.to_string_lossy().starts_with("t-0")).count(), 0);
    };
    ottla_env::os::run(Some(1), scenario).unwrap();
    assert!(segment.exists());
    std::fs::remove_dir_all(root).unwrap();
}
