//! Goal: each event has the right effect on a leader. Method: a minimal leader, one or two events, and a comparison of
//! all actions.

use super::*;

const LAG_MS: i64 = 100;
const ME: IsrMember = IsrMember { id: 1, broker_epoch: 11 };

fn state<'a>(replicas: &'a [i32], isr: &'a [i32], partition_epoch: i32) -> PartitionState<'a> {
    PartitionState { replicas, isr, leader_epoch: 5, partition_epoch }
}

/// A leader whose log has 10 records. It knows that 4 of them are committed.
fn leader(replicas: &[i32], isr: &[i32], min_insync: usize) -> (Leader, Vec<LeaderAction>) {
    let log = LeaderLogOffsets { high_watermark: 4, durable_end: 10, log_end: 10, epoch_start: 10 };
    let settings = LeaderSettings { lag_max_ms: LAG_MS, min_insync };
    let mut out = Vec::new();
    let leader = Leader::new(0, ME, &state(replicas, isr, 7), &log, settings, &mut out);
    (leader, out)
}

fn fetch(replica: i32, offset: i64, log_end: i64) -> LeaderEvent<'static> {
    let broker_epoch = i64::from(replica) * 11;
    LeaderEvent::Fetched(FollowerFetch {
        replica,
        broker_epoch,
        is_eligible: true,
        offset,
        log_start: 0,
        gaps: None,
        deleted_to: 0,
        log_end,
    })
}

fn changed(state: PartitionState<'_>, min_insync: usize) -> LeaderEvent<'_> {
    LeaderEvent::Changed(state, LeaderSettings { lag_max_ms: LAG_MS, min_insync })
}

fn step(leader: &mut Leader, now_ms: i64, event: LeaderEvent<'_>) -> Vec<LeaderAction> {
    let mut out = Vec::new();
    leader.handle(now_ms, event, &mut out);
    out
}

fn proposal(isr: &[(i32, i64)]) -> LeaderAction {
    let isr =
        isr.iter().map(|(id, broker_epoch)| IsrMember { id: *id, broker_epoch: *broker_epoch });
    LeaderAction::AlterPartition(Proposal {
        leader_epoch: 5,
        partition_epoch: 7,
        isr: isr.collect(),
        successor: None,
    })
}

#[test]
fn a_single_replica_commits_its_durable_records() {
    let (mut alone, at_once) = leader(&[1], &[1], 2);
    assert_eq!(at_once, [LeaderAction::RaiseHighWatermark(10)]);
    assert_eq!(step(&mut alone, 1, LeaderEvent::Durable { durable_end: 10, log_end: 15 }), []);
    let moved = step(&mut alone, 1, LeaderEvent::Durable { durable_end: 12, log_end: 15 });
    assert_eq!(moved, [LeaderAction::RaiseHighWatermark(12)]);
}

#[test]
fn an_isr_from_the_controller_that_lacks_the_leader_fails_no_assertion() {
    let (mut leader, _) = leader(&[1, 2, 3], &[2, 3], 1);
    step(&mut leader, 2 * LAG_MS, fetch(2, 10, 10));
    assert_eq!(step(&mut leader, 2 * LAG_MS, LeaderEvent::Tick), [proposal(&[(2, 22)])]);
}

#[test]
fn a_new_leader_commits_nothing_before_the_whole_isr_has_fetched() {
    let (mut leader, at_once) = leader(&[1, 2, 3], &[1, 2, 3], 2);
    assert_eq!(at_once, []);
    assert!(!leader.knows_committed_end());
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), []);
    assert_eq!(step(&mut leader, 1, fetch(3, 8, 10)), [LeaderAction::RaiseHighWatermark(8)]);
    assert_eq!(step(&mut leader, 1, fetch(3, 10, 10)), [LeaderAction::RaiseHighWatermark(10)]);
    assert!(leader.knows_committed_end());
    // The high watermark never falls, even if a follower's log end does.
    assert_eq!(step(&mut leader, 1, fetch(3, 2, 10)), []);
    assert_eq!(leader.high_watermark(), 10);
}

#[test]
fn records_must_also_be_durable_at_the_leader() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    step(&mut leader, 1, LeaderEvent::Durable { durable_end: 10, log_end: 20 });
    assert_eq!(step(&mut leader, 1, fetch(2, 18, 20)), [LeaderAction::RaiseHighWatermark(10)]);
    let moved = step(&mut leader, 2, LeaderEvent::Durable { durable_end: 20, log_end: 20 });
    assert_eq!(moved, [LeaderAction::RaiseHighWatermark(18)]);
}

#[test]
fn fetches_from_other_nodes_and_old_registrations_are_ignored() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    assert_eq!(leader.judge(9, -1), FetchVerdict::NotAReplica);
    assert_eq!(step(&mut leader, 1, fetch(9, 10, 10)), []);
    step(&mut leader, 1, fetch(2, 6, 10));
    assert_eq!(leader.judge(2, 21), FetchVerdict::Stale);
    let old = FollowerFetch {
        replica: 2,
        broker_epoch: 21,
        is_eligible: true,
        offset: 10,
        log_start: 0,
        gaps: None,
        deleted_to: 0,
        log_end: 10,
    };
    assert_eq!(step(&mut leader, 1, LeaderEvent::Fetched(old)), []);
    assert_eq!(leader.position_of(2), Some(6));
    // A fetch offset above the leader's log end is ignored, too.
    assert_eq!(step(&mut leader, 1, fetch(2, 99, 10)), []);
    assert_eq!(leader.position_of(2), Some(6));
}

#[test]
fn nothing_is_committed_below_min_insync_replicas() {
    let (mut leader, at_once) = leader(&[1, 2, 3], &[1], 2);
    assert_eq!(at_once, []);
    assert!(!leader.has_enough_in_sync());
    assert_eq!(step(&mut leader, 1, LeaderEvent::Durable { durable_end: 30, log_end: 30 }), []);
    let asked = step(&mut leader, 1, fetch(2, 30, 30));
    assert_eq!(asked, [proposal(&[(1, 11), (2, 22)])]);
    let noted = AlterOutcome::Stored { leader_epoch: 5, partition_epoch: 8, isr: &[1, 2] };
    let altered = Altered { leader_epoch: 5, partition_epoch: 7, outcome: noted };
    assert_eq!(step(&mut leader, 2, LeaderEvent::Altered(altered)), []);
    let moved = step(&mut leader, 3, changed(state(&[1, 2, 3], &[1, 2], 8), 2));
    assert_eq!(moved, [LeaderAction::IsrChanged, LeaderAction::RaiseHighWatermark(30)]);
}

/// Goal: the leader does not commit records on its own when the AlterPartition response arrives before the metadata that raises
/// `min.insync.replicas`. The controller has applied the raise first, so node 2 is still an eligible leader replica and must have
/// all committed records.
#[test]
fn an_answer_that_overtakes_a_raised_minimum_commits_nothing() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    assert_eq!(step(&mut leader, LAG_MS + 1, LeaderEvent::Tick), [proposal(&[(1, 11)])]);
    let outcome = AlterOutcome::Stored { leader_epoch: 5, partition_epoch: 8, isr: &[1] };
    let altered = Altered { leader_epoch: 5, partition_epoch: 7, outcome };
    assert_eq!(step(&mut leader, LAG_MS + 2, LeaderEvent::Altered(altered)), []);
    let moved = step(&mut leader, LAG_MS + 3, changed(state(&[1, 2], &[1], 8), 2));
    assert_eq!(moved, [LeaderAction::IsrChanged]);
}

/// Goal: the leader never combines a new, lower `min.insync.replicas` with the old ISR. A metadata snapshot may deliver both
/// changes at once, although the ISR was never large enough to commit records between them.
#[test]
fn a_lower_minimum_does_not_meet_the_former_isr() {
    let (mut leader, _) = leader(&[1, 2, 3], &[1, 2], 3);
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), []);
    let moved = step(&mut leader, 2, changed(state(&[1, 2, 3], &[1], 8), 2));
    assert_eq!(moved, [LeaderAction::IsrChanged]);
}

/// Goal: while the ISR is too small, the high watermark stands still, far below the records written with acks=1. Reaching it must
/// not be enough to join the ISR. But the follower need not reach the log end offset of a busy leader either.
#[test]
fn a_follower_must_catch_up_also_while_too_few_are_in_sync() {
    let (mut leader, _) = leader(&[1, 2], &[1], 2);
    let durable = |end| LeaderEvent::Durable { durable_end: end, log_end: end };
    step(&mut leader, 1, durable(500));
    assert_eq!(step(&mut leader, 2, fetch(2, 10, 500)), []);
    step(&mut leader, 3, durable(600));
    assert_eq!(step(&mut leader, 4, fetch(2, 500, 600)), []);
    assert_eq!(step(&mut leader, 5, LeaderEvent::Tick), []);
    step(&mut leader, 6, durable(700));
    assert_eq!(step(&mut leader, 7, fetch(2, 600, 700)), [proposal(&[(1, 11), (2, 22)])]);
    assert_eq!(leader.high_watermark(), 4);
}

/// Goal: the controller can reject a proposal whose new member has since returned with an empty disk.
#[test]
fn a_repeated_proposal_names_the_registration_that_had_caught_up() {
    let (mut leader, _) = leader(&[1, 2], &[1], 1);
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), [proposal(&[(1, 11), (2, 22)])]);
    let unknown = Altered { leader_epoch: 5, partition_epoch: 7, outcome: AlterOutcome::Unknown };
    step(&mut leader, 2, LeaderEvent::Altered(unknown));
    let emptied = FollowerFetch {
        replica: 2,
        broker_epoch: 23,
        is_eligible: true,
        offset: 0,
        log_start: 0,
        gaps: None,
        deleted_to: 0,
        log_end: 10,
    };
    step(&mut leader, 3, LeaderEvent::Fetched(emptied));
    assert_eq!(step(&mut leader, 502, LeaderEvent::Tick), [proposal(&[(1, 11), (2, 22)])]);
    step(&mut leader, 503, LeaderEvent::Altered(unknown));
    step(&mut leader, 504, LeaderEvent::Fetched(FollowerFetch { offset: 10, ..emptied }));
    assert_eq!(step(&mut leader, 1003, LeaderEvent::Tick), [proposal(&[(1, 11), (2, 23)])]);
}

#[test]
fn a_follower_joins_once_it_has_all_committed_records() {
    let (mut leader, _) = leader(&[1, 2, 3], &[1, 2], 1);
    assert_eq!(step(&mut leader, 1, fetch(3, 9, 10)), [], "below the start of the epoch");
    let ineligible = FollowerFetch {
        replica: 3,
        broker_epoch: 33,
        is_eligible: false,
        offset: 10,
        log_start: 0,
        gaps: None,
        deleted_to: 0,
        log_end: 10,
    };
    assert_eq!(step(&mut leader, 1, LeaderEvent::Fetched(ineligible)), []);
    let asked = step(&mut leader, 1, fetch(3, 10, 10));
    assert_eq!(asked, [proposal(&[(1, 11), (2, -1), (3, 33)])]);
    // Only one proposal is pending at a time. The high watermark already waits for the proposed members.
    assert_eq!(step(&mut leader, 1, fetch(3, 10, 10)), []);
    step(&mut leader, 1, LeaderEvent::Durable { durable_end: 20, log_end: 20 });
    assert_eq!(step(&mut leader, 1, fetch(2, 20, 20)), [LeaderAction::RaiseHighWatermark(10)]);
    assert_eq!(leader.isr().maximal().as_slice(), [1, 2, 3]);
}

#[test]
fn a_follower_joins_only_with_a_log_start_that_it_could_lead_with() {
    for (log_start, joins) in [(3, false), (4, true), (10, true), (11, false), (-1, true)] {
        let (mut leader, _) = leader(&[1, 2, 3], &[1, 2], 1);
        let LeaderEvent::Fetched(plain) = fetch(3, 10, 10) else { unreachable!() };
        let fetched = FollowerFetch { log_start, deleted_to: 4, ..plain };
        let asked = step(&mut leader, 1, LeaderEvent::Fetched(fetched));
        assert_eq!(asked.len(), usize::from(joins), "{log_start}");
    }
}

#[test]
fn a_fetch_from_before_a_deletion_admits_nobody() {
    for (deleted_to, joins) in [(0, true), (4, false)] {
        let (mut leader, _) = leader(&[1, 2, 3], &[1, 2], 1);
        let LeaderEvent::Fetched(plain) = fetch(3, 10, 10) else { unreachable!() };
        step(&mut leader, 1, LeaderEvent::Fetched(FollowerFetch { is_eligible: false, ..plain }));
        let active = [1, 2, 3].map(|id| IsrMember { id, broker_epoch: i64::from(id) * 11 });
        assert_eq!(step(&mut leader, 2, LeaderEvent::Brokers(&active)), []);
        leader.note_deleted(deleted_to);
        assert_eq!(step(&mut leader, 3, LeaderEvent::Tick).len(), usize::from(joins));
    }
}

#[test]
fn a_lagging_follower_counts_until_the_controller_removes_it() {
    let (mut leader, _) = leader(&[1, 2, 3], &[1, 2, 3], 1);
    step(&mut leader, 10, fetch(2, 10, 10));
    step(&mut leader, 90, fetch(2, 10, 10));
    assert_eq!(leader.deadline_ms(), Some(LAG_MS + 1));
    assert_eq!(step(&mut leader, LAG_MS, LeaderEvent::Tick), []);
    let asked = step(&mut leader, LAG_MS + 1, LeaderEvent::Tick);
    assert_eq!(asked, [proposal(&[(1, 11), (2, 22)])]);
    assert_eq!(leader.high_watermark(), 4);
    let unknown = Altered { leader_epoch: 5, partition_epoch: 7, outcome: AlterOutcome::Unknown };
    assert_eq!(step(&mut leader, LAG_MS + 2, LeaderEvent::Altered(unknown)), []);
    let again = leader.deadline_ms().unwrap();
    assert_eq!(step(&mut leader, again, LeaderEvent::Tick), [proposal(&[(1, 11), (2, 22)])]);
    // The metadata brings the decision before the second response, which is then ignored.
    let moved = step(&mut leader, again, changed(state(&[1, 2, 3], &[1, 2], 8), 1));
    assert_eq!(moved, [LeaderAction::IsrChanged, LeaderAction::RaiseHighWatermark(10)]);
    let refused = Altered { leader_epoch: 5, partition_epoch: 7, outcome: AlterOutcome::Refused };
    assert_eq!(step(&mut leader, again, LeaderEvent::Altered(refused)), []);
}

#[test]
fn a_new_partition_state_keeps_the_followers_progress() {
    let (mut leader, _) = leader(&[1, 2, 3], &[1, 2, 3], 1);
    step(&mut leader, 1, fetch(2, 7, 10));
    step(&mut leader, 1, fetch(3, 9, 10));
    let moved = step(&mut leader, 2, changed(state(&[1, 3, 4], &[1, 3], 8), 1));
    assert_eq!(moved, [LeaderAction::IsrChanged, LeaderAction::RaiseHighWatermark(9)]);
    assert_eq!(leader.position_of(3), Some(9));
    assert_eq!(leader.position_of(4), None);
    assert!(!leader.follows(2));
    // An older state is ignored.
    assert_eq!(step(&mut leader, 3, changed(state(&[1, 3, 4], &[1, 3, 4], 6), 1)), []);
    assert_eq!(leader.isr().committed(), [1, 3]);
}

#[test]
fn a_rejected_proposal_is_repeated_after_a_delay() {
    let (mut leader, _) = leader(&[1, 2], &[1], 1);
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), [proposal(&[(1, 11), (2, 22)])]);
    let refused = Altered { leader_epoch: 5, partition_epoch: 7, outcome: AlterOutcome::Refused };
    step(&mut leader, 2, LeaderEvent::Altered(refused));
    assert!(!leader.isr().maximal_contains(2));
    assert_eq!(step(&mut leader, 3, fetch(2, 10, 10)), []);
    assert_eq!(step(&mut leader, 600, fetch(2, 10, 10)), [proposal(&[(1, 11), (2, 22)])]);
}

/// Goal: a rejection does not cancel an earlier request that may still succeed. Found by the simulator's partition,
/// seed 1925: the delayed request added the follower to the ISR.
#[test]
fn a_follower_counts_while_a_proposal_may_still_succeed() {
    let (mut leader, _) = leader(&[1, 2], &[1], 1);
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), [proposal(&[(1, 11), (2, 22)])]);
    let answer =
        |outcome| LeaderEvent::Altered(Altered { leader_epoch: 5, partition_epoch: 7, outcome });
    step(&mut leader, 10, answer(AlterOutcome::Unknown));
    let asked = step(&mut leader, 510, LeaderEvent::Tick);
    assert_eq!(asked, [proposal(&[(1, 11), (2, 22)])]);
    step(&mut leader, 511, answer(AlterOutcome::Refused));
    assert!(leader.isr().maximal_contains(2));
    assert_eq!(step(&mut leader, 512, LeaderEvent::Durable { durable_end: 20, log_end: 20 }), []);
    // The leader proposes the follower again. By the last rejection no earlier request can be in flight.
    let asked = step(&mut leader, 10_010, LeaderEvent::Tick);
    assert_eq!(asked, [proposal(&[(1, 11), (2, 22)])]);
    let moved = step(&mut leader, 10_011, answer(AlterOutcome::Refused));
    assert!(!leader.isr().maximal_contains(2));
    assert_eq!(moved, [LeaderAction::RaiseHighWatermark(20)]);
}

#[test]
fn a_fenced_broker_does_not_count() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    step(&mut leader, 1, fetch(2, 10, 10));
    step(&mut leader, 1, LeaderEvent::Brokers(&[]));
    step(&mut leader, 2, LeaderEvent::Durable { durable_end: 20, log_end: 20 });
    let moved = step(&mut leader, 2, changed(state(&[1, 2], &[1], 8), 1));
    assert_eq!(moved, [LeaderAction::IsrChanged, LeaderAction::RaiseHighWatermark(20)]);
}

/// Goal: a replica whose disk failed, on a broker that still runs, is not proposed again and again. Method: the
/// follower has caught up when the controller removes it. The brokers change and time passes; then it fetches.
#[test]
fn a_removed_replica_is_proposed_after_its_next_fetch() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    step(&mut leader, 1, fetch(2, 10, 10));
    let removed = state(&[1, 2], &[1], 8);
    step(&mut leader, 2, changed(removed, 1));
    let active = [ME, IsrMember { id: 2, broker_epoch: 22 }];
    assert_eq!(step(&mut leader, 3, LeaderEvent::Brokers(&active)), []);
    assert_eq!(step(&mut leader, 4, LeaderEvent::Tick), []);
    let asked = step(&mut leader, 5, fetch(2, 10, 10));
    assert!(matches!(&asked[..], [LeaderAction::AlterPartition(_)]), "{asked:?}");
}

#[test]
fn the_low_watermark_is_the_lowest_log_start_of_live_replicas() {
    let (mut leader, _) = leader(&[1, 2, 3], &[1], 1);
    step(&mut leader, 1, fetch(2, 8, 10));
    assert_eq!(leader.low_watermark(6, |_| true), -1);
    assert_eq!(leader.low_watermark(6, |id| id == 2), 0);
    assert_eq!(leader.low_watermark(6, |_| false), 6);
}

#[test]
fn a_deletion_waits_for_a_fenced_replica_in_a_pending_proposal() {
    let (mut leader, _) = leader(&[1, 2], &[1], 1);
    assert_eq!(step(&mut leader, 1, fetch(2, 10, 10)), [proposal(&[(1, 11), (2, 22)])]);
    step(&mut leader, 2, LeaderEvent::Brokers(&[ME]));
    assert_eq!(leader.low_watermark(6, |_| false), 0);
    step(&mut leader, 3, changed(state(&[1, 2], &[1], 8), 1));
    assert_eq!(leader.low_watermark(6, |_| false), 6);
}

#[test]
fn the_gaps_of_a_follower_are_no_deletion_and_get_no_consumer() {
    for (deleted_to, joins) in [(1, false), (2, true)] {
        let (mut leader, _) = leader(&[1, 2], &[1], 1);
        let LeaderEvent::Fetched(plain) = fetch(2, 10, 10) else { unreachable!() };
        let gaps = Some(FollowerGaps { deleted_to, end: 7 });
        let fetched = FollowerFetch { log_start: 4, gaps, deleted_to: 2, ..plain };
        assert_eq!(step(&mut leader, 1, LeaderEvent::Fetched(fetched)).len(), usize::from(joins));
        assert_eq!(leader.low_watermark(4, |_| true), deleted_to);
        step(&mut leader, 2, changed(state(&[1, 2], &[1, 2], 8), 1));
        assert_eq!((leader.serves(2, 6), leader.serves(2, 7)), (false, true));
    }
}

#[test]
fn a_last_fetch_of_a_stopping_follower_holds_no_commit() {
    let (mut leader, _) = leader(&[1, 2], &[1, 2], 1);
    step(&mut leader, 1, LeaderEvent::Brokers(&[ME]));
    step(&mut leader, 1, changed(state(&[1, 2], &[1], 8), 1));
    assert_eq!(step(&mut leader, 2, fetch(2, 10, 10)), []);
    let moved = step(&mut leader, 3, LeaderEvent::Durable { durable_end: 12, log_end: 12 });
    assert_eq!(moved, [LeaderAction::RaiseHighWatermark(12)]);
    step(&mut leader, 4, LeaderEvent::Brokers(&[ME, IsrMember { id: 2, broker_epoch: 22 }]));
    let asked = step(&mut leader, 5, fetch(2, 12, 12));
    assert!(matches!(&asked[..], [LeaderAction::AlterPartition(_)]), "{asked:?}");
}
