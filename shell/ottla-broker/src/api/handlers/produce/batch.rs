//! The records of one partition in a Produce request. Since v3 they must be exactly one batch of magic 2. The log
//! checks the content of the batch.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchError, BatchHeader, BatchOptions, Compression, legacy};

/// Bytes of the base offset and the length field, which begin every batch.
const OVERHEAD: usize = 12;
/// Bytes up to the magic, including it.
const UP_TO_MAGIC: usize = 17;
/// Least value of the length field in a batch of any magic.
const LENGTH_MIN: i32 = 14;
/// Position of the lower byte of a batch's attributes, and its bit for transactional batches.
const ATTRIBUTES_LOW: usize = 22;
const TRANSACTIONAL: u8 = 0x10;
/// First version whose records are one batch of magic 2.
const ONE_BATCH: i16 = 3;
/// First version that may contain zstd.
const ZSTD: i16 = 7;
/// A message set of magic 0 or 1 may decompress to this multiple of `max.message.bytes`. `UNPACKED_MAX` is a second limit, in
/// bytes.
const UNPACKED_FACTOR: usize = 16;
const UNPACKED_MAX: usize = 64 << 20;

/// An error code and a message for the client.
type BatchRejection = (ErrorCode, String);

/// Whether `records` are exactly one batch that `version` may contain: the usual case. `header` is the header of the
/// first batch.
#[inline]
pub(super) fn is_one_batch(records: &Bytes, header: &BatchHeader, version: i16) -> bool {
    version >= ZSTD && header.size_in_bytes() == records.len()
}

/// The only batch in `records`, if they are valid in `version`. Message sets of v0-2 are converted to such a batch.
/// `header` is the header of the first batch.
pub(super) fn only_batch(
    records: &Bytes,
    header: &Result<BatchHeader, BatchError>,
    version: i16,
    batch_max: impl FnOnce() -> u32,
) -> Result<Bytes, BatchRejection> {
    if version < ONE_BATCH && legacy::is_legacy(records) {
        return up_converted(records, batch_max());
    }
    let Some(length) = first_batch(records)? else {
        let text = format!(
            "Produce requests with version {version} must have at least one record batch per partition"
        );
        return Err((ErrorCode::InvalidRecord, text));
    };
    if records[UP_TO_MAGIC - 1] != 2 {
        let text = format!(
            "Produce requests with version {version} are only allowed to contain record batches with magic version 2"
        );
        return Err((ErrorCode::InvalidRecord, text));
    }
    let header = match header {
        Ok(header) => header,
        // Pass a batch with a negative record count on to the log. The log rejects it, and the response then includes the log start
        // offset.
        Err(BatchError::InvalidRecord(_)) => return Ok(records.slice(..length)),
        Err(error) => return Err(corrupt(error)),
    };
    if version < ZSTD && header.compression().is_ok_and(|codec| codec == Compression::Zstd) {
        let text = format!(
            "Produce requests with version {version} are not allowed to use ZStandard compression"
        );
        return Err((ErrorCode::UnsupportedCompressionType, text));
    }
    if first_batch(&records[length..])?.is_some() {
        let text = format!(
            "Produce requests with version {version} are only allowed to contain exactly one record batch per partition"
        );
        return Err((ErrorCode::InvalidRecord, text));
    }
    Ok(records.slice(..length))
}

/// Whether a batch of magic 2 belongs to a transaction.
pub(super) fn is_transactional(batch: &Bytes) -> bool {
    batch.get(ATTRIBUTES_LOW).is_some_and(|attributes| attributes & TRANSACTIONAL != 0)
}

/// Length of the first batch in `bytes`. `None` if the batch is incomplete.
fn first_batch(bytes: &[u8]) -> Result<Option<usize>, BatchRejection> {
    let Some(prefix) = bytes.first_chunk::<OVERHEAD>() else { return Ok(None) };
    let length = i32::from_be_bytes([prefix[8], prefix[9], prefix[10], prefix[11]]);
    if length < LENGTH_MIN {
        let text =
            format!("Record size {length} is less than the minimum record overhead ({LENGTH_MIN})");
        return Err((ErrorCode::CorruptMessage, text));
    }
    let Some(magic) = bytes.get(UP_TO_MAGIC - 1) else { return Ok(None) };
    if *magic > 2 {
        let text = format!("Invalid magic found in record: {}", i8::from_be_bytes([*magic]));
        return Err((ErrorCode::CorruptMessage, text));
    }
    let length = OVERHEAD + usize::try_from(length).expect("the length is at least 14");
    Ok((length <= bytes.len()).then_some(length))
}

fn up_converted(set: &Bytes, batch_max: u32) -> Result<Bytes, BatchRejection> {
    let batch_max = usize::try_from(batch_max).unwrap_or(UNPACKED_MAX);
    let unpacked_max = batch_max.saturating_mul(UNPACKED_FACTOR).min(UNPACKED_MAX);
    match legacy::to_batch(set, BatchOptions::default(), unpacked_max)
        .map_err(|error| corrupt(&error))?
    {
        Some(batch) => Ok(batch),
        None => Err((ErrorCode::InvalidRecord, "The message set is empty".into())),
    }
}

fn corrupt(error: &BatchError) -> BatchRejection {
    let code = match error {
        BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        BatchError::UnknownCompression(_) => ErrorCode::UnsupportedCompressionType,
        _ => ErrorCode::CorruptMessage,
    };
    (code, error.to_string())
}
