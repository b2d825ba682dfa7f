//! `ottla produce --transactional-id`, `ottla txn`, and groups whose partitions the cluster assigns.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::commands::World;
use crate::node::{WAIT_MAX, finish, ottla, until, within};

/// A producer learns of the end of its transaction before the markers are written. Readers need the markers.
fn wait_for_markers(world: &World, id: &str) {
    until("the markers are written", || !world.out(&["txn", "describe", id]).contains("Prepare"));
}

/// Goal: a failed command commits nothing of its open transaction, and its exit code says so. Readers end although the
/// last entry of the log is a marker.
#[test]
fn input_is_committed_whole_or_not_at_all() {
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    let read = || {
        wait_for_markers(&world, "import");
        world.out(&["consume", "t", "--exit"])
    };
    let produce = ["produce", "t", "-K", "=", "--transactional-id", "import"];
    assert_eq!(world.feed(&produce, "a=1\nb=2\nno key\n"), Some(2));
    assert_eq!(read(), "");
    assert_eq!(world.feed(&produce, "a=1\nb=2\n"), Some(0));
    assert_eq!(read(), "1\n2\n");
    assert!(world.out(&["txn", "describe", "import"]).contains("state        CompleteCommit"));
    let each_two = [&produce[..], &["--commit-every", "2"]].concat();
    assert_eq!(world.feed(&each_two, "c=3\nd=4\ne=5\nno key\n"), Some(2));
    assert_eq!(read(), "1\n2\n3\n4\n");
    assert_eq!(world.out(&["consume", "t", "--from", "@-1h", "-n", "4"]), read());
    assert_eq!(world.out(&["consume", "t", "-g", "g", "--exit"]), read());
    assert_eq!(world.out(&["consume", "t", "-g", "g", "--exit"]), "");

    let listed = world.out(&["txn", "list", "-o", "jsonl"]);
    assert!(listed.contains(r#""transactional_id":"import""#), "{listed}");
    assert_eq!(world.out(&["txn", "find-hanging"]), "no transaction hangs\n");
    let nothing = ["txn", "abort", "--topic", "t", "--partition", "0", "--start-offset", "0"];
    assert_eq!(world.run(&nothing).code, Some(1));
    assert_eq!(world.run(&["txn", "describe", "nobody"]).code, Some(5));
    assert_eq!(world.run(&["produce", "t", "--transactional-id", "x", "-a", "1"]).code, Some(2));
}

/// Goal: an interrupted command aborts its transaction. Readers do not wait for its time-out.
#[test]
fn an_interrupted_transaction_is_aborted() {
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    let mut command = world.command(&["produce", "t", "--transactional-id", "x"]);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    input.write_all(b"1\n2\n").unwrap();
    let sent = world.out(&["consume", "t", "--isolation", "uncommitted", "-n", "2"]);
    assert_eq!(sent, "1\n2\n");
    let sent = Command::new("kill").args(["-INT", &child.id().to_string()]).status();
    assert!(sent.unwrap().success());
    assert_eq!(within(child.id(), WAIT_MAX, || child.wait().unwrap().code()), Some(130));
    let errors = BufReader::new(child.stderr.take().unwrap()).lines();
    let errors: Vec<String> = errors.map(Result::unwrap).collect();
    assert_eq!(errors, ["nothing was committed"]);
    wait_for_markers(&world, "x");
    assert_eq!(world.feed(&["produce", "t"], "3\n"), Some(0));
    assert_eq!(world.out(&["consume", "t", "--exit"]), "3\n");
    drop(input);
}

/// Goal: a transaction that blocks the readers of a partition can be aborted there. Method: the transaction does not
/// really hang, so `find-hanging` must not list it.
#[test]
fn a_transaction_can_be_aborted_in_one_partition() {
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    let mut command = world.command(&["produce", "t", "--transactional-id", "x"]);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"1\n").unwrap();
    world.out(&["consume", "t", "--isolation", "uncommitted", "-n", "1"]);
    assert_eq!(world.feed(&["produce", "t"], "2\n"), Some(0));
    let read = format!("consume t --exit --timeout 1 -b {}", world.node.address);
    let ended = finish(ottla(&world.folder).args(read.split(' ')));
    assert_eq!((ended.code, &*ended.out), (Some(6), ""), "the open transaction comes first");
    let find = ["txn", "find-hanging", "--max-transaction-timeout", "0"];
    assert_eq!(world.out(&find), "no transaction hangs\n");
    let abort = ["txn", "abort", "--topic", "t", "--partition", "0", "--start-offset", "0"];
    assert_eq!(world.out(&abort), "transaction at offset 0 of t-0 aborted\n");
    assert_eq!(world.out(&["consume", "t", "--exit"]), "2\n");
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn the_cluster_assigns_partitions_if_it_is_asked_to() {
    let world = World::new();
    world.out(&["topic", "create", "t", "-p", "3"]);
    assert_eq!(world.feed(&["produce", "t"], "1\n2\n3\n"), Some(0));
    let consume = ["consume", "t", "-g", "g", "--protocol", "consumer"];
    assert_eq!(world.out(&[&consume[..], &["-n", "2"]].concat()), "1\n2\n");
    assert_eq!(world.out(&[&consume[..], &["--exit"]].concat()), "3\n");
    let described = world.out(&["group", "describe", "g"]);
    assert!(described.starts_with("group g, type consumer, state Empty"), "{described}");
    let listed = world.out(&["group", "list"]);
    assert!(listed.contains("consumer  Empty"), "{listed}");
    assert_eq!(world.run(&["consume", "t", "--protocol", "consumer"]).code, Some(2));
}
