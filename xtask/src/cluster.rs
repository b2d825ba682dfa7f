//! A cluster of real processes, of Ottla, Apache Kafka or both, for `chaos`, `mixed` and `conformance --nodes`.

pub(crate) mod admin;
pub(crate) mod disks;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod replicas;
pub(crate) mod wire;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin::{ListedPartition, ListedTopic, PlannedTopic, TopicRef};
use disks::NodeDisk;
use network::TestNetwork;
use node::{ClusterNode, NodeSpec};
use wire::{RequestFailure, WireResult};

/// Limit for a cluster to answer after a start.
const START_LIMIT: Duration = Duration::from_secs(90);
/// Limit for the creation of a topic, also one with thousands of partitions.
const CREATE_LIMIT: Duration = Duration::from_secs(35);
/// Pause between two checks of the cluster's state.
const PAUSE: Duration = Duration::from_millis(50);

/// The nodes, numbered from 1, and their network.
pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<ClusterNode>,
    pub(crate) network: TestNetwork,
    /// One disk for each node, or none at all.
    pub(crate) disks: Vec<NodeDisk>,
    /// Number of replicas that were moved to another log directory.
    pub(crate) moved_between_dirs: usize,
}

impl TestCluster {
    /// Writes the settings of all nodes. `more` override the usual ones. With `own_disks`, nodes get disks that can
    /// lose unsynced data, if the machine allows it.
    pub(crate) fn prepare(
        node_specs: &[NodeSpec],
        network: TestNetwork,
        folder: &Path,
        more: &[String],
        own_disks: bool,
    ) -> Result<TestCluster, String> {
        let node = |(node_spec, id): (&NodeSpec, u16)| {
            ClusterNode::new(id, node_spec.clone(), &network, folder)
        };
        let nodes: Vec<ClusterNode> = node_specs.iter().zip(1..).map(node).collect();
        let places: Vec<PathBuf> = nodes.iter().map(ClusterNode::disk).collect();
        let disks = if own_disks { disks::make(&places) } else { Vec::new() };
        let cluster = TestCluster { nodes, network, disks, moved_between_dirs: 0 };
        for node in &cluster.nodes {
            node.prepare(&cluster.properties(node, more))?;
        }
        Ok(cluster)
    }

    fn properties(&self, node: &ClusterNode, more: &[String]) -> String {
        let controllers = self.nodes.iter().filter(|node| node.node_spec.is_controller);
        let voter =
            |node: &ClusterNode| format!("{}@{}", node.id, self.network.controller(node.id));
        let voters: Vec<String> = controllers.map(voter).collect();
        let client = self.network.address(node.id);
        let controller = self.network.controller(node.id);
        let (roles, listeners) = match (node.node_spec.is_broker, node.node_spec.is_controller) {
            (true, true) => {
                ("broker,controller", format!("PLAINTEXT://{client},CONTROLLER://{controller}"))
            }
            (true, false) => ("broker", format!("PLAINTEXT://{client}")),
            (false, _) => ("controller", format!("CONTROLLER://{controller}")),
        };
        let brokers = self.brokers().count();
        let factor = brokers.min(3).to_string();
        let in_sync = brokers.min(2).to_string();
        let data: Vec<String> =
            node.data().iter().map(|directory| directory.display().to_string()).collect();
        let id = node.id.to_string();
        let voters = voters.join(",");
        let data = data.join(",");
        let mut settings = vec![
            ("node.id", id.as_str()),
            ("process.roles", roles),
            ("listeners", &listeners),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
            ("controller.quorum.voters", &voters),
            ("log.dirs", &data),
            ("offsets.topic.num.partitions", "3"),
            ("offsets.topic.replication.factor", &factor),
            ("transaction.state.log.replication.factor", &factor),
            ("transaction.state.log.min.isr", &in_sync),
            ("share.coordinator.state.topic.replication.factor", &factor),
            ("share.coordinator.state.topic.min.isr", &in_sync),
            ("default.replication.factor", &factor),
            ("min.insync.replicas", &in_sync),
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.min.session.timeout.ms", "1000"),
        ];
        for (key, value) in more.iter().filter_map(|setting| setting.split_once('=')) {
            settings.retain(|(other, _)| *other != key);
            settings.push((key, value));
        }
        settings.iter().map(|(key, value)| format!("{key}={value}\n")).collect()
    }

    pub(crate) fn len(&self) -> u16 {
        self.nodes.len() as u16
    }

    pub(crate) fn node(&mut self, id: u16) -> &mut ClusterNode {
        &mut self.nodes[usize::from(id) - 1]
    }

    pub(crate) fn brokers(&self) -> impl Iterator<Item = &ClusterNode> {
        self.nodes.iter().filter(|node| node.node_spec.is_broker)
    }

    /// host:port of the brokers, in the order of their ids.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.brokers().map(|node| node.address.clone()).collect()
    }

    pub(crate) fn broker_ids(&self) -> Vec<i32> {
        self.brokers().map(|node| i32::from(node.id)).collect()
    }

    /// host:port of every broker, separated by commas.
    pub(crate) fn bootstrap(&self) -> String {
        self.addresses().join(",")
    }

    /// Starts all nodes and waits until every broker knows every other.
    pub(crate) fn start(&mut self) -> Result<Duration, String> {
        let start = Instant::now();
        self.spawn_missing()?;
        self.await_brokers(START_LIMIT)?;
        Ok(start.elapsed())
    }

    /// Starts the nodes that do not run, without waiting for them to serve.
    pub(crate) fn spawn_missing(&mut self) -> Result<(), String> {
        let mut missing = self.nodes.iter_mut().filter(|node| !node.is_running());
        missing.try_for_each(|node| node.spawn(&self.network))
    }

    pub(crate) fn spawn(&mut self, id: u16) -> Result<(), String> {
        self.nodes[usize::from(id) - 1].spawn(&self.network)
    }

    pub(crate) fn kill_all(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.kill());
    }

    /// Kills a node and discards data that it has not synced.
    pub(crate) fn lose_power(&mut self, id: u16) -> Result<(), String> {
        self.node(id).kill();
        self.disks[usize::from(id) - 1].lose_power()
    }

    /// Fails if a node ended unexpectedly.
    pub(crate) fn check(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().try_for_each(|node| node.check())
    }

    /// Repeats an attempt until it succeeds, the limit has passed, or a node has ended unexpectedly.
    fn retry(
        &mut self,
        limit: Duration,
        mut attempt: impl FnMut(&TestCluster) -> Result<(), String>,
    ) -> Result<(), String> {
        harness::retry(limit, PAUSE, || match self.check() {
            Ok(()) => attempt(self).map(Ok),
            ended => Ok(ended),
        })?
    }

    /// Waits until every broker knows all others as alive.
    pub(crate) fn await_brokers(&mut self, limit: Duration) -> Result<(), String> {
        let all = self.broker_ids();
        let waited = self.retry(limit, |cluster| {
            let answers = cluster.brokers().map(|node| (node.id, admin::brokers(&node.address)));
            let wrong = answers.filter(|(_, known)| known.as_ref() != Ok(&all));
            let missing: Vec<_> =
                wrong.map(|(id, known)| format!("node {id}: {known:?}")).collect();
            if missing.is_empty() {
                return Ok(());
            }
            Err(format!("not all brokers know each other after {limit:?}: {}", missing.join("; ")))
        });
        let logs = self.nodes.iter().map(|node| format!("\nnode {}:\n{}", node.id, node.last()));
        waited.map_err(|error| error + &logs.collect::<String>())
    }

    /// Waits until every partition has a leader and all of its replicas in sync. Returns the time it took.
    pub(crate) fn await_in_sync(&mut self, limit: Duration) -> Result<Duration, String> {
        let start = Instant::now();
        self.retry(limit, |cluster| {
            let behind: Vec<String> = (cluster.partitions()?.iter())
                .filter(|p| p.leader < 0 || p.isr.len() < p.replicas.len())
                .map(|p| format!("{}-{} {:?} of {:?}", p.topic, p.partition, p.isr, p.replicas))
                .collect();
            if behind.is_empty() {
                return Ok(());
            }
            let count = behind.len();
            let first = behind[..behind.len().min(5)].join("; ");
            Err(format!(
                "{count} partitions are not in sync {limit:?} after the disturbance: {first}"
            ))
        })?;
        Ok(start.elapsed())
    }

    /// The result of the first running broker for which a request succeeds.
    pub(crate) fn ask<T>(&self, request: impl Fn(&str) -> WireResult<T>) -> Result<T, String> {
        let mut last = "no broker runs".to_string();
        for node in self.brokers().filter(|node| node.is_running()) {
            match request(&node.address) {
                Ok(found) => return Ok(found),
                Err(failure) => last = format!("node {}: {failure:?}", node.id),
            }
        }
        Err(last)
    }

    /// State of all partitions.
    pub(crate) fn partitions(&self) -> Result<Vec<ListedPartition>, String> {
        self.ask(admin::partitions)
    }

    pub(crate) fn describe(&self, topic: &str) -> Result<ListedTopic, String> {
        self.ask(|address| admin::describe(address, TopicRef::Name(topic)))
    }

    /// Creates a topic, and retries until the cluster has it. The replication factor is capped at the number of brokers.
    pub(crate) fn create_topic(&mut self, mut topic: PlannedTopic) -> Result<(), String> {
        topic.replicas = topic.replicas.min(self.brokers().count() as i16);
        let create = |address: &str| match admin::create(address, &topic, CREATE_LIMIT) {
            Ok(_) | Err(RequestFailure::Refused(admin::TOPIC_EXISTS, _)) => Ok(()),
            Err(failure) => Err(failure),
        };
        let created = self.retry(START_LIMIT, |cluster| cluster.ask(create));
        created.map_err(|error| format!("topic {}: {error}", topic.name))
    }

    /// Moves a node's replicas of a topic to its other log directory. Requests that the node rejects are not repeated.
    pub(crate) fn move_between_dirs(&mut self, id: u16, topic: &str, partitions: i32) {
        let Some(node) = self.nodes.iter().find(|node| node.id == id) else { return };
        let directories = node.data();
        let moved = (0..partitions).filter(|partition| {
            let folder = format!("{topic}-{partition}");
            let other = directories.iter().find(|data| !data.join(&folder).is_dir());
            // Moves nothing if the node is down or has no such replica.
            other.is_some_and(|other| {
                let path = other.display().to_string();
                admin::alter_log_dir(&node.address, topic, *partition, &path).is_ok()
            })
        });
        self.moved_between_dirs += moved.count();
    }

    /// Log directories of all nodes.
    pub(crate) fn data(&self) -> Vec<(u16, PathBuf)> {
        let directories = |node: &ClusterNode| {
            node.data().into_iter().map(|data| (node.id, data)).collect::<Vec<_>>()
        };
        self.nodes.iter().flat_map(directories).collect()
    }

    /// Stops all nodes at the same time. Returns an error for each Ottla node that had to be killed. That is no error for Kafka's
    /// nodes, because the last ones wait for a quorum that has already stopped.
    pub(crate) fn stop(&mut self) -> Vec<String> {
        self.nodes.iter_mut().for_each(|node| node.ask_to_stop());
        let mut wrong = Vec::new();
        for node in &mut self.nodes {
            let ended = node.await_end();
            if node.is_ottla() {
                wrong.extend(ended.err());
            }
        }
        wrong
    }
}
