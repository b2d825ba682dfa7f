//! `ottla topic`, `produce`, `consume` and `group` against a node: output and exit codes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::node::{Ended, Folder, Node, WAIT_MAX, finish, ottla, within};

/// A node, and commands that use it.
pub(crate) struct World {
    pub(crate) folder: Folder,
    pub(crate) node: Node,
}

impl World {
    pub(crate) fn new() -> World {
        let folder = Folder::new();
        let mut command = ottla(&folder);
        command.args(["server", "--listen", "127.0.0.1:0", "--data", "data"]);
        let node = Node::start(&mut command);
        World { folder, node }
    }

    pub(crate) fn run(&self, words: &[&str]) -> Ended {
        finish(&mut self.command(words))
    }

    /// Runs a command that must succeed, and returns its output.
    pub(crate) fn out(&self, words: &[&str]) -> String {
        let ended = self.run(words);
        assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
        ended.out
    }

    /// A command that uses the node.
    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let address = self.node.address.to_string();
        let mut command = ottla(&self.folder);
        command.args(words).args(["-b", &address, "--timeout", "30"]);
        command
    }

    /// Runs a command with standard input, and returns its exit code.
    pub(crate) fn feed(&self, words: &[&str], input: &str) -> Option<i32> {
        let mut command = self.command(words);
        let mut child = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        child.wait().unwrap().code()
    }
}

#[test]
fn topics_come_change_and_go() {
    let world = World::new();
    let create = ["topic", "create", "t", "-p", "2", "-c", "retention.ms=5000"];
    assert_eq!(world.out(&create), "t created\n");
    assert_eq!(world.run(&create).code, Some(1));
    assert_eq!(world.out(&[&create[..], &["--if-not-exists"]].concat()), "t exists\n");
    assert_eq!(world.out(&["topic", "list"]), "NAME  PARTITIONS  REPLICAS\nt     2           1\n");
    let alter =
        ["topic", "alter", "t", "-p", "3", "-c", "segment.ms=70000", "--unset", "retention.ms"];
    assert_eq!(world.out(&alter), "t changed\n");
    let described = world.out(&["topic", "describe", "t", "-o", "jsonl"]);
    assert!(described.contains(r#""configs":{"segment.ms":"#), "{described}");
    assert!(described.contains(r#""partition":2"#), "{described}");
    assert_eq!(world.out(&["topic", "delete", "t", "--dry-run"]), "t would be deleted\n");
    assert_eq!(world.out(&["topic", "delete", "t"]), "t deleted\n");
    assert_eq!(world.run(&["topic", "describe", "t"]).code, Some(5));
    assert_eq!(world.run(&["topic", "delete", "t"]).code, Some(5));
    assert_eq!(world.out(&["topic", "delete", "t", "--if-exists"]), "t does not exist\n");
}

#[test]
fn records_go_in_and_come_out() {
    let world = World::new();
    world.out(&["topic", "create", "t", "u"]);
    let produce = ["produce", "t", "-K", "=", "-H", "h=1", "-z", "zstd"];
    assert_eq!(world.feed(&produce, "a=1\nb=2\r\nc=3"), Some(0));
    let lines = world.out(&["consume", "t", "--exit", "-f", "%p@%o %k=%v %h\\n"]);
    assert_eq!(lines, "0@0 a=1 h=1\n0@1 b=2 h=1\n0@2 c=3 h=1\n");
    assert_eq!(world.out(&["consume", "t", "--exit", "--from", "-1"]), "3\n");
    assert_eq!(world.out(&["consume", "t", "--exit", "--from", "1", "-n", "1"]), "2\n");
    assert_eq!(world.out(&["consume", "t", "--exit", "--from", "@-1h", "-n", "1"]), "1\n");
    // `produce` reads the output of `consume`.
    let json = world.out(&["consume", "t", "--exit", "-o", "jsonl"]);
    let edited = format!("\u{feff}{}\n \n", json.trim_end().replace('\n', "\r"));
    assert_eq!(world.feed(&["produce", "u", "-i", "jsonl"], &edited), Some(0));
    let copied = world.out(&["consume", "u", "--exit", "-f", "%k=%v %h\\n"]);
    assert_eq!(copied, "a=1 h=1\nb=2 h=1\nc=3 h=1\n");
    // A line without the separator fails the command; the lines before it are sent.
    assert_eq!(world.feed(&produce, "d=4\ne\n"), Some(2));
    assert_eq!(world.out(&["consume", "t", "--exit", "--from", "-1"]), "4\n");
}

/// Goal: `| head -n 1` ends the command even if no other record arrives.
#[test]
fn consume_ends_when_its_reader_does() {
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    assert_eq!(world.feed(&["produce", "t"], "1\n"), Some(0));
    let address = world.node.address.to_string();
    let mut command = ottla(&world.folder);
    command.args(["consume", "t", "-b", &address]).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    assert_eq!(line, "1\n");
    let id = child.id();
    assert_eq!(within(id, WAIT_MAX, || child.wait().unwrap().code()), Some(0));
}

/// Goal: `--exit` commits no record that arrived after the command had looked for the end. Method: a group is read many
/// times during a load, and must get each record once.
#[test]
fn a_group_that_exits_under_load_misses_no_record() {
    let world = World::new();
    world.out(&["topic", "create", "t", "-p", "2"]);
    let address = world.node.address.to_string();
    let mut load = ottla(&world.folder);
    load.args(["perf", "produce", "t", "--rate", "3000", "--seconds", "3", "-b", &address]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let mut read = 0;
    loop {
        let is_over = load.try_wait().unwrap().is_some();
        read += world.out(&["consume", "t", "-g", "g", "--exit"]).lines().count();
        if is_over {
            break;
        }
    }
    assert_eq!(read, world.out(&["consume", "t", "--exit"]).lines().count());
}

/// Goal: the group reads records again that could not be written. Method: more records than fit into a pipe, whose
/// reader ends after the first.
#[test]
fn records_that_nobody_could_read_are_not_committed() {
    const RECORDS: usize = 300;
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    let lines = format!("{}\n", "x".repeat(1000)).repeat(RECORDS);
    assert_eq!(world.feed(&["produce", "t"], &lines), Some(0));
    let address = world.node.address.to_string();
    let mut command = ottla(&world.folder);
    command.args(["consume", "t", "-g", "g", "-b", &address]).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    assert_eq!(within(child.id(), WAIT_MAX, || child.wait().unwrap().code()), Some(0));
    let left = world.out(&["consume", "t", "-g", "g", "--exit"]);
    assert!(left.lines().count() > RECORDS / 2, "{}", left.lines().count());
}

#[test]
fn groups_keep_their_offsets_and_can_be_moved() {
    let world = World::new();
    world.out(&["topic", "create", "t"]);
    assert_eq!(world.feed(&["produce", "t"], "1\n2\n3\n"), Some(0));
    assert_eq!(world.out(&["consume", "t", "-g", "g", "-n", "2"]), "1\n2\n");
    let described = world.out(&["group", "describe", "g", "-o", "jsonl"]);
    assert!(described.contains(r#""committed":2,"end_offset":3,"lag":1"#), "{described}");
    assert_eq!(world.out(&["consume", "t", "-g", "g", "--exit"]), "3\n");
    world.out(&["group", "seek", "g", "--to", "-1"]);
    assert_eq!(world.out(&["consume", "t", "-g", "g", "--exit"]), "3\n");
    assert!(world.out(&["group", "list"]).contains("\ng "));
    assert_eq!(world.out(&["group", "delete", "g"]), "g deleted\n");
    assert_eq!(world.run(&["group", "describe", "g"]).code, Some(5));
}

#[test]
fn each_kind_of_failure_has_its_exit_code() {
    let folder = Folder::new();
    let mut nobody = ottla(&folder);
    nobody.args(["topic", "list", "-b", "127.0.0.1:1"]);
    let ended = finish(&mut nobody);
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(ended.err.contains("cannot connect to 127.0.0.1:1"), "{ended:?}");
    let mut wrong = ottla(&folder);
    assert_eq!(finish(wrong.args(["consume", "t", "--from", "nowhere"])).code, Some(2));
    for command in [["topic", "list"], ["cluster", "health"]] {
        for (address, reason) in
            [("a:b", "\"a:b\" is not host:port"), (",", "no bootstrap address")]
        {
            let ended = finish(ottla(&folder).args(command).args(["-b", address]));
            assert_eq!(ended.code, Some(1), "{command:?}: {ended:?}");
            assert!(ended.err.contains(reason), "{command:?}: {ended:?}");
        }
    }
}
