//! `cargo xtask faults`: makes each system call of the real binary on its data fail in turn while the process goes on, and checks
//! its guarantees: acknowledged records are there once and in order, a node that cannot continue ends and names the file, and
//! nothing waits forever. Every round has the same load.
//!
//! A round runs the node with one failing call, and a campaign is the series of all rounds. The load is the fixed client workload
//! in `conformance/loads`.

mod life;
mod listener;
mod inject;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use inject::{CallFault, CallKind, InjectedError};
use life::{FaultRound, FaultWorld, NodeRun, RunOutcome};

use crate::files;

const CALLS: &str = "\
CALL is one of open, stat, list, read, write, sync, writeback, truncate, allocate, lock, rename, remove, mkdir.
Without --only and --at, the first sixteen of equal calls fail in turn, then ever fewer: filling a file with zeroes
takes thousands.";

/// Each of the first so many calls of one kind is made to fail once. After that, only calls whose number is a power of two are.
const ALIKE_MAX: usize = 16;

/// The faults are tried in several passes over all calls. Each pass takes only one in this many.
const STEP: usize = 17;

#[derive(clap::Parser)]
#[command(after_help = CALLS)]
pub(crate) struct FaultOptions {
    /// The run in which the call fails; both by default
    #[arg(long)]
    life: Option<NodeRun>,
    /// Only these calls, such as write:/wal/ or *:meta.properties; numbers in paths are written N
    #[arg(long, value_name = "CALL:PART")]
    only: Option<String>,
    /// Only the N-th of them
    #[arg(long, value_name = "N")]
    at: Option<usize>,
    /// List the calls, and let none fail
    #[arg(long)]
    list: bool,
    /// EIO, ENOSPC, EMFILE, ..., late:EIO (the call is carried out, then reports an error), short (half a write),
    /// sleep:MS; by default, errors that fit the call, in turn
    #[arg(long, value_parser = InjectedError::parse)]
    error: Option<InjectedError>,
    /// Only every K-th call
    #[arg(long, value_name = "K", default_value_t = 1)]
    every: usize,
    /// Chooses errors, and the first call for --every
    #[arg(long, default_value_t = 1)]
    seed: usize,
    /// Start no further round after this time
    #[arg(long)]
    seconds: Option<u64>,
    /// The broker; built with --release by default
    #[arg(long)]
    binary: Option<PathBuf>,
    /// A setting of the broker; repeat for more
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Keep the last round's data and logs
    #[arg(long)]
    keep: bool,
    /// Succeed without doing anything if the machine does not allow watching a program's calls
    #[arg(long)]
    if_possible: bool,
}

/// Results for one kind of call and error.
#[derive(Default)]
struct FaultTally {
    outcomes: BTreeMap<RunOutcome, usize>,
    missed: usize,
    broken: usize,
}

/// Runs the campaign.
pub(crate) fn run(options: &FaultOptions) -> Result<(), String> {
    if let Err(reason) = inject::probe() {
        let text = format!("this machine does not allow watching the calls of a program: {reason}");
        if !options.if_possible {
            return Err(text);
        }
        println!("SKIPPED faults: {text}");
        return Ok(());
    }
    let binary = harness::ottla_binary(options.binary.as_ref())?;
    let client = harness::debug_program("loads", "faults-load")?;
    // The directory's path must be canonical, because the paths of the watched system calls are.
    let folder = files::scratch("faults")?;
    let world = FaultWorld { binary, client, settings: options.settings.clone(), folder };
    let outcome = campaign(options, &world);
    files::delete_unless(options.keep, &world.folder, "data and logs");
    match outcome? {
        0 => Ok(()),
        broken => Err(format!(
            "faults: promises were broken in {broken} rounds; they are listed above as BROKEN"
        )),
    }
}

/// Runs every round. Returns the number of rounds in which a guarantee was violated.
fn campaign(options: &FaultOptions, world: &FaultWorld) -> Result<usize, String> {
    let start = Instant::now();
    let mut tallies: BTreeMap<String, FaultTally> = BTreeMap::new();
    let mut rounds = 0;
    let mut broken = 0;
    let mut plans = Vec::new();
    for life in options.life.map_or(vec![NodeRun::First, NodeRun::Second], |life| vec![life]) {
        let name = life.name();
        let clean = world.run_round(life, None)?;
        if !clean.broken.is_empty() || clean.outcome != RunOutcome::Served {
            let broken = clean.broken;
            return Err(format!("the {name} life fails without an injected error: {broken:?}"));
        }
        if options.list {
            list(life, &clean.seen.calls);
            continue;
        }
        let faults = faults(options, &clean.seen.calls);
        let calls = clean.seen.calls.len();
        let chosen = faults.len();
        println!("{name} life: {calls} calls on its data, {chosen} of them will fail in turn");
        plans.push(faults.into_iter().map(move |fault| (life, fault)));
    }
    // Alternate between the node's two runs, so that a campaign that is cut short has covered both.
    while let Some(at) = (0..plans.len()).max_by_key(|at| plans[*at].len()) {
        let Some((life, fault)) = plans[at].next() else { break };
        // Run at least one round, so that a slow machine does not pass without testing anything.
        if rounds > 0 && options.seconds.is_some_and(|limit| start.elapsed().as_secs() >= limit) {
            break;
        }
        let round = world.run_round(life, Some(fault.clone()))?;
        rounds += 1;
        broken += usize::from(!round.broken.is_empty());
        report(life, &fault, &round);
        let tally = tallies.entry(format!("{} {}", fault.kind.call, fault.error)).or_default();
        tally.broken += usize::from(!round.broken.is_empty());
        match round.seen.failed {
            Some(_) => *tally.outcomes.entry(round.outcome).or_default() += 1,
            None => tally.missed += 1,
        }
    }
    table(&tallies, rounds, broken, start.elapsed());
    Ok(broken)
}

/// Prints the kinds of calls, and how often each occurs.
fn list(life: NodeRun, calls: &[CallKind]) {
    let mut counts: BTreeMap<&CallKind, usize> = BTreeMap::new();
    calls.iter().for_each(|call| *counts.entry(call).or_default() += 1);
    println!("{} life:", life.name());
    counts.iter().for_each(|(kind, count)| println!("{count:>6} {kind}"));
}

/// The faults for one run of the node, each for one call.
fn faults(options: &FaultOptions, calls: &[CallKind]) -> Vec<CallFault> {
    let only = options.only.as_deref().map(CallKind::parse);
    let every = options.every.max(1);
    let mut found = Vec::new();
    for (index, seen) in calls.iter().enumerate() {
        let kind = only.as_ref().unwrap_or(seen);
        // Number the call as the watching thread does: among all calls that match `kind`, which with `--only` may be of several
        // kinds.
        let at = calls[..=index].iter().filter(|call| kind.has(call)).count();
        let is_wanted = match options.at {
            Some(wanted) => at == wanted,
            None => only.is_some() || at <= ALIKE_MAX || at.is_power_of_two(),
        };
        if !kind.has(seen) || !is_wanted {
            continue;
        }
        let likely = likely(&seen.call);
        let error = likely[(found.len() + options.seed) % likely.len()];
        let error = options.error.clone().or_else(|| InjectedError::parse(error).ok());
        found.extend(error.map(|error| CallFault { kind: kind.clone(), at, error }));
    }
    // Order the faults in several passes with large steps, so that a campaign that is cut short has still covered the node's whole
    // run.
    let passes = (0..STEP).flat_map(|first| found.iter().skip(first).step_by(STEP));
    passes.skip(options.seed % every).step_by(every).cloned().collect()
}

/// Errors that this call has on real machines.
fn likely(call: &str) -> &'static [&'static str] {
    match call {
        "open" => &["EMFILE", "EIO", "EACCES", "ENOSPC", "ENOMEM"],
        "write" => &["ENOSPC", "EIO", "short", "late:EIO", "EDQUOT", "sleep:1500"],
        "sync" => &["EIO", "late:EIO", "ENOSPC", "EINTR", "sleep:1500"],
        "truncate" | "allocate" => &["ENOSPC", "EINTR", "EIO"],
        "read" | "list" | "stat" => &["EIO", "ENOMEM", "EINTR"],
        "lock" | "writeback" => &["EIO", "EINTR"],
        _ => &["EIO", "ENOSPC", "EACCES"],
    }
}

/// Prints the violated guarantees of a round, and the options that repeat it.
fn report(life: NodeRun, fault: &CallFault, round: &FaultRound) {
    if round.broken.is_empty() {
        return;
    }
    let CallFault { kind, at, error } = fault;
    println!("BROKEN  --life {} --only '{kind}' --at {at} --error {error}", life.name());
    round.broken.iter().for_each(|text| println!("          {text}"));
    if round.seen.failed.is_none() {
        println!(
            "          the call did not occur in this round, so another cause broke the promise"
        );
    }
}

fn table(tallies: &BTreeMap<String, FaultTally>, rounds: usize, broken: usize, took: Duration) {
    println!(
        "\n{:<24} {:>8} {:>8} {:>8} {:>8} {:>8}",
        "call and error", "served", "ended", "refused", "missed", "BROKEN"
    );
    for (name, tally) in tallies {
        let count = |outcome| tally.outcomes.get(&outcome).copied().unwrap_or(0);
        println!(
            "{name:<24} {:>8} {:>8} {:>8} {:>8} {:>8}",
            count(RunOutcome::Served),
            count(RunOutcome::Ended),
            count(RunOutcome::Refused),
            tally.missed,
            tally.broken
        );
    }
    println!("\n{rounds} rounds in {} s, promises broken in {broken}", took.as_secs());
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn failed(words: &str, calls: &[&str]) -> Vec<String> {
        let options = FaultOptions::parse_from(format!("faults {words}").split_whitespace());
        let calls: Vec<CallKind> = calls.iter().map(|call| CallKind::parse(call)).collect();
        let found = faults(&options, &calls);
        found.iter().map(|fault| format!("{} {} {}", fault.kind, fault.at, fault.error)).collect()
    }

    #[test]
    fn calls_are_numbered_among_all_that_the_pattern_matches() {
        let calls = ["open:/wal/N.wal", "open:/wal/N.wal.tmp", "stat:/wal", "open:/wal/N.wal"];
        let found = failed("--error EIO", &calls);
        let all =
            ["open:/wal/N.wal 1", "open:/wal/N.wal.tmp 1", "stat:/wal 1", "open:/wal/N.wal 3"];
        assert_eq!(found, all.map(|fault| format!("{fault} EIO")));
        assert_eq!(failed("--only open:wal --at 2 --error short", &calls), ["open:wal 2 short"]);
    }

    #[test]
    fn few_of_a_thousand_equal_calls_fail() {
        let calls = ["write:/wal/spare"; 1000];
        assert_eq!(failed("", &calls).len(), ALIKE_MAX + 5);
        assert_eq!(failed("--every 10", &calls).len(), 2);
        assert_eq!(failed("--only write", &calls).len(), 1000);
    }
}
