//! Prepares the next file of the write-ahead log in the background.
//!
//! The zeroes of a file use up a cloud volume's allowance for bursts if they are written at once. Appends then wait behind the whole
//! of the flusher's next pass. So beside small appends on a slow disk, the flusher writes the zeroes piece by piece between its
//! passes, and only as fast as the log uses up its current file.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::buffer::AlignedBuffer;
use ottla_env::{Disk, Env, File, MonoTime};

use super::Wal;
use super::files::{ALIGNMENT, allocate, create};
use crate::error::DiskError;
use crate::options::FlushMode;

/// A spare file that still lacks some of its zeroes.
pub(crate) struct UnfinishedSpare<E: Env> {
    file: <E::Disk as Disk>::File,
    path: PathBuf,
    bytes: u64,
    zeroed_bytes: u64,
    began: MonoTime,
    /// The room in the current file at the beginning, and the bytes that the log had written by then.
    room_bytes: u64,
    log_bytes: u64,
    /// The time in which the zeroes have waited for the disk.
    disk_time: Duration,
}

impl<E: Env> Wal<E> {
    /// Whether [`Wal::begin_spare`] has work.
    pub(crate) fn wants_spare(&self) -> bool {
        self.file_facts.wants_spare.load(Ordering::Acquire)
    }

    /// Whether a checkpoint, which takes `checkpoint_time`, should free a file before the log needs a new one.
    ///
    /// The zeroes of a new file take a cloud volume half a second. A load that the volume just bears would need many seconds to
    /// make up for that. A quicker volume gets all its files at once. Its higher loads outrun the checkpoints sooner or later, and
    /// the zeroes would then delay a node that has long been at rest.
    pub(crate) fn prefers_checkpoint(&self, checkpoint_time: Duration) -> bool {
        let zeroing = Duration::from_millis(self.file_facts.zeroing_ms.load(Ordering::Relaxed));
        self.file_facts.wants_recycling.load(Ordering::Acquire)
            && zeroing >= SLOW_ZEROING.max(checkpoint_time)
            && !self.large_steps.lock().bandwidth.exceeds_cheap_volume()
    }

    /// Makes the next file ahead of time, so that no append waits while its zeroes are written. Returns the file if the caller
    /// must still fill it. Ignores a full disk: the write that needs the file will report it.
    pub(crate) fn begin_spare(&self) -> Option<UnfinishedSpare<E>> {
        let ((path, bytes), room_bytes, log_bytes) = self.with_files(|files| {
            files.wants_spare().then(|| {
                files.prefers_short = true;
                (files.spare(), files.room_bytes(), files.written_bytes())
            })
        })?;
        let disk = self.env.disk();
        let began = self.env.now();
        self.note_zeroes(began, 0);
        if self.flush == FlushMode::None || self.scheduler.piece_bytes(began).is_none() {
            let made = allocate(disk, &path, bytes, self.flush);
            self.note_zeroes(began, if made.is_ok() { bytes } else { 0 });
            self.end_spare(path, bytes, self.env.now().since(began), made);
            return None;
        }
        match create(disk, &path, self.flush, |file| file.reserve(bytes)) {
            Ok(file) => Some(UnfinishedSpare {
                file,
                path,
                bytes,
                zeroed_bytes: 0,
                began,
                room_bytes,
                log_bytes,
                disk_time: Duration::ZERO,
            }),
            Err(error) => {
                self.end_spare(path, bytes, Duration::ZERO, Err(error));
                None
            }
        }
    }

    /// The number of zeroes that should be written now.
    pub(crate) fn due_zeroes(&self, spare: &UnfinishedSpare<E>) -> u64 {
        let log_bytes = self.file_facts.written_bytes.load(Ordering::Relaxed);
        let used_bytes = log_bytes.saturating_sub(spare.log_bytes);
        let elapsed = self.env.now().since(spare.began);
        due_bytes(spare.bytes, elapsed, used_bytes, spare.room_bytes)
            .saturating_sub(spare.zeroed_bytes)
    }

    /// Writes up to `bytes_max` more zeroes. Returns the file unless it is finished or has failed.
    pub(crate) fn fill_spare(
        &self,
        mut spare: UnfinishedSpare<E>,
        bytes_max: u64,
    ) -> Option<UnfinishedSpare<E>> {
        let end = spare.bytes.min(spare.zeroed_bytes.saturating_add(bytes_max));
        let began = self.env.now();
        let mut written = self.write_zeroes(&mut spare, end);
        spare.disk_time += self.env.now().since(began);
        if written.is_ok() {
            if spare.zeroed_bytes < spare.bytes {
                return Some(spare);
            }
            written = spare.file.sync_all();
        }
        let UnfinishedSpare { file, path, bytes, disk_time, .. } = spare;
        drop(file);
        let made = written.map_err(DiskError::at("allocate", &path));
        self.end_spare(path, bytes, disk_time, made);
        None
    }

    /// Frees the space of a file that is no longer needed, or for which the disk has no room.
    pub(crate) fn remove_spare(&self, spare: UnfinishedSpare<E>) {
        drop(spare.file);
        let _gone = self.env.disk().remove_file(&spare.path);
    }

    fn end_spare(&self, path: PathBuf, bytes: u64, time: Duration, made: Result<(), DiskError>) {
        self.file_facts.zeroing_ms.store(time.as_millis() as u64, Ordering::Relaxed);
        self.with_files(|files| files.prefers_short = time >= SLOW_ZEROING);
        match made {
            Ok(()) => self.with_files(|files| files.add_spare(path, bytes)),
            Err(error) => {
                tracing::debug!(%error, "cannot prepare the next write-ahead file; the write that needs it retries");
                let _gone = self.env.disk().remove_file(&path);
            }
        }
    }

    /// Fills the file up to `end`. On a disk that other work fills, the zeroes take turns with that work.
    fn write_zeroes(&self, spare: &mut UnfinishedSpare<E>, end: u64) -> std::io::Result<()> {
        let zeroes = AlignedBuffer::zeroed(PIECE_BYTES_MAX.min(spare.bytes) as usize);
        while spare.zeroed_bytes < end {
            let now = self.env.now();
            let is_shared = self.scheduler.is_limiting(now);
            let limit = if is_shared { self.scheduler.piece_bytes(now) } else { None };
            let len = limit.unwrap_or(u64::MAX).min(PIECE_BYTES_MAX).min(end - spare.zeroed_bytes);
            let write = || spare.file.write_all_at(&zeroes[..len as usize], spare.zeroed_bytes);
            if is_shared { self.scheduler.run(now, len, write) } else { write() }?;
            spare.zeroed_bytes += len;
            self.note_zeroes(now, len);
        }
        Ok(())
    }

    fn note_zeroes(&self, began: MonoTime, bytes: u64) {
        if self.flush == FlushMode::Wal {
            self.large_steps.lock().bandwidth.note_zeroes(began, self.env.now(), bytes);
        }
    }
}

/// How many zeroes a file of `bytes` should have, in whole pieces. It is complete after [`ZEROING_TIME_MAX`], or when the log has
/// used three quarters of its `room_bytes`.
fn due_bytes(bytes: u64, elapsed: Duration, used_bytes: u64, room_bytes: u64) -> u64 {
    let by_room = used_bytes as f64 / (0.75 * room_bytes.max(1) as f64);
    let share = by_room.max(elapsed.div_duration_f64(ZEROING_TIME_MAX));
    if share >= 1.0 {
        return bytes;
    }
    let piece = (bytes / PIECES_MIN).next_multiple_of(ALIGNMENT).clamp(ALIGNMENT, PIECE_BYTES_MAX);
    (bytes as f64 * share) as u64 / piece * piece
}

const PIECE_BYTES_MAX: u64 = 1 << 20;
const PIECES_MIN: u64 = 4;
const SLOW_ZEROING: Duration = Duration::from_millis(250);
const ZEROING_TIME_MAX: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zeroes_stay_ahead_of_the_log_and_end_without_it() {
        // Each row: milliseconds, the used MiB of 32, and the expected MiB of 64.
        let table = [(0, 0, 0), (10, 6, 16), (10, 24, 64), (1_500, 6, 32), (3_000, 0, 64)];
        for (ms, used, expected) in table {
            let due = due_bytes(64 << 20, Duration::from_millis(ms), used << 20, 32 << 20);
            assert_eq!(due, expected << 20, "after {ms} ms and {used} MiB");
        }
    }
}
