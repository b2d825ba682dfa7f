//! Goal: a transient disk error (ADR 1), such as a full disk, only costs time. Acknowledged records are there afterwards, and the
//! directory continues without a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::sim::{Call, DiskFault, Errno, LossPlan, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_log::{
    AppendError, AppendOptions, AsideReason, DataDir, DataDirOptions, FlushMode, PartitionLog,
    RemovalReason,
};
use ottla_protocol::ErrorCode;

use crate::basic::values;
use crate::world::{batch, config, id, small};

/// Longer than any pause between two attempts.
const TIME_LIMIT: Duration = Duration::from_secs(5);

fn value(number: u32) -> Vec<u8> {
    [&number.to_be_bytes()[..], &[number as u8; 500]].concat()
}

/// The response that the producer got for one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Answer {
    Acknowledged,
    /// The record was appended, and the producer still waits.
    Pending,
    Rejected,
}

async fn produce(
    env: &SimEnv,
    dir: &DataDir<SimEnv>,
    partition: &Arc<PartitionLog<SimEnv>>,
    number: u32,
) -> Answer {
    let records = batch(&[&value(number)], 1);
    let appended = loop {
        match partition.append(records.clone(), &AppendOptions::client(0, 1)) {
            Ok(appended) => break appended,
            Err(AppendError::Busy) => dir.wait_for_space().await,
            Err(AppendError::Refused { code, .. }) => {
                assert_eq!(code, ErrorCode::KafkaStorageError, "the code is retriable");
                return Answer::Rejected;
            }
            Err(error) => panic!("{error}"),
        }
    };
    match env.timeout(TIME_LIMIT, dir.wait_durable(appended.lsn)).await {
        Ok(durable) => durable.map(|()| Answer::Acknowledged).unwrap(),
        Err(_elapsed) => Answer::Pending,
    }
}

fn reopened(disk: &SimDisk, options: &DataDirOptions) -> Vec<Vec<u8>> {
    let sim = Sim::new(1);
    let env = sim.node_on("n", disk.after(&LossPlan::lose_all()));
    let options = options.clone();
    let (dir, _) = sim.block_on(async move { DataDir::open(env, options) }).unwrap();
    values(&dir.partitions()[0])
}

/// Checks that `seen` has all acknowledged records in order, no rejected ones, and no others that were not sent.
fn check_records(seen: &[Vec<u8>], answers: &[(u32, Answer)]) {
    let mut seen = seen.iter().peekable();
    for (number, answer) in answers {
        let is_there = seen.next_if(|found| **found == value(*number)).is_some();
        assert!(is_there || *answer != Answer::Acknowledged, "record {number} is lost");
        assert!(
            !is_there || *answer != Answer::Rejected,
            "record {number} was rejected but is there"
        );
    }
    assert_eq!(seen.next(), None, "a record was not sent, is there twice, or is out of order");
}

/// Fills a disk of `capacity` KiB and checks its content after a crash. Then makes room and continues.
fn fill(capacity: u64, flush: FlushMode) {
    let sim = Sim::new(capacity);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = DataDirOptions { flush, ..small(Path::new("/data")) };
    let (dir, _) = {
        let env = env.clone();
        let options = options.clone();
        sim.block_on(async move { DataDir::open(env, options) }).unwrap()
    };
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    disk.set_capacity(capacity << 10);
    let mut answers = Vec::new();
    sim.block_on(async {
        for number in 0..900 {
            answers.push((number, produce(&env, &dir, &partition, number).await));
            if answers[number as usize].1 == Answer::Rejected {
                break;
            }
        }
    });
    let count = |what| answers.iter().filter(|(_, answer)| *answer == what).count();
    assert!(count(Answer::Acknowledged) > 0 && count(Answer::Rejected) == 1, "{answers:?}");
    assert_eq!(dir.failed(), None, "a full disk does not take the directory offline");
    disk.set_capacity(1 << 40);
    if flush == FlushMode::Wal {
        check_records(&reopened(&disk, &options), &answers);
    }
    sim.block_on(async {
        env.sleep(TIME_LIMIT).await;
        dir.wait_durable(dir.staged()).await.unwrap();
        for number in 1000..1200 {
            let now = produce(&env, &dir, &partition, number).await;
            assert_eq!(now, Answer::Acknowledged, "the directory continues by itself");
            answers.push((number, now));
        }
    });
    // Records that were appended are kept, even if the producer got no response.
    answers
        .iter_mut()
        .filter(|(_, answer)| *answer == Answer::Pending)
        .for_each(|one| one.1 = Answer::Acknowledged);
    check_records(&values(&partition), &answers);
    sim.block_on(async { dir.close().await });
    check_records(&reopened(&disk, &options), &answers);
}

#[test]
fn a_directory_continues_after_its_disk_was_full() {
    for capacity in (60..400).step_by(43) {
        fill(capacity, FlushMode::Wal);
        fill(capacity, FlushMode::None);
    }
}

/// Transient errors, each with the system calls that can return it. A failed sync is final, except if the folder could not be
/// opened. `EINTR` is not listed, because the environment retries those calls itself.
const CONDITIONS: [(Errno, &[Call]); 5] = [
    (Errno::NoMemory, &[Call::Open, Call::MakeDir, Call::ReadDir, Call::Allocate, Call::Write]),
    (Errno::SystemFiles, &[Call::Open, Call::ReadDir, Call::Remove, Call::SyncDir]),
    (Errno::ProcessFiles, &[Call::Open, Call::ReadDir, Call::Remove, Call::SyncDir]),
    (Errno::NoSpace, &[Call::Open, Call::MakeDir, Call::Allocate, Call::Rename, Call::Write]),
    (Errno::Quota, &[Call::Open, Call::MakeDir, Call::Allocate, Call::SetLength, Call::Write]),
];

/// Goal: every step can be retried after a transient error: appends, flushes, checkpoints, rolls, truncations, retention and
/// deletions.
#[test]
fn any_step_may_be_repeated() {
    let mut struck = 0;
    for (errno, calls) in CONDITIONS {
        for call in calls {
            for (skip, times) in [(0, 1), (3, 3), (11, 1), (24, 5)] {
                let fault = DiskFault::new(errno).on(&[*call]).after(skip).times(times);
                struck += u64::from(live_through(fault) > 0);
            }
        }
    }
    assert!(struck > 50, "only {struck} of the faults were met by a call");
}

/// Runs a workload on a disk with an injected fault. Returns how many calls hit the fault.
fn live_through(fault: DiskFault) -> u64 {
    let text = format!("{fault:?}");
    let sim = Sim::new(3);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = small(Path::new("/data"));
    let (dir, _) = {
        let env = env.clone();
        let options = options.clone();
        sim.block_on(async move { DataDir::open(env, options) }).unwrap()
    };
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    let doomed = dir.create_partition(&id("gone", 1, 0), config()).unwrap();
    disk.plan(fault);
    let mut answers = Vec::new();
    sim.block_on(async {
        for number in 0..70 {
            answers.push((number, produce(&env, &dir, &partition, number).await));
            if number < 12 {
                produce(&env, &dir, &doomed, number).await;
            }
            if number == 25 {
                dir.delete_partition(
                    doomed.id().topic_id,
                    0,
                    ottla_log::RemovalReason::TopicDeleted,
                )
                .unwrap();
            }
            if number == 45 {
                // Rejected records have no offsets, so take the offset from the high watermark and not from the record's number.
                let committed = partition.offsets().high_watermark;
                partition.delete_records_before(committed - 10).unwrap();
            }
            env.sleep(Duration::from_millis(120)).await;
        }
    });
    assert_eq!(dir.failed(), None, "{text}");
    let seen = values(&partition);
    sim.block_on(async { dir.close().await });
    let struck = disk.struck_calls();
    disk.clear_faults();
    assert_eq!(reopened(&disk, &options), seen, "{text}");
    let last = &answers[answers.len() - seen.len()..];
    assert!(
        answers.iter().all(|(_, answer)| *answer == Answer::Acknowledged),
        "{text}: {answers:?}"
    );
    check_records(&seen, last);
    let left = disk.read_dir(Path::new("/data")).unwrap();
    assert!(left.iter().all(|entry| !entry.name.starts_with("gone")), "{text}: {left:?}");
    struck
}

/// Goal: clients are accepted soon after the last error, even if no flush is due for a long time.
#[test]
fn clients_do_not_wait_for_the_next_flush_after_an_error() {
    for times in (10..100).step_by(3) {
        let sim = Sim::new(times);
        let env = sim.node("n");
        let disk = sim.disk("n");
        let options = DataDirOptions { flush_age_ms: 600_000, ..small(Path::new("/data")) };
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
        sim.block_on(async {
            assert_eq!(produce(&env, &dir, &partition, 0).await, Answer::Acknowledged);
            disk.plan(DiskFault::new(Errno::NoSpace).on(&[Call::Write]).times(times));
            produce(&env, &dir, &partition, 1).await;
            while disk.struck_calls() < times {
                env.sleep(Duration::from_millis(100)).await;
            }
            env.sleep(TIME_LIMIT).await;
            let now = produce(&env, &dir, &partition, 2).await;
            assert_eq!(now, Answer::Acknowledged, "after {times} errors");
        });
    }
}

/// Goal: entries of a failed sync never count as stable, although the next sync would succeed.
#[test]
fn a_failed_sync_is_final_without_a_flush_of_each_write() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = DataDirOptions { flush: FlushMode::None, ..small(Path::new("/data")) };
    let (dir, _) = DataDir::open(env, options).unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    sim.block_on(async {
        dir.wait_stable(dir.staged()).await.unwrap();
        let stable = dir.stable();
        partition.append(batch(&[b"a"], 1000), &AppendOptions::client(0, 1000)).unwrap();
        disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::SyncData, Call::SyncAll]).times(1));
        assert!(dir.wait_stable(dir.staged()).await.is_err());
        assert!(dir.wait_stable(dir.staged()).await.is_err());
        assert_eq!(dir.stable(), stable);
    });
}

/// Goal: no checkpoint follows a failed sync of a segment, so the next start has the records from the write-ahead log.
#[test]
fn a_failed_sync_of_a_segment_prevents_the_checkpoint() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = small(Path::new("/data"));
    let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    sim.block_on(async {
        assert_eq!(produce(&env, &dir, &partition, 0).await, Answer::Acknowledged);
        disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::SyncData]).at("0.log"));
        dir.close().await;
    });
    assert_eq!(disk.struck_calls(), 1);
    assert!(reopened(&disk, &options) == [value(0)], "the record is lost");
}

/// Goal: a restart does not trust bytes whose sync has failed, although the page cache still has them. Method: a direct append writes
/// an acknowledged record and a new one, and its sync fails. The process starts again, and then the power fails.
#[test]
fn a_restart_writes_the_bytes_of_a_failed_sync_again() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options =
        DataDirOptions { direct_append_bytes_min: Some(2000), ..small(Path::new("/data")) };
    let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    let large = vec![7; 2000];
    sim.block_on(async {
        assert_eq!(produce(&env, &dir, &partition, 0).await, Answer::Acknowledged);
        // A direct append needs the folder, which the first checkpoint creates.
        env.sleep(Duration::from_secs(120)).await;
        assert_eq!(produce(&env, &dir, &partition, 1).await, Answer::Acknowledged);
        disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::SyncData]).at("0.log").times(1));
        let appended = partition.append(batch(&[&large], 1), &AppendOptions::client(0, 1));
        assert!(dir.wait_durable(appended.unwrap().lsn).await.is_err());
    });
    sim.kill("n");
    let (dir, _) = DataDir::open(sim.restart("n"), options.clone()).unwrap();
    sim.block_on(dir.close());
    assert!(reopened(&sim.disk("n"), &options) == [value(0), value(1), large], "records are lost");
}

/// Goal: the same holds with `flush=none`, where the segments have the only copy. Method: the sync of a shutdown fails.
#[test]
fn a_restart_writes_the_bytes_of_a_failed_sync_again_without_flushes() {
    let sim = Sim::new(1);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = DataDirOptions {
        flush: FlushMode::None,
        direct_append_bytes_min: Some(2000),
        ..small(Path::new("/data"))
    };
    let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    sim.block_on(async {
        assert_eq!(produce(&env, &dir, &partition, 0).await, Answer::Acknowledged);
        env.sleep(Duration::from_secs(120)).await;
        assert_eq!(produce(&env, &dir, &partition, 1).await, Answer::Acknowledged);
        disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::SyncData]).at("0.log").times(1));
        dir.close().await;
        assert!(dir.failed().is_some());
    });
    sim.kill("n");
    let (dir, _) = DataDir::open(sim.restart("n"), options.clone()).unwrap();
    sim.block_on(dir.close());
    assert!(dir.failed().is_none());
    assert!(reopened(&sim.disk("n"), &options) == [value(0), value(1)], "records are lost");
}

/// Goal: a retried write of the write-ahead log has the same bytes. Here the write reports an error although it was carried out,
/// and more records arrive before the retry. With those, the write would go to the next file, and recovery would find two WAL
/// groups for one position.
#[test]
fn a_retried_write_of_the_log_has_the_same_group() {
    for earlier in 0..12 {
        let sim = Sim::new(3);
        let env = sim.node("n");
        let disk = sim.disk("n");
        let options =
            DataDirOptions { direct_append_bytes_min: Some(1), ..small(Path::new("/data")) };
        let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
        let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
        sim.block_on(async {
            for number in 0..=earlier {
                produce(&env, &dir, &partition, number).await;
                env.sleep(Duration::from_secs(2)).await;
            }
            disk.plan(DiskFault::late(Errno::NoSpace).on(&[Call::Write]).at("/wal/").times(3));
            partition.append(batch(&[b"retried"], 1), &AppendOptions::client(0, 1)).unwrap();
            while disk.struck_calls() == 0 {
                env.sleep(Duration::from_micros(100)).await;
            }
            // This partition has no folder yet, so the write-ahead log must hold its records.
            let other = dir.create_partition(&id("u", 2, 0), config()).unwrap();
            for _ in 0..3 {
                other.append(batch(&[&[7; 3000]], 1), &AppendOptions::client(0, 1)).unwrap();
            }
            partition.append(batch(&[b"later"], 1), &AppendOptions::client(0, 1)).unwrap();
            dir.wait_durable(dir.staged()).await.unwrap();
        });
        assert!(reopened(&disk, &options) == values(&partition), "after {earlier} records");
    }
}

/// Goal: with `flush=none`, a killed process keeps later records if a checkpoint came between a failed write of the write-ahead log
/// and its retry. The write-ahead log must refer to the segments again after that checkpoint.
#[test]
fn a_checkpoint_before_a_retried_write_loses_no_later_records() {
    let sim = Sim::new(3);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let options = DataDirOptions {
        flush: FlushMode::None,
        direct_append_bytes_min: Some(1),
        ..small(Path::new("/data"))
    };
    let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    sim.block_on(async {
        for number in 0..3 {
            produce(&env, &dir, &partition, number).await;
            env.sleep(Duration::from_secs(2)).await;
        }
        disk.plan(DiskFault::new(Errno::NoMemory).on(&[Call::Write]).at("/wal/").times(4));
        let deferred = AppendOptions { defer_write: true, ..AppendOptions::client(0, 1) };
        partition.append(batch(&[b"retried"], 1), &deferred).unwrap();
        // Add an entry that is not an append. Without it, `flush=none` would skip the write altogether.
        partition.assign_leader_epoch(1).unwrap();
        dir.wait_durable(dir.staged()).await.unwrap();
        let later = partition.append(batch(&[b"later"], 1), &AppendOptions::client(1, 1));
        dir.wait_durable(later.unwrap().lsn).await.unwrap();
    });
    let sim = Sim::new(1);
    let (found, _) =
        DataDir::open(sim.node_on("n", disk.after(&LossPlan::kill())), options).unwrap();
    assert!(values(&found.partitions()[0]) == values(&partition));
}

/// Goal: if a log ends after its first flush has created only a part of its folder, that folder is removed too. The replica may
/// have moved, and Apache Kafka does not start with a partition in two directories.
#[test]
fn a_partly_made_folder_goes_with_its_log() {
    for is_set_aside in [false, true] {
        let sim = Sim::new(3);
        let env = sim.node("n");
        let disk = sim.disk("n");
        let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
        let id = id("t", 1, 0);
        let folder = Path::new("/data/t-0");
        let partition = dir.create_partition(&id, config()).unwrap();
        let fault = DiskFault::new(Errno::NoSpace).on(&[Call::Write]);
        disk.plan(fault.at("t-0/partition.metadata").times(1_000_000));
        sim.block_on(async {
            assert_eq!(produce(&env, &dir, &partition, 0).await, Answer::Acknowledged);
            env.sleep(TIME_LIMIT).await;
            assert!(disk.try_exists(folder).unwrap());
            if is_set_aside {
                dir.set_aside(id.topic_id, 0, AsideReason::Duplicate).unwrap();
            } else {
                dir.delete_partition(id.topic_id, 0, RemovalReason::Moved).unwrap();
            }
            dir.close().await;
        });
        assert!(!disk.try_exists(folder).unwrap(), "set aside: {is_set_aside}");
        assert_eq!(dir.aside().len(), usize::from(is_set_aside));
    }
}

/// A disk of two MiB with a data directory.
struct SmallDisk {
    sim: Sim,
    env: SimEnv,
    disk: SimDisk,
    dir: DataDir<SimEnv>,
}

impl SmallDisk {
    const BYTES: u64 = 2 << 20;

    fn new() -> SmallDisk {
        let sim = Sim::new(5);
        let env = sim.node("n");
        let disk = sim.disk("n");
        disk.set_capacity(SmallDisk::BYTES);
        let opened = DataDir::open(env.clone(), small(Path::new("/data")));
        SmallDisk { sim, env, disk, dir: opened.unwrap().0 }
    }

    /// Appends until clients are rejected.
    fn fill(&self, partition: &Arc<PartitionLog<SimEnv>>, records: u32) -> Vec<(u32, Answer)> {
        let mut answers = Vec::new();
        self.sim.block_on(async {
            for number in 0..records {
                answers.push((number, produce(&self.env, &self.dir, partition, number).await));
                if answers[number as usize].1 == Answer::Rejected {
                    break;
                }
            }
        });
        answers
    }

    fn free(&self) -> u64 {
        self.disk.space(Path::new("/data")).unwrap().0
    }
}

/// Goal: clients are rejected while there is still room for the node's own work. They are accepted again once a
/// deletion has made room.
#[test]
fn clients_leave_room_for_the_node() {
    let small = SmallDisk::new();
    let create = |topic| small.dir.create_partition(&id(topic, 1, 0), config()).unwrap();
    let first = create("first");
    let second = create("second");
    let groups = create("__groups");
    assert_eq!(small.fill(&first, 1500).last(), Some(&(1499, Answer::Acknowledged)));
    let answers = small.fill(&second, 9000);
    assert_eq!(answers.last().unwrap().1, Answer::Rejected);
    assert!(small.free() > 16 << 10, "{} bytes are left", small.free());
    small.sim.block_on(async {
        for number in 0..20 {
            let commit = AppendOptions::coordinator(0, 1);
            let appended = groups.append(batch(&[&value(number)], 1), &commit).unwrap();
            small.dir.wait_durable(appended.lsn).await.unwrap();
        }
        small
            .dir
            .delete_partition(first.id().topic_id, 0, ottla_log::RemovalReason::TopicDeleted)
            .unwrap();
        small.env.sleep(TIME_LIMIT).await;
        let now = produce(&small.env, &small.dir, &second, 1_000_000).await;
        assert_eq!(now, Answer::Acknowledged, "the deletion made room: {}", small.free());
    });
    assert_eq!(values(&groups).len(), 20);
}

/// Goal: a node that was killed on a full disk starts again, even if other programs have taken the last free byte.
#[test]
fn a_start_finds_room_on_a_full_disk() {
    let small = SmallDisk::new();
    let partition = small.dir.create_partition(&id("t", 1, 0), config()).unwrap();
    let answers = small.fill(&partition, 9000);
    let junk = small.disk.open(Path::new("/junk"), &OpenOptions::read_write_create()).unwrap();
    junk.allocate(small.free()).unwrap();
    let left = small.disk.after(&LossPlan::kill());
    left.set_capacity(SmallDisk::BYTES);
    let sim = Sim::new(6);
    let env = sim.node_on("n", left.clone());
    let options = crate::world::small(Path::new("/data"));
    let (dir, report) = sim.block_on(async { DataDir::open(env, options) }).unwrap();
    assert_eq!(report.case, "Replay");
    check_records(&values(&dir.partitions()[0]), &answers);
}
