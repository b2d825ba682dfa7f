//! Runs the examples at the end of each command's help, as the binary prints them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};

use crate::node::{Folder, Node, finish, ottla};
use crate::shell::{BashSession, bash};

#[test]
fn the_examples_of_each_command_work() {
    let titles = include_str!("../../src/cli/examples.txt").lines();
    let commands = titles.filter_map(|line| line.strip_prefix("[ottla")?.strip_suffix(']'));
    let webhook = start_webhook();
    for command in commands {
        let examples = examples_in_help(command);
        assert_eq!(examples.len(), 2, "ottla{command}: {examples:?}");
        run(&examples, webhook);
    }
}

#[test]
fn the_first_page_of_help_names_what_newcomers_look_for() {
    let help = finish(ottla(&Folder::new()).arg("--help")).out;
    for word in ["Topics and records:", "webhook", "lag", "--listen"] {
        assert!(help.contains(word), "{word}: {help}");
    }
}

fn examples_in_help(command: &str) -> Vec<String> {
    let help = finish(ottla(&Folder::new()).args(command.split_whitespace()).arg("--help")).out;
    let (_, examples) = help.split_once("\nExamples:\n").expect(command);
    let examples = examples.replace("\\\n", "");
    let lines = examples.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

/// Runs the examples of one command on a new node, with what they assume: the topic "orders", the group "billing", and some files.
fn run(examples: &[String], webhook: SocketAddr) {
    let session = BashSession::new(FILES, START);
    let registry = session.node.banner.split_whitespace().find(|word| word.starts_with("http://"));
    let variables =
        format!("export HOME=$PWD OTTLA_BOOTSTRAP=$B OTTLA_REGISTRY={}", registry.unwrap());
    session.check(&format!("{variables}\n{RECORDS}"), true, "");
    if examples[0].starts_with("ottla backup restore") {
        session.check("ottla backup create ./backups -b $B", true, "");
    }
    let needs_second = examples.iter().any(|line| line.contains("new:9092"));
    let second = needs_second.then(|| BashSession::new("", START));
    for example in examples {
        if example == "ottla" || example.starts_with("ottla server") {
            let mut start = bash(&session.folder, &format!("exec {example}"));
            Node::start(start.env("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"));
            continue;
        }
        let mut line = example.replace("old:9092", "$B");
        line = line.replace("https://example.com", &format!("http://{webhook}"));
        if let Some(second) = &second {
            line = line.replace("new:9092", &second.node.address.to_string());
        }
        session.check(&format!("{variables}\n{line}"), true, "");
    }
}

/// A receiver that answers each request with status 204.
fn start_webhook() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let head =
                (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let length = |line: String| {
                line.to_lowercase().strip_prefix("content-length: ")?.parse::<usize>().ok()
            };
            let mut body = vec![0; head.filter_map(length).sum::<usize>()];
            stream.read_exact(&mut body).unwrap();
            stream
                .get_mut()
                .write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
                .unwrap();
        }
    });
    address
}

const START: &str = "OTTLA_HTTP_LISTEN=127.0.0.1:0 exec ottla server --data data --listen 127.0.0.1:0 \
    --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
    --set super.users=User:ANONYMOUS --set ottla.http.anonymous.enable=true \
    --set offsets.topic.num.partitions=1 --set share.coordinator.state.topic.num.partitions=1 \
    --set transaction.state.log.num.partitions=1 --set group.initial.rebalance.delay.ms=0";

const RECORDS: &str = r#"
printf '{"item":"tea","price":4}\n{"item":"pot","price":25}\n' | ottla produce orders
ottla consume orders -g billing -n 1
"#;

const FILES: &str = r#"
echo 'log.dirs=kafka-logs' > server.properties
printf 'id,name\n1,Ann\n' > customers.csv
printf '#!/bin/sh\ncat > /dev/null\n' > ship.sh; chmod +x ship.sh
echo 'whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=' > hook.secret
echo 'a long password' > password.txt
echo '{"type":"record","name":"Payment","fields":[{"name":"cents","type":"long"}]}' > payment.avsc
echo 'syntax = "proto3"; message Refund { int64 cents = 1; }' > refund.proto
"#;
