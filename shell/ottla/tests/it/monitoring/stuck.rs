//! Work that is stuck or lost shows in the metrics, the commands and the log, without any connected client.

use serde_json::{Value, json};

use super::{MonitoredNode, value};
use crate::node::{finish, ottla};

fn printed(node: &MonitoredNode, words: &str) -> Value {
    let address = format!("-b{}", node.node.address);
    serde_json::from_str(
        &finish(ottla(&node.folder).args(words.split(' ')).args(["-ojsonl", &address])).out,
    )
    .unwrap()
}

#[test]
fn a_queue_without_workers_has_its_series() {
    let node = MonitoredNode::start("text");
    node.run("topic create t -p 1");
    node.run("perf produce t -n 10");
    let address = format!("-b{}", node.node.address);
    let rejecting = ["queue", "work", "t", "-gq", "-n1", &address, "--", "sh", "-c", "exit 65"];
    finish(ottla(&node.folder).args(rejecting));
    let page = node.get("/metrics/cluster");
    let of_queue =
        |name: &str| value(&page, &format!(r#"ottla_queue_{name}{{group="q",topic="t"}}"#));
    assert_eq!(
        ["backlog_records", "given_up_total", "removed_unread_total"].map(of_queue),
        [9.0, 1.0, 0.0]
    );
    assert!(of_queue("oldest_record_age_seconds") > 0.0);
    let listed = printed(&node, "queue list");
    assert_eq!([&listed["unfinished"], &listed["given_up"]], [9, 1]);
    assert_eq!(value(&node.get("/metrics"), "kafka_server_replicamanager_produceridcount"), 1.0);
}

#[test]
fn a_partition_with_records_and_no_commit_makes_the_lag_unknown() {
    let node = MonitoredNode::start("text");
    node.run("topic create t -p 1");
    node.run("perf produce t -n 3");
    node.run("consume t -g g -n 3");
    node.run("topic alter t -p 2");
    let sum = r#"kafka_consumergroup_lag_sum{consumergroup="g",topic="t"}"#;
    assert_eq!(value(&node.get("/metrics/cluster"), sum), 0.0);
    assert_eq!(printed(&node, "group list")["lag"], 0);

    node.folder.file("lines", "a\nb\n");
    node.run("produce t -p 1 lines");
    let page = node.get("/metrics/cluster");
    assert!(!page.contains(sum), "{page}");
    assert_eq!(
        value(
            &page,
            r#"ottla_consumergroup_uncommitted_records{consumergroup="g",topic="t",partition="1"}"#
        ),
        2.0
    );
    for group in ["group list", "group describe g"].map(|words| printed(&node, words)) {
        assert_eq!(json!([group["lag"], group["uncommitted"]]), json!([null, 2]));
    }
}

#[test]
fn refused_records_are_logged_with_topic_client_and_cause() {
    let node = MonitoredNode::start("json");
    node.run("topic create keyed -p 1 -c cleanup.policy=compact");
    node.folder.file("lines", "no key\n");
    let address = format!("-b{}", node.node.address);
    finish(ottla(&node.folder).args(["produce", "keyed", "lines", &address]));
    let mut events = std::io::BufRead::lines(node.log)
        .map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    node.node.signal("TERM");
    assert_eq!(node.node.wait().code, Some(0));
    let event = events.find(|event| event["message"] == "refused the records of a client").unwrap();
    assert_eq!(
        [&event["topic"], &event["client_id"], &event["error"]],
        ["keyed", "ottla", "INVALID_RECORD"]
    );
    assert!(event["cause"].as_str().unwrap().contains("key"), "{event}");
}
