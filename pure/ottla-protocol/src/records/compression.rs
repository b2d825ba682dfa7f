//! The codecs of record batches. Decompression itself stops at the caller's limit, whatever size the data announces.

mod gzip;
mod lz4;
mod snappy;
mod zstd;

use bytes::Bytes;

use crate::records::batch_error::BatchError;

pub use lz4::repair_header_checksum;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Compression {
    #[default]
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Compression {
    pub const ALL: [Compression; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    #[inline]
    pub fn from_code(code: u8) -> Result<Compression, BatchError> {
        Self::ALL.get(code as usize).copied().ok_or(BatchError::UnknownCompression(code))
    }

    pub const fn code(self) -> u8 {
        self as u8
    }

    /// Kafka's name in configurations.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    pub fn from_name(name: &str) -> Option<Compression> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }
}

/// Compresses `input`. `level` is on the codec's own scale and `None` is its default; codecs without levels ignore it.
pub fn compress(codec: Compression, level: Option<i32>, input: &[u8]) -> Result<Bytes, BatchError> {
    match codec {
        Compression::None => Ok(Bytes::copy_from_slice(input)),
        Compression::Gzip => gzip::compress(level, input).map(Bytes::from),
        Compression::Snappy => snappy::compress(input).map(Bytes::from),
        Compression::Lz4 => lz4::compress(input).map(Bytes::from),
        Compression::Zstd => zstd::compress(level, input).map(Bytes::from),
    }
}

/// Decompresses `input`. Returns [`BatchError::TooLarge`] if that gives more than `max_output` bytes.
pub fn decompress(
    codec: Compression,
    input: &[u8],
    max_output: usize,
) -> Result<Bytes, BatchError> {
    match codec {
        Compression::None if input.len() > max_output => Err(BatchError::TooLarge { max_output }),
        Compression::None => Ok(Bytes::copy_from_slice(input)),
        _ => {
            let mut unpacker = Unpacker::default();
            let length = unpacker.fill(codec, input, max_output, FrameSource::Log)?;
            unpacker.buffer.truncate(length);
            // Readers keep many batches, and a codec asks for far more room than a small batch fills.
            unpacker.buffer.shrink_to_fit();
            Ok(unpacker.buffer.into())
        }
    }
}

/// Decompresses the batches of producers. It keeps its buffer for the next batch, because getting new memory pages takes longer
/// than lz4 decompression.
#[derive(Default)]
pub struct Unpacker {
    /// Reused for each batch. Only its first bytes belong to the last batch.
    buffer: Vec<u8>,
    zstd: zstd::ZstdContext,
}

impl Unpacker {
    /// The maximum size of the buffer that is kept between batches. A larger one is freed after its batch.
    const KEPT_MAX: usize = 4 << 20;

    /// Like [`decompress`], but lends the bytes to `read`, and rejects lz4 frames that Kafka's consumers cannot read.
    pub fn read<T>(
        &mut self,
        codec: Compression,
        input: &[u8],
        max_output: usize,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, BatchError> {
        if codec == Compression::None {
            return decompress(codec, input, max_output).map(|bytes| read(&bytes));
        }
        let length = self.fill(codec, input, max_output, FrameSource::Producer);
        let found = length.map(|length| read(&self.buffer[..length]));
        if self.buffer.len() > Self::KEPT_MAX {
            self.buffer = Vec::new();
        }
        self.zstd.keep_at_most(Self::KEPT_MAX);
        found
    }

    fn fill(
        &mut self,
        codec: Compression,
        input: &[u8],
        max_output: usize,
        source: FrameSource,
    ) -> Result<usize, BatchError> {
        match codec {
            Compression::Gzip => gzip::decompress(input, max_output, &mut self.buffer),
            Compression::Snappy => snappy::decompress(input, max_output, &mut self.buffer),
            Compression::Lz4 => lz4::decompress(input, max_output, source, &mut self.buffer),
            _ => self.zstd.decompress(input, max_output, &mut self.buffer),
        }
    }
}

/// Where a frame comes from. An lz4 frame from a producer must meet stricter rules than one that a log already holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FrameSource {
    Producer,
    Log,
}

/// Returns the first `end` bytes of `buffer`, and first extends the buffer if it is shorter.
fn up_to(buffer: &mut Vec<u8>, end: usize) -> &mut [u8] {
    if buffer.len() < end {
        buffer.resize(end, 0);
    }
    &mut buffer[..end]
}

/// The room for a decoder that has written `done` bytes to `buffer`, and cannot tell how many follow. It reaches one byte past
/// `max_output` at most, which shows that the output is too large.
fn with_room(buffer: &mut Vec<u8>, done: usize, max_output: usize) -> &mut [u8] {
    const STEP_MIN: usize = 16 << 10;
    let end = if done < buffer.len() { buffer.len() } else { done + done.max(STEP_MIN) };
    up_to(buffer, end.min(max_output.saturating_add(1)))
}

#[cfg(test)]
mod tests;
