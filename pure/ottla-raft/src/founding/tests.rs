//! Tests of when a voter with an empty metadata directory may take part in elections.

use super::*;

use BootstrapDecision::{Found, Restore, Wait};
use VoterLogState::{Empty, Kept, Silent};

/// Goal: each row of the table for a quorum of three, in every state of the two other voters.
#[test]
fn every_row_of_the_table() {
    let kinds = [
        (Silent, false),
        (Silent, true),
        (Empty, false),
        (Empty, true),
        (Kept, false),
        (Kept, true),
    ];
    // Rows: one other voter. Columns: the second. Both in the order of `kinds`. This voter is not given up.
    let expected = [
        [Wait, Wait, Wait, Wait, Wait, Wait],
        [Wait, Found, Found, Found, Wait, Wait],
        [Wait, Found, Found, Found, Wait, Wait],
        [Wait, Found, Found, Found, Wait, Wait],
        [Wait, Wait, Wait, Wait, Wait, Wait],
        [Wait, Wait, Wait, Wait, Wait, Wait],
    ];
    // The same if this voter is given up.
    let expected_given_up = [
        [Wait, Wait, Wait, Wait, Wait, Wait],
        [Wait, Found, Found, Found, Restore, Restore],
        [Wait, Found, Found, Found, Wait, Wait],
        [Wait, Found, Found, Found, Restore, Restore],
        [Wait, Restore, Wait, Restore, Restore, Restore],
        [Wait, Restore, Wait, Restore, Restore, Restore],
    ];
    for (is_given_up, table) in [(false, expected), (true, expected_given_up)] {
        for (first, row) in kinds.iter().zip(&table) {
            for (second, expected) in kinds.iter().zip(row) {
                let found = outlook([*first, *second].into_iter(), is_given_up);
                assert_eq!(found, *expected, "{first:?} {second:?}, itself {is_given_up}");
            }
        }
    }
}

fn reports() -> VoterReports {
    VoterReports::new(BTreeSet::new(), 1_000)
}

fn of_first(reports: &VoterReports, now_ms: i64) -> BootstrapDecision {
    reports.outlook(NodeId(1), &(1..=3).map(NodeId).collect(), now_ms)
}

/// Goal: voters that were empty at different times do not prove that the quorum is empty.
#[test]
fn all_logs_must_be_empty_at_one_moment() {
    let mut reports = reports();
    reports.asked(NodeId(2), 10);
    reports.answered(NodeId(2), true, 11);
    reports.asked(NodeId(3), 10);
    reports.answered(NodeId(3), true, 500);
    assert_eq!(of_first(&reports, 500), Wait, "voter 2 may have restarted with its disk since");
    reports.asked(NodeId(2), 501);
    reports.answered(NodeId(2), true, 502);
    assert_eq!(of_first(&reports, 502), Wait, "voter 3 must be asked again");
    reports.asked(NodeId(3), 503);
    reports.answered(NodeId(3), true, 504);
    assert_eq!(of_first(&reports, 504), Found);
    assert_eq!(of_first(&reports, 1_600), Wait, "no report for a second");
}

/// Goal: a voter that lacks pre-votes is judged by its own Vote requests. For other voters, these requests prove nothing.
#[test]
fn vote_requests_count_if_a_voter_cannot_be_probed() {
    let mut reports = reports();
    reports.vote_requested_by(NodeId(2), true, 5);
    reports.vote_requested_by(NodeId(3), true, 5);
    assert_eq!(of_first(&reports, 6), Wait);
    reports.probe_unsupported(NodeId(2));
    reports.vote_requested_by(NodeId(2), true, 7);
    reports.asked(NodeId(3), 8);
    reports.answered(NodeId(3), true, 9);
    assert_eq!(of_first(&reports, 9), Found);
}
