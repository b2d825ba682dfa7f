//! Builds a share partition (`SharedQueue`) from the state that the share coordinator has stored, and applies changes of the
//! group's settings to it.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::read_share_group_state_response::StateBatch;

use super::ahead::DueExcerpts;
use super::limits::RANGES_ASSURED;
use super::write::{ACKNOWLEDGED, ARCHIVED, ARCHIVING};
use super::{QueueTime, SharedQueue};
use crate::counts::QueueTotals;
use crate::dead_letters::{DeadLetterCause, DeadRange};
use crate::notices::PendingNotices;
use crate::order::KeyOrder;
use crate::rules::QueueRules;
use crate::spans::{SpanMap, SpanState};

/// The end of the back-off of some records. It is not stored, because it uses this node's monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetryPause {
    offsets: Range<i64>,
    count: i16,
    until_ms: i64,
}

impl SharedQueue {
    /// Builds the queue from its stored start offset and offset ranges, which may overlap. An offset that is in no stored range is
    /// available, and was never delivered.
    pub fn restore(rules: QueueRules, now: QueueTime, start: i64, stored: &[StateBatch]) -> Self {
        let mut queue = SharedQueue {
            rules,
            now,
            spans: SpanMap::new(start),
            in_flight_batches: BTreeMap::new(),
            scanned: start,
            is_node_full: false,
            ranges_max: RANGES_ASSURED,
            unschedulable: BTreeMap::new(),
            order: KeyOrder::default(),
            ahead: DueExcerpts::default(),
            unwritten: Vec::new(),
            writing: None,
            dead: BTreeMap::new(),
            given_up: 0,
            removed_unread: 0,
            failed_held_until_ms: i64::MIN,
            totals: QueueTotals::default(),
            notices: PendingNotices::default(),
        };
        // Where ranges overlap, the higher delivery count wins, and then the higher state, as in the share coordinator.
        let mut stored: Vec<&StateBatch> = stored.iter().collect();
        stored.sort_by_key(|range| (range.delivery_count, range.delivery_state));
        for range in stored {
            let state = match range.delivery_state {
                ACKNOWLEDGED | ARCHIVED if planted(Plant::ShareFinishedNotRestored) => {
                    SpanState::Available
                }
                ACKNOWLEDGED | ARCHIVED => SpanState::Finished,
                ARCHIVING if planted(Plant::ShareArchivingNotResumed) => SpanState::Finished,
                ARCHIVING => SpanState::Archiving,
                _ => SpanState::Available,
            };
            let offsets = range.first_offset..range.last_offset.saturating_add(1);
            queue.spans.set(offsets, range.delivery_count.max(0), state);
        }
        queue.resume();
        queue
    }

    fn resume(&mut self) {
        for span in self.spans.within(self.spans.start()..self.spans.end()) {
            let offsets = span.offsets;
            let count = span.count;
            match span.state {
                SpanState::Available if count > 0 => {
                    if !self.rules.reorders() {
                        self.in_flight_batches.insert(offsets.start, offsets.end);
                    }
                    self.reopen(offsets, count);
                }
                SpanState::Available if planted(Plant::ShareGapsFinished) => self.finish(offsets),
                SpanState::Archiving => {
                    // The reason why the group gave up on these records is not stored, so infer it from the delivery count.
                    let cause = match count {
                        0 if self.rules.time_to_live.is_on() => DeadLetterCause::TimeToLive,
                        0 => DeadLetterCause::DueTime,
                        _ if count >= self.rules.delivery_limit => DeadLetterCause::DeliveryLimit,
                        _ => DeadLetterCause::Rejected,
                    };
                    self.dead.insert(
                        offsets.start,
                        DeadRange { offsets, deliveries: count, cause, reason: None },
                    );
                }
                _ => {}
            }
        }
        if planted(Plant::ShareDueTimeIgnored) {
            self.scanned = self.spans.end();
        }
        self.move_start(self.spans.start());
    }

    /// Restores the stored count of records that the group has given up on.
    pub fn resume_given_up(&mut self, records: u64) {
        self.given_up = records;
    }

    /// Restores the stored count of unfinished records that retention or DeleteRecords has removed.
    pub fn resume_removed_unread(&mut self, records: u64) {
        self.removed_unread = records;
    }

    /// The back-offs of records whose delivery has failed, including back-offs that have already ended.
    pub fn pauses(&self) -> Vec<RetryPause> {
        let end = if self.rules.backoff.is_some() { self.spans.end() } else { 0 };
        let spans = self.spans.within(self.spans.start()..end).into_iter();
        let pauses = spans.filter(|span| span.count > 0).filter_map(|span| {
            let until_ms = match span.state {
                SpanState::BackingOff { until_ms } => until_ms,
                SpanState::Available | SpanState::Blocked => self.now.monotonic_ms,
                _ => return None,
            };
            Some(RetryPause { offsets: span.offsets, count: span.count, until_ms })
        });
        pauses.collect()
    }

    /// Restores the back-offs from before the queue was unloaded, for records that were not delivered since. If the back-offs
    /// started again, a consumer that lives shorter than a back-off would never get its record.
    pub fn resume_pauses(&mut self, pauses: &[RetryPause]) {
        for &RetryPause { ref offsets, count, until_ms } in pauses {
            for span in self.spans.within(offsets.clone()) {
                if span.count == count && matches!(span.state, SpanState::BackingOff { .. }) {
                    self.spans.set(span.offsets, count, SpanState::BackingOff { until_ms });
                }
            }
        }
    }

    /// Applies new settings. Existing locks keep their expiry time. Delays and back-offs that depend on the settings are computed
    /// again.
    pub fn configure(&mut self, rules: &QueueRules) {
        let old = std::mem::replace(&mut self.rules, rules.clone());
        // Drop the cached records, because the group may have switched to `read_committed`.
        self.ahead = DueExcerpts::default();
        if rules.reorders() {
            self.in_flight_batches.clear();
        }
        let rescans = (&old.delay, old.retention_ms, old.orders_by_key)
            != (&rules.delay, rules.retention_ms, rules.orders_by_key)
            || rules.has_dead_letters && !self.unschedulable.is_empty();
        if rescans {
            self.unschedulable.clear();
            (self.scanned, self.order) = (self.spans.start(), KeyOrder::default());
        } else if old.backoff == rules.backoff {
            return;
        }
        for span in self.spans.within(self.spans.start()..self.spans.end()) {
            match span.state {
                SpanState::Delayed { .. } | SpanState::Blocked if rescans => {
                    self.offer(span.offsets, span.count);
                }
                SpanState::BackingOff { .. } if old.backoff != rules.backoff => {
                    self.reopen(span.offsets, span.count);
                }
                _ => {}
            }
        }
    }
}
