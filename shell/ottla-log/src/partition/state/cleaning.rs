//! Results of the log cleaner that are not in use yet.
//!
//! The checkpoint decides which segments a log has. So a cleaned segment replaces the old ones only once a durable checkpoint lists
//! it. Until then the log reads the old segments, and any change to them drops the results.
//!
//! A *round* is one pass of the log cleaner over a log. A *replacement* is one compacted segment that a round has written.

use ottla_env::MonoTime;

use super::LogState;
use crate::lazy::Empty;
use crate::livelock::LivelockDetector;
use crate::read::index::AbortedTransaction;
use crate::write::checkpoint::{PartitionRecord, SegmentRecord};

/// A cleaned segment and the ones that it replaces.
#[derive(Debug, Clone)]
pub(crate) struct Replacement {
    /// The replaced segments, which are adjacent in the log's list.
    pub(crate) old: Vec<SegmentRecord>,
    /// The cleaned segment. It has the base offset of the first old one.
    pub(crate) new: SegmentRecord,
    /// The base offset of the segment after the old ones.
    pub(crate) end: i64,
    /// The aborted transactions that readers of the new segment must know, if their marker is in it.
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The offset up to which the round has cleaned. Set only for the round's last segment.
    pub(crate) cleaned_end: Option<i64>,
    pub(crate) stage: ReplacementStage,
}

/// Progress of a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplacementStage {
    /// Its files are complete and synced. Their names end with `.cleaned`.
    Written,
    /// The names end with `.swap`.
    Named,
    /// The checkpoint with this number lists it.
    Listed(u64),
}

/// Files of a replacement that was dropped.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DroppedFiles {
    pub(crate) base_offset: i64,
    /// The number of the checkpoint that must be durable before the files are removed, because an earlier one may list them. `None`
    /// until a flush sets it.
    pub(crate) until: Option<u64>,
}

/// State of the cleaner's work on one log.
#[derive(Debug, Default)]
pub(crate) struct CleaningState {
    /// The offset at which the last round has ended.
    pub(crate) cleaned_end: i64,
    /// When the cleaner has last finished a segment. It is not stored.
    pub(crate) cleaned_at: Option<MonoTime>,
    /// Number of the newest round. A round with another number is over.
    pub(crate) round: u64,
    pub(crate) is_running: bool,
    /// In the order of their offsets.
    pub(crate) replacements: Vec<Replacement>,
    pub(crate) dropped: Vec<DroppedFiles>,
    /// The next round may begin once the checkpoint with this number is durable. An older one may list a `.swap` file whose name
    /// that round would reuse.
    pub(crate) free_after: u64,
    /// The number of running moves between directories that have paused the cleaner; see `CleaningHold`.
    pub(crate) holds: u32,
    /// Counts the restarts of the log at a new offset, the rewrites by a repair, and the truncations of a log with missing records.
    /// A future replica that began copying before one of these events may lack tombstones or markers.
    pub(crate) restarts: u64,
    /// Detects a cleaner whose rounds keep beginning at the same offset.
    pub(crate) livelock: LivelockDetector<i64>,
}

impl Empty for CleaningState {
    const EMPTY: &'static CleaningState = &CleaningState {
        cleaned_end: 0,
        cleaned_at: None,
        round: 0,
        is_running: false,
        replacements: Vec::new(),
        dropped: Vec::new(),
        free_after: 0,
        holds: 0,
        restarts: 0,
        livelock: LivelockDetector::new(),
    };
}

impl CleaningState {
    /// Whether a round is running, or its results are not in use yet. Expired segments are not deleted until then, as in Kafka. If
    /// each deletion cancelled the round, a large log would never be cleaned to its end.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_running || !self.replacements.is_empty()
    }

    /// Whether a cleaned segment has replaced older ones.
    pub(crate) fn has_cleaned(&self) -> bool {
        self.cleaned_end > 0 || self.free_after > 0
    }

    /// Cancels the running round and drops all its results. Dropping only some would be wrong: a later cleaned segment may lack a
    /// tombstone because an earlier one no longer has the record that it deleted.
    fn cancel(&mut self) {
        self.round += 1;
        self.livelock.reset();
        let dropped = self.replacements.drain(..);
        let files =
            dropped.map(|one| DroppedFiles { base_offset: one.new.base_offset, until: None });
        self.dropped.extend(files);
    }
}

impl LogState {
    /// Drops the cleaner's results. Call it before sealed segments change, because the results would no longer match them.
    pub(crate) fn cancel_cleaning(&mut self) {
        if let Some(cleaning) = self.cleaning.existing() {
            cleaning.cancel();
        }
    }

    /// Adds replacements to the record for checkpoint `number`.
    pub(crate) fn list_replacements(&mut self, record: &mut PartitionRecord, number: u64) {
        let Some(cleaning) = self.cleaning.existing() else { return };
        for one in &mut cleaning.replacements {
            if one.stage == ReplacementStage::Written {
                break;
            }
            one.stage = ReplacementStage::Listed(number);
            replace_segments(&mut record.segments, one);
            replace_aborted(&mut record.aborted, one, record.local_log_start);
            record.cleaned_end = one.cleaned_end.unwrap_or(record.cleaned_end);
        }
    }

    /// Switches to the replacements that a durable checkpoint lists. `begun` and `done` are the numbers of the newest begun and the
    /// newest durable checkpoint. The flusher then removes the old files and renames the new ones. Returns whether there were any.
    pub(crate) fn use_replacements(&mut self, begun: u64, done: u64) -> bool {
        let Some(cleaning) = self.cleaning.existing() else { return false };
        let is_ready = |one: &Replacement| matches!(one.stage, ReplacementStage::Listed(number) if number <= done);
        let count = cleaning.replacements.iter().take_while(|one| is_ready(one)).count();
        for one in cleaning.replacements.drain(..count) {
            let old = one.old.iter().map(|segment| segment.base_offset);
            self.file_work.removed.extend(old);
            replace_segments(&mut self.segments.list, &one);
            let mut aborted = self.derived.aborted.entries().to_vec();
            replace_aborted(&mut aborted, &one, self.offsets.local_log_start);
            self.derived.set_aborted(&aborted);
            cleaning.cleaned_end = one.cleaned_end.unwrap_or(cleaning.cleaned_end);
            cleaning.free_after = begun + 1;
            self.derived.forget_producers_below(one.end);
            self.segments.rewrites += 1;
            // Readers must not get the removed records from memory.
            if let Some(tail) = self.tail.existing() {
                tail.evict(u64::MAX, one.end);
            }
        }
        count > 0
    }
}

fn replace_segments(list: &mut Vec<SegmentRecord>, one: &Replacement) {
    let from = list.partition_point(|segment| segment.base_offset < one.new.base_offset);
    let to = from + one.old.len();
    assert!(list.get(from..to) == Some(&one.old[..]), "a change to old segments drops results");
    list.splice(from..to, [one.new]);
}

/// Replaces the aborted transactions in the range of a cleaned segment. Skips those below `local_log_start`, which may have risen since
/// the segment was written.
fn replace_aborted(list: &mut Vec<AbortedTransaction>, one: &Replacement, local_log_start: i64) {
    let from = list.partition_point(|aborted| aborted.last_offset < one.new.base_offset);
    let to = list.partition_point(|aborted| aborted.last_offset < one.end);
    let known = one.aborted.iter().filter(|aborted| aborted.last_offset >= local_log_start);
    list.splice(from..to, known.copied());
}
