//! Tests the waits for records to be committed.

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use tokio::sync::Notify;

use super::{CommitWaits, Ticket};

fn ticket(places: usize) -> Arc<Ticket> {
    Ticket::new(places, Arc::new(Notify::new()))
}

/// Goal: a ticket is done when the last of its partitions has an outcome. Method: two partitions, out of order.
#[test]
fn a_ticket_waits_for_all_its_partitions() {
    let one = CommitWaits::default();
    let two = CommitWaits::default();
    one.begin(3);
    two.begin(5);
    let early = ticket(2);
    let late = ticket(1);
    one.wait(3, 9, &late, 0);
    one.wait(3, 4, &early, 0);
    two.wait(5, 7, &early, 1);
    one.passed(4, Ok(()));
    assert_eq!(early.outcome(0), None, "offset 4 is not below 4");
    one.passed(5, Ok(()));
    assert_eq!(early.outcome(0), Some(Ok(())));
    assert!(!early.is_done());
    two.passed(100, Err(ErrorCode::NotEnoughReplicasAfterAppend));
    assert!(early.is_done());
    assert_eq!(early.outcome(1), Some(Err(ErrorCode::NotEnoughReplicasAfterAppend)));
    assert!(!late.is_done());
}

/// Goal: all waits fail when their epoch ends, and no wait can be added for an old epoch.
#[test]
fn waits_fail_when_their_epoch_ends() {
    let commits = CommitWaits::default();
    commits.begin(3);
    let waiting = ticket(1);
    commits.wait(3, 4, &waiting, 0);
    commits.begin(3);
    assert!(!waiting.is_done(), "the same epoch");
    commits.begin(4);
    assert_eq!(waiting.outcome(0), Some(Err(ErrorCode::NotLeaderOrFollower)));
    let late = ticket(1);
    commits.wait(3, 4, &late, 0);
    assert_eq!(late.outcome(0), Some(Err(ErrorCode::NotLeaderOrFollower)));
    let offline = ticket(1);
    commits.wait(4, 4, &offline, 0);
    commits.end(ErrorCode::KafkaStorageError);
    assert_eq!(offline.outcome(0), Some(Err(ErrorCode::KafkaStorageError)));
}
