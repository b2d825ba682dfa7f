//! The console's reads of records. `conformance/console` has its pages in a browser.

use ottla_client::{
    Client, ClientOptions, Producer, ProducerOptions, ProducerRecord, TransactionOptions,
    TransactionWriter,
};
use ottla_protocol::records::Compression;
use serde_json::{Value, json};

use super::{WebNode, until, write_numbers};

#[test]
fn records_of_aborted_and_open_transactions_are_left_out_or_marked() {
    let node = WebNode::start(&["transaction.state.log.num.partitions=1"]);
    let client = node.client();
    let address = node.node.address.to_string();
    node.create_topic(&client, "t", 1);
    let written = ottla_env::os::run(Some(1), async |env| {
        let own = Client::new(env, ClientOptions::new(&address));
        let timeout = std::time::Duration::from_secs(900);
        let options = TransactionOptions { timeout, ..TransactionOptions::new("x") };
        let mut writer = TransactionWriter::open(own, options).await.unwrap();
        for value in ["commit", "abort", "open"] {
            let transaction = writer.begin().await.unwrap();
            transaction.send(ProducerRecord::new("t", value)).await.unwrap().await.unwrap();
            match value {
                "commit" => transaction.commit().await.unwrap(),
                "abort" => transaction.abort().await.unwrap(),
                // Leave the transaction open: dropping it would abort it.
                _ => std::mem::forget(transaction),
            }
        }
        std::mem::forget(writer);
    });
    written.unwrap();
    write_numbers(&client, "t", 7..8, 1);
    let listed = |query: &str| {
        let all = client.get(&format!("/console/topics/t/download?format=json{query}")).expect(200);
        let pairs =
            all.as_array().unwrap().iter().map(|one| json!([one["value"], one["transaction"]]));
        pairs.collect::<Vec<Value>>()
    };
    assert_eq!(listed(""), [json!(["commit", null])]);
    let all = [
        json!(["commit", null]),
        json!(["abort", "aborted"]),
        json!(["open", "pending"]),
        json!(["7", null]),
    ];
    assert_eq!(listed("&uncommitted=true&from=oldest"), all);
    // A download is in the order of the log, even if the list in the console begins with the newest record.
    assert_eq!(listed("&uncommitted=true"), all);
    let table = client.get("/console/topics/t/download?format=csv&uncommitted=true").text();
    let marks: Vec<_> = table.lines().filter_map(|line| line.rsplit(',').next()).collect();
    assert_eq!(marks, ["transaction", "", "aborted", "pending", ""]);
    let page = |offset: i64| client.get(&format!("/console/topics/t/records/0/{offset}")).text();
    assert_eq!([0, 2].map(|offset| page(offset).contains("was aborted")), [false, true]);
    assert!(page(4).contains("is still open"));
}

/// The node has 16 MiB for HTTP here. A scan takes 2 MiB of it, and a large record takes the size of its batch plus one copy.
#[test]
fn large_records_count_against_the_memory_for_http() {
    let node = WebNode::start(&["ottla.memory.budget=67108864", "message.max.bytes=20000000"]);
    let client = node.client();
    let address = node.node.address.to_string();
    let cases = [
        (3, Compression::None, 200),
        (8, Compression::None, 503),
        (15, Compression::None, 503),
        (3, Compression::Lz4, 200),
        (15, Compression::Lz4, 503),
    ];
    for (number, (mib, compression, status)) in cases.into_iter().enumerate() {
        let written = ottla_env::os::run(Some(1), async |env| {
            let options =
                ProducerOptions { request_bytes_max: 16 << 20, compression, ..Default::default() };
            let producer = Producer::new(Client::new(env, ClientOptions::new(&address)), options)?;
            producer
                .send_and_wait(ProducerRecord::new(number.to_string(), vec![b'a'; mib << 20]))
                .await
        });
        written.unwrap().unwrap();
        let mut answer = client.get(&format!("/console/topics/{number}/records/0/0?format=json"));
        let is_named = answer.text().contains("ottla.memory.budget");
        assert_eq!(
            (answer.status, is_named),
            (status, status == 503),
            "{mib} MiB, {compression:?}"
        );
    }
    until("the memory is free again", || {
        let mut answer = client.get("/console/topics/0/records/0/0/value");
        (answer.text().len() == 3 << 20).then_some(())
    });
}

/// A page of the list has 50 records, and a scan keeps 100. No record may be counted twice across them.
#[test]
fn a_filter_counts_each_record_without_its_field_once_and_a_download_has_all_hits() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 2);
    let record = |n: i64| json!({"partition": n % 2, "value": if n % 3 == 0 { json!({}) } else { json!({"n": n}) }});
    let body = json!({"records": (0..900).map(record).collect::<Vec<_>>()}).to_string();
    client.with(super::JSON_RECORDS).send("POST", "/topics/t", &body).expect(200);
    for (from, mut next) in [("oldest", "0:0,1:0".to_owned()), ("newest", "0:450,1:450".to_owned())]
    {
        let path = format!("/console/topics/t/records?from={from}&where=value.n%3E9");
        let mut lacking = 0;
        loop {
            let form = json!({"next": next}).to_string();
            let lines =
                client.with("Content-Type: application/json").send("POST", &path, &form).text();
            let last: Value = serde_json::from_str(lines.trim().lines().last().unwrap()).unwrap();
            lacking += last["lacking"].as_i64().unwrap();
            next = last["next"].as_str().unwrap().to_owned();
            if last["left"] == 0 {
                break;
            }
        }
        assert_eq!(lacking, 300, "{from}");
    }
    let table = client.get("/console/topics/t/download?format=csv&where=value.n%3E9").text();
    assert!(table.lines().next().unwrap().ends_with(",transaction,value.n"));
    assert_eq!(table.lines().count(), 1 + 594);
    let refusal = client.get("/console/topics/t/download?format=csv&where=n%3E9").expect(422);
    assert!(refusal["message"].as_str().unwrap().contains("column 1: n is unknown"));
}

#[test]
fn the_table_of_groups_has_a_group_that_is_younger_than_the_last_measure() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "t", 1);
    write_numbers(&client, "t", 0..1, 1);
    let first_cells = || {
        let table = client.get("/console/groups?format=csv").text();
        table.lines().map(|line| line.split(',').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(first_cells(), ["\"group\""]);
    node.run("consume t -g late -n 1");
    assert_eq!(first_cells(), ["\"group\"", "\"late\""]);
}

#[test]
fn an_unknown_page_gets_a_sentence_and_a_terminal_the_list_of_paths() {
    let node = WebNode::start(&[]);
    let page = node.client().with("Accept: text/html").get("/console/nothing").text();
    assert!(page.contains(">the console has no page at this address</p>"), "{page}");
    let list = node.client().get("/console/nothing").text();
    assert!(list.starts_with("/console/ ") && list.ends_with("schemas and records\n"), "{list}");
}

#[test]
fn a_download_that_is_loaded_again_gives_the_same_records() {
    let node = WebNode::start(&[]);
    let client = node.client();
    node.create_topic(&client, "a", 1);
    node.create_topic(&client, "b", 1);
    let values = [json!("'=1; '+2"), json!({"phone": "+49 221", "note": null}), json!(null)];
    let records = values.map(|value| json!({"key": "-k;'=", "value": value}));
    client
        .with(super::JSON_RECORDS)
        .send("POST", "/topics/a", &json!({"records": records}).to_string())
        .expect(200);
    let records = |topic: &str| {
        let all = client.get(&format!("/console/topics/{topic}/download?format=json")).expect(200);
        Vec::from_iter(all.as_array().unwrap().iter().map(|one| json!([one["key"], one["value"]])))
    };
    let folder = crate::node::Folder::new();
    for guard in ["true", "false"] {
        let file =
            client.get(&format!("/console/topics/a/download?format=csv&guard={guard}")).text();
        assert_eq!(file.contains("\"'+49 221\""), guard == "true", "{file}");
        folder.file("a.csv", &file);
        node.run(&format!("produce b {}", folder.path().join("a.csv").display()));
    }
    assert_eq!(records("a")[2][1], json!(null));
    assert_eq!(records("b"), [records("a"), records("a")].concat());
}
