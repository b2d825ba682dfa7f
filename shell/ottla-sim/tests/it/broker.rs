//! Short simulations of a whole broker, with clients on the network.

use ottla_sim::node::Flush;
use ottla_sim::runner::Scenario;
use ottla_sim::scenarios::power_cut;

use super::{assert_no_violations, detects_lost_records};

#[test]
fn nothing_acknowledged_is_lost() {
    assert_no_violations(Scenario::Broker, 0, 6);
}

/// Goal: the checkers detect losses. Method: acknowledge records before they are durable.
#[test]
fn without_flush_losses_are_detected() {
    detects_lost_records(Scenario::Broker, 20);
}

#[test]
fn a_seed_is_the_same_run_every_time() {
    for seed in 0..2 {
        let [first, second] = [(); 2].map(|()| power_cut::run(seed, Flush::Wal));
        assert_eq!(first.trace_hash, second.trace_hash, "seed {seed}");
        assert_eq!(first.acknowledged, second.acknowledged);
    }
}
