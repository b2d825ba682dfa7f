//! Short simulations of clusters, quorums and partitions.

use ottla_sim::node::Flush;
use ottla_sim::runner::Height;
use ottla_sim::scenarios::swarm::Focus;
use ottla_sim::scenarios::{partition, quorum, swarm};

use super::keeps_its_promises;

#[test]
fn a_single_node_keeps_its_promises() {
    keeps_its_promises(Height::Swarm(1), 0, 8);
}

#[test]
fn a_cluster_keeps_its_promises() {
    keeps_its_promises(Height::Swarm(3), 3, 3);
}

#[test]
fn an_operator_loses_nothing_by_mistake() {
    keeps_its_promises(Height::Operator(1), 0, 3);
    keeps_its_promises(Height::Operator(3), 0, 3);
}

#[test]
fn an_operator_does_the_same_every_time() {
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
fn a_swarm_is_the_same_every_time() {
    // Seed 2 has two data directories and several topics.
    for seed in 0..3 {
        let [first, second] = [(); 2].map(|()| swarm::run(seed, 1, Flush::Wal));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.steps, second.steps, "seed {seed}");
    }
}

#[test]
fn quorums_keep_their_promises() {
    keeps_its_promises(Height::Quorum, 0, 20);
}

#[test]
fn a_quorum_is_the_same_every_time() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| quorum::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}

#[test]
fn partitions_keep_their_promises() {
    keeps_its_promises(Height::Partition, 0, 150);
}

#[test]
fn a_partition_is_the_same_every_time() {
    for seed in 0..20 {
        let [first, second] = [(); 2].map(|()| partition::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}
