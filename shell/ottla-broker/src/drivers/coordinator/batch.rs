//! Encodes the records that a coordinator writes for one command as a batch, in the same form as Kafka's coordinator.

use bytes::Bytes;
use ottla_coordinator::{CoordinatorRecord, TransactionalProducer};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchBuilder, BatchOptions, Compression};

/// Largest overhead of a record beside its key and value, in bytes: four numbers of up to five bytes each, and one
/// byte each for the timestamp, the attributes and the number of headers.
const RECORD_OVERHEAD_MAX: usize = 23;
/// Larger batches stay uncompressed, so that the log rejects them as too large. Otherwise a batch could be stored that a
/// coordinator cannot decompress when it loads the shard.
const COMPRESSED_INPUT_MAX: usize = 32 << 20;

pub(super) fn batch(
    records: &[CoordinatorRecord],
    producer: Option<TransactionalProducer>,
    compression: Compression,
    timestamp_ms: i64,
) -> Bytes {
    // Kafka's coordinator uses sequence 0, also if there is no producer id.
    let mut options = BatchOptions { base_sequence: 0, ..Default::default() };
    let records_bytes = records.iter().map(size_max).sum();
    if records_bytes <= COMPRESSED_INPUT_MAX {
        options.compression = compression;
    }
    if let Some(producer) = producer {
        options.producer_id = producer.id;
        options.producer_epoch = producer.epoch;
        options.transactional = true;
    }
    let mut builder = BatchBuilder::with_capacity(options, records_bytes);
    for record in records {
        builder.push(timestamp_ms, Some(&record.key), record.value.as_deref(), &[]);
    }
    builder.build()
}

/// Returns how many records fit in a batch of `limit` bytes. At least one: if it is too large, the log rejects it.
pub(super) fn fitting(records: &[CoordinatorRecord], limit: usize) -> usize {
    let mut size = BATCH_HEADER_SIZE;
    let fits = |record: &&CoordinatorRecord| {
        size += size_max(record);
        size <= limit
    };
    records.iter().take_while(fits).count().max(1)
}

fn size_max(record: &CoordinatorRecord) -> usize {
    RECORD_OVERHEAD_MAX + record.key.len() + record.value.as_ref().map_or(0, Bytes::len)
}

#[cfg(test)]
mod tests;
