//! Measures how long the writes of the write-ahead log take.
//!
//! A *direct append* writes records straight to their segment. A *step* is one iteration of the writer of the write-ahead log
//! (WAL). A *WAL group* is one write to the write-ahead log (WAL).

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_env::Distribution;

/// Network threads write the log themselves only if its writes take at most this long on average.
const INLINE_NANOS_MAX: u64 = 4_000_000;
/// In the moving average, the newest write has a weight of one divided by this.
const AVERAGE_PARTS: u64 = 8;

/// Counts and times the writes of WAL groups, successful or not.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// Number of writes since startup.
    writes: AtomicU64,
    /// Total time of all writes.
    nanos: AtomicU64,
    /// Total time that entries have waited for the direct appends of an earlier step.
    waited_nanos: AtomicU64,
    /// Moving average of the time that one write takes.
    average_nanos: AtomicU64,
    /// The duration of the last step, including its direct appends. `recent_nanos` is the shorter of the last two durations.
    last_nanos: AtomicU64,
    recent_nanos: AtomicU64,
    pub(super) micros: Distribution,
    pub(super) bytes: Distribution,
}

impl Pace {
    /// Adds one write.
    #[inline]
    pub(super) fn note(&self, nanos: u128, bytes: usize) {
        let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
        self.micros.add(nanos / 1000);
        self.bytes.add(bytes as u64);
        // Cap the sample, so that one very slow write, such as the first to a new file, does not dominate the average.
        let nanos = nanos.min(2 * INLINE_NANOS_MAX);
        let average = self.average_nanos.load(Ordering::Relaxed);
        let average = average - average / AVERAGE_PARTS + nanos / AVERAGE_PARTS;
        self.average_nanos.store(average, Ordering::Relaxed);
    }

    /// Notes the time from the beginning of a step until its entries were durable.
    #[inline]
    pub(super) fn note_step(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let before = self.last_nanos.load(Ordering::Relaxed);
        self.last_nanos.store(nanos, Ordering::Relaxed);
        self.recent_nanos.store(before.min(nanos), Ordering::Relaxed);
    }

    /// Records that entries were staged while a step of this duration wrote to segments. On average they have waited for half of
    /// it.
    pub(super) fn note_wait(&self, step: Duration) {
        let nanos = u64::try_from(step.as_nanos() / 2).unwrap_or(u64::MAX);
        self.waited_nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Like [`Pace::sums`], and adds the time that entries have waited for direct appends.
    pub(super) fn delays(&self) -> (u64, Duration) {
        let (writes, time) = self.sums();
        (writes, time + Duration::from_nanos(self.waited_nanos.load(Ordering::Relaxed)))
    }

    /// Whether the disk is fast enough for network threads to write the log themselves.
    #[inline]
    pub(super) fn is_quick(&self) -> bool {
        self.average_nanos.load(Ordering::Relaxed) <= INLINE_NANOS_MAX
    }

    /// The shorter duration of the last two steps.
    pub(super) fn recent(&self) -> Duration {
        Duration::from_nanos(self.recent_nanos.load(Ordering::Relaxed))
    }

    /// The usual time of a write.
    pub(super) fn average(&self) -> Duration {
        Duration::from_nanos(self.average_nanos.load(Ordering::Relaxed))
    }

    /// Number of writes since startup, and their total time.
    pub(crate) fn sums(&self) -> (u64, Duration) {
        let nanos = self.nanos.load(Ordering::Relaxed);
        (self.writes.load(Ordering::Relaxed), Duration::from_nanos(nanos))
    }
}
