//! Goal: large batches stay in the buffers of their requests instead of being copied, within the memory budget.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::sim::{Sim, SimEnv};
use ottla_log::{
    AppendError, AppendOptions, DataDir, DataDirOptions, LogConfig, PartitionLog, ReadOptions,
    RecordsBuffer, Sendable, Slices,
};
use ottla_protocol::records::{set_base_offset, set_leader_epoch};

use crate::basic::values;
use crate::world::{batch, id};

const EPOCH: i32 = 7;
const LARGE: usize = 200_000;
const MIB: usize = 1 << 20;

/// A directory with the usual options and one partition, on a simulated disk.
struct Fixture {
    sim: Sim,
    env: SimEnv,
    dir: DataDir<SimEnv>,
    log: Arc<PartitionLog<SimEnv>>,
}

impl Fixture {
    fn new() -> Fixture {
        let sim = Sim::new(5);
        let env = SimEnv::clone(&sim.node("n"));
        let (dir, _) = DataDir::open(env.clone(), DataDirOptions::new("/data")).unwrap();
        let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
        Fixture { sim, env, dir, log }
    }

    fn append(&self, buffer: RecordsBuffer<'_>, records: &Bytes) -> Result<u64, AppendError> {
        let options = AppendOptions::client(EPOCH, 1000);
        self.log.append_from(buffer, records.clone(), &options).map(|appended| appended.lsn)
    }

    fn fetch(&self, from: i64) -> Slices {
        let options = ReadOptions { max_bytes: MIB, min_one_batch: true, upper: i64::MAX };
        match self.log.read_for_sending(from, &options).unwrap() {
            Sendable::Hot(slices) => slices,
            Sendable::Warm(_) | Sendable::Cold(_) => panic!("the records have left the tail"),
        }
    }
}

/// A request of `bytes` that begins with these batches, and the batches within it.
fn request(batches: &[&Bytes], bytes: usize) -> (Bytes, Vec<Bytes>) {
    let mut frame: Vec<u8> = batches.iter().flat_map(|batch| batch.to_vec()).collect();
    frame.resize(bytes, 0);
    let frame = Bytes::from(frame);
    let mut rest = frame.clone();
    let slices = batches.iter().map(|batch| rest.split_to(batch.len())).collect();
    (frame, slices)
}

#[test]
fn a_fetch_gets_the_bytes_of_the_request_with_the_leaders_offset_and_epoch() {
    let fixture = Fixture::new();
    fixture.append(RecordsBuffer::Own, &batch(&[b"first"], 1000)).unwrap();
    let records = batch(&[&vec![7; LARGE]], 1000);
    fixture.append(RecordsBuffer::Own, &records).unwrap();
    let mut expected = records.to_vec();
    set_base_offset(&mut expected, 1);
    set_leader_epoch(&mut expected, EPOCH);

    let fetched = fixture.fetch(1);
    let body = fetched.chunks.last().unwrap();
    assert_eq!(body.as_ptr_range().end, records.as_ptr_range().end, "the records were copied");
    assert!(fetched.into_bytes() == expected);

    let options = ReadOptions { max_bytes: MIB, min_one_batch: true, upper: i64::MAX };
    let read = fixture.log.read_blocking(1, &options).unwrap();
    assert!(read.chunks[..] == [Bytes::from(expected)], "other readers get whole batches");
}

#[test]
fn a_pooled_buffer_is_free_after_the_append() {
    let fixture = Fixture::new();
    let records = Bytes::from(batch(&[&vec![7; LARGE]], 1000).to_vec());
    fixture.append(RecordsBuffer::Pooled, &records).unwrap();
    assert!(records.is_unique());
}

#[test]
fn a_request_counts_once_and_whole_until_its_records_leave_the_tail() {
    let fixture = Fixture::new();
    fixture.append(RecordsBuffer::Own, &batch(&[b"first"], 1000)).unwrap();
    let before = fixture.dir.buffer_bytes();
    let large = batch(&[&vec![7; LARGE]], 1000);
    let (frame, batches) = request(&[&large, &large], 3 * MIB);
    for records in batches {
        fixture.append(RecordsBuffer::Request(&frame), &records).unwrap();
    }
    assert_eq!(fixture.dir.buffer_bytes() - before, frame.len());
    fixture.sim.advance(Duration::from_secs(30));
    assert_eq!(fixture.dir.buffer_bytes(), before);
    assert!(frame.is_unique(), "an idle directory keeps no request");
}

/// Goal: requests that are mostly padding cannot take more memory than the budget, and none waits for ever.
#[test]
fn padded_requests_stay_within_the_budget() {
    let fixture = Fixture::new();
    let budget = DataDirOptions::new("/data").buffer_budget_bytes;
    let large = batch(&[&vec![7; LARGE]], 1000);
    let mut waits = 0;
    for _ in 0..12 {
        let (frame, batches) = request(&[&large], 10 * MIB);
        while let Err(error) = fixture.append(RecordsBuffer::Request(&frame), &batches[0]) {
            assert!(matches!(error, AppendError::Busy) && waits < 100, "{error:?}");
            fixture.sim.block_on(fixture.dir.wait_for_space());
            waits += 1;
        }
        assert!(fixture.dir.buffer_bytes() <= budget);
    }
    assert!(waits > 0, "the budget was never reached");
    assert_eq!(fixture.log.offsets().log_end, 12);
}

/// A new log has no folder yet, so its first large batches go through the write-ahead log, in several writes.
#[test]
fn retained_and_copied_batches_keep_their_order_in_a_replay() {
    let fixture = Fixture::new();
    let sizes = [LARGE, 10, LARGE, LARGE, 20, 30].into_iter().cycle().take(48);
    let expected: Vec<Vec<u8>> = sizes.zip(0..).map(|(size, byte)| vec![byte; size]).collect();
    let append = |value: &Vec<u8>| fixture.append(RecordsBuffer::Own, &batch(&[value], 1000));
    let lsn = expected.iter().map(|value| append(value).unwrap()).max().unwrap();
    fixture.sim.block_on(fixture.dir.wait_durable(lsn)).unwrap();
    fixture.sim.block_on(fixture.dir.abandon());

    let (dir, report) = DataDir::open(fixture.env.clone(), DataDirOptions::new("/data")).unwrap();
    assert!(report.replayed_bytes > 4 * MIB as u64, "{report:?}");
    let log = dir.create_partition(&id("orders", 1, 0), LogConfig::default()).unwrap();
    assert!(values(&log) == expected);
}
