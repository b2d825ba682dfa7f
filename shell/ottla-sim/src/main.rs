//! `ottla-sim run`: runs scenarios for many seeds, or repeats one seed.

#![allow(clippy::disallowed_macros)]

use std::process::ExitCode;

use ottla_sim::log;
use ottla_sim::node::Flush;
use ottla_sim::runner::{RunPlan, Scenario, replay, run};

/// The same allocator as in the broker's binary. Simulations make many small, short-lived allocations.
#[global_allocator]
static ALLOCATOR: ottla_env::os::OsAllocator = ottla_env::os::OsAllocator;

const USAGE: &str =
    "usage: ottla-sim run [--seeds N] [--start S] [--seed X] [--height H] [--nodes N]
                     [--flush wal|none] [--plant NAME] [--each] [--log LEVEL] [-v]
       ottla-sim plants [--seeds N] [--short] [--only NAME]   (with the feature `planted`)

  --seeds N   number of seeds (100)
  --start S   first seed (0)
  --seed X    run only this seed, and print its figures
  --height H  scenario. swarm: whole clusters with all kinds of faults; transactions, consumers,
              compaction, queues: the same with transactional clients, groups of KIP-848, the log
              cleaner, or the workers of a share group;
              tier: one of these or operator, with tiered topics and an object store that fails;
              operator: clusters whose operator replaces, restores and mixes up disks, and moves replicas;
              balance: clusters with the balancer on, in which a broker joins, one dies and a disk fills;
              unequal: the same with unequal disks and links, retention, bursts, and racks that are set one by one;
              stops: rolling restarts and full stops, under a producer with acks=1;
              overload: nodes that their clients starve, and slow lookups;
              quorum, partition, controller: state machines alone; broker: one broker with power cuts;
              log, log-life: the log alone; group-life: one shard of consumer groups alone
  --nodes N   number of nodes for swarm, transactions, consumers, compaction, queues, operator and tier (1)
  --flush M   ottla.flush: wal (no record may be lost) or none (losses are reported)
  --plant P   activate this planted bug (with the feature `planted`)
  --each      print one line per seed for programs, and continue after a failure
  --log LEVEL print the brokers' log from this level up (info, debug), with machine and time
  -v          print each seed's figures";

/// Maximum number of violations to print for a failed seed.
const PRINTED_MAX: usize = 20;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|first| first == "plants") {
        return plants(&args[1..]);
    }
    if args.iter().any(|word| word == "--help" || word == "-h") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let plan = match parse(&args) {
        Ok(plan) => plan,
        Err(text) => {
            eprintln!("{text}\n\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    let summary = run(&plan);
    println!(
        "{} seeds, {} records acknowledged, {} read back, {} power cuts, {} kills",
        summary.seeds, summary.acknowledged, summary.read_back, summary.cuts, summary.kills
    );
    if matches!(plan.scenario, Scenario::Tier(_)) {
        println!("{}", summary.tiered);
    }
    let Some((seed, report)) = summary.failed else { return ExitCode::SUCCESS };
    for violation in report.violations.iter().take(PRINTED_MAX) {
        println!("  {violation}");
    }
    if report.violations.len() > PRINTED_MAX {
        println!("  and {} more", report.violations.len() - PRINTED_MAX);
    }
    println!("seed {seed} failed; repeat it with: {}", replay(seed, &plan));
    ExitCode::FAILURE
}

#[cfg(not(feature = "planted"))]
fn plants(_args: &[String]) -> ExitCode {
    eprintln!(
        "this build has no planted bugs; run cargo run -p ottla-sim --features planted -- plants"
    );
    ExitCode::from(2)
}

/// Runs the subcommand `plants [--seeds N] [--short] [--only NAME]`, which checks that the simulations detect deliberately injected
/// bugs.
#[cfg(feature = "planted")]
fn plants(args: &[String]) -> ExitCode {
    let mut hunt = ottla_sim::plants::PlantSearch { seeds: 1000, short: false, only: None };
    let mut args = args.iter();
    while let Some(flag) = args.next() {
        let value = if flag == "--short" { None } else { args.next() };
        match (flag.as_str(), value.map(|value| (value, value.parse()))) {
            ("--short", _) => hunt.short = true,
            ("--seeds", Some((_, Ok(seeds)))) => hunt.seeds = seeds,
            ("--only", Some((name, _))) => hunt.only = Some(name.clone()),
            _ => {
                eprintln!(
                    "unknown or incomplete flag {flag}: use --seeds N, --short or --only NAME"
                );
                return ExitCode::from(2);
            }
        }
    }
    if ottla_sim::plants::search_all(&hunt) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(args: &[String]) -> Result<RunPlan, String> {
    let mut plan = RunPlan {
        start: 0,
        seeds: 100,
        flush: Flush::Wal,
        scenario: Scenario::Broker,
        verbose: false,
        each: false,
    };
    let mut nodes = 1;
    let mut args = args.iter();
    if args.next().map(String::as_str) != Some("run") {
        return Err("the command is `run`".to_owned());
    }
    while let Some(flag) = args.next() {
        match flag.as_str() {
            "-v" => plan.verbose = true,
            "--each" => plan.each = true,
            "--seeds" => plan.seeds = number(flag, args.next())?,
            "--start" => plan.start = number(flag, args.next())?,
            "--seed" => {
                (plan.start, plan.seeds, plan.verbose) = (number(flag, args.next())?, 1, true);
            }
            "--nodes" => {
                let number = number(flag, args.next())?;
                nodes =
                    u8::try_from(number).map_err(|_| format!("--nodes {number}: at most 255"))?;
            }
            "--log" => log_down_to(value(flag, args.next())?)?,
            "--flush" => plan.flush = flush(value(flag, args.next())?)?,
            "--plant" => plant(value(flag, args.next())?)?,
            "--height" => plan.scenario = scenario(value(flag, args.next())?)?,
            _ => return Err(format!("unknown flag {flag}")),
        }
    }
    if let Scenario::Swarm(of)
    | Scenario::Transactions(of)
    | Scenario::Consumers(of)
    | Scenario::Queues(of)
    | Scenario::Operator(of)
    | Scenario::Tier(of)
    | Scenario::Compaction(of) = &mut plan.scenario
    {
        *of = nodes.max(1);
    }
    plan.seeds = plan.seeds.min(u64::MAX - plan.start);
    Ok(plan)
}

fn value<'a>(flag: &str, word: Option<&'a String>) -> Result<&'a str, String> {
    word.map(String::as_str).ok_or_else(|| format!("{flag} needs a value"))
}

fn number(flag: &str, word: Option<&String>) -> Result<u64, String> {
    let word = value(flag, word)?;
    word.parse().map_err(|error| format!("{flag} {word}: {error}"))
}

#[cfg(feature = "planted")]
fn plant(word: &str) -> Result<(), String> {
    let mut all = ottla_plant::Plant::ALL.iter();
    let plant = all.find(|plant| plant.name() == word);
    let plant = plant.ok_or_else(|| format!("--plant {word}: no planted bug has this name"))?;
    ottla_plant::activate(Some(*plant));
    Ok(())
}

#[cfg(not(feature = "planted"))]
fn plant(_word: &str) -> Result<(), String> {
    Err("this build has no planted bugs".to_owned())
}

fn log_down_to(word: &str) -> Result<(), String> {
    let level = word.parse().map_err(|_| format!("--log {word}: not a level"))?;
    log::install(Some(level));
    Ok(())
}

fn flush(word: &str) -> Result<Flush, String> {
    match word {
        "wal" => Ok(Flush::Wal),
        "none" => Ok(Flush::None),
        _ => Err(format!("--flush is wal or none, not {word}")),
    }
}

fn scenario(word: &str) -> Result<Scenario, String> {
    match word {
        "broker" => Ok(Scenario::Broker),
        "log" => Ok(Scenario::Log),
        "log-life" => Ok(Scenario::LogLife),
        "group-life" => Ok(Scenario::GroupLife),
        "quorum" => Ok(Scenario::Quorum),
        "partition" => Ok(Scenario::Partition),
        "controller" => Ok(Scenario::Controller),
        "balance" => Ok(Scenario::Balance),
        "unequal" => Ok(Scenario::Unequal),
        "stops" => Ok(Scenario::Stops),
        "overload" => Ok(Scenario::Overload),
        "swarm" => Ok(Scenario::Swarm(1)),
        "transactions" => Ok(Scenario::Transactions(1)),
        "consumers" => Ok(Scenario::Consumers(1)),
        "compaction" => Ok(Scenario::Compaction(1)),
        "queues" => Ok(Scenario::Queues(1)),
        "operator" => Ok(Scenario::Operator(1)),
        "tier" => Ok(Scenario::Tier(1)),
        _ => Err(format!(
            "--height is swarm, transactions, consumers, compaction, queues, operator, tier, balance, unequal, \
             stops, overload, quorum, partition, controller, broker, log, log-life or group-life, not {word}"
        )),
    }
}
