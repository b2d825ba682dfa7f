//! Goal: lookups and retries return the offsets and timestamps of existing records.

use std::path::Path;
use std::time::Duration;

use ottla_env::sim::{Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_log::config::TimestampKind;
use ottla_log::{AppendOptions, DataDir, LogConfig, PartitionLog};
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use crate::basic::values;
use crate::world::{batch, config, id, small};

/// Offset and timestamp of the record with the largest timestamp below `upper`.
fn latest(partition: &std::sync::Arc<PartitionLog<SimEnv>>, upper: i64) -> Option<(i64, i64)> {
    let found = partition.max_timestamp_offset(upper).unwrap();
    found.map(|found| (found.offset, found.timestamp))
}

#[test]
fn the_largest_timestamp_is_that_of_an_existing_record() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let open = || {
            let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
            let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
            (dir, partition)
        };
        let (mut dir, mut partition) = open();
        let timestamps = [50, 10, 90, 20, 40, 70, 60, 30, 60, 5];
        for (number, pair) in timestamps.chunks(2).enumerate() {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            pair.iter().for_each(|time| builder.push(*time, None, Some(&[number as u8; 900]), &[]));
            let appended =
                partition.append(builder.build(), &AppendOptions::client(0, 100)).unwrap();
            dir.wait_durable(appended.lsn).await.unwrap();
        }
        let expected = |local_log_start: usize, upper: usize| {
            let seen = timestamps[local_log_start..upper].iter().enumerate();
            // If several records have the timestamp, the first one is expected.
            let largest = seen.rev().max_by_key(|(_, time)| **time)?;
            Some(((local_log_start + largest.0) as i64, *largest.1))
        };
        for local_log_start in 0..=timestamps.len() {
            partition.delete_records_before(local_log_start as i64).unwrap();
            for upper in (local_log_start.next_multiple_of(2)..=timestamps.len()).step_by(2) {
                let found = latest(&partition, upper as i64);
                assert_eq!(found, expected(local_log_start, upper), "{local_log_start}..{upper}");
            }
            if local_log_start == 3 {
                // From here on, the records are in segments.
                dir.close().await;
                (dir, partition) = open();
            }
        }
        dir.close().await;
    });
}

#[test]
fn a_retried_batch_gets_the_timestamp_of_its_first_attempt() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
        for (message_timestamp_type, first, again) in
            [(TimestampKind::LogAppendTime, 100, 100), (TimestampKind::CreateTime, -1, -1)]
        {
            let config = LogConfig { message_timestamp_type, ..config() };
            let name = format!("{message_timestamp_type:?}");
            let partition = dir.create_partition(&id(&name, 1, 0), config).unwrap();
            let options = BatchOptions {
                producer_id: 4,
                producer_epoch: 0,
                base_sequence: 0,
                ..BatchOptions::default()
            };
            let mut builder = BatchBuilder::new(options);
            builder.push(50, None, Some(b"x"), &[]);
            let batch = builder.build();
            let append =
                |now_ms| partition.append(batch.clone(), &AppendOptions::client(0, now_ms));
            let appended = append(100).unwrap();
            assert_eq!((appended.duplicate, appended.log_append_time_ms), (false, first));
            let repeated = append(200).unwrap();
            assert_eq!((repeated.duplicate, repeated.log_append_time_ms), (true, again));
        }
        dir.close().await;
    });
}

/// Goal: a batch that is larger than a file of the write-ahead log is kept, and later batches follow it.
#[test]
fn a_batch_larger_than_a_write_ahead_file_is_kept() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let options = small(Path::new("/data"));
        // The batch is larger than a WAL file. Together with the previous buffer, it also exceeds the memory budget.
        let large = vec![7; 57_000];
        let config = || LogConfig { segment_bytes: 1 << 20, retention_ms: -1, ..config() };
        let mut expected = Vec::new();
        for round in 0..3 {
            let (dir, _) = DataDir::open(env.clone(), options.clone()).unwrap();
            let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
            assert!(values(&partition) == expected, "round {round}");
            for value in [&b"small"[..], &large, b"after"] {
                let append = AppendOptions::client(round, 1000);
                let appended = loop {
                    match partition.append(batch(&[value], 1000), &append) {
                        Err(ottla_log::AppendError::Busy) => dir.wait_for_space().await,
                        other => break other.unwrap(),
                    }
                };
                dir.wait_durable(appended.lsn).await.unwrap();
                expected.push(value.to_vec());
            }
            assert!(values(&partition) == expected, "round {round}");
            if round == 0 { dir.abandon().await } else { dir.close().await }
        }
    });
}

/// Goal: if a crash leaves the time index empty, lookups by timestamp still find the right record. That can happen because a roll
/// rewrites the saved indexes.
#[test]
fn a_time_index_that_a_crash_has_emptied_is_made_again() {
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let config = LogConfig { index_interval_bytes: 100, ..LogConfig::default() };
        let open = || {
            let (dir, _) = DataDir::open(env.clone(), small(Path::new("/data"))).unwrap();
            let partition = dir.create_partition(&id("t", 1, 0), config.clone()).unwrap();
            (dir, partition)
        };
        for timestamps in [&[10, 90, 20, 30][..], &[40, 50]] {
            let (dir, partition) = open();
            // A lookup loads the indexes.
            partition.offset_for_timestamp(0, i64::MAX).unwrap();
            for time in timestamps {
                let records = batch(&[&[7; 200]], *time);
                partition.append(records, &AppendOptions::client(0, 100)).unwrap();
            }
            env.sleep(Duration::from_secs(3)).await;
            let found = partition.offset_for_timestamp(80, i64::MAX).unwrap();
            assert_eq!(found.map(|found| (found.offset, found.timestamp)), Some((1, 90)));
            dir.close().await;
            let index = Path::new("/data/t-0/00000000000000000000.timeindex");
            env.disk().replace_file(index, &[]).unwrap();
        }
    });
}

/// Goal: no flipped bit in a time index changes an answer.
#[test]
fn a_lookup_by_time_checks_its_index_entry() {
    let (disk, _) = crate::damage::filled(true);
    let index = Path::new("/data/t-0/00000000000000000000.timeindex");
    let len = disk.metadata(index).unwrap().len;
    assert!(len > 0);
    for (byte, bit) in (0..len).flat_map(|byte| [0, 1, 2].map(|bit| (byte, bit))) {
        let copy = disk.after(&ottla_env::sim::LossPlan::kill());
        copy.flip_bit(index, byte, bit).unwrap();
        let (_sim, dir) = crate::damage::open(copy).unwrap();
        let log = dir.partitions().pop().unwrap();
        for offset in 0..12 {
            let found = log.offset_for_timestamp(1000 + offset, 30).unwrap();
            assert_eq!(found.map(|found| found.offset), Some(offset), "byte {byte}, bit {bit}");
        }
    }
}

/// Goal: a damaged length that leads exactly to a later batch makes no search skip the batch between them.
#[test]
fn a_lookup_by_time_skips_no_batch_after_a_damaged_length() {
    const BATCH_BYTES: u64 = 512;
    let sim = Sim::new(7);
    let env = sim.node("n");
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env, small(Path::new("/data"))).unwrap();
        let indexed = LogConfig { index_interval_bytes: 100, ..config() };
        let partition = dir.create_partition(&id("t", 1, 0), indexed).unwrap();
        for offset in 0..12 {
            let records = batch(&[&[7; 442]], 1000 + offset);
            assert_eq!(records.len() as u64, BATCH_BYTES);
            let appended = partition.append(records, &AppendOptions::client(0, 2000)).unwrap();
            dir.wait_durable(appended.lsn).await.unwrap();
        }
        dir.close().await;
    });
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    for damaged in 1..5 {
        let copy = sim.disk("n").after(&ottla_env::sim::LossPlan::kill());
        // The length is in bytes 8 to 11 of a batch. This bit adds the size of one batch to it.
        copy.flip_bit(segment, damaged * BATCH_BYTES + 10, 1).unwrap();
        let (_sim, dir) = crate::damage::open(copy).unwrap();
        let log = dir.partitions().pop().unwrap();
        let next = damaged as i64 + 1;
        // The search may also report the damage.
        if let Ok(found) = log.offset_for_timestamp(1000 + next, 12) {
            assert_eq!(found.map(|found| found.offset), Some(next));
        }
    }
}

/// Goal: a damaged header between an entry of the offset index and the batch of a time index entry fails no search for later records.
#[test]
fn a_lookup_by_time_passes_a_damaged_header_before_its_index_entry() {
    const BATCH_BYTES: u64 = 512;
    let sim = Sim::new(7);
    let env = sim.node("n");
    // The offset index names every fourth batch. The largest timestamp before such a batch is two batches earlier.
    let timestamp =
        |offset: i64| 1000 + 10 * offset - if matches!(offset % 4, 0 | 3) { 25 } else { 0 };
    sim.block_on(async move {
        let (dir, _) = DataDir::open(env, small(Path::new("/data"))).unwrap();
        let indexed = LogConfig { index_interval_bytes: 2000, segment_bytes: 1 << 20, ..config() };
        let partition = dir.create_partition(&id("t", 1, 0), indexed).unwrap();
        for offset in 0..20 {
            let records = batch(&[&[7; 442]], timestamp(offset));
            let appended = partition.append(records, &AppendOptions::client(0, 2000)).unwrap();
            dir.wait_durable(appended.lsn).await.unwrap();
        }
        dir.close().await;
    });
    let copy = sim.disk("n").after(&ottla_env::sim::LossPlan::kill());
    // Byte 26 is the lowest of the last offset delta, so batch 5 now seems to include offset 6.
    copy.flip_bit(Path::new("/data/t-0/00000000000000000000.log"), 5 * BATCH_BYTES + 26, 0)
        .unwrap();
    let (_sim, dir) = crate::damage::open(copy).unwrap();
    let log = dir.partitions().pop().unwrap();
    let found = log.offset_for_timestamp(timestamp(9), 20).unwrap();
    assert_eq!(found.map(|found| found.offset), Some(9));
}
