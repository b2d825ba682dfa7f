//! The two clocks of a coordinator's state machine. The driver reads them and passes the time in.

/// One moment on both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Now {
    /// Monotonic clock in milliseconds, for timers. Its starting point is arbitrary: only differences mean something.
    pub mono_ms: i64,
    /// Wall clock in milliseconds since 1970, for timestamps in records. It may jump.
    pub wall_ms: i64,
}

/// The two clocks may drift apart by this much without it counting as a jump, because the wall clock is adjusted all the time.
const DRIFT_MAX_MS: i64 = 60_000;

impl Now {
    /// Whether the wall clock has moved much further than the monotonic clock since `earlier`. It may then be wrong for a while, so
    /// it must not be used to expire data.
    pub(crate) fn has_jumped_since(self, earlier: Now) -> bool {
        let wall_ms = self.wall_ms.saturating_sub(earlier.wall_ms);
        let mono_ms = self.mono_ms.saturating_sub(earlier.mono_ms);
        wall_ms.saturating_sub(mono_ms) > DRIFT_MAX_MS
    }
}
