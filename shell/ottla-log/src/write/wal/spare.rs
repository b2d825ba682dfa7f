//! Prepares the next file of the write-ahead log in the background.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::buffer::AlignedBuffer;
use ottla_env::{Disk, Env, File};

use super::Wal;
use super::files::allocate_with;
use crate::options::FlushMode;

impl<E: Env> Wal<E> {
    /// Whether [`Wal::prepare`] has work.
    pub(crate) fn wants_spare(&self) -> bool {
        self.file_facts.wants_spare.load(Ordering::Acquire)
    }

    /// Whether a checkpoint, which takes `checkpoint_time`, should free a file before the log needs a new one.
    ///
    /// The zeroes of a new file take a cloud volume half a second. A load that the volume just bears would need many seconds to
    /// make up for that.
    pub(crate) fn prefers_checkpoint(&self, checkpoint_time: Duration) -> bool {
        let zeroing = Duration::from_millis(self.file_facts.zeroing_ms.load(Ordering::Relaxed));
        self.file_facts.wants_recycling.load(Ordering::Acquire)
            && zeroing >= SLOW_ZEROING.max(checkpoint_time)
    }

    /// Makes the next file ahead of time, so that no append waits while its zeroes are written. Ignores a full disk:
    /// the write that needs the file will report it.
    pub(crate) fn prepare(&self) {
        let spare = self.with_files(|files| files.wants_spare().then(|| files.spare()));
        let Some((path, bytes)) = spare else { return };
        let disk = self.env.disk();
        self.with_files(|files| files.prefers_short = true);
        let began = self.env.now();
        let allocated =
            allocate_with(disk, &path, self.flush, |file| self.write_zeroes(file, bytes));
        let time = self.env.now().since(began);
        self.file_facts.zeroing_ms.store(time.as_millis() as u64, Ordering::Relaxed);
        self.with_files(|files| files.prefers_short = time >= SLOW_ZEROING);
        match allocated {
            Ok(()) => self.with_files(|files| files.add_spare(path, bytes)),
            Err(error) => {
                tracing::debug!(%error, "cannot prepare the next write-ahead file; the write that needs it retries");
                let _gone = disk.remove_file(&path);
            }
        }
    }

    /// Fills a new file. On a disk that other work fills, the zeroes take turns with that work.
    fn write_zeroes(&self, file: &impl File, bytes: u64) -> io::Result<()> {
        if self.flush == FlushMode::None || !self.scheduler.is_limiting(self.env.now()) {
            return file.allocate(bytes);
        }
        file.reserve(bytes)?;
        let zeroes = AlignedBuffer::zeroed(PIECE_BYTES_MAX as usize);
        let mut position = 0;
        while position < bytes {
            let now = self.env.now();
            let limit = self.scheduler.piece_bytes(now).unwrap_or(u64::MAX);
            let len = limit.min(PIECE_BYTES_MAX).min(bytes - position);
            self.scheduler
                .run(now, len, || file.write_all_at(&zeroes[..len as usize], position))?;
            position += len;
        }
        Ok(())
    }
}

const PIECE_BYTES_MAX: u64 = 1 << 20;
const SLOW_ZEROING: Duration = Duration::from_millis(250);
