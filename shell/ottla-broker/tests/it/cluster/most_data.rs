//! Tests the steps of docs/guide/recovery.md for a replaced disk and for a partition without a leader: the replica with the
//! most data must win. Node 1 is only a controller, so it learns about the logs from heartbeats alone.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::messages::{ElectLeadersRequest, ProduceRequest};
use ottla_protocol::records::BatchOptions;

use super::*;
use crate::world::{batch, produce_request};

const ROLES: [&str; 5] = ["controller", "broker", "broker", "broker", "broker"];
/// The ids of the three brokers with a replica: the leader, a follower that falls behind, and a follower that has every record.
const LEADER: i32 = 2;
const BEHIND: i32 = 3;
const COMPLETE: i32 = 4;
/// A broker without a replica, which stays up.
const WITNESS: i32 = 5;

pub(super) fn index_of(id: i32) -> usize {
    usize::try_from(id - 1).unwrap()
}

pub(super) async fn client_of(cluster: &Cluster, id: i32) -> Client<SimEnv> {
    let address = SocketAddr::new(cluster.machines[index_of(id)].env().ip(), CLIENT_PORT);
    Client::open(&cluster.client, address).await
}

/// Waits until the broker sees the partition in this state.
pub(super) async fn until(cluster: &Cluster, asked: i32, leader: i32, isr_size: usize) {
    let deadline = cluster.client.now() + FORMING_MAX;
    let mut client = client_of(cluster, asked).await;
    loop {
        let answer = metadata(&mut client, &["t"]).await;
        let is_there = |partition: &MetadataResponsePartition| {
            (partition.leader_id, partition.isr_nodes.len()) == (leader, isr_size)
        };
        if answer.topics[0].partitions.iter().any(is_there) {
            return;
        }
        assert!(
            cluster.client.now() < deadline,
            "no leader {leader}, {isr_size} in sync: {answer:?}"
        );
        cluster.client.sleep(Duration::from_millis(50)).await;
    }
}

/// Writes one record, and returns its offset.
pub(super) async fn write(cluster: &Cluster, leader: i32) -> i64 {
    let records = batch(BatchOptions::default(), &["v"]);
    let answer = client_of(cluster, leader).await.produce(9, "t", records).await;
    assert_eq!(answer.error_code, 0, "{answer:?}");
    answer.base_offset
}

/// Requests an unclean election. Fails if the partition already has a leader.
async fn elect_uncleanly(cluster: &Cluster) {
    let request = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        timeout_ms: 30_000,
        ..Default::default()
    };
    let answer = client_of(cluster, WITNESS).await.call(2, &request).await;
    assert_eq!(answer.replica_election_results[0].partition_result[0].error_code, 0);
}

/// Writes two records, of which `BEHIND` gets one, and kills the three brokers, the leader last.
async fn lose_all_replicas(cluster: &Cluster) {
    let mut request = create_request("t", -1, -1);
    let broker_ids = vec![LEADER, BEHIND, COMPLETE];
    request.topics[0].assignments =
        vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
    assert_eq!(client_of(cluster, WITNESS).await.call(7, &request).await.topics[0].error_code, 0);
    let kill = |id| {
        cluster.kill(index_of(id));
        cluster.revive(index_of(id));
    };
    for (offset, lost, isr_size) in [(0, BEHIND, 2), (1, COMPLETE, 1)] {
        assert_eq!(write(cluster, LEADER).await, offset);
        kill(lost);
        until(cluster, LEADER, LEADER, isr_size).await;
    }
    kill(LEADER);
    until(cluster, WITNESS, -1, 0).await;
}

#[test]
fn a_broker_with_a_replaced_disk_copies_the_replica_with_the_most_data() {
    for (seed, order) in [(270, [LEADER, BEHIND, COMPLETE]), (271, [COMPLETE, BEHIND, LEADER])] {
        Cluster::new(seed, &ROLES).run(async |cluster| {
            let mut nodes = cluster.start().await;
            lose_all_replicas(cluster).await;
            let env = cluster.machines[index_of(LEADER)].env();
            env.disk().remove_dir_all(Path::new("/data")).unwrap();
            for id in order {
                let lost = [("ottla.log.dirs.lost", if id == LEADER { "*" } else { "" })];
                nodes.push(cluster.try_start(index_of(id), &lost).await.unwrap());
            }
            until(cluster, COMPLETE, COMPLETE, 3).await;
            assert_eq!(write(cluster, COMPLETE).await, 2);
        });
    }
}

#[test]
fn the_operator_elects_the_live_replica_with_the_most_data() {
    Cluster::new(272, &ROLES).run(async |cluster| {
        let mut nodes = cluster.start().await;
        lose_all_replicas(cluster).await;
        for id in [BEHIND, COMPLETE] {
            nodes.push(cluster.start_one(index_of(id)).await);
        }
        // A restarted controller does not know the replicas' log ends yet, so the election has to wait for their reports.
        cluster.kill(0);
        cluster.revive(0);
        nodes.push(cluster.start_one(0).await);
        elect_uncleanly(cluster).await;
        until(cluster, COMPLETE, COMPLETE, 2).await;
        assert_eq!(write(cluster, COMPLETE).await, 2);
    });
}

/// Goal: a leader that has lost a segment gives up its leadership if it would need more than one fetch to get the records back.
#[test]
fn a_leader_does_not_go_on_without_one_of_its_segments() {
    Cluster::new(273, &ROLES).run(async |cluster| {
        let settings = [("log.segment.bytes", "2000000"), ("ottla.scrub.interval.ms", "3000")];
        let _nodes = cluster.start_with(&settings).await;
        let mut request = create_request("t", -1, -1);
        let broker_ids = vec![LEADER, COMPLETE];
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        let mut client = client_of(cluster, LEADER).await;
        assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
        for _ in 0..9 {
            let records = batch(BatchOptions::default(), &[&"v".repeat(600_000)]);
            assert_eq!(client.produce(9, "t", records).await.error_code, 0);
        }
        cluster.client.sleep(Duration::from_secs(6)).await;
        let env = cluster.machines[index_of(LEADER)].env();
        env.disk().remove_file(Path::new("/data/t-0/00000000000000000003.log")).unwrap();
        until(cluster, WITNESS, COMPLETE, 2).await;
        assert_eq!(write(cluster, COMPLETE).await, 9);
    });
}

/// Goal: in an unclean election, a replica with committed records wins over a replica with a later, uncommitted record. Method:
/// `LEADER` and then `BEHIND` append records that no follower replicates. `LEADER` leads again, commits its old records without
/// appending a new one, and loses its disk.
#[test]
fn a_former_leader_does_not_win_with_a_record_that_nobody_copied() {
    Cluster::new(274, &ROLES).run(async |cluster| {
        let mut nodes = cluster.start().await;
        let mut request = create_request("t", -1, -1);
        let broker_ids = vec![LEADER, BEHIND, COMPLETE];
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        request.topics[0].configs = vec![CreatableTopicConfig {
            name: "min.insync.replicas".into(),
            value: Some("2".into()),
            ..Default::default()
        }];
        assert_eq!(
            client_of(cluster, LEADER).await.call(7, &request).await.topics[0].error_code,
            0
        );
        assert_eq!(write(cluster, LEADER).await, 0);
        let kill = async |id, leader, isr_size| {
            cluster.kill(index_of(id));
            cluster.revive(index_of(id));
            until(cluster, WITNESS, leader, isr_size).await;
        };
        let append = async |id, values: &[&str]| {
            let request = produce_request("t", batch(BatchOptions::default(), values));
            let request = ProduceRequest { acks: 1, ..request };
            let answer = client_of(cluster, id).await.call(9, &request).await;
            assert_eq!(answer.responses[0].partition_responses[0].base_offset, 1);
        };
        kill(COMPLETE, LEADER, 2).await;
        cluster.sim.cut("n2", "n3");
        append(LEADER, &["x", "x"]).await;
        kill(LEADER, BEHIND, 1).await;
        cluster.sim.heal("n2", "n3");
        until(cluster, BEHIND, BEHIND, 1).await;
        append(BEHIND, &["y"]).await;
        kill(BEHIND, -1, 0).await;
        nodes.push(cluster.start_one(index_of(LEADER)).await);
        let complete = cluster.start_one(index_of(COMPLETE)).await;
        until(cluster, LEADER, LEADER, 2).await;
        // The follower learns of the commit with its next fetch.
        cluster.client.sleep(Duration::from_secs(2)).await;
        complete.broker.shutdown().await;
        kill(COMPLETE, LEADER, 1).await;
        kill(LEADER, -1, 0).await;
        let env = |id| cluster.machines[index_of(id)].env();
        env(LEADER).disk().remove_dir_all(Path::new("/data")).unwrap();
        env(COMPLETE).disk().remove_file(Path::new("/data/ottla.run")).unwrap();
        for (id, lost) in [(LEADER, "*"), (COMPLETE, ""), (BEHIND, "")] {
            let lost = [("ottla.log.dirs.lost", lost)];
            nodes.push(cluster.try_start(index_of(id), &lost).await.unwrap());
        }
        elect_uncleanly(cluster).await;
        until(cluster, COMPLETE, COMPLETE, 3).await;
        assert_eq!(write(cluster, COMPLETE).await, 3);
    });
}

/// Goal: the only replica gets a new leader epoch if it may have lost records, so that consumers notice reused offsets. This
/// needs care on the controller's own node, which stays the partition's leader when it registers again.
#[test]
fn the_only_replica_begins_a_new_epoch_if_it_may_have_lost_records() {
    let cases = [(&["broker,controller", "broker"][..], "none"), (&["broker,controller"], "wal")];
    // Try several seeds, because with some the controller fences the old process first, which raises the epoch anyway.
    for ((roles, flush), seed) in
        cases.into_iter().flat_map(|case| (270..274).map(move |seed| (case, seed)))
    {
        Cluster::new(seed, roles).run(async |cluster| {
            let mut nodes = cluster.start_with(&[("ottla.flush", "none")]).await;
            let mut request = create_request("t", -1, -1);
            request.topics[0].assignments =
                vec![CreatableReplicaAssignment { broker_ids: vec![1], ..Default::default() }];
            assert_eq!(client_of(cluster, 1).await.call(7, &request).await.topics[0].error_code, 0);
            cluster.kill(0);
            cluster.revive(0);
            nodes.push(cluster.try_start(0, &[("ottla.flush", flush)]).await.unwrap());
            let answer = metadata(&mut client_of(cluster, 1).await, &["t"]).await;
            assert!(answer.topics[0].partitions[0].leader_epoch > 0, "{roles:?}, seed {seed}");
        });
    }
}
