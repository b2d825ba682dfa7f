//! A cluster of real processes, of Ottla, Apache Kafka or both, for `chaos`, `mixed` and `conformance --nodes`.

pub(crate) mod admin;
pub(crate) mod disks;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod replicas;
pub(crate) mod topics;
pub(crate) mod wire;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use disks::NodeDisk;
use network::TestNetwork;
use node::{ClusterNode, Software};

/// Limit for a cluster to answer after a start.
const START_LIMIT: Duration = Duration::from_secs(90);
/// Any sixteen bytes, in base64 as Kafka writes them.
pub(crate) const CLUSTER_ID: &str = "b3R0bGEtY2hhb3MtMDAwMQ";
/// Release version for formatting Kafka's data directories.
const RELEASE: &str = "4.3";

/// Software and roles of a node.
#[derive(Debug, Clone)]
pub(crate) struct NodeSeat {
    pub(crate) software: Software,
    pub(crate) is_broker: bool,
    pub(crate) is_controller: bool,
    pub(crate) has_two_directories: bool,
}

impl NodeSeat {
    /// A node with one log directory.
    pub(crate) fn new(software: Software, is_broker: bool, is_controller: bool) -> NodeSeat {
        NodeSeat { software, is_broker, is_controller, has_two_directories: false }
    }
}

/// The nodes, numbered from 1, and their network.
pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<ClusterNode>,
    pub(crate) network: TestNetwork,
    /// One disk for each node, or none at all.
    pub(crate) disks: Vec<NodeDisk>,
    /// Number of replicas that were moved to another log directory.
    pub(crate) shifted: usize,
}

impl TestCluster {
    /// Writes the settings of all nodes. `more` override the usual ones. With `own_disks`, nodes get disks that can
    /// lose unsynced data, if the machine allows it.
    pub(crate) fn prepare(
        seats: &[NodeSeat],
        network: TestNetwork,
        folder: &Path,
        more: &[String],
        own_disks: bool,
    ) -> Result<TestCluster, String> {
        let seat = |(index, seat): (usize, &NodeSeat)| {
            let id = index as u16 + 1;
            let roles = (seat.is_broker, seat.is_controller);
            let mut node = ClusterNode::new(id, seat.software.clone(), roles, &network, folder);
            node.has_two_directories = seat.has_two_directories;
            node
        };
        let nodes: Vec<ClusterNode> = seats.iter().enumerate().map(seat).collect();
        let places: Vec<PathBuf> = nodes.iter().map(ClusterNode::disk).collect();
        let disks = if own_disks { disks::make(&places) } else { Vec::new() };
        let cluster = TestCluster { nodes, network, disks, shifted: 0 };
        for node in &cluster.nodes {
            node.prepare(&cluster.settings(node, more), CLUSTER_ID, RELEASE)?;
        }
        Ok(cluster)
    }

    fn settings(&self, node: &ClusterNode, more: &[String]) -> Vec<(String, String)> {
        let controllers = self.nodes.iter().filter(|node| node.is_controller);
        let voter =
            |node: &ClusterNode| format!("{}@{}", node.id, self.network.controller(node.id));
        let voters: Vec<String> = controllers.map(voter).collect();
        let (client, controller) =
            (self.network.address(node.id), self.network.controller(node.id));
        let (roles, listeners) = match (node.is_broker, node.is_controller) {
            (true, true) => {
                ("broker,controller", format!("PLAINTEXT://{client},CONTROLLER://{controller}"))
            }
            (true, false) => ("broker", format!("PLAINTEXT://{client}")),
            (false, _) => ("controller", format!("CONTROLLER://{controller}")),
        };
        let brokers = self.nodes.iter().filter(|node| node.is_broker).count();
        let factor = brokers.min(3).to_string();
        let in_sync = brokers.min(2).to_string();
        let data: Vec<String> =
            node.data().iter().map(|directory| directory.display().to_string()).collect();
        let data = data.join(",");
        let id = node.id.to_string();
        let mut settings: Vec<(String, String)> = [
            ("node.id", id.as_str()),
            ("process.roles", roles),
            ("listeners", &listeners),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
            ("controller.quorum.voters", &voters.join(",")),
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
        ]
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .to_vec();
        for (key, value) in more.iter().filter_map(|setting| setting.split_once('=')) {
            settings.retain(|(other, _)| other != key);
            settings.push((key.to_string(), value.to_string()));
        }
        settings
    }

    pub(crate) fn len(&self) -> u16 {
        self.nodes.len() as u16
    }

    pub(crate) fn node(&mut self, id: u16) -> &mut ClusterNode {
        &mut self.nodes[usize::from(id) - 1]
    }

    /// host:port of every broker, separated by commas.
    pub(crate) fn bootstrap(&self) -> String {
        let brokers = self.nodes.iter().filter(|node| node.is_broker);
        brokers.map(|node| node.address.as_str()).collect::<Vec<_>>().join(",")
    }

    /// Starts all nodes and waits until every broker knows every other.
    pub(crate) fn start(&mut self) -> Result<Duration, String> {
        let start = Instant::now();
        for id in 1..=self.len() {
            self.spawn(id)?;
        }
        self.await_brokers(START_LIMIT)?;
        Ok(start.elapsed())
    }

    pub(crate) fn spawn(&mut self, id: u16) -> Result<(), String> {
        let TestCluster { nodes, network, .. } = self;
        nodes[usize::from(id) - 1].spawn(network, CLUSTER_ID)
    }

    /// Waits until every broker knows all others as alive.
    pub(crate) fn await_brokers(&mut self, limit: Duration) -> Result<(), String> {
        let start = Instant::now();
        let all = self.broker_ids();
        loop {
            self.check()?;
            let mut missing = Vec::new();
            for node in self.of_brokers() {
                let mut known = admin::brokers(&node.address);
                if let Ok(known) = &mut known {
                    known.sort_unstable();
                }
                if known.as_ref() != Ok(&all) {
                    missing.push(format!("node {}: {known:?}", node.id));
                }
            }
            if missing.is_empty() {
                return Ok(());
            }
            if start.elapsed() > limit {
                let logs: Vec<String> =
                    self.nodes.iter().map(|n| format!("node {}:\n{}", n.id, n.last())).collect();
                return Err(format!(
                    "not all brokers know each other after {limit:?}: {}\n{}",
                    missing.join("; "),
                    logs.join("\n")
                ));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Kills a node and discards data that it has not synced.
    pub(crate) fn lose_power(&mut self, id: u16) -> Result<(), String> {
        self.node(id).kill();
        self.disks[usize::from(id) - 1].lose_power()
    }

    fn of_brokers(&self) -> Vec<&ClusterNode> {
        self.nodes.iter().filter(|node| node.is_broker).collect()
    }

    /// Fails if a node ended unexpectedly.
    pub(crate) fn check(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().try_for_each(|node| node.check())
    }

    /// State of these topics' partitions, from the first broker that answers.
    pub(crate) fn partitions(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<Vec<admin::ListedPartition>, String> {
        let mut last = "no broker runs".to_string();
        for node in self.of_brokers().into_iter().filter(|node| node.is_running()) {
            match admin::partitions(&node.address, topics) {
                Ok(found) => return Ok(found),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The leader of the metadata quorum, from the first broker that answers.
    pub(crate) fn controller(&self) -> Result<u16, String> {
        let mut last = "no broker runs".to_string();
        for node in self.of_brokers().into_iter().filter(|node| node.is_running()) {
            match admin::quorum(&node.address) {
                Ok((leader, _)) => return u16::try_from(leader).map_err(|error| error.to_string()),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Waits until every partition has a leader and all of its replicas in sync. Returns the time it took.
    pub(crate) fn await_in_sync(&mut self, limit: Duration) -> Result<Duration, String> {
        let start = Instant::now();
        loop {
            self.check()?;
            let found = self.partitions(None);
            let behind = match &found {
                Ok(found) => found
                    .iter()
                    .filter(|p| p.leader < 0 || p.isr.len() < p.replicas.len())
                    .map(|p| format!("{}-{} {:?} of {:?}", p.topic, p.partition, p.isr, p.replicas))
                    .collect(),
                Err(error) => vec![error.clone()],
            };
            if behind.is_empty() {
                return Ok(start.elapsed());
            }
            if start.elapsed() > limit {
                return Err(format!(
                    "{} partitions are not in sync {limit:?} after the disturbance: {}",
                    behind.len(),
                    behind[..behind.len().min(5)].join("; ")
                ));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Creates a topic, and retries until the cluster accepts it.
    pub(crate) fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: u16,
        settings: &[(&str, &str)],
    ) -> Result<(), String> {
        let brokers: Vec<String> =
            self.of_brokers().iter().map(|node| node.address.clone()).collect();
        let replicas = replicas.min(brokers.len() as u16) as i16;
        let start = Instant::now();
        loop {
            let address = &brokers[start.elapsed().as_millis() as usize % brokers.len()];
            match admin::create_topic(address, name, partitions, replicas, settings) {
                Ok(()) => return Ok(()),
                Err(error) if start.elapsed() > START_LIMIT => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(100)),
            }
            self.check()?;
        }
    }

    /// Requests a reassignment of a partition. Returns whether the cluster accepted it.
    pub(crate) fn reassign(&self, topic: &str, partition: i32, replicas: &[i32]) -> bool {
        let running = self.of_brokers().into_iter().filter(|node| node.is_running());
        let mut asked = running.map(|n| admin::reassign(&n.address, topic, partition, replicas));
        asked.any(|answer| answer.is_ok())
    }

    /// host:port of the brokers, in the order of their ids.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.of_brokers().iter().map(|node| node.address.clone()).collect()
    }

    /// Ids of the brokers.
    pub(crate) fn broker_ids(&self) -> Vec<i32> {
        self.of_brokers().iter().map(|node| i32::from(node.id)).collect()
    }

    /// Moves a node's replicas of a topic to its other log directory. Requests that the node rejects are not repeated.
    pub(crate) fn shift(&mut self, id: u16, topic: &str, partitions: u32) {
        let Some(node) = self.nodes.iter().find(|node| node.id == id) else { return };
        let directories = node.data();
        let moved = (0..partitions).filter(|partition| {
            let folder = format!("{topic}-{partition}");
            let other = directories.iter().find(|data| !data.join(&folder).is_dir());
            // Moves nothing if the node is down or has no such replica.
            other.is_some_and(|other| {
                let path = other.display().to_string();
                admin::alter_log_dir(&node.address, topic, *partition as i32, &path).is_ok()
            })
        });
        self.shifted += moved.count();
    }

    /// Log directories of all nodes.
    pub(crate) fn data(&self) -> Vec<(u16, PathBuf)> {
        let directories = |node: &ClusterNode| {
            node.data().into_iter().map(|data| (node.id, data)).collect::<Vec<_>>()
        };
        self.nodes.iter().flat_map(directories).collect()
    }

    /// Stops all nodes at the same time. Returns an error for each Ottla node that had to be killed. Kafka's nodes are
    /// excused: the last ones wait for a quorum that has already stopped.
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
