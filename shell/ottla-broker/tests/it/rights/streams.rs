//! Tests that the internal topics of a streams group are created with the rights of its member.

use ottla_protocol::ApiKey::{DescribeConfigs, FindCoordinator, StreamsGroupHeartbeat};
use ottla_protocol::acl::AclOperation::{Create, Describe, Read};
use ottla_protocol::acl::AclPermission::Allow;
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use serde_json::{Value, json};

use super::{AUTHORIZER, MECHANISM, PROTOCOLS, USERS, as_ann};
use crate::cluster::Cluster;
use crate::world::Client;

/// The first heartbeat of an application that reads `orders` and has these changelogs.
pub(super) fn join(changelogs: &[Value]) -> Value {
    let part = json!({"subtopologyId": "0", "sourceTopics": ["orders"], "stateChangelogTopics": changelogs});
    json!({
        "groupId": "billing-tasks", "memberId": "m", "rebalanceTimeoutMs": 60_000,
        "activeTasks": [], "standbyTasks": [], "warmupTasks": [], "topology": {"subtopologies": [part]},
    })
}

#[test]
fn a_status_says_why_an_internal_topic_is_missing() {
    Cluster::new(1, &["controller", "broker"]).run(async |cluster| {
        let ip = cluster.controller_address(1).ip();
        let listeners = format!("PLAINTEXT://{ip}:9092,LOGIN://{ip}:9094");
        let nodes = ("super.users", "User:ANONYMOUS");
        let controller = cluster.try_start(0, &[AUTHORIZER, nodes]).await.unwrap();
        let settings = [
            AUTHORIZER,
            nodes,
            PROTOCOLS,
            MECHANISM,
            USERS,
            ("listeners", &listeners),
            ("offsets.topic.replication.factor", "1"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
        ];
        let broker = cluster.try_start(1, &settings).await.unwrap();
        let mut admin = cluster.connect(&broker).await;
        let mut ann = as_ann(Client::open(&controller.env, (ip, 9094).into()).await).await;
        admin.create("orders").await;
        admin.ask(FindCoordinator, 3, &json!({"key": "billing-tasks"})).await;
        let compact = [json!({"key": "cleanup.policy", "value": "compact"})];
        let join = join(&[
            json!({"name": "orders-log", "topicConfigs": compact}),
            json!({"name": "orders-wide", "replicationFactor": 5}),
        ]);
        let mut status = async || {
            let answer = ann.ask(StreamsGroupHeartbeat, 1, &join).await;
            answer["status"][0]["statusDetail"].as_str().unwrap().to_owned()
        };

        admin.grant(&[(Allow, Read, Group), (Allow, Describe, Topic)]).await;
        for _ in 0..2 {
            assert_eq!(
                status().await,
                "Internal topics are missing: orders-log, orders-wide; Unauthorized to CREATE on \
                 topics orders-log, orders-wide."
            );
        }
        admin.grant(&[(Allow, Read, Group), (Allow, Describe, Topic), (Allow, Create, Topic)]).await;
        status().await;
        let text = status().await;
        let start = "Internal topics are missing: orders-wide; Creation failed: orders-wide (";
        assert!(text.starts_with(start), "{text}");
        let topic = json!({
            "resourceType": 2, "resourceName": "orders-log", "configurationKeys": ["cleanup.policy"],
        });
        let described = admin.ask(DescribeConfigs, 4, &json!({"resources": [topic]})).await;
        assert_eq!(described["results"][0]["configs"][0]["value"], "compact");
    });
}
