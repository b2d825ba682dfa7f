//! Numbers of records by state and by event, for people.

pub use ottla_protocol::private_fields::QueueCounts;

/// Records by the event that happened to them, for the metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueTotals {
    pub delivered: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    /// Their lock ended without an acknowledgement.
    pub timed_out: u64,
    /// They were rejected, reached the delivery limit, or outlived their time to live.
    pub dead: u64,
    /// The log start passed them before they were finished.
    pub removed: u64,
    /// A header with a time cannot be read.
    pub unreadable: u64,
    /// Their delay was shortened to fit the topic's retention.
    pub shortened: u64,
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
        self.shortened += more.shortened;
    }
}
