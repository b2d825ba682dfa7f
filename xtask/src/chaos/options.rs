//! Options of `chaos` and `mixed`, and the layouts of their clusters.

use std::path::PathBuf;
use std::time::Duration;

use super::plan::Act;
use crate::cluster::NodeSeat;
use harness::kafka;

use crate::cluster::node::Software;
use crate::released;
use crate::torture::drivers;

pub(crate) const CHAOS: &str = "usage: cargo xtask chaos [OPTIONS]

  --rounds N        number of disturbances (10)
  --seconds S       start no further round after this time
  --seed X          seed that chooses nodes and disturbances (1)
  --acts A,B        use only these disturbances: kill, kill-two, kill-all, power, power-all, restart, pause,
                    unplug, split, mute, ring, flap, move, shift. All but shift by default: with shift, each
                    node has two log directories, and replicas are moved between them
  --layout WORDS    the nodes, as for mixed (ottla,ottla,ottla)
  --measure WHAT    instead of disturbances, measure the time from a kill until writes are acknowledged again.
                    Kills the `leader` of a partition or the `controller`, once per round
  --partitions N    with --measure: number of partitions in the cluster (8)
  --binary PATH     the broker; built with --release by default
  --upgrade-from X  begin with an earlier release, a commit or a binary, and upgrade node by node under load
  --clients A,B     python (librdkafka), java and rust (ottla-client), all by default; or kafkajs, alone
  --rate N          records per second of each of the six producers, roughly (100)
  --set KEY=VALUE   a setting of every node; repeat for more
  --usual-timeouts  keep the default timeouts of sessions and elections, instead of short ones
  --control         all nodes lose power half way, and with `--set ottla.flush=none` also acknowledged
                    records: the judge must notice
  --keep            keep data, logs and history
  -o json           print the result as JSON
Each node has its own network namespace. If the machine does not allow that, disturbances of the network are
left out. Each node also has its own disk (ext4 in a file) that can lose unsynced data. If the machine does not
allow that, no power is cut, and the control cuts bytes off instead.";

pub(crate) const MIXED: &str = "usage: cargo xtask mixed [OPTIONS]

Disturbs clusters of Ottla and Apache Kafka. Takes the options of chaos, and
  --layout WORDS    one word per node: ottla or kafka, then :b for a broker or :c for a controller; both roles
                    by default. Without this option, all of these layouts:
                      kafka,kafka,ottla     kafka,ottla,ottla     kafka,ottla:b,ottla:b     ottla,kafka:b,kafka:b
  --kafka VERSION   version of Apache Kafka (4.4.0)";

/// The clusters of `mixed`.
const LAYOUTS: [&str; 4] =
    ["kafka,kafka,ottla", "kafka,ottla,ottla", "kafka,ottla:b,ottla:b", "ottla,kafka:b,kafka:b"];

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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Measure {
    Leader,
    Controller,
}

/// The parsed options.
pub(crate) struct ChaosOptions {
    pub(crate) rounds: u64,
    pub(crate) limit: Option<Duration>,
    pub(crate) seed: u64,
    pub(crate) acts: Vec<Act>,
    pub(crate) layouts: Vec<String>,
    pub(crate) measure: Option<Measure>,
    pub(crate) partitions: i32,
    pub(crate) binary: Option<PathBuf>,
    /// As given on the command line, until [`ChaosOptions::install`] has found or built the binary.
    pub(crate) upgrade_from: Option<PathBuf>,
    pub(crate) kafka: String,
    pub(crate) clients: Vec<String>,
    pub(crate) rate: u64,
    pub(crate) settings: Vec<String>,
    pub(crate) control: bool,
    pub(crate) keep: bool,
    pub(crate) json: bool,
}

impl ChaosOptions {
    pub(crate) fn parse(args: &[String], mixed: bool) -> Result<ChaosOptions, String> {
        let usage = if mixed { MIXED } else { CHAOS };
        let layouts = if mixed { LAYOUTS.to_vec() } else { vec!["ottla,ottla,ottla"] };
        let mut options = ChaosOptions {
            rounds: 10,
            limit: None,
            seed: 1,
            acts: Act::ALL.to_vec(),
            layouts: layouts.into_iter().map(str::to_string).collect(),
            measure: None,
            partitions: 8,
            binary: None,
            upgrade_from: None,
            kafka: "4.4.0".to_string(),
            clients: drivers::USUAL.map(str::to_string).to_vec(),
            rate: 100,
            settings: Vec::new(),
            control: false,
            keep: false,
            json: false,
        };
        let mut soon = true;
        let mut words = args.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--control" => options.control = true,
                "--keep" => options.keep = true,
                "--usual-timeouts" => soon = false,
                _ => {
                    let value =
                        words.next().ok_or_else(|| format!("{word} needs a value\n{usage}"))?;
                    options.take(word, value).map_err(|error| format!("{error}\n{usage}"))?;
                }
            }
        }
        if soon {
            // Settings of the command line override these.
            options.settings.splice(0..0, SOON.map(str::to_string));
        }
        Ok(options)
    }

    fn take(&mut self, word: &str, value: &str) -> Result<(), String> {
        let number = || value.parse::<u64>().map_err(|_| format!("\"{value}\" is not a number"));
        match word {
            "--rounds" => self.rounds = number()?,
            "--seconds" => self.limit = Some(Duration::from_secs(number()?)),
            "--seed" => self.seed = number()?,
            "--rate" => self.rate = number()?.max(1),
            "--partitions" => {
                self.partitions = i32::try_from(number()?).map_err(|error| error.to_string())?;
            }
            "--acts" => self.acts = acts(value)?,
            "--layout" => self.layouts = vec![value.to_string()],
            "--measure" => {
                self.measure = Some(match value {
                    "leader" => Measure::Leader,
                    "controller" => Measure::Controller,
                    _ => return Err(format!("--measure {value}: not leader or controller")),
                });
            }
            "--binary" => self.binary = Some(PathBuf::from(value)),
            "--upgrade-from" => self.upgrade_from = Some(PathBuf::from(value)),
            "--kafka" => self.kafka = value.to_string(),
            "--clients" => self.clients = clients(value)?,
            "--set" => self.settings.push(value.to_string()),
            "-o" => self.json = value == "json",
            _ => return Err(format!("unknown option {word}")),
        }
        Ok(())
    }

    /// Whether topics are created and deleted during the run.
    pub(crate) fn churns(&self) -> bool {
        !self.control && self.layouts.iter().all(|layout| layout.split(',').count() >= 3)
    }

    /// The nodes of a layout. Downloads Kafka if a node needs it.
    pub(crate) fn seats(&self, layout: &str) -> Result<Vec<NodeSeat>, String> {
        layout.split(',').map(|word| self.seat(word)).collect()
    }

    fn seat(&self, word: &str) -> Result<NodeSeat, String> {
        let (name, roles) = word.split_once(':').unwrap_or((word, "bc"));
        let software = match name {
            "ottla" => {
                let binary = self.binary.clone().ok_or("there is no binary of Ottla")?;
                Software::Ottla { binary }
            }
            "kafka" => Software::Kafka { libs: kafka::jars(&self.kafka)? },
            _ => return Err(format!("{name} is not ottla or kafka")),
        };
        let (is_broker, is_controller) = (roles.contains('b'), roles.contains('c'));
        if !(is_broker || is_controller) || roles.len() > 2 {
            return Err(format!("{word}: roles are b, c or both"));
        }
        let has_two_directories = self.acts.contains(&Act::Shift);
        if has_two_directories && name != "ottla" {
            return Err("shift is for clusters of Ottla alone".to_string());
        }
        Ok(NodeSeat { software, is_broker, is_controller, has_two_directories })
    }

    /// Builds and downloads programs while the task still has access to a network.
    pub(crate) fn install(&mut self) -> Result<(), String> {
        drivers::install(&self.clients)?;
        let needs_ottla = self.layouts.iter().any(|layout| layout.contains("ottla"));
        if needs_ottla || self.binary.is_some() {
            self.binary = Some(harness::ottla_binary(self.binary.as_ref())?);
        }
        if let Some(released) = &self.upgrade_from {
            self.upgrade_from = Some(released::binary(&released.display().to_string())?);
        }
        for layout in &self.layouts {
            self.seats(layout)?;
        }
        Ok(())
    }
}

fn acts(words: &str) -> Result<Vec<Act>, String> {
    words
        .split(',')
        .map(|word| Act::named(word).ok_or_else(|| format!("unknown act {word}")))
        .collect()
}

fn clients(words: &str) -> Result<Vec<String>, String> {
    let clients: Vec<String> = words.split(',').map(str::to_string).collect();
    match clients.iter().find(|client| !drivers::NAMES.contains(&client.as_str())) {
        Some(unknown) => Err(format!("unknown client {unknown}; there are {:?}", drivers::NAMES)),
        None => Ok(clients),
    }
}
