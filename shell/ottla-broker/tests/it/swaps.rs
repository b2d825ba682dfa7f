//! Tests the last step of a move between data directories (KIP-113), the swap: the future replica ("copy") replaces the current
//! replica. Each test makes the swap happen at a bad moment.

use std::path::Path;
use std::time::Duration;

use ottla_env::Disk;
use ottla_env::sim::{Call, DiskFault, Errno, LossPlan, Sim};
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeLogDirsRequest, ProduceRequest,
};
use ottla_protocol::records::BatchOptions;

use crate::cluster::create_request;
use crate::replication::{Cluster, NODES, TOPIC, name};
use crate::world::{batch, produce_request};

/// The first directory has the metadata log, so a new replica is created in the second.
const FOLDERS: &str = "/a,/b";
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Latency of a disk call. It is long, but still short enough that tasks write to the disk themselves instead of using another
/// thread.
const DISK_STEP: Duration = Duration::from_millis(3);

async fn begin_move(cluster: &Cluster<'_>, at: usize, path: &'static str) {
    assert!(try_move(cluster, at, path).await, "the move to {path} is rejected");
}

/// Returns whether the node accepts the move.
async fn try_move(cluster: &Cluster<'_>, at: usize, path: &'static str) -> bool {
    let topic =
        AlterReplicaLogDirTopic { name: TOPIC.into(), partitions: vec![0], ..Default::default() };
    let dir = AlterReplicaLogDir { path: path.into(), topics: vec![topic], ..Default::default() };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
    let answer = cluster.client(at).await.call(2, &request).await;
    answer.results[0].partitions[0].error_code == 0
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Replica,
    CompleteCopy,
}

/// Waits until a directory of a node has this content.
async fn until(sim: &Sim, cluster: &Cluster<'_>, at: usize, path: &str, content: Content) {
    let deadline = sim.now() + TIME_LIMIT;
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let mut client = cluster.client(at).await;
    loop {
        let answer = client.call(4, &request).await;
        let dir = answer.results.iter().find(|dir| dir.log_dir == path).unwrap();
        let logs = dir.topics.iter().filter(|topic| topic.name == TOPIC);
        if logs.flat_map(|topic| &topic.partitions).any(|log| match content {
            Content::Replica => !log.is_future_key,
            Content::CompleteCopy => log.is_future_key && log.offset_lag == 0,
        }) {
            return;
        }
        assert!(sim.now() < deadline, "no {content:?} in {dir:?}");
        sim.sleep(Duration::from_millis(50)).await;
    }
}

/// Calls `change` for the link between a node and each other one.
fn each_link(at: usize, change: impl Fn(&str, &str)) {
    (0..NODES).filter(|other| *other != at).for_each(|other| change(&name(at), &name(other)));
}

/// Goal: the old log stays until the swap is durable. Method: the copy waits for the controller, while its directory
/// stops taking writes. The power fails after the swap.
#[test]
fn a_replica_outlives_a_swap_that_is_not_durable() {
    let sim = Sim::new(1);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, FOLDERS).await;
        cluster.create_topic(1, &[]).await;
        cluster.produce("one").await;
        let at = cluster.leader().await;
        begin_move(&cluster, at, "/a").await;
        until(&sim, &cluster, at, "/a", Content::Replica).await;
        each_link(at, |one, other| sim.cut(one, other));
        begin_move(&cluster, at, "/b").await;
        until(&sim, &cluster, at, "/b", Content::CompleteCopy).await;
        sim.sleep(Duration::from_secs(1)).await;
        let disk = sim.disk(&name(at));
        disk.plan(DiskFault::new(Errno::NoMemory).on(&[Call::Write]).at("/b/").times(u64::MAX));
        each_link(at, |one, other| sim.heal(one, other));
        until(&sim, &cluster, at, "/b", Content::Replica).await;
        sim.sleep(Duration::from_secs(1)).await;
        assert!(disk.struck_calls() > 0, "no write of the swap has failed");
        // A failed write may have reached the disk's cache.
        sim.power_cut_with(&name(at), &LossPlan::lose_all());
        drop(cluster.set_aside(at));
        disk.clear_faults();
        cluster.restart(at).await;
        assert_eq!(cluster.values(at, 1).await, ["one"]);
    });
}

/// Goal: a record that arrives between the copy's last read and the swap is kept. Method: the copy waits for the writes
/// of another topic after each read. The replica moves back and forth while a producer writes.
#[test]
fn a_swap_keeps_the_records_that_arrive_just_before_it() {
    let sim = Sim::new(2);
    sim.block_on(async {
        let cluster = Cluster::start_in(&sim, FOLDERS).await;
        cluster.create_topic(1, &[]).await;
        let at = cluster.leader().await;
        let mut other = cluster.client(at).await;
        let mut request = create_request("u", -1, -1);
        let broker_ids = vec![i32::try_from(at + 1).unwrap()];
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        assert_eq!(other.call(7, &request).await.topics[0].error_code, 0);
        let keep_busy = async {
            loop {
                other.produce(9, "u", batch(BatchOptions::default(), &["u"])).await;
            }
        };
        sim.disk(&name(at)).set_latency(DISK_STEP, DISK_STEP);
        let mut expected = Vec::new();
        let produce = async {
            for number in 0..u32::MAX {
                cluster.produce(&number.to_string()).await;
                expected.push(number.to_string());
                // The copy can catch up meanwhile.
                sim.sleep(DISK_STEP * (2 + number % 5)).await;
            }
        };
        let moves = async {
            for path in ["/a", "/b"].repeat(10) {
                begin_move(&cluster, at, path).await;
                until(&sim, &cluster, at, path, Content::Replica).await;
            }
        };
        tokio::select! {
            biased;
            () = moves => {}
            () = produce => {}
            () = keep_busy => {}
        }
        let mut found = cluster.values(at, 1).await;
        // A retried record may be stored twice.
        found.dedup();
        let lost: Vec<_> = expected.iter().filter(|value| !found.contains(value)).collect();
        assert!(found.starts_with(&expected), "lost: {lost:?}");
    });
}

/// Goal: a copy drops the records that its replica has truncated. Method: a leader that is cut off gets a record. The
/// throttle holds the copy back after this record, until the node has followed the next leader beyond it.
#[test]
fn a_copy_is_truncated_with_its_replica() {
    let sim = Sim::new(3);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, FOLDERS).await;
        cluster.create_topic(3, &[]).await;
        cluster.configure(RATE, "100").await;
        cluster.produce("one").await;
        let at = cluster.leader().await;
        each_link(at, |one, other| sim.cut(one, other));
        let records = batch(BatchOptions::default(), &[&"x".repeat(10_000)]);
        let request = ProduceRequest { acks: 1, ..produce_request(TOPIC, records) };
        let answer = cluster.client(at).await.call(9, &request).await;
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
        begin_move(&cluster, at, "/a").await;
        until(&sim, &cluster, at, "/a", Content::CompleteCopy).await;
        let _running = cluster.set_aside(at);
        cluster.produce("two").await;
        cluster.produce("three").await;
        each_link(at, |one, other| sim.heal(one, other));
        cluster.values(at, 3).await;
        until(&sim, &cluster, at, "/b", Content::Replica).await;
        cluster.configure(RATE, "10000000").await;
        until(&sim, &cluster, at, "/a", Content::Replica).await;
        assert!(cluster.values(at, 3).await == ["one", "two", "three"], "the copy differs");
    });
}

/// Goal: a replica that lacks a segment fetches its records before it moves. Method: it cannot reach its leader at first.
#[test]
fn a_move_waits_for_the_records_that_its_replica_lacks() {
    let sim = Sim::new(4);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, FOLDERS).await;
        cluster.create_topic(3, &[("segment.bytes", "1048576")]).await;
        // Both replicas must reach the controller while they are cut off from each other.
        let controller = cluster.controller().await;
        let places = [(controller + 1) % NODES, (controller + 2) % NODES];
        cluster.reassign(&places).await;
        for value in ["0", "1"] {
            cluster.produce(&value.repeat(600_000)).await;
        }
        let leader = cluster.leader().await;
        let at = places[0] + places[1] - leader;
        cluster.set_aside(at).shutdown().await;
        cluster.cut_power(at);
        sim.disk(&name(at)).remove_file(Path::new("/b/t-0/00000000000000000000.log")).unwrap();
        sim.cut(&name(at), &name(leader));
        cluster.restart(at).await;
        let was_accepted = try_move(&cluster, at, "/a").await;
        sim.sleep(Duration::from_secs(10)).await;
        sim.heal(&name(at), &name(leader));
        let deadline = sim.now() + TIME_LIMIT;
        while !try_move(&cluster, at, "/a").await {
            assert!(sim.now() < deadline, "the move stays rejected");
            sim.sleep(Duration::from_secs(1)).await;
        }
        until(&sim, &cluster, at, "/a", Content::Replica).await;
        cluster.reassign(&[at]).await;
        assert_eq!(&cluster.values(at, 1).await[0][..1], "0");
        assert!(!was_accepted);
    });
}
