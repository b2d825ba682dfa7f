//! Chooses the threads for a client's cold read, so that a quick read never waits for slow ones.
//!
//! A read is cold also if its bytes are in the page cache, but its file is not open or its bytes are not checked, as after a
//! restart. The general blocking pool opens the file and completes such a read. A read that needs the disk goes on to a queue of
//! its data directory: one for short reads, and one for long reads.

use std::io;

use ottla_env::{Env, File, ReadQueue, Stopped, open_read};

use super::{ColdRead, SegmentView, read_ahead_end};
use crate::read::index::{CachedView, OffsetIndex};
use crate::segment::names::SegmentFileKind;

impl<E: Env> ColdRead<E> {
    /// Calls `run`, which is [`ColdRead::run`] or [`ColdRead::run_for_sending`], on the threads that suit this read.
    ///
    /// # Errors
    /// If the node is stopping.
    pub async fn run_on_pool<T: Send + 'static>(self, run: fn(Self) -> T) -> Result<T, Stopped> {
        let env = self.partition.volume.env.clone();
        let attempt = env.run_blocking(move || match self.disk_queue() {
            None => Ok(run(self)),
            Some(queue) => Err((queue, self)),
        });
        match attempt.await? {
            Ok(records) => Ok(records),
            Err((queue, read)) => env.run_disk_read(queue, move || run(read)).await,
        }
    }

    /// The queue in which this read waits for the disk. `None` if it needs no disk, or will fail at once. This may open files, so
    /// it is only for callers that may block, but it waits for none of their bytes.
    pub fn disk_queue(&self) -> Option<ReadQueue> {
        let view = self.partition.view(self.from).ok()??;
        let file = self.partition.open_file(&view, SegmentFileKind::Log).ok()?;
        let size = view.record.size;
        let start = file.place(self.from).or_else(|| self.indexed_start(&view));
        let position = start.unwrap_or(0).min(size);
        let len = (size - position).min(self.options.max_bytes as u64);
        // The bytes after the read count too, because the kernel would read them ahead, and that waits while the disk is busy.
        let ahead = read_ahead_end(position, self.options.max_bytes).min(size);
        // The page cache also counts the pages that are still being read. Only a read shows that the last one has arrived.
        let is_cached = start.is_some()
            && (len == 0
                || file.is_cached(position, ahead - position)
                    && file.try_read_at(&mut [0], position + len - 1).is_ok());
        let directory = self.partition.dir_index().as_usize();
        (!is_cached).then_some(ReadQueue { directory, is_long: len > SHORT_READ_BYTES_MAX })
    }

    /// The position at which the read will probably begin. `None` if the index is not in the page cache.
    fn indexed_start(&self, view: &SegmentView) -> Option<u64> {
        let base_offset = view.record.base_offset;
        if let Some(active) = &self.partition.state.lock().segments.active
            && active.base_offset() == base_offset
        {
            return Some(active.start_position(self.from));
        }
        // The file is not kept open, because the index of the last segment is written again later.
        let path = self.partition.log_path(base_offset).with_extension("index");
        let found = open_read(self.partition.volume.env.disk(), &path).and_then(|file| {
            let index = CachedView { file: &file, size: file.len()? };
            OffsetIndex::lookup_in(&index, base_offset, self.from)
        });
        match found {
            Ok(entry) => Some(u64::from(entry.position)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // Without an index, the read begins at the start of the segment.
            Err(_) => Some(0),
        }
    }
}

/// A cloud volume transfers this much within about the time of one request.
const SHORT_READ_BYTES_MAX: u64 = 128 << 10;
