//! Data directories of earlier releases open without loss, can be used, and open again. The scripts in `released`
//! create them.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::node::{Folder, Node, finish, ottla, until, within};

/// Opens, uses and reopens every stored data directory of an earlier release. `left` selects how that release was ended.
fn all_open(left: &str) {
    archives(left).iter().for_each(|archive| opens_and_opens_again(archive));
}

fn archives(left: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let files = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
    let archives: Vec<PathBuf> =
        files.filter(|file| file.to_string_lossy().ends_with(&format!("-{left}.tar.gz"))).collect();
    assert!(!archives.is_empty());
    archives
}

fn unpack(archive: &Path) -> Folder {
    let folder = Folder::new();
    let unpacked = Command::new("tar").arg("-xzf").arg(archive).current_dir(folder.path()).status();
    assert!(unpacked.unwrap().success(), "tar cannot unpack {}", archive.display());
    folder
}

fn opens_and_opens_again(archive: &Path) {
    let folder = unpack(archive);
    let wrote = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
    let mut records = lines(&wrote("records.jsonl"));
    assert!(records.len() >= 515);

    let mut node = OpenedNode::start(&folder);
    assert_eq!(node.records(&records), records, "{}", archive.display());
    assert_kept(&json(&wrote("group.json")), &node.describe("group", "billing"), "group");
    assert_kept(&json(&wrote("topic.json")), &node.describe("topic", "orders"), "topic");
    assert_eq!(node.run(&["topic", "list", "-o", "json"]).matches("\"gone\"").count(), 0);

    node.produce("orders", "new\n");
    node.run(&["topic", "delete", "latest"]);
    node.run(&["consume", "orders", "-g", "billing", "-n", "30"]);
    let group = node.describe("group", "billing");
    records.retain(|line| json(line)["topic"] != "latest");
    let used = node.records(&records);
    assert_eq!(used.len(), records.len() + 1);
    assert!(used.is_superset(&records));

    // A start after an orderly stop, and one after a kill.
    for signal in ["TERM", "KILL"] {
        node.node.signal(signal);
        let ended = node.node.wait();
        assert_eq!(ended.code.is_some(), signal == "TERM", "{ended:?}");
        node = OpenedNode::start(&folder);
        assert_eq!(node.records(&records), used);
        assert_kept(&group, &node.describe("group", "billing"), "group");
    }
}

/// A node on the unpacked directory.
struct OpenedNode<'a> {
    folder: &'a Folder,
    node: Node,
}

impl<'a> OpenedNode<'a> {
    fn start(folder: &'a Folder) -> Self {
        Self::start_with(folder, &[])
    }

    fn start_with(folder: &'a Folder, flags: &[&str]) -> Self {
        let mut server = ottla(folder);
        server.args(["server", "--listen", "127.0.0.1:0", "--data", "data"]).args(flags);
        let node = Node::start(server.args(["--set", "offsets.topic.num.partitions=3"]));
        OpenedNode { folder, node }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = ottla(self.folder);
        command.args(arguments).env("OTTLA_BOOTSTRAP", self.node.address.to_string());
        command
    }

    /// Output of a command that succeeds.
    fn run(&self, arguments: &[&str]) -> String {
        let ended = finish(&mut self.command(arguments));
        assert_eq!(ended.code, Some(0), "{arguments:?}: {ended:?}");
        ended.out
    }

    fn describe(&self, what: &str, name: &str) -> Value {
        json(&self.run(&[what, "describe", name, "-o", "json"]))
    }

    /// All records of the topics that `known` names.
    fn records(&self, known: &BTreeSet<String>) -> BTreeSet<String> {
        let topics: BTreeSet<String> =
            known.iter().map(|line| json(line)["topic"].as_str().unwrap().to_owned()).collect();
        let mut arguments = vec!["consume", "--exit", "-o", "jsonl"];
        arguments.extend(topics.iter().map(String::as_str));
        lines(&self.run(&arguments))
    }

    fn produce(&self, topic: &str, text: &str) {
        let mut child = self.command(&["produce", topic]).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success());
    }
}

/// Lines without their order. Each record has its offset, so no two are equal.
fn lines(text: &str) -> BTreeSet<String> {
    text.lines().map(str::to_owned).collect()
}

/// Checks that every field of the release still has its value. New fields are allowed.
fn assert_kept(before: &Value, now: &Value, place: &str) {
    match (before, now) {
        (Value::Object(before), Value::Object(now)) => before.iter().for_each(|(name, value)| {
            // The epoch rises at every start, and a node keeps the causes of rebalances only in memory.
            if name != "leader_epoch" && name != "events" {
                assert_kept(value, &now[name], &format!("{place}.{name}"));
            }
        }),
        (Value::Array(before), Value::Array(now)) => {
            assert_eq!(before.len(), now.len(), "{place}");
            before.iter().zip(now).for_each(|(before, now)| assert_kept(before, now, place));
        }
        _ => assert_eq!(before, now, "{place}"),
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn directories_that_releases_stopped_open_whole_and_open_again() {
    all_open("stopped");
}

#[test]
fn directories_that_releases_killed_open_whole_and_open_again() {
    all_open("killed");
}

#[test]
fn directories_that_releases_exported_open_whole_and_open_again() {
    all_open("exported");
}

/// Goal: a follower from an earlier release moves records that no other replica has to a `-stray` directory. The broker opens its
/// data directory before it contacts its controller, which never responds in this test.
#[test]
fn a_follower_of_a_release_sets_its_unshared_records_aside() {
    for archive in archives("follower") {
        let folder = unpack(&archive);
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let voters = format!("controller.quorum.voters=1@{}", silent.local_addr().unwrap());
        let settings = [
            "node.id=3",
            "process.roles=broker",
            "listeners=PLAINTEXT://127.0.0.1:0",
            "controller.listener.names=CONTROLLER",
            "ottla.http.listen=off",
            &voters,
        ];
        let settings = settings.iter().flat_map(|setting| ["--set", setting]);
        let mut server = ottla(&folder);
        server.args(["server", "--data", "data"]).args(settings).stderr(Stdio::piped());
        let mut server = server.spawn().unwrap();
        let mut log = BufReader::new(server.stderr.take().unwrap()).lines().map_while(Result::ok);
        let is_told = |line: &String| line.contains("are set aside");
        let line = within(server.id(), Duration::from_secs(60), || log.find(is_told));
        server.kill().unwrap();
        server.wait().unwrap();
        let checked = finish(ottla(&folder).args(["storage", "check", "--data", "data"]));
        assert_eq!(checked.code, Some(0), "{checked:?}");
        assert!(checked.out.contains("aside: 600072 bytes of t-0"), "{checked:?}, {line:?}");
    }
}

#[test]
fn a_move_by_hand_that_a_release_left_unfinished_keeps_its_log_start() {
    for archive in archives("moved") {
        let folder = unpack(&archive);
        let mut server = ottla(&folder);
        server.args(["server", "--listen", "127.0.0.1:0", "--set", "log.dirs=data,other"]);
        let node = OpenedNode { folder: &folder, node: Node::start(&mut server) };
        assert_eq!(node.run(&["consume", "t", "--exit"]), "kept\nkept\n");
        assert!(!folder.path().join("data/ottla.arrivals").exists());
        let manifest = std::fs::read_to_string(folder.path().join("data/ottla.manifest")).unwrap();
        assert!(!manifest.contains("arrival="), "{manifest}");
    }
}

#[test]
fn a_cleaned_segment_that_a_release_has_missed_fills_its_whole_gap() {
    for archive in archives("absent") {
        let folder = unpack(&archive);
        let root = folder.path();
        let name = "00000000000000000002.log";
        std::fs::rename(root.join(name), root.join("data/t-0").join(name)).unwrap();
        let node = OpenedNode::start(&folder);
        assert_eq!(node.run(&["consume", "t", "--exit"]), "0\n1\n2\n4\n5\n6\n");
        assert!(!root.join("data/ottla.losses").exists());
    }
}

/// The next background check for corruption is a week away, so only the stored damage mark can report the damage.
#[test]
fn a_mark_that_a_release_has_stored_can_be_accepted() {
    for archive in archives("damaged") {
        let folder = unpack(&archive);
        let checked = finish(ottla(&folder).args(["storage", "check", "--set", "log.dirs=data"]));
        assert_eq!(checked.code, Some(1));
        assert!(
            checked.out.contains("damaged: the offsets 1 to 1 of t-0 (bytes 69 to 137 of"),
            "{checked:?}"
        );
        std::fs::write(folder.path().join("data/ottla.checkpoint"), "damaged").unwrap();
        let node = OpenedNode::start(&folder);
        let health = finish(&mut node.command(&["cluster", "health"]));
        assert!(
            health.code == Some(1) && health.out.contains("t-0 (offsets 1 to 1)"),
            "{health:?}"
        );
        let accepted = node.run(&["cluster", "accept-loss", "t"]);
        assert_eq!(accepted, "Node 1 has given up the offsets 1 to 1 of t-0.\n");
        assert_eq!(node.run(&["consume", "t", "--exit"]), "0\n2\n");
        node.run(&["cluster", "health"]);
    }
}

/// A node whose tiered storage URL is no longer configured must keep its log start offset, and report that the URL is missing.
#[test]
fn the_tier_of_a_release_is_read_and_never_forgotten() {
    for archive in archives("tiered") {
        let folder = unpack(&archive);
        let has_claims = folder.path().join("data/ottla.tier").exists();
        let node = OpenedNode::start(&folder);
        let health = finish(&mut node.command(&["cluster", "health"]));
        assert!(health.code == Some(1) && health.out.contains("no ottla.tier.url"), "{health:?}");
        node.node.signal("TERM");
        node.node.wait();
        let exported = finish(ottla(&folder).args(["storage", "export", "--set", "log.dirs=data"]));
        assert!(
            exported.code == Some(1) && exported.err.contains("only in the tier"),
            "{exported:?}"
        );
        let node = OpenedNode::start_with(&folder, &["--set", "ottla.tier.url=tier"]);
        node.produce("t", "6\n");
        assert_eq!(node.run(&["consume", "t", "--exit"]), "1\n2\n3\n4\n5\n6\n");
        if has_claims {
            // The unpacked directory is a copy, so the node leaves generation 1 to the release's claim.
            let entries =
                |path: &Path| std::fs::read_dir(path).unwrap().map(|one| one.unwrap().path());
            let mut clusters = entries(&folder.path().join("tier")).map(|path| path.join("claims"));
            let claims = clusters.find(|path| path.exists()).unwrap();
            until("a new generation has begun", || {
                entries(&claims).any(|path| path.to_string_lossy().ends_with(".auto.claim"))
            });
            let health = || finish(&mut node.command(&["cluster", "health"]));
            until("the node owns the bucket", || health().code == Some(0));
            assert_eq!(node.run(&["consume", "t", "--exit"]), "1\n2\n3\n4\n5\n6\n");
        }
        node.run(&["cluster", "health"]);
    }
}

/// Release 0.5.0 leaves this empty file if it is killed while it recovers from lost writes. A start that has handled it removes it.
#[test]
fn the_mark_of_an_incomplete_metadata_log_keeps_its_name() {
    let folder =
        unpack(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/0.5.0-killed.tar.gz"));
    let mark = folder.path().join("data/__cluster_metadata-0/ottla.incomplete");
    std::fs::write(&mark, "").unwrap();
    let _node = OpenedNode::start(&folder);
    assert!(!mark.exists());
}
