//! `cargo xtask migration`: replaces nodes of Apache Kafka by Ottla on the same data directories, and back, under load.
//! After each replacement `conformance/java/Migration.java` compares the cluster with all that it has written.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStdout, Command, Output, Stdio};
use std::time::Duration;

use harness::{OwnedChild, error_at, kafka};

use crate::cluster::TestCluster;
use crate::cluster::network::TestNetwork;
use crate::cluster::node::{CLUSTER_ID, NodeSpec, Software};
use crate::{files, source};

const CLIENT_VERSION: &str = "4.4.0";
/// Limit for a node to come back into all ISRs.
const SETTLE_LIMIT: Duration = Duration::from_secs(180);
/// Settings that make logs roll and get cleaned within seconds, including the metadata log.
const SETTINGS: [&str; 14] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "auto.create.topics.enable=false",
    "transaction.state.log.num.partitions=2",
    "broker.heartbeat.interval.ms=500",
    "log.index.size.max.bytes=4096",
    "log.initial.task.delay.ms=1000",
    "log.flush.offset.checkpoint.interval.ms=1000",
    "log.flush.start.offset.checkpoint.interval.ms=100",
    "log.cleaner.backoff.ms=200",
    "log.cleaner.dedupe.buffer.size=4194304",
    "metadata.log.max.record.bytes.between.snapshots=4096",
    "metadata.log.segment.ms=5000",
    "metadata.max.retention.ms=1000",
];

#[derive(clap::Args)]
pub(crate) struct MigrationOptions {
    #[arg(long, value_parser = ["1", "3"], default_value = "1")]
    nodes: String,
    /// End after so many replacements; 2 is there and back for one node
    #[arg(long)]
    steps: Option<usize>,
    /// Version of Apache Kafka
    #[arg(long, default_value = CLIENT_VERSION)]
    kafka: String,
    /// The software that makes the directories
    #[arg(long, value_parser = ["kafka", "ottla"], default_value = "kafka")]
    first: String,
    /// The broker; built with --release by default
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Pack the directories that Kafka left into this folder, for shell/ottla/tests/kafka
    #[arg(long)]
    save: Option<PathBuf>,
}

/// How a node ends before the other software takes its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StopMode {
    Stopped,
    Killed,
}

struct Migration {
    cluster: TestCluster,
    binary: PathBuf,
    libs: PathBuf,
    /// Whether the data directories came from Kafka. Ottla then exports them to Kafka's format when it stops.
    is_adopted: bool,
    save: Option<PathBuf>,
}

pub(crate) fn run(options: MigrationOptions) -> Result<(), String> {
    use StopMode::{Killed, Stopped};
    let (nodes, mut steps) = match options.nodes.as_str() {
        "1" => (1, vec![(1, Killed), (1, Stopped), (1, Stopped), (1, Killed)]),
        _ => (3, [(1, Stopped), (2, Killed), (3, Stopped)].repeat(2)),
    };
    steps.truncate(options.steps.unwrap_or(usize::MAX));
    let binary = harness::ottla_binary(options.binary)?;
    let folder = files::scratch("migration")?;
    let node_spec = NodeSpec::new(Software::Ottla { binary: binary.clone() }, true, true);
    let node_specs = vec![NodeSpec { has_two_directories: true, ..node_spec }; usize::from(nodes)];
    let mut settings = SETTINGS.map(str::to_string).to_vec();
    if nodes == 1 {
        settings.push(format!("metadata.log.dir={}/node-1/disk/metadata", folder.display()));
    }
    let cluster = TestCluster::prepare(
        &node_specs,
        TestNetwork::loopback(nodes)?,
        &folder,
        &settings,
        false,
    )?;
    let libs = kafka::jars(&options.kafka)?;
    let is_adopted = options.first == "kafka";
    let save = options.save;
    let outcome = Migration { cluster, binary, libs, is_adopted, save }.play(&folder, &steps);
    outcome.map_err(|error| {
        format!("migration: {error}\nlogs and data are in {}", folder.display())
    })?;
    std::fs::remove_dir_all(&folder).map_err(error_at(&folder))
}

impl Migration {
    fn play(mut self, folder: &Path, steps: &[(u16, StopMode)]) -> Result<(), String> {
        for node in self.cluster.nodes.iter_mut().filter(|_| self.is_adopted) {
            // With Kafka's default features, as users have them.
            kafka::format(&self.libs, &node.properties(), &["-t", CLUSTER_ID])?;
            node.node_spec.software = Software::Kafka { libs: self.libs.clone() };
        }
        self.cluster.start()?;
        let mut client = MigrationClient::start(&self.cluster, folder)?;
        println!("before: {}", client.round()?);
        for (id, ending) in steps.iter().copied() {
            let (from, to) = if self.cluster.node(id).is_ottla() {
                self.hand_to_kafka(id, ending)?;
                ("Ottla", "Kafka")
            } else {
                self.hand_to_ottla(id, ending)?;
                ("Kafka", "Ottla")
            };
            self.cluster.spawn(id)?;
            self.cluster.await_brokers(SETTLE_LIMIT)?;
            self.cluster.await_in_sync(SETTLE_LIMIT)?;
            println!("node {id}, {from} ({ending:?}) to {to}: {}", client.round()?);
        }
        self.cluster.check()
    }

    fn hand_to_ottla(&mut self, id: u16, ending: StopMode) -> Result<(), String> {
        let export = self.export(id)?;
        expect("an export beside a running Kafka", &export, false, "in use by another process")?;
        await_log_starts(&self.cluster.node(id).data())?;
        self.end(id, ending)?;
        if let Some(save) = &self.save {
            let archive = save.join(format!("{ending:?}.tar.gz").to_lowercase());
            let mut tar = Command::new("tar");
            tar.args(["--sparse", "--numeric-owner", "-czf"]).arg(archive).arg("-C");
            harness::output(tar.arg(self.cluster.node(id).disk()).arg("."))?;
        }
        self.cluster.node(id).node_spec.software = Software::Ottla { binary: self.binary.clone() };
        Ok(())
    }

    fn hand_to_kafka(&mut self, id: u16, ending: StopMode) -> Result<(), String> {
        self.end(id, ending)?;
        if ending == StopMode::Killed || !self.is_adopted {
            let server = kafka::server(&self.libs, &self.cluster.node(id).properties());
            let ended =
                output(Command::new("timeout").args(["-s", "KILL", "120", "java"]).args(server))?;
            expect("Kafka's start without an export", &ended, false, "run-ottla-storage-export")?;
            expect("the export", &self.export(id)?, true, "Exported")?;
        }
        self.cluster.node(id).node_spec.software = Software::Kafka { libs: self.libs.clone() };
        Ok(())
    }

    fn end(&mut self, id: u16, ending: StopMode) -> Result<(), String> {
        if ending == StopMode::Stopped {
            self.cluster.node(id).stop()?;
        }
        self.cluster.node(id).kill();
        Ok(())
    }

    fn export(&mut self, id: u16) -> Result<Output, String> {
        let properties = self.cluster.node(id).properties();
        output(Command::new(&self.binary).args(["storage", "export", "-c"]).arg(properties))
    }
}

/// Waits until Kafka has checkpointed the log start offsets. Older versions begin after 30 s, and a kill before that brings deleted
/// records back.
fn await_log_starts(directories: &[PathBuf]) -> Result<(), String> {
    let is_stored = |directory: &PathBuf| {
        directory.join("log-start-offset-checkpoint").metadata().is_ok_and(|file| file.len() > 0)
    };
    let look = || directories.iter().all(is_stored).then_some(());
    let stored = harness::poll(SETTLE_LIMIT, Duration::from_millis(100), look);
    Ok(stored.ok_or("Kafka does not write log-start-offset-checkpoint")?)
}

fn output(command: &mut Command) -> Result<Output, String> {
    command.output().map_err(error_at(command.get_program()))
}

/// Checks how a command has ended, and that its output has `words`.
fn expect(what: &str, ended: &Output, succeeds: bool, words: &str) -> Result<(), String> {
    let text = String::from_utf8_lossy(&ended.stdout) + String::from_utf8_lossy(&ended.stderr);
    if ended.status.code() == Some(i32::from(!succeeds)) && text.contains(words) {
        return Ok(());
    }
    Err(format!("{what} ended with {}, and should say \"{words}\":\n{text}", ended.status))
}

/// The process of `Migration.java`. All of its waits have limits.
struct MigrationClient {
    child: OwnedChild,
    lines: BufReader<ChildStdout>,
}

impl MigrationClient {
    fn start(cluster: &TestCluster, folder: &Path) -> Result<MigrationClient, String> {
        let mut java = Command::new("java");
        java.args(["-XX:TieredStopAtLevel=1", "-Dlog4j2.configurationFile=log.properties", "-cp"]);
        java.arg(kafka::jars(CLIENT_VERSION)?.join("*"));
        java.args(["Migration.java", &cluster.bootstrap(), &cluster.len().to_string()]);
        java.current_dir(source::root().join("conformance/java"));
        java.stderr(files::create(folder.join("client.log"))?);
        let mut child = harness::spawn(java.stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let lines = BufReader::new(child.stdout.take().ok_or("the client has no output")?);
        Ok(MigrationClient { child, lines })
    }

    /// Lets the client verify the cluster's contents, and then change them.
    fn round(&mut self) -> Result<String, String> {
        let input = self.child.stdin.as_mut().ok_or("the client has no input")?;
        let mut line = String::new();
        let answered = writeln!(input).and_then(|()| self.lines.read_line(&mut line));
        answered.map_err(|error| format!("the client has ended: {error}"))?;
        let line = line.trim_end().to_string();
        if line.starts_with("ok") { Ok(line) } else { Err(format!("the client failed: {line}")) }
    }
}
