//! `cargo xtask suites`: runs test suites of other projects against Ottla. `conformance/suites/NAME.sh` fetches and
//! builds a suite, and prints one line per test. `NAME.allow` lists the tests that may fail, each with a reason. A
//! failure that is not listed is an error, and so is a listed test that passes.

mod allow;
mod script;
mod verdict;

use std::path::{Path, PathBuf};

use allow::AllowedFailure;
use script::SuiteScript;
use verdict::SuiteVerdict;

use crate::{files, source};

/// Settings of the broker, unless `NAME.settings` overrides them. The suites expect node 0 and four partitions in
/// topics that are created automatically. The delay lets members that start together join the same generation. `{port}`
/// stands for the broker's port.
const SETTINGS: [&str; 4] = [
    "node.id=0",
    "num.partitions=4",
    "group.initial.rebalance.delay.ms=100",
    "advertised.listeners=PLAINTEXT://127.0.0.1:{port}",
];

#[derive(clap::Args)]
pub(crate) struct SuiteOptions {
    /// By default, every suite that has a script
    names: Vec<String>,
    /// Run only the tests that this word chooses
    #[arg(long)]
    only: Option<String>,
    /// Run only the tests in NAME.short
    #[arg(long)]
    short: bool,
    /// Use this running broker
    #[arg(long, value_name = "HOST:PORT")]
    against: Option<String>,
    /// The broker; built with --release by default
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Directory for the source and build of one suite; by default in the user's cache
    #[arg(long)]
    source: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(short, value_name = "json")]
    output: Option<String>,
}

impl SuiteOptions {
    fn is_json(&self) -> bool {
        self.output.as_deref() == Some("json")
    }
}

/// Runs the suites one after the other, each with its own broker, and prints the table.
pub(crate) fn run(options: &SuiteOptions) -> Result<(), String> {
    let folder = source::root().join("conformance/suites");
    let names = crate::choose("suite", &options.names, files::stems(&folder, ".sh")?)?;
    if options.source.is_some() && names.len() != 1 {
        return Err("--source is the directory of one suite: name the suite as well".to_string());
    }
    let verdicts = names.iter().map(|name| run_suite(&folder, name, options));
    let verdicts: Vec<SuiteVerdict> = verdicts.collect::<Result<_, _>>()?;
    if options.is_json() {
        println!("{}", verdict::json(&verdicts));
    } else {
        println!("{}", verdict::table(&verdicts));
    }
    match verdicts.iter().map(SuiteVerdict::faults).sum() {
        0usize => Ok(()),
        faults => Err(format!("suites: {faults} unexpected failures or stale lines")),
    }
}

fn run_suite(folder: &Path, name: &str, options: &SuiteOptions) -> Result<SuiteVerdict, String> {
    let read = |ending: &str| std::fs::read_to_string(folder.join(format!("{name}.{ending}")));
    let mut allowed = allow::parse(&read("allow").unwrap_or_default())
        .map_err(|fault| format!("{name}.allow: {fault}"))?;
    let chosen = match (&options.only, options.short) {
        (Some(word), _) => vec![word.clone()],
        (None, true) => words(&read("short").map_err(|error| format!("{name}.short: {error}"))?),
        (None, false) => Vec::new(),
    };
    let script = SuiteScript::new(folder, name, options.source.clone(), options.is_json());
    script.prepare()?;
    let results = match &options.against {
        Some(address) => {
            // With another broker, only failures that Apache Kafka shares are allowed.
            allowed.retain(AllowedFailure::holds_for_kafka);
            script.run(address, &chosen)?
        }
        None => {
            let binary = harness::ottla_binary(options.binary.as_ref())?;
            let own = read("settings").unwrap_or_default();
            let node = harness::SingleNode::temporary(&binary, &settings(&own))?;
            script.run(&node.address, &chosen)?
        }
    };
    Ok(verdict::judge(name, &results, &allowed, chosen.is_empty()))
}

/// The common settings, then the suite's own. The last value of a key counts.
fn settings(own: &str) -> Vec<&str> {
    let own = own.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    SETTINGS.into_iter().chain(own).collect()
}

/// The first word of each line, without comments.
fn words(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_whitespace().next()).map(str::to_string).collect()
}
