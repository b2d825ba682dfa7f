//! Decodes the batches that a read has returned, and recognizes the records that this scenario wrote.

use bytes::Bytes;
use ottla_protocol::records::{batches, records, verify_crc};

use super::model::RecordNumber;

/// Offset, timestamp and number of each record from `from` on. Fails if a checksum is wrong.
pub(super) fn unpack(bytes: &Bytes, from: i64) -> Result<Vec<(i64, i64, RecordNumber)>, String> {
    let mut found = Vec::new();
    for batch in batches(bytes) {
        let (header, batch) = batch.map_err(|error| error.to_string())?;
        verify_crc(&batch).map_err(|error| error.to_string())?;
        let read = records(&header, &batch, UNPACKED_MAX).map_err(|error| error.to_string())?;
        for record in read {
            let record = record.map_err(|error| error.to_string())?;
            let value = record.value.unwrap_or_default();
            let number = std::str::from_utf8(&value).ok().and_then(|text| text.split(' ').next());
            let number = number.and_then(|number| number.parse().ok());
            let number = number.ok_or_else(|| {
                format!("the record at {} was not written by this scenario", record.offset)
            })?;
            if record.offset >= from {
                found.push((record.offset, record.timestamp, RecordNumber(number)));
            }
        }
    }
    Ok(found)
}

/// Limit for the size of a decompressed batch.
const UNPACKED_MAX: usize = 1 << 20;
