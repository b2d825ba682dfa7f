//! Share groups over HTTP.

use serde_json::{Value, json};

use super::client::WebClient;
use super::{JSON_RECORDS, WebNode, until, write_numbers};

fn take(client: &WebClient, max: i32, wait_ms: i32) -> Vec<Value> {
    let body = json!({"topic": "jobs", "max": max, "wait_ms": wait_ms}).to_string();
    client.send("POST", "/queues/g/take", &body).expect(200)["jobs"].as_array().unwrap().clone()
}

fn acknowledge(client: &WebClient, body: &Value, status: u16) -> Value {
    client.send("POST", "/queues/g/acknowledge", &body.to_string()).expect(status)
}

/// Returns the value and the delivery count of each job.
fn seen(jobs: &[Value]) -> Value {
    jobs.iter().map(|job| json!([job["value"], job["delivery"]])).collect()
}

#[test]
fn one_node_takes_a_job_and_another_answers_it() {
    const REPLICAS: &str = "offsets.topic.replication.factor=1";
    let first = WebNode::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names=CONTROLLER",
        REPLICAS,
    ]);
    let second =
        WebNode::with_flags(&[format!("--join={}", first.node.address), format!("-s{REPLICAS}")]);
    let one = first.client();
    let other = second.client();
    first.create_topic(&one, "jobs", 1);
    first.run("config set share.delivery.count.limit=2 ottla.share.retry.backoff.ms=0 --group g");
    write_numbers(&one, "jobs", 0..4, 1);
    let jobs = take(&one, 3, 0);
    assert_eq!(seen(&jobs), json!([[0, 1], [1, 1], [2, 1]]));
    let [a, b, c] = [0, 1, 2].map(|at| &jobs[at]["id"]);
    acknowledge(&other, &json!({"renew": [a, b, c]}), 200);
    let answer = acknowledge(&other, &json!({"release": [a], "reject": [b]}), 200);
    assert_eq!(answer, json!({"lock_ms": 30_000, "given_up": [b], "failed": []}));

    let again = take(&other, 9, 0);
    assert_eq!((seen(&again), &again[0]["last_delivery"]), (json!([[0, 2], [3, 1]]), &json!(true)));
    // Acknowledging with the id of the first delivery must not finish the second delivery, and must not fail the other job in the
    // request.
    let answer = acknowledge(&one, &json!({"accept": [a, c]}), 409);
    let failed = Vec::from_iter(answer["failed"].as_array().unwrap().iter().map(|one| &one["id"]));
    assert_eq!((failed, &answer["error_code"]), (vec![a], &json!(40901)));
    let answer =
        acknowledge(&one, &json!({"release": [again[0]["id"]], "accept": [again[1]["id"]]}), 200);
    assert_eq!(answer["given_up"], json!([again[0]["id"]]));
    assert_eq!(take(&one, 9, 0), [] as [Value; 0]);
    until("the metric", || {
        let line = r#"ottla_queue_given_up_records{group="g",topic="jobs"} 2"#;
        [&one, &other].iter().any(|node| node.get("/metrics").text().contains(line)).then_some(())
    });

    first.run("queue reset g --to 3");
    let jobs = take(&other, 9, 0);
    assert_eq!(seen(&jobs), json!([[3, 1]]));
    acknowledge(&other, &json!({"accept": [jobs[0]["id"]]}), 200);
    first.run("group delete g");
    assert_eq!(seen(&take(&other, 1, 20_000)), json!([[0, 1]]));
}

#[test]
fn the_jobs_of_a_caller_that_vanishes_come_again_after_their_lock() {
    let node = WebNode::start(&["group.share.min.record.lock.duration.ms=1000"]);
    let client = node.client();
    node.create_topic(&client, "jobs", 2);
    node.run("config set share.record.lock.duration.ms=1000 --group g");
    assert_eq!(take(&client, 1, 0), [] as [Value; 0]);
    write_numbers(&client, "jobs", 1..2, 2);
    assert_eq!(seen(&take(&client, 1, 20_000)), json!([[1, 1]]));
    assert_eq!(seen(&take(&client, 1, 20_000)), json!([[1, 2]]));
}

#[test]
fn a_wrong_call_says_so() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "jobs", 1);
    for (route, body, code) in [
        ("take", json!({"topic": "missing"}), 40401),
        ("take", json!({"topic": "jobs", "max": 0}), 422),
        ("take", json!({"topic": "jobs", "wait": 1}), 422),
        ("take", json!({"topic": "jobs", "format": "avro"}), 422),
        ("acknowledge", json!({"accept": ["7"]}), 422),
        ("acknowledge", json!({"accepted": []}), 422),
        ("acknowledge", json!({"accept": ["AAAAAAAAAAAAAAAAAAAAAg.0.0.1.7"]}), 40901),
    ] {
        let answer = client.send("POST", &format!("/queues/g/{route}"), &body.to_string());
        assert_eq!(answer.refusal(), code, "{route} {body}");
    }
}

#[test]
fn a_take_of_large_jobs_is_cut_and_costs_them_one_delivery_at_most() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.run("topic create jobs --partitions 1 -c compression.type=zstd");
    node.run("config set ottla.share.retry.backoff.ms=0 --group g");
    let body = json!({"records": [{"value": "x".repeat(900_000)}]}).to_string();
    for _ in 0..40 {
        client.with(JSON_RECORDS).send("POST", "/topics/jobs", &body).expect(200);
    }
    let mut left = 40;
    while left > 0 {
        let jobs = take(&client, 100, 20_000);
        assert!((1..20).contains(&jobs.len()), "{}", jobs.len());
        assert!(jobs.iter().all(|job| job["delivery"].as_i64().unwrap() <= 2));
        acknowledge(
            &client,
            &json!({"accept": Vec::from_iter(jobs.iter().map(|job| &job["id"]))}),
            200,
        );
        left -= jobs.len();
    }
}

#[test]
fn a_new_group_takes_only_committed_records() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "jobs", 1);
    assert_eq!(take(&client, 1, 0), [] as [Value; 0]);
    let settings = node.run("config get share.isolation.level --group g");
    assert!(settings.contains("read_committed"), "{settings}");
}

#[test]
fn no_take_costs_a_delivery_while_the_schemas_are_away() {
    const REPLICAS: &str = "offsets.topic.replication.factor=1";
    let first = WebNode::start(&[
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names=CONTROLLER",
        REPLICAS,
    ]);
    let client = first.client();
    first.create_topic(&client, "jobs", 1);
    assert_eq!(take(&client, 1, 0), [] as [Value; 0]);
    let second =
        WebNode::with_flags(&[format!("--join={}", first.node.address), format!("-s{REPLICAS}")]);
    let topic = json!({"topic_name": "_schemas", "replicas_assignments": {"0": [2]}});
    client.send("POST", &first.v3("/topics"), &topic.to_string()).expect(201);
    drop(second);
    // Both the key and the value begin like a record with schema 7.
    let record = json!({"key": "AAAAAAcBAgM=", "value": "AAAAAAcC"});
    let binary = client.with("Content-Type: application/vnd.kafka.binary.v2+json");
    binary
        .send("POST", "/topics/jobs", &json!({"records": [record, record]}).to_string())
        .expect(200);

    let jobs = take(&client, 1, 20_000);
    assert_eq!(seen(&jobs), json!([["AAAAAAcC", 1]]));
    assert!(jobs[0]["value_error"].is_string(), "{jobs:?}");
    assert!(
        client
            .send("POST", "/queues/g/take", r#"{"topic":"jobs"}"#)
            .text()
            .contains("not available")
    );
    let raw =
        client.send("POST", "/queues/g/take", r#"{"topic":"jobs","format":"binary"}"#).expect(200);
    assert_eq!([&raw["jobs"][0]["offset"], &raw["jobs"][0]["delivery"]], [1, 1]);
}

#[test]
fn a_new_group_keeps_dead_letters_and_is_not_deleted_while_a_worker_holds_a_job() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "jobs", 1);
    write_numbers(&client, "jobs", 0..1, 1);
    let jobs = take(&client, 1, 5000);
    let folder = crate::node::Folder::new();
    let address = format!("-b{}", node.node.address);
    let refused =
        crate::node::finish(crate::node::ottla(&folder).args(["group", "delete", "g", &address]));
    assert!(refused.code != Some(0) && refused.err.contains("over HTTP"), "{refused:?}");
    acknowledge(&client, &json!({"reject": [jobs[0]["id"]]}), 200);
    node.run("consume dlq.jobs -n 1");
    node.run("group delete g");
}
