//! Marks the partitions in which a client has all records, so that its fetches can skip them.
//!
//! Usually only a few partitions of a follower or a consumer get records between two of its fetches. If each fetch checked all the
//! others too, the cost of a send would grow with the number of partitions on the broker.
//!
//! A marked partition is treated as if the fetch that marked it were still waiting. It is checked again after each event that wakes
//! a waiting fetch, when a request names it, and when the metadata has changed. Marks also expire, because some changes wake
//! nobody, such as retention, and because a leader must see that its followers are still fetching.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_replica_manager::PartitionWatchers;

/// Says that a partition had no records for the client.
#[derive(Clone)]
pub(crate) struct IdleMark {
    pub(crate) watchers: Arc<PartitionWatchers>,
    /// The partition's count of changes from before it was checked.
    pub(crate) changes: u32,
}

impl IdleMark {
    #[inline]
    pub(crate) fn holds(&self) -> bool {
        self.watchers.changes() == self.changes
    }
}

impl fmt::Debug for IdleMark {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("IdleMark").field("changes", &self.changes).finish_non_exhaustive()
    }
}

/// The moment at which a fetch began.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchStart {
    pub(crate) time: MonoTime,
    /// The next offset of the metadata image.
    pub(crate) metadata_offset: i64,
}

impl FetchStart {
    /// Whether a `later` fetch, which waits for at most `max_wait`, may use the marks that were set since this one began.
    pub(super) fn has_marks_for(self, later: FetchStart, max_wait: Duration) -> bool {
        later.metadata_offset == self.metadata_offset
            && later.time.since(self.time) < max_wait.min(AGE_MAX)
    }
}

const AGE_MAX: Duration = Duration::from_millis(100);
