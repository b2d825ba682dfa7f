//! A model of one topic's log, built only from the responses that its writer got.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use ottla_env::sim::Random;
use ottla_judge::Violation;
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

/// Longest padding of a record.
const PADDING_MAX: usize = 1200;
/// Maximum number of records in a batch.
const RECORDS_MAX: u64 = 6;
/// The number of recent batches that Kafka remembers for each producer, to recognize duplicates.
const REMEMBERED: usize = 5;
/// Timestamps are up to this many steps in the past, so that many are equal or out of order.
const TIME_STEPS: u64 = 20;
const TIME_STEP_MS: i64 = 50;

/// Identifies a record: its producer counts from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RecordNumber(pub(super) u64);

impl std::fmt::Display for RecordNumber {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "record {}", self.0)
    }
}

/// A batch that was sent.
#[derive(Debug, Clone)]
pub(super) struct SentBatch {
    pub(super) records: Vec<RecordNumber>,
    pub(super) bytes: Bytes,
    /// Set when the batch is acknowledged.
    pub(super) base_offset: Option<i64>,
}

/// A topic from its creation to its deletion, with its only producer.
pub(super) struct TopicModel {
    pub(super) id: Uuid,
    /// Whether the topic's creation is durable.
    pub(super) created: bool,
    /// Whether its deletion was requested.
    pub(super) delete_tried: bool,
    /// The log start offset that DeleteRecords has acknowledged. The next field has the highest one that was requested.
    pub(super) start_acked: i64,
    pub(super) start_tried: i64,
    next_sequence: i32,
    next_number: u64,
    /// Batches that are not yet acknowledged, oldest first.
    pub(super) pending: VecDeque<SentBatch>,
    /// The last acknowledged batches.
    pub(super) recent: VecDeque<SentBatch>,
    pub(super) acknowledged: BTreeMap<i64, RecordNumber>,
    pub(super) observed: BTreeMap<i64, RecordNumber>,
}

/// The content of a log.
pub(super) struct ReadLog {
    pub(super) log_start: i64,
    pub(super) high_watermark: i64,
    /// The offsets that a flipped bit has destroyed, and that the log has reported as missing since it was opened.
    pub(super) lost: Range<i64>,
    pub(super) records: Vec<(i64, RecordNumber)>,
}

impl ReadLog {
    /// The first offset at or after `offset` that must have a record.
    pub(super) fn past_lost(&self, offset: i64) -> i64 {
        if self.lost.contains(&offset) { self.lost.end } else { offset }
    }
}

impl TopicModel {
    pub(super) fn new(id: Uuid) -> TopicModel {
        TopicModel {
            id,
            created: false,
            delete_tried: false,
            start_acked: 0,
            start_tried: 0,
            next_sequence: 0,
            next_number: 0,
            pending: VecDeque::new(),
            recent: VecDeque::new(),
            acknowledged: BTreeMap::new(),
            observed: BTreeMap::new(),
        }
    }

    /// Creates the next batch, which stays in `pending` until it is acknowledged.
    pub(super) fn send(&mut self, now_ms: i64, random: &mut Random) -> SentBatch {
        let count = random.between(1, RECORDS_MAX);
        let mut builder = BatchBuilder::new(self.batch_options(self.next_sequence));
        let mut records = Vec::new();
        for _ in 0..count {
            let record = RecordNumber(self.next_number);
            self.next_number += 1;
            let padding = "x".repeat(random.index(PADDING_MAX));
            let timestamp = now_ms - random.below(TIME_STEPS) as i64 * TIME_STEP_MS;
            builder.push(timestamp, None, Some(format!("{} {padding}", record.0).as_bytes()), &[]);
            records.push(record);
        }
        self.next_sequence += count as i32;
        let batch = SentBatch { records, bytes: builder.build(), base_offset: None };
        self.pending.push_back(batch.clone());
        batch
    }

    /// A batch that skips some sequence numbers, and must be rejected.
    pub(super) fn with_gap(&self, now_ms: i64) -> Bytes {
        let mut builder = BatchBuilder::new(self.batch_options(self.next_sequence + 7));
        builder.push(now_ms, None, Some(b"999 gap"), &[]);
        builder.build()
    }

    fn batch_options(&self, base_sequence: i32) -> BatchOptions {
        BatchOptions { producer_id: 100, producer_epoch: 0, base_sequence, ..Default::default() }
    }

    /// Marks the oldest pending batch as acknowledged.
    pub(super) fn acknowledge(&mut self, base_offset: i64) {
        let Some(mut batch) = self.pending.pop_front() else { return };
        for (offset, record) in (base_offset..).zip(&batch.records) {
            self.acknowledged.insert(offset, *record);
        }
        batch.base_offset = Some(base_offset);
        self.recent.push_back(batch);
        if self.recent.len() > REMEMBERED {
            self.recent.pop_front();
        }
    }

    /// Adds records that a reader got. Reports those that differ from earlier reads.
    pub(super) fn observe(&mut self, records: &[(i64, RecordNumber)]) -> Vec<Violation> {
        let mut wrong = Vec::new();
        for (offset, record) in records {
            if let Some(before) = self.observed.insert(*offset, *record)
                && before != *record
            {
                wrong.push(violation(
                    "observed",
                    format!("offset {offset} had {before}, then {record}"),
                ));
            }
        }
        wrong
    }

    /// Compares a log with the model.
    pub(super) fn judge(&self, found: &ReadLog) -> Vec<Violation> {
        let mut wrong = Vec::new();
        let mut report = |promise, text| wrong.push(violation(promise, text));
        if found.lost.end - found.lost.start > RECORDS_MAX as i64 {
            report("surprises", format!("one bit has cost more than one batch: {:?}", found.lost));
        }
        if found.log_start < self.start_acked || found.log_start > found.past_lost(self.start_tried)
        {
            let acked = self.start_acked;
            let tried = self.start_tried;
            report("log_start", format!("{} is not within {acked}..={tried}", found.log_start));
        }
        let mut expected = found.past_lost(found.log_start);
        let mut newest = None;
        for (offset, record) in &found.records {
            if *offset != expected {
                report("contiguous", format!("{record} is at {offset}, not at {expected}"));
            }
            expected = found.past_lost(offset + 1);
            match newest {
                Some(number) if number == record.0 => {
                    report("doubled", format!("{record} is at {} and {offset}", offset - 1));
                }
                Some(number) if number > record.0 => {
                    report("order", format!("{record} at {offset} is behind number {number}"));
                }
                _ => {}
            }
            newest = newest.max(Some(record.0));
        }
        if expected != found.high_watermark {
            let end = found.high_watermark;
            report(
                "contiguous",
                format!("records end at {expected}, but the high watermark is {end}"),
            );
        }
        let by_offset: BTreeMap<i64, RecordNumber> = found.records.iter().copied().collect();
        let promises = [("acknowledged", &self.acknowledged), ("observed", &self.observed)];
        for (promise, promised) in promises {
            for (offset, record) in promised.range(found.log_start..) {
                let there = by_offset.get(offset);
                if there != Some(record) && !found.lost.contains(offset) {
                    report(
                        promise,
                        format!("{record} was at {offset}, but the log has {there:?} there"),
                    );
                }
            }
        }
        wrong
    }
}

pub(super) fn violation(promise: &'static str, text: String) -> Violation {
    Violation { promise, text }
}
