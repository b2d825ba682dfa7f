//! Short simulations of clusters with the workers of a share group.

use ottla_sim::node::Flush;
use ottla_sim::runner::Height;
use ottla_sim::scenarios::swarm::{self, Focus};

use super::keeps_its_promises;

#[test]
fn queues_keep_their_promises() {
    keeps_its_promises(Height::Queues(1), 0, 6);
    keeps_its_promises(Height::Queues(3), 0, 2);
}

#[test]
fn a_queue_is_the_same_every_time() {
    let [first, second] = [(); 2].map(|()| swarm::run_with(0, 1, Flush::Wal, Focus::Queues));
    assert_eq!(first.trace_hash, second.trace_hash);
}
