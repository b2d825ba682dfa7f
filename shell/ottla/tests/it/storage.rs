//! `ottla storage`, and nodes on directories of Apache Kafka 4.4.0. `cargo xtask migration --save` packs those.

use std::process::{Command, Stdio};
use std::time::Duration;

use crate::node::{Folder, Node, finish, ottla, within};

const ALONE: &str =
    "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data,data-2\nmetadata.log.dir=metadata\n";
const WITH_CONTROLLER: &str = "process.roles=broker,controller\ncontroller.listener.names=CONTROLLER\nlog.dirs=data\n\
                               listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\nnode.id=1\n";

/// A folder with the configuration file `node`.
pub(crate) fn configured(settings: &str) -> Folder {
    let folder = Folder::new();
    folder.file("node", settings);
    folder
}

fn unpacked(name: &str, settings: &str) -> Folder {
    let folder = configured(settings);
    let tests = env!("CARGO_MANIFEST_DIR");
    let archive = format!("{tests}/tests/kafka/{name}.tar.gz");
    assert!(
        Command::new("tar")
            .args(["-xzf", &archive])
            .current_dir(folder.path())
            .status()
            .unwrap()
            .success()
    );
    folder
}

/// All output of `ottla storage`, which must exit with `code`.
pub(crate) fn storage(folder: &Folder, words: &str, code: i32) -> String {
    let ended = finish(ottla(folder).arg("storage").args(words.split_whitespace()));
    assert_eq!(ended.code, Some(code), "{words}: {ended:?}");
    ended.out + &ended.err
}

pub(crate) fn start(folder: &Folder) -> Node {
    Node::start(ottla(folder).args(["-c", "node"]))
}

/// Ends a node, and returns its log.
pub(crate) fn end(node: Node, signal: &str) -> String {
    node.signal(signal);
    node.wait().err
}

/// The output of a client's command. Its input is the line "new".
pub(crate) fn ask(folder: &Folder, node: &Node, words: &str) -> String {
    let input = std::fs::File::open(folder.path().join(folder.file("input", "new\n"))).unwrap();
    let mut command = ottla(folder);
    command.args(words.split(' ')).env("OTTLA_BOOTSTRAP", node.address.to_string());
    let child = command.stdin(input).stdout(Stdio::piped()).spawn().unwrap();
    let ended = within(child.id(), Duration::from_secs(60), || child.wait_with_output().unwrap());
    assert!(ended.status.success(), "{words}: {ended:?}");
    String::from_utf8(ended.stdout).unwrap()
}

#[test]
fn format_and_info_answer_like_kafkas_tool() {
    let folder = configured(ALONE);
    let missing = "Found problems:\n  data does not exist\n  data-2 does not exist\n  metadata does not exist\n\n";
    assert_eq!(storage(&folder, "info -c node", 1), missing);
    let id = storage(&folder, "random-uuid", 0).trim().to_owned();
    assert_eq!(id.len(), 22);
    let lines = ["metadata directory metadata", "data directory data", "data directory data-2"]
        .map(|what| format!("Formatting {what} with metadata.version 3.9-IV0.\n"));
    assert_eq!(
        storage(&folder, &format!("format -t={id} -c node --release-version 3.9.1"), 0),
        lines.concat()
    );
    let again = format!("format --cluster-id={id} --config node");
    assert!(
        storage(&folder, &again, 1).starts_with("Log directory metadata is already formatted.")
    );
    let ignored = storage(&folder, &format!("{again} --ignore-formatted"), 0);
    assert_eq!(ignored, "All of the log directories are already formatted.\n");
    assert!(storage(&folder, "format -t other -c node -g", 0).contains("other is ignored"));
    assert!(
        storage(&folder, "info -c node", 0)
            .contains(&format!("Found metadata: {{cluster.id={id}, "))
    );

    let node = Node::start(ottla(&folder).args(["-c", "node"]).env("CLUSTER_ID", "other"));
    assert_eq!(node.cluster(), id);
    let log = end(node, "TERM");
    assert!(log.contains("CLUSTER_ID is ignored") && !log.contains("exported"), "{log}");
}

#[test]
fn wrong_flags_format_nothing_and_show_no_password() {
    let folder = configured(WITH_CONTROLLER);
    for (flags, words) in [
        ("--what", "unexpected argument"),
        ("-s -N", "cannot be used with"),
        ("-r 9.9", "Unknown metadata.version '9.9'"),
        ("-f x=1", "Unsupported feature: x"),
        ("-I 1@localhost:1", "ID@HOST:PORT:DIRECTORY"),
        ("-S SCRAM-SHA-256=[name=a,pasword=secret]", "--add-scram expects"),
        ("-S SCRAM-SHA-256=[name=a,password=secret] -r 3.4", "SCRAM is only supported"),
        ("--set controller.quorum.bootstrap.servers=127.0.0.1:1", "you must specify one of"),
    ] {
        let said = storage(&folder, &format!("format -t id -c node {flags}"), 1);
        assert!(said.contains(words) && !said.contains("secret"), "{flags}: {said}");
    }
    assert!(storage(&folder, "export -c node", 1).contains("data is not a data directory"));
    assert!(!folder.path().join("data").exists());
}

#[test]
fn a_formatted_node_starts_with_its_first_users() {
    let own = ["", "--standalone", "-I 1@127.0.0.1:1:JEXY6aqzQY-32P5TStzaFg"].map(|flags| {
        let folder = configured(WITH_CONTROLLER);
        storage(
            &folder,
            &format!("format -t id -c node -S SCRAM-SHA-512=[name=ann,password=\"p\"] {flags}"),
            0,
        );
        folder
    });
    // Kafka's storage tool formatted the last directory, with --standalone and the same user.
    for folder in own.into_iter().chain([unpacked("formatted", WITH_CONTROLLER)]) {
        let users = ask(&folder, &start(&folder), "user list");
        assert!(users.contains("ann") && users.contains("SCRAM-SHA-512"), "{users}");
    }
}

#[test]
fn kafkas_directories_are_served_and_handed_back() {
    // The archived records get older over time, so turn retention off.
    let settings = format!(
        "{ALONE}log.retention.ms=-1\noffsets.retention.minutes=2000000000\nsuper.users=User:ANONYMOUS\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
    );
    let paid = ["committed 0\n", "committed 0\nopen 0\ncommitted 1\ncommitted 2\n"];
    for (name, rounds, paid) in [("killed", 1, paid[0]), ("stopped", 3, paid[1])] {
        let folder = unpacked(name, &settings);
        let is_ottlas = || folder.path().join("data/ottla.checkpoint").exists();
        let mut trimmed: String =
            (rounds * 30..rounds * 60).map(|n| format!("{n:0200}\n")).collect();
        let mut used = || {
            let node = start(&folder);
            let ask = |words: &str| ask(&folder, &node, words);
            assert_eq!(ask("consume trimmed --exit"), trimmed);
            assert_eq!(ask("consume paid --exit"), paid);
            assert_eq!(ask("consume again --exit"), format!("round {rounds}\n"));
            assert!(ask("group describe group-1").contains(" 41 "));
            assert!(ask("topic describe trimmed").contains(&format!("100000{rounds}")));
            assert_eq!(ask("acl list").matches("User:reader-").count(), rounds);
            ask("produce trimmed");
            trimmed.push_str("new\n");
            node
        };
        end(used(), "TERM");
        assert!(!is_ottlas());
        end(used(), "KILL");
        assert!(storage(&folder, "export -c node", 0).starts_with("Exported 14 logs."));
        assert!(!is_ottlas());
        let node = used();
        assert!(storage(&folder, "export -c node", 1).contains("in use by another process"));
        storage(&folder, "stay -c node", 0);
        end(node, "TERM");
        assert!(is_ottlas());
    }
}

#[test]
fn kafkas_partitions_without_their_metadata_log_are_refused() {
    let folder = unpacked("stopped", "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data,data-2\n");
    let ended = finish(ottla(&folder).args(["-c", "node"]));
    assert!(
        ended.code == Some(1) && ended.err.contains("metadata.log.dir as Kafka had them"),
        "{ended:?}"
    );
}

/// Goal: a start script that formats at each start does not let a controller that has lost its metadata bootstrap a new quorum.
#[test]
fn format_gives_a_controller_that_has_run_no_first_voters() {
    let peers = "metadata.log.dir=metadata\ncontroller.quorum.bootstrap.servers=127.0.0.1:1\n";
    let folder = configured(&format!("{WITH_CONTROLLER}{peers}"));
    let first = "metadata/__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";
    for has_run in [false, true] {
        let said = storage(&folder, "format -t MkU3OEVBNTcwNTJENDM2Qg -c node -g --standalone", 0);
        assert_eq!(said.contains("This node has run"), has_run, "{said}");
        assert_eq!(folder.path().join(first).try_exists().unwrap(), !has_run);
        std::fs::remove_dir_all(folder.path().join("metadata")).unwrap();
        folder.file("data/ottla.node", "");
    }
}

/// Goal: a node does not begin anew, or vote, with less metadata than its export had.
#[test]
fn an_exported_metadata_log_that_lacks_segments_is_refused() {
    for removed in ["__cluster_metadata-0", "__cluster_metadata-0/*.log"] {
        let folder = unpacked("stopped", ALONE);
        end(start(&folder), "TERM");
        let line = format!("rm -r metadata/{removed}");
        assert_eq!(
            finish(Command::new("sh").args(["-c", &line]).current_dir(folder.path())).code,
            Some(0)
        );
        let ended = finish(ottla(&folder).args(["-c", "node"]));
        assert!(
            ended.code == Some(1) && ended.err.contains("metadata log are missing"),
            "{ended:?}"
        );
    }
}

#[test]
fn a_voter_of_a_larger_cluster_does_not_start_alone() {
    let folder = unpacked("stopped", ALONE);
    let state =
        r#"{"leaderEpoch":3,"currentVoters":[{"voterId":1},{"voterId":2}],"data_version":0}"#;
    folder.file("metadata/__cluster_metadata-0/quorum-state", state);
    let ended = finish(ottla(&folder).args(["-c", "node"]));
    assert!(ended.code == Some(1) && ended.err.contains("other controllers"), "{ended:?}");
    assert!(storage(&folder, "export -c node", 0).starts_with("Exported 14 logs."));
}

#[test]
fn a_topic_that_was_created_again_after_the_last_metadata_snapshot_keeps_its_records() {
    let folder = configured(&format!("{ALONE}metadata.log.max.record.bytes.between.snapshots=1\n"));
    let node = start(&folder);
    for topic in ["t", "u", "v", "w", "x"] {
        ask(&folder, &node, &format!("topic create {topic}"));
    }
    end(node, "TERM");
    folder.file("node", ALONE);
    let node = start(&folder);
    for words in ["topic delete t", "topic create t", "produce t"] {
        ask(&folder, &node, words);
    }
    assert!(end(node, "TERM").contains("loaded a snapshot"));
    assert_eq!(ask(&folder, &start(&folder), "consume t --exit"), "new\n");
}

/// Kafka 3.9.1 with ZooKeeper wrote the directory, with the records of one round of `Migration.java`.
#[test]
fn a_broker_with_zookeeper_is_refused_until_it_is_rebuilt() {
    let settings = "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data,data-2\noffsets.retention.minutes=2000000000\n";
    let folder = unpacked("zookeeper", settings);
    let ended = finish(ottla(&folder).args(["-c", "node"]));
    assert!(ended.code == Some(1) && ended.err.contains("ottla storage rebuild"), "{ended:?}");
    assert!(storage(&folder, "rebuild -d data", 1).contains("is missing. Name all of log.dirs"));
    // Remove `partition.metadata`, which partition directories did not have before Kafka 2.8.
    let ids =
        ["data", "data-2"].map(|root| folder.path().join(root).join("paid-0/partition.metadata"));
    assert!(ids.iter().any(|path| std::fs::remove_file(path).is_ok()));
    let report = storage(&folder, "rebuild -c node", 0);
    assert!(
        report.contains("  latest: partitions=1, was compacted\n  load: partitions=3\n"),
        "{report}"
    );
    let mut trimmed: String = (30..60).map(|number| format!("{number:0200}\n")).collect();
    for signal in ["TERM", "KILL", "TERM"] {
        let node = start(&folder);
        assert_eq!(ask(&folder, &node, "consume trimmed --exit"), trimmed);
        assert_eq!(ask(&folder, &node, "consume paid --exit"), "committed 0\n");
        assert!(ask(&folder, &node, "group describe group-1").contains(" 41 "));
        ask(&folder, &node, "produce trimmed");
        trimmed.push_str("new\n");
        end(node, signal);
    }
    assert!(storage(&folder, "rebuild -c node", 1).contains("needs no rebuild"));
}

/// Goal: the commands of "A lost quorum" in the guide work, and refuse what would do harm.
#[test]
fn saved_metadata_is_the_base_of_a_new_quorum() {
    let folder = configured("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data\n");
    assert!(storage(&folder, "save-metadata saved -c node", 1).contains("not a data directory"));
    let node = start(&folder);
    ask(&folder, &node, "topic create kept");
    ask(&folder, &node, "produce kept");
    storage(&folder, "save-metadata saved -c node", 1);
    end(node, "KILL");
    assert!(storage(&folder, "save-metadata saved -c node", 0).contains("topics=1"));
    assert!(
        storage(&folder, "save-metadata saved -c node", 1).contains("cannot write the new file")
    );
    assert!(storage(&folder, "recover-quorum node -c node", 1).contains("is not a file of"));
    assert!(storage(&folder, "recover-quorum saved -c node", 0).contains("epoch=100001 "));
    let node = start(&folder);
    assert!(ask(&folder, &node, "topic list").contains("kept"));
    ask(&folder, &node, "produce kept");
}

#[test]
fn the_only_voter_keeps_its_partitions_without_its_metadata_log() {
    let folder = configured("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data\n");
    let node = start(&folder);
    ask(&folder, &node, "topic create kept");
    ask(&folder, &node, "produce kept");
    end(node, "TERM");
    storage(&folder, "save-metadata saved -c node", 0);
    std::fs::remove_dir_all(folder.path().join("data/__cluster_metadata-0")).unwrap();
    assert!(storage(&folder, "check -c node", 1).contains("Keep the data directory"));
    assert!(storage(&folder, "accept --metadata -c node", 1).contains("may be the only voter"));
    storage(&folder, "recover-quorum saved -c node", 0);
    assert_eq!(ask(&folder, &start(&folder), "consume kept --exit"), "new\n");
}
