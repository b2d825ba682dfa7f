//! How long one replica holds up records that enough others have.
//!
//! Time is counted in the leader's looks, not by the clock. Otherwise a leader that was paused itself would blame the
//! follower that happened to be second.

/// The times in which a replica is behind and stores nothing.
///
/// A replica that is far behind but stores all the time is no case: under full load one follower is always the last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Stalls {
    /// Its position at the last look.
    seen_end: i64,
    current_ms: i32,
    /// Stalls of half the limit or more that came before this one, without a quick write between them.
    long_before: u8,
}

impl Stalls {
    pub(crate) fn has_advanced(&self, end: i64) -> bool {
        end != self.seen_end
    }

    /// Notes a look. `behind_ms` counts unless the replica has advanced.
    pub(crate) fn note(&mut self, end: i64, behind_ms: i32, limit_ms: i32) {
        if self.has_advanced(end) {
            // The looks may miss the beginning of a stall, so one that seems a little shorter does not end the row.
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

    /// One stall has lasted for the limit, or two in a row for half of it each, as on a slow disk.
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
