//! `cargo xtask suites`: runs test suites of other projects against Ottla. `conformance/suites/NAME.sh` fetches and
//! builds a suite, and prints one line per test. `NAME.allow` lists the tests that may fail, each with a reason. A
//! failure that is not listed is an error, and so is a listed test that passes.

mod allow;
mod script;
mod verdict;

use std::path::PathBuf;

use allow::AllowedFailure;
use script::SuiteScript;
use verdict::SuiteVerdict;

use crate::source;

/// Settings of the broker, unless `NAME.settings` overrides them. The suites expect node 0 and four partitions in
/// topics that are created automatically. The delay lets members that start together join the same generation. `{port}`
/// stands for the broker's port.
const SETTINGS: [&str; 4] = [
    "node.id=0",
    "num.partitions=4",
    "group.initial.rebalance.delay.ms=100",
    "advertised.listeners=PLAINTEXT://127.0.0.1:{port}",
];

/// The parsed options.
#[derive(Default)]
struct SuiteOptions {
    names: Vec<String>,
    only: Option<String>,
    short: bool,
    against: Option<String>,
    binary: Option<String>,
    source: Option<PathBuf>,
    json: bool,
}

/// Runs the suites one after the other, each with its own broker, and prints the table.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let options = parse(args)?;
    let mut verdicts = Vec::new();
    for name in &options.names {
        verdicts.push(run_suite(name, &options)?);
    }
    if options.json {
        println!("{}", verdict::json(&verdicts));
    } else {
        println!("{}", verdict::table(&verdicts));
    }
    let faults: usize = verdicts.iter().map(SuiteVerdict::faults).sum();
    if faults == 0 {
        Ok(())
    } else {
        Err(format!("suites: {faults} unexpected failures or stale lines"))
    }
}

fn run_suite(name: &str, options: &SuiteOptions) -> Result<SuiteVerdict, String> {
    let folder = source::root().join("conformance/suites");
    let read = |ending: &str| std::fs::read_to_string(folder.join(format!("{name}.{ending}")));
    let allowed = allow::parse(&read("allow").unwrap_or_default())
        .map_err(|fault| format!("{name}.allow: {fault}"))?;
    let chosen = match (&options.only, options.short) {
        (Some(word), _) => vec![word.clone()],
        (None, true) => words(&read("short").map_err(|error| format!("{name}.short: {error}"))?),
        (None, false) => Vec::new(),
    };
    let script = SuiteScript::new(&folder, name, options.source.clone(), options.json);
    script.prepare()?;
    // With another broker, only failures that Apache Kafka shares are allowed.
    let allowed: Vec<AllowedFailure> = match &options.against {
        Some(_) => allowed.into_iter().filter(AllowedFailure::holds_for_kafka).collect(),
        None => allowed,
    };
    let results = match &options.against {
        Some(address) => script.run(address, &chosen)?,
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

fn parse(args: &[String]) -> Result<SuiteOptions, String> {
    let known = names()?;
    let mut options = SuiteOptions::default();
    let mut rest = args.iter();
    while let Some(word) = rest.next() {
        let mut value = || rest.next().cloned().ok_or_else(|| format!("{word} needs a value"));
        match word.as_str() {
            "--only" => options.only = Some(value()?),
            "--short" => options.short = true,
            "--against" => options.against = Some(value()?),
            "--binary" => options.binary = Some(value()?),
            "--source" => options.source = Some(PathBuf::from(value()?)),
            "-o" => options.json = value()? == "json",
            name if known.iter().any(|suite| suite == name) => options.names.push(word.clone()),
            name => return Err(format!("unknown suite {name}; there are {}", known.join(", "))),
        }
    }
    if options.names.is_empty() {
        options.names = known;
    }
    if options.source.is_some() && options.names.len() != 1 {
        return Err("--source is the directory of one suite: name the suite as well".to_string());
    }
    Ok(options)
}

/// Every suite that has a script, sorted by name.
fn names() -> Result<Vec<String>, String> {
    let folder = source::root().join("conformance/suites");
    let entries = std::fs::read_dir(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let mut names = Vec::new();
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        names.extend(name.strip_suffix(".sh").map(str::to_string));
    }
    names.sort();
    Ok(names)
}
