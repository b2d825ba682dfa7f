//! Runs many seeds, one after the other. Shows progress, and prints the command that repeats a failure.

use std::io::{IsTerminal, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::checkers::Violation;
use crate::node::Flush;
use crate::scenarios::swarm::{Focus, TierCounts};
use crate::scenarios::{
    ScenarioReport, balance, controller, group_life, log_life, log_power_cut, overload, partition,
    power_cut, quorum, stops, swarm,
};

/// The scenario to simulate, which may cover only a part of the system. It is chosen with `--height`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scenario {
    /// The whole broker, with clients on the network.
    Broker,
    /// The log alone.
    Log,
    /// The log alone, with all of its operations (append, read, truncate, delete) and all disk faults.
    LogLife,
    /// One shard of the group coordinator alone.
    GroupLife,
    /// The state machines of a metadata quorum alone.
    Quorum,
    /// The state machines of one partition alone.
    Partition,
    /// The controller's state machine alone.
    Controller,
    /// A cluster with this many nodes, and all kinds of faults.
    Swarm(u8),
    /// Like `Swarm`, with transactional clients.
    Transactions(u8),
    /// Like `Swarm`, with consumer groups of KIP-848.
    Consumers(u8),
    /// Like `Swarm`, with compaction and transactions.
    Compaction(u8),
    /// Like `Swarm`, with the workers of a share group.
    Queues(u8),
    /// A cluster whose operator replaces, restores and mixes up disks, and moves replicas.
    Operator(u8),
    /// Like `Swarm` or `Operator`, with tiered topics and an object store that fails.
    Tier(u8),
    /// A cluster with the balancer on, in which a broker joins, one dies and a disk fills.
    Balance,
    /// A cluster with the balancer on, whose brokers have unequal disks and links.
    Unequal,
    /// A cluster whose nodes are stopped cleanly and started again, under a producer with acks=1.
    Stops,
    /// A cluster whose nodes are starved by their clients, and whose lookups are slow.
    Overload,
}

impl Scenario {
    fn arguments(self) -> String {
        match self {
            Scenario::Broker => "broker".to_owned(),
            Scenario::Log => "log".to_owned(),
            Scenario::LogLife => "log-life".to_owned(),
            Scenario::GroupLife => "group-life".to_owned(),
            Scenario::Quorum => "quorum".to_owned(),
            Scenario::Partition => "partition".to_owned(),
            Scenario::Controller => "controller".to_owned(),
            Scenario::Balance => "balance".to_owned(),
            Scenario::Unequal => "unequal".to_owned(),
            Scenario::Stops => "stops".to_owned(),
            Scenario::Overload => "overload".to_owned(),
            Scenario::Swarm(nodes) => format!("swarm --nodes {nodes}"),
            Scenario::Transactions(nodes) => format!("transactions --nodes {nodes}"),
            Scenario::Compaction(nodes) => format!("compaction --nodes {nodes}"),
            Scenario::Queues(nodes) => format!("queues --nodes {nodes}"),
            Scenario::Operator(nodes) => format!("operator --nodes {nodes}"),
            Scenario::Tier(nodes) => format!("tier --nodes {nodes}"),
            Scenario::Consumers(nodes) => format!("consumers --nodes {nodes}"),
        }
    }
}

/// Seeds to run, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunPlan {
    pub start: u64,
    pub seeds: u64,
    pub flush: Flush,
    pub scenario: Scenario,
    /// Print each seed's figures.
    pub verbose: bool,
    /// Print one line per seed to standard output, for programs, and continue after a failure.
    pub each: bool,
}

/// Totals of the seeds, and the first failure.
#[derive(Debug, Clone, Default)]
pub struct SeedSummary {
    pub seeds: u64,
    pub acknowledged: usize,
    pub read_back: usize,
    pub cuts: u32,
    pub kills: u32,
    pub tiered: TierCounts,
    /// The first seed that failed, with its report.
    pub failed: Option<(u64, ScenarioReport)>,
}

/// Runs seeds until one fails, or all of them with `each`.
pub fn run(plan: &RunPlan) -> SeedSummary {
    let mut summary = SeedSummary::default();
    let is_terminal = std::io::stderr().is_terminal() && !plan.each;
    for seed in plan.start..plan.start + plan.seeds {
        let report = run_one(seed, plan);
        summary.seeds += 1;
        summary.acknowledged += report.acknowledged;
        summary.read_back += report.read_back;
        summary.cuts += report.cuts;
        summary.kills += report.kills;
        summary.tiered += report.tiered;
        if plan.each {
            println!("{}", row(seed, &report));
        } else if plan.verbose {
            eprintln!("{}", line(seed, &report));
        } else if is_terminal {
            eprint!("\rseed {seed}: {} of {} seeds", summary.seeds, plan.seeds);
            let _ = std::io::stderr().flush();
        }
        if !report.violations.is_empty() && summary.failed.is_none() {
            summary.failed = Some((seed, report));
            if !plan.each {
                break;
            }
        }
    }
    if is_terminal && !plan.verbose {
        eprintln!();
    }
    summary
}

/// Runs one seed. A panic counts as a violated invariant.
fn run_one(seed: u64, plan: &RunPlan) -> ScenarioReport {
    let swarm =
        |nodes: u8, focus| from_swarm(swarm::run_with(seed, usize::from(nodes), plan.flush, focus));
    let run_scenario = || match plan.scenario {
        Scenario::Broker => power_cut::run(seed, plan.flush),
        Scenario::Log => log_power_cut::run(seed, plan.flush),
        Scenario::LogLife => from_life(log_life::run(seed)),
        Scenario::GroupLife => from_group(group_life::run(seed)),
        Scenario::Quorum => from_quorum(quorum::run(seed)),
        Scenario::Partition => from_partition(partition::run(seed)),
        Scenario::Controller => from_controller(controller::run(seed)),
        Scenario::Balance => balance::run(seed, plan.flush),
        Scenario::Unequal => balance::run_unequal(seed, plan.flush),
        Scenario::Stops => stops::run(seed, plan.flush),
        Scenario::Overload => overload::run(seed, plan.flush),
        Scenario::Swarm(nodes) => swarm(nodes, Focus::Records),
        Scenario::Transactions(nodes) => swarm(nodes, Focus::Transactions),
        Scenario::Consumers(nodes) => swarm(nodes, Focus::Consumers),
        Scenario::Compaction(nodes) => swarm(nodes, Focus::Compaction),
        Scenario::Queues(nodes) => swarm(nodes, Focus::Queues),
        Scenario::Operator(nodes) => swarm(nodes, Focus::Operator),
        Scenario::Tier(nodes) => swarm(nodes, Focus::Tier),
    };
    catch_unwind(AssertUnwindSafe(run_scenario)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let text = text.unwrap_or_default();
        let violations = vec![Violation { promise: "assertion", text }];
        ScenarioReport { violations, ..ScenarioReport::default() }
    })
}

fn violations(found: Vec<ottla_judge::Violation>) -> Vec<Violation> {
    let convert = |ottla_judge::Violation { promise, text }| Violation { promise, text };
    found.into_iter().map(convert).collect()
}

fn from_group(group: group_life::GroupLifeOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(group.violations),
        acknowledged: group.records,
        kills: group.crashes,
        took_ms: group.took_ms,
        ..ScenarioReport::default()
    }
}

fn from_quorum(quorum: quorum::QuorumOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(quorum.violations),
        acknowledged: quorum.committed,
        cuts: quorum.crashes,
        took_ms: quorum.took_ms,
        steps: quorum.steps,
        choice: quorum.choice,
        trace_hash: quorum.trace_hash,
        ..ScenarioReport::default()
    }
}

fn from_partition(partition: partition::PartitionOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(partition.violations),
        acknowledged: partition.acknowledged,
        cuts: partition.crashes,
        took_ms: partition.took_ms,
        steps: partition.steps,
        choice: partition.choice,
        trace_hash: partition.trace_hash,
        ..ScenarioReport::default()
    }
}

fn from_controller(controller: controller::ControllerOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(controller.violations),
        acknowledged: controller.records,
        took_ms: controller.took_ms,
        choice: controller.choice,
        trace_hash: controller.trace_hash,
        ..ScenarioReport::default()
    }
}

fn from_swarm(swarm: swarm::SwarmOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(swarm.violations),
        acknowledged: swarm.acknowledged,
        observed: swarm.observed,
        read_back: swarm.read_back,
        cuts: swarm.cuts,
        kills: swarm.kills,
        tiered: swarm.tiered,
        took_ms: swarm.took_ms,
        steps: swarm.steps,
        choice: swarm.choice,
        trace_hash: swarm.trace_hash,
    }
}

fn from_life(life: log_life::LogLifeOutcome) -> ScenarioReport {
    ScenarioReport {
        violations: violations(life.violations),
        acknowledged: life.acknowledged,
        observed: life.observed,
        read_back: life.read_back,
        cuts: life.cuts,
        kills: life.kills,
        took_ms: life.took_ms,
        trace_hash: life.trace_hash,
        ..ScenarioReport::default()
    }
}

/// The command that repeats one seed.
pub fn replay(seed: u64, plan: &RunPlan) -> String {
    let scenario = plan.scenario.arguments();
    let flush = plan.flush.name();
    format!("cargo run -p ottla-sim -- run --height {scenario} --flush {flush} --seed {seed}")
}

/// The result of one seed as a line of tab-separated values for programs, with the first violated invariant at the end.
fn row(seed: u64, report: &ScenarioReport) -> String {
    let numbers = [
        seed,
        report.took_ms,
        report.steps,
        report.acknowledged as u64,
        report.read_back as u64,
        u64::from(report.cuts),
        u64::from(report.kills),
    ];
    let mut row = numbers.map(|number| number.to_string()).join("\t");
    let first = report.violations.first();
    let first = first
        .map_or_else(String::new, |violation| violation.to_string().replace(['\n', '\t'], " "));
    row.push_str(&format!("\t{:016x}\t{first}", report.trace_hash));
    row
}

/// The result of one seed as a human-readable line.
pub fn line(seed: u64, report: &ScenarioReport) -> String {
    let mut line = format!(
        "seed {seed}: {} acknowledged, {} observed, {} read back, {} power cuts, {} kills, {} ms",
        report.acknowledged,
        report.observed,
        report.read_back,
        report.cuts,
        report.kills,
        report.took_ms
    );
    line.push_str(&format!(", {} steps, trace {:016x}", report.steps, report.trace_hash));
    if report.tiered != TierCounts::default() {
        line.push_str(&format!("\n  {}", report.tiered));
    }
    if !report.choice.is_empty() {
        line.push_str(&format!("\n  {}", report.choice));
    }
    line
}
