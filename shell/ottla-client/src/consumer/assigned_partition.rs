//! Read position and fetched records of one assigned partition.

use ottla_env::MonoTime;

use super::decode::FetchedRecords;
use crate::offsets::OffsetSpec;

/// One assigned partition.
pub(super) struct AssignedPartition {
    /// The offset after the last record handed out; `None` until it is found.
    pub(super) position: Option<i64>,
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
    /// Leader epoch of the last record handed out.
    pub(super) leader_epoch: i32,
    pub(super) committed: Option<i64>,
}

impl AssignedPartition {
    pub(super) fn new() -> AssignedPartition {
        AssignedPartition {
            position: None,
            spec: None,
            fetched: None,
            paused: false,
            in_flight: false,
            not_before: MonoTime::default(),
            is_unreadable: false,
            high_watermark: -1,
            last_stable_offset: -1,
            leader_epoch: -1,
            committed: None,
        }
    }

    /// Continues at an offset. Drops records that were already fetched.
    pub(super) fn seek(&mut self, offset: i64) {
        self.is_unreadable &= self.position == Some(offset);
        self.position = Some(offset);
        self.spec = None;
        self.fetched = None;
    }

    /// Forgets the position. The next poll finds it by `spec`.
    pub(super) fn reset(&mut self, spec: OffsetSpec) {
        self.position = None;
        self.spec = Some(spec);
        self.fetched = None;
        self.is_unreadable = false;
    }

    /// Forgets the position. The next poll finds it by the group's committed offset.
    pub(super) fn rewind(&mut self) {
        self.position = None;
        self.spec = None;
        self.fetched = None;
        self.is_unreadable = false;
    }

    /// Whether the next polls return records that were already fetched.
    pub(super) fn holds_records(&self) -> bool {
        self.fetched.is_some() && !self.paused
    }

    /// Whether a fetch is due now, or will be once a poll has returned the buffered records.
    pub(super) fn needs_leader(&self, now: MonoTime) -> bool {
        self.position.is_some() && !self.in_flight && !self.paused && self.not_before <= now
    }

    /// The offset to fetch from, if a fetch is due.
    pub(super) fn due_offset(&self, now: MonoTime) -> Option<i64> {
        let idle = !self.in_flight && !self.paused && self.fetched.is_none();
        self.position.filter(|_| idle && self.not_before <= now)
    }
}
