//! The queue of unsent responses of a connection.
//!
//! Small chunks are copied into one buffer. Large chunks are not copied, and the kernel sends records directly from files. The
//! queue knows its size: a connection stops serving requests if its client does not read the responses.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, Bytes, BytesMut};
use ottla_env::File;
use ottla_protocol::Encoder;

use crate::api::answer::{RequestError, ResponsePart};
use crate::log::FileRange;

/// Smaller chunks are copied into one buffer. That is cheaper than writing each as a slice of its own.
const GATHER_MAX: usize = 2 * 1024;
/// Largest number of slices in one write.
const SLICES_MAX: usize = 64;
/// A client that reads quickly never fills its socket, so this limit ends its turn.
const FLUSH_BYTES_MAX: usize = 2 << 20;
/// Size of the length field before every response.
const PREFIX: usize = 4;
/// First capacity of the buffer for small chunks: enough for the responses to several requests.
const TAIL_BYTES: usize = 512;

/// The next part of the queue to write.
pub(crate) enum NextWrite<'a, F> {
    /// Slices of memory, and whether more data follows at once.
    Slices(&'a [IoSlice<'a>], bool),
    File(&'a FileRange<F>),
}

/// Responses that the socket has not yet accepted.
pub(crate) struct Outgoing<F> {
    chunks: VecDeque<ResponsePart<F>>,
    /// Small chunks that follow after `chunks`.
    tail: BytesMut,
    bytes: usize,
    /// The part of `bytes` that is in files.
    file_bytes: usize,
    /// The number of chunks at the back of `chunks` that were added since [`Outgoing::detach`]. Some may have been sent since.
    shared_chunks: usize,
}

impl<F> Default for Outgoing<F> {
    fn default() -> Outgoing<F> {
        Outgoing {
            chunks: VecDeque::new(),
            tail: BytesMut::new(),
            bytes: 0,
            file_bytes: 0,
            shared_chunks: 0,
        }
    }
}

impl<F: File> Outgoing<F> {
    /// Adds a small response, which `write` encodes after the earlier ones. It needs no buffer of its own.
    pub(crate) fn encode(
        &mut self,
        write: impl FnOnce(&mut Encoder) -> Result<(), RequestError>,
    ) -> Result<(), RequestError> {
        if self.tail.capacity() == 0 {
            self.tail.reserve(TAIL_BYTES);
        }
        let start = self.tail.len();
        let mut encoder = Encoder::behind(std::mem::take(&mut self.tail));
        encoder.put_slice(&[0; PREFIX]);
        let written = write(&mut encoder);
        self.tail = encoder.into_buffer();
        if written.is_err() {
            self.tail.truncate(start);
            return written;
        }
        let size = self.tail.len() - start;
        let length = i32::try_from(size - PREFIX).expect("an answer is shorter than 2 GiB");
        self.tail[start..start + PREFIX].copy_from_slice(&length.to_be_bytes());
        self.bytes += size;
        Ok(())
    }

    /// Adds a response: its length field, then its chunks.
    pub(crate) fn push(&mut self, answer: impl IntoIterator<Item = Bytes>, length: usize) {
        self.push_parts(answer.into_iter().map(ResponsePart::Bytes), length);
    }

    /// Adds a response that may contain ranges of files.
    pub(crate) fn push_parts(
        &mut self,
        answer: impl IntoIterator<Item = ResponsePart<F>>,
        length: usize,
    ) {
        let prefix = i32::try_from(length).expect("an answer is shorter than 2 GiB");
        self.tail.extend_from_slice(&prefix.to_be_bytes());
        let mut rest = length;
        for part in answer {
            rest -= part.len();
            match part {
                ResponsePart::Bytes(chunk) if chunk.len() < GATHER_MAX => {
                    self.tail.extend_from_slice(&chunk);
                }
                part => {
                    self.seal();
                    if let ResponsePart::File(range) = &part {
                        self.file_bytes += range.len();
                    }
                    self.chunks.push_back(part);
                    self.shared_chunks += 1;
                }
            }
        }
        assert_eq!(rest, 0, "the parts of an answer add up to its length");
        self.bytes += length + PREFIX;
    }

    /// Whether the socket has accepted everything.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Number of bytes that the socket has not yet accepted.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of [`Outgoing::bytes`] that is in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes - self.file_bytes
    }

    /// Whether a part of a file is unsent, or a chunk that was too large to be copied.
    pub(crate) fn has_large_chunks(&self) -> bool {
        !self.chunks.is_empty()
    }

    /// Whether [`Outgoing::detach`] has nothing to do.
    pub(crate) fn is_detached(&self) -> bool {
        self.shared_chunks == 0 || self.chunks.is_empty()
    }

    /// Copies the unsent chunks out of the buffers that they share.
    ///
    /// A batch of a few kilobytes keeps a whole staging buffer of the log alive. That costs nothing while the log needs the buffer
    /// too. But without this copy, a response that stays unread would hold many times the memory for which it is charged.
    pub(crate) fn detach(&mut self) {
        for part in self.chunks.iter_mut().rev().take(std::mem::take(&mut self.shared_chunks)) {
            if let ResponsePart::Bytes(chunk) = part {
                *chunk = Bytes::copy_from_slice(chunk);
            }
        }
    }

    /// Whether unsent bytes are in a file that has been deleted.
    pub(crate) fn has_deleted_file(&self) -> bool {
        let mut parts = self.chunks.iter();
        parts.any(|part| matches!(part, ResponsePart::File(range) if range.file().is_deleted()))
    }

    /// Writes until the queue is empty, the socket accepts no more, or [`FLUSH_BYTES_MAX`] are written. Returns the number of written bytes.
    pub(crate) fn flush(
        &mut self,
        mut write: impl FnMut(NextWrite<'_, F>) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let mut written = 0;
        while self.bytes > 0 && written < FLUSH_BYTES_MAX {
            let answer = match self.chunks.front() {
                // The usual case: small responses only.
                None => write(NextWrite::Slices(&[IoSlice::new(&self.tail)], false)),
                Some(ResponsePart::File(range)) => write(NextWrite::File(range)),
                Some(ResponsePart::Bytes(_)) => {
                    let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                    let mut count = 0;
                    for (slice, part) in slices.iter_mut().zip(&self.chunks) {
                        let ResponsePart::Bytes(chunk) = part else { break };
                        *slice = IoSlice::new(chunk);
                        count += 1;
                    }
                    let is_all = self.chunks.len() == count && count < SLICES_MAX;
                    let has_more = !is_all && (self.chunks.len() > count || !self.tail.is_empty());
                    if is_all && !self.tail.is_empty() {
                        slices[count] = IoSlice::new(&self.tail);
                        count += 1;
                    }
                    write(NextWrite::Slices(&slices[..count], has_more))
                }
            };
            match answer {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(taken) => {
                    self.advance(taken);
                    written += taken;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(written)
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.chunks.push_back(ResponsePart::Bytes(self.tail.split().freeze()));
            self.shared_chunks += 1;
        }
    }

    fn advance(&mut self, mut taken: usize) {
        self.bytes -= taken;
        while taken > 0 {
            let Some(front) = self.chunks.front_mut() else {
                self.tail.advance(taken);
                break;
            };
            if let ResponsePart::File(range) = front {
                self.file_bytes -= range.len().min(taken);
            }
            if front.len() > taken {
                match front {
                    ResponsePart::Bytes(chunk) => chunk.advance(taken),
                    ResponsePart::File(range) => range.advance(taken),
                }
                return;
            }
            taken -= front.len();
            self.chunks.pop_front();
        }
        if self.bytes == 0 {
            // An idle connection keeps no memory.
            self.tail = BytesMut::new();
            self.chunks.shrink_to(8);
        }
    }
}

impl<F: File> ResponsePart<F> {
    fn len(&self) -> usize {
        match self {
            ResponsePart::Bytes(chunk) => chunk.len(),
            ResponsePart::File(range) => range.len(),
        }
    }
}

#[cfg(test)]
mod tests;
