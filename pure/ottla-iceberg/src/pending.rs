//! Records that are read, but not in the table yet. They are decoded only for a commit, when all their schemas are known.

use std::collections::BTreeSet;

use ottla_protocol::records::RecordRef;
use ottla_schema::framing::{
    self, FramedPayload, RecordPart, SchemaIdentifier, put_zigzag, take_zigzag,
};

#[derive(Default)]
pub struct PendingRecords {
    /// For each record its key, its value, its number of headers, and their names and values. Each has its length first.
    chunks: Vec<Vec<u8>>,
    chunk_bytes: usize,
    entries: Vec<PendingEntry>,
    /// The schemas that the records seem to name.
    pub(crate) identifiers: BTreeSet<(RecordPart, SchemaIdentifier)>,
    /// Those of them that the caller has not looked up yet.
    pub new_identifiers: Vec<(RecordPart, SchemaIdentifier)>,
}

#[derive(Clone, Copy)]
struct PendingEntry {
    timestamp: i64,
    offset: i64,
    partition: i32,
    chunk: u32,
    start: u32,
}

pub(crate) struct PendingRecord<'a> {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) header_count: i64,
    headers: &'a [u8],
}

impl PendingRecords {
    pub fn push(&mut self, partition: i32, record: &RecordRef<'_>) {
        let size = |field: Option<&[u8]>| LENGTH_BYTES_MAX + field.map_or(0, <[u8]>::len);
        let header_bytes: usize =
            record.headers().map(|(name, value)| size(Some(name)) + size(value)).sum();
        let bytes = size(record.key) + size(record.value) + LENGTH_BYTES_MAX + header_bytes;
        if self.chunks.last().is_none_or(|last| last.capacity() - last.len() < bytes) {
            let capacity = self.chunk_bytes.min(CHUNK_BYTES_MAX).max(bytes);
            self.chunks.push(Vec::with_capacity(capacity));
            self.chunk_bytes += capacity;
        }
        let index = self.chunks.len() - 1;
        let chunk = &mut self.chunks[index];
        self.entries.push(PendingEntry {
            timestamp: record.timestamp,
            offset: record.offset,
            partition,
            chunk: index as u32,
            start: chunk.len() as u32,
        });
        put_field(chunk, record.key);
        put_field(chunk, record.value);
        put_zigzag(chunk, record.headers_count as i64);
        for (name, value) in record.headers() {
            put_field(chunk, Some(name));
            put_field(chunk, value);
        }
        for (part, bytes) in [(RecordPart::Key, record.key), (RecordPart::Value, record.value)] {
            if let Some(framed) =
                bytes.and_then(|bytes| framing::unframe(part, bytes, record.headers()))
                && self.identifiers.insert((part, framed.identifier))
            {
                self.new_identifiers.push((part, framed.identifier));
            }
        }
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn memory_bytes(&self) -> usize {
        self.chunk_bytes + self.entries.len() * size_of::<PendingEntry>()
    }

    /// Then each file and each row group covers a short time, whatever the order in which the partitions were fetched.
    pub(crate) fn sort_by_time(&mut self) {
        self.entries.sort_by_key(|entry| entry.timestamp);
    }

    #[inline(always)]
    pub(crate) fn get(&self, index: usize) -> PendingRecord<'_> {
        let PendingEntry { timestamp, offset, partition, chunk, start } = self.entries[index];
        let mut rest = &self.chunks[chunk as usize][start as usize..];
        let key = take_field(&mut rest);
        let value = take_field(&mut rest);
        let header_count = take_zigzag(&mut rest).unwrap_or(0);
        PendingRecord { partition, offset, timestamp, key, value, header_count, headers: rest }
    }
}

impl<'a> PendingRecord<'a> {
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let mut rest = self.headers;
        (0..self.header_count)
            .map(move |_| (take_field(&mut rest).unwrap_or_default(), take_field(&mut rest)))
    }

    pub(crate) fn part(&self, part: RecordPart) -> Option<&'a [u8]> {
        if part == RecordPart::Key { self.key } else { self.value }
    }

    #[inline(always)]
    pub(crate) fn framed(&self, part: RecordPart) -> Option<FramedPayload<'a>> {
        framing::unframe(part, self.part(part)?, self.headers())
    }
}

#[inline(always)]
fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    put_zigzag(out, field.map_or(-1, |bytes| bytes.len() as i64));
    out.extend_from_slice(field.unwrap_or_default());
}

/// Takes a length, and as many bytes. `None` if the length is negative, or the bytes are missing.
#[inline(always)]
pub(crate) fn take_field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_zigzag(rest)?).ok()?;
    rest.split_off(..length)
}

const LENGTH_BYTES_MAX: usize = 5;
const CHUNK_BYTES_MAX: usize = 1 << 20;
