//! Short simulations of clusters with automatic balancing.

use ottla_sim::runner::Scenario;

use super::assert_no_violations;

#[test]
fn a_cluster_heals_and_balances_itself() {
    let summary = assert_no_violations(Scenario::Balance, 0, 1);
    assert_eq!(summary.read_back, summary.acknowledged);
}

#[test]
fn a_cluster_of_unequal_brokers_stays_writable_and_comes_to_rest() {
    assert!(assert_no_violations(Scenario::Unequal, 4, 1).acknowledged > 100);
}
