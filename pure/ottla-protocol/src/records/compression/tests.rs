//! Tests of the compression codecs, including frames that Kafka's consumer accepts or rejects.

use bytes::Bytes;
use proptest::prelude::*;

use super::{Compression, UnpackLimits, Unpacker, compress, decompress, repair_header_checksum};
use crate::records::batch_error::BatchError;
use crate::records::builder::{BatchBuilder, BatchOptions};
use crate::records::header::BatchHeader;
use crate::records::record::RecordIter;

const LIMIT: usize = 8 << 20;

/// The bytes of a producer's batch, joined from all parts.
fn unpack(
    unpacker: &mut Unpacker,
    codec: Compression,
    input: &[u8],
    limit: usize,
) -> Result<Bytes, BatchError> {
    let limits = UnpackLimits { total_bytes: limit, held_bytes: limit };
    let mut all = Vec::new();
    unpacker.read(codec, input, limits, &mut |part, _| all.extend_from_slice(part))?;
    Ok(all.into())
}

proptest! {
    #[test]
    fn every_codec_restores_its_input(
        // The bytes come from a seed, because a proptest strategy for each byte would take longer than the codecs.
        (length, mut seed) in (0..100_000_usize, any::<u64>()),
        codec in prop::sample::select(&Compression::ALL),
    ) {
        let mut next = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 61) as u8
        };
        let input: Vec<u8> = (0..length).map(|_| next()).collect();
        let packed = compress(codec, None, &input).expect("compresses");
        prop_assert_eq!(decompress(codec, &packed, LIMIT).expect("decompresses"), input);
    }

    #[test]
    fn damaged_input_never_panics(
        input in prop::collection::vec(any::<u8>(), 0..3000),
        codec in prop::sample::select(&Compression::ALL),
        flip in any::<prop::sample::Index>(),
        mask: u8,
    ) {
        let mut packed = compress(codec, None, &input).expect("compresses").to_vec();
        if !packed.is_empty() {
            let at = flip.index(packed.len());
            packed[at] ^= mask;
        }
        let _ = decompress(codec, &packed, LIMIT);
        let _ = decompress(codec, &input, LIMIT);
    }
}

/// Goal: no batch changes the result for the next one, whether it is larger, damaged or above the limit.
#[test]
fn an_unpacker_that_is_used_again_gives_the_same_results() {
    let mut unpacker = Unpacker::default();
    for length in [200_000, 10, 16_384, 0, 5_000_000, 70_000] {
        let input: Vec<u8> = b"seven letters".iter().copied().cycle().take(length).collect();
        for codec in [Compression::Lz4, Compression::Zstd] {
            let packed = compress(codec, None, &input).expect("compresses");
            let mut read = |bytes: &[u8], limit| {
                unpack(&mut unpacker, codec, bytes, limit).map(|all| all == input)
            };
            assert_eq!(read(&packed[..packed.len() - 5], LIMIT), Err(BatchError::Corrupt(codec)));
            assert_eq!(read(&packed, length), Ok(true));
            if let Some(max_output) = length.checked_sub(1) {
                assert_eq!(read(&packed, max_output), Err(BatchError::TooLarge { max_output }));
            }
        }
    }
}

/// Goal: the memory for a producer's batch does not grow with its decompressed size.
#[test]
fn a_large_batch_comes_in_parts_of_a_limited_size() {
    let input = b"seven letters".repeat(1_500_000);
    let limits = UnpackLimits { total_bytes: input.len(), held_bytes: LIMIT };
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let packed = compress(codec, None, &input).expect("compresses");
        let mut rest = &input[..];
        let mut take = |part: &[u8], is_whole: bool| {
            assert!(part.len() < 8 << 20 && !is_whole, "{}", codec.name());
            rest = rest.strip_prefix(part).expect("the parts are in order");
        };
        assert_eq!(Unpacker::default().read(codec, &packed, limits, &mut take), Ok(()));
        assert!(rest.is_empty());
    }
}

/// Goal: a producer cannot choose how much memory a codec takes.
#[test]
fn a_snappy_block_or_a_zstd_window_above_the_limit_for_memory_is_rejected() {
    let input = vec![0; 2 << 20];
    let snappy = snap::raw::Encoder::new().compress_vec(&input).expect("compresses");
    // A window of 128 MiB, and 17 blocks that each repeat one byte 128 Ki times. The lowest bit marks the last block.
    let head = [0x28, 0xb5, 0x2f, 0xfd, 0, 17 << 3];
    let frame = [&head[..], &[2, 0, 0x10, 0].repeat(16), &[3, 0, 0x10, 0]].concat();
    for (codec, packed) in [(Compression::Snappy, snappy), (Compression::Zstd, frame)] {
        let read = |held_bytes| {
            let limits = UnpackLimits { total_bytes: LIMIT, held_bytes };
            Unpacker::default().read(codec, &packed, limits, &mut |_, _| {})
        };
        assert_eq!(read(1 << 20), Err(BatchError::TooLarge { max_output: 1 << 20 }));
        assert_eq!(read(3 << 20), Ok(()));
    }
}

/// Goal: a reader that keeps many batches keeps only the memory of their records.
#[test]
fn decompressed_bytes_have_no_spare_room() {
    for codec in Compression::ALL {
        for length in [100, 16_385, 70_000] {
            let packed = compress(codec, None, &vec![7; length]).expect("compresses");
            let bytes = decompress(codec, &packed, LIMIT).expect("decompresses");
            let capacity = bytes.try_into_mut().expect("has one owner").capacity();
            assert_eq!(capacity, length, "{}", codec.name());
        }
    }
}

#[test]
fn a_small_zstd_frame_with_a_window_above_the_limit_is_an_error() {
    // The flags, the window, a content size of four bytes, and one raw block with one byte.
    let frame = |window: u8| [0x28, 0xb5, 0x2f, 0xfd, 0x80, window, 1, 0, 0, 0, 9, 0, 0, b'a'];
    assert_eq!(decompress(Compression::Zstd, &frame(17 << 3), LIMIT).as_deref(), Ok(&b"a"[..]));
    let both = [frame(0), frame((17 << 3) + 1)].concat();
    assert_eq!(
        decompress(Compression::Zstd, &both, LIMIT),
        Err(BatchError::Corrupt(Compression::Zstd))
    );
}

#[test]
fn a_truncated_stream_is_an_error() {
    let input: Vec<u8> = (0..90_000u32).map(|i| (i % 251) as u8).collect();
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let packed = compress(codec, None, &input).expect("compresses");
        let step = (packed.len() / 600).max(1);
        for cut in (1..packed.len()).step_by(step) {
            match decompress(codec, &packed[..cut], LIMIT) {
                Err(_) => {}
                Ok(part) => assert!(
                    codec == Compression::Snappy && input.starts_with(&part),
                    "{} cut at {cut} of {}",
                    codec.name(),
                    packed.len()
                ),
            }
        }
    }
}

#[test]
fn decompression_stops_at_the_limit() {
    let zeros = vec![0u8; 32 << 20];
    for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
        let bomb = compress(codec, None, &zeros).expect("compresses");
        assert_eq!(
            decompress(codec, &bomb, 1 << 20),
            Err(BatchError::TooLarge { max_output: 1 << 20 }),
            "{}",
            codec.name()
        );
    }
}

#[test]
fn an_impossible_announced_length_is_rejected() {
    // These bytes announce 1 GiB of raw snappy data.
    let claim = [0x80, 0x80, 0x80, 0x80, 0x04, 0];
    assert!(decompress(Compression::Snappy, &claim, usize::MAX >> 1).is_err());
}

#[test]
fn raw_snappy_can_be_read() {
    let raw = snap::raw::Encoder::new().compress_vec(b"hello hello hello").expect("compresses");
    let text = decompress(Compression::Snappy, &raw, LIMIT).expect("decompresses");
    assert_eq!(&text[..], b"hello hello hello");
}

#[test]
fn levels_are_clamped_to_the_range_of_the_codec() {
    for level in [-1, 0, 1, 9, 22, i32::MAX, i32::MIN] {
        for codec in Compression::ALL {
            let packed = compress(codec, Some(level), b"some text").expect("compresses");
            assert_eq!(&decompress(codec, &packed, 100).expect("decompresses")[..], b"some text");
        }
    }
}

#[test]
fn a_broken_header_checksum_is_repaired() {
    let good = compress(Compression::Lz4, None, b"old producers").expect("compresses");
    assert_eq!(repair_header_checksum(&good), good);
    let mut bad = good.to_vec();
    bad[6] ^= 0x55;
    assert!(decompress(Compression::Lz4, &bad, LIMIT).is_err());
    assert_eq!(repair_header_checksum(&bad), good);
}

/// Frames that Kafka's consumer accepts or rejects, written by `conformance/java/CodecFrames.java`. Each line has the
/// codec, the frame's peculiarity, the verdict, and a frame with three records.
const JAVA: &str = include_str!("java.tsv");

/// The Java client ends at the first empty block and ignores the rest. liblz4 reads on, and finds no end mark or a surplus byte.
const READ_BY_JAVA_ALONE: [&str; 4] = [
    "an empty stored block in place of the end mark",
    "an empty stored block before a surplus byte",
    "an empty compressed block in place of the end mark",
    "an empty compressed block before a surplus byte",
];

/// The codec, the name, the verdict and the bytes of each frame in [`JAVA`].
fn java_frames() -> impl Iterator<Item = (Compression, &'static str, &'static str, Vec<u8>)> {
    JAVA.lines().map(|line| {
        let [codec, name, verdict, hex] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("a line must have four fields: {line}");
        };
        let body = (0..hex.len() / 2)
            .map(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).expect("hexadecimal"));
        (Compression::from_name(codec).expect("a codec"), name, verdict, body.collect())
    })
}

/// Goal: Ottla accepts a producer's frame exactly if Kafka's consumers can read it. Otherwise they would stop there for ever.
#[test]
fn frames_are_accepted_exactly_if_kafkas_consumer_reads_them() {
    let mut differing = Vec::new();
    for (codec, name, verdict, body) in java_frames() {
        let expected = if READ_BY_JAVA_ALONE.contains(&name) { "refuses" } else { verdict };
        let unpacked = unpack(&mut Unpacker::default(), codec, &body, LIMIT);
        let read = match unpacked.clone().and_then(three_records) {
            Ok(()) => "reads",
            Err(_) => "refuses",
        };
        if read != expected {
            differing.push(format!("{}, {name}: Kafka {verdict}, here: {read}", codec.name()));
        }
        if unpacked.is_ok() {
            assert_eq!(decompress(codec, &body, LIMIT), unpacked, "{name}, read from a log");
        }
    }
    assert!(differing.is_empty(), "{differing:#?}");
}

/// Goal: the lz4 frames that earlier releases accepted, although Kafka refuses them, can still be read from a log.
#[test]
fn stored_lz4_frames_that_kafka_refuses_stay_readable() {
    let kinds = ["last literals", "last match", "at the beginning", "within a record", "linked"];
    let is_of_kind = |name: &str| kinds.iter().any(|kind| name.contains(kind));
    let mut count = 0;
    for (codec, name, verdict, body) in java_frames() {
        if verdict == "refuses" && is_of_kind(name) && !name.contains("65537") {
            assert_eq!(decompress(codec, &body, LIMIT).and_then(three_records), Ok(()), "{name}");
            count += 1;
        }
    }
    assert_eq!(count, 17);
}

fn three_records(unpacked: Bytes) -> Result<(), BatchError> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    (0..3).for_each(|_| builder.push(0, None, None, &[]));
    let header = BatchHeader::parse(&builder.build())?;
    let mut records = RecordIter::new(&header, unpacked);
    while let Some(record) = records.next_ref() {
        record?;
    }
    Ok(())
}

/// Goal: logs stay readable that hold a block which liblz4 refuses, because it ends with a single literal.
#[test]
fn a_full_lz4_block_may_end_with_one_literal() {
    // One literal, a match at offset 1 of 4 + 15 + 256 * 255 + 235 bytes, and the last literal.
    let block = [&[0x1f, b'a', 1, 0][..], &[255; 256], &[235, 0x10, b'a']].concat();
    let mut frame = compress(Compression::Lz4, None, b"").expect("compresses").to_vec();
    frame.truncate(7);
    frame.extend((block.len() as u32).to_le_bytes());
    frame.extend(block);
    frame.extend([0; 4]);
    let unpacked = decompress(Compression::Lz4, &frame, LIMIT).expect("decompresses");
    assert!(unpacked == vec![b'a'; 65_536]);
}

/// Goal: blocks that refer to earlier ones can be decompressed, so that existing logs stay readable. Kafka's consumers
/// cannot read them.
#[test]
fn linked_lz4_blocks_can_be_unpacked() {
    let text: Vec<u8> = (0..30_000u32).flat_map(|i| (i * i).to_le_bytes()).collect();
    let first = &text[..65_536];
    let second = &text[10_000..40_000];
    let mut frame = compress(Compression::Lz4, None, b"").expect("compresses").to_vec();
    // The flags hold only the version, blocks may have 256 KiB, and the end mark is removed.
    (frame[4], frame[5]) = (0x40, 0x50);
    frame.truncate(7);
    let mut frame = repair_header_checksum(&frame);
    let blocks =
        [lz4_flex::block::compress(first), lz4_flex::block::compress_with_dict(second, first)];
    assert!(blocks[1].len() < 1_000, "the second block refers to the first");
    for block in blocks {
        frame.extend((block.len() as u32).to_le_bytes());
        frame.extend(block);
    }
    frame.extend([0; 4]);
    let unpacked = decompress(Compression::Lz4, &frame, LIMIT).expect("decompresses");
    assert_eq!(unpacked, [first, second].concat());
    assert!(unpack(&mut Unpacker::default(), Compression::Lz4, &frame, LIMIT).is_err());
}
