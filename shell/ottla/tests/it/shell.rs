//! Lines of bash against a node, for pipes and variables.

use std::process::Command;
use std::time::Duration;

use crate::node::{Ended, Folder, Node, finish, finish_within, ottla};

/// Limit for a line. An unoptimized build is slow to read a large input.
const LINE_MAX: Duration = Duration::from_secs(120);

pub(crate) struct BashSession {
    pub(crate) node: Node,
    pub(crate) folder: Folder,
}

impl BashSession {
    /// `prepare` runs first, with Kafka's scripts and certificates in the folder. `start` ends with `exec ottla server`.
    pub(crate) fn new(prepare: &str, start: &str) -> Self {
        let folder = Folder::new();
        assert_eq!(finish(ottla(&folder).args(["scripts", "link", "bin"])).code, Some(0));
        let link = folder.path().join("bin/ottla");
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_ottla"), link).unwrap();
        let prepared = finish(&mut bash(&folder, &format!("ottla cert dev .\n{prepare}")));
        assert_eq!(prepared.code, Some(0), "{prepared:?}");
        BashSession { node: Node::start(&mut bash(&folder, start)), folder }
    }

    /// Runs a line. `$B` is the address of the node's first listener, and `$S` the scripts' flag with it.
    pub(crate) fn run(&self, line: &str) -> Ended {
        let address = self.node.address.to_string();
        let mut command = bash(&self.folder, line);
        finish_within(
            LINE_MAX,
            command.env("S", format!("--bootstrap-server={address}")).env("B", address),
        )
    }

    /// Runs a line, and checks whether it succeeds and that it prints a text.
    #[track_caller]
    pub(crate) fn check(&self, line: &str, succeeds: bool, text: &str) -> String {
        let ended = self.run(line);
        let printed = format!("{}{}", ended.out, ended.err);
        let is_right =
            if succeeds { ended.code == Some(0) } else { matches!(ended.code, Some(1..=9)) };
        assert!(is_right && printed.contains(text), "{line}\n{ended:?}");
        printed
    }
}

pub(crate) fn bash(folder: &Folder, line: &str) -> Command {
    let mut command = Command::new("/bin/bash");
    command.args(["--norc", "-ec", line]).env_clear().current_dir(folder.path());
    command.env("PATH", "bin:/usr/bin:/bin").env("OTTLA_HTTP_LISTEN", "off");
    command
}
