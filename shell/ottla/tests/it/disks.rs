//! The steps of `docs/guide/recovery.md` for the directories of a single node, and for its backup.

use std::process::Command;

use crate::node::{Ended, Folder, Node, finish, ottla};

fn server(folder: &Folder, dirs: &str, more: &[&str]) -> Command {
    let mut command = ottla(folder);
    command.args(["server", "--listen", "127.0.0.1:0", "--data", dirs]).args(more);
    command
}

fn run(folder: &Folder, node: &Node, words: &[&str]) -> Ended {
    finish(ottla(folder).args(words).args(["-b", &node.address.to_string(), "--timeout", "15"]))
}

fn stop(node: Node) {
    node.signal("TERM");
    assert_eq!(node.wait().code, Some(0));
}

fn shell(folder: &Folder, line: &str) {
    let ended = finish(Command::new("sh").args(["-ec", line]).current_dir(folder.path()));
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
}

fn produce(folder: &Folder, node: &Node, topic: &str, value: &str) {
    let binary = env!("CARGO_BIN_EXE_ottla");
    let address = node.address;
    shell(folder, &format!("echo {value} | '{binary}' produce {topic} -b {address}"));
}

/// Prepares a stopped node with the log directories `a` and `b`. Its topic `one` is in `b`, and its topic `two` is in `a`.
fn two_disks() -> Folder {
    let folder = Folder::new();
    let node = Node::start(&mut server(&folder, "a,b", &[]));
    for topic in ["one", "two"] {
        assert_eq!(run(&folder, &node, &["topic", "create", topic]).code, Some(0));
        produce(&folder, &node, topic, "paid");
    }
    stop(node);
    shell(&folder, "test -d b/one-0; test -d a/two-0");
    folder
}

/// Starts the node, and returns the records of both topics.
fn read(folder: &Folder, dirs: &str, more: &[&str]) -> [String; 2] {
    let node = Node::start(&mut server(folder, dirs, more));
    let found = ["one", "two"].map(|topic| run(folder, &node, &["consume", topic, "-e"]).out);
    stop(node);
    found
}

fn refusal(folder: &Folder, dirs: &str, more: &[&str]) -> String {
    let ended = finish(&mut server(folder, dirs, more));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    ended.err
}

#[test]
fn the_order_and_the_paths_of_directories_do_not_matter() {
    let folder = two_disks();
    assert_eq!(read(&folder, "b,a", &[]), ["paid\n"; 2]);
    shell(&folder, "mv a moved");
    assert_eq!(read(&folder, "new,b,moved", &[]), ["paid\n"; 2]);
    // The new directory never had a log, so the node does not report it as missing.
    assert_eq!(read(&folder, "moved,b", &[]), ["paid\n"; 2]);
    let elsewhere = refusal(&folder, "moved,b", &["--set", "metadata.log.dir=m"]);
    assert!(elsewhere.contains("Set metadata.log.dir=moved"), "{elsewhere}");
}

#[test]
fn a_missing_directory_stops_the_start_until_it_is_back_or_given_up() {
    let folder = two_disks();
    assert!(refusal(&folder, "a", &[]).contains("List it again"));
    assert!(refusal(&folder, "b", &[]).contains("had the metadata log in this directory"));
    shell(&folder, "mv b disk; mkdir b");
    let unmounted = refusal(&folder, "a,b", &[]);
    assert!(unmounted.contains("Mount its disk"), "{unmounted}");
    shell(&folder, "rmdir b; mv disk b");
    assert_eq!(read(&folder, "a,b", &[]), ["paid\n"; 2]);

    shell(&folder, "rm -r b");
    let cure = unmounted.split([' ', ':']).find(|word| word.starts_with("ottla.log.dirs.lost="));
    let node = Node::start(&mut server(&folder, "a,b", &["--set", cure.unwrap()]));
    produce(&folder, &node, "one", "anew");
    stop(node);
    assert_eq!(read(&folder, "a,b", &[]), ["anew\n", "paid\n"]);
}

#[test]
fn a_directory_keeps_its_identity() {
    let folder = two_disks();
    shell(&folder, "cp -a b copy");
    assert!(refusal(&folder, "a,b,copy", &[]).contains("list only one of them"));
    shell(
        &folder,
        "sed -i 's/^directory.id=.*/directory.id=AAAAAAAAAAAAAAAAAAAAAw/' b/meta.properties",
    );
    assert!(refusal(&folder, "a,b", &[]).contains("removed or replaced"));
    shell(&folder, "rm b/meta.properties; echo damaged > a/meta.properties");
    assert_eq!(read(&folder, "a,b", &[]), ["paid\n"; 2]);
}

#[test]
fn a_backup_of_a_single_node_is_restored() {
    let folder = two_disks();
    shell(&folder, "tar --sparse -cf backup.tar a b");
    let node = Node::start(&mut server(&folder, "a,b", &[]));
    produce(&folder, &node, "one", "later");
    stop(node);
    shell(&folder, "rm -r a b; tar -xf backup.tar --exclude ottla.run");
    let node = Node::start(&mut server(&folder, "a,b", &[]));
    produce(&folder, &node, "one", "next");
    assert_eq!(run(&folder, &node, &["consume", "one", "-e"]).out, "paid\nnext\n");
    assert_eq!(run(&folder, &node, &["cluster", "health"]).out, "healthy\n");
}

#[test]
fn a_check_misses_what_a_start_misses() {
    let folder = two_disks();
    let check = |dirs| finish(ottla(&folder).args(["storage", "check", "--data", dirs]));
    assert_eq!(check("b,a").code, Some(0));
    let ended = check("a");
    assert!(ended.code == Some(1) && ended.out.contains("List it again"), "{ended:?}");
}

#[test]
fn a_single_node_starts_again_after_it_has_lost_its_metadata() {
    let folder = two_disks();
    shell(&folder, "rm -r a; touch a");
    assert!(refusal(&folder, "b,a", &[]).contains("Repair its disk"));
    shell(&folder, "rm a");
    let node = Node::start(&mut server(&folder, "a,b", &["--set", "ottla.log.dirs.lost=*"]));
    let health = run(&folder, &node, &["cluster", "health"]).out;
    assert!(health.contains("one-0 (not_in_metadata)"), "{health}");
}

/// Goal: a replica on a missing disk does not get a new, empty log when the leader epoch rises. Method: `ottla.flush=none` raises
/// the epochs at each start, and directories of earlier releases do not list each other.
#[test]
fn a_replica_on_a_missing_disk_stays_offline_in_a_new_epoch() {
    let folder = two_disks();
    shell(&folder, "rm a/ottla.manifest b/ottla.manifest; mv b disk");
    let node = Node::start(&mut server(&folder, "a,b", &["--set", "ottla.flush=none"]));
    let health = run(&folder, &node, &["cluster", "health"]).out;
    assert!(health.contains("replicas are in a missing directory"), "{health}");
    stop(node);
    shell(&folder, "rm -r b; mv disk b");
    assert_eq!(read(&folder, "a,b", &[]), ["paid\n"; 2]);
}

/// Goal: the files of the write-ahead log stay within the smallest limit. Method: more records than that, spread over so many
/// partitions that no write is a direct append.
#[test]
fn the_write_ahead_log_keeps_to_a_small_limit() {
    let folder = Folder::new();
    let node = Node::start(&mut server(&folder, "a", &["--set", "ottla.wal.size.max=16777216"]));
    assert_eq!(run(&folder, &node, &["topic", "create", "t", "-p", "200"]).code, Some(0));
    let value = "x".repeat(1000);
    folder.file("lines", &String::from_iter((0..24_000).map(|key| format!("{key}:{value}\n"))));
    let binary = env!("CARGO_BIN_EXE_ottla");
    shell(&folder, &format!("'{binary}' produce t -K : -b {} < lines", node.address));
    stop(node);
    let files = std::fs::read_dir(folder.path().join("a/wal")).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name() != "reserve");
    let bytes: u64 = files.map(|file| file.metadata().unwrap().len()).sum();
    assert!(bytes <= 16_777_216, "{bytes} bytes");
}
