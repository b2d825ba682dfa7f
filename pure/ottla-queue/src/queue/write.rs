//! Writes to the share coordinator. Only one write is in flight at a time, and the next one has all changes that were made
//! meanwhile.

use std::ops::Range;
use std::sync::Arc;

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::write_share_group_state_request::{PartitionData, StateBatch};

use super::{SharedQueue, length};
use crate::dead_letters::{DeadLetterCause, DeadRange};
use crate::notices::NoticeKind;
use crate::spans::{LockHolder, SpanState};

/// Kafka's numbers for the stored states.
pub(super) const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

/// A group that may deliver out of order stores all finished records with this delivery count, so that adjacent ranges merge. It is
/// above every delivery limit, so it overrides the earlier states of these records.
const FINISHED_COUNT: i16 = 100;

/// A new state of some offsets, on its way to the share coordinator.
#[derive(Debug)]
pub(super) struct SpanChange {
    pub(super) offsets: Range<i64>,
    pub(super) count: i16,
    pub(super) state: i8,
    /// Set if the group gives up on the records.
    pub(super) cause: Option<DeadLetterCause>,
    pub(super) reason: Option<Arc<str>>,
    pub(super) if_unwritten: IfUnwritten,
}

/// What happens to a change if its write fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfUnwritten {
    /// The consumer gets an error, and keeps its acquisition lock.
    HoldAgain { holder: LockHolder, until_ms: i64 },
    /// The change is retried with the next write.
    Repeat,
    /// Like `Repeat`, for a change that is already in effect in memory.
    RepeatNote,
}

impl SharedQueue {
    /// Whether [`SharedQueue::begin_write`] would return a write.
    pub fn wants_write(&self) -> bool {
        self.writing.is_none() && !self.unwritten.is_empty()
    }

    /// Asks for a write even if nothing has changed. The share coordinator refuses it if the state has been replaced.
    pub fn request_write(&mut self) {
        if self.unwritten.is_empty() {
            self.note(self.spans.start()..self.spans.start(), 0, AVAILABLE);
        }
    }

    /// Returns the next write request; the caller fills in the partition and the epochs, and must call [`SharedQueue::end_write`]
    /// afterwards. As in Kafka, the request has the start offset from before the changes that it carries.
    pub fn begin_write(&mut self) -> Option<PartitionData> {
        if !self.wants_write() {
            return None;
        }
        let mut changes = std::mem::take(&mut self.unwritten);
        changes.sort_by_key(|change| change.offsets.start);
        let start_offset = self.spans.start();
        let mut complete = self.spans.sums().finished.unsigned_abs();
        let mut state_batches: Vec<StateBatch> = Vec::new();
        for change in changes.iter().filter(|change| change.offsets.end > start_offset) {
            let offsets = change.offsets.start.max(start_offset)..change.offsets.end;
            let is_final = matches!(change.state, ACKNOWLEDGED | ARCHIVED);
            if is_final && change.if_unwritten != IfUnwritten::RepeatNote {
                complete += length(&offsets);
            }
            let (delivery_state, delivery_count) = match is_final && self.rules.reorders() {
                true => (ARCHIVED, FINISHED_COUNT),
                false => (change.state, change.count),
            };
            let follows = |last: &&mut StateBatch| {
                (last.last_offset + 1, last.delivery_state, last.delivery_count)
                    == (offsets.start, delivery_state, delivery_count)
            };
            match state_batches.last_mut().filter(follows) {
                Some(last) => last.last_offset = offsets.end - 1,
                None => state_batches.push(StateBatch {
                    first_offset: offsets.start,
                    last_offset: offsets.end - 1,
                    delivery_state,
                    delivery_count,
                    ..StateBatch::default()
                }),
            }
        }
        self.writing = Some(changes);
        let delivery_complete_count = i32::try_from(complete).unwrap_or(i32::MAX);
        Some(PartitionData {
            start_offset,
            delivery_complete_count,
            state_batches,
            ..Default::default()
        })
    }

    /// The total number of records that the group has given up on (rejected, at the delivery limit or expired), to be stored with
    /// the write in flight. It is 0 if that write adds no such record.
    pub fn given_up_to_store(&self) -> u64 {
        let dying = self.writing.iter().flatten().filter(|change| change.cause.is_some());
        match dying.map(|change| length(&change.offsets)).sum() {
            0 => 0,
            more => self.given_up.saturating_add(more),
        }
    }

    /// Applies the changes of the write in flight if it was stored, and otherwise undoes or retries them.
    pub fn end_write(&mut self, is_stored: bool) {
        for change in self.writing.take().unwrap_or_default() {
            match (is_stored, change.if_unwritten) {
                (true, IfUnwritten::RepeatNote) => {}
                (true, _) => self.apply(change),
                (false, IfUnwritten::HoldAgain { holder, until_ms }) => {
                    self.spans.set(
                        change.offsets,
                        change.count,
                        SpanState::Held { holder, until_ms },
                    );
                }
                (false, _) => self.unwritten.push(change),
            }
        }
        // A lock that was just restored may have expired meanwhile.
        self.advance(self.now, self.spans.start());
    }

    fn apply(&mut self, SpanChange { offsets, count, state, cause, reason, .. }: SpanChange) {
        if let Some(cause) = cause {
            self.notices.post(NoticeKind::GivenUp(cause), offsets.start, length(&offsets));
            self.given_up += length(&offsets);
            self.totals.dead += length(&offsets);
        }
        match (state, cause) {
            (AVAILABLE, _) if !planted(Plant::ShareReleaseArchives) => self.reopen(offsets, count),
            (ARCHIVING, Some(cause)) => {
                self.spans.set(offsets.clone(), count, SpanState::Archiving);
                self.dead
                    .insert(offsets.start, DeadRange { offsets, deliveries: count, cause, reason });
            }
            _ => self.finish(offsets),
        }
    }

    /// Queues a change for the next write. The records are not delivered until it is stored.
    pub(super) fn settle(&mut self, change: SpanChange) {
        self.spans.set(change.offsets.clone(), change.count, SpanState::Persisting);
        self.unwritten.push(change);
    }

    /// Queues a change for the next write. Unlike with `settle`, the change is already in effect in memory.
    pub(super) fn note(&mut self, offsets: Range<i64>, count: i16, state: i8) {
        let if_unwritten = IfUnwritten::RepeatNote;
        self.unwritten.push(SpanChange {
            offsets,
            count,
            state,
            cause: None,
            reason: None,
            if_unwritten,
        });
    }
}
