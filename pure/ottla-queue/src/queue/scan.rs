//! Reads ahead for groups that delay records or keep keys in order. Nothing of it is stored: a new leader scans again.

use std::ops::Range;

use super::SharedQueue;
use crate::reading::{LogReading, RecordFacts};
use crate::rules::QueueRules;
use crate::spans::SpanState;

/// The scan pauses while a partition has so many ranges and keyed records in memory. Each takes about 100 bytes.
const TRACKED_MAX: usize = 2_000_000;
/// Every partition may track so many, even if the node has no room.
const TRACKED_ASSURED: usize = 5000;
/// The scan pauses while so many records wait for their keys. With few keys it would read the whole backlog.
const BLOCKED_MAX: i64 = 100_000;
/// Times are rounded up to a multiple of this, so that neighbours share a range.
const DUE_STEP_MS: i64 = 10;

impl SharedQueue {
    /// The ranges and keyed records in memory.
    pub fn tracked(&self) -> usize {
        self.spans.len() + self.order.len()
    }

    /// Tells whether the queues of this node together track as much as they may.
    pub fn pause_scan(&mut self, is_node_full: bool) {
        self.is_scan_paused = is_node_full;
    }

    /// The offsets below `upper` that are to be scanned next.
    pub(super) fn unscanned(&self, upper: i64) -> Option<Range<i64>> {
        let from = self.scan_from();
        let has_room = self.tracked()
            < if self.is_scan_paused { TRACKED_ASSURED } else { TRACKED_MAX }
            && self.spans.sums().blocked < BLOCKED_MAX
            && from < self.storable_end();
        (self.rules.scans() && has_room && from < upper).then_some(from..upper)
    }

    fn scan_from(&self) -> i64 {
        let finished = self.spans.at(self.scanned).filter(|span| span.state == SpanState::Finished);
        finished.map_or(self.scanned, |span| span.offsets.end)
    }

    /// Takes in the records of a [`super::QueueStep::Scan`] that began at `from`, examined under `rules`. Ignores them if
    /// the settings have changed meanwhile.
    pub fn scan(&mut self, from: i64, reading: &LogReading, rules: &QueueRules) {
        if from > self.scan_from() || *rules != self.rules {
            return;
        }
        let from = self.scanned;
        self.spans.extend_to(reading.end);
        for record in reading.facts.iter().filter(|record| record.offset >= from) {
            self.admit(record);
        }
        self.scanned = from.max(reading.end);
        for void in &reading.voids {
            self.skip(void.clone());
        }
    }

    fn admit(&mut self, record: &RecordFacts) {
        let offsets = record.offset..record.offset + 1;
        let unfinished =
            self.spans.at(record.offset).filter(|span| span.state != SpanState::Finished);
        let Some(span) = unfinished else { return };
        self.totals.unreadable += u64::from(record.is_due_unreadable);
        self.totals.shortened += u64::from(record.is_shortened);
        if let Some(key) = record.key {
            self.order.add(record.offset, key);
        }
        if span.state != SpanState::Available {
            return;
        }
        if let Some(due_ms) = record.due_ms.filter(|due_ms| *due_ms > self.now.wall_ms) {
            let due_ms = due_ms.saturating_add((-due_ms).rem_euclid(DUE_STEP_MS));
            self.spans.set(offsets, span.count, SpanState::Delayed { due_ms });
        } else if !self.order.blocked(offsets.clone()).is_empty() {
            self.spans.set(offsets, span.count, SpanState::Blocked);
        }
    }
}
