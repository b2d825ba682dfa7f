//! Replaces damaged segments that cannot be patched in place. As with the cleaner, the old files are removed only once a checkpoint
//! lists the new ones. Everything here blocks.
//!
//! The new segments are fetched from another replica, or built from the log's own intact batches if the operator has accepted the
//! loss. A compacted log takes all its sealed segments from one replica. Taking only some could bring back a value whose tombstone
//! this log has already dropped.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::records::{BatchHeader, batches};

use crate::fault::RepairError;
use crate::partition::{PartitionLog, Replacement, RewriteStart};
use crate::producers::{Producers, end_marker};
use crate::read::index::AbortedTransaction;
use crate::upkeep::segment_writer::SegmentWriter;
use crate::write::checkpoint::SegmentRecord;

/// A replacement of segments that is being written. Dropping it cancels the rewrite and removes its files.
pub struct SegmentRewrite<E: Env> {
    log: Arc<PartitionLog<E>>,
    number: u64,
    is_compacted: bool,
    /// The segments that are still to be written, each with the offset after it.
    old: VecDeque<(SegmentRecord, i64)>,
    writer: Option<SegmentWriter<E>>,
    written: Vec<Replacement>,
    next_offset: i64,
    /// The log's own aborted transactions.
    aborted: Vec<AbortedTransaction>,
    /// Tracks the transactions in the batches that are fetched for a compacted log. The other replica was compacted independently,
    /// so it may have different aborted transactions left than this log.
    producers: Producers,
}

impl<E: Env> PartitionLog<E> {
    /// Begins to replace the segment with `offset`. If the log is compacted and the records are fetched from a replica
    /// (`is_fetched`), it replaces all sealed segments.
    ///
    /// # Errors
    /// [`RepairError::Outdated`] until the flusher has sealed the segment and finished earlier swaps.
    pub fn begin_rewrite(
        self: &Arc<Self>,
        offset: i64,
        is_fetched: bool,
    ) -> Result<SegmentRewrite<E>, RepairError> {
        let is_compacted = is_fetched && self.may_be_compacted();
        let RewriteStart { number, segments, aborted } =
            self.begin_rewrite_round(offset, is_compacted).ok_or(RepairError::Outdated)?;
        Ok(SegmentRewrite {
            log: Arc::clone(self),
            number,
            is_compacted,
            next_offset: segments[0].0.base_offset.max(self.offsets().local_log_start_offset.get()),
            old: segments.into(),
            writer: None,
            written: Vec::new(),
            aborted,
            producers: Producers::new(),
        })
    }
}

impl<E: Env> SegmentRewrite<E> {
    /// The offsets that are still needed.
    pub fn wanted(&self) -> std::ops::Range<i64> {
        self.next_offset..self.old.back().map_or(self.next_offset, |(_, end)| *end)
    }

    /// Accepts another replica's batches from the first wanted offset on. `high_watermark` is that replica's, and must cover all
    /// wanted offsets. Returns whether the segments are complete. The next checkpoint then puts them in use.
    ///
    /// # Errors
    /// If a disk operation fails, and [`RepairError::Unfit`] if the replica lacks records. The rewrite cannot continue after any
    /// error.
    pub fn take(&mut self, records: &Bytes, high_watermark: i64) -> Result<bool, RepairError> {
        let log = Arc::clone(&self.log);
        let Some(_open) = log.keep_open() else { return Err(RepairError::Outdated) };
        let end = self.wanted().end;
        let before = self.next_offset;
        if high_watermark < end {
            return Err(RepairError::Unfit("it has not committed these records"));
        }
        log.count_fetched(records.len());
        for (header, batch) in batches(records).map_while(Result::ok) {
            if self.next_offset == end || self.is_compacted && header.base_offset >= end {
                self.next_offset = end;
                break;
            }
            self.push_fetched(&header, &batch)?;
        }
        // An empty response may also come from a quota, so it does not prove that compaction removed the rest.
        if self.next_offset == before {
            return Err(RepairError::Unfit("it has no records there"));
        }
        if self.next_offset < end {
            return Ok(false);
        }
        self.finish().map(|()| true)
    }

    fn push_fetched(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<(), RepairError> {
        self.log.check_fetched(header, batch)?;
        while self.old.len() > 1 && header.base_offset >= self.old[0].1 {
            self.end_segment()?;
        }
        let (old, end) = self.old[0];
        // Only the first batch may begin below the wanted offset. That happens if the log start offset lies inside this batch.
        let least = if self.writer.is_none() && self.written.is_empty() {
            old.base_offset
        } else {
            self.next_offset
        };
        let is_dense = header.base_offset <= self.next_offset
            && header.records_count > header.last_offset_delta;
        let is_within =
            least <= header.base_offset && (self.next_offset..end).contains(&header.last_offset());
        if !is_within || !(is_dense || self.is_compacted) {
            return Err(RepairError::Unfit("it lacks some of these records"));
        }
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| writer.size() + batch.len() as u64 > i32::MAX as u64)
        {
            return Err(RepairError::Unfit("it has yet to compact these records"));
        }
        let mut ended = None;
        if self.is_compacted && header.is_transactional() {
            let marker = end_marker(header, batch)
                .map_err(|_| RepairError::Unfit("it has a malformed marker"))?;
            ended = self.producers.apply(header, marker).filter(|ended| ended.aborted);
            self.producers.on_high_watermark(i64::MAX);
        }
        self.next_offset = header.next_offset();
        let writer = self.writer()?;
        writer.aborted.extend(ended.map(AbortedTransaction::from));
        Ok(writer.push(batch)?)
    }

    /// Rebuilds the segment from its own intact batches, without the damaged ones. The next checkpoint puts it in use.
    ///
    /// # Errors
    /// If a disk operation fails, and [`RepairError::Unaccepted`] if the segment has damage whose loss the operator has not
    /// accepted.
    pub fn drop_damage(mut self) -> Result<(), RepairError> {
        let log = Arc::clone(&self.log);
        let base_offset = self.old[0].0.base_offset;
        let Some(_open) = log.keep_open() else { return Err(RepairError::Outdated) };
        let writer = self.writer()?;
        let mut markers = BTreeSet::new();
        let dropped = log.copy_without_damage(base_offset, |batch| {
            let header = BatchHeader::parse(batch).expect("the walk gives whole batches");
            let is_abort =
                end_marker(&header, batch).is_ok_and(|one| one.is_some_and(|one| !one.commit));
            markers.extend(is_abort.then_some((header.base_offset, header.producer_id)));
            writer.push(batch)
        })?;
        // Drop aborted transactions that were lost together with their marker. A consumer would wait for that marker for ever.
        self.aborted.retain(|one| markers.contains(&(one.last_offset, one.producer_id)));
        if let (Some(first), Some(last)) = (dropped.first(), dropped.last()) {
            log.keep_damaged(base_offset, first.start..last.end);
        }
        self.end_segment()?;
        // Record the loss first, before any checkpoint can list the segment without these records.
        dropped.into_iter().for_each(|offsets| log.note_accepted_loss(offsets));
        self.finish()
    }

    /// Replaces the segment by the batches that `fill` writes, unless it has changed since the caller has seen it as `old`.
    pub(crate) fn replace(
        mut self,
        old: &SegmentRecord,
        fill: impl FnOnce(&mut SegmentWriter<E>) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let log = Arc::clone(&self.log);
        let Some(_open) = log.keep_open() else { return Err(RepairError::Outdated) };
        if self.old[0].0 != *old {
            return Err(RepairError::Outdated);
        }
        fill(self.writer()?)?;
        self.finish()
    }

    fn writer(&mut self) -> Result<&mut SegmentWriter<E>, RepairError> {
        let old = self.old[0].0;
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None if !self.log.has_room_to_clean(old.size) => {
                return Err(RepairError::NoRoom(old.size));
            }
            None => SegmentWriter::create(&self.log, vec![old], self.log.config())?,
        };
        Ok(self.writer.insert(writer))
    }

    fn end_segment(&mut self) -> Result<(), RepairError> {
        let (old, end) = self.old[0];
        let is_own = |one: &&AbortedTransaction| {
            !self.is_compacted && (old.base_offset..end).contains(&one.last_offset)
        };
        let aborted: Vec<_> = self.aborted.iter().filter(is_own).copied().collect();
        let writer = self.writer()?;
        writer.aborted.extend(aborted);
        writer.complete()?;
        self.written.extend(self.writer.take().map(|writer| writer.into_replacement(end)));
        self.old.pop_front();
        Ok(())
    }

    fn finish(&mut self) -> Result<(), RepairError> {
        while !self.old.is_empty() {
            self.end_segment()?;
        }
        match self.log.take_rewritten(self.number, &mut self.written, self.is_compacted) {
            true => Ok(()),
            false => Err(RepairError::Outdated),
        }
    }
}

impl<E: Env> Drop for SegmentRewrite<E> {
    fn drop(&mut self) {
        if let Some(_open) = self.log.keep_open() {
            let begun = self
                .old
                .front()
                .map(|(old, _)| old)
                .into_iter()
                .chain(self.written.iter().map(|one| &one.new));
            begun.for_each(|one| self.log.remove_unfinished(one.base_offset));
        }
        self.log.end_round();
    }
}
