//! Rate-limits a warning that peers or clients can cause with every request.

use std::sync::atomic::{AtomicI64, Ordering};

use crate::Env;

const PAUSE_MS: i64 = 10_000;

/// The time of the last warning of one kind.
pub struct WarningPause {
    last_ms: AtomicI64,
}

impl Default for WarningPause {
    fn default() -> Self {
        Self::new()
    }
}

impl WarningPause {
    pub fn new() -> WarningPause {
        WarningPause { last_ms: AtomicI64::new(i64::MIN) }
    }

    /// Whether the warning may be logged. If so, the next one must wait for ten seconds.
    pub fn is_over(&self, env: &impl Env) -> bool {
        let now = i64::try_from(env.now().as_millis()).unwrap_or(i64::MAX);
        let is_over = now >= self.last_ms.load(Ordering::Relaxed).saturating_add(PAUSE_MS);
        if is_over {
            self.last_ms.store(now, Ordering::Relaxed);
        }
        is_over
    }
}
