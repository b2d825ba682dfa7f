//! gzip as in Java's streams: several members in a row form one stream. It ends at the first byte that begins no
//! member.

use std::io::{Read, Write};

use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;

use super::{Compression, with_room};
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

/// Writes all members to the start of `output`, and returns the number of bytes.
pub(super) fn decompress(
    input: &[u8],
    max_output: usize,
    output: &mut Vec<u8>,
) -> Result<usize, BatchError> {
    let mut member = GzDecoder::new(input);
    let mut done = 0;
    loop {
        let read = member.read(&mut with_room(output, done, max_output)[done..]);
        let count = read.map_err(|_| BatchError::Corrupt(Compression::Gzip))?;
        done += count;
        if done > max_output {
            return Err(BatchError::TooLarge { max_output });
        }
        if count > 0 {
            continue;
        }
        let rest = member.into_inner();
        // A decoder clears its window of 32 KiB first, so none is made for the usual end.
        if rest.is_empty() {
            return Ok(done);
        }
        member = GzDecoder::new(rest);
        if member.header().is_none() {
            return Ok(done);
        }
    }
}
