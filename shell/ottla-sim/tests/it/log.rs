//! Short simulations of the log alone, and of one shard of the group coordinator alone.

use ottla_sim::log::with_disabled_sink;
use ottla_sim::node::Flush;
use ottla_sim::runner::Scenario;
use ottla_sim::scenarios::{group_life, log_life, log_power_cut};

use super::{assert_no_violations, detects_lost_records};

#[test]
fn nothing_acknowledged_is_lost() {
    assert_no_violations(Scenario::Log, 0, 40);
}

/// Goal: the checkers detect losses. Method: acknowledge records before they are durable.
#[test]
fn without_flush_losses_are_detected() {
    detects_lost_records(Scenario::Log, 30);
}

#[test]
fn a_seed_is_the_same_run_every_time() {
    for seed in 0..4 {
        let [first, second] = [(); 2].map(|()| log_power_cut::run(seed, Flush::Wal));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.acknowledged, second.acknowledged);
    }
}

#[test]
fn a_log_violates_no_invariant_with_all_operations_and_faults() {
    assert_no_violations(Scenario::LogLife, 0, 20);
}

/// In about one seed of a hundred, the flipped bit hits records that were written after the last checkpoint. Only their batch may be
/// lost, and the log must report that loss when it is opened. Each search begins at such a seed, but changes of the code move them.
#[test]
fn a_flipped_bit_costs_one_batch_that_the_start_names() {
    for start in [128, 151, 228] {
        let has_gap = |seed| {
            let outcome = log_life::run(seed);
            assert_eq!(outcome.violations, [], "seed {seed}");
            outcome.has_gap
        };
        assert!((start..start + 500).any(has_gap), "no flipped bit has cost a record");
    }
}

#[test]
fn a_log_life_is_deterministic() {
    for seed in 0..3 {
        let [first, second] = [(); 2].map(|()| log_life::run(seed));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
    }
}

/// Goal: a run does not depend on whether log lines are written.
#[test]
fn a_disabled_sink_changes_nothing() {
    for seed in 0..3 {
        let enabled = log_life::run(seed);
        let disabled = with_disabled_sink(|| log_life::run(seed));
        assert_eq!(enabled.trace_hash, disabled.trace_hash, "seed {seed}");
    }
}

#[test]
fn a_shard_of_groups_violates_no_invariant() {
    let mut generations = 0;
    for seed in 0..60 {
        let outcome = group_life::run(seed);
        assert_eq!(outcome.violations, [], "seed {seed}");
        generations += outcome.generation;
    }
    assert!(generations > 100, "members joined and left");
}
