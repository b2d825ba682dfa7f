//! Changes that no request asks for: time passes, the log start offset moves, or a session ends.

use ottla_plant::{Plant, planted};

use super::ahead::DueExcerpts;
use super::write::{AVAILABLE, IfUnwritten};
use super::{QueueTime, SharedQueue, length};
use crate::dead_letters::DeadLetterCause;
use crate::notices::NoticeKind;
use crate::spans::{LockHolder, OffsetSpan, SpanState, SpanTimer};

/// The wall clock may jump, so a delayed record is checked again after this time.
const WALL_CHECK_MS: i64 = 1000;

impl SharedQueue {
    /// Ends the locks and waits that are over, and forgets the records below `log_start`.
    pub fn advance(&mut self, now: QueueTime, log_start: i64) {
        self.now = now;
        if self.ahead.until_ms.is_some_and(|until_ms| until_ms <= now.monotonic_ms) {
            self.ahead = DueExcerpts::default();
        }
        if log_start > self.spans.start() {
            let passed = self.spans.start()..log_start;
            let spans = self.spans.within(passed.clone());
            let finished = spans.iter().filter(|span| span.state == SpanState::Finished);
            let removed = length(&passed) - finished.map(|span| length(&span.offsets)).sum::<u64>();
            self.totals.removed += removed;
            self.removed_unread = self.removed_unread.saturating_add(removed);
            self.notices.post(NoticeKind::Removed, passed.start, removed);
            self.move_start(log_start);
            // Store the new start offset, because the group's lag is computed from it. But it must not pass a record whose dead
            // letter is not written yet.
            if self.dead.is_empty() {
                self.request_write();
            }
        }
        while let Some(span) = self.first_due(SpanTimer::Lock, now.monotonic_ms) {
            self.totals.timed_out += length(&span.offsets);
            self.take_back(span);
        }
        for (timer, now_ms) in
            [(SpanTimer::Backoff, now.monotonic_ms), (SpanTimer::Delay, now.wall_ms)]
        {
            while let Some(span) = self.first_due(timer, now_ms) {
                self.offer(span.offsets, span.count);
            }
        }
    }

    /// The monotonic time at which [`SharedQueue::advance`] or [`SharedQueue::take_notices`] has something to do.
    pub fn deadline_ms(&self) -> Option<i64> {
        let delay = self.spans.next_time(SpanTimer::Delay).map(|due_ms| {
            self.now.monotonic_ms + due_ms.saturating_sub(self.now.wall_ms).min(WALL_CHECK_MS)
        });
        let others = [SpanTimer::Lock, SpanTimer::Backoff].map(|timer| self.spans.next_time(timer));
        others
            .into_iter()
            .chain([delay, self.notices.due_ms(), self.ahead.until_ms])
            .flatten()
            .min()
    }

    /// Releases the records of a session that has ended. The delivery still counts, so that a record that crashes its consumers
    /// reaches the delivery limit.
    pub fn release_all(&mut self, ended: LockHolder) {
        let locked = self.spans.timed(SpanTimer::Lock).map(|(_, span)| span);
        let is_own = |span: &OffsetSpan| matches!(span.state, SpanState::Held { holder, .. } if holder == ended);
        for span in locked.filter(is_own).collect::<Vec<_>>() {
            self.totals.released += length(&span.offsets);
            self.take_back(span);
        }
        for change in self.unwritten.iter_mut().chain(self.writing.iter_mut().flatten()) {
            if let IfUnwritten::HoldAgain { holder, until_ms } = &mut change.if_unwritten
                && *holder == ended
            {
                *until_ms = self.now.monotonic_ms;
            }
        }
    }

    fn first_due(&self, timer: SpanTimer, now_ms: i64) -> Option<OffsetSpan> {
        self.spans.next_time(timer).filter(|at| *at <= now_ms)?;
        self.spans.timed(timer).next().map(|(_, span)| span)
    }

    /// Ends an acquisition lock that was not acknowledged. The records are released without waiting for the write to the share
    /// coordinator: if their delivery count is lost, that only allows one more delivery.
    fn take_back(&mut self, OffsetSpan { offsets, count, .. }: OffsetSpan) {
        if count >= self.rules.delivery_limit {
            return self.give_up(
                offsets,
                count,
                DeadLetterCause::DeliveryLimit,
                None,
                IfUnwritten::Repeat,
            );
        }
        self.note(offsets.clone(), count, AVAILABLE);
        match planted(Plant::ShareBackoffSkipped) {
            true => self.offer(offsets, count),
            false => self.reopen(offsets, count),
        }
    }
}
