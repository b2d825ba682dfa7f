//! snappy in the format of Java's xerial library, as Kafka's clients write it. Also reads raw snappy, which some other
//! clients write.
//!
//! ```text
//! 0x82 "SNAPPY" 0x00 | version i32 | compatible version i32 | { length i32, raw snappy block }*
//! ```

use snap::raw::{Decoder, Encoder, decompress_len};

use super::{CodecOutput, Compression};
use crate::records::batch_error::BatchError;

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
const HEADER_SIZE: usize = 16;
/// Bytes of the length before each block.
const LENGTH_SIZE: usize = 4;
/// Input bytes of one block, as in xerial's stream.
const BLOCK: usize = 32 << 10;
/// The highest possible compression ratio of a raw block: a copy instruction of three bytes can produce 64 bytes.
const RATIO_MAX: usize = 22;

pub(super) fn compress(input: &[u8]) -> Result<Vec<u8>, BatchError> {
    let mut output = Vec::with_capacity(HEADER_SIZE + input.len() / 2 + 64);
    output.extend_from_slice(MAGIC);
    output.extend_from_slice(&1i32.to_be_bytes());
    output.extend_from_slice(&1i32.to_be_bytes());
    let mut encoder = Encoder::new();
    for block in input.chunks(BLOCK) {
        let packed = encoder.compress_vec(block).map_err(|_| corrupt())?;
        output.extend_from_slice(&(packed.len() as i32).to_be_bytes());
        output.extend_from_slice(&packed);
    }
    Ok(output)
}

pub(super) fn decompress(input: &[u8], output: &mut CodecOutput<'_>) -> Result<(), BatchError> {
    if !input.starts_with(MAGIC) {
        return raw(input, output);
    }
    let mut rest = input.get(HEADER_SIZE..).ok_or_else(corrupt)?;
    // Too few bytes for a block's length are ignored, as in Java's reader.
    while rest.len() >= LENGTH_SIZE {
        if rest.starts_with(MAGIC) {
            // In concatenated streams, each one has its own header.
            rest = rest.get(HEADER_SIZE..).ok_or_else(corrupt)?;
            continue;
        }
        let (length, after) = rest.split_first_chunk::<4>().ok_or_else(corrupt)?;
        let length = i32::from_be_bytes(*length);
        if length < 0 || length as usize > after.len() {
            return Err(corrupt());
        }
        let (block, after) = after.split_at(length as usize);
        raw(block, output)?;
        rest = after;
    }
    Ok(())
}

/// Decompresses one raw block. Checks its announced length against the limits and against the highest possible ratio.
fn raw(block: &[u8], output: &mut CodecOutput<'_>) -> Result<(), BatchError> {
    let length = decompress_len(block).map_err(|_| corrupt())?;
    if length > output.left() {
        return Err(output.too_large());
    }
    if length > block.len().saturating_mul(RATIO_MAX) {
        return Err(corrupt());
    }
    output.check_held(length)?;
    let written = Decoder::new().decompress(block, output.block_room(length).1);
    match written {
        Ok(n) if n == length => output.advance(length),
        _ => Err(corrupt()),
    }
}

fn corrupt() -> BatchError {
    BatchError::Corrupt(Compression::Snappy)
}
