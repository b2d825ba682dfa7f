//! Tests of reads from segment files: while the log changes, and near damaged batches.

use ottla_env::sim::{Sim, SimEnv};
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches};

use super::*;
use crate::config::LogConfig;
use crate::data_dir::DataDir;
use crate::options::{AppendOptions, DataDirOptions, TopicIdPartition};
use crate::partition::Sendable;
use crate::validate::BatchOrigin;

fn append(partition: &Arc<PartitionLog<SimEnv>>) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(1000, None, Some(&[7; 3000]), &[]);
    partition.append(builder.build(), &AppendOptions::client(0, 1000)).unwrap();
}

/// Goal: no read skips records. Method: a read first searches the segments, then memory. Between the two, the test
/// flushes the batch and drops it from memory, while a newer batch is there.
#[test]
fn a_batch_that_leaves_memory_during_a_read_is_not_skipped() {
    let sim = Sim::new(1);
    let options = DataDirOptions {
        buffer_bytes: 4096,
        group_bytes: 4096,
        ..DataDirOptions::new(std::path::Path::new("/data"))
    };
    let (dir, _) = DataDir::open(SimEnv::clone(&sim.node("one")), options).unwrap();
    let id = TopicIdPartition { topic: "orders".into(), topic_id: Uuid([1; 16]), partition: 0 };
    let partition = dir.create_partition(&id, LogConfig::default()).unwrap();
    append(&partition);
    sim.block_on(dir.wait_durable(dir.staged())).unwrap();
    assert!(partition.view(0).unwrap().is_none(), "the batch is in memory");
    partition.flush(None).unwrap();
    append(&partition);
    // Evict staging buffer 1, which holds the first batch.
    partition.evict(1);
    let read = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper: 2 };
    assert!(partition.read_tail(0, &read).is_none());
    let slices = partition.read_blocking(0, &read).unwrap();
    let (first, _) = batches(&slices.into_bytes()).next().unwrap().unwrap();
    assert_eq!(first.base_offset, 0);
    let by_time = partition.find_in_tail(1000, 0, 2).unwrap();
    assert_eq!(by_time.map(|found| found.offset), Some(0));
}

/// Goal: skipped offsets make a read verify the nearby batches, not the whole segment. Damage further on is found when it is read.
#[test]
fn a_gap_does_not_make_a_read_check_the_whole_segment() {
    let sim = Sim::new(2);
    let options = DataDirOptions::new(Path::new("/data"));
    let (dir, _) = DataDir::open(SimEnv::clone(&sim.node("one")), options).unwrap();
    let id = TopicIdPartition { topic: "orders".into(), topic_id: Uuid([1; 16]), partition: 0 };
    let partition = dir.create_partition(&id, LogConfig::default()).unwrap();
    partition.follow(1);
    let client = AppendOptions::client(1, 1000);
    let replica = AppendOptions { origin: BatchOrigin::Replica, ..client };
    for number in 0..60 {
        // Every second offset is missing.
        let options =
            BatchOptions { base_offset: 2 * number, leader_epoch: 1, ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(1000, None, Some(&[7; 50_000]), &[]);
        partition.append(builder.build(), &replica).unwrap();
    }
    sim.block_on(dir.wait_durable(dir.staged())).unwrap();
    partition.flush(None).unwrap();
    partition.evict(u64::MAX);
    let log = Path::new("/data/orders-0/00000000000000000000.log");
    sim.disk("one").flip_bit(log, partition.size_in_bytes() - 100, 1).unwrap();
    let options = ReadOptions { max_bytes: 1000, min_one_batch: true, upper: 119 };
    assert_eq!(partition.read_blocking(1, &options).unwrap().next_offset, 3);
    assert!(matches!(partition.read_blocking(117, &options), Err(ReadError::Corrupt { .. })));
}

/// Three batches of 200,000 bytes in a segment, and none in memory. A bit of the last one is flipped on the disk.
fn with_damaged_end(sim: &Sim) -> (DataDir<SimEnv>, Arc<PartitionLog<SimEnv>>) {
    let options = DataDirOptions::new(Path::new("/data"));
    let (dir, _) = DataDir::open(SimEnv::clone(&sim.node("one")), options).unwrap();
    let id = TopicIdPartition { topic: "orders".into(), topic_id: Uuid([1; 16]), partition: 0 };
    let partition = dir.create_partition(&id, LogConfig::default()).unwrap();
    for _ in 0..3 {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(1000, None, Some(&vec![7; 200_000]), &[]);
        partition.append(builder.build(), &AppendOptions::client(0, 1000)).unwrap();
    }
    sim.block_on(dir.wait_durable(dir.staged())).unwrap();
    partition.flush(None).unwrap();
    partition.evict(u64::MAX);
    let log = Path::new("/data/orders-0/00000000000000000000.log");
    sim.disk("one").flip_bit(log, partition.size_in_bytes() - 100, 1).unwrap();
    (dir, partition)
}

/// Goal: a large read for a socket returns a file range with the right bytes, but only if all of them are intact.
#[test]
fn a_large_read_stays_in_its_file() {
    let sim = Sim::new(3);
    let (_dir, partition) = with_damaged_end(&sim);
    let up_to = |upper| {
        let options = ReadOptions { max_bytes: 1 << 20, min_one_batch: true, upper };
        ColdRead::new(partition.clone(), 0, options)
    };
    let Ok(ColdRecords::File(run)) = up_to(2).run_for_sending() else { panic!("no range") };
    assert_eq!(run.next_offset, 2);
    assert!(run.range.read().unwrap() == up_to(2).run().unwrap().into_bytes());
    let Ok(ColdRecords::Memory(whole)) = up_to(3).run_for_sending() else { panic!("no batches") };
    assert!(run.range.read().unwrap() == whole.into_bytes(), "the batches before the damage");
}

/// Goal: bytes that the system reads ahead from the disk are checked, although this process wrote them.
#[test]
fn bytes_after_a_read_from_the_disk_are_checked_again() {
    let sim = Sim::new(4);
    let (_dir, partition) = with_damaged_end(&sim);
    let options = ReadOptions { max_bytes: 1000, min_one_batch: true, upper: 3 };
    // Repeat often, because the simulated page cache reports pages as missing at random.
    for _ in 0..100 {
        partition.read_blocking(0, &options).unwrap();
    }
    for _ in 0..100 {
        let Ok(Sendable::Cold(cold)) = partition.read_for_sending(2, &options) else {
            panic!("the damaged batch is sent");
        };
        assert!(matches!(cold.run_for_sending(), Err(ReadError::Corrupt { .. })));
    }
}

/// Goal: the same holds if the read that missed the page cache was one that does not wait, and no blocking read notices the miss.
#[test]
fn bytes_after_a_miss_of_the_page_cache_are_checked_again() {
    for seed in 0..8 {
        let sim = Sim::new(seed);
        let (_dir, partition) = with_damaged_end(&sim);
        let options = ReadOptions { max_bytes: 1000, min_one_batch: true, upper: 3 };
        let is_warm =
            |from| matches!(partition.read_for_sending(from, &options), Ok(Sendable::Warm(_)));
        assert!((0..1000).any(|_| !is_warm(0)), "the simulated page cache never misses");
        assert!(!(0..100).any(|_| is_warm(2)), "the damaged batch is sent");
    }
}

/// Goal: a cached read takes no queue of the disk, and another takes the one for the bytes that it can read.
#[test]
fn only_a_read_that_needs_the_disk_waits_for_other_reads() {
    let sim = Sim::new(5);
    let (_dir, partition) = with_damaged_end(&sim);
    for (max_bytes, is_long) in [(1_000, false), (1 << 20, true)] {
        let options = ReadOptions { max_bytes, min_one_batch: true, upper: 3 };
        let read = ColdRead::new(partition.clone(), 0, options);
        // Repeat often, because the simulated page cache reports pages as missing at random.
        let queues = std::collections::BTreeSet::from_iter((0..200).map(|_| read.disk_queue()));
        let of_disk = ottla_env::ReadQueue { directory: 0, is_long };
        assert_eq!(Vec::from_iter(queues), [None, Some(of_disk)]);
    }
}
