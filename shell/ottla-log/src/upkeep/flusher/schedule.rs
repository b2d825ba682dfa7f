//! Spreads the writes of one flush pass over time. It does no I/O.
//!
//! A pass that writes at full speed fills the disk's queue and occupies a processor, which delays acknowledgements. So a pass
//! writes piece by piece, three times as fast as its records arrived. It also writes the records that arrive meanwhile.

use std::time::Duration;

use ottla_env::MonoTime;

/// A pass writes this many times as fast as its records arrived.
const SPEED_FACTOR: u32 = 3;
/// Upper limit for the planned duration of a pass. If the appends began only recently, the time since the last pass makes their
/// rate look too low, and the pass would be too slow.
const PASS_TIME_MAX: Duration = Duration::from_millis(100);
/// The same for a disk without room for a burst.
const SLOW_PASS_TIME_MAX: Duration = Duration::from_secs(1);
/// A pass of the usual size is written in this many pieces, unless they would be smaller than a page.
const PIECES: u64 = 32;
const PIECE_BYTES_MIN: u64 = 4 << 10;

/// The times at which one pass may write.
#[derive(Debug)]
pub(super) struct FlushSchedule {
    began: MonoTime,
    time: Duration,
    bytes: u64,
    piece_bytes: u64,
    written: u64,
    /// Bytes that were written since the last pause.
    in_piece: u64,
}

impl FlushSchedule {
    /// The schedule for `bytes` that arrived during the time `age`. `usual_bytes` is the size of a typical pass.
    pub(super) fn new(now: MonoTime, bytes: u64, age: Duration, usual_bytes: u64) -> FlushSchedule {
        FlushSchedule {
            began: now,
            time: (age / SPEED_FACTOR).min(PASS_TIME_MAX),
            bytes: bytes.max(1),
            piece_bytes: (usual_bytes / PIECES).max(PIECE_BYTES_MIN),
            written: 0,
            in_piece: 0,
        }
    }

    /// Like [`FlushSchedule::new`], for a disk that other work fills. The pass takes longer, and has smaller pieces.
    pub(super) fn slow(now: MonoTime, bytes: u64, age: Duration, usual_bytes: u64) -> Self {
        let time = (age / SPEED_FACTOR).min(SLOW_PASS_TIME_MAX);
        FlushSchedule { time, ..FlushSchedule::new(now, bytes, age, usual_bytes / 4) }
    }

    /// The size limit for the next write. A pass that is late makes larger writes, which are cheaper.
    pub(super) fn bytes_max(&self, now: MonoTime) -> u64 {
        let is_late = now >= self.due(self.written + self.piece_bytes);
        if is_late { 4 * self.piece_bytes } else { self.piece_bytes }
    }

    /// Notes a write. Returns the pause before the next one.
    pub(super) fn note_write(&mut self, now: MonoTime, bytes: u64) -> Option<Duration> {
        self.written += bytes;
        self.in_piece += bytes;
        if self.in_piece < self.piece_bytes / 2 {
            return None;
        }
        self.in_piece = 0;
        let due = self.due(self.written);
        (now < due).then(|| due.since(now))
    }

    /// The time by which `written` bytes should be written. There are no more pauses once a pass has written twice its planned
    /// bytes.
    fn due(&self, written: u64) -> MonoTime {
        let nanos = self.time.as_nanos() * u128::from(written.min(2 * self.bytes));
        let nanos = u64::try_from(nanos / u128::from(self.bytes)).unwrap_or(u64::MAX);
        self.began + Duration::from_nanos(nanos)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_env::MonoTime;

    use super::FlushSchedule;

    const MIB: u64 = 1 << 20;

    /// Simulates a pass. Returns its duration in ms, and its numbers of pauses and writes. The disk writes one MiB in `disk_ms`.
    fn pass(bytes: u64, age_ms: u64, partitions: u64, disk_ms: u64) -> (u128, u32, u32) {
        let began = MonoTime(7);
        let age = Duration::from_millis(age_ms);
        let mut schedule = FlushSchedule::new(began, bytes, age, 16 * MIB);
        let mut now = began;
        let mut pauses = 0;
        let mut writes = 0;
        for _ in 0..partitions {
            let mut left = bytes / partitions;
            while left > 0 {
                let piece = left.min(schedule.bytes_max(now));
                (left, writes) = (left - piece, writes + 1);
                now = now + Duration::from_nanos(piece * disk_ms * 1_000_000 / MIB);
                if let Some(pause) = schedule.note_write(now, piece) {
                    (now, pauses) = (now + pause, pauses + 1);
                }
            }
        }
        (now.since(began).as_millis(), pauses, writes)
    }

    #[test]
    fn a_pass_pauses_only_while_it_is_ahead_of_the_load() {
        // Each row: (bytes, their age in ms, partitions, ms per MiB), then the expected (ms, pauses, writes).
        let table = [
            ((16 * MIB, 240, 1, 1), (80, 32, 32)),
            ((16 * MIB, 240, 16, 1), (80, 32, 32)),
            ((16 * MIB, 240, 4096, 1), (80, 64, 4096)),
            ((16 * MIB, 10_000, 1, 1), (100, 32, 32)),
            ((16 * MIB, 20, 1, 2), (32, 0, 9)),
            ((MIB / 8, 10_000, 8, 8), (1, 0, 8)),
        ];
        for ((bytes, age_ms, partitions, disk_ms), expected) in table {
            let found = pass(bytes, age_ms, partitions, disk_ms);
            assert_eq!(found, expected, "{bytes} in {age_ms} ms to {partitions}");
        }
    }
}
