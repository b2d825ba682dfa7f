//! Remembers the partitions that a client has recently removed from its fetch session.
//!
//! Java consumers before 4.0, and similar clients, omit a partition from their fetches while they still have buffered records of
//! it. When they have processed those, they want more, but must first wait for the response to their current fetch. So new records
//! in such a partition complete that fetch early, although its response cannot contain them.
//!
//! The client may need longer for its records, or may no longer be assigned the partition. So the delay doubles: each early
//! response comes only when the partition has been omitted twice as long as at the previous one. A client that needs 10 ms for its
//! records gets the next ones after 20 ms at most. A client that has lost the partition gets about ten early responses.

use std::time::Duration;

use ottla_env::MonoTime;
use ottla_metadata::topic_name;

use super::{CachedPartitionKey, CachedPartitions};

/// The first early response comes after this time.
const FIRST_ANSWER: Duration = Duration::from_millis(1);
/// A partition is forgotten after this time. Clients seldom wait for so long, so early responses would not help them.
const REMEMBERED_FOR: Duration = Duration::from_secs(5);
/// Limit for the omitted partitions that one session remembers.
const PARTITIONS_MAX: usize = 1_000;

/// A partition that was left out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeftOut {
    pub(crate) key: CachedPartitionKey,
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

    pub(super) fn add(&mut self, key: CachedPartitionKey, next_offset: i64, now: MonoTime) {
        if self.0.len() < PARTITIONS_MAX && key.topic.len() <= topic_name::LENGTH_MAX {
            self.0.push(LeftOut { key, next_offset, since: now });
        }
    }

    /// Removes partitions that the client reads again, and those that it left out long ago.
    pub(super) fn forget(&mut self, now: MonoTime, added: &CachedPartitions) {
        let is_recent = |one: &LeftOut| now.since(one.since) < REMEMBERED_FOR;
        self.0.retain(|one| is_recent(one) && !added.contains_key(&one.key));
    }
}
