//! lz4 in its standard frame format. Written like Kafka does it: independent blocks of 64 KiB without checksums.
//!
//! ```text
//! magic u32 | flags u8 | block size u8 | content size u64? | checksum u8 | { size u32 | block | checksum u32? }*
//! | 0u32 | content checksum u32?
//! ```
//! The size and the checksum of the content are ignored, as in Kafka's consumer: the batch has its own checksum.
//!
//! A consumer that cannot decompress a batch never gets past it. So a frame from a producer must pass the decoder that consumers
//! use, which is liblz4. It must also have no linked blocks, which the Java client cannot read, and no content after an empty
//! block, which the Java client takes for the end. Earlier releases have stored such frames, so all other readers accept them.

use std::io::Write;

use ::lz4::block::decompress_to_buffer;
use lz4_flex::block::decompress_into_with_dict;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::{CodecOutput, Compression, FrameSource};
use crate::records::batch_error::BatchError;

const MAGIC: u32 = 0x184D_2204;
/// Shift for the two upper bits of the flags, which hold the version of the format.
const VERSION_SHIFT: u8 = 6;
const INDEPENDENT: u8 = 0x20;
const BLOCK_CHECKSUM: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;
/// Flags that make a frame unreadable: an external dictionary, and a reserved bit.
const UNREADABLE: u8 = 0x03;
/// Bit in a block's size: the block is not compressed.
const STORED: u32 = 0x8000_0000;
/// The number of earlier output bytes that a linked (not independent) block may refer to.
const WINDOW: usize = 64 << 10;
/// Highest compression ratio of a block.
const RATIO_MAX: usize = 255;
const LINKED: &str = "Kafka's consumers cannot read lz4 frames of linked blocks; have the producer write independent ones";
const EMPTY_BLOCK: &str =
    "Kafka's consumers stop at an empty lz4 block; have the producer write none";

pub(super) fn compress(input: &[u8]) -> Result<Vec<u8>, BatchError> {
    let frame = FrameInfo::new().block_mode(BlockMode::Independent).block_size(BlockSize::Max64KB);
    let output = Vec::with_capacity(input.len() / 2 + 64);
    let mut encoder = FrameEncoder::with_frame_info(frame, output);
    encoder.write_all(input).map_err(|_| corrupt())?;
    // Otherwise a frame of one block would get the size of its content, which Kafka does not write.
    encoder.flush().map_err(|_| corrupt())?;
    encoder.finish().map_err(|_| corrupt())
}

pub(super) fn decompress(
    input: &[u8],
    source: FrameSource,
    output: &mut CodecOutput<'_>,
) -> Result<(), BatchError> {
    let Lz4FrameHead { flags, block_max, start } =
        Lz4FrameHead::parse(input).ok_or_else(corrupt)?;
    let stands_alone = flags & INDEPENDENT != 0;
    if source == FrameSource::Producer && !stands_alone {
        return Err(BatchError::InvalidRecord(LINKED));
    }
    let mut rest = &input[start..];
    let mut has_empty_block = false;
    loop {
        let size = take_u32(&mut rest)?;
        if size == 0 {
            let checksum = if flags & CONTENT_CHECKSUM != 0 { 4 } else { 0 };
            // Bytes after the first frame are ignored.
            return if rest.len() >= checksum { Ok(()) } else { Err(corrupt()) };
        }
        let length = (size & !STORED) as usize;
        if length > block_max || length > rest.len() {
            return Err(corrupt());
        }
        let (block, after) = rest.split_at(length);
        rest = after;
        if flags & BLOCK_CHECKSUM != 0 && take_u32(&mut rest)? != xxh32(block) {
            return Err(corrupt());
        }
        let free = block_max.min(output.left());
        let written = if size & STORED == 0 {
            let (before, into) = output.block_room(free.min(block.len().saturating_mul(RATIO_MAX)));
            unpack(block, stands_alone, source, before, into)
        } else if length <= free {
            output.block_room(length).1.copy_from_slice(block);
            Ok(length)
        } else {
            Err(corrupt())
        }
        // If a whole block would still have fit below the limit, the data itself is damaged.
        .map_err(|error| if free < block_max { output.too_large() } else { error })?;
        if written == 0 {
            has_empty_block = true;
        } else if has_empty_block && source == FrameSource::Producer {
            return Err(BatchError::InvalidRecord(EMPTY_BLOCK));
        }
        output.advance(written)?;
    }
}

/// Decompresses a block that follows the bytes `before`. Returns the number of bytes.
fn unpack(
    block: &[u8],
    stands_alone: bool,
    source: FrameSource,
    before: &[u8],
    into: &mut [u8],
) -> Result<usize, BatchError> {
    // `LZ4_decompress_safe` of liblz4 is the fastest. But its binding cannot read linked blocks, and it refuses a block that ends
    // too soon after its last match. Logs may hold both, so lz4_flex is the fallback for them.
    if stands_alone
        && let Ok(capacity) = i32::try_from(into.len())
        && let Ok(written) = decompress_to_buffer(block, Some(capacity), into)
    {
        return Ok(written);
    }
    if source == FrameSource::Producer {
        return Err(corrupt());
    }
    let window =
        if stands_alone { &[][..] } else { &before[before.len().saturating_sub(WINDOW)..] };
    decompress_into_with_dict(block, into, window).map_err(|_| corrupt())
}

/// The header of a frame.
struct Lz4FrameHead {
    flags: u8,
    /// The maximum number of bytes that a block can contain.
    block_max: usize,
    /// Position of the first block.
    start: usize,
}

impl Lz4FrameHead {
    fn parse(bytes: &[u8]) -> Option<Lz4FrameHead> {
        let start = header_size(bytes)?;
        let flags = bytes[4];
        let sizes = *bytes.get(5)?;
        let is_known = flags >> VERSION_SHIFT == 1 && flags & UNREADABLE == 0;
        // The values 4 to 7 mean 64 KiB to 4 MiB. All other bits are reserved and must be 0.
        let block_max = match sizes {
            0x40 | 0x50 | 0x60 | 0x70 => 1 << (8 + 2 * (sizes >> 4)),
            _ => return None,
        };
        let checksum = *bytes.get(start - 1)?;
        let holds = checksum == (xxh32(&bytes[4..start - 1]) >> 8) as u8;
        (is_known && holds).then_some(Lz4FrameHead { flags, block_max, start })
    }
}

/// Repairs the header checksum of frames from producers of magic 0, which wrongly included the frame's magic number in
/// it. Other bytes are returned unchanged.
pub fn repair_header_checksum(frame: &[u8]) -> Vec<u8> {
    let mut repaired = frame.to_vec();
    if let Some(size) = header_size(frame).filter(|size| *size <= frame.len()) {
        repaired[size - 1] = (xxh32(&frame[4..size - 1]) >> 8) as u8;
    }
    repaired
}

/// Size of the header in bytes: magic, flags, block descriptor, optional content size and dictionary, checksum.
fn header_size(frame: &[u8]) -> Option<usize> {
    let flags = *frame.get(4)?;
    let magic = frame.starts_with(&MAGIC.to_le_bytes());
    let content_size = if flags & CONTENT_SIZE != 0 { 8 } else { 0 };
    let dictionary = if flags & 0x01 != 0 { 4 } else { 0 };
    magic.then_some(4 + 2 + content_size + dictionary + 1)
}

fn take_u32(bytes: &mut &[u8]) -> Result<u32, BatchError> {
    let (number, rest) = bytes.split_first_chunk::<4>().ok_or_else(corrupt)?;
    *bytes = rest;
    Ok(u32::from_le_bytes(*number))
}

fn corrupt() -> BatchError {
    BatchError::Corrupt(Compression::Lz4)
}

const P1: u32 = 0x9E37_79B1;
const P2: u32 = 0x85EB_CA77;
const P3: u32 = 0xC2B2_AE3D;
const P4: u32 = 0x27D4_EB2F;
const P5: u32 = 0x1656_67B1;

/// xxHash32 with seed 0: the checksum of frames and blocks.
fn xxh32(bytes: &[u8]) -> u32 {
    let (stripes, rest) = bytes.as_chunks::<16>();
    let mut hash = if stripes.is_empty() { P5 } else { xxh32_stripes(stripes) };
    hash = hash.wrapping_add(bytes.len() as u32);
    let (lanes, tail) = rest.as_chunks::<4>();
    for lane in lanes {
        hash = hash.wrapping_add(u32::from_le_bytes(*lane).wrapping_mul(P3));
        hash = hash.rotate_left(17).wrapping_mul(P4);
    }
    for byte in tail {
        hash = hash.wrapping_add(u32::from(*byte).wrapping_mul(P5));
        hash = hash.rotate_left(11).wrapping_mul(P1);
    }
    hash = (hash ^ (hash >> 15)).wrapping_mul(P2);
    hash = (hash ^ (hash >> 13)).wrapping_mul(P3);
    hash ^ (hash >> 16)
}

fn xxh32_stripes(stripes: &[[u8; 16]]) -> u32 {
    let mut sums = [P1.wrapping_add(P2), P2, 0, 0u32.wrapping_sub(P1)];
    for stripe in stripes {
        for (sum, lane) in sums.iter_mut().zip(stripe.as_chunks::<4>().0) {
            let added = sum.wrapping_add(u32::from_le_bytes(*lane).wrapping_mul(P2));
            *sum = added.rotate_left(13).wrapping_mul(P1);
        }
    }
    let turned = sums.iter().zip([1, 7, 12, 18]).map(|(sum, by)| sum.rotate_left(by));
    turned.fold(0, u32::wrapping_add)
}
