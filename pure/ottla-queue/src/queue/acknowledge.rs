//! Acknowledgements. Those of one request for one partition are applied atomically: all or none.

use std::ops::Range;
use std::sync::Arc;

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;

use super::write::{ACKNOWLEDGED, ARCHIVED, AVAILABLE, IfUnwritten, SpanChange};
use super::{SharedQueue, length};
use crate::dead_letters::DeadLetterCause;
use crate::refusal::QueueRefusal;
use crate::spans::{LockHolder, OffsetSpan, SpanState};

/// Kafka's types of acknowledgement.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
/// A release with [`AckRange::is_no_failure`]. No request has this number.
const GIVE_BACK: i8 = -1;

/// A longer reason is cut, because the leader keeps it in memory.
const REASON_CHARS_MAX: usize = 300;

/// Acknowledgements as a client sends them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AckRange {
    pub first: i64,
    pub last: i64,
    /// One type for all offsets, or one for each.
    pub types: Vec<i8>,
    /// Why the records have failed, for their dead letters.
    pub reason: Option<String>,
    /// The released records have not failed, so their delivery does not count.
    pub is_no_failure: bool,
}

impl AckRange {
    /// Checks that the acknowledgements for one partition are well-formed. `renews` is the request's `IsRenewAck` (KIP-1222).
    ///
    /// # Errors
    /// INVALID_REQUEST if they are malformed.
    pub fn check(ranges: &[AckRange], renews: bool) -> Result<(), QueueRefusal> {
        let mut previous = -1;
        let known = GAP..=if renews { RENEW } else { REJECT };
        for AckRange { first, last, types, .. } in ranges {
            let is_valid = previous <= *first
                && first <= last
                && (types.len() == 1
                    || types.len().checked_sub(1) == usize::try_from(last.abs_diff(*first)).ok())
                && types.iter().all(|kind| known.contains(kind));
            if !is_valid {
                return Err(ErrorCode::InvalidRequest.into());
            }
            previous = *last;
        }
        Ok(())
    }

    /// Splits the range into consecutive offsets with the same acknowledgement type.
    fn runs(&self) -> impl Iterator<Item = (Range<i64>, i8)> {
        let mut next = self.first;
        self.types.chunk_by(|one, other| one == other).map(move |run| {
            let end = if self.types.len() == 1 { self.last + 1 } else { next + run.len() as i64 };
            let kind = if run[0] == RELEASE && self.is_no_failure { GIVE_BACK } else { run[0] };
            (std::mem::replace(&mut next, end)..end, kind)
        })
    }
}

impl SharedQueue {
    /// Applies ranges that have passed [`AckRange::check`]. Returns whether the response must wait for the next write to the share
    /// coordinator.
    ///
    /// # Errors
    /// If the consumer does not hold the lock on every acknowledged offset at or after the start offset. Nothing is changed then.
    pub fn acknowledge(
        &mut self,
        holder: LockHolder,
        ranges: &[AckRange],
    ) -> Result<bool, QueueRefusal> {
        let mut held: Vec<(OffsetSpan, i8, i64, Option<Arc<str>>)> = Vec::new();
        for range in ranges.iter().filter(|range| range.last >= self.spans.start()) {
            self.check_bounds(range)?;
            let shortened = |text: &String| String::from_iter(text.chars().take(REASON_CHARS_MAX));
            let reason = range.reason.as_ref().map(shortened).map(Arc::from);
            for (offsets, kind) in range.runs() {
                if kind == RENEW && !self.rules.may_renew {
                    return Err(invalid_state("The group does not allow locks to be renewed."));
                }
                for span in self.spans.within(offsets) {
                    if held.last().is_some_and(|(last, ..)| last.offsets.end > span.offsets.start) {
                        return Err(invalid_state("The request acknowledges a record twice."));
                    }
                    let until_ms = lock_of(&span, holder)?;
                    held.push((span, kind, until_ms, reason.clone()));
                }
            }
        }
        let must_wait = held.iter().any(|(_, kind, ..)| !matches!(*kind, RENEW | GIVE_BACK));
        for (span, kind, until_ms, reason) in held {
            self.carry_out(holder, span, kind, until_ms, reason);
        }
        Ok(must_wait && !planted(Plant::ShareAcceptAnsweredEarly))
    }

    fn check_bounds(&self, range: &AckRange) -> Result<(), QueueRefusal> {
        if self.spans.len() == 0 {
            Err(invalid_state("No record of the partition is acquired."))
        } else if range.last >= self.spans.end() {
            let message = "The offsets lie beyond the acquired records.";
            Err(QueueRefusal::new(ErrorCode::InvalidRequest, message))
        } else {
            Ok(())
        }
    }

    fn carry_out(
        &mut self,
        holder: LockHolder,
        span: OffsetSpan,
        kind: i8,
        until_ms: i64,
        reason: Option<Arc<str>>,
    ) {
        let OffsetSpan { offsets, count, .. } = span;
        let if_unwritten = IfUnwritten::HoldAgain { holder, until_ms };
        let records = length(&offsets);
        let state = match kind {
            RENEW => {
                self.totals.renewed += records;
                if reason.is_some() {
                    self.failed_held_until_ms = self.now.monotonic_ms + self.rules.lock_ms;
                }
                if !planted(Plant::ShareRenewIgnored) {
                    self.lock(offsets, count, holder);
                }
                return;
            }
            // The stored state is still the one from before this delivery, so nothing is written.
            GIVE_BACK => {
                self.totals.released += records;
                return self.offer(offsets, count - 1);
            }
            REJECT => {
                self.totals.rejected += records;
                return self.give_up(
                    offsets,
                    count,
                    DeadLetterCause::Rejected,
                    reason,
                    if_unwritten,
                );
            }
            RELEASE => {
                self.totals.released += records;
                if count >= self.rules.delivery_limit {
                    return self.give_up(
                        offsets,
                        count,
                        DeadLetterCause::DeliveryLimit,
                        reason,
                        if_unwritten,
                    );
                }
                AVAILABLE
            }
            ACCEPT => {
                self.totals.accepted += records;
                ACKNOWLEDGED
            }
            _ => ARCHIVED,
        };
        self.settle(SpanChange { offsets, count, state, cause: None, reason: None, if_unwritten });
    }
}

/// When the consumer's lock on these offsets expires, or an error if it does not hold the lock.
fn lock_of(span: &OffsetSpan, asking: LockHolder) -> Result<i64, QueueRefusal> {
    match span.state {
        SpanState::Held { holder, until_ms }
            if holder == asking || planted(Plant::ShareStrangerAcknowledges) =>
        {
            Ok(until_ms)
        }
        SpanState::Held { .. } => Err(invalid_state("Another member holds the record.")),
        SpanState::Persisting => Err(invalid_state("The record's state is being written.")),
        _ => Err(invalid_state("The record is not acquired. Its lock may have expired.")),
    }
}

fn invalid_state(message: &'static str) -> QueueRefusal {
    QueueRefusal::new(ErrorCode::InvalidRecordState, message)
}
