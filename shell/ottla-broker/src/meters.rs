//! The counters that the parts of one node add to. `metrics` reads them and gives them their names.
//!
//! Counting is always on. Times are measured only on a monitored node, so a simulated node never reads its clock for
//! them. All distributions of times are in microseconds.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use ottla_env::{Distribution, Env, MonoTime};
use parking_lot::Mutex;

use crate::activity::{ActivityHistory, RecentGrowth};

mod connections;
mod quorum;
mod requests;
mod waits;
mod writers;

pub(crate) use connections::{ConnectionMeter, PeerTraits};
pub(crate) use requests::{ErrorCounts, RequestKind, TimedRequest};
pub(crate) use waits::{AwaitedThing, OpenWait, SlowestReplica};

/// All counters of a node except those of its topics.
#[derive(Default)]
pub(crate) struct NodeMeters {
    clock: OnceLock<Box<dyn Fn() -> MonoTime + Send + Sync>>,
    pub(crate) requests: requests::RequestMeters,
    pub(crate) produce_errors: ErrorCounts,
    pub(crate) fetch_errors: ErrorCounts,
    pub(crate) connections: connections::ConnectionMeters,
    pub(crate) quorum: quorum::QuorumMeters,
    pub(crate) waits: waits::WaitMeters,
    pub(crate) writers: writers::WriterWatch,
    /// Bytes of records from leaders, and to followers.
    pub(crate) replicated_in: Counter,
    pub(crate) replicated_out: Counter,
    pub(crate) isr_shrinks: Counter,
    pub(crate) isr_expands: Counter,
    pub(crate) unclean_elections: Counter,
    pub(crate) metadata_lag_ms: Gauge,
    pub(crate) controller_queue: Distribution,
    pub(crate) controller_work: Distribution,
    pub(crate) history: Mutex<ActivityHistory>,
    fetchers: Mutex<Vec<Weak<FetcherMeter>>>,
}

impl NodeMeters {
    /// Begins to measure times.
    pub(crate) fn start_clock<E: Env>(&self, env: E) {
        self.clock.get_or_init(|| Box::new(move || env.now()));
    }

    pub(crate) fn is_monitored(&self) -> bool {
        self.clock.get().is_some()
    }

    /// `None` if the node is not monitored.
    pub(crate) fn now(&self) -> Option<MonoTime> {
        self.clock.get().map(|clock| clock())
    }

    /// Adds the time since `began` to `times`, and returns the present time.
    pub(crate) fn lap(&self, began: Option<MonoTime>, times: &Distribution) -> Option<MonoTime> {
        let now = self.now()?;
        times.add(micros(now - began?));
        Some(now)
    }

    pub(crate) fn new_fetcher(&self) -> Arc<FetcherMeter> {
        let meter = Arc::default();
        let mut fetchers = self.fetchers.lock();
        fetchers.retain(|fetcher| fetcher.strong_count() > 0);
        fetchers.push(Arc::downgrade(&meter));
        meter
    }

    /// The fetchers that have partitions, each with a distinct number.
    pub(crate) fn fetchers(&self) -> Vec<(usize, Arc<FetcherMeter>)> {
        let fetchers = self.fetchers.lock();
        let alive = fetchers.iter().filter_map(Weak::upgrade).enumerate();
        alive.filter(|(_, fetcher)| fetcher.lag.get() >= 0).collect()
    }
}

/// The traffic of one topic on this node. As in Kafka, a request counts once for each of its partitions.
#[derive(Default)]
pub(crate) struct TopicMeters {
    pub(crate) produces: Counter,
    pub(crate) failed_produces: Counter,
    pub(crate) records_in: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) bytes_rejected: Counter,
    pub(crate) converted: Counter,
    pub(crate) fetches: Counter,
    pub(crate) failed_fetches: Counter,
    pub(crate) bytes_out: Counter,
    /// The recent rates of `records_in`, `bytes_in` and `bytes_out`.
    pub(crate) growth: [RecentGrowth; 3],
    pub(crate) writers: writers::TopicWriters,
}

/// One replica fetcher.
#[derive(Default)]
pub(crate) struct FetcherMeter {
    pub(crate) fetches: Counter,
    /// In records; -1 without partitions.
    pub(crate) lag: Gauge,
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
pub(crate) struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A number that rises and falls.
#[derive(Debug, Default)]
pub(crate) struct Gauge(AtomicI64);

impl Gauge {
    pub(crate) fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }

    fn add(&self, change: i64) {
        self.0.fetch_add(change, Relaxed);
    }

    pub(crate) fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Truncates a text that a client has chosen, so that storing it takes bounded memory.
pub(crate) fn shortened(text: &str) -> &str {
    const TEXT_BYTES_MAX: usize = 255;
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
