//! The footer of an object with record batches. It lets a reader fetch and check any chunk by itself.
//!
//! ```text
//! chunk … chunk │ table of the chunks, notes, CRC │ length of that (uint32) │ "OTCH", version (uint16)
//! ```
//!
//! A chunk is a byte range of the object with a checksum of its own.

use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::records::crc32c;

use crate::codec::{ArchiveDamage, FieldReader, FieldWriter, check_format, damage};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChunkFooter {
    /// The chunks in the order in which they are stored, starting at the object's first byte.
    pub chunks: Vec<ChunkEntry>,
    /// The fields that depend on the kind of object.
    pub notes: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkEntry {
    pub len: u32,
    pub crc: u32,
    /// The position in the chunk at which its first batch begins. Chunks of a fixed size begin within a batch.
    pub first_batch: u32,
    /// The first offset that a reader gets if it starts at `first_batch`.
    pub first_offset: i64,
    pub max_timestamp: i64,
}

impl ChunkFooter {
    /// The bytes that follow the chunks.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.list(&self.chunks, |out, chunk| {
            out.numbers(&[chunk.len.into(), chunk.crc.into(), chunk.first_batch.into()]);
            out.numbers(&[chunk.first_offset, chunk.max_timestamp]);
        });
        out.bytes(&self.notes);
        out.checksum();
        out.0.extend((out.0.len() as u32).to_be_bytes());
        out.0.extend(FORMAT);
        out.0
    }

    /// The size of the footer, from the last bytes of its object.
    ///
    /// # Errors
    /// If they are not the end of such an object.
    pub fn size_in(tail: &[u8]) -> Result<usize, ArchiveDamage> {
        let [a, b, c, d, format @ ..] =
            tail.last_chunk::<TRAILER_BYTES>().unwrap_or(&[0; TRAILER_BYTES]);
        check_format(format, FORMAT)?;
        Ok(u32::from_be_bytes([*a, *b, *c, *d]) as usize + TRAILER_BYTES)
    }

    /// Reads the footer from bytes that end with it. Also returns its CRC, which identifies the whole object.
    ///
    /// # Errors
    /// If it is damaged, or begins before `tail`.
    pub fn decode(tail: &Bytes) -> Result<(ChunkFooter, u32), ArchiveDamage> {
        let start = tail.len().checked_sub(Self::size_in(tail)?);
        let start = start.ok_or_else(|| damage("its footer is longer than the object"))?;
        let mut input = FieldReader::checked(tail.slice(start..tail.len() - TRAILER_BYTES))?;
        let crc = crc32c(&input.0);
        let chunks = input.list(|input| {
            Ok(ChunkEntry {
                len: input.number()?,
                crc: input.number()?,
                first_batch: input.number()?,
                first_offset: input.number()?,
                max_timestamp: input.number()?,
            })
        })?;
        Ok((ChunkFooter { chunks, notes: input.bytes()? }, crc))
    }

    /// The byte range of each chunk in the object.
    pub fn places(&self) -> impl Iterator<Item = Range<u64>> {
        self.chunks.iter().scan(0, |end, chunk| {
            let start = std::mem::replace(end, *end + u64::from(chunk.len));
            Some(start..*end)
        })
    }
}

impl ChunkEntry {
    pub fn matches(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.len as usize && crc32c(bytes) == self.crc
    }
}

const FORMAT: &[u8; 6] = b"OTCH\0\x01";
const TRAILER_BYTES: usize = 10;
