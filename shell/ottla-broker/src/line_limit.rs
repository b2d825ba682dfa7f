//! Limits the lines that clients can cause in a log, so that a flood cannot fill the disk.

use ottla_env::MonoTime;
use ottla_metadata::quota::{QuotaWindow, TokenBucket};
use parking_lot::Mutex;

/// A burst may log as many lines at once as the rate allows in this window.
const BURST: QuotaWindow = QuotaWindow::new(10, 1);

pub(crate) struct LineLimit {
    per_second: f64,
    /// The token bucket, and the number of lines suppressed since the last one that passed.
    bucket: Mutex<(TokenBucket, u64)>,
}

impl LineLimit {
    pub(crate) fn new(per_second: u16) -> LineLimit {
        LineLimit { per_second: per_second.into(), bucket: Mutex::default() }
    }

    /// Returns the number of lines left out before this one, or `None` if this one must be left out too.
    pub(crate) fn pass(&self, now: MonoTime) -> Option<u64> {
        let (bucket, left_out) = &mut *self.bucket.lock();
        if bucket.wait_ms(BURST, now.as_millis(), self.per_second) > 0 {
            *left_out += 1;
            return None;
        }
        bucket.take(now.as_millis(), self.per_second, 1.0);
        Some(std::mem::take(left_out))
    }
}
