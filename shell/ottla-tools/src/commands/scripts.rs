//! Kafka's script names: finds the script that a command line means, and `ottla scripts`.

use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::scripts::SCRIPTS;
use clap::{Args, Subcommand};
use ottla_env::Disk as _;
use ottla_env::os::OsDisk;

use super::{CommandResult, Failure, login};
use crate::exit::Exit;
use crate::output;

/// How the program ends, or the command line of `ottla` to go on with.
pub type Dispatched = ControlFlow<ExitCode, Vec<OsString>>;

/// A script that leads to other code. It gets the arguments after its name.
type NodeScript = fn(&[OsString]) -> Dispatched;

/// The scripts that are not in `crate::scripts`.
const NODE_SCRIPTS: &[(&str, NodeScript)] =
    &[("kafka-storage", storage), ("kafka-run-class", run_class)];

/// The main classes of Kafka's tools, and their scripts. Packages are left out: they differ between Kafka's versions.
const CLASSES: &[(&str, &str)] = &[
    ("AclCommand", "kafka-acls"),
    ("BrokerApiVersionsCommand", "kafka-broker-api-versions"),
    ("ClusterTool", "kafka-cluster"),
    ("ConfigCommand", "kafka-configs"),
    ("ConsoleConsumer", "kafka-console-consumer"),
    ("ConsoleProducer", "kafka-console-producer"),
    ("ConsoleShareConsumer", "kafka-console-share-consumer"),
    ("ConsumerGroupCommand", "kafka-consumer-groups"),
    ("ConsumerPerformance", "kafka-consumer-perf-test"),
    ("DeleteRecordsCommand", "kafka-delete-records"),
    ("FeatureCommand", "kafka-features"),
    ("GetOffsetShell", "kafka-get-offsets"),
    ("GroupsCommand", "kafka-groups"),
    ("LeaderElectionCommand", "kafka-leader-election"),
    ("LogDirsCommand", "kafka-log-dirs"),
    ("MetadataQuorumCommand", "kafka-metadata-quorum"),
    ("ProducerPerformance", "kafka-producer-perf-test"),
    ("ReassignPartitionsCommand", "kafka-reassign-partitions"),
    ("ShareGroupCommand", "kafka-share-groups"),
    ("StorageTool", "kafka-storage"),
    ("StreamsGroupCommand", "kafka-streams-groups"),
    ("TopicCommand", "kafka-topics"),
    ("TransactionsCommand", "kafka-transactions"),
];

/// The scripts of `server_scripts`, which `main` asks first. That module relies on their order.
pub const SERVER_SCRIPTS: [&str; 4] =
    ["kafka-server-start", "kafka-server-stop", "zookeeper-server-start", "zookeeper-server-stop"];

/// Runs a script if the program's name or its first argument names one.
pub fn dispatch(line: Vec<OsString>) -> Dispatched {
    let program = line.first().and_then(|path| Path::new(path).file_name());
    for (at, word) in [program, line.get(1).map(OsString::as_os_str)].into_iter().enumerate() {
        let Some(word) = word.and_then(OsStr::to_str) else { continue };
        let (name, arguments) = (word.strip_suffix(".sh").unwrap_or(word), &line[at + 1..]);
        let name = if matches!((at, name), (1, "cat") | (_, "kafkacat")) { "kcat" } else { name };
        if let Some((_, run)) = NODE_SCRIPTS.iter().find(|(known, _)| *known == name) {
            return run(arguments);
        }
        if let Some(script) = SCRIPTS.iter().find(|script| script.name() == name) {
            let code = script.run(arguments, |value| login::security(value));
            return ControlFlow::Break(code.into());
        }
        // Otherwise a link with the name of a missing script would start a node.
        if name.starts_with("kafka-") {
            output::complain(&format!("error: Ottla has no {name}; see `ottla scripts list`"));
            return ControlFlow::Break(Exit::Failed.into());
        }
    }
    ControlFlow::Continue(line)
}

fn storage(arguments: &[OsString]) -> Dispatched {
    ControlFlow::Continue([&["ottla".into(), "storage".into()], arguments].concat())
}

/// `kafka-run-class [-name NAME] [-loggc] CLASS ARGUMENTS`. The options concern only Java's logs.
fn run_class(arguments: &[OsString]) -> Dispatched {
    let fault = match arguments {
        [option, _, rest @ ..] if option == "-name" => return run_class(rest),
        [option, rest @ ..] if option == "-loggc" => return run_class(rest),
        [class, rest @ ..] if !class.as_encoded_bytes().starts_with(b"-") => {
            let class = class.to_string_lossy();
            let is_kafkas = class.starts_with("kafka.") || class.starts_with("org.apache.kafka.");
            let name = class.rsplit('.').next().filter(|_| is_kafkas);
            match CLASSES.iter().find(|(known, _)| Some(*known) == name) {
                Some((_, script)) => return dispatch([&[script.into()], rest].concat()),
                None if class == "kafka.Kafka" => {
                    "error: start a node with kafka-server-start".to_owned()
                }
                None => format!(
                    "error: Ottla cannot load the Java class {class}; `ottla scripts list` shows its tools"
                ),
            }
        }
        _ => "USAGE: kafka-run-class [-name servicename] [-loggc] classname [opts]".to_owned(),
    };
    output::complain(&fault);
    ControlFlow::Break(Exit::Failed.into())
}

#[derive(Debug, Subcommand)]
pub enum ScriptsCommand {
    /// Print the names that this program answers to.
    List,
    /// Make symbolic links to this program with the names of Kafka's scripts, with and without `.sh`.
    Link(LinkFlags),
}

#[derive(Debug, Args)]
pub struct LinkFlags {
    /// Directory for the links. It is created if it is missing.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Path that the links point to, if it differs from the path of this program.
    #[arg(long, value_name = "PATH")]
    target: Option<PathBuf>,
    /// Replace files that have these names.
    #[arg(long)]
    force: bool,
}

pub fn run(command: &ScriptsCommand) -> Exit {
    match command {
        ScriptsCommand::List => {
            output::print(&(names().join("\n") + "\n"));
            Exit::Done
        }
        ScriptsCommand::Link(flags) => link(flags).unwrap_or_else(|failure| failure.report()),
    }
}

/// kcat is left out: it is no part of Kafka, and a link would hide an installed one.
fn names() -> Vec<&'static str> {
    let names = SCRIPTS.iter().map(|script| script.name()).filter(|name| *name != "kcat");
    let mut names: Vec<_> = names.chain(NODE_SCRIPTS.iter().map(|(name, _)| *name)).collect();
    names.extend(SERVER_SCRIPTS);
    names.sort_unstable();
    names
}

fn link(flags: &LinkFlags) -> CommandResult {
    let target = flags.target.clone().map_or_else(std::env::current_exe, Ok)?;
    let failed =
        |path: &Path, error| Failure::Other(format!("cannot make {}: {error}", path.display()));
    OsDisk.create_dir_all(&flags.directory).map_err(|error| failed(&flags.directory, error))?;
    let with_ending =
        names().into_iter().filter(|name| name.contains('-')).map(|name| format!("{name}.sh"));
    // All names are checked first, so that a directory with Kafka's own scripts is not left half replaced.
    let mut missing = Vec::new();
    for name in names().into_iter().map(str::to_owned).chain(with_ending) {
        let path = flags.directory.join(name);
        match path.read_link() {
            Ok(found) if found == target => {}
            Err(error) if error.kind() == ErrorKind::NotFound => missing.push((path, false)),
            Err(error) if error.kind() != ErrorKind::InvalidInput => {
                return Err(failed(&path, error));
            }
            _ if flags.force => missing.push((path, true)),
            _ => {
                let text = format!("{} exists: use another directory, or --force", path.display());
                return Err(Failure::Other(text));
            }
        }
    }
    for (path, is_taken) in &missing {
        if *is_taken {
            OsDisk.remove_file(path).map_err(|error| failed(path, error))?;
        }
        std::os::unix::fs::symlink(&target, path).map_err(|error| failed(path, error))?;
    }
    output::complain(&format!("made {} links in {}", missing.len(), flags.directory.display()));
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_of_kafka_has_its_class() {
        let mut tools = names();
        tools.retain(|name| {
            !SERVER_SCRIPTS.contains(name) && !["cub", "kafka-run-class"].contains(name)
        });
        assert_eq!(Vec::from_iter(CLASSES.iter().map(|(_, script)| *script)), tools);
    }
}
