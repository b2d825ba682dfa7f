//! Tests DeleteRecords for partitions with several replicas, and while the leader changes.

use std::time::Duration;

use ottla_env::sim::Sim;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{DeleteRecordsRequest, ElectLeadersRequest, ProduceRequest};
use ottla_protocol::records::BatchOptions;
use ottla_protocol::{ErrorCode, Str};

use crate::replication::{Cluster, NODES, TOPIC, name, values};
use crate::world::{batch, produce_request};

const ROUNDS: i64 = 150;
/// In rounds before this one the test delays the election. From this round on it delays the deletion.
const TURN: i64 = 30;

/// Goal: after a successful DeleteRecords, no later leader returns the deleted records. Method: delete records while
/// another leader is being elected.
#[test]
fn deleted_records_stay_deleted_after_a_leader_change() {
    let sim = Sim::new(31);
    sim.block_on(async {
        let cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[]).await;
        let mut done = 0;
        let mut refused = 0;
        for round in 0..ROUNDS {
            cluster.produce("x").await;
            let leader = cluster.leader().await;
            let mut order: Vec<usize> = (0..NODES).collect();
            order.rotate_left((leader + 1) % NODES);
            cluster.reassign(&order).await;
            let mut client = cluster.client(leader).await;
            let request = delete_before(round + 1);
            let mut elector = cluster.client(order[0]).await;
            let mut before_delete = Duration::ZERO;
            let mut before_elect = Duration::ZERO;
            match u32::try_from(round - TURN) {
                Ok(late) => before_delete = Duration::from_micros(200) * late,
                Err(_) => before_elect = Duration::from_millis(30) * round as u32,
            }
            let delete = async {
                sim.sleep(before_delete).await;
                client.call(2, &request).await
            };
            let elect = async {
                sim.sleep(before_elect).await;
                elector.call(2, &preferred()).await
            };
            let (deleted, _) = tokio::join!(delete, elect);
            let answer = &deleted.topics[0].partitions[0];
            cluster.partition(|now| now.leader_id == order[0] as i32 + 1).await;
            let log_start = cluster.fetch(order[0], round + 1).await.log_start_offset;
            match ErrorCode::from_code(answer.error_code) {
                Some(ErrorCode::None) => {
                    assert!(log_start > round, "round {round}: {log_start}, {answer:?}");
                    done += 1;
                }
                Some(ErrorCode::NotLeaderOrFollower) => refused += 1,
                _ => panic!("{answer:?}"),
            }
        }
        assert!(done > 0 && refused > 0, "done {done}, refused {refused}");
    });
}

/// Goal: deleted records do not return with a replica that was down during the deletion and may become leader. Method:
/// with `min.insync.replicas=3`, a stopped replica becomes an eligible leader replica (KIP-966). DeleteRecords must
/// time out until that replica is back.
#[test]
fn delete_records_waits_for_eligible_replicas() {
    let sim = Sim::new(38);
    sim.block_on(async {
        let mut cluster = Cluster::start(&sim).await;
        cluster.create_topic(3, &[("min.insync.replicas", "3")]).await;
        cluster.produce("x").await;
        let leader = cluster.leader().await;
        let other = (leader + 1) % NODES;
        cluster.cut_power(other);
        cluster.partition(|partition| partition.isr_nodes.len() == NODES - 1).await;
        let mut client = cluster.client(leader).await;
        let request = DeleteRecordsRequest { timeout_ms: 3_000, ..delete_before(1) };
        let answer = client.call(2, &request).await;
        let code = answer.topics[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::RequestTimedOut.code());
        cluster.restart(other).await;
        let answer = client.call(2, &delete_before(1)).await;
        let answer = &answer.topics[0].partitions[0];
        assert_eq!((answer.error_code, answer.low_watermark), (0, 1));
    });
}

/// Goal: a former leader with uncommitted records rejoins, although its successor has deleted the offsets at which their
/// logs differ. Method: the successor's log starts inside a batch, at or below the end of the former leader's.
#[test]
fn a_replica_rejoins_after_its_divergence_was_deleted() {
    for uncommitted in [&["x"; 3][..], &["x"; 4]] {
        let sim = Sim::new(37);
        sim.block_on(async {
            let mut cluster = Cluster::start(&sim).await;
            cluster.create_topic(3, &[]).await;
            let former = cluster.leader().await;
            cluster.produce("first").await;
            let others: Vec<String> = (0..NODES).filter(|at| *at != former).map(name).collect();
            others.iter().for_each(|other| sim.cut(&name(former), other));
            let records = batch(BatchOptions::default(), uncommitted);
            let request = ProduceRequest { acks: 1, ..produce_request(TOPIC, records) };
            let answer = cluster.client(former).await.call(9, &request).await;
            assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
            cluster.cut_power(former);

            cluster.produce("second").await;
            let mut client = cluster.client(cluster.leader().await).await;
            let kept = ["a", "b", "c", "d"];
            let answer = client.produce(9, TOPIC, batch(BatchOptions::default(), &kept)).await;
            assert_eq!((answer.error_code, answer.base_offset), (0, 2));
            let answer = client.call(2, &delete_before(4)).await;
            assert_eq!(answer.topics[0].partitions[0].low_watermark, 4);

            others.iter().for_each(|other| sim.heal(&name(former), other));
            cluster.restart(former).await;
            cluster.partition(|now| now.isr_nodes.len() == NODES).await;
            let fetched = cluster.fetch(former, 4).await;
            assert_eq!(fetched.log_start_offset, 4);
            assert_eq!(values(fetched.records.unwrap()), kept);
        });
    }
}

pub(crate) fn delete_before(offset: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition { offset, ..DeleteRecordsPartition::default() };
    let topic = DeleteRecordsTopic {
        name: Str::from(TOPIC),
        partitions: vec![partition],
        ..DeleteRecordsTopic::default()
    };
    DeleteRecordsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
}

fn preferred() -> ElectLeadersRequest {
    let topic =
        TopicPartitions { topic: Str::from(TOPIC), partitions: vec![0], ..Default::default() };
    ElectLeadersRequest {
        topic_partitions: Some(vec![topic]),
        timeout_ms: 5000,
        ..Default::default()
    }
}
