//! The limits of `cluster rebalance` and `decommission`.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use super::{Cluster, WAIT_MAX};
use crate::node::{Folder, ottla, within};

/// Goal: a second command cannot lift the throttle of a running one, and changes nothing. The operator can raise it for both.
#[test]
fn a_second_move_with_another_throttle_is_refused() {
    let folder = Folder::new();
    let cluster = Cluster::create(&folder, "3");
    cluster.out(&["config", "set", "ottla.balance=off"]);
    cluster.out(&["topic", "create", "t", "-p", "3", "-r", "1"]);
    for partition in ["0", "1", "2"] {
        let mut produce = ottla(&folder);
        produce.args(["produce", "t", "-p", partition, "-b", &cluster.bootstrap]);
        let mut child = produce.stdin(Stdio::piped()).spawn().unwrap();
        let lines = format!("{}\n", "x".repeat(1000)).repeat(3000);
        std::io::Write::write_all(&mut child.stdin.take().unwrap(), lines.as_bytes()).unwrap();
        assert!(child.wait().unwrap().success());
    }
    let mut slow = ottla(&folder);
    slow.args(["cluster", "decommission", "3", "--throttle", "100", "-b", &cluster.bootstrap]);
    let mut slow = slow.stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(slow.stderr.take().unwrap());
    let mut lines = String::new();
    progress.read_line(&mut lines).unwrap();
    assert_eq!(lines, "copied 0 of 1 replicas\n");

    let before = cluster.out(&["config", "get"]);
    for command in [&["rebalance"][..], &["decommission", "2"]] {
        let ended = cluster.run(&[&["cluster"], command, &["--throttle", "1GB"]].concat());
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert!(ended.err.contains("other moves are limited to 100 bytes per second"), "{ended:?}");
    }
    assert_eq!(cluster.out(&["config", "get"]), before);

    cluster.out(&["config", "set", "ottla.move.throttled.rate=1000000000"]);
    within(slow.id(), WAIT_MAX, || progress.read_to_string(&mut lines).unwrap());
    slow.wait().unwrap();
    assert!(lines.contains("copied 1 of 1 replicas"), "{lines}");
    assert!(!cluster.out(&["config", "get"]).contains("ottla.move"));
    assert_eq!(cluster.stop(), Some(0));
}
