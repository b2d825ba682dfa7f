//! The options of `chaos` and `mixed`. A layout describes a cluster as a comma-separated list with the software of each node, such
//! as `kafka,kafka,ottla`. An act is a kind of disturbance, such as a kill or a network split.

use std::path::PathBuf;

use harness::kafka;

use super::plan::Disturbance;
use crate::cluster::node::{NodeSpec, Software};
use crate::released;
use crate::torture::{TortureOptions, drivers};

const CONTROL: &str = "All nodes lose power half way, and with `--set ottla.flush=none` also acknowledged records: \
the judge must notice";
const MACHINE: &str = "\
Each node has its own network namespace. If the machine does not allow that, disturbances of the network are
left out. Each node also has its own disk (ext4 in a file) that can lose unsynced data. If the machine does not
allow that, no power is cut, and the control cuts bytes off instead.";

/// The clusters of `mixed`.
pub(crate) const MIXED_LAYOUTS: [&str; 4] =
    ["kafka,kafka,ottla", "kafka,ottla,ottla", "kafka,ottla:b,ottla:b", "ottla,kafka:b,kafka:b"];

/// The disturbances of `mixed`. They include no power loss, because Apache Kafka acknowledges records that it has not synced, and
/// its controller may elect a replica that has lost them.
pub(crate) const MIXED_ACTS: [&str; 11] = [
    "kill", "kill-two", "kill-all", "restart", "pause", "unplug", "split", "mute", "ring", "flap",
    "move",
];

/// Short timeouts, so that failures are detected soon and many rounds fit into a run.
const SOON: [&str; 7] = [
    "broker.session.timeout.ms=1500",
    "broker.heartbeat.interval.ms=200",
    "controller.quorum.fetch.timeout.ms=1000",
    "controller.quorum.election.timeout.ms=500",
    "controller.quorum.election.backoff.max.ms=250",
    "replica.lag.time.max.ms=3000",
    "replica.fetch.wait.max.ms=200",
];

/// The node to kill when measuring.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Measure {
    Leader,
    Controller,
}

#[derive(clap::Args)]
#[command(after_help = MACHINE)]
#[command(mut_arg("rate", |rate| rate.default_value("100")))]
#[command(mut_arg("control", |control| control.help(CONTROL)))]
pub(crate) struct ChaosOptions {
    #[command(flatten)]
    pub(crate) run: TortureOptions,
    /// Use only these disturbances, separated by commas
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = Disturbance::usual())]
    pub(crate) acts: Vec<Disturbance>,
    /// One word per node: ottla or kafka, then :b for a broker or :c for a controller; both roles by default
    #[arg(long = "layout", action = clap::ArgAction::Set, default_value = "ottla,ottla,ottla")]
    pub(crate) layouts: Vec<String>,
    /// Instead of disturbances, kill this node once per round, and measure the time until writes flow again
    #[arg(long)]
    pub(crate) measure: Option<Measure>,
    /// With --measure: number of partitions in the cluster
    #[arg(long, default_value_t = 8)]
    pub(crate) partitions: i32,
    /// Begin with a version of the file RELEASES, a commit or a binary, and upgrade node by node under load
    #[arg(long)]
    pub(crate) upgrade_from: Option<PathBuf>,
    /// Version of Apache Kafka
    #[arg(long, default_value = "4.4.0")]
    kafka: String,
    /// Keep the default timeouts of sessions and elections, instead of short ones
    #[arg(long)]
    usual_timeouts: bool,
}

impl ChaosOptions {
    /// The settings of every node. Those from the command line come last, so they override the others.
    pub(crate) fn settings(&self) -> Vec<String> {
        let soon = SOON.iter().filter(|_| !self.usual_timeouts).map(|one| one.to_string());
        soon.chain(self.run.settings.clone()).collect()
    }

    /// Whether topics are created and deleted during the run.
    pub(crate) fn churns(&self) -> bool {
        !self.run.control && self.layouts.iter().all(|layout| layout.split(',').count() >= 3)
    }

    /// The nodes of a layout. Downloads Kafka if a node needs it.
    pub(crate) fn node_specs(&self, layout: &str) -> Result<Vec<NodeSpec>, String> {
        layout.split(',').map(|word| self.node_spec(word)).collect()
    }

    fn node_spec(&self, word: &str) -> Result<NodeSpec, String> {
        let (name, roles) = word.split_once(':').unwrap_or((word, "bc"));
        let software = match name {
            "ottla" => {
                let binary = self.run.binary.clone().ok_or("there is no binary of Ottla")?;
                Software::Ottla { binary }
            }
            "kafka" => Software::Kafka { libs: kafka::jars(&self.kafka)? },
            _ => return Err(format!("{name} is not ottla or kafka")),
        };
        let is_broker = roles.contains('b');
        let is_controller = roles.contains('c');
        if !(is_broker || is_controller) || roles.len() > 2 {
            return Err(format!("{word}: roles are b, c or both"));
        }
        let has_two_directories = self.acts.contains(&Disturbance::Shift);
        if has_two_directories && name != "ottla" {
            return Err("shift is for clusters of Ottla alone".to_string());
        }
        Ok(NodeSpec { software, is_broker, is_controller, has_two_directories })
    }

    /// Builds and downloads programs while the task still has access to a network. Afterwards `binary` and
    /// `upgrade_from` are absolute paths.
    pub(crate) fn install(&mut self) -> Result<(), String> {
        drivers::install(&self.run.clients)?;
        let needs_ottla = self.layouts.iter().any(|layout| layout.contains("ottla"));
        if needs_ottla || self.run.binary.is_some() {
            self.run.binary = Some(harness::ottla_binary(self.run.binary.as_ref())?);
        }
        if let Some(released) = &self.upgrade_from {
            self.upgrade_from = Some(released::binary(&released.display().to_string())?);
        }
        for layout in &self.layouts {
            self.node_specs(layout)?;
        }
        Ok(())
    }
}
