//! Finds how many bytes of bulk work a disk can have in flight while small appends stay quick (ADR 70). It does no I/O.

use std::time::Duration;

/// A limit for bytes in flight, which follows the disk as TCP's congestion window follows a link.
///
/// It grows far more slowly than it shrinks. A cloud volume has an allowance for bursts, so the first megabytes of any load look as
/// if the volume had no limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InFlightWindow {
    bytes: u64,
    bytes_max: u64,
}

impl InFlightWindow {
    pub(crate) fn new(bytes_max: u64) -> InFlightWindow {
        InFlightWindow { bytes: FIRST_BYTES.min(bytes_max), bytes_max }
    }

    /// Ends the limit, until appends wait too long.
    pub(crate) fn open(&mut self) {
        self.bytes = self.bytes_max;
    }

    /// Raises the limit to `bytes_min`, and then multiplies it.
    pub(crate) fn widen(&mut self, factor: f64, bytes_min: u64) {
        self.bytes = ((self.bytes.max(bytes_min) as f64 * factor) as u64).min(self.bytes_max);
    }

    /// `None` if the disk is so quick that it needs no limit.
    pub(crate) fn limit(&self) -> Option<u64> {
        // Without this margin, one slow write would turn the limit on.
        (self.bytes < self.bytes_max / 2).then_some(self.bytes)
    }

    /// Notes that an append has `waited` for the disk while `bulk_bytes` passed.
    pub(crate) fn adjust(&mut self, bulk_bytes: u64, waited: Duration, target: Duration) {
        let bytes = if waited > target {
            (self.bytes as f64 * target.div_duration_f64(waited).max(0.75)) as u64
        } else {
            self.bytes + bulk_bytes.min(2 * self.bytes) / GROWTH_PARTS
        };
        self.bytes = bytes.max(BYTES_MIN).min(self.bytes_max);
    }
}

const FIRST_BYTES: u64 = 512 << 10;
/// One operation of a cloud volume. Bulk work always gets this much, so it never starves.
const BYTES_MIN: u64 = 256 << 10;
/// The window grows by the bytes that pass, divided by this.
const GROWTH_PARTS: u64 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_settles_at_the_bytes_that_the_disk_takes_within_the_target() {
        let settled_kb = |mb_per_second: u64| {
            let mut window = InFlightWindow::new(8 << 20);
            for _ in 0..500 {
                let waited = Duration::from_micros(window.bytes / mb_per_second);
                window.adjust(window.bytes, waited, Duration::from_millis(4));
            }
            window.limit().map(|bytes| (bytes + 25_000) / 100_000 * 100)
        };
        assert_eq!([10, 125, 500, 3000].map(settled_kb), [Some(200), Some(500), Some(2000), None]);
    }
}
