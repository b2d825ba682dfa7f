//! Tests of how a follower's log is matched against the leader's: valid fetches, divergence, truncation and snapshots.

use super::*;

fn at(offset: i64, epoch: i32) -> OffsetAndEpoch {
    OffsetAndEpoch::new(offset, epoch)
}

fn log(batches: &[(i32, i64)]) -> LogView {
    let mut log = LogView::default();
    for (epoch, count) in batches {
        log.append(*epoch, *count);
    }
    log
}

#[test]
fn a_follower_with_the_same_history_can_fetch() {
    let leader = log(&[(1, 3), (4, 2)]);
    for (offset, epoch) in [(0, 0), (1, 1), (3, 1), (4, 4), (5, 4)] {
        assert_eq!(leader.fetchable(at(offset, epoch)), Fetchable::Valid, "{offset} of {epoch}");
    }
}

#[test]
fn a_follower_with_another_history_gets_the_point_of_divergence() {
    let leader = log(&[(1, 3), (4, 2)]);
    assert_eq!(
        leader.fetchable(at(5, 1)),
        Fetchable::Diverging(at(3, 1)),
        "it has more records of epoch 1"
    );
    assert_eq!(
        leader.fetchable(at(5, 2)),
        Fetchable::Diverging(at(3, 1)),
        "epoch 2 is unknown here"
    );
    assert_eq!(leader.fetchable(at(6, 4)), Fetchable::Diverging(at(5, 4)));
}

#[test]
fn a_follower_truncates_to_its_end_of_the_epoch() {
    assert_eq!(log(&[(1, 5)]).truncation(at(3, 1)), 3);
    assert_eq!(log(&[(1, 2), (2, 5)]).truncation(at(3, 1)), 2, "it has fewer records of epoch 1");
    assert_eq!(log(&[(2, 5)]).truncation(at(3, 1)), 0, "it has none of epoch 1");
    assert_eq!(log(&[(2, 5)]).truncation(at(0, 0)), 0);
}

#[test]
fn records_before_the_log_are_fetched_as_a_snapshot() {
    let mut leader = LogView::default();
    leader.restart_at(at(10, 3));
    leader.append(3, 2);
    leader.append(5, 1);
    assert_eq!(leader.fetchable(at(0, 0)), Fetchable::Snapshot(at(10, 3)));
    assert_eq!(leader.fetchable(at(9, 3)), Fetchable::Snapshot(at(10, 3)));
    assert_eq!(leader.fetchable(at(11, 2)), Fetchable::Snapshot(at(10, 3)));
    assert_eq!(leader.fetchable(at(10, 3)), Fetchable::Valid);
    assert_eq!(leader.fetchable(at(12, 3)), Fetchable::Valid);
    assert_eq!(leader.fetchable(at(13, 4)), Fetchable::Diverging(at(12, 3)));
    assert_eq!(leader.last_epoch(), 5);
}

/// Goal: a follower may fetch a snapshot from the leader while it writes an older one of its own. The older one must
/// not replace it.
#[test]
fn a_snapshot_older_than_the_latest_changes_nothing() {
    let mut follower = log(&[(1, 100)]);
    follower.restart_at(at(500, 3));
    let restarted = follower.clone();
    // The older snapshot was complete before, or after, the driver restarted the log on the disk.
    for log_start in [0, 500] {
        follower.take_snapshot(at(90, 1), log_start);
        assert_eq!(follower, restarted);
    }
}
