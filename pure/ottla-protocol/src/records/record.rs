//! The records in a batch. Checks use borrowed records; owned ones share the batch's memory.

use bytes::Bytes;

use crate::records::attributes::TimestampType;
use crate::records::batch_error::BatchError;
use crate::records::compression::{Compression, decompress};
use crate::records::header::{BATCH_HEADER_SIZE, BatchHeader};
use crate::records::varint::VarintReader;
use crate::str::Str;

/// The minimum number of bytes that a record header takes.
const HEADER_LEAST: usize = 2;

/// A record whose key, value and headers are slices of its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// In the original order, including duplicates.
    pub headers: Vec<(Str, Option<Bytes>)>,
}

/// A record that borrows from its batch. Reading one allocates nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordRef<'a> {
    pub offset: i64,
    /// The delta as written. The broker checks that the deltas count up from 0.
    pub offset_delta: i32,
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers_count: usize,
    /// The encoded headers. They have been checked.
    headers: &'a [u8],
}

impl<'a> RecordRef<'a> {
    /// A message of magic 0 or 1, which has no headers.
    pub fn of_legacy(
        offset: i64,
        timestamp: i64,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
    ) -> Self {
        RecordRef { offset, offset_delta: 0, timestamp, key, value, headers_count: 0, headers: &[] }
    }

    /// The headers in their original order, including duplicates.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let mut reader = VarintReader::new(self.headers, 0);
        (0..self.headers_count).map_while(move |_| header(&mut reader).ok())
    }
}

/// Iterates over the records of one whole batch and stops after the first error. If the number of records differs from
/// the batch's header, that is an error.
#[derive(Debug, Clone)]
pub struct RecordIter {
    body: Bytes,
    cursor: RecordCursor,
}

/// Like [`RecordIter`], for borrowed records of a borrowed batch.
#[derive(Debug, Clone)]
pub struct RecordRefs<'a> {
    body: &'a [u8],
    cursor: RecordCursor,
}

/// A position between the records of a batch.
#[derive(Debug, Clone)]
struct RecordCursor {
    at: usize,
    remaining: i32,
    base_offset: i64,
    base_timestamp: i64,
    /// Timestamp of all records, if the broker has set it.
    log_append_time: Option<i64>,
}

/// Returns the records of `batch`. `header` is the batch's header. Compressed records are decompressed, up to
/// `max_output` bytes; others stay slices of the batch.
pub fn records(
    header: &BatchHeader,
    batch: &Bytes,
    max_output: usize,
) -> Result<RecordIter, BatchError> {
    let size = header.size_in_bytes();
    if size > batch.len() {
        return Err(BatchError::Truncated { needed: size, remaining: batch.len() });
    }
    let body = batch.slice(BATCH_HEADER_SIZE.min(size)..size);
    let body = match header.compression()? {
        Compression::None => body,
        // A batch without records may lack even an empty compressed stream.
        _ if header.records_count == 0 && body.is_empty() => body,
        codec => decompress(codec, &body, max_output)?,
    };
    Ok(RecordIter::new(header, body))
}

impl RecordIter {
    /// `body` contains the decompressed bytes after the header.
    pub fn new(header: &BatchHeader, body: Bytes) -> Self {
        Self { body, cursor: RecordCursor::new(header) }
    }

    /// Returns the next record as a borrowed one.
    #[inline]
    pub fn next_ref(&mut self) -> Option<Result<RecordRef<'_>, BatchError>> {
        self.cursor.next(&self.body)
    }
}

impl<'a> RecordRefs<'a> {
    /// `body` contains the decompressed bytes after the header.
    pub fn new(header: &BatchHeader, body: &'a [u8]) -> Self {
        Self { body, cursor: RecordCursor::new(header) }
    }
}

impl<'a> Iterator for RecordRefs<'a> {
    type Item = Result<RecordRef<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.cursor.next(self.body)
    }
}

impl RecordCursor {
    fn new(header: &BatchHeader) -> Self {
        let log_append_time = match header.timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(header.max_timestamp),
        };
        Self {
            at: 0,
            remaining: header.records_count,
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            log_append_time,
        }
    }

    #[inline]
    fn next<'a>(&mut self, body: &'a [u8]) -> Option<Result<RecordRef<'a>, BatchError>> {
        if self.remaining <= 0 {
            let left_over = self.remaining == 0 && self.at < body.len();
            self.remaining = -1;
            return left_over
                .then_some(Err(BatchError::InvalidRecord("bytes are left after the last record")));
        }
        self.remaining -= 1;
        if let Some((fields, end)) = read_usual(body, self.at) {
            self.at = end;
            return Some(Ok(self.record(fields)));
        }
        let mut reader = VarintReader::new(body, self.at);
        let read = read(&mut reader).map(|fields| self.record(fields));
        self.at = reader.position();
        if read.is_err() {
            self.remaining = -1;
        }
        Some(read)
    }

    #[inline]
    fn record<'a>(&self, fields: RecordFields<'a>) -> RecordRef<'a> {
        let RecordFields { timestamp_delta, offset_delta, key, value, headers_count, headers } =
            fields;
        RecordRef {
            offset: self.base_offset.wrapping_add(offset_delta.into()),
            offset_delta,
            timestamp: self
                .log_append_time
                .unwrap_or(self.base_timestamp.wrapping_add(timestamp_delta)),
            key,
            value,
            headers_count,
            headers,
        }
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        // Cloning `Bytes` is cheap. Without the clone, `next_ref` would keep `self` borrowed.
        let body = self.body.clone();
        let record = match self.next_ref()? {
            Ok(record) => record,
            Err(error) => return Some(Err(error)),
        };
        let share = |slice: &[u8]| match slice {
            [] => Bytes::new(),
            slice => body.slice_ref(slice),
        };
        Some(Ok(Record {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(share),
            value: record.value.map(share),
            headers: record
                .headers()
                .map(|(key, value)| (Str::from_utf8_lossy(share(key)), value.map(share)))
                .collect(),
        }))
    }
}

/// The fields of a record as they are written.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RecordFields<'a> {
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    headers_count: usize,
    headers: &'a [u8],
}

/// Reads the record at `at` if it is a usual one: without headers, and with numbers of at most two bytes. Returns the
/// position after it. `None` leaves the record to [`read`], which also finds the error in an invalid one.
///
/// Consumers and the log cleaner read every record. This takes half the time of [`read`].
#[inline]
fn read_usual(body: &[u8], mut at: usize) -> Option<(RecordFields<'_>, usize)> {
    let length = usize::try_from(short_varint(body, &mut at)?).ok()?;
    let end = at + length;
    let record = body.get(at..end)?;
    // The first byte holds the attributes, which have no meaning.
    let mut at = 1;
    let timestamp_delta = short_varint(record, &mut at)?.into();
    let offset_delta = short_varint(record, &mut at)?;
    let key = short_slice(record, &mut at)?;
    let value = short_slice(record, &mut at)?;
    let is_whole = short_varint(record, &mut at)? == 0 && at == length;
    let fields =
        RecordFields { timestamp_delta, offset_delta, key, value, headers_count: 0, headers: &[] };
    is_whole.then_some((fields, end))
}

/// Reads a varint of one or two bytes. `None` if it is longer.
#[inline]
fn short_varint(bytes: &[u8], at: &mut usize) -> Option<i32> {
    let first = *bytes.get(*at)?;
    let mut raw = u32::from(first);
    if first >= 0x80 {
        *at += 1;
        let second = *bytes.get(*at).filter(|second| **second < 0x80)?;
        raw = u32::from(first & 0x7f) | u32::from(second) << 7;
    }
    *at += 1;
    Some((raw >> 1) as i32 ^ -((raw & 1) as i32))
}

/// Reads a short length and that many bytes, or null.
#[inline]
fn short_slice<'a>(bytes: &'a [u8], at: &mut usize) -> Option<Option<&'a [u8]>> {
    let Ok(length) = usize::try_from(short_varint(bytes, at)?) else { return Some(None) };
    let slice = bytes.get(*at..*at + length)?;
    *at += length;
    Some(Some(slice))
}

/// Reads any record.
fn read<'a>(reader: &mut VarintReader<'a>) -> Result<RecordFields<'a>, BatchError> {
    let length = reader.varint()?;
    if length < 0 {
        return Err(BatchError::InvalidLength(length.into()));
    }
    // The reader is limited to the record's length, so it cannot read into the next record.
    let mut inner = VarintReader::new(reader.take(length as usize)?, 0);
    let _attributes = inner.i8()?;
    let timestamp_delta = inner.varlong()?;
    let offset_delta = inner.varint()?;
    let key = inner.nullable_slice()?;
    let value = inner.nullable_slice()?;
    let (headers_count, headers) = headers(&mut inner)?;
    if inner.remaining() != 0 {
        return Err(BatchError::InvalidRecord("the record is shorter than its length"));
    }
    Ok(RecordFields { timestamp_delta, offset_delta, key, value, headers_count, headers })
}

#[inline]
fn headers<'a>(reader: &mut VarintReader<'a>) -> Result<(usize, &'a [u8]), BatchError> {
    let count = reader.varint()?;
    if count < 0 || count as usize > reader.remaining() / HEADER_LEAST {
        return Err(BatchError::InvalidRecord("the record has more headers than bytes"));
    }
    if count == 0 {
        return Ok((0, &[]));
    }
    let mut ahead = *reader;
    for _ in 0..count {
        header(&mut ahead)?;
    }
    let span = reader.take(ahead.position() - reader.position())?;
    Ok((count as usize, span))
}

type Header<'a> = (&'a [u8], Option<&'a [u8]>);

fn header<'a>(reader: &mut VarintReader<'a>) -> Result<Header<'a>, BatchError> {
    let Some(key) = reader.nullable_slice()? else {
        return Err(BatchError::InvalidRecord("a record header has no key"));
    };
    Ok((key, reader.nullable_slice()?))
}

#[cfg(test)]
mod tests;
