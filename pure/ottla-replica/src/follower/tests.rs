//! Goal: each response changes the follower's log correctly. Method: one response, and a comparison of all actions.

use super::*;

const LOG: LogBounds =
    LogBounds { log_start: 5, high_watermark: 20, durable_end: 30, log_end: 30, last_epoch: 4 };

fn follower() -> Follower {
    Follower::new(1, 6, 1000)
}

fn answered(answer: LeaderResponse) -> (Follower, Vec<FollowerAction>) {
    let mut follower = follower();
    let point = follower.fetch_point(0, &LOG).unwrap();
    let mut out = Vec::new();
    follower.handle(0, &LOG, FollowerEvent::Answered { point, answer }, &mut out);
    (follower, out)
}

fn end(epoch: i32, end_offset: i64) -> EpochEnd {
    EpochEnd { epoch, end_offset }
}

#[test]
fn fetches_start_at_the_log_end_once_it_is_durable() {
    let point = FetchPoint { leader_epoch: 6, offset: 30, last_fetched_epoch: 4 };
    assert_eq!(follower().fetch_point(0, &LOG), Some(point));
    assert_eq!(follower().fetch_point(0, &LogBounds { durable_end: 29, ..LOG }), None);
    assert_eq!(Follower::new(-1, 6, 1000).fetch_point(0, &LOG), None);
}

#[test]
fn records_are_appended_before_the_high_watermark_rises() {
    let answer = LeaderResponse::Records { high_watermark: 35, log_start: 8, is_empty: false };
    let (mut follower, out) = answered(answer);
    let expected = [
        FollowerAction::Append,
        FollowerAction::RaiseHighWatermark(35),
        FollowerAction::RaiseLogStart(8),
    ];
    assert_eq!(out, expected);
    assert_eq!(follower.fetch_point(0, &LOG), None, "no fetch before the append is done");
    follower.handle(0, &LOG, FollowerEvent::Done, &mut Vec::new());
    assert!(follower.fetch_point(0, &LOG).is_some());
    let answer = LeaderResponse::Records { high_watermark: 20, log_start: 5, is_empty: true };
    assert_eq!(answered(answer).1, []);
}

#[test]
fn records_that_the_leader_cannot_check_are_dropped() {
    let starts_at =
        |log_start| LeaderResponse::Records { high_watermark: 30, log_start, is_empty: true };
    let restart = vec![FollowerAction::Restart { at: 30 }];
    let committed = LogBounds { high_watermark: 30, ..LOG };
    let raised =
        |to| vec![FollowerAction::RaiseHighWatermark(30), FollowerAction::RaiseLogStart(to)];
    let table = [
        (LOG, starts_at(30), restart.clone()),
        (LOG, starts_at(29), raised(29)),
        (LogBounds { last_epoch: 6, ..LOG }, starts_at(30), raised(30)),
        (committed, starts_at(30), vec![FollowerAction::RaiseLogStart(30)]),
        (committed, LeaderResponse::Overlapping { log_start: 30 }, restart),
    ];
    for (log, answer, expected) in table {
        let mut follower = follower();
        let mut out = Vec::new();
        let point = follower.fetch_point(0, &log).unwrap();
        follower.handle(0, &log, FollowerEvent::Answered { point, answer }, &mut out);
        assert_eq!(out, expected, "{log:?}, {answer:?}");
    }
}

#[test]
fn delayed_responses_are_ignored() {
    let mut follower = follower();
    let answer = LeaderResponse::Diverging { leaders: end(3, 10), own: end(3, 10) };
    for point in [
        FetchPoint { leader_epoch: 5, offset: 30, last_fetched_epoch: 4 },
        FetchPoint { leader_epoch: 6, offset: 28, last_fetched_epoch: 4 },
        FetchPoint { leader_epoch: 6, offset: 30, last_fetched_epoch: 3 },
    ] {
        let mut out = Vec::new();
        follower.handle(0, &LOG, FollowerEvent::Answered { point, answer }, &mut out);
        assert_eq!(out, [], "{point:?}");
    }
    let mut out = Vec::new();
    let bounds = FollowerEvent::Bounds { leader_epoch: 6, log_start: 90, log_end: 99 };
    follower.handle(0, &LOG, bounds, &mut out);
    assert_eq!(out, [], "bounds that were not requested are ignored");
}

#[test]
fn a_second_response_does_not_repeat_a_cut_that_is_under_way() {
    let answer = LeaderResponse::Diverging { leaders: end(3, 10), own: end(3, 10) };
    let point = follower().fetch_point(0, &LOG).unwrap();
    let (mut follower, first) = answered(answer);
    let mut second = Vec::new();
    follower.handle(0, &LOG, FollowerEvent::Answered { point, answer }, &mut second);
    assert_eq!((first.len(), second), (1, vec![]));
}

#[test]
fn only_the_end_of_a_cut_lets_the_follower_fetch_again() {
    let answer = LeaderResponse::Diverging { leaders: end(3, 10), own: end(3, 10) };
    for (event, fetches) in [
        (FollowerEvent::Unreachable, false),
        (FollowerEvent::CutFailed, true),
        (FollowerEvent::Done, true),
    ] {
        let (mut follower, _) = answered(answer);
        follower.handle(0, &LOG, event, &mut Vec::new());
        assert_eq!(follower.fetch_point(1000, &LOG).is_some(), fetches, "{event:?}");
    }
}

/// Each case has the leader's epoch with its end offset, the follower's end offset of that epoch (or of the one before), and the
/// expected action.
const TRUNCATIONS: [(EpochEnd, EpochEnd, FollowerAction); 7] = [
    // The same epoch ends earlier at the leader.
    (end_of(4, 25), end_of(4, 30), truncate_to(25)),
    // The same epoch ends earlier here: our log continues with an epoch that the leader does not have.
    (end_of(3, 28), end_of(3, 26), truncate_to(26)),
    // We lack the leader's epoch: truncate to the end of the one before.
    (end_of(3, 28), end_of(2, 22), truncate_to(22)),
    // We have no epoch up to the leader's.
    (end_of(3, 28), end_of(-1, -1), truncate_to(28)),
    // The leader has other records below our high watermark.
    (end_of(2, 12), end_of(2, 30), FollowerAction::Truncate { to: 12, below_high_watermark: true }),
    // The leader has no epoch up to ours: committed records stay.
    (end_of(-1, -1), end_of(-1, -1), truncate_to(20)),
    // The logs diverge before our log start: no record can be used.
    (end_of(1, 3), end_of(1, 30), FollowerAction::Restart { at: 0 }),
];

const fn end_of(epoch: i32, end_offset: i64) -> EpochEnd {
    EpochEnd { epoch, end_offset }
}

const fn truncate_to(to: i64) -> FollowerAction {
    FollowerAction::Truncate { to, below_high_watermark: false }
}

#[test]
fn a_diverging_log_is_truncated_where_the_epochs_differ() {
    for (leaders, own, expected) in TRUNCATIONS {
        let (_, out) = answered(LeaderResponse::Diverging { leaders, own });
        assert_eq!(out, [expected], "{leaders:?} {own:?}");
    }
}

/// Each case has the start and the end offset of the leader's log, and the expected action.
const BOUNDS: [(i64, i64, Option<FollowerAction>); 5] = [
    (40, 50, Some(FollowerAction::Restart { at: 40 })),
    (0, 25, Some(FollowerAction::Truncate { to: 25, below_high_watermark: false })),
    (0, 12, Some(FollowerAction::Truncate { to: 12, below_high_watermark: true })),
    (0, 2, Some(FollowerAction::Restart { at: 0 })),
    // The leader's log has grown since: fetch again after a backoff.
    (0, 90, None),
];

#[test]
fn an_out_of_range_log_is_moved_into_the_leaders_bounds() {
    for (log_start, log_end, expected) in BOUNDS {
        let (mut follower, out) = answered(LeaderResponse::OutOfRange);
        assert_eq!(out, [FollowerAction::AskBounds]);
        assert!(follower.asks_for_bounds());
        let mut out = Vec::new();
        let bounds = FollowerEvent::Bounds { leader_epoch: 6, log_start, log_end };
        follower.handle(10, &LOG, bounds, &mut out);
        assert_eq!(out, Vec::from_iter(expected), "{log_start}..{log_end}");
        if expected.is_none() {
            assert_eq!(follower.deadline_ms(), Some(10 + BACKOFF_MIN_MS));
        }
    }
}

#[test]
fn errors_cause_a_backoff() {
    let (mut follower, out) = answered(LeaderResponse::Refused);
    assert_eq!(out, []);
    assert_eq!(follower.fetch_point(BACKOFF_MIN_MS - 1, &LOG), None);
    assert!(follower.fetch_point(BACKOFF_MIN_MS, &LOG).is_some());
    (0..20).for_each(|_| follower.handle(0, &LOG, FollowerEvent::Unreachable, &mut Vec::new()));
    assert_eq!(follower.deadline_ms(), Some(1000), "the setting limits the backoff");
}
