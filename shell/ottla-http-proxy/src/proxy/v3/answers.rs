//! Buffers the responses to a stream of records until the client reads them. Many clients read nothing before they have sent
//! everything. The lines differ in little more than their offsets, so waiting lines are compressed to a few bytes each.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_http::memory::HeldMemory;
use ottla_http::work::{self, SHORT_BYTES_MAX};
use ottla_protocol::records::{Compression, compress, decompress};
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Waiting lines are compressed once they reach this size. The response lines for one group of records are usually smaller.
const PLAIN_BYTES_MAX: usize = 2 * SHORT_BYTES_MAX;

/// The response lines that the client has not read yet. One task adds lines, and another one sends them.
pub(super) struct WaitingAnswers {
    lines: Mutex<WaitingLines>,
    bytes_max: usize,
    added: Notify,
    taken: Notify,
}

struct WaitingLines {
    /// The older lines, as compressed chunks. Each chunk comes with its uncompressed size.
    packed: VecDeque<(Bytes, usize)>,
    packed_bytes: usize,
    plain: String,
    memory: HeldMemory,
    is_full: bool,
    is_complete: bool,
}

impl WaitingAnswers {
    pub(super) fn new(memory: HeldMemory, bytes_max: usize) -> WaitingAnswers {
        let lines = WaitingLines {
            packed: VecDeque::new(),
            packed_bytes: 0,
            plain: String::new(),
            memory,
            is_full: false,
            is_complete: false,
        };
        WaitingAnswers {
            lines: lines.into(),
            bytes_max,
            added: Notify::new(),
            taken: Notify::new(),
        }
    }

    /// Never drops lines, because their records are already written.
    pub(super) fn add(&self, text: &str) {
        let mut lines = self.lines.lock();
        lines.plain.push_str(text);
        let packing = || compress(Compression::Zstd, Some(1), lines.plain.as_bytes());
        if lines.plain.len() >= PLAIN_BYTES_MAX
            && let Ok(packed) = work::aside(true, packing)
        {
            let plain_bytes = std::mem::take(&mut lines.plain).len();
            lines.packed_bytes += packed.len();
            // Copy it, because the compressor's buffer has the capacity of the uncompressed size.
            lines.packed.push_back((Bytes::copy_from_slice(&packed), plain_bytes));
        }
        lines.count(self.bytes_max);
        self.added.notify_one();
    }

    /// Says that no more lines follow.
    pub(super) fn complete(&self) {
        self.lines.lock().is_complete = true;
        self.added.notify_one();
    }

    /// Waits while there is no room for more.
    pub(super) async fn has_room(&self) {
        while self.lines.lock().is_full {
            self.taken.notified().await;
        }
    }

    /// The next lines; `None` after the last.
    pub(super) async fn take(&self) -> Option<std::io::Result<Bytes>> {
        loop {
            let (piece, is_complete) = self.next_chunk();
            match piece {
                Some((plain, None)) => return Some(Ok(plain)),
                Some((packed, Some(bytes))) => {
                    let unpacking = || decompress(Compression::Zstd, &packed, bytes);
                    let plain = work::aside(bytes > 2 * PLAIN_BYTES_MAX, unpacking);
                    return Some(plain.map_err(std::io::Error::other));
                }
                None if is_complete => return None,
                None => self.added.notified().await,
            }
        }
    }

    /// Removes and returns the next chunk, with its uncompressed size if it is compressed. The flag says that no more lines will be
    /// added.
    fn next_chunk(&self) -> (Option<(Bytes, Option<usize>)>, bool) {
        let mut lines = self.lines.lock();
        let piece = match lines.packed.pop_front() {
            Some((packed, plain_bytes)) => {
                lines.packed_bytes -= packed.len();
                Some((packed, Some(plain_bytes)))
            }
            None if lines.plain.is_empty() => None,
            None => Some((std::mem::take(&mut lines.plain).into(), None)),
        };
        lines.count(self.bytes_max);
        self.taken.notify_one();
        (piece, lines.is_complete)
    }
}

impl WaitingLines {
    fn count(&mut self, bytes_max: usize) {
        let bytes = self.packed_bytes + self.plain.capacity();
        self.is_full = self.memory.resize(bytes).is_err() || self.packed_bytes > bytes_max;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_http::memory::HttpMemory;

    #[test]
    fn many_answers_wait_in_little_memory_and_keep_their_order() {
        let answers = WaitingAnswers::new(HttpMemory::new(2 << 20).hold(0).unwrap(), 1 << 20);
        let mut expected = String::new();
        for offset in 0..50_000 {
            let line = format!("{{\"offset\":{offset},\"topic_name\":\"{:t<150}\"}}\r\n", "");
            answers.add(&line);
            expected += &line;
        }
        answers.complete();
        assert!(!answers.lines.lock().is_full);
        let taken = ottla_env::os::run(Some(1), async |_| {
            let mut taken = Vec::new();
            while let Some(piece) = answers.take().await {
                taken.extend_from_slice(&piece.unwrap());
            }
            taken
        });
        assert!(taken.unwrap() == expected.as_bytes());
    }

    #[test]
    fn answers_without_memory_stop_the_stream_until_they_are_taken() {
        let answers = WaitingAnswers::new(HttpMemory::new(0).hold(0).unwrap(), 1 << 20);
        answers.add("a");
        assert!(answers.lines.lock().is_full);
        assert_eq!(answers.next_chunk(), (Some((Bytes::from("a"), None)), false));
        assert!(!answers.lines.lock().is_full);
    }
}
