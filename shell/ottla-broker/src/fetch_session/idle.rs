//! Marks the partitions in which a client has all records, so that its fetches can skip them.
//!
//! Usually only a few partitions of a follower or a consumer get records between two of its fetches. If each fetch checked all the
//! others too, the cost of a send would grow with the number of partitions on the broker.
//!
//! A marked partition is treated as if the fetch that marked it were still waiting. It is checked again after each event that wakes
//! a waiting fetch, when a request names it, and when the metadata has changed. Marks also expire, because some changes wake
//! nobody, such as retention, and because a leader must see that its followers are still fetching. A fetch that does not wait
//! checks all partitions, because a producer may get its acknowledgement a moment before the partition reports the change.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_replica_manager::{FetchIsolation, PartitionWatchers};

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

/// The moment at which a fetch began, and its client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FetchStart {
    pub(crate) time: MonoTime,
    /// The next offset of the metadata image.
    pub(crate) metadata_offset: i64,
    /// The next offset of the last image that has changed anything. It may be an image that is about to be published.
    pub(crate) metadata_changed_offset: i64,
    pub(crate) reader: SessionReader,
}

/// The parts of a request that decide whether a partition is idle for its client, and which events wake its fetch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SessionReader {
    /// The id and the broker epoch of a follower.
    pub(crate) follower: Option<(i32, i64)>,
    pub(crate) reads_committed: bool,
    /// The follower must learn of a new high watermark at once.
    pub(crate) awaits_commits: bool,
}

impl FetchStart {
    /// Whether a `later` fetch may use the marks that were set since this one began.
    pub(super) fn has_marks_for(self, later: FetchStart, age_max: Duration) -> bool {
        later.metadata_changed_offset <= self.metadata_offset
            && later.reader == self.reader
            && later.time.since(self.time) < age_max
    }
}

impl SessionReader {
    pub(super) fn isolation(self) -> FetchIsolation {
        match self.follower {
            Some(_) => FetchIsolation::LogEnd,
            None => FetchIsolation::HighWatermark,
        }
    }
}
