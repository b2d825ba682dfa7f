//! The balancer over time, with a round each minute.

use std::collections::BTreeMap;

use ottla_balance::{
    BalanceHistory, BalanceRound, BalanceView, Balancer, BalancerSettings, LedTopic, LoadNotes,
    MoveReason, PartitionView, PlanGoals, ProposedMove, plan,
};
use ottla_random::SplitMix;

use crate::world::*;

const MINUTE_MS: i64 = 60_000;

struct Timeline {
    view: BalanceView,
    balancer: Balancer,
    pace: BalancerSettings,
    minute: i64,
    epoch_of: BTreeMap<i32, i64>,
    /// The bytes of each topic that each broker has served.
    notes: BTreeMap<i32, LoadNotes>,
}

impl Timeline {
    fn new(view: BalanceView) -> Timeline {
        let pace =
            BalancerSettings { acts: true, interval_ms: MINUTE_MS, absent_ms: 30 * MINUTE_MS };
        let (balancer, epoch_of, notes) = Default::default();
        Timeline { view, balancer, pace, minute: 0, epoch_of, notes }
    }

    /// A balanced cluster with two topics of three replicas.
    fn balanced(brokers: usize) -> Timeline {
        let mut view = cluster(&vec![0; brokers]);
        add_even(&mut view, "a", brokers, 3, &[1_000 * MIB; 20]);
        add_even(&mut view, "b", brokers, 3, &[300 * MIB; 20]);
        settle(&mut view, usize::MAX);
        Timeline::new(view)
    }

    fn round(&mut self) -> BalanceRound {
        self.minute += 1;
        let now_ms = self.minute * MINUTE_MS;
        let epoch = |id| self.epoch_of.get(id).copied().unwrap_or(0);
        self.balancer
            .observe(now_ms, self.view.brokers.iter().map(|(id, one)| (*id, epoch(id), one.is_up)));
        self.notes.values_mut().for_each(|notes| notes.clock_ms = now_ms as u64);
        let round = self.balancer.round(now_ms, self.pace, self.view.clone(), self.notes.clone());
        round.begin.iter().for_each(|one| self.balancer.note_begun(now_ms, one.clone()));
        round
    }

    /// Lets time pass, in which each move ends at once. Returns the moves.
    fn pass(&mut self, minutes: i64) -> Vec<ProposedMove> {
        let mut all = Vec::new();
        for _ in 0..minutes {
            let begun = self.round().begin;
            apply(&mut self.view, &begun);
            all.extend(begun);
        }
        all
    }

    /// Lets the leader of a partition serve bytes.
    fn serve(&mut self, topic: &str, index: usize, bytes: u64) {
        let leader = self.view.topics[topic][index].replicas[0].broker;
        let led: &mut LedTopic =
            self.notes.entry(leader).or_default().led.entry(topic.into()).or_default();
        led.bytes += bytes;
        *led.ends.entry(index as i32).or_default() += bytes as i64;
    }

    fn start(&mut self, id: i32) {
        *self.epoch_of.entry(id).or_default() += 1;
        broker(&mut self.view, id).is_up = true;
        let replicas = self.view.topics.values_mut().flatten().flat_map(|one| &mut one.replicas);
        replicas.for_each(|one| one.is_in_sync |= one.broker == id);
    }
}

/// Goal: no move in a day in which retention halves each partition every few hours, and traffic fluctuates and has bursts.
#[test]
fn a_steady_cluster_moves_nothing_in_a_day() {
    for seed in 0..3 {
        let mut rng = SplitMix::new(seed);
        let mut line = Timeline::balanced(5);
        let phases: Vec<i64> = (0..40).map(|_| rng.below(200) as i64).collect();
        for minute in 0..24 * 60 {
            for (at, one) in line.view.topics.values_mut().flatten().enumerate() {
                let most = if at < 20 { 1_000 * MIB } else { 300 * MIB };
                let bytes = most / 400 * (200 + (minute + phases[at]) % 200);
                one.replicas.iter_mut().for_each(|replica| replica.bytes = bytes);
            }
            for index in 0..20 {
                let burst = if index == 3 && minute % 60 < 6 { 20 } else { 1 };
                line.serve("a", index, burst * (50 + rng.below(50) as u64) * 1_000_000);
                line.serve("b", index, (50 + rng.below(50) as u64) * 1_000_000);
            }
            assert_eq!(line.pass(1), [], "seed {seed}, minute {minute}");
        }
    }
}

#[test]
fn a_rolling_restart_moves_nothing() {
    let mut line = Timeline::balanced(4);
    for id in 0..4 {
        stop(&mut line.view, id);
        assert_eq!(line.pass(20), []);
        line.start(id);
        assert_eq!(line.pass(2), []);
    }
    assert_eq!(line.pass(60), []);
}

#[test]
fn an_absent_broker_is_replaced_and_the_clock_starts_anew_with_each_controller() {
    let mut line = Timeline::balanced(5);
    stop(&mut line.view, 4);
    assert_eq!(line.pass(29), []);
    line.balancer = Balancer::default();
    assert_eq!(line.pass(30), []);
    let first = line.pass(1);
    assert!(first.iter().all(|one| one.reason == MoveReason::Absent { broker: 4 }));
    assert!((1..=8).contains(&copies(&first)), "each of four brokers takes two at a time");
    line.pass(60);
    assert_eq!(bytes(&line.view)[4], 0);
    assert!(is_within_a_tenth(&bytes(&line.view)[..4]) && range(&leaders(&line.view)[..4]) <= 1);
}

#[test]
fn nothing_is_replaced_while_over_a_third_is_missing() {
    let mut line = Timeline::balanced(5);
    stop(&mut line.view, 3);
    stop(&mut line.view, 4);
    assert_eq!(line.pass(100), []);
    assert!(line.round().report.waits[0].contains("over a third"));
    line.start(3);
    assert_eq!(line.pass(29), []);
    assert_eq!(line.pass(1)[0].reason, MoveReason::Absent { broker: 4 });
}

#[test]
fn advice_shows_the_moves_and_begins_none() {
    let mut line = Timeline::balanced(4);
    line.view.brokers.insert(4, line.view.brokers[&0].clone());
    line.pace.acts = false;
    assert_eq!(line.pass(20), []);
    let report = line.round().report;
    assert_eq!(report.moves[0].reason, "the topic is spread unevenly");
    assert!(report.moves.iter().all(|one| !one.is_under_way));
}

#[test]
fn a_move_to_a_broker_that_stays_down_is_cancelled() {
    let mut line = Timeline::balanced(4);
    line.view.brokers.insert(4, line.view.brokers[&0].clone());
    assert_eq!(line.pass(5), [], "a broker that has just started gets nothing");
    let begun = line.round().begin;
    assert_eq!(begun.len(), 2);
    for one in &begun {
        let gone: Vec<i32> = one.from.iter().copied().filter(|id| !one.to.contains(id)).collect();
        let mut moving = PartitionView::new(
            one.partition,
            &[&one.to[..], &gone].concat(),
            &one.from,
            &[4],
            &gone,
        );
        moving.replicas.iter_mut().for_each(|replica| replica.bytes = one.bytes);
        line.view.topics.get_mut(&one.topic).unwrap()[one.partition as usize] = moving;
    }
    let waiting = line.round();
    assert!(waiting.is_busy && waiting.begin.is_empty(), "{waiting:?}");
    assert_eq!(waiting.report.moves.iter().filter(|one| one.is_under_way).count(), 2);
    stop(&mut line.view, 4);
    assert!((0..5).all(|_| line.round().cancel.is_empty()));
    assert_eq!(line.round().cancel.len(), 2);
}

#[test]
fn traffic_moves_leaders_once_it_has_lasted() {
    let mut line = Timeline::balanced(4);
    let led = line.view.topics["a"].iter().filter(|one| one.replicas[0].broker == 0);
    let busy: Vec<usize> = led.map(|one| one.index as usize).collect();
    let first = (1..60).find(|_| {
        busy.iter().for_each(|index| line.serve("a", *index, 600_000_000));
        line.pass(1).first().is_some_and(|one| one.reason == MoveReason::Traffic { broker: 0 })
    });
    assert_eq!(first, Some(16), "five intervals after the start, and ten more");
}

#[test]
fn the_outage_of_one_zone_in_three_starts_no_copying() {
    let mut view = cluster(&[0, 1, 2, 0, 1, 2]);
    add_even(&mut view, "t", 6, 3, &[MIB; 12]);
    settle(&mut view, usize::MAX);
    let mut line = Timeline::new(view);
    stop(&mut line.view, 2);
    stop(&mut line.view, 5);
    assert_eq!(line.pass(100), []);
    line.start(2);
    assert_eq!(line.pass(29), [], "its rack mate gets the whole time to return");
    assert_eq!(line.pass(1)[0].reason, MoveReason::Absent { broker: 5 });
}

/// Goal: `ottla cluster rebalance`, which sees only the current sizes, uses the balancer's history and so moves nothing that the
/// balancer has left in place.
#[test]
fn a_plan_with_the_balancers_history_is_the_balancers_plan() {
    let mut line = Timeline::balanced(5);
    assert_eq!(line.pass(10), []);
    for partition in line.view.topics.values_mut().flatten().filter(|one| ids(one).contains(&0)) {
        partition.replicas.iter_mut().for_each(|replica| replica.bytes /= 2);
    }
    let mut view = line.view.clone();
    assert_ne!(plan(&view, &PlanGoals::default()).moves, []);
    BalanceHistory::among(&[line.round().history.field()]).unwrap().apply(&mut view);
    assert_eq!(plan(&view, &PlanGoals::default()).moves, []);
}

/// One partition of 900 MiB on two brokers, which the balancer has watched for an hour.
fn watched_partition() -> Timeline {
    let mut view = cluster(&[0; 2]);
    add(&mut view, "t", &[0, 1], 900 * MIB);
    view.size_settings.insert("t".into(), [1].into());
    let mut line = Timeline::new(view);
    line.pass(60);
    line
}

impl Timeline {
    fn resize(&mut self, sizes: [i64; 2]) {
        let replicas = &mut self.view.topics.get_mut("t").unwrap()[0].replicas;
        replicas.iter_mut().zip(sizes).for_each(|(one, size)| one.bytes = size * MIB);
    }

    /// The room in MiB that a command with this history plans for the partition.
    fn room(&self, history: &BalanceHistory) -> i64 {
        let mut view = self.view.clone();
        BalanceHistory::among(&[history.field()]).unwrap().apply(&mut view);
        view.topics["t"][0].room_bytes() / MIB
    }

    /// Runs a round with each pair of replica sizes, and returns the room after each.
    fn rooms(&mut self, sizes: &[[i64; 2]]) -> Vec<i64> {
        let room = |sizes: &[i64; 2]| {
            self.resize(*sizes);
            let history = self.round().history;
            self.room(&history)
        };
        sizes.iter().map(room).collect()
    }
}

/// Goal: neither the sizes before a change nor those until the deletion has finished stay as the peak, but later ones do.
#[test]
fn a_peak_ends_with_the_settings_that_allowed_it() {
    let sizes = [[900; 2], [910; 2], [500, 910], [510; 2], [50; 2], [90; 2], [60; 2]];
    assert_eq!(watched_partition().rooms(&sizes), [900, 910, 910, 910, 910, 910, 910]);
    // In the second case, only one of the nodes has a new default.
    for settings in [vec![2], vec![1, 2]] {
        let mut line = watched_partition();
        line.view.size_settings.insert("t".into(), settings.into_iter().collect());
        assert_eq!(line.rooms(&sizes), [900, 910, 910, 510, 50, 90, 90]);
    }
}

#[test]
fn a_command_ends_a_peak_before_the_controllers_next_round() {
    let mut line = watched_partition();
    let before_the_change = line.round().history;
    line.view.size_settings.insert("t".into(), [2].into());
    let before_the_deletion = line.round().history;
    line.resize([50; 2]);
    assert_eq!([line.room(&before_the_change), line.room(&before_the_deletion)], [50, 50]);
}

#[test]
fn a_new_controller_forgets_a_size_whose_deletion_was_due() {
    let mut line = watched_partition();
    line.balancer = Balancer::default();
    assert_eq!(line.rooms(&[[900; 2], [900; 2], [50; 2]]), [900, 900, 50]);
}

#[test]
fn a_partition_that_no_broker_reports_has_not_shrunk() {
    let mut line = watched_partition();
    line.view.size_settings.insert("t".into(), [2].into());
    let reported = line.view.clone();
    line.round();
    line.view.topics.insert("t".into(), vec![PartitionView::new(0, &[0, 1], &[0, 1], &[], &[])]);
    line.round();
    line.view = reported;
    assert_eq!(line.rooms(&[[900; 2], [50; 2]]), [900, 50]);
}
