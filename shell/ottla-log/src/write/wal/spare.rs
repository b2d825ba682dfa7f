//! Prepares the next file of the write-ahead log in the background.
//!
//! A synced write to space that is only reserved must wait for the file system's journal, which doubles its latency. So a new file
//! is filled with zeroes first. But those are a third write of each byte, and a load that a cloud volume bears twice would queue
//! up behind them. So once the disk has shown its limit, the zeroes get only the bandwidth that the log leaves unused. A heavy load
//! leaves none, and fills reserved files with its entries instead. It pays with the journal's latency, once for each file.
//!
//! Until the disk has been full, its rate is unknown, and the zeroes also keep ahead of the log. Otherwise a quick volume would be
//! taken for the cheapest one, and its load would pay that price for nothing.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use ottla_env::buffer::AlignedBuffer;
use ottla_env::{Disk, Env, File, MonoTime};

use super::Wal;
use super::files::{allocate, create};
use crate::error::DiskError;
use crate::options::FlushMode;

/// A spare file that still lacks some of its zeroes.
pub(crate) struct UnfinishedSpare<E: Env> {
    file: <E::Disk as Disk>::File,
    path: PathBuf,
    bytes: u64,
    zeroed_bytes: u64,
    /// The bytes that the log had written when this file was begun.
    log_bytes: u64,
}

/// A token bucket for zeroes. It fills at a share of the disk's rate, and both writes of the log's entries draw on it too.
#[derive(Debug, Default)]
pub(crate) struct ZeroingBudget {
    bytes: f64,
    updated_at: MonoTime,
    log_bytes: u64,
}

impl ZeroingBudget {
    /// Returns how many zeroes may be written `now`. The log has written `log_bytes` since its start.
    fn update(&mut self, now: MonoTime, log_bytes: u64, disk_rate: u64) -> u64 {
        let seconds = now.since(std::mem::replace(&mut self.updated_at, now)).as_secs_f64();
        let logged = log_bytes.saturating_sub(std::mem::replace(&mut self.log_bytes, log_bytes));
        let rate = DISK_SHARE * disk_rate as f64;
        self.bytes += rate * seconds - 2.0 * logged as f64;
        self.bytes = self.bytes.clamp(-rate * DEBT_SECONDS_MAX, rate * SAVED_SECONDS_MAX);
        self.bytes as u64
    }

    fn spend(&mut self, bytes: u64) {
        self.bytes -= bytes as f64;
    }
}

impl<E: Env> Wal<E> {
    /// Whether [`Wal::begin_spare`] has work.
    pub(crate) fn wants_spare(&self) -> bool {
        self.file_facts.wants_spare.load(Ordering::Acquire)
    }

    /// The number of zeroes that `spare` should get now.
    pub(crate) fn due_zeroes(&self, spare: &UnfinishedSpare<E>, budget: &mut ZeroingBudget) -> u64 {
        let log_bytes = self.file_facts.written_bytes.load(Ordering::Relaxed);
        let (disk_rate, has_been_scarce) = {
            let bandwidth = &self.large_steps.lock().bandwidth;
            (bandwidth.assumed_rate(), bandwidth.has_been_scarce())
        };
        let mut bytes = budget.update(self.env.now(), log_bytes, disk_rate);
        if !has_been_scarce {
            let ahead = LEAD_FACTOR * log_bytes.saturating_sub(spare.log_bytes);
            bytes = bytes.max(ahead.saturating_sub(spare.zeroed_bytes));
        }
        let bytes = whole_pieces(bytes).min(spare.bytes - spare.zeroed_bytes);
        budget.spend(bytes);
        bytes
    }

    /// Makes the next file ahead of time. Returns the file if the caller must still fill it. Ignores a full disk: the write that
    /// needs the file will report it.
    pub(crate) fn begin_spare(&self) -> Option<UnfinishedSpare<E>> {
        let (path, bytes) = self.with_files(|files| files.wants_spare().then(|| files.spare()))?;
        let disk = self.env.disk();
        let made = match self.flush {
            FlushMode::None => allocate(disk, &path, bytes, false),
            FlushMode::Wal => match create(disk, &path, true, |file| file.reserve(bytes)) {
                Ok(file) => {
                    self.file_facts.unfinished_spare_bytes.store(bytes, Ordering::Relaxed);
                    let log_bytes = self.file_facts.written_bytes.load(Ordering::Relaxed);
                    return Some(UnfinishedSpare { file, path, bytes, zeroed_bytes: 0, log_bytes });
                }
                Err(error) => Err(error),
            },
        };
        self.end_spare(path, bytes, made);
        None
    }

    /// Writes up to `bytes_max` more zeroes. Returns the file unless it is finished or has failed.
    pub(crate) fn fill_spare(
        &self,
        mut spare: UnfinishedSpare<E>,
        bytes_max: u64,
    ) -> Option<UnfinishedSpare<E>> {
        let end = spare.bytes.min(spare.zeroed_bytes.saturating_add(bytes_max));
        let mut written = self.write_zeroes(&mut spare, end);
        if written.is_ok() {
            if spare.zeroed_bytes < spare.bytes {
                return Some(spare);
            }
            written = spare.file.sync_all();
        }
        let UnfinishedSpare { file, path, bytes, .. } = spare;
        drop(file);
        let made = written.map_err(DiskError::at("allocate", &path));
        self.end_spare(path, bytes, made);
        None
    }

    /// Frees the space of a file that is no longer needed, or for which the disk has no room.
    pub(crate) fn remove_spare(&self, spare: UnfinishedSpare<E>) {
        drop(spare.file);
        let _gone = self.env.disk().remove_file(&spare.path);
        self.file_facts.unfinished_spare_bytes.store(0, Ordering::Relaxed);
    }

    fn end_spare(&self, path: PathBuf, bytes: u64, made: Result<(), DiskError>) {
        self.file_facts.unfinished_spare_bytes.store(0, Ordering::Relaxed);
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
        // Each piece costs a round trip, so zeroes that have fallen behind catch up with larger ones.
        let due_bytes = end - spare.zeroed_bytes;
        let piece_bytes =
            whole_pieces(due_bytes / PIECES_IN_A_TURN).clamp(PIECE_BYTES, PIECE_BYTES_MAX);
        let zeroes = AlignedBuffer::zeroed(piece_bytes.min(due_bytes) as usize);
        while spare.zeroed_bytes < end {
            let now = self.env.now();
            let is_shared = self.scheduler.is_limiting(now);
            let limit = if is_shared { self.scheduler.piece_bytes(now) } else { None };
            let len = limit.unwrap_or(u64::MAX).min(piece_bytes).min(end - spare.zeroed_bytes);
            let write = || spare.file.write_all_at(&zeroes[..len as usize], spare.zeroed_bytes);
            if is_shared { self.scheduler.run(now, len, write) } else { write() }?;
            spare.zeroed_bytes += len;
            self.large_steps.lock().bandwidth.note_zeroes(now, self.env.now(), len);
        }
        Ok(())
    }
}

fn whole_pieces(bytes: u64) -> u64 {
    bytes / PIECE_BYTES * PIECE_BYTES
}

const PIECE_BYTES: u64 = 1 << 20;
const PIECE_BYTES_MAX: u64 = 8 << 20;
const PIECES_IN_A_TURN: u64 = 3;
/// A spare is begun when half of a file is left, so zeroes at this multiple of the log's rate are ready in time.
const LEAD_FACTOR: u64 = 3;
/// The log and its zeroes together use at most this share of the disk's rate.
const DISK_SHARE: f64 = 0.75;
/// A larger burst would use up a cloud volume's allowance, on which the flusher's next pass depends.
const SAVED_SECONDS_MAX: f64 = 0.06;
/// A short pause of a heavy load lets no zeroes in.
const DEBT_SECONDS_MAX: f64 = 0.5;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_zeroes_get_what_two_writes_leave_of_the_disk() {
        // Each row: the MB/s of the log and of the disk, and the MB of zeroes in ten seconds.
        let table = [(0, 120, 900), (20, 120, 500), (45, 120, 0), (55, 120, 0), (55, 240, 700)];
        for (load, disk, expected) in table {
            let mut budget = ZeroingBudget::default();
            let mut zeroes = 0;
            for tick in 1..=200 {
                let now = MonoTime::default() + Duration::from_millis(50 * tick);
                let bytes = budget.update(now, tick * load * 50_000, disk * 1_000_000);
                budget.spend(bytes);
                zeroes += bytes;
            }
            assert_eq!(zeroes.div_ceil(1_000_000), expected, "{load} of {disk} MB/s");
        }
    }
}
