//! `SharedQueue`: one partition as one share group sees it, on the partition's leader. Kafka calls it `SharePartition`.
//!
//! Acquisition locks, delays and back-offs exist only here, in memory. The share coordinator stores the start offset, and the state
//! and delivery count of the offset ranges after it. An acknowledgement takes effect once it is stored.
//!
//! A record is finished once it is accepted or archived. The group gives up on a record that is rejected, reaches the delivery
//! limit, or outlives its time to live.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_plant::{Plant, planted};

use crate::counts::{QueueCounts, QueueTotals};
use crate::dead_letters::DeadRange;
use crate::notices::{PendingNotices, QueueNotice};
use crate::order::KeyOrder;
use crate::rules::QueueRules;
use crate::spans::{SpanMap, SpanState};
use crate::stall::QueueWork;

mod acknowledge;
mod acquire;
mod ahead;
mod archive;
mod limits;
mod restore;
mod scan;
mod timers;
mod write;

pub use acknowledge::AckRange;
pub use acquire::{AcquireParams, QueueStep};
use ahead::DueExcerpts;
pub use restore::RetryPause;
use write::SpanChange;

/// Call [`SharedQueue::advance`] before any other method, so that the queue knows the current time.
#[derive(Debug)]
pub struct SharedQueue {
    rules: QueueRules,
    now: QueueTime,
    spans: SpanMap,
    /// The ranges in which records were first acquired, as first offset and end. Like Kafka's in-flight batches, they are
    /// redelivered as a whole. Empty if the group may deliver out of order (`QueueRules::reorders`).
    in_flight_batches: BTreeMap<i64, i64>,
    /// If the group must inspect records before it delivers them (`QueueRules::scans`), only offsets below this one are offered.
    scanned: i64,
    is_node_full: bool,
    /// The maximum number of offset ranges that the share coordinator can store for this partition.
    ranges_max: i64,
    /// The offsets and due times of the waiting records whose time is unreadable or beyond the topic's retention.
    unschedulable: BTreeMap<i64, i64>,
    order: KeyOrder,
    ahead: DueExcerpts,
    /// The changes for the next write to the share coordinator, and (next field) those of the write in flight.
    unwritten: Vec<SpanChange>,
    writing: Option<Vec<SpanChange>>,
    /// The ranges that wait for their dead letters, by first offset. They are kept even below the log start offset, because a dead
    /// letter must be written even if its record is deleted.
    dead: BTreeMap<i64, DeadRange>,
    given_up: u64,
    /// The unfinished records that retention or DeleteRecords has removed since the group's start offset was set.
    removed_unread: u64,
    /// The end of the last lock that a worker has renewed with the reason of a failure.
    failed_held_until_ms: i64,
    totals: QueueTotals,
    notices: PendingNotices,
}

/// The current time on the monotonic clock and on the wall clock, in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueTime {
    /// The monotonic time, which is used for acquisition locks and back-offs.
    pub monotonic_ms: i64,
    /// The wall-clock time, which is compared with the timestamps and headers of records.
    pub wall_ms: i64,
}

impl SharedQueue {
    pub fn rules(&self) -> &QueueRules {
        &self.rules
    }

    /// The numbers of records in each state. The names of the group and the partition are not filled in.
    pub fn counts(&self) -> QueueCounts {
        let sums = self.spans.sums();
        QueueCounts {
            start_offset: self.spans.start(),
            held: (sums.held + sums.persisting).unsigned_abs(),
            delayed: sums.delayed.unsigned_abs(),
            backing_off: sums.backing_off.unsigned_abs(),
            blocked: sums.blocked.unsigned_abs(),
            retried: sums.retried.unsigned_abs(),
            dead: self.given_up,
            dead_unwritten: self.dead.values().map(|range| length(&range.offsets)).sum(),
            ..QueueCounts::default()
        }
    }

    /// How far the queue has got, and which of the records below `upper` are due.
    pub fn work(&self, upper: i64) -> QueueWork {
        let sums = self.spans.sums();
        let finished = self.spans.start() + sums.finished;
        let begun = sums.held + sums.persisting + sums.backing_off;
        let waiting = sums.delayed + sums.blocked + sums.archiving;
        let ready = (upper - finished - begun - waiting).max(0);
        let holds_failed = self.now.monotonic_ms < self.failed_held_until_ms;
        QueueWork { finished, ready, begun, blocked: sums.blocked, holds_failed }
    }

    /// The count of removed records that is stored with each write.
    pub fn removed_unread(&self) -> u64 {
        self.removed_unread
    }

    /// Returns how many records each kind of event has affected since the last call, and resets these counters.
    pub fn take_totals(&mut self) -> QueueTotals {
        std::mem::take(&mut self.totals)
    }

    /// Removes and returns the notices that are due to be logged, or all of them if `is_last` is set.
    pub fn take_notices(&mut self, is_last: bool) -> Vec<QueueNotice> {
        self.notices.take(self.now.monotonic_ms, is_last)
    }

    /// Whether a record waits for a due time that is unreadable or beyond the topic's retention, and so may never be delivered.
    pub fn has_unschedulable_records(&self) -> bool {
        self.unschedulable.values().any(|due_ms| self.now.wall_ms < *due_ms)
    }

    /// Makes records available again after a failed delivery. If the group has a back-off, they first wait for it to end.
    fn reopen(&mut self, offsets: Range<i64>, count: i16) {
        if planted(Plant::ShareKeyFreedByRelease) {
            self.free_keys(offsets.clone());
        }
        match self.rules.backoff {
            Some(backoff) if count > 0 => {
                let until_ms = self.now.monotonic_ms.saturating_add(backoff.after(count));
                self.spans.set(offsets, count, SpanState::BackingOff { until_ms });
            }
            _ => self.offer(offsets, count),
        }
    }

    /// Makes records available, unless they must wait for an older record with the same key.
    fn offer(&mut self, offsets: Range<i64>, count: i16) {
        self.spans.set(offsets.clone(), count, SpanState::Available);
        for offset in self.order.blocked(offsets) {
            self.spans.set(offset..offset + 1, count, SpanState::Blocked);
        }
    }

    fn finish(&mut self, offsets: Range<i64>) {
        self.spans.set(offsets.clone(), 0, SpanState::Finished);
        self.free_keys(offsets);
        self.move_start(self.spans.start());
    }

    fn free_keys(&mut self, offsets: Range<i64>) {
        for next in self.order.remove(offsets) {
            if let Some(span) = self.spans.at(next).filter(|span| span.state == SpanState::Blocked)
            {
                self.spans.set(next..next + 1, span.count, SpanState::Available);
            }
        }
    }

    /// Moves the start offset to the first unfinished offset at or after `least`.
    fn move_start(&mut self, least: i64) {
        let mut start = least;
        while let Some(span) = self.spans.at(start)
            && (span.state == SpanState::Finished
                || planted(Plant::ShareStartPassesHeld)
                    && matches!(span.state, SpanState::Held { .. }))
        {
            start = span.offsets.end;
        }
        let passed = self.spans.start()..start;
        self.spans.cut_below(start);
        self.free_keys(passed);
        self.scanned = self.scanned.max(start);
        self.unschedulable.extract_if(..start, |_, _| true).for_each(drop);
        while let Some(in_flight) =
            self.in_flight_batches.first_entry().filter(|in_flight| *in_flight.get() <= start)
        {
            in_flight.remove();
        }
    }
}

fn length(offsets: &Range<i64>) -> u64 {
    u64::try_from(offsets.end - offsets.start).unwrap_or(0)
}

#[cfg(test)]
mod tests;
