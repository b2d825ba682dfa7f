//! Counters of a share partition's records, by state and by event, for metrics and status output. A record is finished once it is
//! accepted or archived.

pub use ottla_protocol::private_fields::QueueCounts;

/// The number of records to which each event has happened, for the metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueTotals {
    pub delivered: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    /// Records whose acquisition lock expired without an acknowledgement.
    pub timed_out: u64,
    /// Records that were rejected, reached the delivery limit, or outlived their time to live.
    pub dead: u64,
    /// Records that fell below the log start offset before they were finished.
    pub removed: u64,
    /// Records whose header with a delay or expiry time cannot be parsed.
    pub unreadable: u64,
    /// Records whose due time is beyond the topic's retention.
    pub beyond_retention: u64,
}

impl std::ops::AddAssign for QueueTotals {
    fn add_assign(&mut self, more: Self) {
        self.delivered += more.delivered;
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.renewed += more.renewed;
        self.timed_out += more.timed_out;
        self.dead += more.dead;
        self.removed += more.removed;
        self.unreadable += more.unreadable;
        self.beyond_retention += more.beyond_retention;
    }
}
