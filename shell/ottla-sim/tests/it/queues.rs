//! Short simulations of clusters with the workers of a share group.

use ottla_sim::node::Flush;
use ottla_sim::runner::Scenario;
use ottla_sim::scenarios::swarm::{self, Focus};

use super::assert_no_violations;

#[test]
fn queues_violate_no_invariant() {
    assert_no_violations(Scenario::Queues(1), 0, 6);
    assert_no_violations(Scenario::Queues(3), 0, 2);
}

#[test]
fn a_queue_is_deterministic() {
    let [first, second] = [(); 2].map(|()| swarm::run_with(0, 1, Flush::Wal, Focus::Queues));
    assert_eq!(first.trace_hash, second.trace_hash);
}
