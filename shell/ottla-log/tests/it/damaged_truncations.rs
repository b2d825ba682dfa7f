//! Goal: damage is never mistaken for offsets that a truncation or the cleaner has removed. Method: damages each byte of some batch
//! headers in turn, after the log has already read them once.

use std::path::Path;
use std::sync::Arc;

use ottla_env::Disk;
use ottla_env::sim::{LossPlan, Sim, SimDisk, SimEnv};
use ottla_log::{
    AppendOptions, BatchOrigin, DataDir, DataDirOptions, LogConfig, PartitionLog, ReadOptions,
};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchBuilder, BatchOptions, batches};

use crate::world::{id, small};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const BATCH_BYTES: u64 = 170;

struct Follower {
    sim: Sim,
    disk: SimDisk,
    dir: DataDir<SimEnv>,
    log: Arc<PartitionLog<SimEnv>>,
}

impl Follower {
    fn start(disk: &SimDisk, epoch: i32) -> Follower {
        let sim = Sim::new(1);
        let options = DataDirOptions { flush_age_ms: 1 << 30, ..small(Path::new("/data")) };
        let (dir, _) = DataDir::open(sim.node_on("n", disk.clone()), options).unwrap();
        let log = dir.create_partition(&id("t", 1, 0), LogConfig::default()).unwrap();
        log.set_replicated(true).unwrap();
        log.follow(epoch);
        Follower { sim, disk: disk.clone(), dir, log }
    }

    /// A follower of epoch 2 whose checkpoint has one batch at each of these offsets.
    fn with(offsets: impl IntoIterator<Item = i64>) -> Follower {
        let first = Follower::start(&SimDisk::new(1), 1);
        first.append(1, offsets);
        first.sim.block_on(first.dir.close());
        Follower::start(&first.disk.after(&LossPlan::kill()), 2)
    }

    fn append(&self, leader_epoch: i32, offsets: impl IntoIterator<Item = i64>) {
        let client = AppendOptions::client(leader_epoch, 0);
        for base_offset in offsets {
            let mut builder =
                BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..Default::default() });
            builder.push(5, None, Some(&[7; 100]), &[]);
            let batch = builder.build();
            assert_eq!(batch.len() as u64, BATCH_BYTES);
            let options = AppendOptions { origin: BatchOrigin::Replica, ..client };
            self.log.append(batch, &options).unwrap();
        }
        self.sim.block_on(self.dir.wait_durable(self.dir.staged())).unwrap();
    }

    fn kill(self) -> SimDisk {
        self.sim.block_on(self.dir.abandon());
        self.disk.after(&LossPlan::kill())
    }

    /// The offsets and epochs of the batches that a reader gets if it skips the ranges that are marked as damaged.
    fn read(&self, max_bytes: usize) -> Vec<(i64, i32)> {
        let mut from = 0;
        let mut seen = Vec::new();
        let upper = self.log.offsets().log_end;
        let options = ReadOptions { max_bytes, min_one_batch: true, upper };
        while from < upper {
            let Ok(slices) = self.log.read_blocking(from, &options) else {
                let damage = self.log.damage().into_iter().find(|one| one.offsets.end > from);
                from = damage.unwrap().offsets.end;
                continue;
            };
            assert!(slices.bytes > 0, "the reader stalls at {from}");
            from = slices.next_offset;
            let bytes = slices.into_bytes();
            let headers = batches(&bytes).map(|batch| batch.unwrap().0);
            seen.extend(headers.map(|header| (header.base_offset, header.partition_leader_epoch)));
        }
        seen
    }

    /// Asserts that each `expected` batch is either read or marked as damaged, and that no other batch is read.
    fn assert_has(&self, expected: &[(i64, i32)], max_bytes: usize, case: &str) {
        let seen = self.read(max_bytes);
        let damage = self.log.damage();
        let is_marked = |offset| damage.iter().any(|one| one.offsets.contains(&offset));
        let wanted = expected.iter().filter(|one| seen.contains(one) || !is_marked(one.0));
        assert_eq!(seen, wanted.copied().collect::<Vec<_>>(), "{case}");
        assert!(seen.len() + 1 >= expected.len(), "{case}: {seen:?}");
    }
}

fn of_epoch(epoch: i32, offsets: impl IntoIterator<Item = i64>) -> Vec<(i64, i32)> {
    offsets.into_iter().map(|offset| (offset, epoch)).collect()
}

/// The disk of a follower that was killed after it had truncated its log at 7, and fetched 7 to 11. `file_len` simulates a flusher
/// that had already truncated the file.
fn killed_after_truncation(
    offsets: impl IntoIterator<Item = i64>,
    file_len: Option<u64>,
) -> SimDisk {
    let follower = Follower::with(offsets);
    follower.log.truncate_following(2, 7).unwrap();
    follower.append(2, 7..12);
    let disk = follower.kill();
    if let Some(len) = file_len {
        let bytes = disk.read_file(Path::new(SEGMENT), 1 << 20).unwrap();
        disk.replace_file(Path::new(SEGMENT), &bytes[..usize::try_from(len).unwrap()]).unwrap();
    }
    disk
}

#[test]
fn a_replayed_truncation_keeps_the_records_after_damage() {
    let expected = [of_epoch(1, 0..7), of_epoch(2, 7..12)].concat();
    for file_len in [None, Some(7 * BATCH_BYTES)] {
        let killed = killed_after_truncation(0..10, file_len);
        for offset in [2, 6] {
            // Skip the bytes 12 to 15. They have the leader epoch, which a truncation does not check.
            for byte in (0..12).chain(16..28).chain([100]) {
                for bit in [0, 1] {
                    let case = format!("{file_len:?}, offset {offset}, byte {byte}, bit {bit}");
                    let disk = killed.after(&LossPlan::kill());
                    disk.flip_bit(Path::new(SEGMENT), offset * BATCH_BYTES + byte, bit).unwrap();
                    let follower = Follower::start(&disk, 2);
                    assert!(follower.log.is_damaged(), "{case}");
                    follower.assert_has(&expected, 1000, &case);
                }
            }
        }
    }
}

#[test]
fn a_replayed_truncation_takes_no_hole_before_it_for_damage() {
    let expected = [of_epoch(1, [0, 2, 4]), of_epoch(2, 7..12)].concat();
    // A torn write may leave half a header.
    let torn = 3 * BATCH_BYTES + BATCH_HEADER_SIZE as u64 / 2;
    for file_len in [None, Some(3 * BATCH_BYTES), Some(torn)] {
        let follower = Follower::start(&killed_after_truncation([0, 2, 4, 8, 9], file_len), 2);
        assert_eq!((follower.read(1000), follower.log.damage()), (expected.clone(), vec![]));
    }
}

#[test]
fn a_reader_passes_over_no_batch_whose_header_is_damaged_after_an_earlier_read() {
    // The skipped offset makes the first read verify the segment.
    let offsets = || (0..12).filter(|offset| *offset != 1);
    let expected = of_epoch(1, offsets());
    let stopped = Follower::with(offsets()).kill();
    for max_bytes in [1, 1000] {
        for (byte, bit) in
            [6, 7, 23, 26].into_iter().flat_map(|byte| (0..8).map(move |bit| (byte, bit)))
        {
            for batch in [5, 10] {
                let follower = Follower::start(&stopped.after(&LossPlan::kill()), 2);
                assert_eq!(follower.read(max_bytes), expected);
                follower
                    .disk
                    .flip_bit(Path::new(SEGMENT), batch * BATCH_BYTES + byte, bit)
                    .unwrap();
                let case = format!("{max_bytes} bytes, batch {batch}, byte {byte}, bit {bit}");
                follower.assert_has(&expected, max_bytes, &case);
            }
        }
    }
}
