//! The methods of a data directory that the repair task uses: damage marks, the scrubber's position, rewriting the directory's own
//! small files, and dropping set-aside logs that are redundant.
//!
//! A *damage mark* records that a range of offsets cannot be read and needs a repair. The *scrubber* slowly reads all files to find
//! damage. A *set-aside* log is kept in a `-stray` folder and not served.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;
use ottla_repair::manifest::ScrubProgress;

use super::DataDir;
use crate::error::DiskError;
use crate::partition::PartitionLog;
use crate::repair::aside::{AsideLog, last_batch};
use crate::repair::damage::{Damage, RepairCounts};
use crate::repair::removal_log::RemovalReason;
use crate::upkeep::removal::remove_aside;
use crate::write::wal::repair_epoch;

impl<E: Env> DataDir<E> {
    /// The logs with damaged records, except copies for moves. Also removes the damage marks of records that were deleted.
    pub fn damaged_logs(&self) -> Vec<Arc<PartitionLog<E>>> {
        let marks = &self.inner.volume.damage;
        let find = |number| {
            let log = self.by_number(number).filter(|log| log.is_damaged());
            if log.is_none() {
                let local_log_start = self
                    .by_number(number)
                    .map_or(i64::MAX, |log| log.offsets().local_log_start_offset.get());
                marks.update(number, |mark| mark.offsets.end > local_log_start);
            }
            log.filter(|log| !log.is_copy())
        };
        marks.logs().into_iter().filter_map(find).collect()
    }

    /// The offset ranges that are marked as damaged. Reads no file.
    pub fn damage(&self) -> Vec<Damage> {
        self.damaged_logs().iter().flat_map(|log| log.damage()).collect()
    }

    /// Completes when damage was marked, or its loss accepted, since the last call. Only one task may wait.
    pub async fn damage_noted(&self) {
        self.inner.volume.damage.noted.notified().await;
    }

    /// Writes the damage marks and the scrubber's position to the manifest, if they have changed. Blocks.
    ///
    /// # Errors
    /// If the write fails. The next call retries.
    pub fn save_marks(&self) -> Result<(), DiskError> {
        self.while_open(|| {
            self.inner.volume.damage.save(self.env().disk(), &self.inner.volume.manifest)
        })
    }

    pub fn repair_counts(&self) -> &RepairCounts {
        &self.inner.volume.damage.counts
    }

    pub fn scrub_place(&self) -> ScrubProgress {
        self.inner.volume.damage.place()
    }

    /// Sets the scrubber's position in memory. [`DataDir::save_marks`] makes it durable.
    pub fn set_scrub_place(&self, place: ScrubProgress) {
        self.inner.volume.damage.set_place(place);
    }

    /// Rewrites or repairs the files that the directory needs to open: the checkpoint, `wal/epoch` and the manifest. Blocks.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn scrub_own_files(&self) -> Result<(), DiskError> {
        let volume = &self.inner.volume;
        let disk = self.env().disk();
        self.while_open(|| {
            // A new checkpoint replaces both copies of the old one, and makes the older part of the write-ahead log unnecessary.
            volume.request_checkpoint();
            repair_epoch(disk, self.path())?;
            volume.manifest.renew(disk)
        })
    }

    /// The header of the last intact batch of a set-aside log. Blocks.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub fn last_aside_batch(&self, log: &AsideLog) -> Result<Option<BatchHeader>, DiskError> {
        last_batch(self.env().disk(), log)
    }

    /// Deletes a set-aside log. The caller must have verified that the partition still has all its records. Blocks.
    pub fn drop_redundant(&self, log: &AsideLog) {
        let volume = &self.inner.volume;
        let _open = self.while_open(|| {
            if volume.aside_logs.may_remove(&log.path, volume.wal.stable()) {
                remove_aside(volume, log, RemovalReason::AsideRedundant);
            }
            Ok(())
        });
    }

    /// Runs `work` unless the directory is closed or offline. Another process may already have locked a closed directory.
    pub(super) fn while_open(
        &self,
        work: impl FnOnce() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let is_closed = self.inner.volume.cleaner.is_closed.read();
        if *is_closed || self.failed().is_some() { Ok(()) } else { work() }
    }
}
