//! Short simulations of the controller's state machine alone, with random events of its brokers.

use ottla_sim::scenarios::controller;

#[test]
fn the_controller_violates_no_invariant() {
    for seed in 0..200 {
        let outcome = controller::run(seed);
        let first = outcome.violations.first();
        assert!(first.is_none(), "seed {seed}, {}: {first:?}", outcome.choice);
        assert!(outcome.records > 30, "seed {seed} wrote too few records");
    }
}

#[test]
fn a_seed_is_the_same_run_every_time() {
    for seed in 0..10 {
        let [first, second] = [(); 2].map(|()| controller::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}

/// In this seed the broker with the longest log is fenced, and the same decision elects another replica.
#[test]
fn a_broker_that_is_being_fenced_is_no_election_candidate() {
    assert_eq!(controller::run(67_669_271).violations, []);
}
