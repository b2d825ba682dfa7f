//! Read position and fetched records of one assigned partition.

use ottla_cursor::{CursorOptions, LogPosition, PartitionCursor};
use ottla_env::MonoTime;
use ottla_protocol::Uuid;

use super::decode::FetchedRecords;
use crate::offsets::OffsetSpec;

/// One assigned partition.
pub(super) struct AssignedPartition {
    /// It stands after the last record handed out; `None` until the position is found.
    pub(super) cursor: Option<PartitionCursor>,
    /// The id of the topic in which a leader has last accepted the position.
    pub(super) topic_id: Option<Uuid>,
    /// How to find the position. `None`: by the group's committed offset, then by the consumer's `reset` setting.
    pub(super) spec: Option<OffsetSpec>,
    pub(super) fetched: Option<FetchedRecords>,
    pub(super) paused: bool,
    /// A fetch of this partition is in progress.
    pub(super) in_flight: bool,
    /// No fetch is sent before this time. Set after a failure.
    pub(super) not_before: MonoTime,
    /// The leader has returned a storage error since it last returned records.
    pub(super) is_unreadable: bool,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    /// The group's offset, which needs no further commit. It is forgotten when the log has changed, because the same offset then
    /// follows other records. Without a new commit, each later member would go back again.
    pub(super) committed: Option<i64>,
}

impl AssignedPartition {
    pub(super) fn new() -> AssignedPartition {
        AssignedPartition {
            cursor: None,
            topic_id: None,
            spec: None,
            fetched: None,
            paused: false,
            in_flight: false,
            not_before: MonoTime::default(),
            is_unreadable: false,
            high_watermark: -1,
            last_stable_offset: -1,
            committed: None,
        }
    }

    pub(super) fn offset(&self) -> Option<i64> {
        self.cursor.as_ref().map(|cursor| cursor.position().offset)
    }

    /// Continues at a position. Drops records that were already fetched.
    pub(super) fn seek(&mut self, position: LogPosition) {
        let is_unreadable = self.is_unreadable && self.offset() == Some(position.offset);
        self.rewind();
        self.is_unreadable = is_unreadable;
        self.cursor = Some(PartitionCursor::new(position, CURSOR_OPTIONS));
    }

    /// Continues at an offset. If the consumer has read up to there, it keeps the leader epoch, so that records which are put back do
    /// not hide a truncation. After a truncation has been reported, the caller's offset is taken as it is.
    pub(super) fn seek_to_offset(&mut self, offset: i64) {
        match &mut self.cursor {
            Some(cursor)
                if (0..=cursor.position().offset).contains(&offset) && !cursor.is_doubted() =>
            {
                if offset < cursor.position().offset {
                    self.is_unreadable = false;
                    // The caller's offset also holds in a topic that has been created again.
                    self.topic_id = None;
                }
                self.fetched = None;
                cursor.move_to(offset);
            }
            _ => self.seek(LogPosition::at(offset)),
        }
    }

    /// Forgets the position. The next poll finds it by `spec`.
    pub(super) fn reset(&mut self, spec: OffsetSpec) {
        self.rewind();
        self.spec = Some(spec);
    }

    /// Forgets the position. The next poll finds it by the group's committed offset.
    pub(super) fn rewind(&mut self) {
        self.cursor = None;
        self.topic_id = None;
        self.spec = None;
        self.fetched = None;
        self.is_unreadable = false;
    }

    /// Whether the next polls return records that were already fetched.
    pub(super) fn holds_records(&self) -> bool {
        self.fetched.is_some() && !self.paused
    }

    /// Whether a request is due now, or will be once a poll has returned the buffered records.
    pub(super) fn needs_leader(&self, now: MonoTime) -> bool {
        self.cursor.is_some() && !self.in_flight && !self.paused && self.not_before <= now
    }
}

/// The cluster fences a leader that has been replaced after 9 s by default.
const CURSOR_OPTIONS: CursorOptions =
    CursorOptions { compares_time: false, doubt_ms: 0, old_leader_doubt_ms: 30_000 };
