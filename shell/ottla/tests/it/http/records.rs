//! Tests of the REST proxy: producing records and reading them back, consumer instances, and administration.

use std::io::Write;

use serde_json::{Value, json};

use super::client::{WebClient, WebResponse};
use super::{JSON_RECORDS, WebNode, until, write_numbers};

/// Creates an instance that reads a topic from its beginning. Returns its path.
pub(super) fn subscribe(
    client: &WebClient,
    (group, name): (&str, &str),
    format: &str,
    topic: &str,
) -> String {
    let settings = json!({"name": name, "format": format, "auto.offset.reset": "earliest", "auto.commit.enable": "false"});
    let created =
        client.send("POST", &format!("/consumers/{group}"), &settings.to_string()).expect(200);
    let path = created["base_uri"]
        .as_str()
        .unwrap()
        .strip_prefix(&format!("http://{}", client.address))
        .unwrap();
    client
        .send("POST", &format!("{path}/subscription"), &json!({"topics": [topic]}).to_string())
        .expect(204);
    path.to_owned()
}

pub(super) fn values(client: &WebClient, instance: &str, query: &str) -> Vec<Value> {
    let records = client.get(&format!("{instance}/records?timeout=30000{query}")).expect(200);
    records.as_array().unwrap().iter().map(|record| record["value"].clone()).collect()
}

#[test]
fn records_come_back_as_they_were_sent_in_every_format() {
    let node = WebNode::start(&[]);
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"long"},{"name":"s","type":["null","string"]}]}"#;
    for (format, schema, value) in [
        ("binary", None, r#""AP8K""#),
        ("json", None, r#"{"b": 1.10, "a": 18446744073709551617}"#),
        ("string", None, r#""ä\n""#),
        ("avro", Some(avro), r#"{"n":9007199254740993,"s":{"string":"a"}}"#),
        ("protobuf", Some(r#"syntax = "proto3"; message M { string s = 1; }"#), r#"{"s":"a"}"#),
        ("jsonschema", Some(r#"{"type":"object","required":["a"]}"#), r#"{"a":1.10}"#),
    ] {
        let client =
            node.client().with(&format!("Content-Type: application/vnd.kafka.{format}.v2+json"));
        let body = |value: &str| {
            format!(r#"{{"value_schema":{},"records":[{{"value":{value}}},{{}}]}}"#, json!(schema))
        };
        let written = client.send("POST", &format!("/topics/{format}"), &body(value)).expect(200);
        assert_eq!(
            written["offsets"][1],
            json!({"partition": 0, "offset": 1, "error_code": null, "error": null})
        );
        assert_eq!(written["value_schema_id"].is_number(), schema.is_some());
        if format != "json" {
            assert_eq!(
                client.send("POST", &format!("/topics/{format}"), &body("[]")).refusal(),
                42203,
                "{format}"
            );
        }
        let instance = subscribe(&client, (format, "i"), format, format);
        let record = |value, offset| {
            format!(
                r#"{{"topic":"{format}","key":null,"value":{value},"partition":0,"offset":{offset}}}"#
            )
        };
        let read = client.get(&format!("{instance}/records?timeout=30000")).text();
        assert_eq!(read, format!("[{},{}]", record(value, 0), record("null", 1)));
        let mut events = super::events::EventReader::open(
            &client,
            &format!("/topics/{format}/events?from=earliest"),
        );
        let (_, event) = events.next();
        assert_eq!(
            (&event["value_format"], &event["value"]),
            (&json!(format), &serde_json::from_str(value).unwrap())
        );
    }
    let line = r#"{"value":{"data":{"n":1,"s":null}}}"#;
    let answer = node.client().send("POST", &node.v3("/topics/avro/records"), line).expect(200);
    assert_eq!(
        answer["value"],
        json!({"type": "AVRO", "size": 7, "subject": "avro-value", "schema_id": 1, "schema_version": 1})
    );
}

#[test]
fn wrong_requests_get_the_codes_of_the_rest_proxy() {
    let node = WebNode::start(&["auto.create.topics.enable=false"]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    let instance = subscribe(&client, ("g", "i"), "json", "t");
    let (avro, one) =
        ("Content-Type: application/vnd.kafka.avro.v2+json", r#"{"records":[{"value":1}]}"#);
    let assigned = r#"{"partitions":[{"topic":"t","partition":0}]}"#;
    for (method, path, header, body, code) in [
        ("POST", "/topics/other", JSON_RECORDS, one, 40401),
        ("POST", "/topics/t/partitions/1", JSON_RECORDS, one, 40402),
        ("POST", "/topics/t", JSON_RECORDS, r#"{"records":[{"value":1},{"partition":-1}]}"#, 40402),
        ("POST", "/topics/t", JSON_RECORDS, r#"{"records":[]}"#, 422),
        ("POST", "/topics/t", JSON_RECORDS, "{", 400),
        ("POST", "/topics/t", "Content-Type: text/plain", one, 415),
        ("POST", "/topics/t", avro, one, 42202),
        ("POST", "/topics/t", avro, r#"{"records":[{"key":1}]}"#, 42201),
        ("POST", "/consumers/g", JSON_RECORDS, r#"{"name":"i"}"#, 40902),
        ("POST", "/consumers/g", JSON_RECORDS, r#"{"format":"xml"}"#, 42204),
        ("POST", &format!("{instance}/assignments"), JSON_RECORDS, assigned, 40903),
        ("GET", "/consumers/g/instances/other/records", JSON_RECORDS, "", 40403),
        (
            "GET",
            &format!("{instance}/records"),
            "Accept: application/vnd.kafka.binary.v2+json",
            "",
            40601,
        ),
        ("GET", "/v3/clusters/other/topics", JSON_RECORDS, "", 404),
        ("DELETE", &node.v3("/acls"), JSON_RECORDS, "", 400),
    ] {
        assert_eq!(client.with(header).send(method, path, body).refusal(), code, "{path} {body}");
    }
    assert_eq!(
        client.get("/topics/t/partitions/0/offsets").expect(200),
        json!({"beginning_offset": 0, "end_offset": 0})
    );
}

#[test]
fn an_instance_passes_only_the_records_that_it_returned() {
    let node = WebNode::start(&[]);
    let client = node.client();
    write_numbers(&client, "t", 0..3, 1);
    client
        .send("POST", "/topics/t", r#"{"records":[{"value":"/w=="},{"value":"NA=="}]}"#)
        .expect(200);
    let instance = subscribe(&client, ("a%20b", "i"), "json", "t");
    let post = |path: &str, body: Value| {
        client.send("POST", &format!("{instance}{path}"), &body.to_string())
    };
    let at = |offset: i64| json!({"offsets": [{"topic": "t", "partition": 0, "offset": offset}]});
    assert_eq!(values(&client, &instance, "&max_bytes=1"), [0]);
    post("/offsets", json!({})).expect(200);
    assert_eq!(client.get(&format!("{instance}/offsets")).expect(200)["offsets"][0]["offset"], 1);
    assert_eq!(values(&client, &instance, ""), [1, 2]);
    assert_eq!(
        [(); 2].map(|()| client.get(&format!("{instance}/records?timeout=30000")).refusal()),
        [42203; 2]
    );
    post("/positions", at(4)).expect(204);
    assert_eq!(values(&client, &instance, ""), [4]);
    post("/positions/beginning", json!({"partitions": [{"topic": "t", "partition": 0}]}))
        .expect(204);
    assert_eq!(values(&client, &instance, ""), [0, 1, 2]);
    post("/offsets", at(1)).expect(200);
    let lag = client.get(&node.v3("/consumer-groups/a%20b/lag-summary")).expect(200);
    assert_eq!([&lag["total_lag"], &lag["max_lag_client_id"]], [&json!(3), &json!("ottla-http")]);
    client.send("DELETE", &instance, "").expect(204);
    assert_eq!(values(&client, &subscribe(&client, ("a%20b", "i"), "json", "t"), ""), [2]);
}

#[test]
fn an_instance_keeps_the_records_for_which_its_client_did_not_wait() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    let instance = subscribe(&client, ("g", "i"), "json", "t");
    let mut stream = client.connect();
    let request = client.ask(&mut stream, "GET", &format!("{instance}/records?timeout=30000"), "");
    stream.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
    write_numbers(&client, "t", 0..1, 1);
    assert_eq!(WebResponse::read(stream, request).refusal(), 400);
    assert_eq!(values(&client, &instance, ""), [0]);
}

#[test]
fn an_instance_that_is_not_asked_holds_up_no_other() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 2);
    let count = |instance: &str| {
        client.get(&format!("{instance}/assignments")).expect(200)["partitions"]
            .as_array()
            .unwrap()
            .len()
    };
    let first = subscribe(&client, ("g", "first"), "json", "t");
    assert_eq!(count(&first), 2);
    let second = subscribe(&client, ("g", "second"), "json", "t");
    until("a rebalance", || (count(&second) == 1).then_some(()));
    client
        .send(
            "POST",
            "/consumers/other",
            r#"{"name":"i","format":"json","auto.offset.reset":"earliest"}"#,
        )
        .expect(200);
    client
        .send("POST", "/consumers/other/instances/i/subscription", r#"{"topic_pattern":"t.*"}"#)
        .expect(204);
    write_numbers(&client, "t", 7..8, 2);
    assert_eq!(values(&client, "/consumers/other/instances/i", ""), [7]);
}

#[test]
fn each_record_of_a_stream_is_answered_before_the_next_is_sent() {
    let node = WebNode::start(&[]);
    let chunk = |text: &str| format!("{:x}\r\n{text}\r\n", text.len());
    let first = r#"{"key":{"type":"STRING","data":"k"},"headers":[{"name":"h","value":"AA=="}],"timestamp":"2026-01-31T12:00:00.5Z"}"#;
    let client = node.client().with("Transfer-Encoding: chunked");
    let mut stream = client.send("POST", &node.v3("/topics/t/records"), &chunk(first));
    let expected = json!({
        "error_code": 200, "cluster_id": node.node.cluster(), "topic_name": "t", "partition_id": 0, "offset": 0,
        "timestamp": "2026-01-31T12:00:00.5Z", "key": {"type": "STRING", "size": 1},
    });
    assert_eq!(serde_json::from_slice::<Value>(&stream.chunk()).unwrap(), expected);
    for (pieces, code, offset) in [
        (&[r#"{"value":{"type":"BINARY","data":"?"}}"#][..], 400, Value::Null),
        (&[r#"{"partition_id":1}"#], 40402, Value::Null),
        (&[r#"{"value":{"da"#, r#"ta":[1]}}"#], 200, json!(1)),
        (&["]"], 400, Value::Null),
    ] {
        pieces
            .iter()
            .for_each(|piece| stream.stream.get_mut().write_all(chunk(piece).as_bytes()).unwrap());
        let answer: Value = serde_json::from_slice(&stream.chunk()).unwrap();
        assert_eq!((&answer["error_code"], &answer["offset"]), (&json!(code), &offset), "{answer}");
    }
    assert!(stream.chunk().is_empty());
}

#[test]
fn topics_are_created_changed_and_deleted() {
    let node = WebNode::start(&[]);
    let client = node.client();
    let topic = node.v3("/topics/t");
    let body = r#"{"topic_name":"t","partitions_count":2,"configs":[{"name":"retention.ms","value":"5000000"}]}"#;
    let created = client.send("POST", &node.v3("/topics"), body).expect(201);
    assert_eq!(created["metadata"]["self"], format!("http://{}{topic}", client.address));
    assert_eq!(client.get(&node.v3("/topics")).expect(200)["data"], json!([created]));
    assert_eq!(client.send("POST", &node.v3("/topics"), body).refusal(), 40002);
    write_numbers(&client, "t", 0..2, 2);
    assert_eq!(
        client.send("PATCH", &topic, r#"{"partitions_count":3}"#).expect(200)["partitions_count"],
        3
    );
    write_numbers(&client, "t", 2..3, 3);
    let changes = r#"{"data":[{"name":"retention.ms","operation":"DELETE"},{"name":"cleanup.policy","value":"compact"}]}"#;
    client.send("POST", &format!("{topic}/configs:alter"), changes).expect(204);
    let source =
        |name| client.get(&format!("{topic}/configs/{name}")).expect(200)["source"].clone();
    assert_eq!(
        [source("retention.ms"), source("cleanup.policy")],
        ["DEFAULT_CONFIG", "DYNAMIC_TOPIC_CONFIG"]
    );
    client.send("DELETE", &topic, "").expect(204);
    assert_eq!(client.get(&topic).refusal(), 40401);
    write_numbers(&client, "t", 0..1, 1);
}

#[test]
fn a_setting_gives_all_spellings_of_a_json_key_one_form() {
    let spaced = r#"{"id": 1.50, "in": ["K\u00f6 ln\"", true]}"#;
    for (is_set, stored) in [(false, spaced), (true, r#"{"id":1.50,"in":["Kö ln\"",true]}"#)] {
        let node = WebNode::start(&[&format!("ottla.http.compact.keys.enable={is_set}")]);
        let client = node.client();
        node.create_topic(&client, "t", 1);
        let body = format!(r#"{{"records":[{{"key":{spaced},"value":[ 1 ]}}]}}"#);
        client.with(super::JSON_RECORDS).send("POST", "/topics/t", &body).expect(200);
        let body = format!(
            r#"{{"key":{{"type":"JSON","data":{spaced}}},"value":{{"type":"JSON","data":[ 1 ]}}}}"#
        );
        client.send("POST", &node.v3("/topics/t/records"), &body).expect(200);
        assert_eq!(node.run("consume t -e -f %k%v"), format!("{stored}[ 1 ]").repeat(2));
    }
}

#[test]
fn a_new_key_among_numbers_is_a_number_and_renames_no_other() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.run("topic create stock -c cleanup.policy=compact");
    // These are the ints 7 and 1650551653, whose bytes spell "bake".
    for key in ["AAAABw==", "YmFrZQ=="] {
        let path = format!("/topics/stock/keys/{key}?key_format=binary");
        assert_eq!(client.send("PUT", &path, "5").status, 204);
    }
    let statuses = ["42", "tea", "4294967296"]
        .map(|key| client.send("PUT", &format!("/topics/stock/keys/{key}"), "1").status);
    assert_eq!(statuses, [204, 422, 422]);
    let listed = client.get("/topics/stock/keys").expect(200);
    let names =
        Vec::from_iter(listed["records"].as_array().unwrap().iter().map(|one| &one["key_text"]));
    assert_eq!(names, ["7", "42", "1650551653"]);
}
