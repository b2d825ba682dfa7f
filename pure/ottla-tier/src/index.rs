//! The index of a tiered storage object, which is stored after its batches. The producer state comes last, because only a new
//! replica and the next upload need it.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use ottla_format::epochs::EpochCache;
use ottla_format::error::Corruption;
use ottla_format::index::TxnIndex;
use ottla_format::producers::Producers;
use ottla_protocol::records::{BatchHeader, crc32c};

use crate::object::TierObject;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierIndex {
    /// The chunks of the object, in order and without gaps. Together they cover all batches.
    pub chunks: Vec<TierChunk>,
    /// Every aborted transaction that has records here, so that no read needs a later object (KAFKA-16780).
    pub aborted: TxnIndex,
    /// The log's epochs up to the object's end.
    pub epochs: EpochCache,
    /// The byte range of the producer state in the object.
    pub producers: Range<u64>,
    pub(crate) producers_crc: u32,
}

/// Whole batches that are read with one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierChunk {
    pub bytes: Range<u64>,
    /// The offset after its last record.
    pub end_offset: i64,
    pub max_timestamp: i64,
    /// The CRC of the whole chunk. Unlike the batches' own CRCs, it also covers their offsets and leader epochs.
    pub(crate) crc: u32,
}

impl TierIndex {
    /// The size of the index's header, which has the magic number, the version, the length and the checksum.
    pub const HEAD_BYTES: usize = 16;

    /// Encodes the index and the producer state, which follow the batches in the object.
    pub(crate) fn encode(
        object: &TierObject,
        chunks: &[TierChunk],
        aborted: &TxnIndex,
        epochs: &EpochCache,
        producers: &Producers,
    ) -> Vec<u8> {
        let mut state = Vec::new();
        let mut body = Vec::new();
        producers.encode(&mut state);
        body.put_i64(object.offsets.start);
        body.put_i64(object.offsets.end);
        body.put_u64(state.len() as u64);
        body.put_u32(crc32c(&state));
        body.put_u32(chunks.len() as u32);
        for chunk in chunks {
            body.put_u64(chunk.bytes.end);
            body.put_i64(chunk.end_offset);
            body.put_i64(chunk.max_timestamp);
            body.put_u32(chunk.crc);
        }
        epochs.encode(&mut body);
        body.extend(aborted.encode());
        let head = [MAGIC, VERSION, body.len() as u32, crc32c(&body)].map(u32::to_be_bytes);
        [head.as_flattened(), &body, &state].concat()
    }

    /// The size of the index including its header, read from its first bytes.
    ///
    /// # Errors
    /// If the bytes are not a header of this version.
    pub fn size(mut head: &[u8]) -> Result<usize, Corruption> {
        let mut next = || head.try_get_u32().map_err(|_| damaged("its index is cut short"));
        if next()? != MAGIC {
            return Err(damaged("no index follows its batches"));
        }
        match next()? {
            VERSION => Ok(TierIndex::HEAD_BYTES + next()? as usize),
            version => Err(damaged(&format!("it has version {version}; a later release wrote it"))),
        }
    }

    /// Decodes the bytes that follow the batches of `object`.
    ///
    /// # Errors
    /// If they are damaged, or belong to another object.
    pub fn decode(object: &TierObject, bytes: &Bytes) -> Result<TierIndex, Corruption> {
        let size = TierIndex::size(bytes)?;
        let is_whole = bytes.len() >= size
            && bytes[12..TierIndex::HEAD_BYTES]
                == crc32c(&bytes[TierIndex::HEAD_BYTES..size]).to_be_bytes();
        if !is_whole {
            return Err(damaged("the checksum of its index does not match"));
        }
        let index_end = object.bytes + size as u64;
        decode_body(object, bytes.slice(TierIndex::HEAD_BYTES..size), index_end)
            .ok_or_else(|| damaged("its index does not fit its name"))
    }

    /// Decodes the bytes at [`TierIndex::producers`].
    ///
    /// # Errors
    /// If they are damaged.
    pub fn decode_producers(&self, mut bytes: Bytes) -> Result<Producers, Corruption> {
        if crc32c(&bytes) != self.producers_crc {
            return Err(damaged("the checksum of its producers does not match"));
        }
        Producers::decode(&mut bytes)
    }

    /// The number of the first chunk with a record at or after `offset`.
    pub fn chunk_of(&self, offset: i64) -> Option<usize> {
        let number = self.chunks.partition_point(|chunk| chunk.end_offset <= offset);
        (number < self.chunks.len()).then_some(number)
    }
}

impl TierChunk {
    /// # Errors
    /// If these are not the bytes that were uploaded.
    pub fn check(&self, bytes: &[u8]) -> Result<(), Corruption> {
        if bytes.len() as u64 == self.bytes.end - self.bytes.start && crc32c(bytes) == self.crc {
            return Ok(());
        }
        Err(Corruption::new(self.bytes.start, "the checksum of its batches does not match"))
    }

    /// The byte range of the batches with `offsets` in a verified chunk, and the offset after them. With `min_one_batch`, the first
    /// batch may be larger than `max_bytes`.
    pub fn select(
        bytes: &[u8],
        offsets: Range<i64>,
        max_bytes: usize,
        min_one_batch: bool,
    ) -> (Range<usize>, i64) {
        let mut place = 0..0;
        let mut next_offset = offsets.start;
        while let Some(Ok(header)) = bytes.get(place.end..).map(BatchHeader::parse) {
            let end = place.end + header.size_in_bytes();
            let fits = end - place.start <= max_bytes || min_one_batch && place.is_empty();
            if header.next_offset() <= offsets.start {
                place = end..end;
            } else if fits && header.next_offset() <= offsets.end && end <= bytes.len() {
                (place.end, next_offset) = (end, header.next_offset());
            } else {
                break;
            }
        }
        (place, next_offset)
    }
}

fn decode_body(object: &TierObject, mut body: Bytes, index_end: u64) -> Option<TierIndex> {
    let offsets = body.try_get_i64().ok()?..body.try_get_i64().ok()?;
    let producers = index_end..index_end.checked_add(body.try_get_u64().ok()?)?;
    let producers_crc = body.try_get_u32().ok()?;
    let mut chunks = Vec::new();
    let mut position = 0;
    for _ in 0..body.try_get_u32().ok()? {
        let bytes = position..body.try_get_u64().ok().filter(|end| *end > position)?;
        position = bytes.end;
        chunks.push(TierChunk {
            bytes,
            end_offset: body.try_get_i64().ok()?,
            max_timestamp: body.try_get_i64().ok()?,
            crc: body.try_get_u32().ok()?,
        });
    }
    let epochs = EpochCache::decode(&mut body)?;
    let aborted = TxnIndex::decode_checked(&body, offsets.start).ok()?;
    let fits = offsets == object.offsets && position == object.bytes;
    fits.then_some(TierIndex { chunks, aborted, epochs, producers, producers_crc })
}

fn damaged(what: &str) -> Corruption {
    Corruption::new(0, what)
}

const MAGIC: u32 = u32::from_be_bytes(*b"OTIR");
const VERSION: u32 = 1;
