//! Archives offsets that no consumer will accept: offsets without a record, and records that the group gives up on because they
//! were rejected, reached the delivery limit or expired. A dead letter is the record that is written to the group's dead-letter
//! topic for such a record (KIP-1191).

use std::ops::Range;
use std::sync::Arc;

use super::write::{ARCHIVED, ARCHIVING, IfUnwritten, SpanChange};
use super::{SharedQueue, length};
use crate::dead_letters::{DeadLetterCause, DeadRange};
use crate::reading::{LogReading, RecordFacts};
use crate::spans::SpanState;

/// The maximum number of offset ranges that one batch of dead letters covers.
const DEAD_RANGES_MAX: usize = 1000;

impl SharedQueue {
    pub fn has_dead_letters(&self) -> bool {
        !self.dead.is_empty()
    }

    /// The first ranges that wait for their dead letters, in order. Their state is stored, so that a new leader continues with
    /// them.
    pub fn dead_letters(&self) -> Vec<DeadRange> {
        self.dead.values().take(DEAD_RANGES_MAX).cloned().collect()
    }

    /// Archives the first `letters` offsets of `dead`, after their dead letters were written. `dead` is the result of
    /// [`SharedQueue::dead_letters`].
    pub fn archive_dead_letters(&mut self, dead: &[DeadRange], mut letters: u64) {
        for range in dead {
            let written = letters.min(length(&range.offsets));
            if written == 0 {
                return;
            }
            letters -= written;
            let Range { start, end } = range.offsets;
            let rest = start.saturating_add_unsigned(written);
            self.dead.remove(&start);
            if rest < end {
                self.dead.insert(rest, DeadRange { offsets: rest..end, ..range.clone() });
            }
            self.unwritten.push(SpanChange {
                offsets: start..rest,
                count: range.deliveries,
                state: ARCHIVED,
                cause: None,
                reason: None,
                if_unwritten: IfUnwritten::Repeat,
            });
        }
    }

    pub(super) fn give_up(
        &mut self,
        offsets: Range<i64>,
        count: i16,
        cause: DeadLetterCause,
        reason: Option<Arc<str>>,
        if_unwritten: IfUnwritten,
    ) {
        let state = if self.rules.has_dead_letters { ARCHIVING } else { ARCHIVED };
        self.settle(SpanChange { offsets, count, state, cause: Some(cause), reason, if_unwritten });
    }

    /// Finishes offsets that have no record to deliver. Offsets that a consumer has acquired are left unchanged.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        use SpanState::*;
        self.spans.extend_to(offsets.end);
        for span in self.spans.within(offsets) {
            if matches!(span.state, Available | BackingOff { .. } | Delayed { .. } | Blocked) {
                self.note(span.offsets.clone(), span.count, ARCHIVED);
                self.finish(span.offsets);
            }
        }
    }

    /// Gives up on the available records of `reading` below `upper` that have outlived their time to live.
    pub(super) fn give_up_expired(&mut self, reading: &LogReading, upper: i64) {
        let is_expired = |record: &&RecordFacts| {
            let offered =
                self.spans.at(record.offset).is_none_or(|span| span.state == SpanState::Available);
            (self.spans.start()..upper).contains(&record.offset)
                && record.expires_ms.is_some_and(|at| at <= self.now.wall_ms)
                && offered
        };
        let expired: Vec<i64> =
            reading.facts.iter().filter(is_expired).map(|record| record.offset).collect();
        for run in expired.chunk_by(|one, next| one + 1 == *next) {
            let offsets = run[0]..run[0] + run.len() as i64;
            self.spans.extend_to(offsets.end);
            for span in self.spans.within(offsets) {
                self.give_up(
                    span.offsets,
                    span.count,
                    DeadLetterCause::TimeToLive,
                    None,
                    IfUnwritten::Repeat,
                );
            }
        }
    }
}
