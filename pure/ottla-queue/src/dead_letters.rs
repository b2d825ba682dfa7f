//! Dead letters (KIP-1191): one record in the group's dead-letter topic for each record that it has given up.

use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::records::{
    BatchBuilder, BatchError, BatchOptions, Compression, RecordRef, records,
};

use crate::reading::{LogReading, UNPACKED_BYTES_MAX};

/// The beginning of the names of Kafka's headers.
const PREFIX: &[u8] = b"__dlq.errors.";
/// More than the lengths, the timestamp and the offset of a record take, and than the lengths of a header take.
const RECORD_OVERHEAD: usize = 40;
const HEADER_OVERHEAD: usize = 10;

/// Offsets that wait for their dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRange {
    pub offsets: Range<i64>,
    pub deliveries: i16,
    pub cause: DeathCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeathCause {
    Rejected,
    DeliveryLimit,
    TimeToLive,
}

impl DeathCause {
    /// The first two are Kafka's words, which programs compare.
    fn message(self) -> &'static str {
        match self {
            DeathCause::Rejected => "Offset rejected by client.",
            DeathCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
            DeathCause::TimeToLive => "Offset exceeded its time to live.",
        }
    }
}

/// The form of one batch of dead letters.
#[derive(Debug, Clone)]
pub struct DeadLetterBatch {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The wall clock. With the record's own timestamp, retention might delete the letter at once.
    pub timestamp: i64,
    pub keeps_headers: bool,
    /// A batch may begin before the log start. Its records there are deleted, so no letter copies them.
    pub log_start: i64,
    /// Only the first letter may pass this size.
    pub max_bytes: usize,
}

impl DeadLetterBatch {
    /// Returns the batch and the number of its letters, which are those for the first offsets of `dead`. Letters copy the
    /// records in `originals`, and end where that reading ends. An offset without a record there gets only the headers.
    ///
    /// # Errors
    /// If a batch of `originals` cannot be read.
    pub fn build(
        &self,
        dead: &[DeadRange],
        originals: Option<&LogReading>,
    ) -> Result<(Bytes, usize), BatchError> {
        match self.build_with(Compression::None, dead, originals)? {
            // Its record may have fitted into its own topic only because it was compressed.
            (batch, 1) if batch.len() > self.max_bytes => {
                self.build_with(Compression::Zstd, dead, originals)
            }
            built => Ok(built),
        }
    }

    fn build_with(
        &self,
        compression: Compression,
        dead: &[DeadRange],
        originals: Option<&LogReading>,
    ) -> Result<(Bytes, usize), BatchError> {
        let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        let end = originals.map_or(i64::MAX, |reading| reading.end);
        let all = dead.iter().flat_map(|range| range.offsets.clone().map(move |one| (one, range)));
        let mut letters = all.take_while(|(offset, _)| *offset < end).peekable();
        let originals = originals.iter().flat_map(|reading| &reading.batches);
        for original in originals.filter(|original| !original.header.is_control()) {
            let mut records = records(&original.header, &original.bytes, UNPACKED_BYTES_MAX)?;
            while let Some(record) = records.next_ref().transpose()? {
                while let Some((offset, range)) = letters.next_if(|(at, _)| *at <= record.offset) {
                    let is_copied = record.offset == offset && offset >= self.log_start;
                    let record = is_copied.then_some(&record);
                    if !self.push(&mut batch, offset, range, record) {
                        return Ok(finish(batch));
                    }
                }
            }
        }
        for (offset, range) in letters {
            if !self.push(&mut batch, offset, range, None) {
                break;
            }
        }
        Ok(finish(batch))
    }

    /// Returns whether the letter fitted.
    fn push(
        &self,
        batch: &mut BatchBuilder,
        offset: i64,
        range: &DeadRange,
        record: Option<&RecordRef<'_>>,
    ) -> bool {
        let numbers =
            [self.partition.into(), offset, range.deliveries.into()].map(|n| n.to_string());
        let added = [
            ("__dlq.errors.topic", self.topic.as_str()),
            ("__dlq.errors.partition", &numbers[0]),
            ("__dlq.errors.offset", &numbers[1]),
            ("__dlq.errors.group", &self.group),
            ("__dlq.errors.delivery.count", &numbers[2]),
            ("__dlq.errors.message", range.cause.message()),
        ];
        let own = record.filter(|_| self.keeps_headers).into_iter().flat_map(RecordRef::headers);
        let mut headers: Vec<_> = own.filter(|(name, _)| !name.starts_with(PREFIX)).collect();
        headers.extend(added.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes()))));
        let (key, value) = record.map_or((None, None), |record| (record.key, record.value));
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let in_headers =
            headers.iter().map(|(name, text)| HEADER_OVERHEAD + name.len() + length(*text));
        let size = RECORD_OVERHEAD + length(key) + length(value) + in_headers.sum::<usize>();
        let fits = batch.is_empty() || batch.estimated_size() + size <= self.max_bytes;
        if fits {
            batch.push_at(batch.len() as i64, self.timestamp, key, value, headers.into_iter());
        }
        fits
    }
}

fn finish(batch: BatchBuilder) -> (Bytes, usize) {
    let letters = batch.len();
    (batch.build(), letters)
}
