//! Short simulations of clusters with automatic balancing.

use ottla_sim::runner::Height;

use super::keeps_its_promises;

#[test]
fn a_cluster_heals_and_balances_itself() {
    let summary = keeps_its_promises(Height::Balance, 0, 1);
    assert_eq!(summary.read_back, summary.acknowledged);
}

#[test]
fn a_cluster_of_unequal_brokers_stays_writable_and_comes_to_rest() {
    assert!(keeps_its_promises(Height::Unequal, 4, 1).acknowledged > 100);
}
