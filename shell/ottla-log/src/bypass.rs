//! Decides whether writes of segments bypass the page cache (ADR 24). Pure.
//!
//! New pages of the cache cost more processor time than all other work on a large batch. They pay only if somebody reads
//! them. So a write bypasses the cache if the load is heavy, the disk is quick, and no reader of the partition is behind.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::lazy::Lazy;

/// The load and the disk are judged once in so many bytes.
const WINDOW_BYTES: u64 = 16 << 20;
/// A load is heavy from this many bytes a second on. Below, the cache costs little and holds records for long.
const HEAVY_RATE: u64 = 64_000_000;
/// Direct writes must reach this many bytes a second. A slower disk has no time left for readers, and takes many writes
/// from the cache at once more quickly.
const QUICK_RATE: u64 = 160_000_000;
/// Least and longest time without direct writes after slow ones. It doubles while the disk stays slow.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// A reader counts for this long. That is twice the default of `max.poll.interval.ms`.
const READER_TIME: Duration = Duration::from_secs(600);
/// The consumers of a partition are behind if it has got this many bytes since one of them has read.
const UNREAD_BYTES_MAX: u64 = 8 << 20;

/// The load of a data directory, and the speed of its direct writes.
#[derive(Debug)]
pub(crate) struct Bypass {
    /// The time and the position of the write-ahead log when the load was last judged.
    judged: (MonoTime, u64),
    is_heavy: bool,
    /// A recovery writes as fast as it can, although the log's position stands still.
    pub(crate) is_replaying: bool,
    /// Bytes and time of the direct writes since the disk was last judged.
    written: (u64, Duration),
    paused_until: MonoTime,
    next_pause: Duration,
}

impl Bypass {
    pub(crate) fn new(now: MonoTime, lsn: u64) -> Bypass {
        Bypass {
            judged: (now, lsn),
            is_heavy: false,
            is_replaying: false,
            written: (0, Duration::ZERO),
            paused_until: now,
            next_pause: PAUSE_MIN,
        }
    }

    /// Whether load and disk speak for direct writes. `lsn` is the durable position.
    pub(crate) fn pays(&mut self, now: MonoTime, lsn: u64) -> bool {
        let (time, bytes) = (now.since(self.judged.0), lsn.saturating_sub(self.judged.1));
        if bytes >= WINDOW_BYTES || !reaches(HEAVY_RATE, WINDOW_BYTES, time) {
            (self.judged, self.is_heavy) = ((now, lsn), reaches(HEAVY_RATE, bytes, time));
        }
        (self.is_heavy || self.is_replaying) && now >= self.paused_until
    }

    /// Notes a direct write that ends now.
    pub(crate) fn note_write(&mut self, now: MonoTime, bytes: u64, time: Duration) {
        let (bytes, time) = (self.written.0 + bytes, self.written.1 + time);
        self.written = (bytes, time);
        if bytes < WINDOW_BYTES {
            return;
        }
        self.written = (0, Duration::ZERO);
        if reaches(QUICK_RATE, bytes, time) {
            self.next_pause = PAUSE_MIN;
        } else {
            self.paused_until = now + self.next_pause;
            self.next_pause = (2 * self.next_pause).min(PAUSE_MAX);
        }
    }
}

/// Whether so many bytes in this time are at least `rate` a second.
fn reaches(rate: u64, bytes: u64, time: Duration) -> bool {
    u128::from(bytes) * 1_000_000 >= u128::from(rate) * time.as_micros()
}

/// The readers of a partition. A read only sets a flag; the next write looks at the clock.
#[derive(Debug)]
pub(crate) struct Readers {
    /// A consumer has read from memory.
    pub(crate) has_consumed: bool,
    /// A consumer, a follower or the node itself has read from the segments.
    pub(crate) has_read_files: bool,
    known: Lazy<KnownReaders>,
}

#[derive(Debug, Default)]
struct KnownReaders {
    /// The partition has consumers until then.
    consumed_until: MonoTime,
    /// Bytes that were written since a consumer has read.
    unread_bytes: u64,
    /// A reader is behind until then.
    behind_until: MonoTime,
}

impl crate::lazy::Empty for KnownReaders {
    const EMPTY: &'static KnownReaders =
        &KnownReaders { consumed_until: MonoTime(0), unread_bytes: 0, behind_until: MonoTime(0) };
}

impl Readers {
    pub(crate) const fn new() -> Readers {
        Readers { has_consumed: false, has_read_files: false, known: Lazy::new() }
    }

    /// Whether a reader will probably want the next records from the segments: it has done so lately, or all consumers
    /// pause.
    pub(crate) fn are_behind(&mut self, now: MonoTime) -> bool {
        if std::mem::take(&mut self.has_read_files) {
            self.known.behind_until = now + READER_TIME;
        }
        if std::mem::take(&mut self.has_consumed) {
            (self.known.consumed_until, self.known.unread_bytes) = (now + READER_TIME, 0);
        }
        let KnownReaders { consumed_until, unread_bytes, behind_until } = *self.known;
        now < behind_until || now < consumed_until && unread_bytes >= UNREAD_BYTES_MAX
    }

    /// Notes bytes that were written to the segments.
    pub(crate) fn note_write(&mut self, bytes: u64) {
        if let Some(known) = self.known.existing() {
            known.unread_bytes += bytes;
        }
    }
}

#[cfg(test)]
mod tests;
