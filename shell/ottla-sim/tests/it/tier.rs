//! Short simulations of clusters with tiered topics.

use ottla_sim::node::Flush;
use ottla_sim::runner::Scenario;
use ottla_sim::scenarios::swarm::{self, Focus, TierCounts};

use super::assert_no_violations;

#[test]
fn tiered_topics_violate_no_invariant() {
    let mut counts = assert_no_violations(Scenario::Tier(1), 0, 3).tiered;
    counts += assert_no_violations(Scenario::Tier(3), 5, 3).tiered;
    let TierCounts { evicted, read, found } = counts;
    assert!(evicted > 0 && read > 0 && found > 0, "{counts}");
}

#[test]
fn a_tier_is_deterministic() {
    let [first, second] = [(); 2].map(|()| swarm::run_with(0, 1, Flush::Wal, Focus::Tier));
    assert_eq!(first.trace_hash, second.trace_hash);
}
