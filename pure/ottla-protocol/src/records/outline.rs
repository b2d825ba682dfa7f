//! Reads the records of a batch from parts that may end anywhere. It keeps none of their bytes, so a record of any size needs no
//! memory. It accepts the same batches as the full record reader.

use crate::records::attributes::TimestampType;
use crate::records::batch_error::BatchError;
use crate::records::header::BatchHeader;

/// Finds the [`RecordOutline`] of each record.
#[derive(Debug)]
pub struct OutlineReader<'a> {
    header: &'a BatchHeader,
    /// The records that have not begun.
    records_left: i32,
    /// The bytes of the current record that follow those in `bytes_to_skip`.
    record_bytes_left: usize,
    headers_left: i32,
    /// The bytes before the next number.
    bytes_to_skip: usize,
    next: RecordNumber,
    /// The bits of the next number that have been read, and their count.
    bits: u64,
    shift: u32,
    outline: RecordOutline,
    error: Option<BatchError>,
}

/// The fields of a record that a broker validates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecordOutline {
    pub offset_delta: i32,
    pub timestamp: i64,
    pub has_key: bool,
}

/// The varints of a record, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecordNumber {
    Length,
    TimestampDelta,
    OffsetDelta,
    KeyLength,
    ValueLength,
    HeadersCount,
    HeaderKeyLength,
    HeaderValueLength,
}

impl<'a> OutlineReader<'a> {
    pub fn new(header: &'a BatchHeader) -> Self {
        Self {
            header,
            records_left: header.records_count,
            record_bytes_left: 0,
            headers_left: 0,
            bytes_to_skip: 0,
            next: RecordNumber::Length,
            bits: 0,
            shift: 0,
            outline: RecordOutline::default(),
            error: None,
        }
    }

    /// Reads the next part of the decompressed bytes after the header. Does nothing after an invalid record. What `found` gets is
    /// valid only if [`OutlineReader::finish`] succeeds.
    pub fn read(&mut self, part: &[u8], found: &mut dyn FnMut(RecordOutline)) {
        if self.error.is_none() {
            self.error = self.try_read(part, found).err();
        }
    }

    /// Call this after the last part.
    ///
    /// # Errors
    /// If a record is invalid, or if the number of records differs from the batch's header.
    pub fn finish(self) -> Result<(), BatchError> {
        let is_between_records =
            self.next == RecordNumber::Length && self.shift == 0 && self.bytes_to_skip == 0;
        match self.error {
            Some(error) => Err(error),
            None if is_between_records && self.records_left <= 0 => Ok(()),
            None => Err(BatchError::InvalidRecord("the batch ends within or before a record")),
        }
    }

    fn try_read(
        &mut self,
        mut part: &[u8],
        found: &mut dyn FnMut(RecordOutline),
    ) -> Result<(), BatchError> {
        loop {
            let skipped = self.bytes_to_skip.min(part.len());
            self.bytes_to_skip -= skipped;
            let Some((byte, rest)) = part[skipped..].split_first() else { return Ok(()) };
            part = rest;
            if self.next != RecordNumber::Length {
                self.use_up(1)?;
            } else if self.records_left <= 0 {
                return Err(BatchError::InvalidRecord("bytes are left after the last record"));
            }
            self.bits |= u64::from(byte & 0x7f) << self.shift;
            self.shift += 7;
            let bits_max = if self.next == RecordNumber::TimestampDelta { 64 } else { 32 };
            if byte & 0x80 == 0 {
                self.next = self.end_number()?;
                if self.next == RecordNumber::Length {
                    found(self.outline);
                }
            } else if self.shift >= bits_max {
                return Err(BatchError::InvalidRecord("a varint is too long"));
            }
        }
    }

    /// Uses the number that has just ended, and returns which one follows.
    fn end_number(&mut self) -> Result<RecordNumber, BatchError> {
        let bits = std::mem::take(&mut self.bits);
        self.shift = 0;
        let number = (bits as u32 >> 1) as i32 ^ -((bits & 1) as i32);
        match self.next {
            RecordNumber::Length => {
                self.record_bytes_left = usize::try_from(number)
                    .map_err(|_| BatchError::InvalidLength(number.into()))?;
                self.records_left -= 1;
                // The first byte holds the attributes, which have no meaning.
                self.skip(1).map(|()| RecordNumber::TimestampDelta)
            }
            RecordNumber::TimestampDelta => {
                let delta = (bits >> 1) as i64 ^ -((bits & 1) as i64);
                self.outline.timestamp = match self.header.timestamp_type() {
                    TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(delta),
                    TimestampType::LogAppendTime => self.header.max_timestamp,
                };
                Ok(RecordNumber::OffsetDelta)
            }
            RecordNumber::OffsetDelta => {
                self.outline.offset_delta = number;
                Ok(RecordNumber::KeyLength)
            }
            RecordNumber::KeyLength => {
                self.outline.has_key = number >= 0;
                self.skip(number).map(|()| RecordNumber::ValueLength)
            }
            RecordNumber::ValueLength => self.skip(number).map(|()| RecordNumber::HeadersCount),
            RecordNumber::HeadersCount if number < 0 => {
                Err(BatchError::InvalidRecord("the number of headers is negative"))
            }
            RecordNumber::HeadersCount => {
                self.headers_left = number;
                self.begin_header()
            }
            RecordNumber::HeaderKeyLength if number < 0 => {
                Err(BatchError::InvalidRecord("a record header has no key"))
            }
            RecordNumber::HeaderKeyLength => {
                self.skip(number).map(|()| RecordNumber::HeaderValueLength)
            }
            RecordNumber::HeaderValueLength => {
                self.skip(number)?;
                self.begin_header()
            }
        }
    }

    /// Ends the record if it has no further header.
    fn begin_header(&mut self) -> Result<RecordNumber, BatchError> {
        if self.headers_left > 0 {
            self.headers_left -= 1;
            return Ok(RecordNumber::HeaderKeyLength);
        }
        if self.record_bytes_left > 0 {
            return Err(BatchError::InvalidRecord("the record is shorter than its length"));
        }
        Ok(RecordNumber::Length)
    }

    /// Any negative length means null.
    fn skip(&mut self, length: i32) -> Result<(), BatchError> {
        self.bytes_to_skip = usize::try_from(length).unwrap_or(0);
        self.use_up(self.bytes_to_skip)
    }

    fn use_up(&mut self, bytes: usize) -> Result<(), BatchError> {
        if bytes > self.record_bytes_left {
            return Err(BatchError::InvalidRecord("the record is longer than its length"));
        }
        self.record_bytes_left -= bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{OutlineReader, RecordOutline};
    use crate::records::{BATCH_HEADER_SIZE, BatchBuilder, BatchHeader, BatchOptions, RecordRefs};

    fn in_parts(header: &BatchHeader, body: &[u8], size: usize) -> Option<Vec<RecordOutline>> {
        let mut reader = OutlineReader::new(header);
        let mut found = Vec::new();
        for part in body.chunks(size) {
            reader.read(part, &mut |outline| found.push(outline));
        }
        reader.finish().is_ok().then_some(found)
    }

    fn whole(header: &BatchHeader, body: &[u8]) -> Option<Vec<RecordOutline>> {
        let outlines = RecordRefs::new(header, body).map(|record| {
            let record = record.ok()?;
            Some(RecordOutline {
                offset_delta: record.offset_delta,
                timestamp: record.timestamp,
                has_key: record.key.is_some(),
            })
        });
        outlines.collect()
    }

    fn bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        prop::option::weighted(0.8, prop::collection::vec(any::<u8>(), 0..70))
    }

    proptest! {
        /// Goal: neither the size of a batch nor the ends of its parts decide whether it is valid.
        #[test]
        fn the_outlines_agree_with_the_records(
            records in prop::collection::vec((0..i64::MAX, bytes(), bytes(), 0..3_usize), 1..5),
            size in 1..100_usize,
            byte in any::<u8>(),
        ) {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            for (time, key, value, count) in &records {
                let headers = vec![("name", value.as_deref()); *count];
                builder.push(*time, key.as_deref(), value.as_deref(), &headers);
            }
            let batch = builder.build();
            let header = BatchHeader::parse(&batch).unwrap();
            let body = &batch[BATCH_HEADER_SIZE..];
            prop_assert_eq!(in_parts(&header, body, size), Some(whole(&header, body).unwrap()));
            prop_assert_eq!(in_parts(&header, &[body, &[byte]].concat(), size), None);
            for at in 0..body.len() {
                prop_assert_eq!(in_parts(&header, &body[..at], size), None);
                let mut damaged = body.to_vec();
                damaged[at] = byte;
                prop_assert_eq!(in_parts(&header, &damaged, size), whole(&header, &damaged));
            }
        }
    }
}
