//! Server-sent events.

use ottla_client::{Admin, Client, ClientOptions, TopicPartition};
use serde_json::{Value, json};

use super::client::{WebClient, WebResponse};
use super::{JSON_RECORDS, WebNode, write_numbers};

/// Reads a stream as a browser does.
pub(super) struct EventReader {
    response: WebResponse,
    text: Vec<u8>,
    last_id: String,
}

impl EventReader {
    /// Returns when the stream has told its first position.
    pub(super) fn open(client: &WebClient, path: &str) -> EventReader {
        let mut response = client.get(path);
        assert_eq!(
            response.header("content-type").map(str::to_owned).as_deref(),
            Some("text/event-stream"),
            "{}",
            response.text()
        );
        let mut reader = EventReader { response, text: Vec::new(), last_id: String::new() };
        assert_eq!(reader.block(), None);
        reader
    }

    fn block(&mut self) -> Option<(String, Value)> {
        let end = loop {
            match self.text.windows(2).position(|pair| pair == b"\n\n") {
                Some(end) => break end,
                None => self
                    .text
                    .extend(Some(self.response.chunk()).filter(|chunk| !chunk.is_empty()).unwrap()),
            }
        };
        let block = String::from_utf8(self.text.drain(..end + 2).collect()).unwrap();
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name));
        self.last_id = field("id: ").unwrap_or(&self.last_id).to_owned();
        Some((
            field("event: ").unwrap_or("message").to_owned(),
            serde_json::from_str(field("data: ")?).unwrap(),
        ))
    }

    pub(super) fn next(&mut self) -> (String, Value) {
        (0..4).find_map(|_| self.block()).expect("only comments came")
    }

    pub(super) fn values(&mut self, count: usize) -> Vec<i64> {
        let value =
            |(_, data): (String, Value)| data["value"].as_i64().unwrap_or_else(|| panic!("{data}"));
        (0..count).map(|_| value(self.next())).collect()
    }

    fn resume(self, client: &WebClient, path: &str) -> EventReader {
        EventReader::open(&client.with(&format!("Last-Event-ID: {}", self.last_id)), path)
    }
}

#[test]
fn a_stream_that_is_cut_after_any_event_resumes_without_loss_or_double() {
    let node = WebNode::start(&[]);
    let client = node.client();
    let path = "/topics/t/events?from=earliest";
    node.create_topic(&client, "t", 3);
    write_numbers(&client, "t", 0..12, 3);
    let mut events = EventReader::open(&client, path);
    let mut seen = Vec::new();
    for round in 1..=6 {
        write_numbers(&client, "t", 6 + 6 * round..12 + 6 * round, 3);
        seen.extend(events.values(round as usize));
        events = events.resume(&client, path);
    }
    seen.extend(events.values(48 - seen.len()));
    client.send("PATCH", &node.v3("/topics/t"), r#"{"partitions_count":49}"#).expect(200);
    write_numbers(&client, "t", 48..49, 49);
    assert_eq!(events.values(1), [48]);
    seen.sort_by_key(|number| number % 3);
    assert_eq!(seen, (0..3).flat_map(|first| (first..48).step_by(3)).collect::<Vec<i64>>());
}

#[test]
fn a_stream_begins_where_it_is_asked_to_and_tells_of_deleted_records() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 2);
    let record = |at: i64| json!({"partition_id": at % 2, "timestamp": format!("2100-01-01T00:00:0{at}Z"), "value": {"type": "JSON", "data": at}});
    node.run("topic alter t --config message.timestamp.after.max.ms=9223372036854775807");
    client
        .send(
            "POST",
            &node.v3("/topics/t/records"),
            &(0..6).map(|at| record(at).to_string()).collect::<String>(),
        )
        .expect(200);
    let open = |query: &str| EventReader::open(&client, &format!("/topics/t/events?{query}"));
    let mut streams =
        ["partition=0", "partition=0&time=2100-01-01T00:00:03Z", "partition=0&from=0:1"].map(open);
    write_numbers(&client, "t", 6..7, 2);
    assert_eq!(
        [streams[0].values(1), streams[1].values(2), streams[2].values(3)],
        [vec![6], vec![4, 6], vec![2, 4, 6]]
    );
    for query in ["from=0:9", "from=x", "time=x", "partition=x", "format=avro"] {
        assert_eq!(client.get(&format!("/topics/t/events?{query}")).refusal(), 400, "{query}");
    }
    let trimmed = ottla_env::os::run(Some(1), async |env| {
        let admin =
            Admin::new(Client::new(env, ClientOptions::new(&node.node.address.to_string())));
        admin.delete_records(&TopicPartition::new("t", 0), 2).await
    });
    assert_eq!(trimmed.unwrap(), Ok(2));
    let mut late = open("partition=0&from=0:1");
    assert_eq!(late.next(), ("gap".to_owned(), json!({"partition": 0, "from": 1, "to": 2})));
    assert_eq!(late.values(2), [4, 6]);
    client.send("DELETE", &node.v3("/topics/t"), "").expect(204);
    assert_eq!(late.next().1["error_code"], 40401);
    write_numbers(&client, "t", 0..1, 1);
    assert_eq!(late.resume(&client, "/topics/t/events").values(1), [0], "the topic is a new one");
}

/// The ids of the topic `lost` stand for those that a browser got before its topic was restored.
#[test]
fn a_stream_goes_back_to_the_records_that_have_taken_its_offsets() {
    let node = WebNode::start(&[]);
    let client = node.client();
    let write = |topic: &str, seconds: &[i64]| {
        node.create_topic(&client, topic, 1);
        node.run(&format!("topic alter {topic} --config retention.ms=-1"));
        let record = |at: &i64| {
            json!({"timestamp": format!("2020-01-01T00:00:0{at}Z"), "value": {"type": "JSON", "data": at}}).to_string()
        };
        let body: String = seconds.iter().map(record).collect();
        client.send("POST", &node.v3(&format!("/topics/{topic}/records")), &body).expect(200);
    };
    write("lost", &[1, 4, 5]);
    let mut before = EventReader::open(&client, "/topics/lost/events?from=earliest");
    before.values(3);
    let (_, position) = before.last_id.split_once('/').unwrap();
    for (topic, seconds, to) in
        [("short", &[1][..], 1), ("newer", &[1, 6, 7, 8], 1), ("older", &[1, 2, 3], 0)]
    {
        write(topic, seconds);
        let path = format!("/topics/{topic}/events");
        let mut events = EventReader::open(&client, &path);
        events.last_id = format!("{}/{position}", events.last_id.split_once('/').unwrap().0);
        let mut events = events.resume(&client, &path);
        let gap = json!({"partition": 0, "from": 3, "to": to, "truncated": true});
        assert_eq!(events.next(), ("gap".to_owned(), gap), "{topic}");
        assert_eq!(events.resume(&client, &path).values(seconds.len() - to), seconds[to..]);
    }
}

/// Event streams share one reader of new records. That reader starts after the first record, so the stream must fetch the first
/// record by itself.
#[test]
fn the_quota_that_older_records_have_used_holds_new_ones_back() {
    let node = WebNode::start(&[]);
    let client = node.client().with(JSON_RECORDS);
    let large = json!({"records": [{"value": "a".repeat(100_000)}]}).to_string();
    client.send("POST", "/topics/t", &large).expect(200);
    node.run("quota set --for-user ANONYMOUS consumer_byte_rate=9000");
    let begin = std::time::Instant::now();
    let mut events = EventReader::open(&client, "/topics/t/events?from=earliest");
    events.next();
    write_numbers(&client, "t", 1..2, 1);
    assert_eq!(events.values(1), [1]);
    // 100 kB take 11.1 s at this rate, and a quota allows a burst of 10 s. A slow machine only adds to the time.
    assert!(begin.elapsed().as_secs() >= 1, "{:?}", begin.elapsed());
}

#[test]
fn a_slow_reader_gets_more_than_all_memory_for_http_later_and_in_order() {
    let node = WebNode::start(&["ottla.memory.budget=16777216"]);
    let client = node.client().with(JSON_RECORDS);
    node.create_topic(&client, "t", 1);
    let mut slow = EventReader::open(&client, "/topics/t/events?format=string");
    for round in 0..40 {
        let records: Vec<_> = (0..25)
            .map(|at| json!({"key": round * 25 + at, "value": "a".repeat(16 << 10)}))
            .collect();
        client.send("POST", "/topics/t", &json!({"records": records}).to_string()).expect(200);
    }
    for number in 0..1000 {
        assert_eq!(slow.next().1["key"], number.to_string());
    }
}

#[test]
fn all_streams_of_a_topic_share_one_read_of_the_log() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    let mut streams: Vec<_> =
        (0..30).map(|_| EventReader::open(&client, "/topics/t/events")).collect();
    // Event streams share one reader of new records. Once it has delivered one record, it is at the end of the log and gets all
    // later ones.
    let mut counts = (0..2).map(|number| {
        write_numbers(&client, "t", number..number + 1, 1);
        streams.iter_mut().for_each(|stream| assert_eq!(stream.values(1), [number]));
        let page = client.get("/metrics").text();
        ["in", "out"].map(|way| {
            let name = format!("kafka_server_brokertopicmetrics_bytes{way}_total{{topic=\"t\"}} ");
            page.lines().find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok()).unwrap()
        })
    });
    let before = counts.next().unwrap();
    let after = counts.next().unwrap();
    assert_eq!(after[1] - before[1], after[0] - before[0]);
}

#[test]
fn a_stream_reads_older_records_although_instances_keep_half_of_the_memory() {
    let node = WebNode::start(&["ottla.memory.budget=16777216"]);
    let client = node.client();
    write_numbers(&client, "t", 0..2, 1);
    let mut statuses = (0..9).map(|_| client.send("POST", "/consumers/g", "").status);
    assert_eq!(statuses.find(|status| *status != 200), Some(429));
    assert_eq!(EventReader::open(&client, "/topics/t/events?from=earliest").values(2), [0, 1]);
}

#[test]
fn a_browser_is_told_to_come_again_after_a_passing_fault() {
    let node = WebNode::start(&["ottla.memory.budget=16777216"]);
    let client = node.client();
    let mut streams = Vec::new();
    let is_refused = |path: &String| {
        streams.push(client.get(path));
        streams.last().unwrap().status == 503
    };
    let paths = (0..5).flat_map(|topic| {
        node.create_topic(&client, &topic.to_string(), 1);
        ["auto", "json", "string", "binary"]
            .map(|name| format!("/topics/{topic}/events?format={name}"))
    });
    let path = paths.collect::<Vec<_>>().into_iter().find(is_refused).unwrap();
    let browser = client.with("Accept: text/event-stream");
    let mut answer = browser.get(&path);
    assert_eq!((answer.status, answer.header("content-type")), (200, Some("text/event-stream")));
    assert!(answer.text().starts_with("retry: 1000\nevent: failure\ndata: {\"error_code\":503"));
}

/// The event of an Avro record has `{"double":…}` for a union. The filter sees the bare value, as everywhere.
#[test]
fn a_filter_sees_old_and_new_records_by_their_schema_and_counts_the_others() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    let schema =
        r#"{"type":"record","name":"R","fields":[{"name":"total","type":["null","double"]}]}"#;
    let write = |totals: Value| {
        let records: Vec<_> = totals
            .as_array()
            .unwrap()
            .iter()
            .map(|total| json!({"value": {"total": total}}))
            .collect();
        let body = json!({"value_schema": schema, "records": records}).to_string();
        client
            .with("Content-Type: application/vnd.kafka.avro.v2+json")
            .send("POST", "/topics/t", &body)
            .expect(200);
    };
    write(json!([{"double": 5}, {"double": 500}]));
    let mut events =
        EventReader::open(&client, "/topics/t/events?from=earliest&where=value.total%3E100");
    assert_eq!(events.next().1["offset"], 1);
    write(json!([{"double": 101}, {"double": 7}, null]));
    assert_eq!(events.next().1["offset"], 2);
    assert_eq!(
        events.next(),
        ("unmatched".to_owned(), json!({"lacking": 1, "unfit": 0, "first_unfit": null}))
    );
    let refusal = client.get("/topics/t/events?where=value.total%3D1").expect(400);
    assert!(refusal["message"].as_str().unwrap().contains("column 12"));
}
