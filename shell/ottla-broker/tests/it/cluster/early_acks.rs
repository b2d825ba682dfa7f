//! Tests acks=1 on a leader that loses its leadership. The scenario `overload` of the simulator has more cases.

use ottla_protocol::messages::{ProduceRequest, UnregisterBrokerRequest};
use ottla_protocol::records::BatchOptions;

use super::most_data::{client_of, index_of, until, write};
use super::*;
use crate::metadata::set;
use crate::world::{batch, produce_request};

const ROLES: [&str; 3] = ["controller", "broker", "broker"];
const DEPOSED: i32 = 2;
const SUCCESSOR: i32 = 3;
const TOPIC: i8 = 2;

async fn start(cluster: &Cluster) -> Vec<Node<SimEnv>> {
    let nodes = cluster.start().await;
    let mut request = create_request("t", -1, -1);
    let broker_ids = vec![DEPOSED, SUCCESSOR];
    request.topics[0].assignments =
        vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
    assert_eq!(client_of(cluster, SUCCESSOR).await.call(7, &request).await.topics[0].error_code, 0);
    until(cluster, DEPOSED, DEPOSED, 2).await;
    assert_eq!(write(cluster, DEPOSED).await, 0);
    nodes
}

/// Sends three records with acks=1, and returns the error code.
async fn write_early(cluster: &Cluster, id: i32) -> i16 {
    let records = batch(BatchOptions::default(), &["a", "b", "c"]);
    let request = ProduceRequest { acks: 1, timeout_ms: 60_000, ..produce_request("t", records) };
    let response = client_of(cluster, id).await.call(9, &request).await;
    response.responses[0].partition_responses[0].error_code
}

/// Unregisters the leader a moment after it has read a request, and returns the error code.
async fn unregister(cluster: &Cluster) -> i16 {
    cluster.sim.sleep(Duration::from_millis(100)).await;
    let request = UnregisterBrokerRequest { broker_id: DEPOSED, ..Default::default() };
    client_of(cluster, SUCCESSOR).await.call(0, &request).await.error_code
}

#[test]
fn a_truncation_of_acknowledged_records_is_counted() {
    Cluster::new(1, &ROLES).run(async |cluster| {
        let nodes = start(cluster).await;
        let [controller, deposed, successor] = [0, 1, 2].map(|at| cluster.machines[at].name());
        cluster.sim.cut(deposed, controller);
        cluster.sim.cut(deposed, successor);
        until(cluster, SUCCESSOR, SUCCESSOR, 1).await;
        assert_eq!(write_early(cluster, DEPOSED).await, 0, "nobody has told it");
        cluster.sim.heal(deposed, controller);
        cluster.sim.heal(deposed, successor);
        until(cluster, SUCCESSOR, SUCCESSOR, 2).await;
        for (id, lost) in [(DEPOSED, 3.0), (SUCCESSOR, 0.0)] {
            let node = &nodes[index_of(id)];
            assert_eq!(node.metric("ottla_truncated_acknowledged_records_total").await, lost);
            assert_eq!(node.metric("ottla_truncated_records_total").await, lost);
        }
    });
}

#[test]
fn a_leader_that_is_deposed_during_its_sync_refuses_the_records_and_can_lead_again() {
    Cluster::new(2, &ROLES).run(async |cluster| {
        let _nodes = start(cluster).await;
        let [deposed, successor] = [1, 2].map(|at| cluster.machines[at].name());
        cluster.sim.cut(deposed, successor);
        let disk = cluster.sim.disk(deposed);
        disk.set_latency(Duration::from_secs(4), Duration::from_secs(4));
        let codes = tokio::join!(biased; write_early(cluster, DEPOSED), unregister(cluster));
        assert_eq!(codes, (ErrorCode::NotLeaderOrFollower.code(), 0));

        cluster.sim.heal(deposed, successor);
        disk.set_latency(Duration::ZERO, Duration::from_millis(1));
        until(cluster, SUCCESSOR, SUCCESSOR, 2).await;
        cluster.kill(index_of(SUCCESSOR));
        until(cluster, DEPOSED, DEPOSED, 1).await;
        assert_eq!(write_early(cluster, DEPOSED).await, 0);
    });
}

#[test]
fn a_replaced_leader_whose_metadata_lags_learns_it_from_its_next_heartbeat() {
    Cluster::new(4, &ROLES).run(async |cluster| {
        let _nodes = start(cluster).await;
        let [controller, deposed] = [0, 1].map(|at| cluster.machines[at].name());
        cluster.sim.starve_task(deposed, "metadata");
        cluster.sim.cut(deposed, controller);
        until(cluster, SUCCESSOR, SUCCESSOR, 1).await;
        assert_eq!(write_early(cluster, DEPOSED).await, 0, "nobody has told it");
        cluster.sim.heal(deposed, controller);
        cluster.sim.sleep(Duration::from_secs(10)).await;
        assert_eq!(write_early(cluster, DEPOSED).await, ErrorCode::NotLeaderOrFollower.code());
        cluster.sim.end_starvation(deposed);
        until(cluster, SUCCESSOR, SUCCESSOR, 2).await;
    });
}

#[test]
fn a_committed_batch_is_acknowledged_although_its_leader_is_fenced() {
    Cluster::new(3, &ROLES).run(async |cluster| {
        let _nodes = start(cluster).await;
        let deposed = cluster.machines[index_of(DEPOSED)].name();
        let sync = Duration::from_millis(100);
        cluster.sim.disk(deposed).set_latency(sync, sync);
        let replace = async {
            // The follower has the records by then, and the response waits for the leader's own sync.
            cluster.sim.sleep(sync / 2).await;
            cluster.sim.starve(deposed);
            // The sync of this change also commits the records.
            let change = set(TOPIC, "t", "retention.ms", "-1");
            assert_eq!(
                client_of(cluster, SUCCESSOR).await.call(1, &change).await.responses[0].error_code,
                0
            );
            cluster.sim.sleep(sync * 10).await;
            let code = unregister(cluster).await;
            until(cluster, SUCCESSOR, SUCCESSOR, 1).await;
            cluster.sim.sleep(sync * 10).await;
            cluster.sim.end_starvation(deposed);
            code
        };
        let codes = tokio::join!(biased; write_early(cluster, DEPOSED), replace);
        assert_eq!(codes, (0, 0));
    });
}
