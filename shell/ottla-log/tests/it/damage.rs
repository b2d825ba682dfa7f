//! Goal: a flipped bit in any file is detected, and damaged records are never returned. A failing disk takes the directory offline,
//! and no acknowledged record is lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_env::sim::{LossPlan, Op, Random, Sim, SimDisk, SimEnv};
use ottla_env::{Disk, Env, FileKind};
use ottla_log::{
    AppendError, AppendOptions, BatchOrigin, DataDir, DataDirOptions, OpenError, PartitionLog,
    ReadError, ReadOptions,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, records};

use crate::world::{batch, config, id, small};

pub(crate) type Seen = Vec<(i64, Vec<u8>)>;

/// All readable records, or the first error.
pub(crate) fn read_all(partition: &Arc<PartitionLog<SimEnv>>) -> Result<Seen, ReadError> {
    let mut seen = Vec::new();
    let offsets = partition.offsets();
    let mut from = offsets.local_log_start_offset.get();
    while from < offsets.log_end {
        let options = ReadOptions { max_bytes: 900, min_one_batch: true, upper: offsets.log_end };
        let slices = partition.read_blocking(from, &options)?;
        if slices.bytes == 0 {
            break;
        }
        from = slices.next_offset;
        for one in batches(&slices.into_bytes()) {
            let (header, bytes) = one.unwrap();
            for record in records(&header, &bytes, 1 << 20).unwrap() {
                let record = record.unwrap();
                seen.push((record.offset, record.value.unwrap().to_vec()));
            }
        }
    }
    Ok(seen)
}

fn options() -> DataDirOptions {
    small(Path::new("/data"))
}

/// The disk of a directory with 30 appends, and its records.
pub(crate) fn filled(orderly: bool) -> (SimDisk, Seen) {
    let sim = Sim::new(5);
    let env = sim.node("n");
    let seen = sim.block_on(async move {
        let (dir, _) = DataDir::open(env, options()).unwrap();
        let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
        for number in 0..30u8 {
            let records = batch(&[&[number; 400]], 1000 + i64::from(number));
            let appended = loop {
                match partition.append(records.clone(), &AppendOptions::client(0, 2000)) {
                    Err(AppendError::Busy) => dir.wait_for_space().await,
                    other => break other.unwrap(),
                }
            };
            dir.wait_durable(appended.lsn).await.unwrap();
        }
        let seen = read_all(&partition).unwrap();
        if orderly {
            dir.close().await
        } else {
            dir.abandon().await
        }
        seen
    });
    (sim.disk("n"), seen)
}

pub(crate) fn open(disk: SimDisk) -> Result<(Sim, DataDir<SimEnv>), OpenError> {
    open_at(disk, "/data")
}

pub(crate) fn open_at(disk: SimDisk, root: &str) -> Result<(Sim, DataDir<SimEnv>), OpenError> {
    let sim = Sim::new(1);
    let env = sim.node_on("n", disk);
    let (dir, _) = DataDir::open(env, small(Path::new(root)))?;
    Ok((sim, dir))
}

fn files(disk: &SimDisk, folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in disk.read_dir(folder).unwrap() {
        let path = folder.join(&entry.name);
        match entry.kind {
            FileKind::Dir => found.extend(files(disk, &path)),
            _ => found.push(path),
        }
    }
    found
}

#[test]
fn damaged_records_are_never_returned() {
    let (disk, expected) = filled(true);
    let mut random = Random::new(3);
    let mut noticed = 0;
    for path in files(&disk, Path::new("/data")) {
        let len = disk.metadata(&path).unwrap().len;
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if len == 0 || name.ends_with(".wal") {
            continue;
        }
        for _ in 0..60 {
            let byte = random.below(len);
            let bit = random.below(8) as u8;
            let copy = disk.after(&LossPlan::kill());
            copy.flip_bit(&path, byte, bit).unwrap();
            let Ok((_sim, dir)) = open(copy) else {
                assert_eq!(name, "meta.properties", "byte {byte} bit {bit} refuses the start");
                continue;
            };
            let partition = dir.partitions().pop().unwrap();
            match read_all(&partition) {
                Ok(seen) => {
                    // If the flipped bit is in a segment and the read still succeeds, it was in a header field that the log can
                    // correct. The batch is still marked as damaged.
                    let is_marked = partition.is_damaged();
                    assert_eq!(is_marked, name.ends_with(".log"), "{name}: byte {byte} bit {bit}");
                    assert_eq!(seen, expected, "{name}: byte {byte} bit {bit}");
                }
                Err(error) => {
                    assert!(matches!(error, ReadError::Corrupt { .. }), "{name}: {error}");
                    assert!(partition.is_damaged(), "{name}: {error}");
                    noticed += 1;
                }
            }
        }
    }
    assert!(noticed > 100, "{noticed}");
}

#[test]
fn a_flipped_bit_in_the_write_ahead_log_loses_nothing() {
    let (disk, expected) = filled(false);
    let mut random = Random::new(4);
    for path in files(&disk, Path::new("/data/wal")) {
        let bytes = disk.read_file(&path, u64::MAX).unwrap();
        let used: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        // Skip a file that contains only zeroes, such as the preallocated next file of the write-ahead log.
        for _ in 0..if used.is_empty() { 0 } else { 100 } {
            let byte = used[random.index(used.len())];
            let bit = random.below(8) as u8;
            let copy = disk.after(&LossPlan::kill());
            copy.flip_bit(&path, byte as u64, bit).unwrap();
            let (_sim, dir) = open(copy).unwrap();
            let seen = read_all(&dir.partitions().pop().unwrap()).unwrap();
            assert!(seen == expected && dir.aside().is_empty(), "{}: byte {byte}", path.display());
        }
    }
}

/// Appends until the directory fails, and checks that later appends fail too. Returns the number of acknowledged
/// appends.
fn append_until_failure(
    sim: &Sim,
    dir: &DataDir<SimEnv>,
    partition: &Arc<PartitionLog<SimEnv>>,
) -> usize {
    sim.block_on(async {
        let mut acknowledged = 0;
        for number in 0..400u32 {
            let records = batch(&[&[number as u8; 600]], 1);
            match partition.append(records, &AppendOptions::client(0, 1)) {
                Ok(appended) => match dir.wait_durable(appended.lsn).await {
                    Ok(()) => {
                        assert!(dir.failed().is_none() || dir.durable() >= appended.lsn);
                        acknowledged += 1;
                    }
                    Err(_) => break,
                },
                Err(AppendError::Busy) => dir.wait_for_space().await,
                Err(AppendError::Failed(_)) => break,
                Err(error) => panic!("{error}"),
            }
        }
        if dir.failed().is_none() {
            return acknowledged;
        }
        let refused = partition.append(batch(&[b"late"], 1), &AppendOptions::client(0, 1));
        assert!(matches!(refused, Err(AppendError::Failed(_))), "{refused:?}");
        acknowledged
    })
}

fn fails(prepare: impl Fn(&SimDisk)) -> usize {
    let sim = Sim::new(8);
    let env = sim.node("n");
    let disk = sim.disk("n");
    let opened = sim.block_on(async move { DataDir::open(env, options()) });
    let (dir, _) = opened.unwrap();
    let partition = dir.create_partition(&id("t", 1, 0), config()).unwrap();
    prepare(&disk);
    let acknowledged = append_until_failure(&sim, &dir, &partition);
    let left = disk.after(&LossPlan::lose_all());
    left.clear_faults();
    left.set_capacity(1 << 40);
    let (_sim, dir) = open(left).unwrap();
    let Some(partition) = dir.partitions().pop() else {
        assert_eq!(acknowledged, 0, "a partition with acknowledged records exists");
        return 0;
    };
    let seen = read_all(&partition).unwrap();
    assert!(seen.len() >= acknowledged, "{} of {acknowledged}", seen.len());
    acknowledged
}

#[test]
fn a_failing_disk_takes_the_directory_offline() {
    for skip in 0..60 {
        for op in [Op::Write, Op::Sync, Op::Name] {
            fails(|disk| disk.fail_after(op, skip, 1));
        }
    }
}

/// Goal: recovery does not mistake an intact batch for a damaged one because of its leader epoch. A follower fetches the first
/// batch of an epoch, and becomes leader before that batch is durable. That happens in a later epoch after an election, or in the
/// same epoch after a move between directories.
#[test]
fn a_start_keeps_the_epoch_of_a_batch_that_was_fetched_just_before_leading() {
    for leads_in in [3, 2] {
        let sim = Sim::new(1);
        let env = sim.node("n");
        let options = DataDirOptions { direct_append_bytes_min: Some(1), ..options() };
        let (dir, _) = DataDir::open(env.clone(), options).unwrap();
        let log = dir.create_partition(&id("t", 1, 0), config()).unwrap();
        let fetch = |base_offset, leader_epoch| {
            let header = BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() };
            let mut builder = BatchBuilder::new(header);
            builder.push(5, None, Some(&[7; 150]), &[]);
            let client = AppendOptions::client(leader_epoch, 0);
            let how = AppendOptions { origin: BatchOrigin::Replica, defer_write: true, ..client };
            log.append(builder.build(), &how).unwrap();
        };
        sim.block_on(async {
            fetch(0, 1);
            dir.commit().await;
            // Records go straight to segments only once a flush has made the folder.
            env.sleep(Duration::from_secs(5)).await;
            fetch(1, 2);
            log.lead(leads_in).unwrap();
            dir.commit().await;
            dir.wait_durable(dir.staged()).await.unwrap();
        });
        let (_sim, found) = open(sim.disk("n").after(&LossPlan::kill())).unwrap();
        let read = ReadOptions { max_bytes: 900, min_one_batch: true, upper: 2 };
        let bytes = found.partitions()[0].read_blocking(1, &read).unwrap().into_bytes();
        let (header, _) = batches(&bytes).next().unwrap().unwrap();
        assert_eq!(header.partition_leader_epoch, 2, "as the leader in epoch {leads_in}");
    }
}
