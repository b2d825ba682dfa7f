//! Partitions that a client has just left out of its fetch session.
//!
//! Java consumers before 4.0, and others that work like them, leave out a partition while they still hold records of it.
//! After the last of these records they want more, but they have to wait for the answer to their current fetch. So new
//! records in such a partition end the wait of that fetch, although its answer cannot contain them.
//!
//! The client may be busy with its records for longer, or may have given up the partition. So each early answer comes
//! only after the partition has been left out for twice as long as at the one before. A client that takes 10 ms for its
//! records gets the next ones after 20 ms at most, and one that gave up the partition gets about ten early answers.

use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::topic_name;

use super::{InterestKey, Interests};

/// The first early answer comes after this time.
const FIRST_ANSWER: Duration = Duration::from_millis(1);
/// A partition is forgotten after this time. Clients seldom wait for so long, so early answers would not help them.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);
/// Partitions that a session remembers.
const PARTITIONS_MAX: usize = 1_000;

/// A partition that was left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeftOut {
    pub(crate) key: InterestKey,
    /// Offset after the last record that the client has got.
    pub(crate) next_offset: i64,
    since: MonoTime,
}

impl LeftOut {
    /// The earliest time at which new records of this partition may end a fetch that began at `began`.
    pub(crate) fn early_answer_at(&self, began: MonoTime) -> MonoTime {
        began + began.since(self.since).max(FIRST_ANSWER)
    }
}

/// The partitions that one session has just left out.
#[derive(Default)]
pub(crate) struct LeftOutPartitions(Vec<LeftOut>);

impl LeftOutPartitions {
    pub(crate) fn all(&self) -> &[LeftOut] {
        &self.0
    }

    /// Upper bound of their memory.
    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * (size_of::<LeftOut>() + topic_name::LENGTH_MAX)
    }

    pub(super) fn add(&mut self, key: InterestKey, next_offset: i64, now: MonoTime) {
        if self.0.len() < PARTITIONS_MAX && key.topic.len() <= topic_name::LENGTH_MAX {
            self.0.push(LeftOut { key, next_offset, since: now });
        }
    }

    /// Removes partitions that the client reads again, and those that it left out long ago.
    pub(super) fn forget(&mut self, now: MonoTime, added: &Interests) {
        let is_recent = |one: &LeftOut| now.since(one.since) < REMEMBERED_FOR;
        self.0.retain(|one| is_recent(one) && !added.contains_key(&one.key));
    }
}
