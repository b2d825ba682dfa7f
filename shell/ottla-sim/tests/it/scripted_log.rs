//! Regression tests for rare orders of events that have broken the log. Each test forces its order, so it does not depend on a
//! seed.

#![allow(clippy::unwrap_used)] // Unwrapping fails the test.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::sim::{Call, DiskFault, Errno, LossPlan, Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_log::{
    AppendError, AppendOptions, DataDir, DataDirOptions, LogConfig, PartitionLog, RemovalReason,
    TopicIdPartition,
};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

/// Pause between two checks of the checkpoint file.
const STEP: Duration = Duration::from_micros(20);
const NODE: &str = "n";
/// The time limit of a test. It is longer than any backoff of the log between two attempts.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Opens a data directory whose files are so small that a few appends fill them.
fn open(env: SimEnv) -> DataDir<SimEnv> {
    let options = DataDirOptions {
        wal_file_bytes: 64 << 10,
        wal_cap_bytes: 256 << 10,
        reserve_bytes: 16 << 10,
        group_bytes: 4 << 10,
        flush_bytes: 8 << 10,
        checkpoint_bytes: 16 << 10,
        ..DataDirOptions::new(Path::new("/data"))
    };
    DataDir::open(env, options).unwrap().0
}

fn id(partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic: "t".into(), topic_id: Uuid([7; 16]), partition }
}

fn create(dir: &DataDir<SimEnv>, partition: i32) -> Arc<PartitionLog<SimEnv>> {
    dir.create_partition(&id(partition), LogConfig::default()).unwrap()
}

/// Appends a record of this size, and waits until it is durable.
async fn append(dir: &DataDir<SimEnv>, partition: &Arc<PartitionLog<SimEnv>>, bytes: usize) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(1, None, Some(&vec![1; bytes]), &[]);
    let batch = builder.build();
    loop {
        match partition.append(batch.clone(), &AppendOptions::client(0, 1)) {
            Ok(appended) => return dir.wait_durable(appended.lsn).await.unwrap(),
            Err(AppendError::Busy) => dir.wait_for_space().await,
            // The disk has a fault. A client would retry; this call just never completes.
            Err(AppendError::Refused { .. }) => std::future::pending().await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Goal: files of the write-ahead log are freed later if their removal fails at first.
#[test]
fn a_full_log_goes_on_once_its_files_can_be_removed() {
    let sim = Sim::new(1);
    let env = sim.node(NODE);
    let disk = sim.disk(NODE);
    sim.block_on(async {
        let dir = open(env.clone());
        let partition = create(&dir, 0);
        disk.plan(DiskFault::new(Errno::SystemFiles).on(&[Call::Remove]).at("wal").times(u64::MAX));
        while env.timeout(TIME_LIMIT, append(&dir, &partition, 3 << 10)).await.is_ok() {
            assert!(partition.offsets().log_end < 1_000, "the log never became full");
        }
        assert!(disk.struck_calls() > 0);
        disk.clear_faults();
        sim.sleep(TIME_LIMIT).await;
        env.timeout(TIME_LIMIT, append(&dir, &partition, 3 << 10)).await.unwrap();
    });
}

/// Goal: a partition comes back with all of its records if a power cut undoes its deletion. Method: delete it at each moment
/// before a checkpoint ends, keep the deletion from becoming durable, and cut the power as soon as the checkpoint exists.
#[test]
fn a_checkpoint_syncs_a_partition_that_is_deleted_meanwhile() {
    let (end, _) = delete_and_cut(Duration::MAX);
    let moments = (1..20).map(|steps| end.saturating_sub(5 * steps * STEP));
    let returned = moments.filter(|moment| delete_and_cut(*moment).1).count();
    assert!(returned > 0, "no deletion fell into the checkpoint");
}

/// Returns the time until the checkpoint was written, and whether the deleted partition reappeared after the power cut.
fn delete_and_cut(moment: Duration) -> (Duration, bool) {
    let sim = Sim::new(2);
    let env = sim.node(NODE);
    let disk = sim.disk(NODE);
    let checkpoint = || disk.read_file(Path::new("/data/ottla.checkpoint"), 1 << 20).unwrap();
    sim.block_on(async {
        let dir = open(env);
        let doomed = create(&dir, 0);
        let other = create(&dir, 1);
        let first = checkpoint();
        let topic_id = doomed.id().topic_id;
        append(&dir, &doomed, 100).await;
        append(&dir, &other, 17 << 10).await;
        let began = sim.now();
        while checkpoint() == first {
            if sim.now().since(began) >= moment
                && dir.delete_partition(topic_id, 0, RemovalReason::TopicDeleted).unwrap().is_some()
            {
                disk.plan(
                    DiskFault::new(Errno::NoMemory).on(&[Call::Write]).at(".wal").times(u64::MAX),
                );
            }
            sim.sleep(STEP).await;
        }
        let took = sim.now().since(began);
        disk.clear_faults();
        sim.power_cut_with(NODE, &LossPlan::lose_all());
        let Some(found) = open(sim.restart(NODE)).partition(topic_id, 0) else {
            return (took, false);
        };
        let segment = Path::new("/data/t-0/00000000000000000000.log");
        let bytes = sim.disk(NODE).read_file(segment, 1 << 20).unwrap();
        assert!(found.offsets().log_end == 1 && bytes.ends_with(&[1, 0]), "deleted at {moment:?}");
        (took, true)
    })
}

/// Goal: a retry is still recognized after a truncation that could not read an older segment, also after a restart.
#[test]
fn a_failed_read_in_a_truncation_forgets_no_producer() {
    let sim = Sim::new(3);
    let env = sim.node(NODE);
    let disk = sim.disk(NODE);
    let send = |log: &Arc<PartitionLog<SimEnv>>, producer_id, base_sequence| {
        let options =
            BatchOptions { producer_id, producer_epoch: 0, base_sequence, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(1, None, Some(&[1; 1_000]), &[]);
        log.append(builder.build(), &AppendOptions::client(0, 1)).unwrap().base_offset
    };
    sim.block_on(async {
        let dir = open(env.clone());
        let config = LogConfig { segment_bytes: 2_500, retention_ms: -1, ..LogConfig::default() };
        let log = dir.create_partition(&id(0), config).unwrap();
        let first = send(&log, 1, 0);
        (0..5).for_each(|sequence| assert!(send(&log, 2, sequence) > first));
        dir.close().await;
        let dir = open(env);
        let segment = "00000000000000000000.log";
        disk.plan(DiskFault::new(Errno::InputOutput).on(&[Call::Read]).at(segment));
        let lsn = dir.partitions()[0].truncate_to(5).unwrap();
        assert_eq!(disk.struck_calls(), 1);
        dir.wait_durable(lsn).await.unwrap();
        assert_eq!(send(&dir.partitions()[0], 1, 0), first);
        sim.kill(NODE);
        assert_eq!(send(&open(sim.restart(NODE)).partitions()[0], 1, 0), first);
    });
}
