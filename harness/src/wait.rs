//! Waits with a limit. There is always at least one attempt.

use std::time::{Duration, Instant};

/// Repeats an attempt until it succeeds. After the limit, returns its last error.
pub fn retry<T, E>(
    limit: Duration,
    pause: Duration,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < limit => std::thread::sleep(pause),
            outcome => return outcome,
        }
    }
}

/// Calls `look` until it returns a value; `None` after the time limit.
pub fn poll<T>(limit: Duration, pause: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    retry(limit, pause, || look().ok_or(())).ok()
}
