//! Limits the harm of responses that a client leaves unread (ADR 69).
//!
//! Java's consumer fetches ahead, and does not touch its socket while the application works. That is normal, and may last for
//! minutes. So such a connection is closed only if other clients need its memory, or if it keeps a deleted segment on the disk.

use std::time::Duration;

use ottla_env::{Env, MonoTime};

use super::{ClientConnection, ConnectionEnd};
use crate::net::upload::{STALL_BYTES, STALL_MAX};

/// The reason why a connection with unread responses is closed.
#[derive(Debug)]
pub(crate) enum UnreadHarm {
    Memory,
    DeletedFile,
}

/// The state of a connection whose socket has not taken all responses.
pub(super) struct UnreadResponses {
    pub(super) check_at: MonoTime,
    /// The time since which the client has taken less than [`STALL_BYTES`].
    stalled_since: MonoTime,
    sent_bytes: usize,
    /// The bytes in the kernel's send queue at the last check.
    queued_bytes: usize,
}

impl UnreadResponses {
    fn new(now: MonoTime) -> UnreadResponses {
        UnreadResponses {
            check_at: now + STALL_MAX,
            stalled_since: now,
            sent_bytes: 0,
            queued_bytes: 0,
        }
    }

    fn note_sent(&mut self, bytes: usize, now: MonoTime) {
        self.sent_bytes += bytes;
        if self.sent_bytes >= STALL_BYTES {
            self.stalled_since = now;
            self.sent_bytes = 0;
        }
    }

    /// A full socket becomes writable only when a third of its megabytes has drained. So the progress of a client on a slow link
    /// shows only in the kernel's queue.
    fn stalled_for(&mut self, queued_bytes: usize, now: MonoTime) -> Duration {
        self.note_sent(self.queued_bytes.saturating_sub(queued_bytes), now);
        self.queued_bytes = queued_bytes;
        now.since(self.stalled_since)
    }
}

impl<E: Env> ClientConnection<E> {
    /// Call after each attempt to send.
    pub(super) fn note_unread(&mut self, sent_bytes: usize) {
        if self.socket.outgoing.is_empty() {
            self.unread = None;
            return;
        }
        let now = self.node.env.now();
        let unread = self.unread.get_or_insert(UnreadResponses::new(now));
        if !self.socket.outgoing.is_detached() {
            unread.check_at = unread.check_at.min(now + SHARED_MAX);
        }
        unread.note_sent(sent_bytes, now);
    }

    pub(super) fn check_unread(&mut self, now: MonoTime) -> Result<(), ConnectionEnd> {
        let Some(unread) = self.unread.as_mut().filter(|unread| unread.check_at <= now) else {
            return Ok(());
        };
        unread.check_at = now + STALL_MAX;
        let stalled_for = unread.stalled_for(self.socket.send_queue_bytes(), now);
        // The client's next requests are not read until it has taken these responses, and they keep their memory meanwhile.
        let holds_requests = !self.has_room() && self.socket.intake.starves_others();
        let outgoing = &mut self.socket.outgoing;
        let holds_responses =
            outgoing.memory_bytes() > STALL_BYTES && self.node.response_memory.is_exceeded();
        if stalled_for >= STALL_MAX && (holds_requests || holds_responses) {
            return Err(ConnectionEnd::Unread(UnreadHarm::Memory));
        }
        if stalled_for >= DELETED_STALL_MAX && outgoing.has_deleted_file() {
            return Err(ConnectionEnd::Unread(UnreadHarm::DeletedFile));
        }
        outgoing.detach();
        Ok(())
    }
}

/// The longest time for which an unsent response shares the buffers of the log.
const SHARED_MAX: Duration = Duration::from_millis(200);
/// A consumer that pauses for less than this keeps its connection, also on a topic whose segments are often replaced.
const DELETED_STALL_MAX: Duration = Duration::from_secs(15);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_not_stalled_while_the_send_queue_drains() {
        let mut now = MonoTime::default();
        let mut unread = UnreadResponses::new(now);
        let stalled_seconds = [4_000_000, 3_900_000, 3_899_000, 3_899_000].map(|queued_bytes| {
            now = now + STALL_MAX;
            unread.stalled_for(queued_bytes, now).as_secs()
        });
        assert_eq!(stalled_seconds, [5, 0, 5, 10]);
    }
}
