//! Each goal of the planner, and the rules that hold in any cluster.

use std::collections::BTreeMap;

use ottla_balance::{
    BalanceView, BrokerFuture, BrokerLoad, LedTopic, LoadNotes, MoveReason, PartitionView,
    PlanGoals, ReplicaView, plan, traffic_between,
};
use ottla_protocol::messages::DescribeLogDirsResponse;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_random::SplitMix;

use crate::world::*;

#[test]
fn a_new_broker_gets_a_part_of_each_topic() {
    for factor in 1..=3 {
        let mut view = cluster(&[0; 4]);
        for topic in ["a", "b", "c", "d"] {
            add_even(&mut view, topic, 3, factor, &[0; 12]);
        }
        let moves = settle(&mut view, usize::MAX);
        assert_eq!(copies(&moves), 12 * factor);
        assert!(is_each_topic_even(&view));
        assert!(moves.iter().all(|one| one.copies() == 0 || one.reason == MoveReason::Topic));
        for topic in view.topics.values() {
            assert_eq!(sums(&view, topic, |_, at| i64::from(at == 0)), [3; 4], "factor {factor}");
        }
    }
}

/// Goal: a new broker gets its share of the bytes with topics of very different sizes, even if the plan is recomputed after every
/// few moves. The lower bound for the copies is the sum of its shares of all topics, each rounded down.
#[test]
fn a_new_broker_gets_its_bytes() {
    for seed in 0..20 {
        let mut rng = SplitMix::new(seed);
        let mut view = cluster(&[0; 6]);
        let mut least = 0;
        for topic in 0..8 {
            let scale = MIB << rng.below(8);
            let count = 10 + rng.below(30);
            let sizes: Vec<i64> = (0..count).map(|_| scale * (5 + rng.below(10) as i64)).collect();
            add_even(&mut view, &format!("t{topic}"), 5, 3, &sizes);
            least += count * 3 / 6;
        }
        let made = copies(&settle(&mut view, 20));
        assert!(is_each_topic_even(&view) && is_within_a_tenth(&bytes(&view)), "seed {seed}");
        assert!(made * 10 <= least * 12, "seed {seed}: {made} copies for {least}");
        assert!(range(&leaders(&view)) <= 1, "seed {seed}");
    }
}

#[test]
fn topics_of_one_partition_are_spread_by_bytes_or_else_by_number() {
    for (size, reason) in [(0, MoveReason::Replicas), (100 * MIB, MoveReason::Bytes)] {
        let mut view = cluster(&[0; 4]);
        (0..12).for_each(|topic| add_even(&mut view, &format!("t{topic}"), 3, 1, &[size]));
        let moves = settle(&mut view, 1);
        assert_eq!(moves.iter().map(|one| one.reason).collect::<Vec<_>>(), [reason; 3]);
        assert_eq!(leaders(&view), [3; 4]);
    }
}

#[test]
fn racks_matter_more_than_equal_numbers() {
    let mut view = cluster(&[0, 0, 0, 1]);
    add_even(&mut view, "t", 3, 2, &[0; 6]);
    settle(&mut view, usize::MAX);
    assert_eq!(sums(&view, &view.topics["t"], |_, _| 1), [2, 2, 2, 6]);
}

#[test]
fn leadership_moves_along_a_chain() {
    // Broker 0 leads three partitions, 1 leads two and 2 leads one. 0 and 2 share no partition.
    let mut view = cluster(&[0; 3]);
    for (at, replicas) in [[0, 1], [0, 1], [0, 1], [1, 2], [1, 2], [2, 1]].iter().enumerate() {
        add(&mut view, &format!("t{at}"), replicas, 0).stalls_in_moves = true;
    }
    assert_eq!(copies(&settle(&mut view, usize::MAX)), 0);
    assert_eq!(leaders(&view), [2, 2, 2]);
}

#[test]
fn the_leaders_of_each_topic_are_spread_although_the_totals_are_even() {
    let mut view = cluster(&[0; 3]);
    for (leader, topic) in (0..).zip(["a", "b", "c"]) {
        for _ in 0..4 {
            add(&mut view, topic, &[leader, (leader + 1) % 3, (leader + 2) % 3], 0);
        }
    }
    assert_eq!(copies(&settle(&mut view, usize::MAX)), 0);
    assert_eq!(leaders(&view), [4; 3]);
    for topic in view.topics.values() {
        assert_eq!(range(&sums(&view, topic, |_, at| i64::from(at == 0))), 1);
    }
}

#[test]
fn even_traffic_matters_more_than_the_even_leaders_of_a_topic() {
    let mut view = cluster(&[0; 2]);
    add(&mut view, "a", &[0, 1], 0).traffic = 3_000_000;
    for _ in 0..3 {
        add(&mut view, "a", &[1, 0], 0).traffic = 1_000_000;
    }
    for _ in 0..2 {
        add(&mut view, "b", &[0, 1], 0);
    }
    assert_eq!(plan(&view, &PlanGoals::default()).moves, []);
}

#[test]
fn busy_leaderships_are_exchanged_for_quiet_ones() {
    let mut view = cluster(&[0; 3]);
    for at in 0..9 {
        let traffic = if at % 3 == 0 { 5_000_000 } else { 1_000 };
        add(&mut view, "t", &[at % 3, (at + 1) % 3, (at + 2) % 3], 0).traffic = traffic;
    }
    let moves = settle(&mut view, usize::MAX);
    assert!(moves.iter().all(|one| one.reason == MoveReason::Traffic { broker: 0 }));
    let led =
        sums(&view, &view.topics["t"], |one, at| if at == 0 { one.traffic as i64 } else { 0 });
    assert_eq!((led, leaders(&view), moves.len()), (vec![5_002_000; 3], vec![3; 3], 4));
}

fn with_full_disk(disks: &[i64]) -> BalanceView {
    let mut view = cluster(&[0, 0, 0]);
    add_even(&mut view, "t", 3, 1, &[50 * MIB; 54]);
    set_disks(&mut view, 0, disks);
    view
}

#[test]
fn a_full_disk_is_relieved_within_its_broker_first() {
    let mut view = with_full_disk(&[1_000, 200]);
    let moves = settle(&mut view, 1);
    let within = moves.iter().map(|one| (one.from == one.to, one.directories.len()));
    // The first disk must go from 900 MiB down to 700, and the broker's second disk can take at most 140 of that.
    assert_eq!(within.collect::<Vec<_>>(), [(true, 1), (true, 1), (false, 0), (false, 0)]);
    assert_eq!(moves[0].reason.to_string(), "a disk of broker 0 is 90 % full");
}

/// Goal: a disk that frees space late is not drained, and no less urgent goal fills it again.
#[test]
fn relief_stops_at_seventy_percent() {
    let mut view = with_full_disk(&[1_000]);
    let first = plan(&view, &PlanGoals::default());
    apply(&mut view, &first.moves);
    assert_eq!(bytes(&view)[0], 700 * MIB);
    broker(&mut view, 0).disks[0].other_bytes = 200 * MIB;
    assert_eq!(
        plan(&view, &PlanGoals { relieved: first.relieved, ..PlanGoals::default() }).moves,
        []
    );
}

#[test]
fn the_only_broker_of_a_rack_does_not_get_back_what_filled_it() {
    let mut view = cluster(&[0, 1, 1]);
    for at in 0..18 {
        add(&mut view, "t", &[0, 1 + at % 2], 50 * MIB);
    }
    set_disks(&mut view, 0, &[1_000]);
    settle(&mut view, 2);
    assert_eq!(bytes(&view), [700 * MIB, 550 * MIB, 550 * MIB]);
    assert_eq!(plan(&view, &PlanGoals::default()).moves, []);
}

/// Goal: nodes on one machine are balanced although their common disk is nearly full, and the plan says so.
#[test]
fn brokers_on_one_full_disk_are_balanced() {
    let mut view = cluster(&[0; 3]);
    add_even(&mut view, "t", 2, 1, &[MIB; 6]);
    for id in 0..3 {
        set_disks(&mut view, id, &[100_000]);
        broker(&mut view, id).disks[0].other_bytes = 88_000 * MIB;
    }
    let plan = plan(&view, &PlanGoals::default());
    assert_eq!((copies(&plan.moves), plan.hindrances.len()), (2, 3));
}

#[test]
fn the_last_whole_copy_stays() {
    // Broker 0 is decommissioned. Each case has the brokers with damaged replicas, and whether the partition may move.
    for (damaged, moves) in [(&[][..], true), (&[0], true), (&[1], true), (&[1, 2], false)] {
        let mut view = cluster(&[0; 4]);
        let replicas = &mut add(&mut view, "t", &[0, 1, 2], MIB).replicas;
        damaged.iter().for_each(|at: &usize| replicas[*at].is_damaged = true);
        broker(&mut view, 0).future = BrokerFuture::Leaves;
        let plan = plan(&view, &PlanGoals::default());
        assert_eq!((plan.moves.len(), plan.hindrances.len()), (moves.into(), (!moves).into()));
    }
    let mut view = cluster(&[0; 2]);
    add(&mut view, "t", &[0], MIB);
    stop(&mut view, 0);
    broker(&mut view, 0).future = BrokerFuture::Absent;
    let plan = plan(&view, &PlanGoals::default());
    assert_eq!(plan.moves, []);
    assert!(
        plan.hindrances[0].to_string().starts_with("t-0 stays on broker 0: no replica in sync")
    );
}

/// Goal: replicas that a move removes do not count, so the next move keeps the replication factor.
#[test]
fn a_move_under_way_counts_as_finished() {
    let mut view = cluster(&[0; 5]);
    view.topics
        .insert("t".into(), vec![PartitionView::new(0, &[0, 1, 3, 2], &[0, 1, 2], &[3], &[2])]);
    assert_eq!(plan(&view, &PlanGoals::default()).moves, []);
    broker(&mut view, 3).future = BrokerFuture::Leaves;
    assert_eq!(plan(&view, &PlanGoals::default()).moves[0].to, [0, 1, 2]);
}

fn any_cluster(rng: &mut SplitMix) -> BalanceView {
    let kinds = 1 + rng.below(3);
    let racks: Vec<usize> = (0..1 + rng.below(7)).map(|_| rng.below(kinds)).collect();
    let mut view = cluster(&racks);
    for _ in 0..rng.below(40) {
        let topic = rng.below(5);
        let bytes = rng.below(100) as i64 * (MIB >> (5 * rng.below(3)));
        let replicas = any_replicas(rng, racks.len(), 1 + topic % 4);
        let partition = add(&mut view, &format!("t{topic}"), &replicas, bytes);
        partition.traffic = (rng.below(1_000) * rng.below(1_000) * 10) as u64;
        partition.replicas[0].is_damaged = rng.below(15) == 0;
    }
    for id in 0..racks.len() as i32 {
        let disks: Vec<i64> = (0..rng.below(3)).map(|_| 100 + rng.below(900) as i64).collect();
        set_disks(&mut view, id, &disks);
        if rng.below(8) == 0 {
            stop(&mut view, id);
            broker(&mut view, id).future =
                [BrokerFuture::Stays, BrokerFuture::Absent][rng.below(2)];
        } else if rng.below(8) == 0 {
            broker(&mut view, id).future = BrokerFuture::Leaves;
        }
    }
    view
}

#[test]
fn in_any_cluster_the_moves_are_safe_and_end() {
    for seed in 0..1_500 {
        let mut rng = SplitMix::new(seed);
        let mut view = any_cluster(&mut rng);
        let before = view.clone();
        for one in settle(&mut view, [1, 3, usize::MAX][rng.below(3)]) {
            let mut unique = one.to.clone();
            unique.sort_unstable();
            unique.dedup();
            assert_eq!(unique.len(), one.from.len(), "seed {seed}: {one:?}");
            let takes =
                |id| before.brokers[&id].is_up && before.brokers[&id].future == BrokerFuture::Stays;
            assert!(one.receivers().all(takes), "seed {seed}: {one:?}");
        }
        for (was, is) in before.topics.values().flatten().zip(view.topics.values().flatten()) {
            let whole = was.replicas.iter().filter(|one| one.is_in_sync && !one.is_damaged);
            let keeps_one = whole.clone().any(|one| ids(is).contains(&one.broker));
            let is_damaged = is.replicas.iter().any(|one| one.is_damaged);
            assert!(keeps_one || !is_damaged || ids(was) == ids(is), "seed {seed}: {was:?}");
        }
        // A new plan, which does not know that disks were being relieved, finds them below their limit and moves nothing off them.
        let again = settle(&mut view, usize::MAX);
        assert!(again.iter().all(|one| one.reason.goal() != "disk"), "seed {seed}: {again:?}");
    }
}

#[test]
fn a_report_gives_sizes_disks_damage_and_traffic() {
    let dir = |path: &'static str, is_future_key| {
        let partitions = vec![DescribeLogDirsPartition {
            partition_size: 30,
            is_future_key,
            ..Default::default()
        }];
        let topics =
            vec![DescribeLogDirsTopic { name: "t".into(), partitions, ..Default::default() }];
        DescribeLogDirsResult {
            log_dir: path.into(),
            topics,
            total_bytes: 100,
            usable_bytes: 60,
            ..Default::default()
        }
    };
    let notes = |clock_ms, bytes, ends: [i64; 2]| LoadNotes {
        clock_ms,
        damaged: vec![("t".into(), 0)],
        led: BTreeMap::from([("t".into(), LedTopic { bytes, ends: (0..).zip(ends).collect() })]),
        wal_growth_bytes: BTreeMap::from([("/a".into(), 7)]),
        size_settings: BTreeMap::from([("t".into(), 5), ("deleted".into(), 6)]),
    };
    let mut answer = DescribeLogDirsResponse {
        results: vec![dir("/a", false), dir("/b", true)],
        unknown_tagged_fields: vec![notes(3_000, 900, [40, 20]).field()],
        ..Default::default()
    };
    let load = BrokerLoad::of(answer.clone()).unwrap();
    let mut view = cluster(&[0]);
    add_even(&mut view, "t", 1, 1, &[0, 0]);
    view.add_load(0, &load);
    let readings =
        [notes(1_000, 100, [10, 10]), load.notes].map(|notes| BTreeMap::from([(0, notes)]));
    view.add_traffic(&traffic_between(&readings[0], &readings[1]));
    let one = &view.topics["t"][0].replicas[0];
    assert_eq!((one.bytes, one.disk, one.next_disk, one.is_damaged), (30, Some(0), Some(1), true));
    assert_eq!(view.brokers[&0].disks[0].other_bytes, 10);
    assert_eq!(view.brokers[&0].disks[0].reserved_bytes, 7);
    assert_eq!(view.topics["t"].iter().map(|one| one.traffic).collect::<Vec<_>>(), [300, 100]);
    assert_eq!(view.size_settings, BTreeMap::from([("t".into(), [5].into())]));
    answer.error_code = 31;
    assert_eq!(BrokerLoad::of(answer).unwrap_err(), "CLUSTER_AUTHORIZATION_FAILED");
}

#[test]
fn an_absent_broker_is_replaced_only_as_far_as_there_is_room() {
    let mut view = cluster(&[0; 4]);
    add_even(&mut view, "t", 4, 3, &[60 * MIB; 16]);
    (0..4).for_each(|id| set_disks(&mut view, id, &[1_000]));
    stop(&mut view, 3);
    broker(&mut view, 3).future = BrokerFuture::Absent;
    settle(&mut view, 2);
    assert_eq!(bytes(&view), [780 * MIB, 780 * MIB, 780 * MIB, 540 * MIB]);
    let hindrances = plan(&view, &PlanGoals::default()).hindrances;
    assert_eq!(hindrances.iter().filter(|one| one.text.contains("room")).count(), 9);
}

#[test]
fn a_small_disk_gets_only_what_fits_at_its_peak() {
    let mut view = cluster(&[0; 3]);
    add_even(&mut view, "t", 2, 1, &[50 * MIB; 30]);
    view.topics.values_mut().flatten().for_each(|one| one.peak_bytes = 100 * MIB);
    set_disks(&mut view, 2, &[600]);
    settle(&mut view, 2);
    assert_eq!(bytes(&view)[2], 4 * 50 * MIB);
}

#[test]
fn replicas_on_a_failed_disk_do_not_fill_the_good_one() {
    let mut view = cluster(&[0; 3]);
    add_even(&mut view, "t", 2, 2, &[50 * MIB; 20]);
    set_disks(&mut view, 0, &[1_000]);
    for partition in &mut view.topics.get_mut("t").unwrap()[10..] {
        let replica = &mut partition.replicas[0];
        *replica = ReplicaView { broker: replica.broker, ..ReplicaView::default() };
    }
    let plan = plan(&view, &PlanGoals { spreads: false, ..PlanGoals::default() });
    assert_eq!((plan.moves, plan.hindrances), (vec![], vec![]));
}

#[test]
fn racks_that_are_set_one_by_one_move_nothing_before_the_last() {
    let mut view = cluster(&[0; 5]);
    view.brokers.values_mut().for_each(|broker| broker.rack = None);
    add_even(&mut view, "t", 5, 2, &[0; 20]);
    settle(&mut view, usize::MAX);
    for (id, rack) in (0..).zip(["a", "a", "b", "b", "c"]) {
        assert_eq!(settle(&mut view, usize::MAX), [], "before broker {id}");
        broker(&mut view, id).rack = Some(rack.into());
    }
    assert_eq!(settle(&mut view, usize::MAX)[0].reason, MoveReason::Racks);
}

#[test]
fn each_topic_is_spread_over_a_new_disk() {
    let mut view = cluster(&[0]);
    add_even(&mut view, "a", 1, 1, &[10 * MIB; 6]);
    add_even(&mut view, "b", 1, 1, &[MIB; 4]);
    set_disks(&mut view, 0, &[1_000, 1_000]);
    let moves = settle(&mut view, 1);
    assert!(moves.iter().all(|one| one.reason == MoveReason::Directories));
    assert_eq!(
        Vec::from_iter(moves.iter().map(|one| one.topic.as_str())),
        ["a", "a", "a", "b", "b"]
    );
}

#[test]
fn a_slow_broker_gets_only_replicas_that_have_no_other_place() {
    let mut view = cluster(&[0; 3]);
    add_even(&mut view, "t", 2, 2, &[MIB; 6]);
    settle(&mut view.clone(), usize::MAX).first().expect("a quick broker gets its share");
    broker(&mut view, 2).is_slow = true;
    assert_eq!(copies(&settle(&mut view, usize::MAX)), 0);
    broker(&mut view, 1).future = BrokerFuture::Leaves;
    assert_eq!(copies(&settle(&mut view, usize::MAX)), 6);
}

#[test]
fn a_move_takes_the_disk_with_room_although_another_is_less_full() {
    let mut view = cluster(&[0; 2]);
    add(&mut view, "t", &[0], MIB);
    broker(&mut view, 0).future = BrokerFuture::Leaves;
    set_disks(&mut view, 1, &[1_000, 1_000]);
    broker(&mut view, 1).disks[0].is_exhausted = true;
    assert_eq!(settle(&mut view, 1)[0].directories, [(1, "/d1".into())]);
}

#[test]
fn a_refusal_names_the_peaks_only_if_they_are_its_cause() {
    for (bytes, names_peaks) in [(100 * MIB, true), (850 * MIB, false)] {
        let mut view = cluster(&[0; 2]);
        add(&mut view, "t", &[0], bytes).peak_bytes = 900 * MIB;
        broker(&mut view, 0).future = BrokerFuture::Leaves;
        set_disks(&mut view, 1, &[1_000]);
        let text = plan(&view, &PlanGoals::default()).hindrances.remove(0).text;
        assert!(text.starts_with("no other broker has room for it"), "{text}");
        assert_eq!(
            (text.contains("peak"), text.contains("Add a node")),
            (names_peaks, !names_peaks)
        );
    }
}
