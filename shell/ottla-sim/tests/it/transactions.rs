//! Short simulations of clusters with transactional clients, consumer groups of KIP-848, and compaction.

use ottla_sim::runner::Scenario;

use super::assert_no_violations;

#[test]
fn transactions_violate_no_invariant() {
    assert_no_violations(Scenario::Transactions(1), 0, 2);
    assert_no_violations(Scenario::Transactions(3), 0, 2);
}

#[test]
fn compaction_keeps_the_last_values() {
    assert_no_violations(Scenario::Compaction(1), 0, 2);
    assert_no_violations(Scenario::Compaction(3), 0, 1);
}

#[test]
fn consumer_groups_violate_no_invariant() {
    assert_no_violations(Scenario::Consumers(3), 3, 2);
}
