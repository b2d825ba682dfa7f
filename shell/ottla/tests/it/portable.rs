//! A node that uses the portable I/O code instead of the Linux-specific one, as on macOS.

use std::process::Command;

use crate::node::{Ended, Folder, Node, finish, ottla};

const SERVER: [&str; 3] = ["-ddata", "-l127.0.0.1:0", "-sottla.http.listen=off"];

fn start(folder: &Folder) -> Node {
    Node::start(ottla(folder).env("OTTLA_PORTABLE", "1").args(SERVER))
}

fn run(folder: &Folder, node: &Node, words: &str) -> Ended {
    finish(ottla(folder).args(words.split(' ')).arg(format!("-b{}", node.address)))
}

#[test]
fn records_survive_a_kill_and_are_read_from_the_disk_and_from_the_cache() {
    let folder = Folder::new();
    let node = start(&folder);
    for words in ["topic create t -p 1", "perf produce t -n 3000"] {
        assert_eq!(run(&folder, &node, words).code, Some(0), "{words}");
    }
    let read = |node: &Node| run(&folder, node, "consume t --from beginning --exit -o jsonl").out;
    let before = read(&node);
    assert_eq!(before.lines().count(), 3000);
    drop(node);
    let node = start(&folder);
    assert!(read(&node) == before && read(&node) == before);
}

#[test]
fn topics_that_would_share_a_folder_are_refused() {
    let folder = Folder::new();
    let node = start(&folder);
    assert_eq!(run(&folder, &node, "topic create Tea").code, Some(0));
    assert_eq!(run(&folder, &node, "topic create tea").code, Some(0));
    drop(node);
    // To the node, this is a disk that ignores case.
    std::os::unix::fs::symlink("meta.properties", folder.path().join("data/META.PROPERTIES"))
        .unwrap();
    let node = start(&folder);
    assert_eq!(run(&folder, &node, "topic create orders").code, Some(0));
    for name in ["Orders", "__Cluster_Metadata"] {
        let refused = run(&folder, &node, &format!("topic create {name}"));
        assert!(refused.code != Some(0) && refused.err.contains("ignore case"), "{refused:?}");
    }
}

#[test]
fn a_node_stops_when_its_parent_is_killed() {
    let folder = Folder::new();
    let mut parent = Command::new("/bin/sh");
    parent.args(["-c", r#""$0" server --with-parent $$ "$@" & wait"#, env!("CARGO_BIN_EXE_ottla")]);
    parent.args(SERVER).env_clear().env("OTTLA_PORTABLE", "1").current_dir(folder.path());
    let node = Node::start(&mut parent);
    node.signal("KILL");
    // The node shares the log's pipe, so the log ends only when the node has ended.
    let log = node.wait().err;
    assert!(log.contains("SIGTERM, stopping") && log.ends_with("stopped\n"), "{log}");
}
