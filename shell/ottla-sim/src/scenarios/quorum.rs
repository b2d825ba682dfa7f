//! Scenario: the state machines of a metadata quorum alone (`ottla-raft`), with millions of steps per minute. The network
//! drops, duplicates, delays and blocks messages, disks lose unsynced data, and every invariant is checked at each step. At the
//! end, without faults, a leader must be elected and all logs must become equal.

mod disk;
mod faults;
mod watchers;
mod world;

use ottla_env::sim::Random;
use ottla_judge::Violation;
use ottla_raft::{NodeId, RoleName};

use faults::QuorumTrouble;
use world::{QuorumConditions, QuorumWorld};

/// The time limits after the last fault: this one for electing a leader, and the next one for its records to reach all replicas.
const ELECTION_MS: i64 = 30_000;
const SPREAD_MS: i64 = 10_000;

/// Result of a run.
#[derive(Debug, Clone, Default)]
pub struct QuorumOutcome {
    /// Violated invariants; empty if all held.
    pub violations: Vec<Violation>,
    /// Options that the seed chose.
    pub choice: String,
    /// Number of committed records.
    pub committed: usize,
    pub crashes: u32,
    pub elections: i32,
    /// Virtual time of the run.
    pub took_ms: u64,
    pub steps: u64,
    /// Hash of the run's events: equal for equal runs.
    pub trace_hash: u64,
}

/// Runs one seed.
pub fn run(seed: u64) -> QuorumOutcome {
    let mut random = Random::new(seed.rotate_left(32) ^ 0x7175_6f72_756d);
    let voters = [1, 2, 3, 3, 3, 5, 5][random.index(7)];
    let observers = random.below(3) as i32;
    let conditions = QuorumConditions::new(&mut random);
    let mut faults = QuorumTrouble::new(&mut random);
    let choice = format!("{voters} voters, {observers} observers, {conditions:?}, {faults:?}");
    let mut world = QuorumWorld::new(random, voters, observers, conditions);
    faults.make(&mut world);
    if world.watchers.has_no_violations() {
        recover(&mut world);
    }
    QuorumOutcome {
        choice,
        committed: world.watchers.committed().len(),
        crashes: world.crashes,
        elections: world.watchers.epoch_max,
        took_ms: world.now_ms.unsigned_abs(),
        steps: world.steps,
        trace_hash: world.trace_hash(),
        violations: std::mem::take(&mut world.watchers.found),
    }
}

/// Ends all faults. There must then be a leader, and its records must reach all replicas.
fn recover(world: &mut QuorumWorld) {
    world.conditions = QuorumConditions::QUIET;
    world.cut.clear();
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    for id in &all {
        world.resume(*id);
        if world.nodes[id].raft.is_none() {
            world.start(*id);
        }
    }
    world.run(ELECTION_MS);
    let Some(leader) = world.leader() else {
        return world
            .watchers
            .liveness("the quorum has no leader after all faults ended".to_owned());
    };
    if !world.propose(leader, 3) {
        return world.watchers.liveness(format!("{leader} is the leader, but accepts no records"));
    }
    world.run(SPREAD_MS);
    if !world.watchers.has_no_violations() {
        return;
    }
    let end = world.nodes[&leader].disk.end();
    for id in &all {
        let node = &world.nodes[id];
        let committed = node.raft.as_ref().map_or(-1, ottla_raft::Raft::committed);
        if committed != end {
            let state = node.raft.as_ref().map(|raft| (raft.role(), raft.election(), raft.log()));
            let text = format!("{id} knows only {committed} of {end} committed records: {state:?}");
            world.watchers.liveness(text);
            return;
        }
    }
    let logs = world.nodes.iter().map(|(id, node)| (id.0, node.disk.history())).collect();
    world.watchers.equal(&logs);
    let leads = |node: &world::QuorumNode| {
        node.raft.as_ref().is_some_and(|raft| raft.role() == RoleName::Leader)
    };
    if world.nodes.values().filter(|node| leads(node)).count() != 1 {
        world
            .watchers
            .liveness("there is not exactly one leader after all faults ended".to_owned());
    }
}
