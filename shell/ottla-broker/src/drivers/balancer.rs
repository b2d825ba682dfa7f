//! Runs the balancer, which evens out replicas and leaders, while this node is the active controller (ADR 49). It is a separate
//! task, and plans on the blocking pool. The controller only sees the few reassignments that result from each round.
//!
//! In each *round* the balancer asks the brokers for their load, plans replica moves, and starts them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_balance::{BalanceReport, Balancer, BalancerSettings, BrokerLoad};
use ottla_config::BalanceMode;
use ottla_env::{Env, Task};
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_trees::CollectTree;

use super::NodeHandles;
use super::controller::ControllerDriver;
use super::metadata::MetadataDriver;
use super::peers::BrokerConnections;
use crate::config::ConfigCell;

mod begin;
mod view;

/// The pause after a round that has started moves. `WAITING_PAUSE` is the pause after a round that only waited for moves in
/// progress.
const BEGUN_PAUSE: Duration = Duration::from_millis(500);
const WAITING_PAUSE: Duration = Duration::from_secs(2);
/// Such a pause is at least this many times as long as its round, so a large cluster does not keep a core busy.
const PAUSE_FACTOR: u32 = 4;
/// The extra time that a broker gets to report its load, in addition to the usual request timeout.
const REPORT_TIME_LIMIT: Duration = Duration::from_secs(3);

struct BalancerDriver<E: Env> {
    env: E,
    config: ConfigCell,
    metadata: Arc<MetadataDriver<E>>,
    controller: Arc<ControllerDriver<E>>,
    peers: Arc<BrokerConnections<E>>,
}

/// Starts the task. It sleeps unless this node is the active controller.
pub(crate) fn start<E: Env>(
    handles: &NodeHandles<E>,
    metadata: &Arc<MetadataDriver<E>>,
    controller: &Arc<ControllerDriver<E>>,
) -> Task {
    let env = handles.env.clone();
    let config = handles.config.clone();
    let peers = BrokerConnections::with_lanes(env.clone(), config.clone(), Arc::clone(metadata), 1);
    let metadata = Arc::clone(metadata);
    let controller = Arc::clone(controller);
    let driver = BalancerDriver { env, config, metadata, controller, peers };
    handles.env.spawn_lasting("balancer", driver.run())
}

impl<E: Env> BalancerDriver<E> {
    /// Runs until it is aborted. A new balancer is created each time this node becomes the active controller.
    async fn run(self) {
        let mut active = self.controller.watch_active();
        loop {
            let is_active = active.borrow_and_update().is_some();
            *self.controller.balance_report.lock() = BalanceReport::default();
            *self.controller.balance_history.lock() = None;
            tokio::select! {
                biased;
                changed = active.changed() => if changed.is_err() { return },
                () = self.lead(), if is_active => return,
            }
        }
    }

    /// Watches the brokers, and runs a round of balancing when one is due. Returns only if the node stops.
    async fn lead(&self) {
        let mut images = self.metadata.watch_image();
        let mut configs = self.config.watch();
        let mut balancer = Balancer::default();
        let mut last = self.env.now();
        let mut pause = Duration::MAX;
        let mut mode = self.config.get().ottla.balance;
        loop {
            let image = Arc::clone(&images.borrow_and_update());
            self.observe(&mut balancer, &image);
            let config = Arc::clone(&configs.borrow_and_update());
            if std::mem::replace(&mut mode, config.ottla.balance) != mode {
                *self.controller.balance_report.lock() = BalanceReport::default();
                pause = BEGUN_PAUSE;
            }
            let interval = Duration::from_millis(config.ottla.balance_interval_ms.unsigned_abs());
            let left = pause.min(interval).saturating_sub(self.env.now().since(last));
            if mode != BalanceMode::Off && left.is_zero() {
                let began = self.env.now();
                let Some(next) = self.round(&mut balancer).await else { return };
                last = self.env.now();
                pause = next.max(last.since(began) * PAUSE_FACTOR);
                continue;
            }
            drop(image);
            tokio::select! {
                biased;
                changed = images.changed() => if changed.is_err() { return },
                changed = configs.changed() => if changed.is_err() { return },
                () = self.env.sleep(left), if mode != BalanceMode::Off => {}
            }
        }
    }

    fn observe(&self, balancer: &mut Balancer, image: &MetadataImage) {
        let brokers = image.brokers.iter().map(|one| (one.id, one.epoch, one.is_active()));
        balancer.observe(self.now_ms(), brokers);
    }

    fn now_ms(&self) -> i64 {
        i64::try_from(self.env.now().as_millis()).unwrap_or(i64::MAX)
    }

    /// Asks the brokers, plans, and begins moves. Returns the longest pause before the next round, or `None` if the node
    /// stops.
    async fn round(&self, balancer: &mut Balancer) -> Option<Duration> {
        // If the whole cluster has only one data directory, no replica can move. Do not ask for load reports then, because a single
        // node may lack the credentials to connect to itself.
        let dirs = |broker: &BrokerRegistration| broker.log_dirs.len().max(1);
        if self.metadata.image().brokers.iter().map(dirs).sum::<usize>() < 2 {
            let idle = BalanceReport { has_planned: true, ..BalanceReport::default() };
            *self.controller.balance_report.lock() = idle;
            return Some(Duration::MAX);
        }
        let (loads, failures) = self.loads().await;
        let slow = self.controller.slow_brokers().await;
        // The image is taken after the reports, so that it contains every move that they may show.
        let image = self.metadata.image();
        let config = self.config.get();
        self.observe(balancer, &image);
        let pace = BalancerSettings {
            acts: config.ottla.balance == BalanceMode::On,
            interval_ms: config.ottla.balance_interval_ms,
            absent_ms: config.ottla.balance_absent_ms,
        };
        let mut lent = std::mem::take(balancer);
        let planned = Arc::clone(&image);
        let now_ms = self.now_ms();
        let planning = self.env.run_blocking(move || {
            let view = view::of(&planned, &config, &loads, &slow);
            let notes = loads.into_iter().map(|(id, load)| (id, load.notes)).collect_map();
            let round = lent.round(now_ms, pace, view, notes);
            (lent, round)
        });
        let (returned, mut round) = planning.await.ok()?;
        *balancer = returned;
        round.report.waits.extend(failures);
        self.publish(round.report, pace);
        *self.controller.balance_history.lock() = Some(Arc::new(round.history));
        let begun = self.carry_out(&image, round.begin, &round.cancel).await;
        let pause = match (begun.is_empty(), round.is_busy) {
            (false, _) => BEGUN_PAUSE,
            (true, true) => WAITING_PAUSE,
            (true, false) => Duration::MAX,
        };
        begun.into_iter().for_each(|one| balancer.note_begun(self.now_ms(), one));
        Some(pause)
    }

    /// The load reports of the unfenced brokers, and an error message for each broker that sent none.
    async fn loads(&self) -> (BTreeMap<i32, BrokerLoad>, Vec<String>) {
        let ids: Vec<i32> = self.metadata.image().live_brokers().map(|broker| broker.id).collect();
        let answers = join_all(ids.clone().into_iter().map(|id| self.load(id))).await;
        let mut loads = BTreeMap::new();
        let mut failures = Vec::new();
        for (id, answer) in ids.into_iter().zip(answers) {
            match answer {
                Ok(load) => drop(loads.insert(id, load)),
                Err(cause) => failures.push(format!("Broker {id} gave no report: {cause}.")),
            }
        }
        (loads, failures)
    }

    async fn load(&self, broker: i32) -> Result<BrokerLoad, String> {
        let peer = self.peers.connection(broker, 0).await;
        let peer = peer.ok_or("the controller cannot connect to its listener for brokers")?;
        let version =
            peer.version_of::<DescribeLogDirsRequest>().map_err(|error| error.to_string())?;
        let answer = peer.call(&BrokerLoad::question(version), REPORT_TIME_LIMIT).await;
        BrokerLoad::of(answer.map_err(|error| error.to_string())?)
    }

    /// Stores the report for the console. If balancing is on, warns once about a problem that the balancer cannot fix.
    fn publish(&self, report: BalanceReport, pace: BalancerSettings) {
        let mut last = self.controller.balance_report.lock();
        let is_new = pace.acts && last.hindrances.is_empty();
        if is_new && let Some(first) = report.hindrances.first() {
            tracing::warn!(cases = report.hindrances_total, "the balancer cannot help: {first}");
        }
        *last = report;
    }
}
