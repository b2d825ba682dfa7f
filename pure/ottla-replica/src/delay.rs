//! Measures how long one replica delays the commit of records that enough other replicas already have.
//!
//! The time is the sum of the scheduled intervals between slow-replica checks, and is not read from the clock. Otherwise a leader
//! whose own process was paused would count that pause as a stall of a follower.

/// The stalls of one replica. A stall is a period in which the replica lags and its log end offset does not advance.
///
/// A replica that lags but keeps advancing does not stall: under full load, one follower is always the slowest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stalls {
    /// The replica's log end offset at the last slow-replica check.
    seen_end: i64,
    current_ms: i32,
    /// The number of consecutive long stalls right before the current one. A stall is long if it lasts for half of
    /// `ottla.replica.delay.max.ms`. A fast write resets the count.
    long_before: u8,
}

impl Stalls {
    pub(crate) fn has_advanced(&self, end: i64) -> bool {
        end != self.seen_end
    }

    /// Records one slow-replica check. `behind_ms` is added to the current stall, unless the replica has advanced.
    pub(crate) fn note(&mut self, end: i64, behind_ms: i32, limit_ms: i32) {
        if self.has_advanced(end) {
            // The checks may miss the beginning of a stall, so a stall that seems a little too short does not reset the count.
            let long_before = match self.current_ms > limit_ms / 4 {
                true => self.long_before.saturating_add(self.is_long(limit_ms).into()),
                false => 0,
            };
            *self = Stalls { seen_end: end, current_ms: 0, long_before };
        } else {
            self.current_ms = self.current_ms.saturating_add(behind_ms);
        }
    }

    fn is_long(&self, limit_ms: i32) -> bool {
        self.current_ms > 0 && self.current_ms >= limit_ms / 2
    }

    /// Whether the current stall has reached the limit, or two consecutive stalls have each reached half of it, as on a slow disk.
    pub(crate) fn is_late(&self, limit_ms: i32) -> bool {
        self.is_long(limit_ms) && (self.current_ms >= limit_ms || self.long_before > 0)
    }

    /// The length of the current stall.
    pub(crate) fn current_ms(&self) -> i32 {
        self.current_ms
    }

    pub(crate) fn long_before(&self) -> u8 {
        self.long_before
    }
}
