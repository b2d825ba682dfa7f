//! Short simulations of starved nodes and slow lookups.

use ottla_sim::runner::Scenario;

use super::assert_no_violations;

#[test]
fn busy_and_slow_nodes_keep_their_promises() {
    assert_no_violations(Scenario::Overload, 1, 4);
}
