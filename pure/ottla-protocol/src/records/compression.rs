//! The codecs of record batches. Decompression itself stops at the caller's limit, whatever size the data announces.

mod output;
mod gzip;
mod lz4;
mod snappy;
mod zstd;

use bytes::Bytes;

use crate::records::batch_error::BatchError;
use output::CodecOutput;

pub use lz4::repair_header_checksum;
pub use output::UnpackLimits;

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
            let limits = UnpackLimits { total_bytes: max_output, held_bytes: max_output };
            let mut output = CodecOutput::new(Vec::new(), limits, None);
            Unpacker::default().fill(codec, input, FrameSource::Log, &mut output)?;
            Ok(output.into_bytes())
        }
    }
}

/// Decompresses the batches of producers. It keeps its buffer for the next batch, because getting new memory pages takes longer
/// than lz4 decompression.
#[derive(Default)]
pub struct Unpacker {
    buffer: Vec<u8>,
    zstd: zstd::ZstdContext,
}

impl Unpacker {
    /// The maximum size of the buffer that is kept between batches. A larger one is freed after its batch.
    const KEPT_MAX: usize = output::PART_BYTES;

    /// Like [`decompress`], but lends the bytes to `take`, and rejects lz4 frames that Kafka's consumers cannot read.
    ///
    /// More than 4 MiB come in several parts, so that the memory does not grow with the batch. The second argument of `take` says
    /// that its part is the only one. An error may follow any number of parts.
    pub fn read(
        &mut self,
        codec: Compression,
        input: &[u8],
        limits: UnpackLimits,
        take: &mut dyn FnMut(&[u8], bool),
    ) -> Result<(), BatchError> {
        if codec == Compression::None {
            return decompress(codec, input, limits.total_bytes).map(|bytes| take(&bytes, true));
        }
        let mut output = CodecOutput::new(std::mem::take(&mut self.buffer), limits, Some(take));
        let filled = self.fill(codec, input, FrameSource::Producer, &mut output);
        if filled.is_ok() {
            output.pass_last();
        }
        let buffer = output.into_buffer();
        if buffer.len() <= Self::KEPT_MAX {
            self.buffer = buffer;
        }
        self.zstd.keep_at_most(Self::KEPT_MAX);
        filled
    }

    fn fill(
        &mut self,
        codec: Compression,
        input: &[u8],
        source: FrameSource,
        output: &mut CodecOutput<'_>,
    ) -> Result<(), BatchError> {
        match codec {
            Compression::Gzip => gzip::decompress(input, output),
            Compression::Snappy => snappy::decompress(input, output),
            Compression::Lz4 => lz4::decompress(input, source, output),
            _ => self.zstd.decompress(input, output),
        }
    }
}

/// Where a frame comes from. An lz4 frame from a producer must meet stricter rules than one that a log already holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FrameSource {
    Producer,
    Log,
}

#[cfg(test)]
mod tests;
