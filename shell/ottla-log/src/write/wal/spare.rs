//! Prepares the next file of the write-ahead log in the background.
//!
//! A synced write to space that is only reserved must wait for the file system's journal, which doubles its latency. So a new file
//! is filled with zeroes first, at the pace of `zeroing_pace.rs`. A load that outruns them fills reserved files with its entries
//! instead. It pays with the journal's latency, once for each file.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use ottla_env::buffer::AlignedBuffer;
use ottla_env::{Disk, Env, File};

use super::Wal;
use super::files::{allocate, create};
use super::zeroing_pace::{PIECE_BYTES, ZeroingFacts, ZeroingPace, whole_pieces};
use crate::error::DiskError;
use crate::options::FlushMode;

/// A spare file that still lacks some of its zeroes.
pub(crate) struct UnfinishedSpare<E: Env> {
    file: <E::Disk as Disk>::File,
    path: PathBuf,
    bytes: u64,
    zeroed_bytes: u64,
    pace: ZeroingPace,
    /// The source of each write. It takes no memory, but each of its pages costs a page fault when it is first read.
    zeroes: AlignedBuffer,
}

impl<E: Env> Wal<E> {
    /// Whether [`Wal::begin_spare`] has work.
    pub(crate) fn wants_spare(&self) -> bool {
        self.file_facts.wants_spare.load(Ordering::Acquire)
    }

    /// The number of zeroes that `spare` should get now. The caller must write them.
    pub(crate) fn due_zeroes(&self, spare: &mut UnfinishedSpare<E>) -> u64 {
        spare.pace.take(self.zeroing_facts()).min(spare.bytes - spare.zeroed_bytes)
    }

    fn zeroing_facts(&self) -> ZeroingFacts {
        let bandwidth = &self.large_steps.lock().bandwidth;
        ZeroingFacts {
            now: self.env.now(),
            log_bytes: self.file_facts.written_bytes.load(Ordering::Relaxed),
            disk_rate: bandwidth.assumed_rate(),
            has_been_full: bandwidth.has_been_scarce(),
        }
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
                    let pace = ZeroingPace::new(self.zeroing_facts());
                    let zeroes = AlignedBuffer::zeroed(bytes.min(PIECE_BYTES_MAX) as usize);
                    return Some(UnfinishedSpare {
                        file,
                        path,
                        bytes,
                        zeroed_bytes: 0,
                        pace,
                        zeroes,
                    });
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
        while spare.zeroed_bytes < end {
            let now = self.env.now();
            let is_shared = self.scheduler.is_limiting(now);
            let limit = if is_shared { self.scheduler.piece_bytes(now) } else { None };
            let len = limit.unwrap_or(u64::MAX).min(piece_bytes).min(end - spare.zeroed_bytes);
            let write =
                || spare.file.write_all_at(&spare.zeroes[..len as usize], spare.zeroed_bytes);
            if is_shared { self.scheduler.run(now, len, write) } else { write() }?;
            spare.zeroed_bytes += len;
            self.large_steps.lock().bandwidth.note_zeroes(now, self.env.now(), len);
        }
        Ok(())
    }
}

const PIECE_BYTES_MAX: u64 = 8 << 20;
const PIECES_IN_A_TURN: u64 = 3;
