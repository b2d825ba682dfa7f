//! The command line.

pub(crate) const USAGE: &str = "usage: cargo xtask differential [NAME..] [OPTION..]

Plays the scripts of conformance/differential/scripts against Ottla and compares each answer with Apache
Kafka's. NAME is the name of a script; * matches any text.

  --kafka HOST:PORT   ask this Kafka instead of using recorded answers
  --record            write Kafka's answers to conformance/differential/recorded (with --kafka)
  --ottla HOST:PORT   test this running Ottla instead of starting one
  --binary PATH       start this binary instead of building one
  --nodes 3           play scripts/cluster against three brokers and a controller (--kafka is then a version)
  --list              only list the scripts
  --show              print every answer
  -o json             print a JSON object instead of text";

#[derive(Debug, Default)]
pub(crate) struct DifferentialOptions {
    pub(crate) names: Vec<String>,
    pub(crate) kafka: Option<String>,
    pub(crate) ottla: Option<String>,
    pub(crate) binary: Option<String>,
    /// The address that accepts commands to stop and start the nodes of Ottla's cluster.
    pub(crate) control: Option<String>,
    /// The address that accepts commands to stop and start the nodes of Kafka's cluster.
    pub(crate) kafka_control: Option<String>,
    pub(crate) record: bool,
    pub(crate) list: bool,
    pub(crate) show: bool,
    pub(crate) json: bool,
}

pub(crate) fn parse(args: impl Iterator<Item = String>) -> Result<DifferentialOptions, String> {
    let mut options = DifferentialOptions::default();
    let mut args = args;
    while let Some(word) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{word} needs a value\n\n{USAGE}"));
        match word.as_str() {
            "--kafka" => options.kafka = Some(value()?),
            "--ottla" => options.ottla = Some(value()?),
            "--binary" => options.binary = Some(value()?),
            // `cargo xtask` passes these two after it has started the clusters.
            "--control" => options.control = Some(value()?),
            "--kafka-control" => options.kafka_control = Some(value()?),
            "--record" => options.record = true,
            "--list" => options.list = true,
            "--show" => options.show = true,
            "-o" => match value()?.as_str() {
                "json" => options.json = true,
                "text" => {}
                other => return Err(format!("unknown output format {other}\n\n{USAGE}")),
            },
            other if other.starts_with('-') => {
                return Err(format!("unknown option {other}\n\n{USAGE}"));
            }
            name => options.names.push(name.to_owned()),
        }
    }
    match options.record && options.kafka.is_none() {
        true => Err(format!("--record needs --kafka\n\n{USAGE}")),
        false => Ok(options),
    }
}

impl DifferentialOptions {
    pub(crate) fn is_cluster(&self) -> bool {
        self.control.is_some()
    }
}
