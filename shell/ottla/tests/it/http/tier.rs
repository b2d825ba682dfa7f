//! Tests of HTTP consumers that read records which are only in tiered storage.

use serde_json::json;

use super::events::EventReader;
use super::records::{subscribe, values};
use super::{WebNode, until, write_numbers};
use crate::node::{finish, ottla};

#[test]
fn readers_are_told_that_the_tier_fails_and_get_every_record_afterwards() {
    let node = WebNode::start(&["ottla.tier.url=bucket"]);
    let client = node.client();
    node.run("topic create t -c remote.storage.enable=true -c local.retention.ms=1");
    write_numbers(&client, "t", 0..1, 1);
    until("the record leaves the disk", || {
        let mut ask = ottla(&node.folder);
        ask.args(["kafka-get-offsets", "--topic", "t", "--time", "earliest-local"]);
        let told = finish(ask.args(["--bootstrap-server", &node.node.address.to_string()]));
        (told.out == "t:0:1\n").then_some(())
    });
    let [bucket, away] = ["bucket", "away"].map(|name| node.folder.path().join(name));
    std::fs::rename(&bucket, &away).unwrap();

    let instance = subscribe(&client, ("g", "i"), "json", "t");
    let poll = || client.get(&format!("{instance}/records?timeout=1000"));
    let refusal = until("an error", || Some(poll()).filter(|answer| answer.status != 200));
    let message = "the leader cannot read t-0; try again; `ottla cluster health` names the cause";
    assert_eq!(refusal.expect(503)["message"], message);
    let (kind, data) = EventReader::open(&client, "/topics/t/events?from=earliest").next();
    assert_eq!((kind.as_str(), &data["message"]), ("failure", &json!(message)));

    let partitions = r#"{"partitions":[{"topic":"t","partition":0}]}"#;
    client.send("POST", &format!("{instance}/positions/end"), partitions).expect(204);
    assert_eq!(poll().expect(200), json!([]));
    client.send("POST", &format!("{instance}/positions/beginning"), partitions).expect(204);

    // The node may have made the folder again.
    let _not_there = std::fs::remove_dir_all(&bucket);
    std::fs::rename(&away, &bucket).unwrap();
    assert_eq!(values(&client, &instance, ""), [0]);
    assert_eq!(EventReader::open(&client, "/topics/t/events?from=earliest").values(1), [0]);
}
