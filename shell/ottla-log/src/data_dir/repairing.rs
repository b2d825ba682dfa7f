//! The directory's side of repairs: its marks, the scrubber's place, its own files, and set-aside logs that are not needed.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::records::BatchHeader;
use ottla_repair::manifest::ScrubPlace;

use super::DataDir;
use crate::aside::{AsideLog, last_batch};
use crate::damage::{Damage, RepairCounts};
use crate::error::DiskError;
use crate::ledger::RemovalReason;
use crate::partition::PartitionLog;
use crate::removal::remove_aside;
use crate::wal::mend_epoch;

impl<E: Env> DataDir<E> {
    /// The logs with marks, without copies. Forgets the marks of records that are deleted.
    pub fn damaged_logs(&self) -> Vec<Arc<PartitionLog<E>>> {
        let marks = &self.inner.volume.damage;
        let find = |number| {
            let log = self.by_number(number).filter(|log| log.is_damaged());
            if log.is_none() {
                let log_start =
                    self.by_number(number).map_or(i64::MAX, |log| log.offsets().log_start);
                marks.update(number, |mark| mark.offsets.end > log_start);
            }
            log.filter(|log| !log.is_copy())
        };
        marks.logs().into_iter().filter_map(find).collect()
    }

    /// The marked records. Reads no file.
    pub fn damage(&self) -> Vec<Damage> {
        self.damaged_logs().iter().flat_map(|log| log.damage()).collect()
    }

    /// Completes when a mark was added or accepted since the last call. Only one task may wait.
    pub async fn damage_noted(&self) {
        self.inner.volume.damage.noted.notified().await;
    }

    /// Makes the marks and the scrubber's place durable, if they have changed. Blocks.
    ///
    /// # Errors
    /// Those of the disk. The next call retries.
    pub fn save_marks(&self) -> Result<(), DiskError> {
        self.while_open(|| {
            self.inner.volume.damage.save(self.env().disk(), &self.inner.volume.manifest)
        })
    }

    pub fn repair_counts(&self) -> &RepairCounts {
        &self.inner.volume.damage.counts
    }

    pub fn scrub_place(&self) -> ScrubPlace {
        self.inner.volume.damage.place()
    }

    /// [`DataDir::save_marks`] stores it.
    pub fn set_scrub_place(&self, place: ScrubPlace) {
        self.inner.volume.damage.set_place(place);
    }

    /// Renews the files without which the directory cannot open. Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn scrub_own_files(&self) -> Result<(), DiskError> {
        let volume = &self.inner.volume;
        let disk = self.env().disk();
        self.while_open(|| {
            // A new checkpoint replaces both copies of the old one, and no start needs the write-ahead log before it.
            volume.request_checkpoint();
            mend_epoch(disk, self.path())?;
            volume.manifest.renew(disk)
        })
    }

    /// The header of the last whole batch of a set-aside log. Blocks.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn last_aside_batch(&self, log: &AsideLog) -> Result<Option<BatchHeader>, DiskError> {
        last_batch(self.env().disk(), log)
    }

    /// Removes a set-aside log. The caller has the proof that the partition has its records. Blocks.
    pub fn drop_redundant(&self, log: &AsideLog) {
        let volume = &self.inner.volume;
        let _open = self.while_open(|| {
            if volume.shelf.may_remove(&log.path, volume.wal.stable()) {
                remove_aside(volume, log, RemovalReason::AsideRedundant);
            }
            Ok(())
        });
    }

    /// A closed directory may belong to the next process already.
    pub(super) fn while_open(
        &self,
        work: impl FnOnce() -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let is_closed = self.inner.volume.cleaner.is_closed.read();
        if *is_closed || self.failed().is_some() { Ok(()) } else { work() }
    }
}
