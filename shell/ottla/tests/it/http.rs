//! The HTTP server from outside. `conformance/http` has TLS, tokens, and requests that a fuzzer makes.

use std::fs::File;

use serde_json::{Value, json};

use crate::node::{Folder, Node, finish, ottla};

mod administration;
mod budget;
mod client;
mod console;
mod access_control;
mod events;
mod fields;
mod queues;
mod records;
mod rights;
mod tier;

use client::WebClient;

const JSON_RECORDS: &str = "Content-Type: application/vnd.kafka.json.v2+json";

/// A node with its HTTP addresses.
struct WebNode {
    node: Node,
    addresses: Vec<String>,
    folder: Folder,
}

impl WebNode {
    fn start(settings: &[&str]) -> WebNode {
        let flags: Vec<String> = settings.iter().map(|setting| format!("-s{setting}")).collect();
        WebNode::with_flags(&flags)
    }

    fn with_flags(flags: &[String]) -> WebNode {
        let folder = Folder::new();
        let usual = [
            "listeners=PLAINTEXT://127.0.0.1:0",
            "ottla.http.listen=127.0.0.1:0",
            "group.initial.rebalance.delay.ms=0",
        ];
        let is_missing = |setting: &&str| {
            let key = format!("-s{}=", setting.split('=').next().unwrap());
            !flags.iter().any(|flag| flag.starts_with(&key))
        };
        let mut command = ottla(&folder);
        command.args(["server", "-ddata"]).args(flags);
        command.args(usual.into_iter().filter(is_missing).map(|setting| format!("-s{setting}")));
        let node = Node::start_with_log(
            &mut command,
            File::create(folder.path().join("log")).unwrap().into(),
        );
        let mut started = WebNode { node, addresses: Vec::new(), folder };
        // The log may be written later than the banner. Wait for a line that comes after all startup lines of the HTTP server.
        let log = started.file_with("log", "registered this broker");
        let addresses = log.lines().filter_map(|line| Some(line.split_once("are at http://")?.1));
        started.addresses =
            addresses.map(|address| address.replace("0.0.0.0", "127.0.0.1")).collect();
        started
    }

    /// Waits until a file of the node has the text.
    fn file_with(&self, name: &str, text: &str) -> String {
        until(text, || {
            std::fs::read_to_string(self.folder.path().join(name))
                .ok()
                .filter(|all| all.contains(text))
        })
    }

    fn client(&self) -> WebClient {
        WebClient { address: self.addresses[0].clone(), headers: Vec::new() }
    }

    fn v3(&self, path: &str) -> String {
        format!("/v3/clusters/{}{path}", self.node.cluster())
    }

    fn run(&self, words: &str) -> String {
        let ended = finish(
            ottla(&self.folder).args(words.split(' ')).arg(format!("-b{}", self.node.address)),
        );
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.out
    }

    fn create_topic(&self, client: &WebClient, name: &str, partitions: i32) {
        let body =
            json!({"topic_name": name, "partitions_count": partitions, "replication_factor": 1});
        client.send("POST", &self.v3("/topics"), &body.to_string()).expect(201);
    }
}

/// Writes the numbers as values, each to the partition `number % partitions`.
fn write_numbers(client: &WebClient, topic: &str, numbers: std::ops::Range<i64>, partitions: i64) {
    let records: Vec<Value> =
        numbers.map(|number| json!({"value": number, "partition": number % partitions})).collect();
    let body = json!({"records": records}).to_string();
    let answer =
        client.with(JSON_RECORDS).send("POST", &format!("/topics/{topic}"), &body).expect(200);
    assert!(
        answer["offsets"].as_array().unwrap().iter().all(|one| one["error"].is_null()),
        "{answer}"
    );
}

/// Polls a condition for which there is no event to wait for.
fn until<T>(goal: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = std::time::Instant::now() + 3 * crate::node::WAIT_MAX;
    loop {
        if let Some(found) = ask() {
            return found;
        }
        assert!(std::time::Instant::now() < deadline, "never happened: {goal}");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}
