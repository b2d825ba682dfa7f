//! Compression codecs: decompressing arbitrary bytes respects the limit, and a round trip loses nothing.

use ottla_protocol::records::{Compression, compress, decompress};

use crate::FuzzTarget;

/// Limit for decompressed bytes: enough for every code path, and small enough for many runs per second.
pub(crate) const OUTPUT_MAX: usize = 1 << 18;
/// The memory allowance for the growing output, and for the codec's window and tables.
const CODEC: usize = 3 * OUTPUT_MAX + (2 << 20);

pub const GZIP: FuzzTarget =
    FuzzTarget { name: "gzip", constant: CODEC, run: gzip, seeds: || seeds(Compression::Gzip) };
pub const SNAPPY: FuzzTarget = FuzzTarget {
    name: "snappy",
    constant: CODEC,
    run: snappy,
    seeds: || seeds(Compression::Snappy),
};
pub const LZ4: FuzzTarget =
    FuzzTarget { name: "lz4", constant: CODEC, run: lz4, seeds: || seeds(Compression::Lz4) };
pub const ZSTD: FuzzTarget =
    FuzzTarget { name: "zstd", constant: CODEC, run: zstd, seeds: || seeds(Compression::Zstd) };

fn gzip(data: &[u8]) {
    codec(Compression::Gzip, data);
}
fn snappy(data: &[u8]) {
    codec(Compression::Snappy, data);
}
fn lz4(data: &[u8]) {
    codec(Compression::Lz4, data);
}
fn zstd(data: &[u8]) {
    codec(Compression::Zstd, data);
}

/// Decompresses `data`. Some inputs are also compressed and decompressed again.
fn codec(codec: Compression, data: &[u8]) {
    if let Ok(output) = decompress(codec, data, OUTPUT_MAX) {
        assert!(output.len() <= OUTPUT_MAX);
    }
    if data.first().is_some_and(|first| first % 16 == 0) {
        let packed = compress(codec, None, data).expect("packing into memory");
        let output = decompress(codec, &packed, data.len()).expect("a codec reads its own output");
        assert_eq!(output, data);
    }
}

fn seeds(codec: Compression) -> Vec<Vec<u8>> {
    [&b""[..], b"a", &[7; 300], b"one two one two one two three"]
        .iter()
        .filter_map(|text| compress(codec, None, text).ok())
        .map(|packed| packed.to_vec())
        .collect()
}
