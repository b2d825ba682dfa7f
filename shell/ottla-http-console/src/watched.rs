//! Measurements of the cluster that only some pages need. A thread repeats each one while its page is open, so that trends have no
//! gaps. They are taken with the node's own permissions, so pages must check their user's.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::callers::HttpCaller;
use ottla_client::Admin;
use ottla_client::admin::{
    ClusterStatus, ClusterTraffic, FailedBrokers, GroupSurvey, GroupTrends, TrafficRates,
    TransactionDescription,
};
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::frame;

/// The thread ends, and its memory is freed, if no page has asked for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// A page waits this long for the first measurement.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// An export waits this long for a measurement of its own.
const EXPORT_WAIT_MAX: Duration = Duration::from_secs(50);
/// The pause after a measurement is at least this many times its duration, within a limit.
const PAUSE_FACTOR: u32 = 8;
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The rates are the mean over this many readings.
const READINGS_MAX: usize = 3;

/// The measurements that the routes share.
#[derive(Default)]
pub(super) struct ConsoleWatches {
    pub(super) groups: Arc<MeasureLoop<GroupsMeasurement>>,
    pub(super) traffic: Arc<MeasureLoop<TrafficMeasurement>>,
    pub(super) cluster: Arc<MeasureLoop<ClusterMeasurement>>,
}

pub(super) trait WatchedMeasurement: Sized + Send + Sync + 'static {
    const PAUSE: Duration;

    fn take(
        admin: &Admin<OsEnv>,
        last: Option<&Self>,
    ) -> impl Future<Output = ottla_client::Result<Self>> + Send;
}

pub(super) struct MeasureLoop<T> {
    /// When a page last asked for the measurement. `None` while no thread runs.
    asked: Mutex<Option<MonoTime>>,
    latest: watch::Sender<Option<ottla_client::Result<Arc<T>>>>,
    changed: Notify,
}

impl<T> Default for MeasureLoop<T> {
    fn default() -> Self {
        MeasureLoop {
            asked: Mutex::new(None),
            latest: watch::Sender::new(None),
            changed: Notify::new(),
        }
    }
}

impl<T: WatchedMeasurement> MeasureLoop<T> {
    /// `None` if the first measurement takes a while.
    pub(super) async fn get(self: &Arc<Self>, call: &HttpCall) -> HttpResult<Option<Arc<T>>> {
        let node = call.node()?;
        if self.asked.lock().replace(node.env.now()).is_none() {
            let admin = Admin::new(ottla_on_os::client_of(&node.gateway, &HttpCaller::node()));
            drop(node.env.spawn_dedicated("ottla-watch", Arc::clone(self).repeat(admin)));
        }
        let mut latest = self.latest.subscribe();
        // Wait for two measurements, because the first may have begun before the request, and so may lack a group that the caller
        // knows of.
        let mut changes = latest.clone();
        let fresh = async {
            for _ in 0..2 {
                self.invalidate();
                let _sender_lives = changes.changed().await;
            }
        };
        if frame::is_export(call) && node.env.timeout(EXPORT_WAIT_MAX, fresh).await.is_err() {
            return Err(HttpError::new(503, "the brokers have not all answered yet; try again"));
        }
        let _late = node
            .env
            .timeout(WAIT_MAX, async { latest.wait_for(Option::is_some).await.is_ok() })
            .await;
        let latest = latest.borrow().clone();
        Ok(latest.transpose()?)
    }

    /// Makes the thread measure again at once, because the console has changed the cluster.
    pub(super) fn invalidate(&self) {
        self.changed.notify_one();
    }

    async fn repeat(self: Arc<Self>, admin: Admin<OsEnv>) {
        let env = admin.client().env();
        let mut last = None;
        loop {
            let began = env.now();
            let taken = T::take(&admin, last.as_deref()).await.map(Arc::new);
            // A rate needs two measurements, so the pause before the second one is shorter.
            let least = if last.is_none() { T::PAUSE / 3 } else { T::PAUSE };
            last = taken.clone().ok().or(last);
            drop(self.latest.send_replace(Some(taken)));
            let pause = ((env.now() - began) * PAUSE_FACTOR).clamp(least, PAUSE_MAX);
            let _passed = env.timeout(pause, self.changed.notified()).await;
            let mut asked = self.asked.lock();
            if asked.take_if(|at| env.now() - *at > IDLE_MAX).is_some() {
                return drop(self.latest.send_replace(None));
            }
        }
    }
}

pub(super) struct GroupsMeasurement {
    pub(super) survey: GroupSurvey,
    pub(super) trends: GroupTrends,
}

impl WatchedMeasurement for GroupsMeasurement {
    const PAUSE: Duration = Duration::from_secs(2);

    async fn take(admin: &Admin<OsEnv>, last: Option<&Self>) -> ottla_client::Result<Self> {
        let survey = admin.survey_groups(&|_| true).await?;
        let mut trends = last.map(|last| last.trends.clone()).unwrap_or_default();
        trends.add(&survey, (admin.client().env().now() - MonoTime::default()).as_millis() as i64);
        Ok(GroupsMeasurement { survey, trends })
    }
}

pub(super) struct TrafficMeasurement {
    readings: VecDeque<Arc<ClusterTraffic>>,
    pub(super) rates: TrafficRates,
    pub(super) failed: FailedBrokers,
}

impl TrafficMeasurement {
    /// False after the first reading, whose rates are all zero.
    pub(super) fn has_rates(&self) -> bool {
        self.readings.len() > 1
    }
}

impl WatchedMeasurement for TrafficMeasurement {
    const PAUSE: Duration = Duration::from_secs(2);

    async fn take(admin: &Admin<OsEnv>, last: Option<&Self>) -> ottla_client::Result<Self> {
        let traffic = Arc::new(admin.traffic().await?);
        let mut readings = last.map(|last| last.readings.clone()).unwrap_or_default();
        let rates = traffic.rates_since(readings.front().unwrap_or(&traffic));
        let failed = traffic.failed.clone();
        readings.push_back(traffic);
        readings.drain(..readings.len().saturating_sub(READINGS_MAX));
        Ok(TrafficMeasurement { readings, rates, failed })
    }
}

pub(super) struct ClusterMeasurement {
    pub(super) status: ClusterStatus,
    pub(super) transactions: Vec<TransactionDescription>,
    pub(super) failed: FailedBrokers,
}

impl WatchedMeasurement for ClusterMeasurement {
    /// The pause between two measurements is long, because each one logs in at every node.
    const PAUSE: Duration = Duration::from_secs(4);

    async fn take(admin: &Admin<OsEnv>, _: Option<&Self>) -> ottla_client::Result<Self> {
        let (status, open) = tokio::join!(admin.cluster_status(), admin.open_transactions());
        let (transactions, failed) = open?;
        Ok(ClusterMeasurement { status: status?, transactions, failed })
    }
}

/// One sentence for each broker whose part of `things` is missing.
pub(super) fn gaps(things: &str, failed: &FailedBrokers) -> Vec<String> {
    failed
        .iter()
        .map(|(id, error)| format!("The {things} of broker {id} may be missing: {error}"))
        .collect()
}
