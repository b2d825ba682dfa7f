//! Tests the audit log, in a file and in a topic.

use std::path::Path;

use ottla_env::{Disk, Env};
use ottla_protocol::ApiKey::*;
use ottla_protocol::acl::{AclOperation, AclPermission, AclResourceType};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use serde_json::{Value, json};

use super::Stage;
use super::strangers::guess;
use crate::world::on_sim;

#[test]
fn logins_denials_and_changes_are_written_without_secrets() {
    on_sim(async |place| {
        let path = Path::new("/audit.jsonl");
        place.env.disk().replace_file(path, b"{\"torn").unwrap();
        let (node, mut stage) =
            Stage::start_with(&place, &[("ottla.audit.file", "/audit.jsonl")]).await;
        guess(&place).await;
        stage.client.create("two\n\"lines").await;
        stage.admin.create("orders").await;
        stage
            .admin
            .grant(&[(AclPermission::Allow, AclOperation::Read, AclResourceType::Topic)])
            .await;
        let configs = json!([{"name": "retention.ms", "value": "canary"}]);
        let resources = json!([{"resourceType": 2, "resourceName": "orders", "configs": configs}]);
        for is_dry in [true, false] {
            let request = json!({"resources": resources, "validateOnly": is_dry});
            stage.admin.ask(IncrementalAlterConfigs, 1, &request).await;
        }
        node.broker.shutdown().await;

        let text = String::from_utf8(place.env.disk().read_file(path, 1 << 20).unwrap()).unwrap();
        assert!(!text.contains("canary"), "{text}");
        let lines = text.lines().skip(1).map(|line| {
            let line: Value = serde_json::from_str(line).unwrap();
            assert_eq!(line["host"], place.ip.to_string());
            let fields = ["event", "principal", "api", "operation", "resource", "detail"];
            fields.iter().filter_map(|field| line[field].as_str()).collect::<Vec<_>>().join("|")
        });
        let expected = [
            "login|User:ann",
            "login|User:bob",
            "login_failed|User:ANONYMOUS",
            "denied|User:ANONYMOUS|CreateTopics|CREATE|TOPIC:two\n\"lines",
            "change|User:ann|CreateTopics|TOPIC:orders",
            "change|User:ann|CreateAcls|TOPIC:orders|PREFIXED ALLOW READ from * for User:*",
            "change_failed|User:ann|IncrementalAlterConfigs|TOPIC:orders|retention.ms",
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn the_topic_has_the_last_line_before_a_stop() {
    on_sim(async |place| {
        let node = place.start(&[("ottla.audit.topic", "audit")]).await;
        node.create_topic("orders", &[]).await;
        node.broker.shutdown().await;
        let node = place.start(&[]).await;
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "audit".into(), partitions, ..Default::default() }];
        let answer =
            node.connect().await.call(12, &FetchRequest { topics, ..Default::default() }).await;
        let partition = &answer.responses[0].partitions[0];
        assert_eq!(partition.high_watermark, 1);
        let records = String::from_utf8_lossy(partition.records.as_ref().unwrap());
        assert!(records.contains(r#""resource":"TOPIC:orders""#), "{records}");
    });
}

#[test]
fn a_single_node_writes_its_topic_without_being_a_super_user() {
    on_sim(async |place| {
        let (node, mut stage) = Stage::start_with(&place, &[("ottla.audit.topic", "audit")]).await;
        stage.admin.create("orders").await;
        node.env.sleep(std::time::Duration::from_secs(5)).await;
        let partitions =
            vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "audit".into(), partitions, ..Default::default() }];
        let answer = stage.admin.call(12, &FetchRequest { topics, ..Default::default() }).await;
        let records =
            String::from_utf8_lossy(answer.responses[0].partitions[0].records.as_ref().unwrap());
        assert!(records.contains("TOPIC:orders") && !records.contains("denied"), "{records}");
    });
}

#[test]
fn a_destination_that_cannot_be_written_stops_the_start() {
    on_sim(async |place| {
        let topics =
            ["a b", "__share_group_state", "_schemas"].map(|name| ("ottla.audit.topic", name));
        for setting in [("ottla.audit.file", "/no/folder/audit")].into_iter().chain(topics) {
            let error = place.try_start(&[setting]).await.err().unwrap().to_string();
            assert!(error.contains(setting.0), "{error}");
        }
    });
}
