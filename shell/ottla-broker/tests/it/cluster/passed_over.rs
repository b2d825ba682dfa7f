//! Tests that a replica that lost an unclean election keeps its records in a `-stray` folder ("sets them aside"). A replica
//! that is only reassigned away deletes its records.

use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::{AlterPartitionReassignmentsRequest, DeleteRecordsRequest};

use super::most_data::{client_of, index_of, until, write};
use super::*;

const ROLES: [&str; 4] = ["controller", "broker", "broker", "broker"];
/// The first leader, the next one, and a broker without a replica.
const OLD: i32 = 2;
const NEW: i32 = 3;
const WITNESS: i32 = 4;

/// Creates a topic that allows unclean elections, and writes one record.
async fn create_on(cluster: &Cluster, replicas: &[i32]) {
    let mut request = create_request("t", -1, -1);
    request.topics[0].assignments =
        vec![CreatableReplicaAssignment { broker_ids: replicas.to_vec(), ..Default::default() }];
    request.topics[0].configs = vec![CreatableTopicConfig {
        name: "unclean.leader.election.enable".into(),
        value: Some("true".into()),
        ..Default::default()
    }];
    assert_eq!(client_of(cluster, OLD).await.call(7, &request).await.topics[0].error_code, 0);
    assert_eq!(write(cluster, OLD).await, 0);
}

async fn move_to_new(cluster: &Cluster) {
    let partition = ReassignablePartition { replicas: Some(vec![NEW]), ..Default::default() };
    let topic =
        ReassignableTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 30_000,
        topics: vec![topic],
        ..Default::default()
    };
    let answer = client_of(cluster, WITNESS).await.call(0, &request).await;
    assert_eq!((answer.error_code, answer.responses[0].partitions[0].error_code), (0, 0));
    until(cluster, NEW, NEW, 1).await;
}

/// Deletes the records before `offset`, and returns the new log start offset.
async fn delete_before(cluster: &Cluster, leader: i32, offset: i64) -> i64 {
    let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() };
    client_of(cluster, leader).await.call(1, &request).await.topics[0].partitions[0].low_watermark
}

fn kill(cluster: &Cluster, id: i32) {
    cluster.kill(index_of(id));
    cluster.revive(index_of(id));
}

/// The number of logs that `OLD` has moved to a `-stray` folder, once its metadata shows these replicas.
async fn set_aside(cluster: &Cluster, replicas: &[i32]) -> usize {
    let deadline = cluster.client.now() + FORMING_MAX;
    let mut client = client_of(cluster, OLD).await;
    loop {
        let answer = metadata(&mut client, &["t"]).await;
        if answer.topics[0].partitions.iter().any(|one| one.replica_nodes[..] == *replicas) {
            break;
        }
        assert!(cluster.client.now() < deadline, "{answer:?}");
        cluster.client.sleep(Duration::from_millis(50)).await;
    }
    let env = cluster.machines[index_of(OLD)].env();
    let entries = env.disk().read_dir(Path::new("/data")).unwrap();
    entries.iter().filter(|entry| entry.name.ends_with("-stray")).count()
}

/// Goal: a running node and a starting node make the same decision about a removed replica. Method: the partition is reassigned
/// while its leader is cut off or dead. The election is clean if the new replica was in sync before.
#[test]
fn a_removed_replica_is_set_aside_only_after_an_unclean_election() {
    for (replicas, expected) in [(&[OLD][..], 1), (&[OLD, NEW][..], 0)] {
        for stays_up in [true, false] {
            Cluster::new(280, &ROLES).run(async |cluster| {
                let mut nodes = cluster.start().await;
                create_on(cluster, replicas).await;
                match stays_up {
                    true => ["n1", "n3"].iter().for_each(|other| cluster.sim.cut("n2", other)),
                    false => kill(cluster, OLD),
                }
                cluster.until_live(&nodes[index_of(WITNESS)], &[NEW, WITNESS]).await;
                move_to_new(cluster).await;
                match stays_up {
                    true => ["n1", "n3"].iter().for_each(|other| cluster.sim.heal("n2", other)),
                    false => nodes.push(cluster.start_one(index_of(OLD)).await),
                }
                let found = set_aside(cluster, &[NEW]).await;
                assert_eq!(found, expected, "{replicas:?}, stays up: {stays_up}");
            });
        }
    }
}

#[test]
fn an_ordinary_move_leaves_no_copy() {
    Cluster::new(281, &ROLES).run(async |cluster| {
        let _nodes = cluster.start().await;
        create_on(cluster, &[OLD]).await;
        move_to_new(cluster).await;
        assert_eq!(set_aside(cluster, &[NEW]).await, 0);
        assert_eq!(write(cluster, NEW).await, 1);
    });
}

/// Goal: an acknowledged record is kept in a `-stray` folder, although the leader died before it had stored its high watermark.
#[test]
fn the_last_records_before_a_crash_are_set_aside_after_an_unclean_election() {
    Cluster::new(282, &ROLES).run(async |cluster| {
        let mut nodes = cluster.start().await;
        create_on(cluster, &[OLD, NEW]).await;
        kill(cluster, NEW);
        until(cluster, OLD, OLD, 1).await;
        assert_eq!(write(cluster, OLD).await, 1);
        kill(cluster, OLD);
        nodes.push(cluster.start_one(index_of(NEW)).await);
        until(cluster, NEW, NEW, 1).await;
        nodes.push(cluster.start_one(index_of(OLD)).await);
        until(cluster, NEW, NEW, 2).await;
        assert_eq!(set_aside(cluster, &[OLD, NEW]).await, 1);
    });
}

/// Goal: a replica keeps records that the unclean leader never had, even if they are below that leader's log start offset.
#[test]
fn records_below_the_log_start_of_an_unclean_leader_are_set_aside() {
    Cluster::new(283, &ROLES).run(async |cluster| {
        let mut nodes = cluster.start().await;
        create_on(cluster, &[OLD, NEW]).await;
        kill(cluster, NEW);
        until(cluster, OLD, OLD, 1).await;
        assert_eq!(write(cluster, OLD).await, 1);
        kill(cluster, OLD);
        nodes.push(cluster.start_one(index_of(NEW)).await);
        until(cluster, NEW, NEW, 1).await;
        assert_eq!((write(cluster, NEW).await, write(cluster, NEW).await), (1, 2));
        assert_eq!(delete_before(cluster, NEW, 2).await, 2);
        nodes.push(cluster.start_one(index_of(OLD)).await);
        until(cluster, NEW, NEW, 2).await;
        assert_eq!(set_aside(cluster, &[OLD, NEW]).await, 1);
    });
}

/// Goal: an empty replica whose log start offset is higher than an unclean leader's still fetches that leader's whole log.
#[test]
fn an_empty_replica_fetches_the_whole_log_of_an_unclean_leader() {
    for end in [2, 3] {
        Cluster::new(284, &ROLES).run(async |cluster| {
            let mut nodes = cluster.start().await;
            create_on(cluster, &[OLD, NEW, WITNESS]).await;
            [NEW, WITNESS].into_iter().for_each(|id| kill(cluster, id));
            until(cluster, OLD, OLD, 1).await;
            assert_eq!(write(cluster, OLD).await, 1);
            assert_eq!(delete_before(cluster, OLD, 2).await, 2);
            nodes.push(cluster.start_one(index_of(WITNESS)).await);
            until(cluster, OLD, OLD, 2).await;
            kill(cluster, WITNESS);
            until(cluster, OLD, OLD, 1).await;
            kill(cluster, OLD);
            nodes.push(cluster.start_one(index_of(NEW)).await);
            until(cluster, NEW, NEW, 1).await;
            for offset in 1..end {
                assert_eq!(write(cluster, NEW).await, offset);
            }
            nodes.push(cluster.start_one(index_of(WITNESS)).await);
            until(cluster, NEW, NEW, 2).await;
            kill(cluster, NEW);
            until(cluster, WITNESS, WITNESS, 1).await;
            assert_eq!(write(cluster, WITNESS).await, end);
            assert_eq!(delete_before(cluster, WITNESS, 0).await, 0);
        });
    }
}

/// Goal: a starting node replays the metadata record that removed its replica, and must not delete a folder that was put back
/// later.
#[test]
fn an_earlier_removal_deletes_no_folder_that_was_put_back() {
    Cluster::new(285, &ROLES).run(async |cluster| {
        let mut nodes = cluster.start().await;
        create_on(cluster, &[OLD]).await;
        nodes.remove(index_of(OLD)).broker.shutdown().await;
        kill(cluster, OLD);
        let disk = cluster.sim.disk("n2");
        let folder = Path::new("/data/t-0");
        let read = |name| disk.read_file(&folder.join(name), 1 << 20).unwrap();
        let segment = "00000000000000000000.log";
        let owner = "partition.metadata";
        let records = read(segment);
        let text = String::from_utf8(read(owner)).unwrap();
        let node = cluster.start_one(index_of(OLD)).await;
        until(cluster, OLD, OLD, 1).await;
        move_to_new(cluster).await;
        assert_eq!(set_aside(cluster, &[NEW]).await, 0);
        node.broker.shutdown().await;
        kill(cluster, OLD);
        let disk = cluster.sim.disk("n2");
        disk.create_dir_all(folder).unwrap();
        disk.replace_file(&folder.join(segment), &records).unwrap();
        // Write the file as `ottla storage aside restore` would leave it.
        let text = text.split_once("\nottla_log").unwrap().0;
        disk.replace_file(&folder.join(owner), text.as_bytes()).unwrap();
        nodes.push(cluster.start_one(index_of(OLD)).await);
        assert_eq!(set_aside(cluster, &[NEW]).await, 1);
    });
}
