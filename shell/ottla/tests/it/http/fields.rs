//! Tests that the REST proxy never silently ignores a field of a request: it applies the field, rejects it, or warns that it has no
//! effect.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::records::{subscribe, values};
use super::{JSON_RECORDS, WebNode};

const AVRO_RECORDS: &str = "Content-Type: application/vnd.kafka.avro.v2+json";

#[test]
fn a_field_that_would_be_lost_is_refused_by_name_and_nothing_changes() {
    let node = WebNode::start(&[]);
    let client = node.client().with(JSON_RECORDS);
    node.create_topic(&client, "t", 2);
    let instance = subscribe(&client, ("g", "i"), "json", "t");
    let stream = node.v3("/topics/t/records");
    let offsets = format!("{instance}/offsets");
    let all_acls = "/acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY";
    for (method, path, body, name) in [
        ("POST", "/topics/t", r#"{"records":[{"value":1},{"key":"a","Value":1}]}"#, "Value"),
        ("POST", "/topics/t", r#"{"records":[{"total":1}]}"#, "total"),
        ("POST", "/topics/t", r#"{"records":[{"value":1,"headers":[{"a":1}]}]}"#, "headers"),
        ("POST", "/topics/t", r#"{"records":[{"value":1,"partition_id":1}]}"#, "partition_id"),
        ("POST", "/topics/t", r#"{"records":[{"value":1}],"partition":1}"#, "partition"),
        (
            "POST",
            "/topics/t",
            r#"{"records":[{"value":1}],"value_schema_id":1}"#,
            "value_schema_id",
        ),
        ("POST", "/topics/t?partition=1", r#"{"records":[{"value":1}]}"#, "partition"),
        ("POST", "/topics/t/partitions/0", r#"{"records":[{"partition":1}]}"#, "partition"),
        ("POST", &stream, r#"{"value":{"total":1}}"#, "total"),
        ("POST", &stream, r#"{"id":1}"#, "id"),
        ("POST", &stream, r#"{"records":[{"value":1}]}"#, "records"),
        ("POST", &stream, r#"{"value":{"data":1},"headers":[{"name":"a","val":""}]}"#, "val"),
        ("POST", &format!("{stream}:batch"), r#"{"entries":[{"id":"a","data":1}]}"#, "data"),
        ("POST", "/consumers/g", r#"{"allow.auto.create.topics":true}"#, "allow.auto"),
        ("POST", "/consumers/g", r#"{"autoOffsetReset":"earliest"}"#, "autoOffsetReset"),
        ("POST", &offsets, r#"{"partitions":[{"topic":"t"}]}"#, "partitions"),
        ("POST", &node.v3("/topics"), r#"{"topic_name":"u","partitions":3}"#, "partitions"),
        ("POST", &node.v3("/topics"), r#"{"topic_name":"u","validateOnly":true}"#, "validateOnly"),
        ("POST", &node.v3("/topics"), r#"{"topic_name":"u","retention.ms":1}"#, "retention.ms"),
        ("PUT", &node.v3("/topics/t/configs/retention.ms"), r#"{"to":"1"}"#, "to"),
        ("DELETE", &node.v3("/topics/t?dry_run=true"), "", "dry_run"),
        ("DELETE", &node.v3(&format!("{all_acls}&user=ann")), "", "user"),
        ("GET", "/topics/t/events?form=earliest", "", "form"),
    ] {
        let answer: Value = serde_json::from_str(&client.send(method, path, body).text()).unwrap();
        let is_refusal = [400, 422].map(Value::from).contains(&answer["error_code"]);
        assert!(is_refusal && answer["message"].to_string().contains(name), "{body}: {answer}");
    }
    assert_eq!(client.get("/topics").expect(200), json!(["t"]));
    for partition in 0..2 {
        let ends = client.get(&format!("/topics/t/partitions/{partition}/offsets")).expect(200);
        assert_eq!(ends["end_offset"], 0);
    }
}

#[test]
fn a_harmless_field_gets_a_warning() {
    let node = WebNode::start(&[]);
    let client = node.client().with(JSON_RECORDS);
    let body = r#"{"records":[{"value":1,"trace_id":"a","headers":[]}],"nöte":1}"#;
    let mut answer = client.send("POST", "/topics/t?api_key=a", body);
    let warnings = answer.head.lines().filter_map(|line| line.strip_prefix("warning: 299 ottla "));
    assert_eq!(
        warnings.collect::<Vec<_>>(),
        [
            r#""the parameter api_key is unknown and was ignored""#,
            r#""these fields are unknown and were ignored: n?te, trace_id""#
        ]
    );
    assert!(answer.text().contains(r#""offset":0"#));
    node.file_with("log", "the parameter api_key is unknown");
    let next = client.send_on(answer.stream, "POST", "/topics/t", r#"{"records":[{"value":2}]}"#);
    assert_eq!(next.header("warning"), None);
    let line = r#"{"id":7,"headers":null,"value":{"type":"JSON","data":3}}"#;
    let answer = client.send("POST", &node.v3("/topics/t/records"), line).expect(200);
    assert_eq!(
        (&answer["offset"], &answer["warning"]),
        (&json!(2), &json!("these fields are unknown and were ignored: id"))
    );
}

#[test]
fn an_instance_commits_and_seeks_only_as_it_is_told() {
    let node = WebNode::start(&[]);
    let client = node.client();
    for (value, day) in [(0, 1), (1, 2), (2, 3)] {
        let time = format!("2020-01-0{day}T00:00:00Z");
        let line = json!({"value": {"type": "JSON", "data": value}, "timestamp": time});
        client.send("POST", &node.v3("/topics/t/records"), &line.to_string()).expect(200);
    }
    let settings = json!({
        "id": "i", "name": "other", "format": "json", "auto.offset.reset": "earliest",
        "enable.auto.commit": false, "max.poll.records": "2", "requestWaitMs": 1,
    });
    client.send("POST", "/consumers/g", &settings.to_string()).expect(200);
    let instance = "/consumers/g/instances/i";
    let post = |path: &str, body: Value| {
        client.send("POST", &format!("{instance}{path}"), &body.to_string())
    };
    post("/assignments", json!({"partitions": [{"topic": "t", "partition": "0"}]})).expect(204);
    assert_eq!(values(&client, instance, ""), [0, 1]);
    let time = json!({"topic": "t", "partition": 0, "timestamp": "2020-01-01T12:00:00Z"});
    post("/positions", json!({"timestamps": [time]})).expect(204);
    assert_eq!(values(&client, instance, ""), [1, 2]);
    post("/positions/beginning", json!({"partitions": []})).expect(204);
    assert_eq!(values(&client, instance, ""), [0, 1]);
    post("/offsets?async=true", json!({"offsets": []})).expect(200);
    client.send("DELETE", instance, "").expect(204);
    assert_eq!(values(&client, &subscribe(&client, ("g", "i"), "json", "t"), ""), [0, 1, 2]);
}

#[test]
fn a_record_gets_the_schema_of_its_subject() {
    let node = WebNode::start(&[]);
    let client = node.client().with(AVRO_RECORDS);
    let record = r#"{"type":"record","name":"shop.Order","fields":[]}"#;
    for (subject, schema) in [("other-value", r#""int""#), ("t-value", r#""long""#)] {
        let path = format!("/subjects/{subject}/versions");
        let body = json!({"schema": schema});
        node.client().send("POST", &path, &body.to_string()).expect(200);
    }
    let v2 = |topic: &str, mut body: Value| {
        body["records"] = json!([{"value": 1}]);
        client.send("POST", &format!("/topics/{topic}"), &body.to_string())
    };
    assert_eq!(v2("t", json!({"value_schema_id": 1})).refusal(), 42207);
    assert_eq!(v2("t", json!({"value_schema_id": 2, "value_schema": "\"int\""})).refusal(), 42205);
    v2("t", json!({"value_schema_id": "2", "value_schema": r#"{"type":"long"}"#})).expect(200);
    let without_subject = v2("u", json!({"value_schema_id": 1}));
    assert!(without_subject.header("warning").unwrap().contains("other-value"));
    without_subject.expect(200);
    let strategy = |name: &str| json!({"subject_name_strategy": name, "type": "AVRO", "schema": record, "data": {}});
    let entries = json!({"entries": [
        {"id": "a", "value": strategy("RECORD_NAME")},
        {"id": "b", "value": strategy("TOPIC_RECORD_NAME")},
        {"id": "c", "value": {"schema_id": 1, "data": 1}},
        {"id": "d", "value": {"subject_name_strategy": "TOPIC_RECORD_NAME", "schema_id": 3, "data": {}}},
    ]});
    let answer = client.send("POST", &node.v3("/topics/t/records:batch"), &entries.to_string());
    let answer = answer.expect(207);
    let brief = |one: &Value| json!([one["id"], one["offset"], one["value"]["subject"]]);
    assert_eq!(
        answer["successes"].as_array().unwrap().iter().map(brief).collect::<Value>(),
        json!([["a", 1, "shop.Order"], ["b", 2, "t-shop.Order"], ["d", 3, "t-shop.Order"]])
    );
    let failure = &answer["failures"][0];
    assert_eq!((&failure["id"], &failure["error_code"]), (&json!("c"), &json!(42207)));
}

#[test]
fn a_record_is_never_plain_json_if_its_subject_is_in_another_context() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    let register = |subject: &str| {
        let body = json!({"schema": r#""long""#}).to_string();
        client.send("POST", &format!("/subjects/{subject}/versions"), &body).expect(200);
    };
    let write = |value: Value| {
        let body = json!({"entries": [{"id": "a", "value": value}]}).to_string();
        let answer = client.send("POST", &node.v3("/topics/t/records:batch"), &body).expect(207);
        let value = &answer["successes"][0]["value"];
        json!([value["type"], value["subject"], answer["failures"][0]["error_code"]])
    };
    let plain = || json!({"data": 1});
    assert_eq!(write(plain()), json!(["JSON", null, null]));
    register(":.eu:t-value");
    assert_eq!(write(plain()), json!(["AVRO", ":.eu:t-value", null]));
    register(":.us:t-value");
    assert_eq!(write(plain()), json!([null, null, 400]));
    assert_eq!(
        write(json!({"subject": ":.us:t-value", "data": 1})),
        json!(["AVRO", ":.us:t-value", null])
    );
    assert_eq!(write(json!({"type": "JSON", "data": 1})), json!(["JSON", null, null]));
    node.run("config set confluent.schema.validation.context.name=asia --topic t");
    assert_eq!(write(plain()), json!([null, null, 400]));
}

#[test]
fn single_records_without_a_key_take_turns_among_the_partitions() {
    let node = WebNode::start(&[]);
    let client = node.client().with(JSON_RECORDS);
    node.create_topic(&client, "t", 2);
    let body = json!({"records": [{"value": "a".repeat(9000)}]}).to_string();
    let write = |_| client.send("POST", "/topics/t", &body).expect(200)["offsets"][0].take();
    let places = (0..4).map(write).map(|one| (one["partition"].as_i64(), one["offset"].as_i64()));
    let expected = [(0, 0), (0, 1), (1, 0), (1, 1)].map(|(one, other)| (Some(one), Some(other)));
    assert_eq!(places.collect::<BTreeSet<_>>(), expected.into());
}

#[test]
fn an_instance_is_at_the_advertised_url_or_at_that_of_the_request() {
    let base_uri = |settings: &[&str]| {
        let node = WebNode::start(settings);
        let client = node.client().with("Forwarded: host=balancer;proto=https");
        client.send("POST", "/consumers/g", r#"{"name":"i"}"#).expect(200)["base_uri"].take()
    };
    assert_eq!(base_uri(&[]), "https://balancer/consumers/g/instances/i");
    assert_eq!(
        base_uri(&["ottla.http.advertised.url=https://kafka.example/one/"]),
        "https://kafka.example/one/consumers/g/instances/i"
    );
}
