//! gzip as in Java's streams: several members in a row form one stream. It ends at the first byte that begins no
//! member.

use std::io::{Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

use super::{CodecOutput, Compression};
use crate::records::batch_error::BatchError;

pub(super) fn compress(level: Option<i32>, input: &[u8]) -> Result<Vec<u8>, BatchError> {
    let level = match level {
        Some(level @ 0..=9) => flate2::Compression::new(level as u32),
        _ => flate2::Compression::default(),
    };
    let mut encoder = GzEncoder::new(Vec::with_capacity(input.len() / 2 + 32), level);
    let written = encoder.write_all(input).and_then(|()| encoder.finish());
    written.map_err(|_| BatchError::Corrupt(Compression::Gzip))
}

pub(super) fn decompress(input: &[u8], output: &mut CodecOutput<'_>) -> Result<(), BatchError> {
    let mut member = GzDecoder::new(input);
    loop {
        let read = member.read(output.stream_room());
        let count = read.map_err(|_| BatchError::Corrupt(Compression::Gzip))?;
        output.advance(count)?;
        if count > 0 {
            continue;
        }
        let rest = member.into_inner();
        // A decoder clears its window of 32 KiB first, so none is made for the usual end.
        if rest.is_empty() {
            return Ok(());
        }
        member = GzDecoder::new(rest);
        if member.header().is_none() {
            return Ok(());
        }
    }
}
