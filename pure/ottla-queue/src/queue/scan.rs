//! Scans records, which means to read their keys and headers before they are delivered. Groups that delay records or deliver each
//! key in order need this. The result is not stored, so a new leader of the partition scans again.

use std::ops::Range;

use super::SharedQueue;
use crate::notices::NoticeKind;
use crate::reading::{LogReading, RecordFacts};
use crate::rules::QueueRules;
use crate::spans::SpanState;

/// Due times are rounded up to a multiple of this, so that adjacent records can share a range.
const DUE_STEP_MS: i64 = 10;

impl SharedQueue {
    /// The offsets below `upper` that are to be scanned next.
    pub(super) fn unscanned(&self, upper: i64) -> Option<Range<i64>> {
        let from = self.scan_from();
        let has_room = self.memory_limit().is_none() && from < self.storable_end();
        (self.rules.scans() && has_room && from < upper).then_some(from..upper)
    }

    pub(super) fn scan_from(&self) -> i64 {
        let finished = self.spans.at(self.scanned).filter(|span| span.state == SpanState::Finished);
        finished.map_or(self.scanned, |span| span.offsets.end)
    }

    /// Applies the records of a [`super::QueueStep::Scan`] that began at `from`, examined under `rules`. Ignores them if the
    /// settings have changed meanwhile.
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
        for empty in &reading.empty_ranges {
            self.skip(empty.clone());
        }
    }

    fn admit(&mut self, record: &RecordFacts) {
        let offsets = record.offset..record.offset + 1;
        let unfinished =
            self.spans.at(record.offset).filter(|span| span.state != SpanState::Finished);
        let Some(span) = unfinished else { return };
        if record.is_due_unreadable {
            self.totals.unreadable += 1;
            self.notices.post(NoticeKind::Unreadable, record.offset, 1);
        }
        if record.is_shortened {
            self.totals.shortened += 1;
            self.notices.post(NoticeKind::Shortened, record.offset, 1);
            self.shortened_until_ms = self.shortened_until_ms.max(record.due_ms.unwrap_or(0));
        }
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
