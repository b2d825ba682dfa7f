//! Dead letters (KIP-1191): for each record that a share group has given up on, one record is written to the group's dead-letter
//! topic.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::records::{
    BatchBuilder, BatchError, BatchOptions, Compression, RecordRef, records,
};

use crate::reading::{LogReading, UNPACKED_BYTES_MAX};

/// The prefix of the names of Kafka's dead-letter headers.
const PREFIX: &[u8] = b"__dlq.errors.";
/// The header that Ottla adds to a dead letter without a key and a value.
const FINGERPRINT: &[u8] = b"__dlq.errors.fingerprint";
/// The header that Ottla adds if the worker has given a reason.
const REASON: &[u8] = b"__dlq.errors.reason";
/// Upper bounds for the encoding overhead of a record (lengths, timestamp and offset), and (next constant) of a header.
const RECORD_OVERHEAD: usize = 40;
const HEADER_OVERHEAD: usize = 10;

/// A range of offsets whose dead letters have not been written yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRange {
    pub offsets: Range<i64>,
    pub deliveries: i16,
    pub cause: DeadLetterCause,
    /// What the worker has said about the last failure. It is not stored, so a new leader does not know it.
    pub reason: Option<Arc<str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
    TimeToLive,
    /// The due time is unreadable, or beyond the topic's retention.
    DueTime,
}

impl DeadLetterCause {
    /// The text of the header that gives the cause. The first two texts must stay equal to Kafka's, because programs compare them.
    fn message(self) -> &'static str {
        match self {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
            DeadLetterCause::TimeToLive => "Offset exceeded its time to live.",
            DeadLetterCause::DueTime => "Offset cannot be delivered at its due time.",
        }
    }
}

/// The parameters for building one batch of dead letters.
#[derive(Debug, Clone)]
pub struct DeadLetterBatch {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The timestamp of the dead letters, which is the current wall-clock time. If they had the timestamps of the original records,
    /// retention might delete them at once.
    pub timestamp: i64,
    /// Otherwise a dead letter has only the fingerprint of its record.
    pub copies_records: bool,
    pub keeps_headers: bool,
    /// The log start offset of the source partition. A batch may begin below it, but the records below it count as deleted, so no
    /// dead letter copies them.
    pub log_start: i64,
    /// Limit for the size of the batch. Only the first dead letter may exceed it.
    pub max_bytes: usize,
}

impl DeadLetterBatch {
    /// Builds a batch of dead letters for the first offsets of `dead`, and returns it with the number of dead letters in it. They
    /// copy the records in `originals`, and stop at the end of what was read. An offset without an original record gets a dead
    /// letter with only the headers.
    ///
    /// # Errors
    /// If a batch of `originals` cannot be read.
    pub fn build(
        &self,
        dead: &[DeadRange],
        originals: Option<&LogReading>,
    ) -> Result<(Bytes, usize), BatchError> {
        match self.build_with(Compression::None, dead, originals)? {
            // A single dead letter is too large. The original may have fit into its topic only because it was compressed, so
            // compress too.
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

    /// Adds one dead letter to the batch. Returns whether it fit.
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
        let copy = if self.copies_records { record } else { None };
        let own = copy.filter(|_| self.keeps_headers).into_iter().flat_map(RecordRef::headers);
        let mut headers: Vec<_> = own.filter(|(name, _)| !name.starts_with(PREFIX)).collect();
        headers.extend(added.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes()))));
        headers.extend(range.reason.iter().map(|text| (REASON, Some(text.as_bytes()))));
        let (key, value) = copy.map_or((None, None), |record| (record.key, record.value));
        // A redrive must read such a record from its topic, where another record may have its offset by then.
        let fingerprint = match record {
            _ if key.is_some() || value.is_some() => None,
            Some(record) => Some(record.fingerprint().to_string()),
            None => (offset < self.log_start).then(|| "none".to_owned()),
        };
        headers.extend(fingerprint.iter().map(|text| (FINGERPRINT, Some(text.as_bytes()))));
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
