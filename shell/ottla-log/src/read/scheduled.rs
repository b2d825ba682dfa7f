//! Reads old records within the directory's limit for background I/O (ADR 70).

use std::io;

use ottla_env::{Advice, Env, File};

use super::index::{FileView, ReadAt};
use crate::disk::io_scheduler::IoScheduler;

/// A [`FileView`] whose reads from the disk take turns. Only for callers that may block.
pub(crate) struct ScheduledView<'a, E, F> {
    pub(crate) env: &'a E,
    pub(crate) scheduler: &'a IoScheduler,
    pub(crate) view: FileView<'a, F>,
}

impl<E: Env, F: File> ScheduledView<'_, E, F> {
    /// Brings a piece into the page cache, beginning with the first block at or after `position` that is missing.
    ///
    /// A read that misses the cache makes the kernel read ahead, by megabytes for each reader, and a small write would wait for all
    /// of them. Pages that were asked for by advice start no read-ahead.
    fn load(&self, position: u64, piece_bytes: u64) {
        let FileView { file, size } = self.view;
        let mut start = position - position % BLOCK_BYTES;
        while start + BLOCK_BYTES < size.min(position + piece_bytes)
            && file.is_cached(start, BLOCK_BYTES)
        {
            start += BLOCK_BYTES;
        }
        let end = size.min(start + piece_bytes);
        self.scheduler.run(self.env.now(), end - start, || {
            for at in (start..end).step_by(ADVICE_BYTES as usize) {
                file.advise(at, ADVICE_BYTES.min(end - at), Advice::WillNeed);
            }
            // This only waits for the piece. An error may concern bytes that the caller does not want.
            let _waited = file.read_at(&mut [0], end - 1);
        });
    }
}

impl<E: Env, F: File> ReadAt for ScheduledView<'_, E, F> {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let now = self.env.now();
        let end = self.view.size.min(position.saturating_add(buf.len() as u64));
        let Some(piece_bytes) = self.scheduler.piece_bytes(now) else {
            let bytes = end.saturating_sub(position);
            return self.scheduler.run(now, bytes, || self.view.read_at(buf, position));
        };
        let mut at = position;
        while at < end {
            let next = end.min(at - at % BLOCK_BYTES + piece_bytes);
            if !self.view.file.is_cached(at, next - at) {
                self.load(at, piece_bytes);
            }
            at = next;
        }
        self.view.read_at(buf, position)
    }

    fn size(&self) -> u64 {
        self.view.size
    }
}

/// A multiple of every page size.
const BLOCK_BYTES: u64 = 64 << 10;
/// Linux follows one piece of advice only up to the device's largest request or its read-ahead, whose default is this.
const ADVICE_BYTES: u64 = 128 << 10;
