//! The counters that the parts of one node add to. `metrics` reads them and gives them their names.
//!
//! Counting is always on. Times are measured only on a monitored node, so a simulated node never reads its clock for
//! them. All distributions of times are in microseconds.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_env::{Distribution, Env, MonoTime};
pub(crate) use ottla_replica_manager::meters::{Counter, Gauge, TopicMeters, shortened};
use ottla_replica_manager::meters::{ReplicationMeters, WriterWatch};
use parking_lot::Mutex;

use crate::activity::ActivityHistory;

mod connections;
mod quorum;
mod requests;
mod waits;

pub(crate) use connections::{ConnectionMeter, PeerTraits};
pub(crate) use requests::{ErrorCounts, RequestKind, TimedRequest};
pub(crate) use waits::{AwaitedThing, OpenWait};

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
    pub(crate) writers: WriterWatch,
    pub(crate) replication: Arc<ReplicationMeters>,
    /// Bytes of records for followers.
    pub(crate) replicated_out: Counter,
    pub(crate) isr_shrinks: Counter,
    pub(crate) isr_expands: Counter,
    pub(crate) unclean_elections: Counter,
    pub(crate) metadata_lag_ms: Gauge,
    pub(crate) controller_queue: Distribution,
    pub(crate) controller_work: Distribution,
    pub(crate) history: Mutex<ActivityHistory>,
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
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
