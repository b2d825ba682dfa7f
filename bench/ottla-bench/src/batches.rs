//! Batches and whole produce requests, built before the measurement. Sending one then costs the client only a write.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_protocol::Str;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchBuilder, BatchHeader, BatchOptions, Compression, crc32c,
};

use crate::fault::BenchResult;
use crate::wire;

/// Newest version of Produce with topic names. Version 13 needs topic ids.
pub(crate) const PRODUCE_VERSION: i16 = 12;
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const PRODUCER_ID_AT: usize = 43;

/// The shape of a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// The maximum size of a batch before compression, including its header. A batch always has at least one record.
    pub(crate) batch_bytes: usize,
    /// Bytes in the value of a record. Records have no key.
    pub(crate) record_bytes: usize,
    pub(crate) compression: Compression,
}

impl Shape {
    /// Builds a batch. Its records are unique for each `seed`.
    pub(crate) fn batch(&self, seed: u64, timestamp_ms: i64) -> Bytes {
        let options = BatchOptions { compression: self.compression, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        let mut record = 0;
        while builder.is_empty() || builder.estimated_size() + record <= self.batch_bytes {
            let before = builder.estimated_size();
            let value = value(self.record_bytes, seed << 20 | builder.len() as u64);
            builder.push(timestamp_ms, None, Some(&value), &[]);
            // The next record has the same size, except that its offset may take one more byte.
            record = builder.estimated_size() - before + 1;
        }
        builder.build()
    }
}

/// Returns `length` bytes of text like JSON. About half of it is random, so it compresses like real records.
pub(crate) fn value(length: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let mut text = Vec::with_capacity(length + 64);
    while text.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        let line = format!("{{\"id\":\"{state:016x}\",\"event\":\"page-view\",\"ok\":true}}");
        text.extend_from_slice(line.as_bytes());
    }
    text.truncate(length);
    text
}

/// A produce request with its frame, and the positions of its batches.
pub(crate) struct Prepared {
    pub(crate) frame: Vec<u8>,
    pub(crate) batches: Vec<PlacedBatch>,
    /// Bytes of all batches, including their headers.
    pub(crate) batch_bytes: u64,
    pub(crate) records: u64,
}

/// A batch inside a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PlacedBatch {
    pub(crate) partition: i32,
    pub(crate) at: usize,
    pub(crate) length: usize,
    pub(crate) records: i32,
    /// The CRC as it was sent. It does not cover the fields that the broker changes.
    pub(crate) crc: u32,
}

impl Prepared {
    /// Builds a request with one batch for each of `parts`.
    pub(crate) fn new(topic: &str, acks: i16, parts: &[(i32, Bytes)]) -> BenchResult<Prepared> {
        let frame = wire::frame(0, PRODUCE_VERSION, &produce_request(topic, acks, parts))?;
        let mut batches = Vec::with_capacity(parts.len());
        let mut from = 0;
        for (partition, batch) in parts {
            let at = from + find(&frame[from..], batch);
            from = at + batch.len();
            let header = BatchHeader::parse(batch).map_err(|error| {
                crate::fault::BenchError::new(format!("a new batch is invalid: {error}"))
            })?;
            batches.push(PlacedBatch {
                partition: *partition,
                at,
                length: batch.len(),
                records: header.records_count,
                crc: header.crc,
            });
        }
        let batch_bytes = batches.iter().map(|batch| batch.length as u64).sum();
        let records = batches.iter().map(|batch| batch.records as u64).sum();
        Ok(Prepared { frame, batches, batch_bytes, records })
    }

    pub(crate) fn set_correlation(&mut self, correlation: i32) {
        let at = wire::CORRELATION_AT;
        self.frame[at..at + 4].copy_from_slice(&correlation.to_be_bytes());
    }

    /// Gives each batch the next sequence of an idempotent producer. This costs one CRC per batch.
    pub(crate) fn set_sequences(&mut self, id: i64, epoch: i16, next: &mut [i32]) {
        for batch in &mut self.batches {
            let Some(sequence) = next.get_mut(batch.partition as usize) else { continue };
            let bytes = &mut self.frame[batch.at..batch.at + batch.length];
            batch.crc = set_producer(bytes, id, epoch, *sequence);
            *sequence = next_sequence(*sequence, batch.records);
        }
    }
}

/// Builds a request with one batch for each of `parts`.
pub(crate) fn produce_request(topic: &str, acks: i16, parts: &[(i32, Bytes)]) -> ProduceRequest {
    let data = |(index, records): &(i32, Bytes)| PartitionProduceData {
        index: *index,
        records: Some(records.clone()),
        ..PartitionProduceData::default()
    };
    let topic = TopicProduceData {
        name: Str::copy_from(topic),
        partition_data: parts.iter().map(data).collect(),
        ..TopicProduceData::default()
    };
    ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..ProduceRequest::default()
    }
}

/// Gives a batch its producer and its first sequence, and returns its new CRC.
pub(crate) fn set_producer(batch: &mut [u8], id: i64, epoch: i16, sequence: i32) -> u32 {
    let fields = &mut batch[PRODUCER_ID_AT..];
    fields[..8].copy_from_slice(&id.to_be_bytes());
    fields[8..10].copy_from_slice(&epoch.to_be_bytes());
    fields[10..14].copy_from_slice(&sequence.to_be_bytes());
    seal(batch)
}

/// The sequence after a batch of `records`. Sequences wrap at 2^31.
pub(crate) fn next_sequence(sequence: i32, records: i32) -> i32 {
    sequence.wrapping_add(records) & i32::MAX
}

/// The time since 1970, as records have it.
pub(crate) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64)
}

/// Updates a batch's CRC after a change, and returns it.
pub(crate) fn seal(batch: &mut [u8]) -> u32 {
    let crc = crc32c(&batch[ATTRIBUTES_AT..]);
    batch[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
    crc
}

/// The position of a batch in a frame.
pub(crate) fn find(frame: &[u8], batch: &[u8]) -> usize {
    let head = &batch[..BATCH_HEADER_SIZE.min(batch.len())];
    frame.windows(head.len()).position(|window| window == head).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::records::verify_crc;

    #[test]
    fn a_request_knows_the_positions_of_its_batches() {
        let shape = Shape { batch_bytes: 1_000, record_bytes: 100, compression: Compression::None };
        let parts = [(3, shape.batch(1, 1_000)), (5, shape.batch(2, 1_000))];
        let mut request = Prepared::new("topic", -1, &parts).expect("a request");
        for (place, (partition, batch)) in request.batches.iter().zip(&parts) {
            assert_eq!(place.partition, *partition);
            assert_eq!(&request.frame[place.at..place.at + place.length], &batch[..]);
        }
        let mut next = vec![0; 6];
        next[5] = i32::MAX - 1;
        request.set_sequences(7, 2, &mut next);
        assert_eq!(next[3], 8, "eight records of at most 110 bytes fit");
        assert_eq!(next[5], 6, "sequences wrap at 2^31");
        for place in &request.batches {
            let batch = &request.frame[place.at..place.at + place.length];
            verify_crc(batch).expect("the CRC is updated");
            let header = BatchHeader::parse(batch).expect("a header");
            assert_eq!((header.producer_id, header.producer_epoch), (7, 2));
        }
    }

    #[test]
    fn batches_are_filled_and_have_at_least_one_record() {
        let shape = |batch_bytes, record_bytes| Shape {
            batch_bytes,
            record_bytes,
            compression: Compression::None,
        };
        let full = shape(65_536, 100).batch(1, 0);
        assert!(full.len() <= 65_536 && full.len() > 63_000, "{}", full.len());
        let one = shape(100, 1_024).batch(1, 0);
        assert_eq!(BatchHeader::parse(&one).expect("a header").records_count, 1);
        assert_ne!(shape(200, 100).batch(1, 0), shape(200, 100).batch(2, 0));
    }
}
