//! A conditional append: a batch that the log accepts only at one offset.
//!
//! Its producer id and epoch follow from that offset, and its sequence number is 0. So two writers that have read
//! equally far look like one idempotent producer: the log takes the first batch and treats the second as a duplicate or
//! as out of order. A writer that has read less has an older epoch, and is fenced.

use bytes::Bytes;
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_schema::registry::RegistryRecord;

/// The first producer id that conditional appends use. Controllers assign producer ids from 0, and never get this far.
const FIRST_PRODUCER_ID: i64 = 1 << 62;
/// The number of offsets that share one producer id, each with its own epoch. The log keeps state for each producer id, so there
/// should be few, but an epoch has only 15 bits.
const EPOCHS: i64 = 1 << 14;

/// The batch with these records for `offset`.
pub fn batch_for(offset: i64, records: &[RegistryRecord], now_ms: i64) -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions {
        producer_id: FIRST_PRODUCER_ID + offset / EPOCHS,
        producer_epoch: (offset % EPOCHS) as i16,
        base_sequence: 0,
        ..BatchOptions::default()
    });
    for record in records {
        batch.push(now_ms, Some(&record.key), record.value.as_deref(), &[]);
    }
    batch.build()
}
