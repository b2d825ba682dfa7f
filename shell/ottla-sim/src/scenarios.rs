//! Scenarios. Each builds a simulated system from a seed, injects faults, and returns the violations that its checkers
//! report.

pub mod balance;
pub mod controller;
pub mod group_life;
pub mod log_life;
pub mod log_power_cut;
pub mod overload;
pub mod partition;
pub mod power_cut;
pub mod quorum;
pub mod stops;
pub mod swarm;

use ottla_env::sim::Sim;

use crate::checkers::{Violation, check};
use crate::history::{ClientHistory, FinalState};

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct ScenarioReport {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Numbers of records that were acknowledged, read by consumers, and read back at the end.
    pub acknowledged: usize,
    pub observed: usize,
    pub read_back: usize,
    pub cuts: u32,
    pub kills: u32,
    pub tiered: swarm::TierCounts,
    /// Virtual time of the run.
    pub took_ms: u64,
    /// The number of times that tasks were polled, if the scenario counts that.
    pub steps: u64,
    /// Options that the seed chose.
    pub choice: String,
    /// Hash of the run's events: equal for equal runs.
    pub trace_hash: u64,
}

/// Compares the final state with the history.
fn report(sim: &Sim, history: &ClientHistory, ending: &FinalState) -> ScenarioReport {
    ScenarioReport {
        violations: check(history, ending),
        acknowledged: history.acknowledged_count(),
        observed: history.observed_count(),
        read_back: ending.partitions.values().map(|end| end.records.len()).sum(),
        cuts: history.cuts,
        kills: history.kills,
        tiered: swarm::TierCounts::default(),
        took_ms: sim.now().as_millis(),
        steps: sim.steps(),
        choice: String::new(),
        trace_hash: sim.trace_hash(),
    }
}
