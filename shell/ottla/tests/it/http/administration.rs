//! Tests of the administration resources in version 3 of the REST API.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::records::{subscribe, values};
use super::{WebNode, write_numbers};

/// The URLs of `self` and `related`, anywhere in a value.
fn links(value: &Value) -> Vec<String> {
    match value {
        Value::Array(all) => all.iter().flat_map(links).collect(),
        Value::Object(fields) => {
            let own = ["self", "related"].into_iter().filter_map(|name| fields.get(name)?.as_str());
            own.map(str::to_owned).chain(fields.values().flat_map(links)).collect()
        }
        _ => Vec::new(),
    }
}

#[test]
fn every_link_leads_to_its_resource() {
    let node = WebNode::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "ottla.http.anonymous.enable=true",
    ]);
    let client = node.client();
    write_numbers(&client, "t", 0..2, 1);
    let instance = subscribe(&client, ("g", "i"), "json", "t");
    assert_eq!(values(&client, &instance, "&max_bytes=1"), [0]);
    client.send("POST", &format!("{instance}/offsets"), "").expect(200);
    let acl = json!({
        "resource_type": "TOPIC", "resource_name": "t", "pattern_type": "LITERAL",
        "principal": "User:ann", "host": "*", "operation": "READ", "permission": "ALLOW",
    });
    client.send("POST", &node.v3("/acls:batch"), &json!({"data": [acl]}).to_string()).expect(204);
    client
        .send("PUT", &node.v3("/broker-configs/log.retention.ms"), r#"{"value":9000000}"#)
        .expect(204);
    let mut open = vec!["/v3/clusters".to_owned()];
    let mut seen = BTreeSet::new();
    let mut kinds = BTreeSet::new();
    while let Some(path) = open.pop() {
        // No replica is being moved.
        if path.ends_with("/0/reassignment") {
            assert_eq!(client.get(&path).refusal(), 404);
            continue;
        }
        let mut found = client.get(&path).expect(200);
        kinds.insert(found["kind"].as_str().unwrap().trim_start_matches("Kafka").to_owned());
        found
            .get_mut("data")
            .and_then(Value::as_array_mut)
            .into_iter()
            .for_each(|all| all.truncate(1));
        let prefix = format!("http://{}", client.address);
        let paths =
            links(&found).into_iter().map(|url| url.strip_prefix(&prefix).unwrap().to_owned());
        open.extend(paths.filter(|path| seen.insert(path.clone())));
    }
    assert_eq!(
        kinds.into_iter().collect::<Vec<_>>().join(" "),
        "AclList Broker BrokerConfig BrokerConfigList BrokerList Cluster ClusterConfig ClusterConfigList \
         ClusterList Consumer ConsumerAssignment ConsumerAssignmentList ConsumerGroup ConsumerGroupLagSummary \
         ConsumerGroupList ConsumerLag ConsumerList Partition PartitionList ReassignmentList Replica ReplicaList \
         Topic TopicConfig TopicConfigList TopicList"
    );
    let group = &client.get(&node.v3("/consumer-groups")).expect(200)["data"][0];
    assert_eq!([&group["type"], &group["partition_assignor"]], ["CLASSIC", "range"]);
    let ends = client.get(&node.v3("/topics/t/partitions/0/offset")).expect(200);
    assert_eq!([&ends["earliest_offset"], &ends["latest_offset"]], [0, 2]);
    let topic = client.get(&node.v3("/topics/t?include_authorized_operations=true")).expect(200);
    assert_eq!(topic["authorized_operations"].as_array().unwrap()[..2], ["READ", "WRITE"]);
}

#[test]
fn settings_change_for_each_topic_and_each_broker() {
    let node = WebNode::start(&[]);
    let client = node.client();
    ["a", "b"].iter().for_each(|name| node.create_topic(&client, name, 1));
    let change = |topic, value| json!({"topic_name": topic, "configs": [{"name": "retention.ms", "value": value}]});
    let changes = json!({"data": [change("a", "7000000"), change("b", "soon"), change("c", "1")]});
    let answer = client.send("POST", &node.v3("/topics/-/configs:alter"), &changes.to_string());
    let failures = answer.expect(207)["failures"].take();
    let brief = |one: &Value| json!([one["topic_name"], one["error_code"]]);
    let failures: Value = failures.as_array().unwrap().iter().map(brief).collect();
    assert_eq!(failures, json!([["b", 40002], ["c", 40401]]));
    let changes = r#"{"data":[{"name":"log.retention.ms","value":"8000000"}]}"#;
    client.send("POST", &node.v3("/brokers/1/configs:alter"), changes).expect(204);
    assert_eq!(client.send("POST", &node.v3("/brokers/2/configs:alter"), changes).refusal(), 404);
    let setting = |path: &str, name: &str, owner: &str| -> Value {
        let all = client.get(&node.v3(path)).expect(200)["data"].take();
        let found = all.as_array().unwrap().iter().filter(|one| one["name"] == name);
        found.map(|one| json!([one[owner], one["value"], one["source"]])).collect()
    };
    assert_eq!(
        setting("/topics/-/configs", "retention.ms", "topic_name"),
        json!([
            ["a", "7000000", "DYNAMIC_TOPIC_CONFIG"],
            ["b", "8000000", "DYNAMIC_BROKER_CONFIG"]
        ])
    );
    assert_eq!(
        setting("/brokers/-/configs", "log.retention.ms", "broker_id"),
        json!([[1, "8000000", "DYNAMIC_BROKER_CONFIG"]])
    );
}
