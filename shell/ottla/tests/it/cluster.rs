//! `ottla cluster` with real nodes on this machine: they start, fail, join, leave and stop.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use ottla_client::{ClientOptions, Connection};
use ottla_protocol::Str;
use ottla_protocol::messages::UpdateFeaturesRequest;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;

use crate::node::{Ended, Folder, Node, finish, ottla, until, within};

mod moves;

/// Limit for anything a cluster does.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Held by a test whose nodes join without `--listen`. They take the first free port from 9092 on, which may belong to a
/// stopped node of another test.
static JOIN_PORTS: Mutex<()> = Mutex::new(());

/// A running `ottla cluster start`.
struct Cluster<'a> {
    folder: &'a Folder,
    child: Child,
    out: BufReader<ChildStdout>,
    bootstrap: String,
    banner: String,
}

impl<'a> Cluster<'a> {
    /// Starts a new cluster, and waits until all its nodes answer. The banner only says that one node knows them all.
    fn create(folder: &'a Folder, nodes: &str) -> Self {
        let cluster = Cluster::start(folder, &["--nodes", nodes, "--port", &reserve_ports()]);
        cluster.wait_until_healthy();
        // Allow a long delay. On a busy machine a follower would otherwise drop out of the ISR, which the checks compare.
        cluster.out(&["config", "set", "ottla.replica.delay.max.ms=10000"]);
        cluster
    }

    fn start(folder: &'a Folder, words: &[&str]) -> Self {
        let mut command = ottla(folder);
        command.args(["cluster", "start", "--dir", "c"]).args(words);
        let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let mut banner = String::new();
        while !banner.contains("Ctrl-C stops") {
            if out.read_line(&mut banner).unwrap() == 0 {
                let mut err = String::new();
                child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
                panic!("the cluster did not start: {banner}{err}");
            }
        }
        let line = banner.lines().find(|line| line.starts_with("  bootstrap")).unwrap();
        let bootstrap = line.split_whitespace().last().unwrap().to_owned();
        Cluster { folder, child, out, bootstrap, banner }
    }

    /// Process ids of the nodes, in the order of node ids.
    fn processes(&self) -> Vec<String> {
        let rows = self.banner.lines().filter(|line| line.contains("127.0.0.1:"));
        let rows = rows.filter(|line| line.contains(".properties"));
        rows.map(|line| line.split_whitespace().nth(2).unwrap().to_owned()).collect()
    }

    fn run(&self, words: &[&str]) -> Ended {
        finish(ottla(self.folder).args(words).args(["-b", &self.bootstrap, "--timeout", "30"]))
    }

    fn out(&self, words: &[&str]) -> String {
        let ended = self.run(words);
        assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
        ended.out
    }

    /// Repeats a command until its output contains `expected`.
    #[track_caller]
    fn until(&self, words: &[&str], expected: &str) -> String {
        self.until_ended(words, |ended| ended.out.contains(expected)).out
    }

    /// Repeats a command until it ends as expected. One try is not enough, because a cluster report omits a node that responds a
    /// second late.
    #[track_caller]
    fn until_ended(&self, words: &[&str], is_expected: impl Fn(&Ended) -> bool) -> Ended {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let ended = self.run(words);
            if is_expected(&ended) {
                return ended;
            }
            assert!(Instant::now() < deadline, "{words:?} never ended as expected: {ended:?}");
        }
    }

    /// Waits until the cluster is healthy. Nearly full disks are ignored, because they depend on the machine.
    #[track_caller]
    fn wait_until_healthy(&self) {
        self.until_ended(&["cluster", "health", "-o", "json"], |ended| {
            serde_json::from_str::<serde_json::Value>(&ended.out).is_ok_and(|health| {
                let problems = health["problems"].as_array().unwrap();
                problems.iter().all(|found| found["problem"] == "disks are nearly full")
            })
        });
    }

    fn produce(&self, topic: &str, lines: &str) {
        let mut command = ottla(self.folder);
        command.args(["produce", topic, "-b", &self.bootstrap, "--timeout", "30"]);
        let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), lines.as_bytes()).unwrap();
        let ended = child.wait_with_output().unwrap();
        assert_eq!(ended.status.code(), Some(0), "{ended:?}");
    }

    /// Stops the cluster as Ctrl-C does, and waits for its end.
    fn stop(mut self) -> Option<i32> {
        signal("INT", &self.child.id().to_string());
        let mut rest = String::new();
        self.out.read_to_string(&mut rest).unwrap();
        self.child.wait().unwrap().code()
    }
}

impl Drop for Cluster<'_> {
    /// Kills `ottla cluster start`, and the nodes end with it.
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Reserves ports for up to three nodes, and returns the first. With `--port 0`, the system could give a node's port to another
/// program while the node is not listening. These ports are below the system's ephemeral range, and below those of the harness.
fn reserve_ports() -> String {
    // With this step, the ports for clients, controllers (+100) and HTTP (+312) of two clusters never meet.
    let firsts = (16_000..19_600_u16).step_by(16);
    let count = firsts.len();
    let mut firsts = firsts.cycle().skip(std::process::id() as usize % count).take(count);
    // The listener marks the ports as taken until this process ends.
    let reserve = |first: &u16| TcpListener::bind(("127.0.0.1", first + 3)).map(std::mem::forget);
    firsts.find(|first| reserve(first).is_ok()).unwrap().to_string()
}

fn signal(name: &str, process: &str) {
    assert!(Command::new("kill").args([&format!("-{name}"), process]).status().unwrap().success());
}

fn is_alive(process: &str) -> bool {
    let quiet = Command::new("kill").args(["-0", process]).stderr(Stdio::null()).status();
    quiet.unwrap().success()
}

#[test]
fn a_cluster_survives_a_node_and_starts_again() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    assert_eq!(cluster.bootstrap.split(',').count(), 3);
    cluster.out(&["topic", "create", "t", "-p", "6"]);
    cluster.produce("t", "1\n2\n3\n");
    let version = format!(r#""version":"{}""#, env!("CARGO_PKG_VERSION"));
    cluster.until_ended(&["cluster", "status", "-o", "jsonl"], |Ended { out, .. }| {
        out.contains(r#""without_leader":[]"#)
            && out.contains(r#""voter":true"#)
            && out.matches(&version).count() == 3
    });
    let processes = cluster.processes();
    signal("KILL", &processes[0]);
    cluster.produce("t", "4\n5\n");
    cluster.until_ended(&["cluster", "status"], |Ended { code, out, .. }| {
        *code == Some(0) && out.contains("down") && out.matches(env!("OWN_VERSION")).count() == 2
    });
    assert_eq!(cluster.run(&["cluster", "health"]).code, Some(1));
    let mut lines: Vec<String> =
        cluster.out(&["consume", "t", "-g", "g", "-n", "5"]).lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["1", "2", "3", "4", "5"]);
    assert_eq!(cluster.stop(), Some(0));
    assert!(
        !processes.iter().any(|process| is_alive(process)),
        "a node is still running after its cluster stopped"
    );

    let again = Cluster::start(&folder, &[]);
    again.wait_until_healthy();
    let read = again.out(&["consume", "t", "--exit"]);
    assert_eq!(read.lines().count(), 5, "{read}");
    let offsets = again.out(&["group", "describe", "g", "-o", "jsonl"]);
    assert!(offsets.contains(r#""lag":0"#), "{offsets}");
    assert_eq!(again.stop(), Some(0));
}

/// Goal: the other nodes report a node that accepts connections and never answers, and still name the leader of the
/// quorum. Asked about that node alone, the command explains the problem with its address. Method: SIGSTOP.
#[test]
fn a_node_that_does_not_answer_is_reported() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    let status = cluster.until(&["cluster", "status", "-o", "jsonl"], r#""leader":"#);
    let leader = status.split(r#""leader":"#).nth(1).unwrap().chars().next().unwrap();
    let stopped = if leader == '3' { 2 } else { 3 };
    let process = &cluster.processes()[stopped - 1];
    signal("STOP", process);
    let health = cluster.run(&["cluster", "health", "-o", "jsonl"]);
    assert_eq!(health.code, Some(1), "{health:?}");
    let named = |problem: &str| {
        health.out.contains(&format!(r#"{{"of":["{stopped}"],"problem":"{problem}"#))
    };
    assert!(named("nodes do not answer") || named("nodes are down"), "{health:?}");
    assert!(!health.out.contains("quorum"), "{health:?}");
    let address = cluster.bootstrap.split(',').nth(stopped - 1).unwrap();
    let alone = finish(ottla(&folder).args(["cluster", "health", "-b", address]));
    assert_eq!(alone.code, Some(3), "{alone:?}");
    assert!(alone.err.contains("takes connections and does not answer"), "{alone:?}");
    signal("CONT", process);
    assert_eq!(cluster.stop(), Some(0));
}

#[test]
fn an_existing_cluster_keeps_its_number_of_nodes() {
    let folder = Folder::new();
    let cluster = Cluster::start(&folder, &["--nodes", "1", "--port", "0"]);
    assert_eq!(cluster.stop(), Some(0));
    let ended = finish(ottla(&folder).args(["cluster", "start", "--dir", "c", "--nodes", "3"]));
    assert_eq!(ended.code, Some(2), "{ended:?}");
    assert!(ended.err.contains("already holds a cluster of 1 nodes"), "{ended:?}");
}

/// Goal: a node of a larger cluster does not elect itself if it is started without its settings, also if its
/// `quorum-state` names no other node. A broker with only bootstrap servers leaves such a file.
#[test]
fn a_node_that_lists_no_voter_does_not_start_alone() {
    let folder = Folder::new();
    assert_eq!(Cluster::create(&folder, "3").stop(), Some(0));
    let refused = |data: &str, id: &str| {
        let words = ["server", "--listen", "127.0.0.1:0", "--data", data, "--set", id];
        let ended = finish(ottla(&folder).args(words));
        assert!(ended.code == Some(1) && ended.err.contains("other controllers"), "{ended:?}");
    };
    let state = r#"{"leaderId":-1,"leaderEpoch":90,"currentVoters":[],"data_version":0}"#;
    let path = folder.file("c/node-1/__cluster_metadata-0/quorum-state", state);
    refused("c/node-1", "node.id=1");
    std::fs::remove_file(path).unwrap();
    refused("c/node-1", "node.id=1");
    for step in ["save-metadata", "recover-quorum"] {
        crate::storage::storage(&folder, &format!("{step} saved -c c/node-2.properties"), 0);
    }
    refused("c/node-2", "node.id=2");
}

/// Goal: the next command finishes the moves of an interrupted one, and removes only its own throttle. Method: SIGINT during a
/// reassignment that would take hours.
#[test]
fn an_interrupted_decommission_is_finished_by_the_next_one() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    cluster.out(&["topic", "create", "t", "-p", "3", "-r", "1"]);
    for partition in ["0", "1", "2"] {
        let mut produce = ottla(&folder);
        produce.args(["produce", "t", "-p", partition, "-b", &cluster.bootstrap]);
        let mut child = produce.stdin(Stdio::piped()).spawn().unwrap();
        let lines = format!("{}\n", "x".repeat(1000)).repeat(3000);
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), lines.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success());
    }
    let standing = "follower.replication.throttled.rate";
    cluster.out(&["config", "set", &format!("{standing}=50000000")]);
    let mut slow = ottla(&folder);
    slow.args(["cluster", "decommission", "3", "--throttle", "100", "-b", &cluster.bootstrap]);
    let mut slow = slow.stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(slow.stderr.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "copied 0 of 1 replicas\n");
    signal("INT", &slow.id().to_string());
    within(slow.id(), WAIT_MAX, || slow.wait().unwrap());
    assert!(cluster.out(&["config", "get"]).contains("ottla.move.throttled.rate"));

    let ended = cluster.run(&["cluster", "decommission", "3", "--throttle", "1000000000"]);
    assert!(ended.err.contains("0 replicas of earlier moves are left to copy"), "{ended:?}");
    // The list of voters in the settings still names the node.
    assert!(ended.err.contains("holds no replicas, but is still a voter"), "{ended:?}");
    let settings = cluster.out(&["config", "get"]);
    assert!(settings.contains(standing) && !settings.contains("ottla.move"), "{settings}");
    assert_eq!(cluster.stop(), Some(0));
}

/// Goal: the command can be repeated with another port. The settings of a cluster keep their ports, so they are written
/// only if all ports are free.
#[test]
fn a_taken_port_leaves_no_settings_behind() {
    let folder = Folder::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let start = ["cluster", "start", "--dir", "c", "--nodes", "1", "--port", &port];
    let ended = finish(ottla(&folder).args(start));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.err.contains("Choose other ports with --port"), "{ended:?}");
    assert!(!folder.path().join("c/node-1.properties").exists());
}

#[test]
fn a_node_joins_takes_its_share_and_leaves() {
    let _ports = JOIN_PORTS.lock();
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    // Turn the periodic balancer off, so that it moves nothing until the test wants it to.
    cluster.out(&["config", "set", "ottla.balance.interval.ms=86400000"]);
    cluster.out(&["topic", "create", "t", "-p", "8"]);
    cluster.produce("t", "1\n2\n3\n");
    let member = cluster.bootstrap.split(',').next().unwrap();
    let mut join = ottla(&folder);
    let node = Node::start(join.args(["server", "--join", member, "--data", "four"]));
    cluster.until(&["cluster", "status", "-o", "jsonl"], r#""id":4"#);
    cluster.wait_until_healthy();
    let planned = cluster.out(&["cluster", "rebalance", "--dry-run"]);
    assert!(planned.contains("t-") && planned.contains("topic is spread unevenly"), "{planned}");
    cluster.out(&["cluster", "rebalance"]);
    assert_eq!(cluster.out(&["cluster", "rebalance", "--dry-run"]), "nothing to move\n");
    cluster.until(&["topic", "describe", "t", "-o", "jsonl"], r#""leader":4"#);

    // The next start needs no --join.
    node.signal("TERM");
    assert_eq!(node.wait().code, Some(0));
    let partial = cluster.run(&["cluster", "rebalance"]);
    assert!(
        partial.code == Some(1) && partial.err.contains("balanced only in part"),
        "{partial:?}"
    );
    let node = Node::start(ottla(&folder).args(["server", "--data", "four"]));
    cluster.wait_until_healthy();

    let left = cluster.out(&["cluster", "decommission", "4"]);
    assert!(left.contains("is empty and takes no new replicas"), "{left}");
    // The decommissioned node gets no replicas until it is recommissioned, even if topics are created.
    assert_eq!(cluster.out(&["cluster", "rebalance", "--dry-run"]), "nothing to move\n");
    cluster.out(&["topic", "create", "late", "-p", "12"]);
    cluster.until_ended(&["cluster", "status"], |ended| {
        ended.out.lines().any(|line| line.starts_with("4 ") && line.contains("emptied"))
    });
    cluster.out(&["cluster", "recommission", "4"]);
    cluster.until(&["cluster", "rebalance", "--dry-run"], "late-");
    cluster.out(&["cluster", "decommission", "4"]);
    node.signal("TERM");
    assert_eq!(node.wait().code, Some(0));
    cluster.until(&["cluster", "decommission", "4"], "node 4 has left");
    assert_eq!(cluster.run(&["cluster", "decommission", "4"]).code, Some(5));
    assert_eq!(cluster.run(&["cluster", "recommission", "4"]).code, Some(5));

    // An empty node with that id is not cordoned, and the balancer moves replicas to it without a command.
    let words = ["server", "--join", member, "--data", "new", "--set", "node.id=4"];
    let _successor = Node::start(ottla(&folder).args(words));
    cluster.out(&["config", "set", "ottla.balance.interval.ms=100"]);
    cluster.until(&["topic", "describe", "t", "-o", "jsonl"], r#""leader":4"#);
    cluster.wait_until_healthy();
    assert_eq!(cluster.out(&["consume", "t", "--exit"]).lines().count(), 3);
    assert_eq!(cluster.stop(), Some(0));
}

/// Goal: nodes that join at the same time get different ids and ports. Method: start four processes together.
#[test]
fn nodes_that_join_at_once_get_different_ids_and_ports() {
    let _ports = JOIN_PORTS.lock();
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "1");
    let member = cluster.bootstrap.split(',').next().unwrap();
    let names = ["n2", "n3", "n4", "n5"];
    let nodes: Vec<Node> = std::thread::scope(|scope| {
        let start = |name| {
            let folder = &folder;
            scope.spawn(move || {
                Node::start(ottla(folder).args(["server", "--join", member, "--data", name]))
            })
        };
        names.map(start).into_iter().map(|starting| starting.join().unwrap()).collect()
    });
    let status = cluster.out(&["cluster", "status", "-o", "jsonl"]);
    for id in 1..=5 {
        assert!(status.contains(&format!(r#""id":{id},"#)), "{id}: {status}");
    }
    let addresses: std::collections::BTreeSet<_> = nodes.iter().map(|node| node.address).collect();
    assert_eq!(addresses.len(), names.len());
    for name in names {
        let left = |file| folder.path().join(name).join(file).try_exists().unwrap();
        assert!(left("joined.properties") && !left("joining.properties"), "{name}");
    }
    cluster.wait_until_healthy();
}

/// Goal: `--join` changes nothing in the directory of another node, and a broker that has lost its first directory gets
/// its id back.
#[test]
fn a_formatted_directory_joins_only_with_its_own_id() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "1");
    let join = |dirs: &str, more: &[&str]| {
        let mut command = ottla(&folder);
        command.args(["server", "--join", &cluster.bootstrap, "--listen", "127.0.0.1:0"]);
        command.args(["--data", dirs]).args(more);
        command
    };
    let stop = |node: Node| {
        node.signal("TERM");
        assert_eq!(node.wait().code, Some(0));
    };
    for more in [&[][..], &["--set", "node.id=1"], &["--set", "node.id=2"]] {
        let ended = finish(&mut join("c/node-1", more));
        assert!(ended.code == Some(1) && ended.err.contains("belongs to node 1"), "{ended:?}");
        for file in ["joining.properties", "joined.properties"] {
            assert!(!folder.path().join("c/node-1").join(file).try_exists().unwrap());
        }
    }
    stop(Node::start(&mut join("a,b", &[])));
    let ended = finish(&mut join("new,b", &[]));
    assert!(ended.err.contains("add --set node.id=2"), "{ended:?}");
    stop(Node::start(&mut join(
        "new,b",
        &["--set", "node.id=2", "--set", "ottla.log.dirs.lost=*"],
    )));
    stop(Node::start(&mut join("new,b", &[])));
}

/// Lets the quorum change its voters, as `kafka-features.sh upgrade` does.
fn raise_kraft_version(bootstrap: &str) {
    let address = bootstrap.split(',').next().unwrap().to_owned();
    let raised = ottla_env::os::run(Some(1), |env| async move {
        let options = ClientOptions::new(&address);
        let connection = Connection::open(&env, &address, &options).await.unwrap();
        let feature = FeatureUpdateKey {
            feature: Str::from_static("kraft.version"),
            max_version_level: 1,
            upgrade_type: 1,
            ..FeatureUpdateKey::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 30_000,
            feature_updates: vec![feature],
            ..UpdateFeaturesRequest::default()
        };
        connection.call(&request, WAIT_MAX).await.unwrap()
    });
    let response = raised.unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
}

/// Goal: decommissioning removes a voter from the quorum, so that it does not count towards the majority. If the quorum
/// cannot change its voters, the command says so, and a second try works.
#[test]
fn a_voter_leaves() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    cluster.out(&["topic", "create", "t", "-p", "6", "-r", "1"]);
    cluster.produce("t", "1\n2\n3\n");
    let refused = cluster.run(&["cluster", "decommission", "3"]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(refused.err.contains("kraft.version is 0"), "{refused:?}");

    raise_kraft_version(&cluster.bootstrap);
    let left = cluster.run(&["cluster", "decommission", "3"]);
    assert_eq!(left.code, Some(0), "{left:?}");
    assert!(left.err.contains("node 3 left the metadata quorum"), "{left:?}");
    assert!(left.out.contains("is empty and takes no new replicas"), "{left:?}");
    cluster.until_ended(&["cluster", "status", "-o", "jsonl"], |Ended { out, .. }| {
        out.contains(r#""voter":false"#) && out.matches(r#""voter":true"#).count() == 2
    });

    signal("KILL", &cluster.processes()[2]);
    cluster.until(&["cluster", "decommission", "3"], "node 3 has left");
    cluster.wait_until_healthy();
    assert_eq!(cluster.out(&["consume", "t", "--exit"]).lines().count(), 3);
    assert_eq!(cluster.stop(), Some(0));
}

/// Goal: the advice names a risk, the advised fix removes it, and `may-stop` and `consume` follow the replicas that are left.
#[test]
fn the_advised_fix_lets_a_node_stop() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    let consoles =
        cluster.banner.split_whitespace().filter_map(|word| word.strip_prefix("http://"));
    let consoles: std::collections::BTreeSet<&str> =
        consoles.filter_map(|url| url.split('/').next()).collect();
    assert_eq!(consoles.len(), 3, "{}", cluster.banner);
    for address in consoles {
        until("a node is ready", || {
            finish(ottla(&folder).args(["health", address])).out == "ready\n"
        });
    }
    cluster.until(&["cluster", "advise"], "no advice");
    cluster.out(&[
        "topic",
        "create",
        "a",
        "b",
        "-p",
        "3",
        "-r",
        "1",
        "-c",
        "min.insync.replicas=1",
    ]);
    cluster.produce("a", "1\n2\n3\n");
    let advice = cluster.until_ended(&["cluster", "advise"], |ended| ended.code == Some(0)).out;
    assert!(
        advice.starts_with("topics have one replica, and are lost with its disk: a,b\n"),
        "{advice}"
    );
    cluster.until_ended(&["cluster", "may-stop", "3"], |ended| {
        assert_ne!(ended.code, Some(0), "{ended:?}");
        ended.code == Some(1) && ended.out.contains("no other replica")
    });
    cluster.until_ended(&["cluster", "may-stop", "9"], |ended| ended.code == Some(5));
    assert_eq!(cluster.run(&["topic", "alter", "a", "--replicas", "4"]).code, Some(1));

    let cure = ["topic", "alter", "a", "b", "--replicas", "3", "-c", "min.insync.replicas=2"];
    assert_eq!(cluster.out(&cure), "a changed\nb changed\n");
    assert_eq!(cluster.run(&["topic", "alter", "a", "--replicas", "2"]).code, Some(2));
    cluster.until(&["cluster", "advise"], "no advice");
    cluster.until(&["cluster", "may-stop", "3"], "node 3 may stop");

    cluster.out(&["topic", "create", "single", "-p", "3", "-r", "1"]);
    cluster.produce("single", "1\n");
    let mut reader = ottla(&folder);
    reader.args(["consume", "single", "-b", &cluster.bootstrap, "--timeout", "10"]);
    let mut reader = reader.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    within(reader.id(), WAIT_MAX, || {
        reader.stdout.as_mut().unwrap().read_exact(&mut [0; 2]).unwrap()
    });
    signal("KILL", &cluster.processes()[2]);
    let reasons = cluster.until(&["cluster", "may-stop", "2"], "would refuse acks=all");
    assert!(reasons.contains("no majority"), "{reasons}");
    let read = within(reader.id(), WAIT_MAX, || reader.wait_with_output().unwrap());
    assert!(
        String::from_utf8_lossy(&read.stderr).contains("there is no leader for single-"),
        "{read:?}"
    );
    assert_eq!(read.status.code(), Some(6));
    assert_eq!(cluster.out(&["consume", "a", "--exit"]).lines().count(), 3);
}
