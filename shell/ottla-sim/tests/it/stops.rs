//! Short simulations of clean stops under a producer with acks=1.

use ottla_sim::runner::Scenario;

use super::assert_no_violations;

#[test]
fn clean_stops_keep_the_records_of_acks_1() {
    let summary = assert_no_violations(Scenario::Stops, 13, 4);
    assert!(summary.read_back >= summary.acknowledged);
}
