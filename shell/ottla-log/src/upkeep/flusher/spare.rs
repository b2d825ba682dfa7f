//! The flusher's part in preparing the next file of the write-ahead log.

use std::time::Duration;

use ottla_env::Env;

use super::Flusher;

/// The longest pause of the flusher while a spare file lacks zeroes.
pub(super) const ZEROING_TICK: Duration = Duration::from_millis(50);

impl<E: Env> Flusher<E> {
    /// Begins a spare file if the log needs one, or writes the zeroes that are due.
    pub(super) async fn prepare_spare(&mut self) {
        let wal = &self.volume.wal;
        if self.space.is_short() {
            self.remove_spare();
        } else if let Some(spare) = &self.spare {
            self.fill_spare(wal.due_zeroes(spare)).await;
        } else if wal.wants_spare() && !wal.prefers_checkpoint(self.checkpoint_time) {
            self.spare = self.wait_for_disk(|volume| volume.wal.begin_spare()).await;
        }
    }

    /// Writes all missing zeroes. A checkpoint keeps the flusher busy for so long that the log could run out of room.
    pub(super) async fn finish_spare(&mut self) {
        self.fill_spare(u64::MAX).await;
    }

    pub(super) fn remove_spare(&mut self) {
        if let Some(spare) = self.spare.take() {
            self.volume.wal.remove_spare(spare);
        }
    }

    async fn fill_spare(&mut self, bytes: u64) {
        if bytes == 0 {
            return;
        }
        let Some(spare) = self.spare.take() else { return };
        // During a wait for the disk, full staging buffers are flushed without pauses. A short write is not worth that.
        self.spare = match bytes <= SHORT_WRITE_BYTES {
            true => self.volume.wal.fill_spare(spare, bytes),
            false => self.wait_for_disk(move |volume| volume.wal.fill_spare(spare, bytes)).await,
        };
    }
}

const SHORT_WRITE_BYTES: u64 = 4 << 20;
