//! `ottla cert`, and nodes and commands that use its files.

use std::os::unix::fs::PermissionsExt;

use crate::node::{Ended, Folder, Node, finish, ottla};

fn run(folder: &Folder, words: &str) -> Ended {
    finish(ottla(folder).args(words.split(' ')))
}

#[test]
fn certificates_are_made_once_and_checked() {
    let folder = Folder::new();
    for (words, code, text) in [
        ("cert dev a --host k1 --user ann", 0, "kafkajs"),
        ("cert dev a", 2, "exists"),
        ("cert dev b --host k1:9092", 2, "neither a host name"),
        ("cert dev b", 0, ""),
        ("cert check a/client.pem --ca a/ca.pem", 0, "User:CN=ann\n"),
        ("cert check a/server.pem --ca a/ca.pem --host k1,::1", 0, "fits"),
        ("cert check a/server.pem --host k2", 1, "is not for k2"),
        ("cert check a/client.pem --ca b/ca.pem", 1, "current CA"),
        ("config check -c a/server.properties", 0, "would start"),
        (
            "config check -c a/server.properties -s ssl.keystore.location=a/ca.pem",
            1,
            "no private key",
        ),
    ] {
        let ended = run(&folder, words);
        assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
        assert!(ended.out.contains(text) || ended.err.contains(text), "{words}: {ended:?}");
    }
    let key = std::fs::metadata(folder.path().join("a/server.pem")).unwrap();
    assert_eq!(key.permissions().mode() & 0o077, 0);
}

#[test]
fn a_node_joins_and_commands_work_over_tls() {
    let folder = Folder::new();
    assert_eq!(run(&folder, "cert dev .").code, Some(0));
    let start = |own: &str| {
        let shared = "server -c server.properties -s listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL \
                      -s controller.listener.names=CONTROLLER";
        Node::start(ottla(&folder).args(shared.split(' ')).args(own.split(' ')))
    };
    let first = start("-d one -s listeners=SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0");
    let second = start(&format!("-d two -s listeners=SSL://127.0.0.1:0 --join {}", first.address));
    assert_eq!(second.cluster(), first.cluster());
    for words in ["topic create t -r 2", "cluster status"] {
        let ended = run(
            &folder,
            &format!("{words} -b {} --command-config client.properties", second.address),
        );
        assert_eq!(ended.code, Some(0), "{words}: {ended:?}");
    }
    let plain = run(&folder, &format!("topic list -b {}", second.address));
    assert!(plain.err.contains("if the listener has TLS"), "{plain:?}");
    second.signal("TERM");
    let log = second.wait().err;
    assert!(log.contains("set security.protocol=SSL"), "{log}");
}

/// Goal: a node serves a key and a certificate that are renewed in files of their own, as in a mounted Secret.
#[test]
fn a_renewed_pair_of_files_is_served() {
    const BY_PROVIDER: &str = "config.providers=dir\n\
        config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
        ssl.keystore.key=${dir:secret:tls.key}\nssl.keystore.certificate.chain=${dir:secret:tls.crt}";
    for keystore in ["ssl.keystore.location=secret", BY_PROVIDER] {
        let folder = Folder::new();
        std::fs::create_dir(folder.path().join("secret")).unwrap();
        let issue = |name: &str| {
            assert_eq!(run(&folder, &format!("cert dev {name}")).code, Some(0));
            let both =
                std::fs::read_to_string(folder.path().join(name).join("server.pem")).unwrap();
            for (file, label) in
                [("secret/tls.key", "PRIVATE KEY"), ("secret/tls.crt", "CERTIFICATE")]
            {
                let blocks = both.split("-----BEGIN").filter(|block| block.contains(label));
                folder.file(
                    file,
                    &blocks.flat_map(|block| ["-----BEGIN", block]).collect::<String>(),
                );
            }
        };
        issue("first");
        folder.file(
            "node",
            &format!("listeners=SSL://127.0.0.1:0\ninter.broker.listener.name=SSL\n{keystore}"),
        );
        let node = Node::start(ottla(&folder).args(["server", "-c", "node"]));
        let trusts = |ca: &str| {
            let words =
                format!("topic list -b {} --command-config {ca}/client.properties", node.address);
            run(&folder, &words).code == Some(0)
        };
        assert!(trusts("first"), "{keystore}");
        issue("second");
        let deadline = std::time::Instant::now() + crate::node::WAIT_MAX;
        while !trusts("second") {
            assert!(std::time::Instant::now() < deadline, "{keystore}");
        }
    }
}
