//! The state of a cluster: its nodes, and its partitions by problem. Nodes that do not answer
//! count as down, even if the controller has not noticed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_protocol::private_fields::{BalancerFinding, SlowBroker};
use ottla_trees::{CollectTree, IndirectSort};

use super::ask::{ClusterAnswers, NodeAnswers, NodeContact};
use super::questions::LogDirStatus;
use crate::admin::health;
use crate::admin::{BrokerListing, Quorum, QuorumReplica, Reassignment};
use crate::cluster::Partition;
use crate::node_build::NodeBuild;
use crate::topic_partition::TopicPartition;

/// An observer that has not fetched for this long counts as gone. A running one fetches twice a second, but the leader keeps
/// listing a stopped one for minutes.
const OBSERVER_AGE_MAX_MS: i64 = 2_000;

/// A node of a cluster.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The node's `node.id`.
    pub id: i32,
    /// "host:port", if the node's address is known.
    pub address: Option<String>,
    /// The broker's `broker.rack`, if it has one.
    pub rack: Option<String>,
    /// The node's version and commit. `None` unless the node responds and runs Ottla 0.4.0 or later.
    pub build: Option<NodeBuild>,
    /// The node's state as a broker. `None` for a node that is not a broker.
    pub broker: Option<BrokerStatus>,
    /// The node is a voter of the metadata quorum.
    pub is_voter: bool,
    /// The node leads the metadata quorum, so it is the active controller.
    pub is_quorum_leader: bool,
    /// The number of partitions that the node leads.
    pub leaders: usize,
    /// The number of partitions with a replica on this node.
    pub replicas: usize,
    /// Metadata records that the node has not read yet; `None` if unknown.
    pub metadata_lag: Option<i64>,
    /// Time since the node last had the whole metadata log; `None` if unknown.
    pub metadata_age_ms: Option<i64>,
    /// The quorum counts a voter with this id, but the node runs on another disk and has no vote (KIP-853).
    pub has_lost_vote: bool,
}

/// State of a node as a broker.
#[derive(Debug)]
#[non_exhaustive]
pub struct BrokerStatus {
    /// The controller lets the broker lead partitions and serve clients.
    pub is_unfenced: bool,
    /// Whether the broker answered at its advertised address.
    pub contact: NodeContact,
    /// The broker was decommissioned and takes no new replicas.
    pub is_closed: bool,
    /// The broker stalls again and again, so it gets no leaderships.
    pub is_slow: bool,
    /// The broker is slow because each write to its disk takes long.
    pub has_slow_disk: bool,
    /// The broker's log directories. Empty if it did not answer.
    pub log_dirs: Vec<LogDirStatus>,
    /// The problems and notes that the broker reports about itself, such as missing records.
    pub findings: Vec<NodeFinding>,
}

/// Partitions by problem.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct PartitionStates {
    /// The number of partitions in the cluster.
    pub total: usize,
    /// Fewer replicas are in sync than `min.insync.replicas`, so produce requests with acks=all fail.
    pub below_min_insync: Vec<String>,
    /// The partitions that have no leader, and so can be neither read nor written.
    pub without_leader: Vec<String>,
    /// The leaderless partitions whose brokers are all up, but have lost the directories that held the replicas.
    pub on_lost_disks: Vec<String>,
    /// The partitions whose leader does not respond, and for which no other has been elected yet.
    pub leader_away: Vec<String>,
    /// The partitions with a replica that is out of sync. Replicas that a reassignment adds do not count.
    pub under_replicated: Vec<String>,
    /// The partitions with a reassignment in progress.
    pub moving: Vec<String>,
    /// Partitions whose leader is not the first of their replicas.
    pub not_preferred: usize,
}

/// A cluster at one moment.
#[derive(Debug)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The id that the cluster got when it was first formatted.
    pub cluster_id: String,
    /// The metadata quorum. `None` if no node could describe it in time.
    pub quorum: Option<Quorum>,
    /// All known brokers and controllers, in the order of their ids.
    pub nodes: Vec<NodeStatus>,
    /// The partitions that have a problem, grouped by the problem.
    pub partitions: PartitionStates,
    /// The partitions that have no leader or have a replica that is out of sync, in order.
    pub ailing: Vec<(Str, Partition)>,
    /// The reassignments in progress.
    pub moves: BTreeMap<TopicPartition, Reassignment>,
    pub(super) balancer_findings: Vec<BalancerFinding>,
    /// The problems that belong to no broker, each with its place.
    pub(super) findings: BTreeSet<(String, String)>,
}

/// Combines the responses of all nodes.
pub(super) fn view(answers: ClusterAnswers) -> ClusterStatus {
    let mut nodes: BTreeMap<i32, NodeStatus> = BTreeMap::new();
    for broker in &answers.brokers {
        let slow = answers.slow.iter().find(|slow| slow.node_id == broker.id);
        nodes.insert(broker.id, of_broker(broker, answers.nodes.get(&broker.id), slow));
    }
    if let Some(quorum) = &answers.quorum {
        add_quorum(&mut nodes, quorum);
    }
    for (id, build) in &answers.controller_builds {
        nodes.entry(*id).and_modify(|node| node.build = Some(build.clone()));
    }
    let away = away(&nodes);
    let serving = answers.brokers.iter().filter(|broker| !broker.fenced).map(|broker| broker.id);
    let serving: BTreeSet<i32> = serving.filter(|id| !away.contains(id)).collect_set();
    let mut partitions = PartitionStates::default();
    let mut ailing = Vec::new();
    for topic in answers.topics.topics.values() {
        let min_insync = answers.min_insync.get(&topic.name).copied().unwrap_or(1);
        for partition in &topic.partitions {
            let key = TopicPartition::new(topic.name.clone(), partition.index);
            let moving = answers.moving.get(&key);
            let count =
                |all: &PartitionStates| all.under_replicated.len() + all.without_leader.len();
            let before = count(&partitions);
            partitions.count(&topic.name, partition, moving, min_insync, &away);
            let lacks_disk = |id: &i32| serving.contains(id) && partition.offline.contains(id);
            if partition.leader < 0 && partition.replicas.iter().all(lacks_disk) {
                partitions.on_lost_disks.push(key.to_string());
            }
            if count(&partitions) > before {
                let isr = partition.isr.iter().copied().filter(|id| !away.contains(id)).collect();
                ailing.push((topic.name.clone(), Partition { isr, ..partition.clone() }));
            }
            for replica in &partition.replicas {
                let id = *replica;
                let node =
                    nodes.entry(id).or_insert_with(|| NodeStatus { id, ..NodeStatus::default() });
                node.broker.get_or_insert_with(unregistered);
                node.replicas += 1;
            }
            if let Some(leader) = nodes.get_mut(&partition.leader) {
                leader.leaders += 1;
            }
        }
    }
    ClusterStatus {
        cluster_id: answers.cluster_id,
        quorum: answers.quorum,
        nodes: nodes.into_values().collect(),
        partitions,
        ailing,
        moves: answers.moving,
        balancer_findings: answers.balancer_findings,
        findings: answers.findings,
    }
}

/// Brokers that do not answer. If none answers, the result is empty: the advertised addresses do not work from here,
/// and the brokers may be fine.
fn away(nodes: &BTreeMap<i32, NodeStatus>) -> BTreeSet<i32> {
    let brokers = || nodes.values().filter_map(|node| Some((node.id, node.broker.as_ref()?)));
    let answers = |broker: &BrokerStatus| broker.contact == NodeContact::Answers;
    if !brokers().any(|(_, broker)| answers(broker)) {
        return BTreeSet::new();
    }
    brokers().filter(|(_, broker)| !answers(broker)).map(|(id, _)| id).collect_set()
}

fn of_broker(
    broker: &BrokerListing,
    own: Option<&NodeAnswers>,
    slow: Option<&SlowBroker>,
) -> NodeStatus {
    let own = own.cloned().unwrap_or_default();
    let status = BrokerStatus {
        is_unfenced: !broker.fenced,
        // No response came in time.
        contact: own.contact.unwrap_or(NodeContact::Silent),
        is_closed: own.is_closed,
        is_slow: slow.is_some(),
        has_slow_disk: slow.is_some_and(|slow| slow.has_slow_disk),
        log_dirs: own.log_dirs,
        findings: own.findings,
    };
    NodeStatus {
        id: broker.id,
        address: Some(broker.address()),
        rack: broker.rack.as_ref().map(ToString::to_string),
        build: own.build,
        broker: Some(status),
        ..NodeStatus::default()
    }
}

/// The status of a broker that is listed as a replica but is not registered.
fn unregistered() -> BrokerStatus {
    BrokerStatus {
        is_unfenced: false,
        contact: NodeContact::Gone,
        is_closed: false,
        is_slow: false,
        has_slow_disk: false,
        log_dirs: Vec::new(),
        findings: Vec::new(),
    }
}

fn add_quorum(nodes: &mut BTreeMap<i32, NodeStatus>, quorum: &Quorum) {
    let lead = quorum.voters.iter().find(|voter| voter.id == quorum.leader_id);
    let log_end = lead.map(|leader| leader.log_end_offset).filter(|offset| *offset >= 0);
    let now_ms = lead.map(|leader| leader.last_caught_up_ms).filter(|ms| *ms >= 0);
    // The leader lists a node once for each directory id that the node has had. The entry with the latest fetch is sorted last, so
    // it wins.
    let replicas = quorum.observers.iter().map(|observer| (false, observer));
    let mut replicas: Vec<(bool, &QuorumReplica)> =
        replicas.chain(quorum.voters.iter().map(|voter| (true, voter))).collect();
    replicas.indirect_sort_by_key(|(_, replica)| replica.last_caught_up_ms);
    for (is_voter, replica) in replicas {
        let caught_up_ms = Some(replica.last_caught_up_ms).filter(|ms| *ms >= 0);
        let age_ms = now_ms.zip(caught_up_ms).map(|(now, then)| now - then);
        // An observer that is no broker is a controller that has not joined the voters, or a broker that was removed.
        let has_gone = !is_voter && age_ms.is_some_and(|age_ms| age_ms > OBSERVER_AGE_MAX_MS);
        if has_gone && !nodes.contains_key(&replica.id) {
            continue;
        }
        let node = nodes.entry(replica.id).or_insert_with(|| {
            let addresses = quorum.addresses.get(&replica.id);
            let address = addresses.and_then(|all| all.first().cloned());
            NodeStatus { id: replica.id, address, ..NodeStatus::default() }
        });
        node.is_voter = is_voter;
        node.has_lost_vote = !is_voter && quorum.voters.iter().any(|voter| voter.id == replica.id);
        node.metadata_age_ms = age_ms;
        node.is_quorum_leader = replica.id == quorum.leader_id;
        let known = Some(replica.log_end_offset).filter(|offset| *offset >= 0);
        node.metadata_lag = log_end.zip(known).map(|(end, own)| (end - own).max(0));
    }
}

impl PartitionStates {
    fn count(
        &mut self,
        topic: &Str,
        partition: &Partition,
        moving: Option<&Reassignment>,
        min_insync: usize,
        away: &BTreeSet<i32>,
    ) {
        let name = || format!("{topic}-{}", partition.index);
        self.total += 1;
        if moving.is_some() {
            self.moving.push(name());
        }
        if partition.leader < 0 {
            self.without_leader.push(name());
            return;
        }
        if away.contains(&partition.leader) {
            self.leader_away.push(name());
        }
        let in_sync = |id: &i32| partition.isr.contains(id) && !away.contains(id);
        let adding = moving.map_or(&[][..], |moving| &moving.adding);
        if health::is_under_replicated(&partition.replicas, adding, in_sync) {
            self.under_replicated.push(name());
        }
        let in_sync = partition.replicas.iter().filter(|id| in_sync(id)).count();
        if health::refuses_acks_all(in_sync, partition.replicas.len(), min_insync)
            && !away.contains(&partition.leader)
        {
            self.below_min_insync.push(name());
        }
        if partition.replicas.first() != Some(&partition.leader) {
            self.not_preferred += 1;
        }
    }
}

impl NodeStatus {
    /// "broker", "voter", "broker,voter" or "observer"; an asterisk marks the leader of the quorum.
    pub fn role(&self) -> String {
        let mut words = Vec::new();
        if self.broker.is_some() {
            words.push("broker");
        }
        if self.is_voter {
            words.push(if self.is_quorum_leader { "voter*" } else { "voter" });
        }
        if words.is_empty() { "observer".to_owned() } else { words.join(",") }
    }

    /// One word for the node's state. "up": the node answers and is unfenced.
    pub fn state(&self) -> &'static str {
        let Some(broker) = &self.broker else { return "-" };
        match (&broker.contact, broker.is_unfenced) {
            (NodeContact::Answers, true) if broker.is_closed && self.replicas > 0 => "leaving",
            (NodeContact::Answers, true) if broker.is_closed => "emptied",
            (NodeContact::Answers, true) => "up",
            (NodeContact::Answers, false) => "fenced",
            (NodeContact::Silent, true) => "silent",
            (NodeContact::Gone, _) | (NodeContact::Silent, false) => "down",
        }
    }
}
