//! Tests that three controllers without brokers elect a leader over real network frames, and replicate its log.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::sim::{Call, DiskFault, Errno, Sim, SimEnv};
use ottla_env::{Disk, Env};
use ottla_on_sim::{CONTROLLER_PORT, NodeProcess, ProcessRoles, SimCluster};
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_quorum_response;
use ottla_protocol::messages::{
    ApiVersionsRequest, BeginQuorumEpochRequest, DescribeQuorumRequest, FetchRequest,
    FetchSnapshotRequest, VoteRequest, begin_quorum_epoch_request, fetch_request,
    fetch_snapshot_request, vote_request,
};
use ottla_protocol::records::batches;
use ottla_protocol::{ApiKey, ErrorCode, Request, Str, Uuid};
use tokio::sync::oneshot;

use crate::world::Client;

const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
const TOPIC: &str = "__cluster_metadata";
/// Longer than any election among connected nodes.
const ELECTION: Duration = Duration::from_secs(20);

/// A simulation with controllers, and another machine for clients.
struct Quorum {
    sim: Sim,
    probe: SimEnv,
    machines: SimCluster,
    nodes: Vec<i32>,
}

type Described = describe_quorum_response::PartitionData;

impl Quorum {
    fn new(seed: u64, nodes: i32) -> Self {
        let sim = Sim::new(seed);
        let controllers = (1..=nodes).map(|id| (name(id), ProcessRoles::Controller));
        let machines = SimCluster::new(&sim, controllers).set("ottla.cluster.id", CLUSTER);
        let probe = sim.node("probe");
        Self { sim, probe, machines, nodes: (1..=nodes).collect() }
    }

    /// Starts a node. It runs until its machine goes down or the returned sender is used.
    async fn start(&self, id: i32) -> oneshot::Sender<()> {
        let launch = self.machines.launch(&self.sim, index(id), &[]).task_name("controller");
        let NodeProcess { started, stop, .. } = launch.spawn_stoppable();
        started.await.expect("the machine is up").unwrap_or_else(|error| panic!("{id}: {error}"));
        stop
    }

    async fn start_all(&self) -> Vec<oneshot::Sender<()>> {
        let mut stops = Vec::new();
        for id in &self.nodes {
            stops.push(self.start(*id).await);
        }
        stops
    }

    async fn connect(&self, id: i32) -> Option<Client<SimEnv>> {
        let address = self.machines[index(id)].controller_address();
        Client::try_open(&self.probe, address).await.ok()
    }

    async fn describe(&self, id: i32) -> Option<Described> {
        if !self.sim.is_up(&name(id)) {
            return None;
        }
        let mut client = self.connect(id).await?;
        let partition = PartitionData { partition_index: 0, ..PartitionData::default() };
        let topic = TopicData {
            topic_name: Str::from_static(TOPIC),
            partitions: vec![partition],
            ..TopicData::default()
        };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let response = client.try_call(2, &request).await?;
        (response.error_code == 0).then(|| response.topics[0].partitions[0].clone())
    }

    /// Asks all nodes until one describes a quorum that `is_right` accepts.
    async fn until(&self, goal: &str, is_right: impl Fn(&Described) -> bool) -> Described {
        let since = self.sim.now();
        loop {
            for id in &self.nodes {
                if let Some(described) = self.describe(*id).await.filter(|found| is_right(found)) {
                    return described;
                }
            }
            assert!(self.sim.now().since(since) < ELECTION, "not within {ELECTION:?}: {goal}");
            self.sim.sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits for a leader in a later epoch whose committed records are on all voters.
    async fn settled(&self, after_epoch: i32, voters: usize) -> Described {
        self.until("all voters have the leader's committed records", |quorum| {
            let end = quorum.high_watermark;
            let current = quorum.current_voters.iter().filter(|voter| voter.log_end_offset == end);
            quorum.leader_epoch > after_epoch && end > 0 && current.count() == voters
        })
        .await
    }
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).unwrap()
}

fn name(id: i32) -> String {
    format!("controller-{id}")
}

/// Goal: three new nodes elect a leader, and its records are committed on all of them.
#[test]
fn three_controllers_elect_a_leader_and_replicate_its_log() {
    for seed in 0..4 {
        let quorum = Quorum::new(seed, 3);
        quorum.sim.block_on(async {
            let _stops = quorum.start_all().await;
            let settled = quorum.settled(0, 3).await;
            assert!(quorum.nodes.contains(&settled.leader_id));
            assert_eq!(settled.current_voters.len(), 3);
            assert!(settled.observers.is_empty());
        });
    }
}

/// Goal: a new leader replaces a dead one in a later epoch, and the old leader is a follower after its restart.
#[test]
fn a_dead_leader_is_replaced_and_returns_as_a_follower() {
    for seed in 10..14 {
        let quorum = Quorum::new(seed, 3);
        quorum.sim.block_on(async {
            let _stops = quorum.start_all().await;
            let first = quorum.settled(0, 3).await;
            quorum.sim.power_cut(&name(first.leader_id));
            let second = quorum.settled(first.leader_epoch, 2).await;
            assert_ne!(second.leader_id, first.leader_id);
            let _stop = quorum.start(first.leader_id).await;
            let third = quorum.settled(first.leader_epoch, 3).await;
            assert_eq!(third.leader_id, second.leader_id, "a node that returns causes no election");
        });
    }
}

/// Goal: votes and epochs survive a power cut of all nodes, because elections depend on the state on the disk.
#[test]
fn a_power_cut_of_all_nodes_loses_no_record() {
    for seed in 20..23 {
        let quorum = Quorum::new(seed, 3);
        quorum.sim.block_on(async {
            let _stops = quorum.start_all().await;
            let mut before = quorum.settled(0, 3).await;
            // Wait until the log has written its files to the folder that also holds `quorum-state`. That must not remove the
            // file.
            quorum.sim.sleep(Duration::from_secs(15)).await;
            for id in &quorum.nodes {
                let votes = Path::new("/data/__cluster_metadata-0/quorum-state");
                let there = quorum.sim.disk(&name(*id)).try_exists(votes).unwrap();
                assert!(there, "node {id} has lost the file with its votes");
            }
            for _ in 0..3 {
                quorum.nodes.iter().for_each(|id| quorum.sim.power_cut(&name(*id)));
                let _stops = quorum.start_all().await;
                let after = quorum.settled(before.leader_epoch, 3).await;
                assert!(after.high_watermark > before.high_watermark, "each leader adds a record");
                before = after;
            }
        });
    }
}

/// Goal: a leader that is stopped tells the others, so that the election starts without a timeout.
#[test]
fn a_stopped_leader_is_replaced_at_once() {
    let quorum = Quorum::new(30, 3);
    quorum.sim.block_on(async {
        let mut stops = quorum.start_all().await;
        let first = quorum.settled(0, 3).await;
        let at = usize::try_from(first.leader_id - 1).unwrap();
        let since = quorum.sim.now();
        stops.remove(at).send(()).unwrap();
        let _next =
            quorum.until("a successor", |quorum| quorum.leader_epoch > first.leader_epoch).await;
        let took = quorum.sim.now().since(since);
        assert!(took < Duration::from_millis(900), "{took:?}, an election timeout is 1 s or more");
    });
}

/// Goal: a follower that was cut off gets the records that it missed.
#[test]
fn a_follower_that_was_cut_off_catches_up() {
    let quorum = Quorum::new(40, 3);
    quorum.sim.block_on(async {
        let _stops = quorum.start_all().await;
        let first = quorum.settled(0, 3).await;
        let away = quorum.nodes.iter().copied().find(|id| *id != first.leader_id).unwrap();
        let others: Vec<i32> = quorum.nodes.iter().copied().filter(|id| *id != away).collect();
        others.iter().for_each(|other| quorum.sim.cut(&name(away), &name(*other)));
        quorum.sim.sleep(Duration::from_secs(10)).await;
        quorum.sim.power_cut(&name(first.leader_id));
        let _stop = quorum.start(first.leader_id).await;
        let _two = quorum.settled(first.leader_epoch, 2).await;
        others.iter().for_each(|other| quorum.sim.heal(&name(away), &name(*other)));
        let healed = quorum.settled(first.leader_epoch, 3).await;
        assert_ne!(healed.leader_id, away, "a node without all records must not lead");
    });
}

/// Goal: if a voter's disk is full, it votes when there is room, and a leader is elected. If the disk fails, the node fails,
/// because it cannot store its votes.
#[test]
fn a_voter_with_a_full_disk_votes_later() {
    let quorum = Quorum::new(45, 3);
    quorum.sim.block_on(async {
        let _stops = quorum.start_all().await;
        let first = quorum.settled(0, 3).await;
        let others: Vec<i32> =
            quorum.nodes.iter().copied().filter(|id| *id != first.leader_id).collect();
        for (id, errno) in others.iter().zip([Errno::NoSpace, Errno::ProcessFiles]) {
            let full = DiskFault::new(errno).on(&[Call::Open]).at("quorum-state").times(5);
            quorum.sim.node(&name(*id)).disk().plan(full);
        }
        quorum.sim.power_cut(&name(first.leader_id));
        let second = quorum.settled(first.leader_epoch, 2).await;

        let _stop = quorum.start(first.leader_id).await;
        let follower = others.iter().find(|id| **id != second.leader_id).unwrap();
        let env = quorum.sim.node(&name(*follower));
        env.disk().plan(DiskFault::new(Errno::InputOutput).at("quorum-state"));
        quorum.sim.power_cut(&name(second.leader_id));
        let reason =
            quorum.probe.timeout(ELECTION, env.node_failed()).await.expect("the node fails");
        assert!(reason.contains("quorum-state"), "{reason}");
    });
}

fn fetch(cluster: &str, epoch: i32, offset: i64, last_epoch: i32) -> FetchRequest {
    let partition = fetch_request::FetchPartition {
        partition: 0,
        current_leader_epoch: epoch,
        fetch_offset: offset,
        last_fetched_epoch: last_epoch,
        ..Default::default()
    };
    let topic = fetch_request::FetchTopic {
        topic_id: Uuid::ONE,
        partitions: vec![partition],
        ..Default::default()
    };
    FetchRequest {
        cluster_id: Some(Str::copy_from(cluster)),
        max_bytes: 1 << 20,
        topics: vec![topic],
        ..Default::default()
    }
}

/// Goal: invalid fetches of the metadata log get Kafka's error codes, and the address of the leader.
#[test]
fn fetches_of_the_metadata_log_get_kafkas_error_codes() {
    let quorum = Quorum::new(50, 3);
    quorum.sim.block_on(async {
        let _stops = quorum.start_all().await;
        let settled = quorum.settled(0, 3).await;
        let leader = settled.leader_id;
        let epoch = settled.leader_epoch;
        let follower = quorum.nodes.iter().copied().find(|id| *id != leader).unwrap();
        let mut to_leader = quorum.connect(leader).await.unwrap();
        let mut to_follower = quorum.connect(follower).await.unwrap();

        let read = to_leader.call(17, &fetch(CLUSTER, epoch, 0, 0)).await;
        let found = &read.responses[0].partitions[0];
        assert_eq!((read.error_code, found.error_code), (0, 0));
        assert_eq!(found.high_watermark, settled.high_watermark);
        let records: Bytes = found.records.clone().unwrap();
        let (header, _) = batches(&records).next().unwrap().unwrap();
        assert!(header.is_control(), "the first record of a log is a LeaderChange");

        let rejected = to_leader.call(17, &fetch("another", epoch, 0, 0)).await;
        assert_eq!(rejected.error_code, ErrorCode::InconsistentClusterId.code());
        let cases =
            [(epoch - 1, ErrorCode::FencedLeaderEpoch), (epoch + 1, ErrorCode::UnknownLeaderEpoch)];
        for (asked, error) in cases {
            let rejected = to_leader.call(17, &fetch(CLUSTER, asked, 0, 0)).await;
            let found = &rejected.responses[0].partitions[0];
            assert_eq!(found.error_code, error.code());
            assert_eq!(found.current_leader.leader_epoch, epoch);
            assert_eq!(rejected.node_endpoints[0].port, i32::from(CONTROLLER_PORT));
        }
        let rejected = to_follower.call(17, &fetch(CLUSTER, epoch, 0, 0)).await;
        let found = &rejected.responses[0].partitions[0];
        assert_eq!(found.error_code, ErrorCode::NotLeaderOrFollower.code());
        assert_eq!(found.current_leader.leader_id, leader);

        // This follower's log has records that the leader never had.
        let diverged = to_leader.call(17, &fetch(CLUSTER, epoch, 1000, epoch)).await;
        let found = &diverged.responses[0].partitions[0];
        assert_eq!(found.error_code, 0);
        assert_eq!(found.diverging_epoch.epoch, epoch);
        assert_eq!(found.diverging_epoch.end_offset, settled.high_watermark);
        let invalid = to_leader.call(17, &fetch(CLUSTER, epoch, -1, 0)).await;
        let code = invalid.responses[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::InvalidRequest.code());
        let mut other = fetch(CLUSTER, epoch, 0, 0);
        other.topics[0].topic_id = Uuid::from_u128(7);
        let rejected = to_leader.call(17, &other).await;
        assert_eq!(rejected.error_code, ErrorCode::InvalidRequest.code());
    });
}

/// Goal: invalid requests between controllers get Kafka's error codes, and change nothing.
#[test]
fn invalid_requests_between_controllers_get_kafkas_error_codes() {
    let quorum = Quorum::new(60, 3);
    quorum.sim.block_on(async {
        let _stops = quorum.start_all().await;
        let first = quorum.settled(0, 3).await;
        quorum.sim.power_cut(&name(first.leader_id));
        let _stop = quorum.start(first.leader_id).await;
        let settled = quorum.settled(first.leader_epoch, 3).await;
        let leader = settled.leader_id;
        let epoch = settled.leader_epoch;
        let mut client = quorum.connect(leader).await.unwrap();
        let vote = |cluster: &str, epoch: i32, topic: &'static str| VoteRequest {
            cluster_id: Some(Str::copy_from(cluster)),
            topics: vec![vote_request::TopicData {
                topic_name: Str::from_static(topic),
                partitions: vec![vote_request::PartitionData {
                    replica_epoch: epoch,
                    replica_id: 77,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = client.call(1, &vote("another", epoch, TOPIC)).await;
        assert_eq!(answer.error_code, ErrorCode::InconsistentClusterId.code());
        let answer = client.call(1, &vote(CLUSTER, epoch, "other")).await;
        assert_eq!(answer.error_code, ErrorCode::InvalidRequest.code());
        let answer = client.call(1, &vote(CLUSTER, epoch - 1, TOPIC)).await;
        let found = &answer.topics[0].partitions[0];
        assert_eq!(found.error_code, ErrorCode::FencedLeaderEpoch.code());
        assert_eq!((found.leader_id, found.leader_epoch), (leader, epoch));
        let oldest = client.call(0, &vote(CLUSTER, epoch - 1, TOPIC)).await;
        assert!(!oldest.topics[0].partitions[0].vote_granted);

        let begin = BeginQuorumEpochRequest {
            cluster_id: Some(Str::from_static(CLUSTER)),
            topics: vec![begin_quorum_epoch_request::TopicData {
                topic_name: Str::from_static(TOPIC),
                partitions: vec![begin_quorum_epoch_request::PartitionData {
                    leader_id: leader % 3 + 1,
                    leader_epoch: epoch,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = client.call(1, &begin).await;
        let code = answer.topics[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::InvalidRequest.code(), "an epoch has one leader");

        let piece = FetchSnapshotRequest {
            max_bytes: 1000,
            topics: vec![fetch_snapshot_request::TopicSnapshot {
                name: Str::from_static(TOPIC),
                partitions: vec![fetch_snapshot_request::PartitionSnapshot {
                    current_leader_epoch: epoch,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let answer = client.call(1, &piece).await;
        let code = answer.topics[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::SnapshotNotFound.code());
        let still = quorum.settled(0, 3).await;
        assert_eq!((still.leader_id, still.leader_epoch), (leader, epoch));
    });
}

/// Goal: ApiVersions at a controller listener has the quorum's APIs, and not those of brokers.
#[test]
fn a_controller_listener_lists_its_own_apis() {
    let quorum = Quorum::new(70, 1);
    quorum.sim.block_on(async {
        let _stops = quorum.start_all().await;
        let mut client = quorum.connect(1).await.unwrap();
        let answer = client.call(0, &ApiVersionsRequest::default()).await;
        let has = |key: ApiKey| answer.api_keys.iter().any(|api| api.api_key == key.code());
        for key in [ApiKey::Vote, ApiKey::Fetch, ApiKey::FetchSnapshot, ApiKey::DescribeQuorum] {
            assert!(has(key), "{}", key.name());
        }
        assert!(!has(ApiKey::Produce) && !has(ApiKey::JoinGroup));
        assert_eq!(VoteRequest::KEY, ApiKey::Vote);
    });
}
