//! Kafka's script names: finds the script that a command line means.

use std::ffi::{OsStr, OsString};
use std::ops::ControlFlow;
use std::path::Path;
use std::process::ExitCode;

use crate::exit::{self, Exit};
use crate::output;

#[cfg(feature = "commands")]
mod links;

#[cfg(feature = "commands")]
pub use links::{ScriptsCommand, run};

/// The result of dispatching: `Break` with the exit code if a script has run, or `Continue` with the command line that `ottla`
/// should parse next.
pub type Dispatched = ControlFlow<ExitCode, Vec<OsString>>;

/// The handler of a script that forwards to another command or script. It gets the arguments after the script's name.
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

/// The scripts that start and stop servers. The binary's module `server_scripts` handles them before this module is called, and
/// relies on their order in this list.
pub const SERVER_SCRIPTS: [&str; 4] =
    ["kafka-server-start", "kafka-server-stop", "zookeeper-server-start", "zookeeper-server-stop"];

/// Runs a script if the program's name or its first argument names one.
pub fn dispatch(line: Vec<OsString>) -> Dispatched {
    let program = line.first().and_then(|path| Path::new(path).file_name());
    for (at, word) in [program, line.get(1).map(OsString::as_os_str)].into_iter().enumerate() {
        let Some(word) = word.and_then(OsStr::to_str) else { continue };
        let name = word.strip_suffix(".sh").unwrap_or(word);
        let arguments = &line[at + 1..];
        let name = if matches!((at, name), (1, "cat") | (_, "kafkacat")) { "kcat" } else { name };
        if let Some((_, run)) = NODE_SCRIPTS.iter().find(|(known, _)| *known == name) {
            return run(arguments);
        }
        if let Some(code) = run_client(name, arguments) {
            return ControlFlow::Break(code);
        }
        // Reject an unknown `kafka-` name. Otherwise a link with the name of an unsupported script would start a node.
        if name.starts_with("kafka-") {
            output::eprint_line(&format!("error: Ottla has no {name}; see `ottla scripts list`"));
            return ControlFlow::Break(exit::code(Exit::Failed));
        }
    }
    ControlFlow::Continue(line)
}

#[cfg(feature = "commands")]
fn run_client(name: &str, arguments: &[OsString]) -> Option<ExitCode> {
    let script = crate::scripts::SCRIPTS.iter().find(|script| script.name() == name)?;
    crate::warnings::show_consumer_warnings();
    Some(script.run(arguments, |value| super::login::security(value)).into())
}

#[cfg(not(feature = "commands"))]
fn run_client(name: &str, _: &[OsString]) -> Option<ExitCode> {
    let mut known = CLASSES.iter().map(|(_, script)| *script).chain(["kcat", "cub"]);
    known.any(|script| script == name).then(|| {
        output::eprint_line(&format!(
            "error: {name} needs the feature `tools`, which this ottla was built without"
        ));
        exit::code(Exit::Usage)
    })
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
    output::eprint_line(&fault);
    ControlFlow::Break(exit::code(Exit::Failed))
}
