//! Tests partitions with several replicas on three simulated nodes.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker::Broker;
use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_on_sim::SimCluster;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::describe_quorum_request::{self, TopicData};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, DescribeQuorumRequest, FetchRequest,
    MetadataRequest,
};
use ottla_protocol::records::{BatchOptions, batches, records};
use ottla_protocol::{ErrorCode, Str};

use crate::metadata::set;
use crate::world::{Client, batch};

pub(crate) const NODES: usize = 3;
/// Time limit for every wait, in simulated time.
const TIME_LIMIT: Duration = Duration::from_secs(120);
pub(crate) const TOPIC: &str = "t";
/// The longest lag of an in-sync follower, much shorter than a broker's session timeout.
const LAG_MAX: Duration = Duration::from_secs(2);
/// The time before the controller would fence a silent broker.
const SESSION: Duration = Duration::from_secs(9);

pub(crate) fn name(at: usize) -> String {
    format!("node-{}", at + 1)
}

/// Three nodes that are each broker and controller. A node's index is its id minus one.
pub(crate) struct Cluster<'a> {
    sim: &'a Sim,
    /// The machine for clients.
    probe: SimEnv,
    pub(crate) machines: SimCluster,
    brokers: Vec<Option<Broker<SimEnv>>>,
    /// Further settings of all nodes.
    settings: &'static [(&'static str, &'static str)],
}

impl<'a> Cluster<'a> {
    pub(crate) async fn start(sim: &'a Sim) -> Cluster<'a> {
        Cluster::start_in(sim, "/data").await
    }

    pub(crate) async fn start_in(sim: &'a Sim, folders: &'static str) -> Cluster<'a> {
        Cluster::start_with(sim, folders, &[]).await
    }

    pub(crate) async fn start_with(
        sim: &'a Sim,
        folders: &'static str,
        settings: &'static [(&'static str, &'static str)],
    ) -> Cluster<'a> {
        let machines = SimCluster::combined(sim, (0..NODES).map(name))
            .set("log.dirs", folders)
            .set("replica.lag.time.max.ms", LAG_MAX.as_millis())
            .set("ottla.cluster.id", "MkU3OEVBNTcwNTJENDM2Qg");
        let probe = sim.node("probe");
        let mut cluster = Cluster { sim, probe, machines, brokers: Vec::new(), settings };
        let (one, two, three) = tokio::join!(cluster.boot(0), cluster.boot(1), cluster.boot(2));
        cluster.brokers = vec![Some(one), Some(two), Some(three)];
        cluster
    }

    async fn boot(&self, at: usize) -> Broker<SimEnv> {
        let starting = self.machines.launch(self.sim, at, self.settings).start();
        let started =
            self.probe.timeout(TIME_LIMIT, starting).await.expect("a node starts in time");
        started.unwrap_or_else(|error| panic!("{}: {error}", name(at)))
    }

    pub(crate) async fn client(&self, at: usize) -> Client<SimEnv> {
        Client::open(&self.probe, self.machines[at].client_address()).await
    }

    /// Cuts the power of a node. Writes that were not synced are lost.
    pub(crate) fn cut_power(&mut self, at: usize) {
        self.sim.power_cut(&name(at));
        self.brokers[at] = None;
    }

    /// Takes a node out of the cluster's list, and returns its broker to the caller.
    pub(crate) fn set_aside(&mut self, at: usize) -> Broker<SimEnv> {
        self.brokers[at].take().expect("the node is up")
    }

    pub(crate) async fn restart(&mut self, at: usize) {
        let broker = self.boot(at).await;
        self.brokers[at] = Some(broker);
    }

    fn any_up(&self) -> usize {
        self.brokers.iter().position(Option::is_some).expect("a node is up")
    }

    pub(crate) async fn create_topic(&self, replication_factor: i16, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: Str::copy_from(name),
            value: Some(Str::copy_from(value)),
            ..CreatableTopicConfig::default()
        };
        let topic = CreatableTopic {
            name: Str::from(TOPIC),
            num_partitions: 1,
            replication_factor,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() };
        let response = self.client(self.any_up()).await.call(7, &request).await;
        let result = &response.topics[0];
        assert_eq!(result.error_code, 0, "{:?}", result.error_message);
    }

    /// Changes a setting of all brokers.
    pub(crate) async fn configure(&self, name: &str, value: &str) {
        let request = set(4, "", name, value);
        let response = self.client(self.any_up()).await.call(1, &request).await;
        let answer = &response.responses[0];
        assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    }

    /// Begins to move the partition to these nodes. Returns their ids.
    pub(crate) async fn begin_reassignment(&self, places: &[usize]) -> Vec<i32> {
        let ids: Vec<i32> = places.iter().map(|at| i32::try_from(at + 1).unwrap()).collect();
        let replicas = Some(ids.clone());
        let partition =
            ReassignablePartition { partition_index: 0, replicas, ..Default::default() };
        let topic = ReassignableTopic {
            name: Str::from(TOPIC),
            partitions: vec![partition],
            ..ReassignableTopic::default()
        };
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: 5000,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.client(self.any_up()).await.call(0, &request).await;
        let answer = &response.responses[0].partitions[0];
        assert_eq!((response.error_code, answer.error_code), (0, 0), "{:?}", answer.error_message);
        ids
    }

    /// Moves the partition to these nodes, and waits until exactly they are in sync.
    pub(crate) async fn reassign(&self, places: &[usize]) {
        let mut sorted = self.begin_reassignment(places).await;
        sorted.sort_unstable();
        let same = |found: &[i32]| {
            let mut found = found.to_vec();
            found.sort_unstable();
            found == sorted
        };
        self.partition(|now| same(&now.replica_nodes) && same(&now.isr_nodes)).await;
    }

    /// Waits until a running node describes the partition as `wanted`, and returns the description.
    pub(crate) async fn partition(
        &self,
        wanted: impl Fn(&MetadataResponsePartition) -> bool,
    ) -> MetadataResponsePartition {
        let deadline = self.sim.now() + TIME_LIMIT;
        loop {
            let topic = MetadataRequestTopic { name: Some(Str::from(TOPIC)), ..Default::default() };
            let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
            let response = self.client(self.any_up()).await.call(9, &request).await;
            let found = response.topics[0].partitions.first().cloned();
            if let Some(found) = &found
                && wanted(found)
            {
                return found.clone();
            }
            assert!(
                self.sim.now() < deadline,
                "the partition did not reach the expected state: {found:?}"
            );
            self.sim.sleep(Duration::from_millis(50)).await;
        }
    }

    pub(crate) async fn leader(&self) -> usize {
        let is_up = |id: i32| usize::try_from(id - 1).is_ok_and(|at| self.brokers[at].is_some());
        let found = self.partition(|partition| is_up(partition.leader_id)).await;
        usize::try_from(found.leader_id - 1).unwrap()
    }

    /// The leader of the metadata quorum.
    pub(crate) async fn controller(&self) -> usize {
        let topic = TopicData {
            topic_name: Str::from("__cluster_metadata"),
            partitions: vec![describe_quorum_request::PartitionData::default()],
            ..TopicData::default()
        };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let answer = self.client(self.any_up()).await.call(2, &request).await;
        usize::try_from(answer.topics[0].partitions[0].leader_id - 1).unwrap()
    }

    /// Produces a record with `acks=all`, and retries until it is acknowledged.
    pub(crate) async fn produce(&self, value: &str) {
        let deadline = self.sim.now() + TIME_LIMIT;
        loop {
            let leader = self.leader().await;
            let mut client = self.client(leader).await;
            let records = batch(BatchOptions::default(), &[value]);
            let answer = client.produce(9, TOPIC, records).await;
            if answer.error_code == 0 {
                return;
            }
            assert!(self.sim.now() < deadline, "{answer:?}");
            self.sim.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Fetches from a node as a consumer. The node may be leader or follower.
    pub(crate) async fn fetch(&self, at: usize, offset: i64) -> PartitionData {
        let partition = FetchPartition {
            partition: 0,
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: Str::from(TOPIC),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let response = self.client(at).await.call(11, &request).await;
        response.responses[0].partitions[0].clone()
    }

    /// Waits until a node has at least `count` committed records, and returns all their values.
    pub(crate) async fn values(&self, at: usize, count: usize) -> Vec<String> {
        let deadline = self.sim.now() + TIME_LIMIT;
        loop {
            let answer = self.fetch(at, 0).await;
            let found = values(answer.records.unwrap_or_default());
            if answer.error_code == 0 && found.len() >= count {
                return found;
            }
            assert!(self.sim.now() < deadline, "{}: {found:?}", name(at));
            self.sim.sleep(Duration::from_millis(50)).await;
        }
    }
}

pub(crate) fn values(bytes: Bytes) -> Vec<String> {
    let mut found = Vec::new();
    for one in batches(&bytes) {
        let (header, bytes) = one.unwrap();
        for record in records(&header, &bytes, 1 << 20).unwrap() {
            found.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        }
    }
    found
}

/// Goal: a record that was acknowledged with `acks=all` is on every replica, and consumers can read it from each.
#[test]
fn every_replica_has_all_acknowledged_records() {
    let sim = Sim::new(11);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        let expected: Vec<String> = (0..20).map(|at| format!("value-{at}")).collect();
        for value in &expected {
            cluster.produce(value).await;
        }
        for at in 0..NODES {
            assert_eq!(cluster.values(at, 20).await, expected, "{}", name(at));
        }
        let found = cluster.partition(|_| true).await;
        assert_eq!(found.isr_nodes.len(), NODES);
    });
}

/// Goal: a consumer with old metadata keeps its position, also if it asks a follower that lacks its offset.
#[test]
fn only_the_leader_makes_a_consumer_reset_its_position() {
    let sim = Sim::new(12);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        cluster.produce("one").await;
        let leader = cluster.leader().await;
        let codes = [ErrorCode::OffsetOutOfRange, ErrorCode::NotLeaderOrFollower];
        for (at, code) in [leader, (leader + 1) % NODES].into_iter().zip(codes) {
            assert_eq!(cluster.fetch(at, 5).await.error_code, code.code());
        }
    });
}

/// Goal: if consumers may read from followers, they get the last record there soon after it was acknowledged, although no
/// other follows.
#[test]
fn followers_learn_of_committed_records_at_once() {
    const SETTINGS: &[(&str, &str)] =
        &[("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector")];
    let sim = Sim::new(17);
    sim.block_on(async {
        let cluster = Cluster::start_with(&sim, "/data", SETTINGS).await;
        cluster.create_topic(3, &[]).await;
        for count in 1..4 {
            cluster.produce("value").await;
            let acknowledged = sim.now();
            for at in 0..NODES {
                cluster.values(at, count).await;
            }
            let took = sim.now() - acknowledged;
            assert!(took < Duration::from_millis(250), "{took:?}");
            sim.sleep(Duration::from_secs(1)).await;
        }
    });
}

/// Goal: no acknowledged record is lost when leaders die, and their nodes are in sync again after a restart. Method:
/// cut the power of one leader after another.
#[test]
fn acknowledged_records_survive_their_leaders() {
    for seed in 1..4 {
        let sim = Sim::new(seed);
        sim.block_on(async {
            let mut cluster = Cluster::start(&sim).await;
            cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
            let mut acknowledged = Vec::new();
            for round in 0..3 {
                for at in 0..5 {
                    let value = format!("{round}-{at}");
                    cluster.produce(&value).await;
                    acknowledged.push(value);
                }
                let leader = cluster.leader().await;
                cluster.cut_power(leader);
                let value = format!("{round}-after");
                cluster.produce(&value).await;
                acknowledged.push(value);
                cluster.restart(leader).await;
                cluster.partition(|partition| partition.isr_nodes.len() == NODES).await;
            }
            let leader = cluster.leader().await;
            let found = cluster.values(leader, acknowledged.len()).await;
            // A retried record may be stored twice.
            let mut distinct = found.clone();
            distinct.dedup();
            assert_eq!(distinct, acknowledged);
            for at in 0..NODES {
                assert_eq!(cluster.values(at, found.len()).await, found, "{}", name(at));
            }
        });
    }
}

/// Goal: with fewer replicas in sync than `min.insync.replicas`, records with `acks=all` are rejected until another
/// replica is in sync.
#[test]
fn records_are_rejected_with_too_few_replicas_in_sync() {
    let sim = Sim::new(5);
    sim.block_on(async {
        let mut cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[("min.insync.replicas", "3")]).await;
        cluster.produce("all").await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % NODES;
        cluster.cut_power(other);
        cluster.partition(|partition| partition.isr_nodes.len() == NODES - 1).await;
        let mut client = cluster.client(leader).await;
        let answer = client.produce(9, TOPIC, batch(BatchOptions::default(), &["refused"])).await;
        assert_eq!(answer.error_code, ErrorCode::NotEnoughReplicas.code());
        cluster.restart(other).await;
        cluster.produce("again").await;
        assert_eq!(cluster.values(leader, 2).await, ["all", "again"]);
    });
}

/// Goal: after a batch of an idempotent producer was rejected, its later batches get the same error until the first
/// has been retried, even if they could be appended. Otherwise the producer would get a sequence error, or the order
/// would change.
#[test]
fn later_batches_wait_until_a_rejected_one_is_retried() {
    let sim = Sim::new(6);
    sim.block_on(async {
        let mut cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[("min.insync.replicas", "3")]).await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % NODES;
        cluster.cut_power(other);
        cluster.partition(|partition| partition.isr_nodes.len() == NODES - 1).await;
        let mut client = cluster.client(leader).await;
        let numbered = |base_sequence: i32| {
            let producer =
                BatchOptions { producer_id: 7, producer_epoch: 0, ..BatchOptions::default() };
            batch(BatchOptions { base_sequence, ..producer }, &[&format!("{base_sequence}")])
        };
        let mut send = async |sequence| {
            let answer = client.produce(9, TOPIC, numbered(sequence)).await;
            ErrorCode::from_code_or_unknown(answer.error_code)
        };
        assert_eq!(send(0).await, ErrorCode::NotEnoughReplicas);
        cluster.restart(other).await;
        cluster.partition(|partition| partition.isr_nodes.len() == NODES).await;
        assert_eq!(
            send(1).await,
            ErrorCode::NotEnoughReplicas,
            "the first batch has not been retried"
        );
        assert_eq!(send(0).await, ErrorCode::None);
        assert_eq!(send(1).await, ErrorCode::None);
        // If the producer itself skips a sequence number, it gets the sequence error.
        assert_eq!(send(3).await, ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(cluster.values(leader, 2).await, ["0", "1"]);
    });
}

/// Goal: replicas can be added and removed while a partition is in use. No acknowledged record is lost, and nodes
/// without a replica answer with an error.
#[test]
fn replicas_can_be_added_and_removed() {
    let sim = Sim::new(9);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(1, &[]).await;
        let mut expected = Vec::new();
        let first = cluster.leader().await;
        let last = (first + 2) % NODES;
        for (round, places) in
            [vec![first], vec![0, 1, 2], vec![last], vec![0, 1, 2]].into_iter().enumerate()
        {
            if round > 0 {
                cluster.reassign(&places).await;
            }
            for at in 0..4 {
                let value = format!("{round}-{at}");
                cluster.produce(&value).await;
                expected.push(value);
            }
            for at in 0..NODES {
                if places.contains(&at) {
                    assert_eq!(cluster.values(at, expected.len()).await, expected, "{}", name(at));
                } else {
                    let answer = cluster.fetch(at, 0).await;
                    assert_eq!(answer.error_code, ErrorCode::NotLeaderOrFollower.code());
                }
            }
        }
    });
}

/// Goal: a live follower that cannot fetch leaves the ISR long before its broker would be fenced, and joins it again
/// when it has caught up. Method: cut the network between leader and follower.
#[test]
fn a_lagging_follower_leaves_the_isr_until_it_has_caught_up() {
    let sim = Sim::new(17);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        cluster.produce("before").await;
        let leader = cluster.leader().await;
        // The follower must not be the active controller, because a leader that is cut off from the controller would be fenced.
        let controller = cluster.controller().await;
        let other = (0..NODES).find(|at| *at != leader && *at != controller).unwrap();
        let id = i32::try_from(other + 1).unwrap();
        sim.cut(&name(leader), &name(other));
        let began = sim.now();
        // The leader acknowledges this record only after the follower has left the ISR.
        cluster.produce("meanwhile").await;
        let found = cluster.partition(|now| !now.isr_nodes.contains(&id)).await;
        assert_eq!(found.isr_nodes.len(), NODES - 1);
        assert!(
            sim.now() < began + SESSION,
            "the follower left the ISR before its session timeout"
        );
        sim.heal(&name(leader), &name(other));
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        cluster.produce("after").await;
        for at in 0..NODES {
            let found = cluster.values(at, 3).await;
            assert_eq!(found, ["before", "meanwhile", "after"], "{}", name(at));
        }
    });
}

/// Goal: every record reaches every replica, with any number of fetchers and while it changes.
#[test]
fn the_number_of_fetchers_can_change() {
    let sim = Sim::new(29);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        let mut expected = Vec::new();
        for (round, fetchers) in ["3", "1", "2", "7"].into_iter().enumerate() {
            cluster.configure("num.replica.fetchers", fetchers).await;
            for at in 0..4 {
                let value = format!("{round}-{at}");
                cluster.produce(&value).await;
                expected.push(value);
            }
        }
        for at in 0..NODES {
            assert_eq!(cluster.values(at, expected.len()).await, expected, "{}", name(at));
        }
    });
}

/// Goal: the throttles of the leader and of the follower limit the copying of a new replica, but not replicas in sync
/// (KIP-73). Method: copy 4 MB at 500 kB per second. Without a throttle the copy takes no simulated time.
#[test]
fn a_throttle_limits_only_replicas_that_catch_up() {
    for side in ["", "leader.", "follower."] {
        let sim = Sim::new(23);
        sim.block_on(async {
            let cluster = Cluster::start(&sim).await;
            let topic = format!("{side}replication.throttled.replicas");
            let configs: &[(&str, &str)] = if side.is_empty() { &[] } else { &[(&topic, "*")] };
            cluster.create_topic(1, configs).await;
            for side in ["leader", "follower"] {
                let rate = format!("{side}.replication.throttled.rate");
                cluster.configure(&rate, "500000").await;
            }
            let value = "x".repeat(500_000);
            for _ in 0..8 {
                cluster.produce(&value).await;
            }
            let leader = cluster.leader().await;
            let began = sim.now();
            cluster
                .reassign(&[leader.min((leader + 1) % NODES), leader.max((leader + 1) % NODES)])
                .await;
            let took = sim.now() - began;
            // The throttle allows a burst of one second's bytes, and one response may exceed the limit.
            let (least, most) = match side {
                "" => (Duration::ZERO, Duration::from_secs(2)),
                _ => (Duration::from_secs(4), Duration::from_secs(12)),
            };
            assert!((least..most).contains(&took), "{side} {took:?}");
            let began = sim.now();
            for _ in 0..4 {
                cluster.produce(&value).await;
            }
            assert!(
                sim.now() - began < Duration::from_secs(2),
                "replicas in sync are not throttled"
            );
        });
    }
}
