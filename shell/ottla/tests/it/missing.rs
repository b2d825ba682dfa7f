//! The steps of docs/guide/recovery.md for a full disk, missing files and logs that were moved to `-stray` folders.

use std::path::PathBuf;
use std::process::Stdio;

use crate::node::{Folder, Node, WAIT_MAX, finish, ottla, within};
use crate::storage::{ask, configured, end, start, storage};

/// A stopped node whose topic `t` has three segments with one record each.
fn filled() -> Folder {
    let folder = configured("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data\n");
    let node = start(&folder);
    ask(&folder, &node, "topic create t -p 1 --config segment.ms=1");
    for _ in 0..3 {
        ask(&folder, &node, "produce t");
    }
    end(node, "TERM");
    folder
}

fn segment(folder: &Folder, base_offset: i64) -> PathBuf {
    folder.path().join(format!("data/t-0/{base_offset:020}.log"))
}

fn offsets(folder: &Folder, node: &Node, topic: &str) -> Vec<i64> {
    let lines = ask(folder, node, &format!("consume {topic} --exit -o jsonl"));
    let offset = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["offset"].as_i64();
    lines.lines().map(|line| offset(line).unwrap()).collect()
}

#[test]
fn a_node_serves_what_is_left_and_names_what_is_missing() {
    let folder = filled();
    assert!(storage(&folder, "check -c node", 0).contains("stopped in order"));
    [0, 2].into_iter().for_each(|base| std::fs::remove_file(segment(&folder, base)).unwrap());
    let report = storage(&folder, "check -c node", 1);
    assert!(
        report.contains("t-0 lacks the offsets 0 to 0") && report.contains("offsets 2 to 2"),
        "{report}"
    );
    let node = start(&folder);
    assert!(storage(&folder, "check -c node", 1).contains("in use by another process"));
    assert_eq!(offsets(&folder, &node, "t"), [1]);
    ask(&folder, &node, "produce t");
    assert!(end(node, "KILL").contains("t-0 lacks the offsets 0 to 0"));
    assert!(storage(&folder, "check -c node", 1).contains("t-0 lacks the offsets 2 to 2"));
    assert_eq!(storage(&folder, "accept -c node --topic t", 0).lines().count(), 2);
    storage(&folder, "check -c node", 0);
    let node = start(&folder);
    assert_eq!(offsets(&folder, &node, "t"), [1, 3]);
    assert!(!end(node, "TERM").contains("lacks"));
}

#[test]
fn the_oldest_segments_may_go_to_make_room() {
    let folder = filled();
    let oldest = segment(&folder, 0);
    let kept = folder.path().join("kept");
    std::fs::rename(&oldest, &kept).unwrap();
    assert!(storage(&folder, "accept -c node", 0).contains("offsets 0 to 0 of t-0"));
    let node = start(&folder);
    assert_eq!(offsets(&folder, &node, "t"), [1, 2]);
    assert!(!end(node, "TERM").contains("lacks"));
    std::fs::rename(&kept, &oldest).unwrap();
    assert_eq!(offsets(&folder, &start(&folder), "t"), [0, 1, 2]);
}

#[test]
fn a_set_aside_log_is_listed_restored_copied_and_dropped() {
    let folder = filled();
    let name = "t-0.0123456789abcdef0123456789abcdef-stray";
    let data = folder.path().join("data");
    std::fs::rename(data.join("t-0"), data.join(name)).unwrap();
    end(start(&folder), "TERM");
    assert!(storage(&folder, "aside list -c node", 0).contains(name));
    storage(&folder, &format!("aside restore {name} -c node"), 0);
    let node = start(&folder);
    assert_eq!(offsets(&folder, &node, "t"), [0, 1, 2]);
    end(node, "TERM");
    storage(&folder, "check -c node", 0);

    // A copy whose folder name matches no topic belongs to no log.
    let copied =
        finish(std::process::Command::new("cp").args(["-r", "t-0", "old-0"]).current_dir(&data));
    assert_eq!(copied.code, Some(0));
    assert!(storage(&folder, "check -c node", 0).contains("unknown: data/old-0"));
    let node = start(&folder);
    let list = storage(&folder, "aside list -c node", 0);
    let row = list.lines().find(|line| line.ends_with("unknown_folder")).unwrap();
    let path = row.split(' ').next().unwrap();
    ask(&folder, &node, "topic create again -p 1");
    let lines = folder.file("lines", &storage(&folder, &format!("aside read {path} -c node"), 0));
    let mut produce = ottla(&folder);
    produce.args(["produce", "again", "--input", "jsonl", "--keep-timestamp"]);
    produce.env("OTTLA_BOOTSTRAP", node.address.to_string()).stdout(Stdio::null());
    let mut child = produce.stdin(std::fs::File::open(lines).unwrap()).spawn().unwrap();
    assert!(within(child.id(), WAIT_MAX, || child.wait().unwrap()).success());
    assert_eq!(ask(&folder, &node, "consume again --exit"), "new\nnew\nnew\n");
    storage(&folder, &format!("aside drop {path} -c node"), 0);
    assert_eq!(storage(&folder, "aside list -c node", 0).lines().count(), 1);
}
