//! How long one replica holds up records that enough others have, and when it may return to the ISR.
//!
//! Time is counted in the leader's looks, not by the clock. Otherwise a leader that was paused itself would blame the
//! follower that happened to be second.

/// A follower that has left the ISR for its delays keeps up for this long before it returns.
const PROBATION_MS: i32 = 2000;
/// The probation doubles with each return that ends in another delay, at most so many times.
const DOUBLINGS_MAX: u8 = 4;
/// After this time without a removal, the probation is short again.
const FORGIVEN_MS: i64 = 300_000;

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

    pub(crate) fn long_before(&self) -> u8 {
        self.long_before
    }
}

/// The time for which a follower outside the ISR must keep up before it counts again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Probation {
    left_ms: i32,
    /// The others had the records below this offset `owed_ms` ago.
    owed_end: i64,
    owed_ms: i32,
    doublings: u8,
    removed_at_ms: Option<i64>,
}

impl Probation {
    pub(crate) fn is_running(&self) -> bool {
        self.left_ms > 0
    }

    /// The leader asks to remove the follower from the ISR.
    pub(crate) fn begin(&mut self, now_ms: i64) {
        let is_repeated = self.removed_at_ms.is_some_and(|at| now_ms - at < FORGIVEN_MS);
        self.doublings = if is_repeated { (self.doublings + 1).min(DOUBLINGS_MAX) } else { 0 };
        self.removed_at_ms = Some(now_ms);
        self.restart();
    }

    pub(crate) fn restart(&mut self) {
        self.left_ms = PROBATION_MS << self.doublings;
    }

    pub(crate) fn end(&mut self) {
        self.left_ms = 0;
        self.owed_ms = 0;
    }

    /// Notes a look at which the others have the records below `others_end`.
    pub(crate) fn note(&mut self, end: i64, others_end: i64, pause_ms: i32, limit_ms: i32) {
        if end >= self.owed_end {
            self.owed_end = others_end;
            self.owed_ms = 0;
        } else {
            self.owed_ms = self.owed_ms.saturating_add(pause_ms);
        }
        if self.owed_ms >= limit_ms {
            self.restart();
        } else {
            self.left_ms = (self.left_ms - pause_ms).max(0);
        }
    }
}
