//! A minimal consumer: each thread has one fetch in flight and counts batches by their headers, without decoding records.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::ValueEnum;
use ottla_protocol::Str;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::records::{BatchHeader, batches, verify_crc};

use crate::fault::{BenchError, BenchResult};
use crate::flags::LoadFlags;
use crate::produce;
use crate::topic::{self, FETCH_VERSION};
use crate::window::{Counters, Measured, measure};
use crate::wire::{self, BenchConnection};

/// The position at which consumers read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum From {
    /// At the tail, behind a producer that runs at the same time.
    Tail,
    /// From the first offset. At the end, reading begins again.
    Beginning,
}

#[derive(Debug, Clone)]
pub(crate) struct FetchPlan {
    pub(crate) from: From,
    pub(crate) consumers: usize,
    /// Bytes produced before the measurement.
    pub(crate) preload_bytes: u64,
    pub(crate) partition_max_bytes: i32,
    pub(crate) warm_up: Duration,
    pub(crate) length: Duration,
}

/// Result of a run.
pub(crate) struct FetchFigures {
    pub(crate) measured: Measured,
    /// The bytes that a concurrent producer wrote during the run, if there was one.
    pub(crate) produced_bytes: u64,
}

const PRELOAD_MAX: Duration = Duration::from_secs(600);
/// One in this many batches is checked against its CRC.
const CHECK_EVERY: u64 = 256;

pub(crate) fn fetch(
    address: &str,
    pid: Option<u32>,
    load: &LoadFlags,
    plan: &FetchPlan,
) -> BenchResult<FetchFigures> {
    load.check()?;
    let mut wire = BenchConnection::connect(address)?;
    let partitions = load.topic_partitions();
    topic::create(&mut wire, &load.topic, partitions, &load.configs)?;
    if plan.preload_bytes > 0 {
        preload(address, load, plan.preload_bytes)?;
    }
    let timestamp = if plan.from == From::Tail { -1 } else { -2 };
    let starts = topic::offsets(&mut wire, &load.topic, partitions, timestamp)?;
    let counters = Arc::new(Counters::default());
    let producing = Arc::new(Counters::default());
    let mut threads = Vec::new();
    for _ in 0..plan.consumers {
        let mut reader = TopicReader {
            wire: BenchConnection::connect(address)?,
            topic: Str::copy_from(&load.topic),
            starts: starts.clone(),
            offsets: starts.clone(),
            from: plan.from,
            partition_max_bytes: plan.partition_max_bytes,
            buffer: Vec::new(),
            batches: 0,
        };
        let counters = counters.clone();
        threads.push(std::thread::spawn(move || {
            let done = reader.run(&counters);
            counters.stop.store(true, Ordering::Relaxed);
            done
        }));
    }
    let producers = match plan.from {
        From::Tail => produce::start(address, load, &producing)?,
        From::Beginning => Vec::new(),
    };
    let before = producing.bytes.load(Ordering::Relaxed);
    let measured = measure(pid, &counters, plan.warm_up, plan.length);
    producing.stop.store(true, Ordering::Relaxed);
    let produced_bytes = producing.bytes.load(Ordering::Relaxed) - before;
    for thread in threads {
        produce::join(thread)?;
    }
    for thread in producers {
        produce::join(thread)?;
    }
    Ok(FetchFigures { measured: measured?, produced_bytes })
}

/// Produces at least `bytes` to the topic.
pub(crate) fn preload(address: &str, load: &LoadFlags, bytes: u64) -> BenchResult<()> {
    let counters = Arc::new(Counters::default());
    let threads = produce::start(address, load, &counters)?;
    let begin = Instant::now();
    while counters.bytes.load(Ordering::Relaxed) < bytes && !counters.stopped() {
        if begin.elapsed() > PRELOAD_MAX {
            counters.stop.store(true, Ordering::Relaxed);
            return Err(BenchError::new("producing the records to fetch took too long"));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    counters.stop.store(true, Ordering::Relaxed);
    for thread in threads {
        produce::join(thread)?;
    }
    Ok(())
}

struct TopicReader {
    wire: BenchConnection,
    topic: Str,
    starts: Vec<i64>,
    offsets: Vec<i64>,
    from: From,
    partition_max_bytes: i32,
    buffer: Vec<u8>,
    batches: u64,
}

impl TopicReader {
    fn run(&mut self, counters: &Counters) -> BenchResult<()> {
        while !counters.stopped() {
            let from = (0..).zip(self.offsets.iter().copied());
            let request = topic::fetch_request(&self.topic, from, 500, self.partition_max_bytes);
            let frame = wire::frame(1, FETCH_VERSION, &request)?;
            self.wire.stream.write_all(&frame)?;
            let mut buffer = std::mem::take(&mut self.buffer);
            wire::read_frame(&mut self.wire.stream, &mut buffer)?;
            let body = Bytes::from(buffer);
            let (records, bytes) = self.take(body.clone())?;
            counters.count(1, records, bytes);
            // The buffer has no other owner here, so this reuses its memory. Allocating new pages would be the client's largest
            // cost.
            self.buffer = Vec::from(body);
            if bytes == 0 && self.from == From::Beginning {
                self.offsets.clone_from(&self.starts);
            }
        }
        Ok(())
    }

    fn take(&mut self, body: Bytes) -> BenchResult<(u64, u64)> {
        let answer = wire::decode::<FetchRequest>(body, FETCH_VERSION)?;
        topic::check(answer.error_code, "Fetch")?;
        let mut records = 0;
        let mut bytes = 0;
        for partition in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            topic::check(partition.error_code, "Fetch")?;
            let data = partition.records.unwrap_or_default();
            // The last batch may be incomplete.
            for (header, batch) in batches(&data).map_while(Result::ok) {
                records += header.records_count as u64;
                bytes += batch.len() as u64;
                self.check(&header, &batch)?;
                if let Some(place) = self.offsets.get_mut(partition.partition_index as usize) {
                    *place = header.next_offset();
                }
            }
        }
        Ok((records, bytes))
    }

    fn check(&mut self, header: &BatchHeader, batch: &Bytes) -> BenchResult<()> {
        self.batches += 1;
        if !self.batches.is_multiple_of(CHECK_EVERY) {
            return Ok(());
        }
        let wrong = |error| BenchError::new(format!("batch at {}: {error}", header.base_offset));
        verify_crc(batch).map_err(wrong)
    }
}
