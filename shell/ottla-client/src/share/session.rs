//! The share session with one leader. It belongs to one connection, and has one request at a time under way, because
//! fetches and acknowledgements count up the same epoch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, Task};
use ottla_protocol::Str;

use super::acks::AckQueue;
use super::record::SharePartitionId;
use crate::connection::Connection;

/// The time that a leader may take beyond the wait of a fetch.
const TIME_LIMIT: Duration = Duration::from_secs(1);

/// Partitions with the names of their topics.
pub(super) type NamedPartitions = BTreeMap<SharePartitionId, Str>;

pub(super) struct LeaderSession<E: Env> {
    /// Tells this session from earlier ones with the same broker.
    pub(super) number: u64,
    /// The session's connection. `None` until the first fetch has got its response.
    pub(super) connection: Option<Arc<Connection<E>>>,
    /// The session epoch of the next request.
    pub(super) epoch: i32,
    /// The partitions that the leader has in the session.
    pub(super) partitions: NamedPartitions,
    pub(super) acks: AckQueue,
    /// The request under way, and its acknowledgements.
    pub(super) request: Option<Task>,
    pub(super) sent: AckQueue,
    /// After this time, the request in flight no longer delays fetches from other leaders.
    pub(super) overdue_at: MonoTime,
    pub(super) trouble: Option<SessionError>,
}

/// Fetches have failed since the last good response.
#[derive(Clone, Copy)]
pub(super) struct SessionError {
    pub(super) since: MonoTime,
    pub(super) pause: Duration,
    pub(super) retry_at: MonoTime,
}

impl<E: Env> LeaderSession<E> {
    pub(super) fn new(number: u64) -> Self {
        LeaderSession {
            number,
            connection: None,
            epoch: 0,
            partitions: NamedPartitions::new(),
            acks: AckQueue::default(),
            request: None,
            sent: AckQueue::default(),
            overdue_at: MonoTime(0),
            trouble: None,
        }
    }

    pub(super) fn has_acks(&self) -> bool {
        !self.acks.is_empty() || !self.sent.is_empty()
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.request.is_some() && self.sent.is_empty()
    }

    /// Records the start of a request that the leader may delay for `wait`.
    pub(super) fn expect_answer(&mut self, now: MonoTime, wait: Duration) {
        self.overdue_at =
            now + wait + if self.trouble.is_some() { TIME_LIMIT / 10 } else { TIME_LIMIT };
    }

    /// Returns the epoch for a request. It wraps to 1, because 0 opens a session.
    pub(super) fn next_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }

    pub(super) fn abort(&self) {
        self.request.iter().for_each(Task::abort);
    }
}
