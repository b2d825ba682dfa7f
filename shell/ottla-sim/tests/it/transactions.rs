//! Short simulations of clusters with transactional clients, consumer groups of KIP-848, and compaction.

use ottla_sim::runner::Height;

use super::keeps_its_promises;

#[test]
fn transactions_keep_their_promises() {
    keeps_its_promises(Height::Transactions(1), 0, 2);
    keeps_its_promises(Height::Transactions(3), 0, 2);
}

#[test]
fn compaction_keeps_the_last_values() {
    keeps_its_promises(Height::Compaction(1), 0, 2);
    keeps_its_promises(Height::Compaction(3), 0, 1);
}

#[test]
fn consumer_groups_keep_their_promises() {
    keeps_its_promises(Height::Consumers(3), 3, 2);
}
