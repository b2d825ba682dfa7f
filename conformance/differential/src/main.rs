//! `cargo xtask differential`: sends the same requests to Apache Kafka and to Ottla, and compares the responses field by field.
//! `allowed.toml` lists the allowed differences with their reasons.

mod codec;
mod batch;
mod form;
mod script;
mod connection;
mod venue;
mod play;
mod allowed;
mod compare;
mod recorded;
mod crowd;
mod options;
mod report;

use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use allowed::AllowedDifferences;
use crowd::Played;
use harness::{SingleNode, ottla_binary};
use options::DifferentialOptions;
use recorded::Recorded;
use report::{DifferentialReport, ScriptResult};
use script::RequestScript;
use venue::Venue;

/// The settings that Kafka had when its responses were recorded.
const SETTINGS: [&str; 3] = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=5",
    "log.cleaner.backoff.ms=1000",
];
/// Further settings for the scripts of the family `acls`, which run against a node of their own.
const AUTHORIZER: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];
/// Further settings for the families `share-*` and `streams-*`, which have a node of their own. Assignments come at once, locks may
/// be short, and a script can add ACLs that deny access to its own topics and groups.
const QUEUES: [&str; 13] = [
    "node.id=0",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "share.coordinator.state.topic.num.partitions=5",
    "group.consumer.assignment.interval.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.share.assignor.offload.enable=false",
    "group.share.max.size=4",
    "group.share.min.record.lock.duration.ms=1000",
    "group.streams.assignment.interval.ms=0",
    "group.streams.assignor.offload.enable=false",
    "group.streams.initial.rebalance.delay.ms=0",
    "group.streams.max.size=4",
];

fn main() -> ExitCode {
    match options::parse(std::env::args().skip(1)).and_then(|options| run(&options)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all differences are allowed.
fn run(options: &DifferentialOptions) -> Result<bool, String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let allowed = AllowedDifferences::load(&folder.join("allowed.toml"), options.is_cluster())?;
    let place = |name: &str| match options.is_cluster() {
        true => folder.join(name).join("cluster"),
        false => folder.join(name),
    };
    let all = script::load(&place("scripts"), &folder.join("forms"))?;
    let chosen: Vec<&RequestScript> =
        all.iter().filter(|script| options.wants(&script.name)).collect();
    if options.list {
        chosen.iter().for_each(|script| println!("{}", script.name));
        return Ok(true);
    }
    if chosen.is_empty() {
        return Err("no script has this name: see --list".to_owned());
    }
    let start = Instant::now();
    let records = place("recorded");
    let mut recorded = recorded::load(&records)?;
    let (kafka, ottla) = play_both(options, &chosen)?;
    let mut rows = Vec::new();
    for script in &chosen {
        let asked = kafka.as_ref().and_then(|played| played.get(&script.name).cloned());
        let kept = || recorded.get(&script.name).cloned().ok_or("not recorded".to_owned());
        let answers = asked.unwrap_or_else(kept);
        let own = ottla.get(&script.name).cloned().unwrap_or(Err("not played".to_owned()));
        rows.push(ScriptResult::judge(&script.name, answers, own, &allowed));
    }
    if options.record {
        remember(&mut recorded, &rows, &all, options, &records)?;
    }
    let whole = options.names.is_empty();
    let stale = if whole { allowed.stale(options.is_cluster()) } else { Vec::new() };
    let report = DifferentialReport { rows, stale, seconds: start.elapsed().as_secs_f64() };
    report.print(options);
    Ok(report.is_good())
}

/// Plays the scripts against Ottla, and against Kafka if an address is given.
fn play_both(
    options: &DifferentialOptions,
    chosen: &[&RequestScript],
) -> Result<(Option<Played>, Played), String> {
    let control = options.kafka_control.as_deref();
    let theirs = options.kafka.as_deref().map(|address| Venue::new(address, control));
    std::thread::scope(|scope| {
        let kafka = theirs
            .as_ref()
            .map(|venue| scope.spawn(move || crowd::play_all(chosen, venue, "kafka")));
        let ottla = play_ottla(options, chosen);
        Ok((kafka.map(|kafka| kafka.join().unwrap_or_default()), ottla?))
    })
}

fn play_ottla(options: &DifferentialOptions, chosen: &[&RequestScript]) -> Result<Played, String> {
    if let Some(address) = &options.ottla {
        return Ok(crowd::play_all(
            chosen,
            &Venue::new(address, options.control.as_deref()),
            "ottla",
        ));
    }
    let binary = ottla_binary(options.binary.as_ref())?;
    let mut played = Played::new();
    for more in [&[][..], &AUTHORIZER, &QUEUES] {
        let scripts: Vec<&RequestScript> =
            chosen.iter().copied().filter(|script| further_settings(script) == more).collect();
        if !scripts.is_empty() {
            let node = SingleNode::temporary(&binary, &[&SETTINGS[..], more].concat())?;
            played.extend(crowd::play_all(&scripts, &Venue::new(&node.address, None), "ottla"));
        }
    }
    Ok(played)
}

fn further_settings(script: &RequestScript) -> &'static [&'static str] {
    match script.family() {
        "acls" => &AUTHORIZER,
        family if script.is_about_shares() || family.starts_with("streams-") => &QUEUES,
        _ => &[],
    }
}

/// Records Kafka's responses. Removes those of scripts that do not exist.
fn remember(
    recorded: &mut Recorded,
    rows: &[ScriptResult],
    all: &[RequestScript],
    options: &DifferentialOptions,
    folder: &Path,
) -> Result<(), String> {
    for row in rows {
        if let Some(answers) = &row.kafka {
            recorded.insert(row.script.clone(), answers.clone());
        }
    }
    recorded.retain(|name, _| all.iter().any(|script| script.name == *name));
    let mut families: Vec<&str> = all
        .iter()
        .filter(|script| options.wants(&script.name))
        .map(|script| script.family())
        .collect();
    families.sort_unstable();
    families.dedup();
    recorded::save(folder, recorded, &families)
}

impl DifferentialOptions {
    fn wants(&self, script: &str) -> bool {
        let named = |name: &String| {
            allowed::text_matches(name, script) || script.starts_with(&format!("{name}/"))
        };
        self.names.is_empty() || self.names.iter().any(named)
    }
}
