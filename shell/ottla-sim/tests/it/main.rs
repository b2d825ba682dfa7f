//! Short simulations for `cargo test`. `ottla-sim run` runs longer ones.

mod balance;
mod broker;
mod client;
mod controller;
mod log;
mod queues;
mod scripted_log;
mod scripted_node;
mod overload;
mod stops;
mod swarm;
mod tier;
mod transactions;

use ottla_sim::node::Flush;
use ottla_sim::runner::{RunPlan, Scenario, SeedSummary, replay, run};

/// Runs seeds, all of which must keep every invariant.
fn assert_no_violations(scenario: Scenario, start: u64, seeds: u64) -> SeedSummary {
    let plan = RunPlan { start, seeds, flush: Flush::Wal, scenario, verbose: false, each: false };
    let summary = run(&plan);
    if let Some((seed, report)) = &summary.failed {
        let shown: Vec<String> =
            report.violations.iter().take(10).map(ToString::to_string).collect();
        panic!("{}\nrepeat it with: {}", shown.join("\n"), replay(*seed, &plan));
    }
    let troubles = summary.cuts + summary.kills;
    let did_something = summary.acknowledged > 0 && troubles > 0;
    assert!(did_something, "the runs acknowledged records and had failures: {summary:?}");
    summary
}

/// Runs seeds without flushing. The checkers must detect lost records in one of them.
fn detects_lost_records(scenario: Scenario, seeds: u64) {
    let plan =
        RunPlan { start: 0, seeds, flush: Flush::None, scenario, verbose: false, each: false };
    let (_, report) = run(&plan).failed.expect("ottla.flush=none loses records in a power cut");
    let lost = |violation: &ottla_sim::checkers::Violation| {
        ["acknowledged", "lost"].contains(&violation.promise)
    };
    assert!(report.violations.iter().any(lost), "{:?}", report.violations.first());
}
