//! zstd, decompressed as a stream, so that the announced size of a frame does not matter.

use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, ResetDirective};

use super::{CodecOutput, Compression};
use crate::records::batch_error::BatchError;

/// Largest window of a frame, as a power of two: the format's own limit for decoders, and also Kafka's.
const WINDOW_LOG_MAX: u32 = 27;
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The bit in a frame's flags which says that the window is as large as the frame's whole content.
const SINGLE_SEGMENT: u8 = 0x20;

pub(super) fn compress(level: Option<i32>, input: &[u8]) -> Result<Vec<u8>, BatchError> {
    let range = zstd::compression_level_range();
    let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
    let level = level.clamp(*range.start(), *range.end());
    zstd::bulk::compress(input, level).map_err(|_| BatchError::Corrupt(Compression::Zstd))
}

/// The state of the zstd decoder. It is created when the first batch needs it.
#[derive(Default)]
pub(super) struct ZstdContext(Option<DCtx<'static>>);

impl ZstdContext {
    pub(super) fn decompress(
        &mut self,
        input: &[u8],
        output: &mut CodecOutput<'_>,
    ) -> Result<(), BatchError> {
        let corrupt = BatchError::Corrupt(Compression::Zstd);
        let context = self.0.get_or_insert_with(DCtx::create);
        let begun = context.reset(ResetDirective::SessionOnly);
        if begun.and(context.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))).is_err() {
            return Err(corrupt);
        }
        let mut from = InBuffer::around(input);
        let mut begins_frame = true;
        loop {
            if begins_frame && has_large_window(&input[from.pos()..]) {
                return Err(corrupt);
            }
            let room = output.stream_room();
            let room_bytes = room.len();
            let mut into = OutBuffer::around_pos(room, 0);
            let Ok(wanted) = context.decompress_stream(&mut into, &mut from) else {
                return Err(corrupt);
            };
            let count = into.pos();
            output.advance(count)?;
            // The decoder allocates its whole window at once, but only the part that it has written takes memory.
            output.check_held(context.sizeof().min(output.written()))?;
            begins_frame = wanted == 0;
            match from.pos() == input.len() {
                true if begins_frame => return Ok(()),
                true if count < room_bytes => return Err(corrupt),
                _ => {}
            }
        }
    }

    pub(super) fn keep_at_most(&mut self, bytes: usize) {
        self.0.take_if(|context| context.sizeof() > bytes);
    }
}

/// Whether the frame needs a larger window than consumers allow. The decoder skips its own check if the frame fits into the output,
/// but consumers have smaller buffers and would fail.
fn has_large_window(frame: &[u8]) -> bool {
    let Some([flags, window, ..]) = frame.strip_prefix(&MAGIC) else { return false };
    // The upper five bits of the window byte are the exponent of the window size, minus ten. The lower three bits add eighths.
    flags & SINGLE_SEGMENT == 0 && u32::from(*window) > (WINDOW_LOG_MAX - 10) << 3
}
