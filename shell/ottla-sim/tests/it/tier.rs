//! Short simulations of clusters with tiered topics.

use ottla_sim::node::Flush;
use ottla_sim::runner::Height;
use ottla_sim::scenarios::swarm::{self, Focus, TierCounts};

use super::keeps_its_promises;

#[test]
fn tiered_topics_keep_their_promises() {
    let mut counts = keeps_its_promises(Height::Tier(1), 0, 3).tiered;
    counts += keeps_its_promises(Height::Tier(3), 5, 3).tiered;
    let TierCounts { evicted, read, found } = counts;
    assert!(evicted > 0 && read > 0 && found > 0, "{counts}");
}

#[test]
fn a_tier_is_the_same_every_time() {
    let [first, second] = [(); 2].map(|()| swarm::run_with(0, 1, Flush::Wal, Focus::Tier));
    assert_eq!(first.trace_hash, second.trace_hash);
}
