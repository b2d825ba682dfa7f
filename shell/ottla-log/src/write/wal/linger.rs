//! Decides whether the WAL writer waits for more records before a step that syncs a segment. It does no I/O.
//!
//! Producers keep a fixed number of requests in flight. If the writer begins at once, the requests split into two halves that
//! alternate, and each half pays for the syncs. So the writer waits for as many bytes as were in flight during the last step, but
//! no longer than these syncs would take. If the bytes do not arrive, it backs off and waits less and less often.
//!
//! A *step* is one iteration of the writer of the write-ahead log (WAL). It syncs a segment if it makes a *direct append*, which
//! writes large records straight to their segment.

use std::time::Duration;

/// With this many bytes in a step, the cost of its syncs hardly matters, so the writer never waits for more.
const STEP_BYTES_ENOUGH: u64 = 1 << 20;
/// The writer stops waiting once the bytes that are still missing are at most the expected bytes divided by this. It does not wait
/// for the exact amount, because requests differ in size.
const MISSING_PARTS: u64 = 16;
/// A step with a direct append is assumed to take this many times as long as a plain write of the write-ahead log.
const WRITES_OF_A_STEP: u32 = 3;
const WAIT_MAX: Duration = Duration::from_millis(2);
/// The longest wait while the disk's bandwidth is the limit. Without the wait, the disk's queue would cost far more.
const BANDWIDTH_WAIT_MAX: Duration = Duration::from_millis(16);
/// Limit for the back-off: the most steps that skip the wait after a wait has timed out.
const SKIPS_MAX: u32 = 64;

/// What the writer has learned about the producers' bytes in flight.
#[derive(Debug, Default)]
pub(super) struct Linger {
    /// Bytes that were not durable at the end of the last step. 0 unless that step synced a segment.
    in_flight: u64,
    skips_left: u32,
    /// How many steps will skip the wait if the next wait times out.
    skips: u32,
}

impl Linger {
    pub(super) fn note_step(&mut self, in_flight: u64) {
        self.in_flight = in_flight;
    }

    /// The bytes to wait for and the longest wait, or `None` to write at once. `write_time` is the usual time of a write of the
    /// log.
    pub(super) fn wait(&mut self, staged: u64, write_time: Duration) -> Option<(u64, Duration)> {
        let in_flight = std::mem::take(&mut self.in_flight).min(STEP_BYTES_ENOUGH);
        let wanted = in_flight - in_flight / MISSING_PARTS;
        if staged >= wanted || self.skips_wait() {
            return None;
        }
        Some((wanted, (write_time * WRITES_OF_A_STEP).min(WAIT_MAX)))
    }

    /// Like [`Linger::wait`], for a step that needs `wanted` bytes so that its records are written only once.
    pub(super) fn wait_for_bandwidth(&mut self, wanted: u64) -> Option<(u64, Duration)> {
        (!self.skips_wait()).then_some((wanted, BANDWIDTH_WAIT_MAX))
    }

    fn skips_wait(&mut self) -> bool {
        let skips = self.skips_left > 0;
        self.skips_left -= u32::from(skips);
        skips
    }

    /// Notes whether the bytes have come in time.
    pub(super) fn note_wait(&mut self, has_come: bool) {
        if has_come {
            self.skips /= 2;
        } else {
            self.skips_left = self.skips;
            self.skips = (2 * self.skips).clamp(1, SKIPS_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::Linger;

    const WRITE: Duration = Duration::from_micros(100);

    #[test]
    fn the_writer_waits_for_the_bytes_of_the_last_step() {
        // Each row: (bytes in flight, bytes staged, time of a write), then the expected wait.
        let table = [
            ((0, 64_000, WRITE), None),
            ((64_000, 63_000, WRITE), None),
            ((640_000, 64_000, WRITE), Some((600_000, 3 * WRITE))),
            ((640_000, 64_000, 100 * WRITE), Some((600_000, 20 * WRITE))),
            ((9_000_000, 1_000_000, WRITE), None),
        ];
        for ((in_flight, staged, write_time), expected) in table {
            let mut linger = Linger::default();
            linger.note_step(in_flight);
            assert_eq!(linger.wait(staged, write_time), expected, "{staged} of {in_flight}");
        }
    }

    #[test]
    fn waits_that_time_out_become_rare() {
        let mut linger = Linger::default();
        let mut waits = |has_come: bool| {
            let step = |_: &u32| {
                linger.note_step(640_000);
                linger.wait(64_000, WRITE).map(|_| linger.note_wait(has_come)).is_some()
            };
            (0..1000).filter(step).count()
        };
        assert_eq!(waits(true), 1000);
        assert_eq!(waits(false), 22);
        assert!(waits(true) > 930, "the producers have become quicker");
    }
}
