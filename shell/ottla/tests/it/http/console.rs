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
    let (client, address) = (node.client(), node.node.address.to_string());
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
                // Dropping would abort it.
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
    let mut all = [
        json!(["commit", null]),
        json!(["abort", "aborted"]),
        json!(["open", "pending"]),
        json!(["7", null]),
    ];
    assert_eq!(listed("&uncommitted=true&from=oldest"), all);
    all.reverse();
    assert_eq!(listed("&uncommitted=true"), all);
    let table = client.get("/console/topics/t/download?format=csv&uncommitted=true").text();
    let marks: Vec<_> = table.lines().filter_map(|line| line.rsplit(',').next()).collect();
    assert_eq!(marks, ["transaction", "", "pending", "aborted", ""]);
    let page = |offset: i64| client.get(&format!("/console/topics/t/records/0/{offset}")).text();
    assert_eq!([0, 2].map(|offset| page(offset).contains("was aborted")), [false, true]);
    assert!(page(4).contains("is still open"));
}

/// HTTP has 16 MiB here. A scan takes 2 MiB, and a large record its batch and a copy.
#[test]
fn large_records_count_against_the_memory_for_http() {
    let node = WebNode::start(&["ottla.memory.budget=67108864", "message.max.bytes=20000000"]);
    let (client, address) = (node.client(), node.node.address.to_string());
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
