//! `ottla server`: it starts, prints its addresses, serves clients and stops at a signal, or explains why it cannot
//! start.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::process::{Command, Stdio};

use crate::node::{Folder, Node, finish, ottla};

fn on_a_free_port(folder: &Folder) -> Command {
    let mut command = ottla(folder);
    command.args(["server", "--listen", "127.0.0.1:0", "--data", "data"]);
    command
}

#[test]
fn a_node_starts_serves_and_stops_at_sigterm() {
    let folder = Folder::new();
    let node = Node::start(&mut on_a_free_port(&folder));
    assert!(node.banner.starts_with(&format!("Ottla {} is ready in ", env!("CARGO_PKG_VERSION"))));
    assert!(node.banner.contains("\n  data       data\n"), "{}", node.banner);
    assert_eq!(node.api_versions()[4..], [0, 0, 0, 7]);
    node.signal("TERM");
    let ended = node.wait();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(
        ended.err.contains("SIGTERM, stopping") && ended.err.contains("stopped\n"),
        "{ended:?}"
    );
    assert!(!ended.err.contains('\u{1b}'), "colours in a pipe: {ended:?}");
}

#[test]
fn without_a_command_it_runs_a_server_and_ctrl_c_stops_it() {
    let folder = Folder::new();
    let mut command = ottla(&folder);
    command.args(["--listen", "127.0.0.1:0", "--set", "ottla.cluster.id=MkU3OEVBNTcwNTJENDM2Qk"]);
    let node = Node::start(&mut command);
    assert!(node.banner.contains("cluster    MkU3OEVBNTcwNTJENDM2Qk"), "{}", node.banner);
    node.signal("INT");
    assert_eq!(node.wait().code, Some(0));
}

/// Goal: a node keeps working if its log has no reader or the disk for it is full.
#[test]
fn a_log_that_cannot_be_written_disturbs_nothing() {
    let folder = Folder::new();
    let mut command = on_a_free_port(&folder);
    command.env("OTTLA_LOG", "debug");
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    for log in [Stdio::piped(), Stdio::from(full)] {
        let mut node = Node::start_with_log(&mut command, log);
        node.close_log();
        assert_eq!(node.api_versions()[4..], [0, 0, 0, 7]);
        node.signal("INT");
        assert_eq!(node.wait().code, Some(0));
    }
}

/// Goal: `timeout`, npm and compose send a signal twice, which must not kill the node. A closed terminal stops it gracefully too.
#[test]
fn a_signal_that_comes_twice_and_a_closed_terminal_stop_in_good_order() {
    let folder = Folder::new();
    for (signals, name) in [(&["TERM", "TERM", "INT"][..], "SIGTERM"), (&["HUP"], "SIGHUP")] {
        let node = Node::start(&mut on_a_free_port(&folder));
        signals.iter().for_each(|signal| node.signal(signal));
        let ended = node.wait();
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert!(ended.err.contains(&format!("{name}, stopping")), "{ended:?}");
    }
}

/// Goal: a node whose disk hangs ends and gives the reason. Method: a named pipe without a writer in place of a file.
#[test]
fn a_disk_that_hangs_ends_the_node() {
    let folder = Folder::new();
    std::fs::create_dir(folder.path().join("data")).unwrap();
    let pipe = folder.path().join("data/meta.properties");
    assert!(Command::new("mkfifo").arg(pipe).status().unwrap().success());
    let mut command = on_a_free_port(&folder);
    let ended = finish(command.args(["--set", "ottla.disk.timeout.ms=100"]));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.err.contains("the disk has not answered"), "{ended:?}");
}

#[test]
fn a_port_in_use_is_named() {
    let folder = Folder::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let ended = finish(ottla(&folder).args(["--listen", &address, "--data", "data"]));
    assert_eq!(ended.code, Some(1));
    assert!(ended.err.contains("cannot start") && ended.err.contains(&address), "{ended:?}");
    assert!(ended.err.contains("listeners"), "the advice is missing: {ended:?}");
}

#[test]
fn bad_settings_are_all_named() {
    let folder = Folder::new();
    let mut command = on_a_free_port(&folder);
    let ended = finish(command.args(["--set", "num.partitions=0", "--set", "log.segment.bytes=x"]));
    assert_eq!(ended.code, Some(1));
    for expected in ["flag --set num.partitions: ", "flag --set log.segment.bytes: "] {
        assert!(ended.err.contains(expected), "{ended:?}");
    }
}

#[test]
fn environment_variables_from_tutorials_work() {
    let folder = Folder::new();
    let mut command = ottla(&folder);
    command
        .env("KAFKA_CFG_ZOOKEEPER_CONNECT", "zookeeper:2181")
        .env("KAFKA_CFG_LISTENERS", "PLAINTEXT://127.0.0.1:0")
        .env("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:9092")
        .env("ALLOW_PLAINTEXT_LISTENER", "yes")
        .env("KAFKA_HEAP_OPTS", "-Xmx1g");
    let node = Node::start(&mut command);
    node.signal("TERM");
    let ended = node.wait();
    assert_eq!(ended.code, Some(0));
    assert!(ended.err.contains("there is no ZooKeeper"), "{ended:?}");
    assert!(ended.err.contains("ALLOW_PLAINTEXT_LISTENER, KAFKA_HEAP_OPTS"), "{ended:?}");
    assert!(!ended.err.contains("WARN") && !ended.err.contains("ERROR"), "{ended:?}");
}

/// Goal: both addresses of localhost reach the node, and the banner shows only one of them.
#[test]
fn localhost_is_ipv4_and_ipv6() {
    let folder = Folder::new();
    let mut command = ottla(&folder);
    let node = Node::start(command.args(["--listen", "localhost:0", "--data", "data"]));
    assert_eq!(node.address.ip(), Ipv4Addr::LOCALHOST);
    let port = node.address.port();
    assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), has_ipv6);
}

#[test]
fn http_on_the_kafka_port_is_logged_once() {
    let folder = Folder::new();
    let node = Node::start(&mut on_a_free_port(&folder));
    for _ in 0..3 {
        let mut browser = TcpStream::connect(node.address).unwrap();
        browser.write_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut answer = String::new();
        browser.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{answer}");
    }
    node.signal("TERM");
    let ended = node.wait();
    let port = format!("a client speaks HTTP on the Kafka port {}", node_port(&ended.out));
    assert_eq!(ended.err.matches(&port).count(), 1, "{ended:?}");
}

fn node_port(banner: &str) -> &str {
    banner.lines().nth(1).and_then(|line| line.rsplit(':').next()).unwrap()
}

#[test]
fn flags_that_contradict_each_other_are_named() {
    let folder = Folder::new();
    let mut command = ottla(&folder);
    command.args(["--listen", "localhost:1", "--set", "listeners=PLAINTEXT://:2"]);
    let ended = finish(command.args(["--data", "a", "--set", "log.dirs=b"]));
    assert_eq!(ended.code, Some(1));
    for expected in [
        "flag --listen sets listeners=PLAINTEXT://localhost:1, but flag --set listeners sets \
         PLAINTEXT://:2; leave one of them out",
        "flag --data sets log.dirs=a, but flag --set log.dirs sets b",
    ] {
        assert!(ended.err.contains(expected), "{ended:?}");
    }
}

/// Goal: variables that the start script of a Kafka image turns into listeners have the same effect here. Those without
/// effect are logged after the node's addresses.
#[test]
fn variables_of_kafka_images_set_the_listeners() {
    let folder = Folder::new();
    let mut command = ottla(&folder);
    command
        .env("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:0")
        .env("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181")
        .env("KAFKA_ADVERTISED_HOST_NAME", "elsewhere");
    let node = Node::start(&mut command);
    assert_eq!(node.address.ip(), Ipv4Addr::UNSPECIFIED);
    node.signal("TERM");
    let ended = node.wait();
    let warning = "KAFKA_ADVERTISED_HOST_NAME: advertised.host.name=elsewhere has no effect";
    assert!(ended.err.contains(warning), "{ended:?}");
}

#[test]
fn ctrl_c_while_a_client_is_connected_still_ends() {
    let folder = Folder::new();
    let node = Node::start(&mut on_a_free_port(&folder));
    let idle = std::net::TcpStream::connect(node.address).unwrap();
    node.api_versions();
    node.signal("INT");
    let ended = node.wait();
    assert_eq!(ended.code, Some(0), "{ended:?}");
    drop(idle);
}
