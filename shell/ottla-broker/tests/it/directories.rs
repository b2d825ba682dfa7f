//! Tests nodes with several data directories: one of them fails (KIP-112, KIP-858), or replicas move between them (KIP-113).

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Sim, SimEnv};
use ottla_log::{AppendOptions, BatchOrigin, DataDirOptions, DataDirs, PartitionLog};
use ottla_protocol::messages::DeleteRecordsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResponse, FetchRequest,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, records};
use ottla_protocol::{ErrorCode, Str};

mod failures;

use crate::replication::{Cluster, NODES, TOPIC, name, values};
use crate::world::{Client, Place, batch};

/// The directory with the partition. The other one has the metadata log.
const BUSY: &str = "/b";
/// The throttle for moves between directories.
const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

async fn directories(cluster: &Cluster<'_>, at: usize) -> DescribeLogDirsResponse {
    let all = DescribeLogDirsRequest { topics: None, ..Default::default() };
    cluster.client(at).await.call(4, &all).await
}

/// Goal: if one disk of a node fails, only its partitions are affected: another replica leads, no acknowledged record
/// is lost, and the node continues with its other disk, even after a restart. It never creates an empty log in place
/// of the missing one. When the disk is back, all replicas are in sync again.
#[test]
fn a_failed_disk_affects_only_its_partitions() {
    let sim = Sim::new(31);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        cluster.produce("before").await;
        let failed = cluster.leader().await;
        let id = i32::try_from(failed + 1).unwrap();
        let found = directories(&cluster, failed).await;
        let busy = found.results.iter().find(|result| !result.topics.is_empty()).unwrap();
        assert_eq!(&*busy.log_dir, BUSY);

        sim.disk(&name(failed)).lose_folder(Path::new(BUSY));
        cluster.produce("without").await;
        let found = cluster.partition(|now| !now.isr_nodes.contains(&id)).await;
        assert_ne!(found.leader_id, id);
        // The replica stays out of the ISR without its disk, although there are no new records.
        for _ in 0..100 {
            let found = cluster.partition(|_| true).await;
            assert!(!found.isr_nodes.contains(&id), "{found:?}");
            sim.sleep(Duration::from_millis(50)).await;
        }
        let found = directories(&cluster, failed).await;
        let codes: Vec<(&str, i16)> =
            found.results.iter().map(|result| (&*result.log_dir, result.error_code)).collect();
        assert_eq!(codes, [("/a", 0), (BUSY, ErrorCode::KafkaStorageError.code())]);

        cluster.cut_power(failed);
        cluster.restart(failed).await;
        cluster.produce("still").await;
        let answer = cluster.fetch(failed, 0).await;
        assert_ne!(
            answer.error_code, 0,
            "the node must not create an empty log while the disk is missing"
        );
        let found = cluster.partition(|_| true).await;
        assert!(!found.isr_nodes.contains(&id), "{found:?}");

        cluster.cut_power(failed);
        sim.disk(&name(failed)).clear_faults();
        cluster.restart(failed).await;
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        cluster.produce("after").await;
        let leader = cluster.leader().await;
        let found = cluster.values(leader, 4).await;
        // A retried record may be stored twice.
        let mut distinct = found.clone();
        distinct.dedup();
        assert_eq!(distinct, ["before", "without", "still", "after"]);
        for at in 0..NODES {
            assert_eq!(cluster.values(at, found.len()).await, found, "{}", name(at));
        }
    });
}

fn move_to(path: &str, topic: &str) -> AlterReplicaLogDirsRequest {
    let topic = AlterReplicaLogDirTopic {
        name: Str::copy_from(topic),
        partitions: vec![0],
        ..Default::default()
    };
    let dir = AlterReplicaLogDir {
        path: Str::copy_from(path),
        topics: vec![topic],
        ..Default::default()
    };
    AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() }
}

/// Asks a node to move its replica to a directory, and returns the error code.
async fn alter(cluster: &Cluster<'_>, at: usize, path: &str, topic: &str) -> ErrorCode {
    let response = cluster.client(at).await.call(2, &move_to(path, topic)).await;
    ErrorCode::from_code_or_unknown(response.results[0].partitions[0].error_code)
}

/// Returns the directory of a node's replica, and the lag of its future replica in another directory.
async fn place(cluster: &Cluster<'_>, at: usize) -> (String, Option<i64>) {
    let mut current = None;
    let mut copy = None;
    for result in directories(cluster, at).await.results {
        let found = result.topics.iter().find(|topic| topic.name == TOPIC);
        match found.and_then(|topic| topic.partitions.first()) {
            Some(partition) if partition.is_future_key => copy = Some(partition.offset_lag),
            Some(_) => {
                assert_eq!(current, None, "the replica is in one directory only");
                current = Some(result.log_dir.to_string());
            }
            None => {}
        }
    }
    (current.expect("there is a replica"), copy)
}

fn other(path: &str) -> &'static str {
    if path == "/a" { "/b" } else { "/a" }
}

async fn until_moved(sim: &Sim, cluster: &Cluster<'_>, at: usize, path: &str) {
    let deadline = sim.now() + Duration::from_secs(120);
    loop {
        let (current, copy) = place(cluster, at).await;
        if current == path && copy.is_none() {
            return;
        }
        assert!(sim.now() < deadline, "{}: in {current}, a copy {copy:?} behind", name(at));
        sim.sleep(Duration::from_millis(100)).await;
    }
}

/// Goal: replicas of the leader and of followers move to another directory and back during writes. No acknowledged record is
/// lost or duplicated, all replicas stay in sync, the throttle works, and DescribeLogDirs shows the lagging future replica.
#[test]
fn replicas_move_between_directories_during_writes() {
    for seed in [41, 42, 43] {
        let sim = Sim::new(seed);
        sim.block_on(async {
            let cluster = Cluster::start_in(&sim, "/a,/b").await;
            cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
            cluster.configure(RATE, "40000").await;
            let mut expected: Vec<String> = Vec::new();
            for at in 0..6 {
                expected.push(format!("{at}{}", "x".repeat(40_000)));
                cluster.produce(expected.last().unwrap()).await;
            }
            for round in 0..2 {
                let mut wanted = Vec::new();
                for at in 0..NODES {
                    let (current, _) = place(&cluster, at).await;
                    wanted.push(other(&current));
                    assert_eq!(alter(&cluster, at, wanted[at], TOPIC).await, ErrorCode::None);
                }
                let began = sim.now();
                let (_, copy) = place(&cluster, 0).await;
                assert!(copy.is_some_and(|behind| behind > 0), "{copy:?}");
                for at in 0..20 {
                    expected.push(format!("{round}-{at}"));
                    cluster.produce(expected.last().unwrap()).await;
                }
                for (at, wanted) in wanted.iter().enumerate() {
                    until_moved(&sim, &cluster, at, wanted).await;
                }
                let took = sim.now() - began;
                assert!(took > Duration::from_secs(3), "240 kB at 40 kB a second: {took:?}");
                for at in 0..10 {
                    expected.push(format!("{round}-after-{at}"));
                    cluster.produce(expected.last().unwrap()).await;
                }
            }
            for at in 0..NODES {
                let mut found = cluster.values(at, expected.len()).await;
                // A retried record may be stored twice.
                found.dedup();
                assert!(found == expected, "{}: {} of {}", name(at), found.len(), expected.len());
            }
            cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        });
    }
}

/// Goal: a move continues by itself after a power cut, or can be cancelled. The replica is in sync again in both
/// cases.
#[test]
fn an_interrupted_move_continues_or_is_cancelled() {
    for is_cancelled in [false, true] {
        let sim = Sim::new(47);
        sim.block_on(async {
            let mut cluster = Cluster::start_in(&sim, "/a,/b").await;
            cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
            cluster.configure(RATE, "40000").await;
            let mut expected: Vec<String> = Vec::new();
            for at in 0..6 {
                expected.push(format!("{at}{}", "x".repeat(40_000)));
                cluster.produce(expected.last().unwrap()).await;
            }
            let moving = cluster.leader().await;
            let (from, _) = place(&cluster, moving).await;
            let to = other(&from);
            assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
            sim.sleep(Duration::from_secs(2)).await;
            assert!(place(&cluster, moving).await.1.is_some());
            cluster.cut_power(moving);
            expected.push("without".to_owned());
            cluster.produce("without").await;
            cluster.restart(moving).await;
            assert!(place(&cluster, moving).await.1.is_some(), "the copy survives the restart");
            let ends_in = match is_cancelled {
                true => {
                    assert_eq!(alter(&cluster, moving, &from, TOPIC).await, ErrorCode::None);
                    from.as_str()
                }
                false => to,
            };
            until_moved(&sim, &cluster, moving, ends_in).await;
            cluster.partition(|now| now.isr_nodes.len() == NODES).await;
            expected.push("after".to_owned());
            cluster.produce("after").await;
            cluster.cut_power(moving);
            cluster.restart(moving).await;
            until_moved(&sim, &cluster, moving, ends_in).await;
            let mut found = cluster.values(moving, expected.len()).await;
            found.dedup();
            assert!(found == expected, "{} of {}", found.len(), expected.len());
        });
    }
}

#[test]
fn a_copy_that_lacks_the_first_records_begins_again() {
    move_with_changed_copy(|copy| {
        assert_eq!(copy.delete_records_before(1).unwrap().log_start_offset, 1)
    });
}

/// A crash can remove a record from the current replica but not from its future replica. Another record then gets that offset
/// in the same leader epoch.
#[test]
fn a_move_brings_no_record_back_that_its_original_has_lost() {
    move_with_changed_copy(|copy| {
        let epoch = copy.epoch_of_last_record().unwrap();
        copy.truncate_to(1).unwrap();
        let options =
            BatchOptions { base_offset: 1, leader_epoch: epoch, ..BatchOptions::default() };
        let mut lost = BatchBuilder::new(options);
        lost.push(0, None, Some(b"lost"), &[]);
        let options = AppendOptions { origin: BatchOrigin::Replica, ..AppendOptions::client(0, 0) };
        copy.append(lost.build(), &options).unwrap();
    });
}

/// Goal: after a move, the replica has exactly the records that it had before. Method: change the future replica while its node
/// is down.
fn move_with_changed_copy(change: impl FnOnce(&Arc<PartitionLog<SimEnv>>)) {
    let sim = Sim::new(53);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(3, &[]).await;
        cluster.configure(RATE, "40000").await;
        let expected: Vec<String> =
            (0..6).map(|at| format!("{at}{}", "x".repeat(40_000))).collect();
        for value in &expected {
            cluster.produce(value).await;
        }
        let moving = cluster.leader().await;
        let to = other(&place(&cluster, moving).await.0);
        assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
        while place(&cluster, moving).await.1.is_none_or(|behind| behind > 4) {
            sim.sleep(Duration::from_millis(10)).await;
        }
        cluster.set_aside(moving).shutdown().await;
        cluster.cut_power(moving);

        let node_id = i32::try_from(moving + 1).unwrap();
        let options = ["/a", "/b"]
            .map(|path| DataDirOptions { node_id, ..DataDirOptions::new(Path::new(path)) });
        let dirs = DataDirs::open(&sim.restart(&name(moving)), options.into(), false).unwrap();
        change(&dirs.copies()[0]);
        dirs.close().await;
        drop(dirs);
        cluster.cut_power(moving);

        cluster.restart(moving).await;
        until_moved(&sim, &cluster, moving, to).await;
        assert!(cluster.values(moving, expected.len()).await == expected);
    });
}

/// Goal: a key that is deleted during a move stays deleted, also if the move takes longer than `delete.retention.ms`. Method:
/// the future replica gets the value, and is throttled while the cleaner has time to remove the tombstone.
#[test]
fn a_slow_move_revives_no_deleted_key() {
    for cuts_power in [false, true] {
        let sim = Sim::new(57);
        sim.block_on(async {
            let mut cluster = Cluster::start_in(&sim, "/a,/b").await;
            let configs = [
                ("cleanup.policy", "compact"),
                ("segment.ms", "100"),
                ("min.cleanable.dirty.ratio", "0"),
                ("delete.retention.ms", "1000"),
            ];
            cluster.create_topic(1, &configs).await;
            cluster.configure(RATE, "2000").await;
            let moving = cluster.leader().await;
            let put = async |cluster: &Cluster<'_>, key: u8, value: Option<&[u8]>| {
                let mut builder = BatchBuilder::new(BatchOptions::default());
                builder.push(sim.node(&name(moving)).wall_ms(), Some(&[key]), value, &[]);
                let answer = cluster.client(moving).await.produce(9, TOPIC, builder.build()).await;
                assert_eq!(answer.error_code, 0);
            };
            for key in 0..12 {
                put(&cluster, key, Some(&[7; 40_000])).await;
            }
            let to = other(&place(&cluster, moving).await.0);
            assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
            while place(&cluster, moving).await.1.is_none_or(|behind| behind == 12) {
                sim.sleep(Duration::from_millis(10)).await;
            }
            put(&cluster, 0, None).await;
            for _ in 0..24 {
                put(&cluster, 1, Some(b"later")).await;
                sim.sleep(Duration::from_secs(5)).await;
            }
            assert!(place(&cluster, moving).await.1.is_some(), "the move has not ended");
            if cuts_power {
                cluster.cut_power(moving);
                cluster.restart(moving).await;
            }
            cluster.configure(RATE, "10000000").await;
            until_moved(&sim, &cluster, moving, to).await;
            let mut has_value = std::collections::BTreeMap::new();
            let mut from = 0;
            while from < 37 {
                let bytes = cluster.fetch(moving, from).await.records.unwrap_or_default();
                assert!(!bytes.is_empty(), "no records at offset {from}");
                for (header, batch) in batches(&bytes).map(Result::unwrap) {
                    for record in records(&header, &batch, 1 << 20).unwrap().map(Result::unwrap) {
                        has_value.insert(record.key.unwrap()[0], record.value.is_some());
                    }
                    from = header.next_offset();
                }
            }
            has_value.retain(|_, has_value| *has_value);
            assert!(has_value.into_keys().eq(1..12));
        });
    }
}

/// Goal: a move completes although the current replica was truncated fully, and so has no leader epoch left. Method: the leader
/// deletes all records while the moving follower is down.
#[test]
fn a_move_ends_after_its_original_has_begun_again() {
    let sim = Sim::new(58);
    sim.block_on(async {
        let mut cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(3, &[]).await;
        cluster.configure(RATE, "40000").await;
        for at in 0..6 {
            cluster.produce(&format!("{at}{}", "x".repeat(40_000))).await;
        }
        let leader = cluster.leader().await;
        let moving = (leader + 1) % NODES;
        let to = other(&place(&cluster, moving).await.0);
        assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
        while place(&cluster, moving).await.1.is_none_or(|behind| behind > 4) {
            sim.sleep(Duration::from_millis(10)).await;
        }
        cluster.set_aside(moving).shutdown().await;
        cluster.cut_power(moving);
        cluster.produce("later").await;
        let partitions = vec![DeleteRecordsPartition { offset: -1, ..Default::default() }];
        let topics =
            vec![DeleteRecordsTopic { name: TOPIC.into(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() };
        let answer = cluster.client(leader).await.call(2, &request).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
        cluster.restart(moving).await;
        until_moved(&sim, &cluster, moving, to).await;
    });
}

/// Goal: a future replica replaces the current one only after the controller knows about it (KIP-858). If its disk failed
/// earlier, the controller would not notice that the replica is offline. Method: move a replica while its node is cut off from
/// the others.
#[test]
fn a_move_waits_until_the_controller_knows_the_new_directory() {
    let sim = Sim::new(59);
    sim.block_on(async {
        let cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(3, &[("min.insync.replicas", "2")]).await;
        let leader = cluster.leader().await;
        let moving = (leader + 1) % NODES;
        cluster.produce("one").await;
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        let (from, _) = place(&cluster, moving).await;
        let to = other(&from);
        let others: Vec<String> = (0..NODES).filter(|at| *at != moving).map(name).collect();
        others.iter().for_each(|other| sim.cut(&name(moving), other));
        assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
        sim.sleep(Duration::from_secs(5)).await;
        assert_eq!(
            place(&cluster, moving).await,
            (from, Some(0)),
            "the copy is complete, but the controller does not know it"
        );
        others.iter().for_each(|other| sim.heal(&name(moving), other));
        until_moved(&sim, &cluster, moving, to).await;
        cluster.partition(|now| now.isr_nodes.len() == NODES).await;
        cluster.produce("two").await;
        let mut found = cluster.values(moving, 2).await;
        found.dedup();
        assert_eq!(found, ["one", "two"]);
    });
}

/// Goal: a replica can move back at once, even if its files in the old directory are not deleted yet.
#[test]
fn a_replica_can_move_back_at_once() {
    for seed in 61..69 {
        let sim = Sim::new(seed);
        sim.block_on(async {
            let cluster = Cluster::start_in(&sim, "/a,/b").await;
            cluster.create_topic(3, &[]).await;
            cluster.produce("one").await;
            let moving = cluster.leader().await;
            let (from, _) = place(&cluster, moving).await;
            let to = other(&from);
            // The old files are deleted only when the move is durable, so a slow disk keeps them for a while.
            sim.disk(&name(moving))
                .set_latency(Duration::from_millis(20), Duration::from_millis(60));
            assert_eq!(alter(&cluster, moving, to, TOPIC).await, ErrorCode::None);
            while place(&cluster, moving).await.0 == from {
                sim.sleep(Duration::from_millis(1)).await;
            }
            assert_eq!(alter(&cluster, moving, &from, TOPIC).await, ErrorCode::None, "seed {seed}");
            until_moved(&sim, &cluster, moving, &from).await;
            assert_eq!(cluster.values(moving, 1).await, ["one"]);
        });
    }
}

/// Goal: invalid moves get Kafka's error codes. If a node has no replica yet, the request decides the directory of a
/// future one.
#[test]
fn a_directory_can_be_chosen_for_a_future_replica() {
    let sim = Sim::new(53);
    sim.block_on(async {
        let cluster = Cluster::start_in(&sim, "/a,/b").await;
        cluster.create_topic(1, &[]).await;
        cluster.produce("one").await;
        let leader = cluster.leader().await;
        let empty = (leader + 1) % NODES;
        for path in ["/c", "/a/", "a", ""] {
            assert_eq!(alter(&cluster, leader, path, TOPIC).await, ErrorCode::LogDirNotFound);
        }
        let unknown = alter(&cluster, leader, "/a", "no-topic").await;
        assert_eq!(unknown, ErrorCode::UnknownTopicOrPartition);
        // Without this request the replica would be created in the other directory, as this one has the metadata log.
        assert_eq!(alter(&cluster, empty, "/a", TOPIC).await, ErrorCode::ReplicaNotAvailable);
        let mut places = [leader, empty];
        places.sort_unstable();
        cluster.reassign(&places).await;
        assert_eq!(place(&cluster, empty).await, ("/a".to_owned(), None));
        assert_eq!(cluster.values(empty, 1).await, ["one"]);
    });
}

/// Goal: a power cut at any moment of a move loses no acknowledged record on a single node. The replica is then in
/// one directory, and the move completes by itself. Method: cut the power after each of the first disk writes.
#[test]
fn a_power_cut_during_a_move_loses_no_record() {
    for after in 0..40 {
        let sim = Sim::new(61 + after);
        let env = sim.node("n");
        sim.block_on(async {
            let place = |env: SimEnv| Place { ip: env.ip(), env, folder: "/a,/b".into() };
            let node = place(env.clone()).start(&[]).await;
            node.create_topic(TOPIC, &[]).await;
            let probe = sim.node("probe");
            let mut client = Client::open(&probe, node.address).await;
            for value in ["0", "1", "2", "3"] {
                let records = batch(BatchOptions::default(), &[value]);
                assert_eq!(client.produce(9, TOPIC, records).await.error_code, 0);
            }
            sim.cut_power_at_effect("n", after);
            let acknowledged = Cell::new(4);
            let use_node = async {
                for path in ["/a", "/b"] {
                    client.call(2, &move_to(path, TOPIC)).await;
                }
                for value in ["4", "5", "6", "7"] {
                    let records = batch(BatchOptions::default(), &[value]);
                    if client.produce(9, TOPIC, records).await.error_code != 0 {
                        break;
                    }
                    acknowledged.set(acknowledged.get() + 1);
                }
            };
            tokio::select! {
                biased;
                () = sim.until_down("n") => {}
                () = use_node => {}
            }
            let acknowledged = acknowledged.get();
            sim.sleep(Duration::from_secs(1)).await;
            sim.keep_power("n");
            if sim.is_up("n") {
                sim.power_cut("n");
            }
            drop((node, client));
            let node = place(sim.restart("n")).start(&[]).await;
            let deadline = sim.now() + Duration::from_secs(20);
            let mut client = node.connect().await;
            loop {
                let all = DescribeLogDirsRequest { topics: None, ..Default::default() };
                let found = client.call(4, &all).await;
                let places = found.results.iter().flat_map(|result| &result.topics);
                let places: Vec<bool> = places
                    .flat_map(|topic| {
                        topic.partitions.iter().map(|partition| partition.is_future_key)
                    })
                    .collect();
                if places == [false] {
                    break;
                }
                assert!(sim.now() < deadline, "{after}: {places:?}");
                sim.sleep(Duration::from_millis(20)).await;
            }
            let found = all_values(&mut client).await;
            assert!(found.len() >= acknowledged, "{after}: {found:?} of {acknowledged}");
            let is_in_order = found.iter().enumerate().all(|(at, value)| *value == at.to_string());
            assert!(is_in_order, "{after}: {found:?}");
        });
    }
}

async fn all_values(client: &mut Client<SimEnv>) -> Vec<String> {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic = FetchTopic {
        topic: Str::from(TOPIC),
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let answer = client.call(11, &request).await.responses[0].partitions[0].clone();
    assert_eq!(answer.error_code, 0);
    values(answer.records.unwrap_or_default())
}
