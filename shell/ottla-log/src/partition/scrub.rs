//! The scrubber's check of one segment. It reads the whole file with direct I/O, marks damaged records for repair, and rewrites the
//! indexes if they do not match the batches.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_env::{Disk, Env};

use super::PartitionLog;
use super::cold::{INDEX_BYTES_MAX, SegmentView, view_in};
use super::damaged::SalvagedOf;
use crate::config::LogConfig;
use crate::error::DiskError;
use crate::fault::RepairError;
use crate::segment::{CheckedWalk, Segment, SegmentPart};

/// The check of one segment, which runs in steps. It only needs memory for one read buffer and the segment's indexes.
pub struct SegmentScrub<E: Env> {
    log: Arc<PartitionLog<E>>,
    view: SegmentView,
    config: Arc<LogConfig>,
    source: SalvagedOf<E>,
    walk: CheckedWalk,
    segment: Segment,
}

/// Size of one read, and of one step. Direct I/O has no read-ahead, so smaller reads would leave the disk idle.
const STEP_BYTES: usize = 2 << 20;

impl<E: Env> PartitionLog<E> {
    /// Begins to check the segment with `offset`, or the first segment if that offset is deleted. `None` if there is no such
    /// segment. Blocks.
    ///
    /// # Errors
    /// Transient disk errors, and [`RepairError::Outdated`] while the segment is a `.swap` file.
    pub fn begin_scrub(
        self: &Arc<Self>,
        offset: i64,
    ) -> Result<Option<SegmentScrub<E>>, RepairError> {
        let view = {
            let state = self.state.lock();
            if state.deleted {
                return Ok(None);
            }
            view_in(&state, offset.max(state.offsets.local_log_start))
        };
        let Some(view) = view else { return Ok(None) };
        if view.record.is_swap {
            return Err(RepairError::Outdated);
        }
        let source = self.salvage(&view.record, true)?;
        let walk = self.walk_whole(&view).reading(STEP_BYTES);
        let segment = Segment::new(view.record.base_offset, view.record.created_ms, 0);
        Ok(Some(SegmentScrub {
            log: Arc::clone(self),
            view,
            config: self.config(),
            source,
            walk,
            segment,
        }))
    }
}

impl<E: Env> SegmentScrub<E> {
    /// The offset after the segment.
    pub fn end(&self) -> i64 {
        self.view.end
    }

    /// Checks some batches. Returns their size, or `None` once the segment is done. Blocks.
    ///
    /// # Errors
    /// Transient disk errors, and [`RepairError::Outdated`] if the segment has changed.
    pub fn step(&mut self) -> Result<Option<u64>, RepairError> {
        let log = Arc::clone(&self.log);
        let from = self.walk.position();
        let (Some(_open), true) = (log.keep_open(), log.is_listed(&self.view)) else {
            return Err(RepairError::Outdated);
        };
        let path = log.log_path(self.view.record.base_offset);
        while self.walk.position() - from < STEP_BYTES as u64 {
            let Some(part) =
                self.walk.next_part(&self.source).map_err(DiskError::at("read", &path))?
            else {
                break;
            };
            if let SegmentPart::Damaged(part) = &part {
                log.distrust_cache(self.view.record.base_offset, &part.bytes);
                log.mark(&self.view, part, self.source.failure());
            }
            self.segment.pass(&part, &self.config);
        }
        let bytes = self.walk.position() - from;
        log.volume.damage.counts.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
        if bytes == 0 && !self.view.is_last && self.view.record.size > 0 {
            self.check_indexes()?;
        }
        Ok((bytes > 0).then_some(bytes))
    }

    /// Rewrites the index files of a sealed segment if they differ from the batches. The active segment needs no such check: its
    /// indexes are in memory, and their files are checked when they are loaded.
    fn check_indexes(&self) -> Result<(), RepairError> {
        let log = &self.log;
        let base_offset = self.view.record.base_offset;
        let is_own = |damage: &crate::repair::damage::Damage| {
            (base_offset..self.view.end).contains(&damage.offsets.start)
        };
        if log.damage().iter().any(is_own) {
            return Ok(());
        }
        let (_, mut files) = self.segment.clone().seal(0);
        // Check the transaction index only if the whole segment is above the local log start offset. The log has forgotten the
        // aborted transactions below it.
        if base_offset >= log.offsets().local_log_start_offset.get() {
            files.txn = log.txn_index(base_offset, self.view.end);
        }
        let has = |suffix: &str, bytes: &[u8]| {
            let path = log.log_path(base_offset).with_extension(suffix);
            match log
                .volume
                .env
                .disk()
                .read_file(&path, INDEX_BYTES_MAX)
                .map_err(DiskError::at("read", &path))
            {
                Err(error) if error.passes() => Err(error),
                found => Ok(found.is_ok_and(|found| found == bytes)),
            }
        };
        if has("index", &files.offset)?
            && has("timeindex", &files.time)?
            && (files.txn.is_empty() || has("txnindex", &files.txn)?)
        {
            return Ok(());
        }
        let mut written = log.files.lock();
        if !log.is_listed(&self.view) {
            return Err(RepairError::Outdated);
        }
        log.write_indexes(base_offset, &files, &mut written)?;
        drop(written);
        tracing::info!(partition = %log.id, base_offset, "rebuilt the indexes of a segment from its batches");
        Ok(())
    }
}
