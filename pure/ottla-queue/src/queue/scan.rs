//! Scans records, which means to read their keys and headers before they are delivered. Groups that delay records or deliver each
//! key in order need this. The result is not stored, so a new leader of the partition scans again.

use std::ops::Range;

use super::SharedQueue;
use super::write::IfUnwritten;
use crate::dead_letters::DeadLetterCause;
use crate::notices::NoticeKind;
use crate::reading::{DueTimeFault, LogReading, RecordFacts};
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
        if let Some(key) = record.key {
            self.order.add(record.offset, key);
        }
        if span.state != SpanState::Available {
            return;
        }
        if let Some(due_ms) = record.due_ms.filter(|due_ms| *due_ms > self.now.wall_ms) {
            if let Some(fault) = record.due_fault {
                let reason = self.count_due_fault(fault);
                if self.rules.has_dead_letters {
                    let cause = DeadLetterCause::DueTime;
                    let reason = Some(reason.into());
                    return self.give_up(offsets, span.count, cause, reason, IfUnwritten::Repeat);
                }
                self.notices.post(NoticeKind::Unschedulable, record.offset, 1);
                self.unschedulable.insert(record.offset, due_ms);
            }
            let due_ms = due_ms.saturating_add((-due_ms).rem_euclid(DUE_STEP_MS));
            self.spans.set(offsets, span.count, SpanState::Delayed { due_ms });
        } else if !self.order.blocked(offsets.clone()).is_empty() {
            self.spans.set(offsets, span.count, SpanState::Blocked);
        }
    }

    /// Counts the fault for the metrics, and returns its text for a dead letter.
    fn count_due_fault(&mut self, fault: DueTimeFault) -> &'static str {
        match fault {
            DueTimeFault::Unreadable => {
                self.totals.unreadable += 1;
                "the due time is unreadable: write ISO 8601, or a number since 1970"
            }
            DueTimeFault::BeyondRetention => {
                self.totals.beyond_retention += 1;
                "the due time is beyond the topic's retention: raise its retention.ms"
            }
        }
    }
}
