//! Scenario: the replication state machines of one partition alone (`ottla-replica`). Leaders and followers crash, fall behind, are
//! disconnected and return. The controller is a model whose decisions are correct but arrive late. Every invariant is checked at
//! each step. At the end, without faults, the partition must recover and all replicas must have the same log.

mod controller;
mod disk;
mod node;
mod faults;
mod watchers;
mod world;

use ottla_env::sim::Random;
use ottla_judge::Violation;

use world::{PartitionConditions, PartitionWorld};

/// Time for recovery after the last fault.
const RECOVERY_MS: i64 = 60_000;

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct PartitionOutcome {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Options that the seed chose.
    pub choice: String,
    /// Number of acknowledged records.
    pub acknowledged: usize,
    pub crashes: u32,
    /// Virtual time of the run.
    pub took_ms: u64,
    pub steps: u64,
    /// Hash of the run's events: equal for equal runs.
    pub trace_hash: u64,
}

/// Runs one seed.
pub fn run(seed: u64) -> PartitionOutcome {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x7061_7274);
    let replicas = [2, 3, 3, 3, 5][random.index(5)];
    let min_insync = random.between(1, 2) as usize;
    let conditions = PartitionConditions::new(&mut random);
    let mut faults = faults::PartitionTrouble::new(&mut random);
    let choice =
        format!("{replicas} replicas, min {min_insync} in sync, {conditions:?}, {faults:?}");
    let mut world = PartitionWorld::new(random, replicas, min_insync, conditions);
    faults.make(&mut world);
    if world.watchers.has_no_violations() {
        recover(&mut world);
    }
    PartitionOutcome {
        choice,
        acknowledged: world.watchers.acknowledged(),
        crashes: world.crashes,
        took_ms: world.now_ms.unsigned_abs(),
        steps: world.steps,
        trace_hash: world.trace_hash(),
        violations: std::mem::take(&mut world.watchers.found),
    }
}

/// Ends all faults. There must then be a leader, all replicas must be in sync, and a new record must reach all of them.
fn recover(world: &mut PartitionWorld) {
    world.conditions = PartitionConditions::QUIET;
    world.cut.clear();
    let all: Vec<i32> = world.nodes.keys().copied().collect();
    for id in &all {
        world.resume(*id);
        world.start(*id);
    }
    world.run(RECOVERY_MS / 2);
    let Some(leader) = world.leader() else {
        return world
            .watchers
            .liveness("the partition has no leader after all faults ended".to_owned());
    };
    world.produce(leader, 2);
    world.run(RECOVERY_MS / 2);
    if !world.watchers.has_no_violations() {
        return;
    }
    let isr = world.controller.state.isr.len();
    if isr != all.len() {
        let parts: Vec<String> = all.iter().map(|id| world.part_of(*id)).collect();
        let text = format!(
            "{isr} of {} replicas are in sync after all faults ended: {}",
            all.len(),
            parts.join("; ")
        );
        return world.watchers.liveness(text);
    }
    world.check_the_end();
}
