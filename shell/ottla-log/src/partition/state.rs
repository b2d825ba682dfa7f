//! State of one partition, guarded by its lock. Live appends and replay share these transitions, so replay
//! restores the state that the live log had.

mod append_pattern;
mod cleaning;
mod derived;
mod files;
mod offsets;
mod syncs;
mod tier;
mod wal_progress;

use std::sync::Arc;

use ottla_plant::{Plant, planted};
use ottla_protocol::records::BatchHeader;

use super::ProgressListener;
use super::readers::ReaderPositions;
use super::role::LogRole;
use crate::config::LogConfig;
use crate::lazy::{Empty, Lazy};
use crate::options::{Offsets, TopicIdPartition};
use crate::producers::{EndMarker, VerificationGuards};
use crate::write::checkpoint::{PartitionRecord, SegmentRecord};
use crate::write::tail::{BatchLocation, Tail};
pub(crate) use cleaning::{CleaningState, DroppedFiles, Replacement, ReplacementStage};
use derived::DerivedState;
use files::{FileWork, SegmentList};
use offsets::LogOffsets;
use syncs::PendingSyncs;
pub use tier::TieredPrefix;
pub(crate) use wal_progress::WalProgress;

/// The state of a partition.
pub(crate) struct LogState {
    pub(crate) config: Arc<LogConfig>,
    /// The broker has set the configuration. Retention deletes nothing before that.
    pub(crate) is_configured: bool,
    pub(crate) deleted: bool,
    pub(crate) offsets: LogOffsets,
    /// See [`PartitionRecord::tier_start`].
    pub(crate) tier_start: Option<i64>,
    /// At some time since startup, the topic's configuration had tiered storage turned off.
    pub(crate) was_untiered: bool,
    /// The newest batches, in memory.
    pub(crate) tail: Lazy<Tail>,
    pub(crate) readers: Lazy<ReaderPositions>,
    pub(crate) derived: DerivedState,
    pub(crate) guards: Lazy<VerificationGuards>,
    pub(crate) wal: WalProgress,
    pub(crate) syncs: Lazy<PendingSyncs>,
    pub(crate) segments: SegmentList,
    pub(crate) file_work: FileWork,
    pub(crate) cleaning: Lazy<CleaningState>,
    pub(crate) role: LogRole,
    pub(crate) listener: Option<Arc<dyn ProgressListener>>,
}

impl Empty for Tail {
    const EMPTY: &'static Tail = &Tail::new();
}

impl LogState {
    /// A new, empty log.
    pub(crate) fn new(config: Arc<LogConfig>) -> LogState {
        LogState {
            config,
            is_configured: false,
            deleted: false,
            offsets: LogOffsets::empty_at(0),
            tier_start: None,
            was_untiered: false,
            tail: Lazy::new(),
            readers: Lazy::new(),
            derived: DerivedState::new(),
            guards: Lazy::new(),
            wal: WalProgress::new(),
            syncs: Lazy::new(),
            segments: SegmentList::new(),
            file_work: FileWork::new(),
            cleaning: Lazy::new(),
            role: LogRole::default(),
            listener: None,
        }
    }

    /// Restores a log from a checkpoint. `None` if the leader epochs of the record are not in order.
    pub(crate) fn restore(record: PartitionRecord) -> Option<LogState> {
        let config = LogConfig { segment_bytes: record.segment_bytes, ..LogConfig::default() };
        let mut state = LogState {
            offsets: LogOffsets {
                local_log_start: record.local_log_start,
                high_watermark: record.high_watermark,
                ..LogOffsets::empty_at(record.log_end)
            },
            tier_start: record.tier_start,
            derived: DerivedState::restore(
                record.log_end,
                record.epochs,
                record.producers,
                &record.aborted,
            )?,
            ..LogState::new(Arc::new(config))
        };
        state.wal.applied_lsn = record.applied_lsn;
        state.segments.list = record.segments.into();
        state.segments.index_saved = record.index_saved;
        if record.cleaned_end > 0 {
            state.cleaning.cleaned_end = record.cleaned_end;
        }
        state.file_work.has_folder = record.has_folder;
        // A flush after the checkpoint may have made the last segment's file longer than the checkpoint says, so truncate it before
        // the next write.
        state.file_work.must_truncate = true;
        state.role.replicated = record.replicated;
        state.role.copying = record.copying;
        state.role.purged_end = record.log_end;
        // An imported folder may come without a high watermark, and its log has no WAL entry before it has met a leader. Any other
        // log knows its high watermark, even if none of its records is committed yet.
        if record.high_watermark == record.local_log_start && record.applied_lsn == 0 {
            state.role.presumed_commit = record.log_end;
        }
        // Without followers, all records on this disk are committed. This includes appends that were not yet
        // acknowledged at the checkpoint.
        if !state.role.replicated {
            state.raise_high_watermark(state.offsets.log_end);
        }
        if planted(Plant::AbortedForgotten) {
            state.derived.aborted.clear();
        }
        if planted(Plant::ProducersForgotten) {
            state.derived.producers.clear();
        }
        Some(state)
    }

    /// The record for a checkpoint, as of the last entry. It is valid once all batches are in segments.
    pub(crate) fn record(&mut self, number: u64, id: &TopicIdPartition) -> PartitionRecord {
        self.derived.note_checkpoint(self.offsets.log_end);
        PartitionRecord {
            number,
            id: id.clone(),
            applied_lsn: self.wal.applied_lsn,
            local_log_start: self.offsets.local_log_start,
            high_watermark: self.offsets.high_watermark,
            log_end: self.offsets.log_end,
            segment_bytes: self.config.segment_bytes,
            has_folder: self.file_work.has_folder,
            index_saved: self.segments.index_saved,
            replicated: self.role.replicated,
            copying: self.role.copying,
            segments: self.segments.list.to_vec(),
            epochs: self.derived.epochs.entries().to_vec(),
            producers: (*self.derived.producers).clone(),
            aborted: self.derived.aborted.entries().to_vec(),
            cleaned_end: self.cleaning.cleaned_end,
            tier_start: self.tier_start,
        }
    }

    /// The offsets that callers see. The log start offset and the last stable offset are derived here and stored nowhere, so this
    /// is where the order of all five is asserted.
    pub(crate) fn reported_offsets(&self) -> Offsets {
        let LogOffsets { local_log_start, high_watermark, log_end, .. } = self.offsets;
        let unstable = self.derived.producers.first_unstable_offset().unwrap_or(i64::MAX);
        let last_stable = unstable.max(local_log_start).min(high_watermark);
        let offsets = Offsets {
            log_start_offset: self.log_start_offset(),
            local_log_start_offset: crate::options::LocalLogStartOffset(local_log_start),
            last_stable,
            high_watermark,
            durable_end: self.committable_end(),
            log_end,
        };
        offsets.assert_ordered();
        offsets
    }

    /// The end of the durable records that wait for no sync of `flush.messages`. Replication and the high watermark go by it, so
    /// that neither a consumer nor a leader counts on a record before its sync.
    #[inline]
    pub(crate) fn committable_end(&self) -> i64 {
        self.offsets.durable_end.min(self.syncs.first_waiting_offset())
    }

    /// Adds a batch that is in the write-ahead log. Records enter the log through this function, and in a recovery also through
    /// [`LogState::load_from_segments`]. `marker` is
    /// the content of a transaction marker.
    pub(crate) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        location: BatchLocation,
    ) {
        assert!(
            header.base_offset >= self.offsets.log_end,
            "a batch begins at or after the log end"
        );
        if let Some(guards) = self.guards.existing() {
            guards.end(header.producer_id);
        }
        self.derived.apply(header, marker, self.offsets.log_end);
        if header.base_offset > self.offsets.log_end
            || header.records_count <= header.last_offset_delta
        {
            // Offsets or records are skipped, so the leader has compacted this range and may have dropped tombstones in it.
            self.role.purged_end = header.next_offset();
        }
        self.tail.push(header, location);
        self.offsets.log_end = header.next_offset();
    }

    /// Adds a batch that recovery has found in the last segment. `segment` describes that segment including the batch.
    pub(crate) fn load_from_segments(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        segment: SegmentRecord,
    ) {
        self.derived.apply(header, marker, self.offsets.log_end);
        let end = header.next_offset();
        (self.offsets.log_end, self.offsets.flushed_end, self.offsets.durable_end) =
            (end, end, end);
        if !self.role.replicated {
            self.raise_high_watermark(end);
        }
        if let Some(last) = self.segments.list.last_mut() {
            *last = segment;
        }
        (self.segments.active, self.segments.index_saved) = (None, false);
        self.file_work.must_truncate = true;
    }

    /// Moves the high watermark forward, at most to the log end offset. Returns whether it moved.
    pub(crate) fn raise_high_watermark(&mut self, offset: i64) -> bool {
        let moved = self.offsets.raise_high_watermark(offset);
        if moved && let Some(producers) = self.derived.producers.existing() {
            producers.on_high_watermark(self.offsets.high_watermark);
        }
        moved
    }

    /// Sets whether followers move the high watermark, and raises it to `offset`. Without followers, all durable
    /// records are committed. Returns whether the high watermark moved.
    pub(crate) fn note_commit(&mut self, offset: i64, replicated: bool) -> bool {
        self.role.replicated = replicated;
        let offset = if replicated { offset } else { self.committable_end().max(offset) };
        self.raise_high_watermark(offset)
    }

    /// Moves the local log start offset forward. To delete records, call [`LogState::raise_tier_start`] first. Returns the segments
    /// that are removed from the list, see [`LogState::remove_expired`].
    pub(crate) fn raise_local_log_start(&mut self, offset: i64) -> Vec<SegmentRecord> {
        assert!(offset <= self.offsets.log_end, "the log start is at most the log end");
        if offset > self.offsets.local_log_start {
            self.offsets.raise_local_log_start(offset);
            self.derived.truncate_from_start(offset, self.tier_start.unwrap_or(offset));
        }
        self.remove_expired()
    }

    /// Whether segments lie wholly below the local log start offset.
    pub(crate) fn has_expired(&self) -> bool {
        self.segments
            .list
            .get(1)
            .is_some_and(|next| next.base_offset <= self.offsets.local_log_start)
    }

    /// Removes the segments that lie wholly below the local log start offset from the list, and returns them. They stay while the
    /// cleaner works on the log.
    pub(crate) fn remove_expired(&mut self) -> Vec<SegmentRecord> {
        if self.cleaning.is_busy() {
            return Vec::new();
        }
        self.segments.remove_below(self.offsets.local_log_start)
    }

    /// Drops batches that reach `offset` or begin after it. Returns the segments removed from the list.
    ///
    /// The caller restores the producers and the size of the last segment, because that takes a read of the log.
    pub(crate) fn truncate(&mut self, offset: i64) -> Vec<SegmentRecord> {
        if let Some(tail) = self.tail.existing() {
            tail.truncate(offset);
        }
        self.segments.rewrites += 1;
        self.derived.truncate(offset);
        self.wal.truncate(offset);
        if let Some(syncs) = self.syncs.existing() {
            syncs.rounds.retain(|(_, first)| *first < offset);
        }
        self.role.presumed_commit = self.role.presumed_commit.min(offset);
        let cuts_segments = self.offsets.flushed_end > offset;
        self.offsets.truncate(offset);
        if !cuts_segments {
            return Vec::new();
        }
        self.file_work.must_truncate = true;
        self.cancel_cleaning();
        if let Some(cleaning) = self.cleaning.existing() {
            cleaning.cleaned_end = cleaning.cleaned_end.min(offset);
        }
        self.segments.truncate(offset)
    }

    /// Drops all records. The next one gets `offset`. Returns all segments, which are removed from the list.
    pub(crate) fn restart(&mut self, offset: i64) -> Vec<SegmentRecord> {
        self.segments.rewrites += 1;
        self.tail.clear();
        self.derived.clear();
        self.wal.clear();
        if let Some(syncs) = self.syncs.existing() {
            syncs.rounds.clear();
        }
        (self.role.presumed_commit, self.role.doubt) = (0, None);
        self.role.is_start_guessed = false;
        (self.offsets, self.tier_start) = (LogOffsets::empty_at(offset), None);
        self.cancel_cleaning();
        if let Some(cleaning) = self.cleaning.existing() {
            cleaning.cleaned_end = 0;
            cleaning.restarts += 1;
        }
        self.file_work.must_truncate = true;
        // Remove expired segments without waiting for a checkpoint. Recovery no longer needs any record of this log, and a new
        // segment may get the name of an expired one.
        let expired = self.file_work.expired.take();
        self.file_work.removed.extend(expired);
        self.segments.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state_with(local_log_start: i64, high_watermark: i64, log_end: i64) -> LogState {
        let mut state = LogState::new(Arc::default());
        state.offsets =
            LogOffsets { local_log_start, high_watermark, ..LogOffsets::empty_at(log_end) };
        state
    }

    #[test]
    #[should_panic(expected = "local log start <= last stable offset")]
    fn a_start_above_the_high_watermark_is_never_reported() {
        state_with(5, 4, 9).reported_offsets();
    }

    #[test]
    #[should_panic(expected = "high watermark <= log end")]
    fn a_high_watermark_above_the_end_is_never_reported() {
        state_with(0, 10, 9).reported_offsets();
    }

    #[test]
    fn a_stored_start_in_the_tier_cannot_break_the_order() {
        let mut state = state_with(5, 7, 9);
        state.tier_start = Some(i64::MAX);
        assert_eq!(state.reported_offsets().log_start_offset, 5);
        let mut state = state_with(-1, -1, -1);
        Arc::make_mut(&mut state.config).tier.is_on = true;
        assert_eq!(state.reported_offsets().log_start_offset, -1);
    }
}
