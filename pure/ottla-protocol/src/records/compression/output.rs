//! The buffer that a codec decompresses into. It either keeps all bytes, or passes them on in parts and reuses its memory.

use bytes::Bytes;

use crate::records::batch_error::BatchError;

/// The limits for one batch. Beyond either, the result is [`BatchError::TooLarge`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnpackLimits {
    /// For all decompressed bytes.
    pub total_bytes: usize,
    /// For the decompressed bytes that a codec needs in memory together: a snappy block, or the used part of a zstd window.
    pub held_bytes: usize,
}

/// Gets each part, and whether it is the only one.
type TakePart<'a> = &'a mut dyn FnMut(&[u8], bool);

/// While a codec runs, `filled` <= `buffer.len()` and `passed` + `filled` <= `limits.total_bytes`.
pub(super) struct CodecOutput<'a> {
    buffer: Vec<u8>,
    /// The bytes at the start of `buffer` that belong to this batch.
    filled: usize,
    /// The bytes of earlier parts.
    passed: usize,
    limits: UnpackLimits,
    /// `None` if all bytes are kept.
    take: Option<TakePart<'a>>,
}

impl<'a> CodecOutput<'a> {
    pub(super) fn new(buffer: Vec<u8>, limits: UnpackLimits, take: Option<TakePart<'a>>) -> Self {
        Self { buffer, filled: 0, passed: 0, limits, take }
    }

    pub(super) fn written(&self) -> usize {
        self.passed + self.filled
    }

    /// The number of bytes that may follow.
    pub(super) fn left(&self) -> usize {
        self.limits.total_bytes - self.written()
    }

    pub(super) fn too_large(&self) -> BatchError {
        BatchError::TooLarge { max_output: self.limits.total_bytes }
    }

    /// Checks that a codec may keep this many bytes in memory.
    pub(super) fn check_held(&self, bytes: usize) -> Result<(), BatchError> {
        let max_output = self.limits.held_bytes;
        if bytes > max_output { Err(BatchError::TooLarge { max_output }) } else { Ok(()) }
    }

    /// Returns the earlier bytes that are still in memory, and room for `length` more.
    pub(super) fn block_room(&mut self, length: usize) -> (&[u8], &mut [u8]) {
        self.pass_full();
        self.split_up_to(self.filled + length)
    }

    /// Room for a decoder that cannot tell how many bytes follow. It is never empty. It reaches one byte past the limit at most,
    /// which shows that the output is too large.
    pub(super) fn stream_room(&mut self) -> &mut [u8] {
        self.pass_full();
        let filled = self.filled;
        let kept = self.buffer.len();
        let end = if filled < kept { kept } else { filled + filled.max(STEP_BYTES_MIN) };
        let limit = filled + self.left();
        // The last step includes the byte past the limit. A step of its own would double the buffer once more.
        self.split_up_to(if end < limit { end } else { limit + 1 }).1
    }

    /// Counts the bytes that the codec has written to the start of its room.
    pub(super) fn advance(&mut self, count: usize) -> Result<(), BatchError> {
        if count > self.left() {
            return Err(self.too_large());
        }
        self.filled += count;
        Ok(())
    }

    pub(super) fn pass_last(&mut self) {
        if let Some(take) = &mut self.take {
            take(&self.buffer[..self.filled], self.passed == 0);
        }
    }

    /// The memory, for the next batch.
    pub(super) fn into_buffer(self) -> Vec<u8> {
        self.buffer
    }

    /// The bytes that were kept.
    pub(super) fn into_bytes(mut self) -> Bytes {
        self.buffer.truncate(self.filled);
        // Readers keep many batches, and a codec asks for far more room than a small batch fills.
        self.buffer.shrink_to_fit();
        self.buffer.into()
    }

    fn pass_full(&mut self) {
        if self.filled >= PART_BYTES
            && let Some(take) = &mut self.take
        {
            take(&self.buffer[..self.filled], false);
            self.passed += std::mem::take(&mut self.filled);
        }
    }

    fn split_up_to(&mut self, end: usize) -> (&[u8], &mut [u8]) {
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        let (before, room) = self.buffer[..end].split_at_mut(self.filled);
        (before, room)
    }
}

/// A part is passed on when it has this many bytes. It has less than twice as many, unless it ends with a larger snappy block.
pub(super) const PART_BYTES: usize = 4 << 20;
const STEP_BYTES_MIN: usize = 16 << 10;
