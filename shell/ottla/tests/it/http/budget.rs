//! Records that are far larger after decompression or decoding, on a node with 16 MiB of memory for HTTP.

use ottla_client::{Client, ClientOptions, Producer, ProducerOptions, ProducerRecord};
use ottla_protocol::records::Compression;
use serde_json::{Value, json};

use super::WebNode;
use super::events::EventReader;
use super::records::subscribe;

const BUDGET: &str = "ottla.memory.budget=67108864";

/// Writes one compressed batch for each pair of a partition and a number of records. Each value has 64 KiB.
fn write_packed(node: &WebNode, batches: &[(i32, usize)]) {
    let writing = ottla_env::os::run(Some(1), async |env| {
        let client =
            Client::connect(env, ClientOptions::new(&node.node.address.to_string())).await.unwrap();
        let options = ProducerOptions {
            compression: Compression::Zstd,
            linger: std::time::Duration::from_secs(60),
            batch_bytes: 32 << 20,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(client, options).unwrap();
        for &(partition, count) in batches {
            let record = ProducerRecord::new("t", "a".repeat(64 << 10));
            let mut last = None;
            for _ in 0..count {
                let record = ProducerRecord { partition: Some(partition), ..record.clone() };
                last = Some(producer.send(record).await.unwrap());
            }
            producer.flush().await;
            last.unwrap().await.unwrap();
        }
    });
    writing.unwrap();
}

#[test]
fn batches_that_do_not_fit_together_are_read_in_turn_and_one_too_large_is_named() {
    let node = WebNode::start(&[BUDGET]);
    let client = node.client();
    node.create_topic(&client, "t", 4);
    write_packed(&node, &[(0, 80), (1, 80), (2, 80), (0, 1), (3, 200)]);
    let mut events = EventReader::open(&client, "/topics/t/events?from=earliest&partition=0,1,2");
    let mut next_offsets = [0; 3];
    for _ in 0..241 {
        let (_, event) = events.next();
        let next = &mut next_offsets[event["partition"].as_u64().unwrap() as usize];
        assert_eq!(event["offset"], *next);
        *next += 1;
    }
    let (kind, failure) =
        EventReader::open(&client, "/topics/t/events?from=earliest&partition=3").next();
    let expected = "the batch at offset 0 needs more than 8 MiB";
    assert!(kind == "failure" && failure.to_string().contains(expected), "{failure}");
}

/// Together, the decoded values are larger than the node's memory for HTTP, so they must be returned in several parts.
#[test]
fn decoded_values_come_in_parts() {
    let node = WebNode::start(&[BUDGET]);
    let client = node.client();
    let field = json!({"name": "n".repeat(1000), "type": "null", "default": null});
    let schema =
        json!({"type": "array", "items": {"type": "record", "name": "R", "fields": [field]}});
    let records = vec![json!({"value": vec![json!({}); 300]}); 60];
    let body = json!({"value_schema": schema.to_string(), "records": records});
    let writer = client.with("Content-Type: application/vnd.kafka.avro.v2+json");
    writer.send("POST", "/topics/t", &body.to_string()).expect(200);
    let instance = subscribe(&client, ("g", "i"), "avro", "t");
    let mut offsets = Vec::new();
    while offsets.len() < 60 {
        let answer = client.get(&format!("{instance}/records?timeout=30000")).expect(200);
        let records = answer.as_array().unwrap();
        assert!((1..=14).contains(&records.len()));
        offsets.extend(records.iter().map(|record| record["offset"].clone()));
    }
    assert_eq!(offsets, (0..60).collect::<Vec<_>>());
    let mut events = EventReader::open(&client, "/topics/t/events?from=earliest");
    for offset in 0..60 {
        let (_, event) = events.next();
        assert_eq!((&event["offset"], &event["value_format"]), (&json!(offset), &json!("avro")));
    }
}

#[test]
fn defaults_cannot_make_a_body_larger_than_its_limit() {
    let node = WebNode::start(&[BUDGET]);
    let field = json!({"name": "text", "type": "string", "default": "a".repeat(100_000)});
    let schema = json!({"type": "record", "name": "R", "fields": [field]});
    let body =
        json!({"value_schema": schema.to_string(), "records": vec![json!({"value": {}}); 1000]});
    let client = node.client().with("Content-Type: application/vnd.kafka.avro.v2+json");
    assert_eq!(client.send("POST", "/topics/t", &body.to_string()).refusal(), 413);
    assert_eq!(client.get("/topics/t/partitions/0/offsets").expect(200)["end_offset"], 0);
}

/// The request body and the responses each exceed the socket buffers, and the responses also exceed the memory for HTTP.
#[test]
fn a_client_may_send_its_whole_stream_before_it_reads() {
    const COUNT: usize = 40_000;
    let node = WebNode::start(&[BUDGET]);
    let line = format!("{{\"value\":{{\"type\":\"STRING\",\"data\":\"{:400}\"}}}}\n", "");
    let path = node.v3(&format!("/topics/{:t<249}/records", ""));
    let text = node.client().send("POST", &path, &line.repeat(COUNT)).text();
    let offset = |line: &str| serde_json::from_str::<Value>(line).unwrap()["offset"].as_u64();
    assert!(text.lines().map(offset).eq((0..COUNT as u64).map(Some)), "{:?}", text.lines().last());
}

#[test]
fn a_take_unpacks_only_the_batches_that_fit_and_names_one_that_is_too_large() {
    let node = WebNode::start(&[BUDGET]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    node.run("config set ottla.share.retry.backoff.ms=0 --group g");
    write_packed(&node, &[(0, 80), (0, 80), (0, 200)]);
    let take = || client.send("POST", "/queues/g/take", r#"{"topic": "t", "max": 1000}"#);
    let mut next = 0;
    while next < 160 {
        let answer = take().expect(200);
        let jobs = answer["jobs"].as_array().unwrap();
        assert!((1..=80).contains(&jobs.len()), "{}", jobs.len());
        for job in jobs {
            assert_eq!(job["offset"], next);
            next += 1;
        }
        let accept = json!({"accept": Vec::from_iter(jobs.iter().map(|job| &job["id"]))});
        client.send("POST", "/queues/g/acknowledge", &accept.to_string()).expect(200);
    }
    let refusal = take().expect(422).to_string();
    assert!(refusal.contains("the batch at offset 160 needs more than 8 MiB"), "{refusal}");
}

#[test]
fn a_new_schema_must_fit_into_half_of_the_budget() {
    let node = WebNode::start(&[BUDGET]);
    let register = |subschemas: usize| {
        let schema = json!({"anyOf": vec![json!({}); subschemas]}).to_string();
        let body = json!({"schemaType": "JSON", "schema": schema}).to_string();
        node.client().send("POST", "/subjects/s/versions", &body)
    };
    let refusal = register(50_000).expect(422).to_string();
    assert!(refusal.contains("raise ottla.memory.budget"), "{refusal}");
    register(2000).expect(200);
}
