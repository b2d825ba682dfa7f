//! Tests a deposed leader that learns of its successor and of new settings at the same time, from a metadata snapshot.

use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;
use ottla_protocol::records::BatchOptions;

use super::most_data::{client_of, index_of, until, write};
use super::*;
use crate::metadata::set;
use crate::world::{batch, produce_request};

const ROLES: [&str; 3] = ["controller", "broker", "broker"];
const SETTINGS: [(&str, &str); 2] = [
    ("metadata.log.max.record.bytes.between.snapshots", "600"),
    ("replica.lag.time.max.ms", "2000"),
];
const DEPOSED: i32 = 2;
const SUCCESSOR: i32 = 3;
const TOPIC: i8 = 2;

#[test]
fn a_lower_min_insync_replicas_commits_nothing_on_a_deposed_leader() {
    Cluster::new(290, &ROLES).run(async |cluster| {
        let _nodes = cluster.start_with(&SETTINGS).await;
        let mut request = create_request("t", -1, -1);
        let broker_ids = vec![DEPOSED, SUCCESSOR];
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment { broker_ids, ..Default::default() }];
        let name = "min.insync.replicas".into();
        let value = Some("2".into());
        request.topics[0].configs =
            vec![CreatableTopicConfig { name, value, ..Default::default() }];
        let mut admin = client_of(cluster, SUCCESSOR).await;
        assert_eq!(admin.call(7, &request).await.topics[0].error_code, 0);
        until(cluster, DEPOSED, DEPOSED, 2).await;
        assert_eq!(write(cluster, DEPOSED).await, 0);

        let [deposed, successor] =
            [DEPOSED, SUCCESSOR].map(|id| cluster.machines[index_of(id)].name());
        cluster.sim.cut(deposed, successor);
        let mut producer = client_of(cluster, DEPOSED).await;
        let mut waiting = produce_request("t", batch(BatchOptions::default(), &["waiting"]));
        waiting.timeout_ms = 600_000;
        let asked = producer.post(9, &waiting).await;
        until(cluster, DEPOSED, DEPOSED, 1).await;
        cluster.set_paused(index_of(DEPOSED), true);
        until(cluster, SUCCESSOR, SUCCESSOR, 1).await;

        let lower = set(TOPIC, "t", "min.insync.replicas", "1");
        assert_eq!(admin.call(1, &lower).await.responses[0].error_code, 0);
        for days in 1..60 {
            let longer = set(TOPIC, "t", "retention.ms", &(days * 86_400_000_i64).to_string());
            assert_eq!(admin.call(1, &longer).await.responses[0].error_code, 0);
        }
        cluster.set_paused(index_of(DEPOSED), false);
        let answer = producer.answer::<ProduceRequest>(9, asked).await;
        let code = answer.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
    });
}
