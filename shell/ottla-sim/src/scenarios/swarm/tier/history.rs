//! The part of a run's history that is about the tier.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;

use ottla_env::MonoTime;
use ottla_protocol::Uuid;

#[derive(Default)]
pub(in super::super) struct TierHistory {
    pub(in super::super) counts: TierCounts,
    pub(super) searches: Vec<TimeSearch>,
    /// Each deleted topic, with the time at which its deletion began.
    pub(in super::super) deleted: Vec<(Uuid, MonoTime)>,
    /// The id of each topic at the end.
    pub(super) ids: BTreeMap<String, Uuid>,
}

/// Counts how much the runs have used tiered storage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TierCounts {
    /// The number of offsets that leaders had only in the tier at the end of a run, and served from there.
    pub evicted: i64,
    /// Records that a client read from the tier before the end.
    pub read: usize,
    /// The number of ListOffsets requests by timestamp whose result was a record in the tier.
    pub found: usize,
}

/// A ListOffsets request by timestamp on the topic `STEADY`, with its result.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeSearch {
    pub(super) partition: i32,
    pub(super) time_ms: i64,
    /// The node had committed all records below this offset before the search.
    pub(super) end: i64,
    /// The offset that the search found, or -1 if there is no such record.
    pub(super) found: i64,
}

impl AddAssign for TierCounts {
    fn add_assign(&mut self, other: TierCounts) {
        self.evicted += other.evicted;
        self.read += other.read;
        self.found += other.found;
    }
}

impl fmt::Display for TierCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TierCounts { evicted, read, found } = self;
        write!(f, "{evicted} offsets evicted and read back; before the end, {read} records read ")?;
        write!(f, "and {found} times found in the tier")
    }
}
