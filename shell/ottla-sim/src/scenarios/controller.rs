//! Scenario: the controller's state machine alone (`ottla-metadata`). Brokers register, stop sending heartbeats, stop cleanly,
//! and return with or without their disk. Leaders change their ISR, partitions are reassigned, leaders are elected, and
//! controllers die between two records. Every record is checked, and at the end no decision may be missing.

mod invariants;
mod world;

use ottla_env::sim::Random;
use ottla_judge::Violation;

use world::ControllerWorld;

/// Events in one run.
const EVENTS: usize = 120;

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct ControllerOutcome {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Options that the seed chose.
    pub choice: String,
    /// Number of written records.
    pub records: usize,
    /// Virtual time of the run.
    pub took_ms: u64,
    /// Hash of the run's records: equal for equal runs.
    pub trace_hash: u64,
}

/// Runs one seed.
pub fn run(seed: u64) -> ControllerOutcome {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x6374_726c);
    let brokers = [3, 3, 4, 5][random.index(4)];
    let eligible = random.chance(50);
    let choice = format!("{brokers} brokers, eligible leader replicas {eligible}");
    let mut world = ControllerWorld::new(random, brokers, eligible);
    for _ in 0..EVENTS {
        if !world.invariants.has_no_violations() {
            break;
        }
        world.random_event();
    }
    if world.invariants.has_no_violations() {
        world.settle();
        world.check_rest();
    }
    ControllerOutcome {
        choice,
        records: world.records,
        took_ms: world.now_ms.unsigned_abs(),
        trace_hash: world.trace_hash,
        violations: std::mem::take(&mut world.invariants.found),
    }
}
