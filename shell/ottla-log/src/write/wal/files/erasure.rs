//! Rids the files of the write-ahead log of the bytes of old entries, after records have been removed from the segments.
//!
//! A busy log does that by itself, because it overwrites each file within seconds. Only the end of a file, where the next WAL group
//! did not fit, may keep bytes of an earlier use for good, so it gets zeroes. The files of a quiet log are replaced instead.

use ottla_env::buffer::AlignedBuffer;
use ottla_env::{Disk, File};

use super::{CurrentFile, WalFiles};
use crate::error::{DiskError, if_there};

/// What an erasure waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErasureStep {
    /// A file that can take the place of the current one.
    Spare,
    /// A checkpoint that covers the entries of the old files.
    Checkpoint,
    Done,
}

impl<D: Disk> WalFiles<D> {
    /// From now on, a file that is full keeps no bytes of an earlier use that are below `lsn`.
    pub(crate) fn begin_erasure(&mut self, lsn: u64) {
        self.erased_lsn = lsn;
    }

    /// Removes the files that may still have bytes below that position, as far as recovery does not need them. All entries below
    /// `written_lsn` have been written, and a checkpoint covers those below `checkpointed_lsn`.
    ///
    /// With `waits_for_spare`, the current file stays until another is ready, so that no write has to make one.
    pub(crate) fn erase(
        &mut self,
        written_lsn: u64,
        checkpointed_lsn: u64,
        waits_for_spare: bool,
    ) -> Result<ErasureStep, DiskError> {
        let erased_lsn = self.erased_lsn;
        while let Some(at) = self.free.iter().position(|free| free.oldest_lsn < erased_lsn) {
            let path = &self.free[at].path;
            if_there(self.disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
            self.free.remove(at);
        }
        for full in &mut self.full {
            full.is_replaced |= full.oldest_lsn < erased_lsn;
        }
        if self.current.as_ref().is_some_and(|current| current.oldest_lsn < erased_lsn) {
            // A failed write may have reached the disk, so it must be repeated in the same place.
            if self.has_failed_write || waits_for_spare && self.free.is_empty() {
                self.awaits_spare = true;
                return Ok(ErasureStep::Spare);
            }
            self.leave_current(written_lsn, true);
        }
        self.recycle(checkpointed_lsn)?;
        let is_done = self.full.iter().all(|full| full.oldest_lsn >= erased_lsn);
        Ok(if is_done { ErasureStep::Done } else { ErasureStep::Checkpoint })
    }
}

impl<F: File> CurrentFile<F> {
    /// Writes zeroes after the last WAL group, if bytes below `erased_lsn` may be there.
    pub(super) fn erase_rest(&mut self, erased_lsn: u64) -> Result<(), DiskError> {
        if self.oldest_lsn >= erased_lsn || self.start_lsn < erased_lsn {
            return Ok(());
        }
        let rest = (self.bytes - self.position) as usize;
        if rest > 0 {
            let written =
                self.file.write_all_at(&AlignedBuffer::zeroed(rest)[..rest], self.position);
            written.map_err(DiskError::at("write", &self.path))?;
        }
        self.oldest_lsn = self.start_lsn;
        Ok(())
    }
}
