//! `ottla acl` and `ottla quota` against a node: output, effect and exit codes.

use std::fs::File;

use crate::node::{Folder, Node, finish, ottla};

#[test]
fn acls_are_added_listed_enforced_and_deleted() {
    let folder = Folder::new();
    let mut server = ottla(&folder);
    server.args(["server", "--listen", "127.0.0.1:0", "--data", "data", "--set"]);
    server.arg("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let node = Node::start(server.args(["--set", "allow.everyone.if.no.acl.found=true"]));
    let read = "User:ann ALLOW READ TOPIC shop. PREFIXED *";
    let describe = "User:ann ALLOW DESCRIBE TOPIC shop. PREFIXED *";
    let group = "User:ann ALLOW READ GROUP shop. PREFIXED *";
    let denial = "User:* DENY ALTER_CONFIGS TOPIC shop.a LITERAL 10.0.0.0/8";
    // The command, its exit code, and the rows of its table.
    let steps: [(&str, i32, &[&str]); 17] = [
        (
            "acl allow ann --consumer --topic shop. --group shop. --prefixed",
            0,
            &[read, describe, group],
        ),
        ("acl deny * --operation alter-configs --topic shop.a --host 10.0.0.0/8", 0, &[denial]),
        ("acl list --topic shop.a", 0, &[read, describe, denial]),
        ("acl list User:ann --operation Read", 0, &[read, group]),
        ("topic describe shop.b", 4, &[]),
        ("acl allow ann --topic t", 2, &[]),
        ("acl allow ann --operation read", 2, &[]),
        ("acl allow ann --operation write --group g", 2, &[]),
        ("acl deny ann --operation read --topic shop.*", 2, &[]),
        ("acl deny ann --operation read --topic t --host localhost", 2, &[]),
        ("acl delete --deny", 2, &[]),
        ("acl delete bob", 5, &[]),
        ("acl delete ann --dry-run", 0, &[read, describe, group]),
        ("acl delete --topic shop.a", 0, &[denial]),
        ("acl list", 0, &[read, describe, group]),
        (
            "acl allow ann --operation describe --cluster",
            0,
            &["User:ann ALLOW DESCRIBE CLUSTER kafka-cluster LITERAL *"],
        ),
        ("cluster status", 4, &[]),
    ];
    play(&folder, &node, &steps);
}

/// Goal: a user who may write nowhere gets no producer id, and learns that at once instead of after a timeout.
#[test]
fn a_producer_without_any_right_to_write_is_told_so() {
    let folder = Folder::new();
    let mut server = ottla(&folder);
    server.args(["server", "--listen", "127.0.0.1:0", "--data", "data", "--set"]);
    server.arg("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let node = Node::start(server.args(["--set", "allow.everyone.if.no.acl.found=true"]));
    let address = node.address.to_string();
    let run = |words: &str| finish(ottla(&folder).args(words.split(' ')).args(["-b", &address]));
    for words in [
        "topic create orders",
        "acl allow * --operation describe --topic *",
        "acl allow * --operation describe --cluster",
    ] {
        assert_eq!(run(words).code, Some(0), "{words}");
    }
    std::fs::write(folder.path().join("one"), "a\n").unwrap();
    let mut produce = ottla(&folder);
    produce
        .args(["produce", "orders", "-b", &address])
        .stdin(File::open(folder.path().join("one")).unwrap());
    let ended = produce.output().unwrap();
    assert_eq!(ended.status.code(), Some(4), "{ended:?}");
    assert!(
        String::from_utf8_lossy(&ended.stderr).contains("needs WRITE on its topic"),
        "{ended:?}"
    );
}

#[test]
fn quotas_are_set_listed_and_deleted() {
    let folder = Folder::new();
    let node =
        Node::start(ottla(&folder).args(["server", "--listen", "127.0.0.1:0", "--data", "data"]));
    let user = "ann <each> - request_percentage 0.5";
    let address = "- - ::1 connection_creation_rate 20";
    let steps: [(&str, i32, &[&str]); 9] = [
        ("quota set --for-user ann --each-client request_percentage=0.5", 0, &[]),
        ("quota set --for-ip ::1 connection_creation_rate=20", 0, &[]),
        ("quota set producer_byte_rate=1", 2, &[]),
        ("quota set --each-user producer_byte_rate=1M", 2, &[]),
        ("quota set --each-ip producer_byte_rate=1", 1, &[]),
        ("quota list", 0, &[user, address]),
        ("quota delete --for-user ann", 5, &[]),
        ("quota delete --for-ip ::1", 0, &[]),
        ("quota list", 0, &[user]),
    ];
    play(&folder, &node, &steps);
}

fn play(folder: &Folder, node: &Node, steps: &[(&str, i32, &[&str])]) {
    for &(words, code, expected) in steps {
        let ended =
            finish(ottla(folder).args(words.split(' ')).args(["-b", &node.address.to_string()]));
        let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let rows: Vec<String> = ended.out.lines().skip(1).map(row).collect();
        assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
        assert_eq!(rows, expected, "{words}");
    }
}
