//! The flusher's part in preparing the next file of the write-ahead log.

use std::time::Duration;

use ottla_env::Env;

use super::Flusher;

/// The longest pause of the flusher while a spare file lacks zeroes.
pub(super) const ZEROING_TICK: Duration = Duration::from_millis(50);

impl<E: Env> Flusher<E> {
    /// Begins a spare file if the log needs one, and writes as many of its zeroes as the disk has room for.
    pub(super) async fn prepare_spare(&mut self) {
        // A spare that is begun stays on a short disk. Its removal could end the shortage, and the next spare would renew it.
        if self.spare.is_none() && self.volume.wal.wants_spare() && !self.space.is_short() {
            self.spare = self.wait_for_disk(|volume| volume.wal.begin_spare()).await;
        }
        let Some(spare) = &mut self.spare else { return };
        let bytes = self.volume.wal.due_zeroes(spare);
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

    pub(super) fn remove_spare(&mut self) {
        if let Some(spare) = self.spare.take() {
            self.volume.wal.remove_spare(spare);
        }
    }
}

const SHORT_WRITE_BYTES: u64 = 6 << 20;
