//! Validates the batches of a produce request before they get offsets, like Kafka's LogValidator.
//!
//! Validation needs neither the partition's lock nor its offsets. [`assign`] later writes offsets and leader epoch into
//! the buffer that holds the copy. Valid bytes are passed on without a copy. A batch is rewritten only if the topic
//! requires another compression or the broker's timestamps, or if the largest timestamp in its header is wrong.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{
    BatchError, BatchHeader, TimestampType, set_base_offset, set_leader_epoch, set_max_timestamp,
};
use smallvec::SmallVec;

use crate::config::{LogConfig, TimestampKind};

pub(crate) mod convert;
mod records;

pub use ottla_format::origin::BatchOrigin;

/// Extent of the checks of a client's batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Depth {
    /// All records, as in Kafka. Compressed batches are decompressed for it.
    #[default]
    Full,
    /// Only the CRC and the batch header are checked. The records are read only if the header cannot prove that they are valid.
    Header,
}

/// Inputs of the validation besides the batches.
#[derive(Debug, Clone, Copy)]
pub struct BatchRules<'a> {
    pub config: &'a LogConfig,
    pub origin: BatchOrigin,
    pub depth: Depth,
    pub now_ms: i64,
}

/// Valid batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validated {
    /// One or more whole batches.
    pub records: Bytes,
    /// Headers of the batches in `records`.
    pub batches: SmallVec<BatchHeader, 1>,
    /// The broker's timestamp if the topic uses it, otherwise -1.
    pub log_append_time_ms: i64,
}

/// Why the batches are rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub code: ErrorCode,
    pub message: String,
    /// The invalid records, if single records are the cause.
    pub record_errors: Vec<RecordError>,
}

/// An invalid record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    /// Index of the record in its batch.
    pub batch_index: i32,
    pub message: String,
}

impl Rejection {
    fn new(code: ErrorCode, message: impl Into<String>) -> Rejection {
        Rejection { code, message: message.into(), record_errors: Vec::new() }
    }
    fn invalid_record(message: impl Into<String>) -> Rejection {
        Rejection::new(ErrorCode::InvalidRecord, message)
    }
    fn of_batch(error: &BatchError) -> Rejection {
        let code = match error {
            BatchError::UnsupportedMagic(0 | 1) | BatchError::InvalidRecord(_) => {
                ErrorCode::InvalidRecord
            }
            BatchError::UnknownCompression(_) => ErrorCode::UnsupportedCompressionType,
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            _ => ErrorCode::CorruptMessage,
        };
        Rejection::new(code, error.to_string())
    }
    /// The rejection of a batch that has a valid CRC but unreadable records. The producer built it that way, so CORRUPT_MESSAGE
    /// would only make it retry the same batch.
    fn of_records(error: &BatchError) -> Rejection {
        match Rejection::of_batch(error) {
            Rejection { code: ErrorCode::CorruptMessage, message, .. } => {
                Rejection::invalid_record(message)
            }
            other => other,
        }
    }
}

/// Limit for a decompressed batch during validation. It bounds the time of the check and the memory of later readers, so topics
/// cannot raise it.
pub const UNPACKED_BYTES_MAX: usize = 256 << 20;

/// The highest offset that a log takes from a leader, or from which it assigns offsets. No real log comes near it, and adding the
/// records of any request to it cannot overflow.
pub(crate) const OFFSET_MAX: i64 = 1 << 62;

/// Validates the records that a request has for one partition.
///
/// # Errors
/// The error for the produce response. Nothing may be appended then.
pub fn validate(records: Bytes, rules: &BatchRules<'_>) -> Result<Validated, Rejection> {
    let mut batches = whole_batches(&records, rules)?;
    let is_copy = rules.origin == BatchOrigin::Replica;
    let rewritten = if is_copy { None } else { check_batches(&records, &mut batches, rules)? };
    let size: usize = batches.iter().map(BatchHeader::size_in_bytes).sum();
    let records = match rewritten {
        Some(rewritten) => rewritten,
        None if size == records.len() => records,
        // Leaves out the incomplete batch at the end.
        None => records.slice(..size),
    };
    if size as u64 > u64::from(rules.config.segment_bytes) && !is_copy {
        let message = format!(
            "Message batch size is {size} bytes in append, which exceeds the maximum configured segment size of {}.",
            rules.config.segment_bytes
        );
        return Err(Rejection::new(ErrorCode::RecordListTooLarge, message));
    }
    let is_stamped =
        !is_copy && rules.config.message_timestamp_type == TimestampKind::LogAppendTime;
    Ok(Validated {
        records,
        batches,
        log_append_time_ms: if is_stamped { rules.now_ms } else { -1 },
    })
}

/// Writes offsets and leader epoch into validated batches. `batches` are their headers. Returns the last offset.
pub fn assign(
    records: &mut [u8],
    batches: &[BatchHeader],
    first_offset: i64,
    leader_epoch: i32,
) -> i64 {
    let mut at = 0;
    let mut offset = first_offset;
    for header in batches {
        let batch = &mut records[at..at + header.size_in_bytes()];
        set_base_offset(batch, offset);
        set_leader_epoch(batch, leader_epoch);
        offset += i64::from(header.last_offset_delta) + 1;
        at += header.size_in_bytes();
    }
    offset - 1
}

/// Headers of whole batches, which follow one another. There is nearly always one.
type BatchHeaders = SmallVec<BatchHeader, 1>;

/// Checks all batches. If any had to be rewritten, returns the new bytes of all of them and updates their headers.
fn check_batches(
    received: &Bytes,
    batches: &mut BatchHeaders,
    rules: &BatchRules<'_>,
) -> Result<Option<Bytes>, Rejection> {
    let mut at = 0;
    let mut rewritten = None::<BytesMut>;
    for header in batches {
        let range = at..at + header.size_in_bytes();
        at = range.end;
        let replacement = check_batch(header, received, range.clone(), rules)?;
        if let Some(replacement) = &replacement {
            *header =
                BatchHeader::parse(replacement).map_err(|error| Rejection::of_batch(&error))?;
            rewritten.get_or_insert_with(|| BytesMut::from(&received[..range.start]));
        }
        if let Some(rewritten) = &mut rewritten {
            rewritten.extend_from_slice(replacement.as_deref().unwrap_or(&received[range]));
        }
    }
    Ok(rewritten.map(BytesMut::freeze))
}

/// Splits the bytes into batches and checks their sizes and CRCs. Like Kafka, ignores an incomplete batch at the end,
/// and rejects bytes without a whole batch.
fn whole_batches(records: &Bytes, rules: &BatchRules<'_>) -> Result<BatchHeaders, Rejection> {
    let mut found = BatchHeaders::new();
    let mut at = 0;
    while at < records.len() {
        let rest = &records[at..];
        let header = match BatchHeader::parse(rest) {
            Ok(header) if header.size_in_bytes() <= rest.len() => header,
            Ok(_) | Err(BatchError::Truncated { .. }) => break,
            Err(error) => return Err(Rejection::of_batch(&error)),
        };
        let bytes = &rest[..header.size_in_bytes()];
        if rules.origin != BatchOrigin::Replica {
            check_size(bytes.len(), rules.config)?;
        }
        if !rules.origin.is_trusted() {
            header.verify_crc(bytes).map_err(|error| Rejection::of_batch(&error))?;
        }
        if rules.origin == BatchOrigin::Replica {
            check_fetched_offsets(&header, found.last())?;
        }
        at += bytes.len();
        found.push(header);
    }
    let several = found.len() > 1 && rules.origin == BatchOrigin::Client;
    if found.is_empty() {
        return Err(Rejection::invalid_record(
            "There must be at least one record batch per partition",
        ));
    }
    if several && found.iter().any(BatchHeader::has_producer_id) {
        return Err(Rejection::invalid_record(
            "Produce requests with a producer id must contain exactly one record batch per partition",
        ));
    }
    Ok(found)
}

/// Checks the offsets of a batch from a leader. Its CRC does not cover the base offset.
fn check_fetched_offsets(
    header: &BatchHeader,
    previous: Option<&BatchHeader>,
) -> Result<(), Rejection> {
    let fault = if header.base_offset < 0 || header.last_offset() > OFFSET_MAX {
        "is outside the range of offsets"
    } else if previous.is_some_and(|previous| header.base_offset <= previous.last_offset()) {
        "is not above those of the previous batch"
    } else {
        return Ok(());
    };
    Err(Rejection::new(ErrorCode::CorruptMessage, format!("offset {} {fault}", header.base_offset)))
}

/// Checks a batch's size against `max.message.bytes`, as it was received or after a rewrite.
fn check_size(bytes: usize, config: &LogConfig) -> Result<(), Rejection> {
    if bytes as u64 <= u64::from(config.max_message_bytes) {
        return Ok(());
    }
    let message = format!(
        "The record batch size is {bytes} bytes which exceeds the maximum configured value of {}.",
        config.max_message_bytes
    );
    Err(Rejection::new(ErrorCode::MessageTooLarge, message))
}

/// Checks one batch, which lies at `range`. Returns its new bytes if it had to be rewritten.
fn check_batch(
    header: &BatchHeader,
    received: &Bytes,
    range: Range<usize>,
    rules: &BatchRules<'_>,
) -> Result<Option<Bytes>, Rejection> {
    if rules.origin == BatchOrigin::Client {
        check_header(header)?;
    }
    let codec = header.compression().map_err(|error| Rejection::of_batch(&error))?;
    let max_timestamp = if records::is_header_enough(header, rules) {
        header.max_timestamp
    } else {
        records::check(header, &received[range.clone()], codec, rules)?
    };
    if !header.is_control() && !convert::matches(rules.config.compression, codec) {
        let rebuilt = convert::rebuild(header, &received.slice(range), rules)?;
        check_size(rebuilt.len(), rules.config)?;
        return Ok(Some(rebuilt));
    }
    let (kind, timestamp) = match rules.config.message_timestamp_type {
        TimestampKind::LogAppendTime => (TimestampType::LogAppendTime, rules.now_ms),
        TimestampKind::CreateTime => (TimestampType::CreateTime, max_timestamp),
    };
    if header.timestamp_type() == kind && header.max_timestamp == timestamp {
        return Ok(None);
    }
    let mut copy = BytesMut::from(&received[range]);
    set_max_timestamp(&mut copy, kind, timestamp);
    Ok(Some(copy.freeze()))
}

/// Checks a client's header. The checks have the same order as in Kafka.
fn check_header(header: &BatchHeader) -> Result<(), Rejection> {
    if header.base_offset != 0 {
        return Err(Rejection::invalid_record(format!(
            "The baseOffset of the record batch should be 0, but it is {}",
            header.base_offset
        )));
    }
    let count = i64::from(header.last_offset_delta) + 1;
    if header.records_count <= 0 {
        return Err(Rejection::invalid_record(format!(
            "Invalid reported count for record batch: {}",
            header.records_count
        )));
    }
    if count != i64::from(header.records_count) {
        return Err(Rejection::invalid_record(format!(
            "Inconsistent batch offset range [0, {}] and count of records {}",
            header.last_offset_delta, header.records_count
        )));
    }
    if header.is_control() {
        return Err(Rejection::invalid_record("Clients are not allowed to write control records"));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(Rejection::invalid_record(format!(
            "Invalid sequence number {} in record batch with producerId {}",
            header.base_sequence, header.producer_id
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
