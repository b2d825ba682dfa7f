//! Short simulations of whole clusters, of a metadata quorum alone, and of one partition alone.
//!
//! The scenario for whole clusters is called "swarm", after swarm testing: each seed enables a random subset of all faults. The
//! number in `Scenario::Swarm(3)` is the number of nodes. `assert_no_violations` takes a scenario, the first seed and the number of
//! seeds, and fails if a run violates an invariant, such as "no acknowledged record is lost".
//!
//! A scenario is deterministic if two runs with the same seed have the same hash over all their events.

use ottla_sim::node::Flush;
use ottla_sim::runner::Scenario;
use ottla_sim::scenarios::swarm::Focus;
use ottla_sim::scenarios::{partition, quorum, swarm};

use super::assert_no_violations;

#[test]
fn a_single_node_violates_no_invariant() {
    assert_no_violations(Scenario::Swarm(1), 0, 8);
}

#[test]
fn a_cluster_violates_no_invariant() {
    assert_no_violations(Scenario::Swarm(3), 3, 3);
}

#[test]
fn operator_mistakes_lose_no_records() {
    assert_no_violations(Scenario::Operator(1), 0, 3);
    assert_no_violations(Scenario::Operator(3), 0, 3);
}

/// Goal: a voter whose first directory is empty refuses its start at once, also while the other voters are down.
#[test]
fn a_missing_metadata_disk_is_reported_without_a_quorum() {
    assert_no_violations(Scenario::Operator(3), 7_410_153, 1);
}

#[test]
fn the_operator_scenario_is_deterministic() {
    let [first, second] = [(); 2].map(|()| swarm::run_with(0, 3, Flush::Wal, Focus::Operator));
    assert_eq!(first.trace_hash, second.trace_hash);
}

/// Goal: `ottla-judge` detects losses. Method: acknowledge records before they are durable.
#[test]
fn without_flush_losses_are_detected() {
    let loses = |seed: u64| {
        let found = swarm::run(seed, 1, Flush::None).violations;
        found.iter().any(|violation| violation.promise == "lost")
    };
    assert!((0..40).any(loses), "ottla.flush=none loses records in a power cut");
}

#[test]
fn the_swarm_scenario_is_deterministic() {
    // Seed 2 has two data directories and several topics.
    for seed in 0..3 {
        let [first, second] = [(); 2].map(|()| swarm::run(seed, 1, Flush::Wal));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.steps, second.steps, "seed {seed}");
    }
}

#[test]
fn quorums_violate_no_invariant() {
    assert_no_violations(Scenario::Quorum, 0, 20);
}

#[test]
fn the_quorum_scenario_is_deterministic() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| quorum::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}

#[test]
fn partitions_violate_no_invariant() {
    assert_no_violations(Scenario::Partition, 0, 150);
}

#[test]
fn the_partition_scenario_is_deterministic() {
    for seed in 0..20 {
        let [first, second] = [(); 2].map(|()| partition::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}
