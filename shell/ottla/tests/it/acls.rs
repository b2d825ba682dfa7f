//! `ottla acl` against a node: output, effect and exit codes.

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
    let steps: [(&str, i32, &[&str]); 15] = [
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
    ];
    for (words, code, expected) in steps {
        let ended =
            finish(ottla(&folder).args(words.split(' ')).args(["-b", &node.address.to_string()]));
        let row = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let rows: Vec<String> = ended.out.lines().skip(1).map(row).collect();
        assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
        assert_eq!(rows, expected, "{words}");
    }
}
