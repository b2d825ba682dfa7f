//! The metrics and the health of a node. A scrape reads the counters of `meters` and the state of the node's parts. It
//! holds each lock only to copy a few numbers, and none while it writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_env::Env;
use ottla_trees::IndirectSort;

use crate::drivers::peers::BrokerConnections;
use crate::net::budget::Budget;
use crate::node::Node;

mod catalogue;
mod page;
mod recent;
mod reference;

mod cluster;
mod groups;
mod partitions;
mod process;
mod queues;
mod quorum;
mod requests;
mod survey;

mod history;
mod synced;

pub use page::{Dialects, PageOptions};
use page::{MetricsPage, PageSink, PageText};
pub use reference::metrics_reference;

/// Reads the metrics and the health of one node. Writing a page of metrics takes long on a large node and accesses the disk, so do
/// it on a thread that may block.
pub struct Monitor<E: Env> {
    node: Arc<Node<E>>,
    budget: Arc<Budget>,
    recent: recent::RecentPast,
    /// Separate from the coordinators' connections, so that a scrape never delays a transaction.
    peers: Arc<BrokerConnections<E>>,
    started_ms: i64,
    has_caught_up: AtomicBool,
}

impl<E: Env> Monitor<E> {
    pub(crate) fn new(node: Arc<Node<E>>, budget: Arc<Budget>) -> Self {
        let env = node.env.clone();
        node.meters.start_clock(env.clone());
        let started_ms = env.wall_ms().saturating_sub_unsigned(env.now().as_millis());
        let peers = BrokerConnections::new(env, node.config.clone(), Arc::clone(&node.metadata));
        Self {
            node,
            budget,
            recent: Default::default(),
            peers,
            started_ms,
            has_caught_up: false.into(),
        }
    }

    /// # Errors
    /// The reason why this node should get no clients.
    pub fn check_ready(&self) -> Result<(), &'static str> {
        let node = &self.node;
        if node.env.is_node_failed() {
            Err("the node has failed; its log has the reason")
        } else if node.env.is_node_stopping() {
            Err("the node is stopping")
        } else if node.apply_status.is_applying() {
            Err("the node is creating its declared topics")
        } else if self.is_broker() {
            // A broker goes on serving its partitions while the quorum has no leader.
            let is_active = node.metadata.image().brokers.is_active(node.identity.node_id);
            is_active.then_some(()).ok_or("the controller has fenced this broker")
        } else {
            node.raft.watch().borrow().leader.map(drop).ok_or("the metadata quorum has no leader")
        }
    }

    pub fn apply_status(&self) -> &Arc<crate::apply_status::ApplyStatus> {
        &self.node.apply_status
    }

    /// The number of replicas that have yet to join the ISR after the start. Once it is 0 it stays 0.
    ///
    /// Replicas without a leader do not count, because they cannot catch up. Nor do the new replicas of a reassignment.
    pub fn replicas_catching_up(&self) -> usize {
        if self.has_caught_up.load(Ordering::Relaxed) {
            return 0;
        }
        let image = self.node.metadata.image();
        let id = self.node.identity.node_id;
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions.iter());
        let behind = partitions.filter(|(_, partition)| {
            partition.leader >= 0
                && partition.replicas.contains(&id)
                && !partition.isr.contains(&id)
                && !partition.adding_replicas.contains(&id)
        });
        let count = behind.count();
        self.has_caught_up.fetch_or(count == 0, Ordering::Relaxed);
        count
    }

    /// False on a node that is only a controller.
    pub fn is_broker(&self) -> bool {
        self.node.config.get().is_broker()
    }

    /// Whether this node serves the cluster-wide metrics to a scraper that asks all nodes but wants them only once. The live broker
    /// with the lowest id does. Without a controller nobody would notice that this broker is gone, so then every broker does.
    pub fn speaks_for_cluster(&self) -> bool {
        let first = self.node.metadata.image().live_brokers().next().map(|broker| broker.id);
        let has_controller = self.node.lifecycle.hears_controller();
        self.is_broker() && (first == Some(self.node.identity.node_id) || !has_controller)
    }

    /// Writes the metrics of this node.
    pub async fn node_page(&self, options: PageOptions, sink: PageSink<'_>) {
        let mut page = MetricsPage::new(options, sink);
        process::write(self, &mut page);
        quorum::write(self, &mut page);
        requests::write(self, &mut page);
        if self.is_broker() {
            groups::write(&self.node, &mut page).await;
            queues::write(&self.node, &mut page);
            partitions::write(self, &mut page);
        }
        page.finish("node");
    }

    /// Asks all brokers, and writes the offsets and lags of the whole cluster. Only a broker can reach the others.
    pub async fn cluster_page(&self, options: PageOptions, sink: PageSink<'_>) {
        let survey = survey::take(self).await;
        let mut page = MetricsPage::new(options, sink);
        cluster::write(&survey, &mut page);
        page.finish("cluster");
    }

    /// Writes the metrics that clients have pushed to this node (KIP-714).
    pub fn clients_page(&self, options: PageOptions, sink: PageSink<'_>) {
        let mut page = MetricsPage::new(options, sink);
        let reports = self.node.telemetry.reports(self.node.env.now());
        let series =
            reports.iter().flat_map(|report| report.series.iter().map(move |one| (one, report)));
        let mut series: Vec<_> = series.collect();
        series.indirect_sort_by_key(|(((name, _), _), _)| name);
        let mut last = None;
        for (((name, labels), value), report) in series {
            if last.replace(name) != Some(name) {
                page.help(["kafka_client_", name], "Pushed by clients.");
            }
            let labels = report.labels.iter().chain(labels);
            let labels = labels.map(|(label, text)| (label.as_str(), text as &dyn PageText));
            page.line(["kafka_client_", name], labels, value);
        }
        page.finish("clients");
    }
}
