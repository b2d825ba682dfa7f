//! Finds the highest rate that a disk has shown, from the writes that it has completed. It does no I/O.
//!
//! A cloud volume saves up its rate for a moment, so a short burst would overstate the rate. Each stretch of writes therefore counts
//! as longer by that moment. The result is a lower bound: it stays far below the disk's limit until something fills the disk.

use ottla_env::MonoTime;

use super::rate_probe::VOLUME_BURST_TIME;

#[derive(Debug, Default)]
pub(crate) struct ProvenRate {
    bytes_per_second: f64,
    /// The beginning of the stretch of writes that may still prove a higher rate, and its bytes.
    since: MonoTime,
    bytes: u64,
}

impl ProvenRate {
    pub(crate) fn bytes_per_second(&self) -> u64 {
        self.bytes_per_second as u64
    }

    /// Notes `bytes` that were sent to the disk at the time `began` or later, and that the disk has written by `now`.
    pub(crate) fn note(&mut self, began: MonoTime, now: MonoTime, bytes: u64) {
        // Writes that were slower than the proven rate would only lower the average of those that follow.
        if (self.bytes as f64) < self.bytes_per_second * began.since(self.since).as_secs_f64()
            || self.bytes == 0
        {
            self.since = began;
            self.bytes = 0;
        }
        self.since = self.since.min(began);
        self.bytes += bytes;
        let time = now.since(self.since) + VOLUME_BURST_TIME;
        self.bytes_per_second = self.bytes_per_second.max(self.bytes as f64 / time.as_secs_f64());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The proven MB/s after phases of (milliseconds, MB/s), with one write in each millisecond.
    fn proven(phases: &[(u64, u64)]) -> u64 {
        let mut proven = ProvenRate::default();
        let mut now = MonoTime::default();
        for &(ms, mb_per_second) in phases {
            for _ in 0..ms {
                let began = now;
                now = now + Duration::from_millis(1);
                proven.note(began, now, 1000 * mb_per_second);
            }
        }
        proven.bytes_per_second().div_ceil(1_000_000)
    }

    #[test]
    fn a_burst_proves_no_more_than_the_volume_has() {
        assert_eq!(proven(&[(1000, 0), (10, 1431), (1000, 131)]), 131);
    }

    #[test]
    fn quiet_times_do_not_lower_the_rate() {
        assert_eq!(proven(&[(400, 262)]), 210);
        assert_eq!(proven(&[(100, 20), (5000, 5), (400, 262), (5000, 5)]), 210);
    }
}
