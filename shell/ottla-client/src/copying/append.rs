//! Appends records at given offsets of a topic that has no other writer.
//!
//! The requests of a killed process may reach the log much later, for example if a quota delays them. A successor that goes on at
//! the end offset would then write the same records again. So all processes that fill one topic share a producer id, and each
//! record's sequence number is its offset. The leader then rejects every batch that does not begin at the end of the log.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::InitProducerIdRequest;
use ottla_protocol::records::{BatchBuilder, BatchOptions, Compression, Record};

use crate::client::{Client, Lane, Target};
use crate::error::{Error, Result};
use crate::relay::{NumberedBatch, WaveSender};
use crate::topic_partition::TopicPartition;

pub struct OffsetAppender<E: Env> {
    client: Client<E>,
    lane: Lane,
    producer_id: i64,
}

/// The reason why an append did not confirm that the records are at their intended offsets.
#[derive(Debug)]
pub enum AppendFailure {
    /// Some of the records may be in the log. Read the end offsets, and append the records from there on.
    Unsettled(Error),
    Rejected(Error),
    /// A batch has got another offset, so another producer has written.
    Misplaced,
}

impl<E: Env> OffsetAppender<E> {
    pub fn new(client: Client<E>, producer_id: i64) -> Self {
        OffsetAppender { lane: client.new_lane(), client, producer_id }
    }

    /// Makes one attempt to append each partition's records, whose offsets must follow one another.
    pub async fn append(
        &self,
        partitions: &[(&TopicPartition, &[(Compression, Record)])],
    ) -> Result<(), AppendFailure> {
        let mut waves = BTreeMap::<usize, Vec<NumberedBatch>>::new();
        let mut wanted = Vec::new();
        for (partition, records) in partitions {
            for (depth, (offset, bytes)) in self.batches(records).into_iter().enumerate() {
                let batch =
                    NumberedBatch { index: wanted.len(), partition: (*partition).clone(), bytes };
                waves.entry(depth).or_default().push(batch);
                wanted.push(offset);
            }
        }
        let waves = Vec::from_iter(waves.into_values());
        let sender = WaveSender {
            client: &self.client,
            lane: self.lane,
            link: None,
            patience: Duration::ZERO,
        };
        let mut offsets = vec![-1; wanted.len()];
        // A leader that does not know the producer accepts any sequence number. So the first batch of each partition (the first
        // "wave") must succeed before the others are sent.
        for some in <[_; 2]>::from(waves.split_at(waves.len().min(1))) {
            let sent = sender.send(some, &mut offsets).await;
            if offsets.iter().zip(&wanted).any(|(found, wanted)| *found >= 0 && found != wanted) {
                return Err(AppendFailure::Misplaced);
            }
            if let Err(failure) = sent {
                partitions.iter().for_each(|(partition, _)| self.client.forget(&partition.topic));
                let is_elsewhere =
                    failure.error.code().is_some_and(|code| NOT_AT_THE_END.contains(&code));
                return Err(match is_elsewhere || failure.error.is_retriable() {
                    true => AppendFailure::Unsettled(failure.error),
                    false => AppendFailure::Rejected(failure.error),
                });
            }
        }
        Ok(())
    }

    /// Each batch with the offset of its first record. A batch ends where the codec changes.
    fn batches(&self, mut records: &[(Compression, Record)]) -> Vec<(i64, Bytes)> {
        let mut batches = Vec::new();
        while let Some((compression, first)) = records.first() {
            let mut builder = BatchBuilder::new(BatchOptions {
                compression: *compression,
                producer_id: self.producer_id,
                producer_epoch: 0,
                // Sequence numbers wrap around after 2^31 - 1.
                base_sequence: (first.offset & i64::from(i32::MAX)) as i32,
                ..BatchOptions::default()
            });
            for (_, record) in records.iter().take_while(|(codec, _)| codec == compression) {
                if !builder.is_empty()
                    && builder.estimated_size() + record_bytes(record) > BATCH_BYTES
                {
                    break;
                }
                let headers = Vec::from_iter(
                    record.headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())),
                );
                builder.push(
                    record.timestamp,
                    record.key.as_deref(),
                    record.value.as_deref(),
                    &headers,
                );
            }
            records = &records[builder.len()..];
            batches.push((first.offset, builder.build()));
        }
        batches
    }
}

impl<E: Env> Drop for OffsetAppender<E> {
    fn drop(&mut self) {
        self.client.close_lane(self.lane);
    }
}

pub async fn new_producer_id<E: Env>(client: &Client<E>) -> Result<i64> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let doing = || "get a producer id".to_owned();
    let answer =
        client.retry(Target::Any, &request, |answer| Error::check(answer.error_code, doing, None));
    Ok(answer.await?.producer_id)
}

/// About the memory that a record takes.
pub fn record_bytes(record: &Record) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(key, value)| key.len() + len(value)).sum();
    size_of::<Record>() + len(&record.key) + len(&record.value) + headers
}

const NOT_AT_THE_END: [ErrorCode; 2] =
    [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::DuplicateSequenceNumber];
/// The maximum size of a batch before compression. Only a single large record makes a batch larger.
const BATCH_BYTES: usize = 128 << 10;
