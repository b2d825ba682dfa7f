//! Tests of a share partition (`SharedQueue`) on a log in memory. This file has the fixture.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::read_share_group_state_response::StateBatch;
use ottla_protocol::messages::share_fetch_response::AcquiredRecords;
use ottla_protocol::records::{BatchBuilder, BatchHeader, BatchOptions, batches, records};

use super::*;
use crate::reading::LogReading;
use crate::spans::LockHolder;

mod additions;
mod kafka;
mod model;

const ANN: LockHolder = LockHolder(1);
const BOB: LockHolder = LockHolder(2);
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// First offset, last offset and delivery count.
type Got = (i64, i64, i16);
/// A key, and the value of the header `at`.
type TestRecord<'a> = (Option<&'a str>, Option<String>);

struct TestQueue {
    queue: SharedQueue,
    log: Vec<(BatchHeader, Bytes)>,
    log_start: i64,
    log_end: i64,
    aborted: Vec<(i64, Range<i64>)>,
    now_ms: i64,
    max_bytes: usize,
    /// The batches of the last fetch.
    sent: Bytes,
    /// Reads of the log for fetches.
    reads: usize,
}

impl TestQueue {
    fn new(rules: QueueRules) -> Self {
        Self {
            queue: SharedQueue::restore(rules, QueueTime::default(), 0, &[]),
            log: Vec::new(),
            log_start: 0,
            log_end: 0,
            aborted: Vec::new(),
            now_ms: 0,
            max_bytes: usize::MAX,
            sent: Bytes::new(),
            reads: 0,
        }
    }

    /// A queue on a log with batches of these sizes.
    fn of(rules: QueueRules, sizes: &[usize]) -> Self {
        let mut bench = Self::new(rules);
        for size in sizes {
            bench.produce(&vec![(None, None); *size]);
        }
        bench
    }

    fn produce(&mut self, records: &[TestRecord<'_>]) {
        self.produce_as(BatchOptions::default(), records);
    }

    fn produce_as(&mut self, options: BatchOptions, records: &[TestRecord<'_>]) {
        let mut batch = BatchBuilder::new(BatchOptions { base_offset: self.log_end, ..options });
        for (key, at) in records {
            let headers: Vec<_> = at.iter().map(|at| ("at", Some(at.as_bytes()))).collect();
            batch.push(self.now_ms, key.map(str::as_bytes), Some(b"work"), &headers);
        }
        let batch = batch.build();
        self.log.push((BatchHeader::parse(&batch).unwrap(), batch));
        self.log_end += records.len() as i64;
    }

    fn time(&self) -> QueueTime {
        QueueTime { monotonic_ms: self.now_ms, wall_ms: self.now_ms }
    }

    fn pass(&mut self, ms: i64) {
        self.now_ms += ms;
        self.queue.advance(self.time(), self.log_start);
    }

    /// Reloads the queue from stored ranges: first offset, last offset, state and delivery count.
    fn restart(&mut self, start: i64, stored: &[(i64, i64, i8, i16)]) {
        let batch = |&(first_offset, last_offset, delivery_state, delivery_count)| StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count,
            ..Default::default()
        };
        let stored: Vec<_> = stored.iter().map(batch).collect();
        self.queue = SharedQueue::restore(self.queue.rules.clone(), self.time(), start, &stored);
        self.pass(0);
    }

    fn read(&self, wanted: Vec<Range<i64>>, max_bytes: usize) -> LogReading {
        self.complete(LogReading::new(wanted, max_bytes, true)).0
    }

    /// Reads from the log until `reading` is complete. Also returns the number of reads.
    fn complete(&self, mut reading: LogReading) -> (LogReading, usize) {
        let mut reads = 0;
        while let Some((offsets, _)) = reading.next_read() {
            reads += 1;
            let first =
                self.log.partition_point(|(header, _)| header.next_offset() <= offsets.start);
            let chunks: Vec<_> =
                self.log[first..].iter().take(2).map(|one| one.1.clone()).collect();
            reading.absorb(&chunks, &self.aborted).unwrap();
        }
        (reading, reads)
    }

    fn fetch_with(
        &mut self,
        holder: LockHolder,
        max_records: i64,
        batch_size: i64,
        is_exact: bool,
    ) -> Vec<Got> {
        let terms = AcquireParams { max_records, batch_size, is_exact, upper: self.log_end };
        let rules = self.queue.rules.clone();
        let mut fills = true;
        while let Some(step) = self.queue.next_step(&terms, std::mem::take(&mut fills)) {
            match step {
                QueueStep::Scan(offsets) => {
                    let mut reading = self.read(vec![offsets.clone()], 64 << 10);
                    reading.examine(&rules);
                    self.queue.scan(offsets.start, &reading, &rules);
                }
                QueueStep::Acquire { wanted, examines } => {
                    let (mut reading, reads) =
                        self.complete(self.queue.begin_reading(wanted, self.max_bytes, true));
                    self.reads += reads;
                    if rules.reorders() {
                        reading.decompress();
                    }
                    if examines {
                        reading.examine_wanted(&rules);
                    }
                    let got = self.queue.acquire(holder, &terms, &reading);
                    self.queue.read_ahead(&reading, usize::MAX);
                    if !got.is_empty() {
                        self.sent = reading.records_of(&got, rules.reorders());
                        self.check_sent(&got);
                        return got
                            .iter()
                            .map(|one| (one.first_offset, one.last_offset, one.delivery_count))
                            .collect();
                    }
                }
            }
        }
        Vec::new()
    }

    /// Checks that the response has a record for each acquired offset. A consumer would acknowledge a missing one as a gap, and the
    /// record would be lost.
    fn check_sent(&self, got: &[AcquiredRecords]) {
        for (header, batch) in batches(&self.sent).map(Result::unwrap) {
            let first = self.log.partition_point(|(own, _)| own.base_offset < header.base_offset);
            let acquired = |header: &BatchHeader, batch: &Bytes| {
                let all = records(header, batch, usize::MAX).unwrap().map(Result::unwrap);
                let has =
                    |at| got.iter().any(|one| (one.first_offset..=one.last_offset).contains(&at));
                Vec::from_iter(all.filter(|record| has(record.offset)))
            };
            let (whole_header, whole) = &self.log[first];
            if batch != *whole {
                assert_eq!(acquired(&header, &batch), acquired(whole_header, whole));
            }
        }
    }

    fn fetch(&mut self, holder: LockHolder, max_records: i64) -> Vec<Got> {
        self.fetch_with(holder, max_records, max_records, false)
    }

    fn exactly(&mut self, holder: LockHolder, max_records: i64) -> Vec<Got> {
        self.fetch_with(holder, max_records, max_records, true)
    }

    fn begin_ack(
        &mut self,
        holder: LockHolder,
        first: i64,
        last: i64,
        kind: i8,
    ) -> Result<bool, ErrorCode> {
        let ranges =
            [AckRange { first, last, types: vec![kind], reason: None, is_no_failure: false }];
        self.queue.acknowledge(holder, &ranges).map_err(|refusal| refusal.code)
    }

    fn ack(&mut self, holder: LockHolder, first: i64, last: i64, kind: i8) {
        self.begin_ack(holder, first, last, kind).unwrap();
        self.store();
    }

    /// Returns the start, the number of finished records and the ranges of the write.
    fn store(&mut self) -> (i64, i32, Vec<WrittenRange>) {
        let write = self.queue.begin_write().unwrap();
        self.queue.end_write(true);
        let ranges = write.state_batches.iter();
        let ranges = ranges
            .map(|one| (one.first_offset, one.last_offset, one.delivery_state, one.delivery_count));
        (write.start_offset, write.delivery_complete_count, ranges.collect())
    }

    fn start(&self) -> i64 {
        self.queue.counts().start_offset
    }
}

/// First offset, last offset, state and deliveries.
type WrittenRange = (i64, i64, i8, i16);
