//! One batch of a producer: its records, its sequence, and the results that their senders wait for.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::MonoTime;
use ottla_protocol::records::{BatchBuilder, BatchOptions, NO_PRODUCER_ID};
use tokio::sync::OwnedSemaphorePermit;

use super::{Delivered, PendingRecord};
use crate::error::Error;
use crate::topic_partition::TopicPartition;

/// Consecutive records of one partition.
pub(super) struct ProducerBatch {
    pub(super) records: Vec<PendingRecord>,
    pub(super) size: usize,
    pub(super) opened: MonoTime,
    /// The number of the batch's first record among all that this producer has queued for the partition, from 1. Unlike the
    /// sequence number, it is not reset by a new producer id.
    pub(super) number: u64,
    /// Set when the batch is first sent. Its bytes do not change after that, unless it is split.
    pub(super) sequence: Option<i32>,
    /// The producer id and epoch that the sequence belongs to.
    pub(super) producer: Option<(i64, i16)>,
    pub(super) bytes: Option<Bytes>,
    /// The last error, reported if the batch expires.
    pub(super) last_error: Option<Error>,
    /// This batch was split from one that may already be in the log. The broker cannot recognise a part as a duplicate, so a
    /// rejection does not prove that its records are missing.
    pub(super) is_in_doubt: bool,
}

impl ProducerBatch {
    pub(super) fn new(opened: MonoTime, number: u64) -> ProducerBatch {
        ProducerBatch {
            records: Vec::new(),
            size: 0,
            opened,
            number,
            sequence: None,
            producer: None,
            bytes: None,
            last_error: None,
            is_in_doubt: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.records.len()
    }

    /// Removes the records at these indexes, and reports its error for each.
    pub(super) fn fail_records(&mut self, mut errors: BTreeMap<i32, Error>) {
        for (index, pending) in (0..).zip(std::mem::take(&mut self.records)) {
            match errors.remove(&index) {
                Some(error) => {
                    self.size = self.size.saturating_sub(pending.record.size());
                    let _ = pending.result_sender.send(Err(error));
                }
                None => self.records.push(pending),
            }
        }
    }

    pub(super) fn can_split(&self) -> bool {
        self.records.len() > 1
    }

    /// Takes off the second half of the records, with their sequences.
    pub(super) fn split_off(&mut self) -> ProducerBatch {
        let kept = self.records.len() / 2;
        let records = self.records.split_off(kept);
        let size = records.iter().map(|pending| pending.record.size()).sum();
        self.size = self.size.saturating_sub(size);
        ProducerBatch {
            records,
            size,
            sequence: self.sequence.map(|sequence| wrap(sequence, kept)),
            producer: self.producer,
            is_in_doubt: self.is_in_doubt,
            ..ProducerBatch::new(self.opened, self.number + kept as u64)
        }
    }

    pub(super) fn encode(&mut self, options: &BatchOptions) {
        let (producer_id, producer_epoch) = self.producer.unwrap_or((NO_PRODUCER_ID, -1));
        let base_sequence = self.sequence.unwrap_or(-1);
        let options =
            BatchOptions { producer_id, producer_epoch, base_sequence, ..options.clone() };
        let mut builder = BatchBuilder::with_capacity(options, self.size);
        for pending in &self.records {
            let record = &pending.record;
            let headers: Vec<(&str, Option<&[u8]>)> =
                record.headers.iter().map(|(key, value)| (&**key, value.as_deref())).collect();
            builder.push(
                pending.timestamp,
                record.key.as_deref(),
                record.value.as_deref(),
                &headers,
            );
        }
        self.bytes = Some(builder.build());
    }

    /// The encoded batch.
    pub(super) fn bytes(&self) -> Bytes {
        self.bytes.clone().unwrap_or_default()
    }

    /// Whether the delivery timeout has passed.
    pub(super) fn is_expired(&self, now: MonoTime, limit: Duration) -> bool {
        now.since(self.opened) >= limit
    }

    /// Reports the position of every record. `now` is the time of the acknowledgement.
    pub(super) fn delivered(
        self,
        partition: &TopicPartition,
        base_offset: i64,
        append_time: i64,
        now: MonoTime,
    ) {
        // The buffer gets the memory back in one step, because each step takes a lock for which `send` competes.
        let mut freed: Option<OwnedSemaphorePermit> = None;
        for (index, pending) in (0..).zip(self.records) {
            let PendingRecord { record, timestamp, result_sender, memory } = pending;
            match &mut freed {
                Some(freed) => freed.merge(memory),
                None => freed = Some(memory),
            }
            let delivered = Delivered {
                topic: record.topic,
                partition: partition.partition,
                offset: if base_offset < 0 { -1 } else { base_offset + index },
                timestamp: if append_time >= 0 { append_time } else { timestamp },
            };
            let _ = result_sender.send(Ok((delivered, now)));
        }
    }

    /// Reports the error for every record.
    pub(super) fn failed(self, error: &Error) {
        for pending in self.records {
            let _ = pending.result_sender.send(Err(error.clone()));
        }
    }
}

/// Adds to a sequence. `i32::MAX` is followed by 0.
pub(super) fn wrap(sequence: i32, by: usize) -> i32 {
    ((i64::from(sequence) + by as i64) & i64::from(i32::MAX)) as i32
}
