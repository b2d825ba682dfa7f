//! The counters of the hosted topics and of the replica fetchers. The broker reads them for its metrics.

use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

mod writers;

pub use writers::{TopicWriters, WriterWatch};

/// The counters of this node's replica fetchers.
#[derive(Default)]
pub struct ReplicationMeters {
    /// Bytes of records from leaders.
    pub bytes_in: Counter,
    fetchers: Mutex<Vec<Weak<FetcherMeter>>>,
}

impl ReplicationMeters {
    pub(crate) fn new_fetcher(&self) -> Arc<FetcherMeter> {
        let meter = Arc::default();
        let mut fetchers = self.fetchers.lock();
        fetchers.retain(|fetcher| fetcher.strong_count() > 0);
        fetchers.push(Arc::downgrade(&meter));
        meter
    }

    /// The fetchers that have partitions, each with a distinct number.
    pub fn fetchers(&self) -> Vec<(usize, Arc<FetcherMeter>)> {
        let fetchers = self.fetchers.lock();
        let alive = fetchers.iter().filter_map(Weak::upgrade).enumerate();
        alive.filter(|(_, fetcher)| fetcher.lag.get() >= 0).collect()
    }
}

/// The traffic of one topic on this node. As in Kafka, a request counts once for each of its partitions.
#[derive(Default)]
pub struct TopicMeters {
    pub produces: Counter,
    pub failed_produces: Counter,
    pub records_in: Counter,
    pub bytes_in: Counter,
    pub bytes_rejected: Counter,
    pub converted: Counter,
    pub fetches: Counter,
    pub failed_fetches: Counter,
    pub bytes_out: Counter,
    /// The recent rates per second of `records_in`, `bytes_in` and `bytes_out`, in this order.
    pub growth: [RecentGrowth; 3],
    pub writers: TopicWriters,
}

/// One replica fetcher.
#[derive(Default)]
pub struct FetcherMeter {
    pub fetches: Counter,
    /// The fetcher's lag in records, or -1 if it has no partitions.
    pub lag: Gauge,
}

impl FetcherMeter {
    pub(crate) fn fetched(&self, lag: i64) {
        self.fetches.add(1);
        self.lag.set(lag);
    }

    /// Notes that the fetcher has no partitions.
    pub(crate) fn rest(&self) {
        self.lag.set(-1);
    }
}

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A number that rises and falls.
#[derive(Debug, Default)]
pub struct Gauge(AtomicI64);

impl Gauge {
    #[inline]
    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    #[inline]
    pub fn add(&self, change: i64) {
        self.0.fetch_add(change, Relaxed);
    }

    pub fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

/// The growth of a counter between the last two samples.
#[derive(Default)]
pub struct RecentGrowth {
    total: AtomicU64,
    /// The rate per second, stored as the bits of an `f32`.
    per_second: AtomicU32,
}

impl RecentGrowth {
    /// Returns the new rate. Only one thread calls this.
    pub fn sample(&self, total: u64, seconds: f32) -> f32 {
        let rate = total.saturating_sub(self.total.load(Relaxed)) as f32 / seconds;
        self.total.store(total, Relaxed);
        self.per_second.store(rate.to_bits(), Relaxed);
        rate
    }

    pub fn per_second(&self) -> f32 {
        f32::from_bits(self.per_second.load(Relaxed))
    }
}

/// Truncates a text that a client has chosen, so that storing it takes bounded memory.
pub fn shortened(text: &str) -> &str {
    const TEXT_BYTES_MAX: usize = 255;
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
