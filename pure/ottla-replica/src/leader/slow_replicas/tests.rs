//! Goal: a replica that delays acknowledgements soon leaves the ISR or gives up its leadership, and no other replica leaves.
//! Method: a leader with steady writes, replicas whose writes take a given time, and a controller that stores each proposal at
//! once.

use super::super::{FollowerFetch, LeaderEvent, LeaderLogOffsets, LeaderSettings, PartitionState};
use super::*;
use crate::IsrMember;

const PAUSE_MS: i64 = 25;
const FROZEN: i64 = i64::MAX / 2;

/// A simulated replica. It writes the records that it has fetched, which takes `write_ms`, and then fetches more.
#[derive(Clone, Default)]
struct Writer {
    write_ms: i64,
    /// The number of records that it fetches at a time.
    batch: i64,
    began_ms: i64,
    got: i64,
    broker_epoch: i64,
}

struct Partition {
    leader: Leader,
    replicas: Vec<i32>,
    writers: Vec<Writer>,
    now_ms: i64,
    limit_ms: i32,
    is_awaited: bool,
    /// Each ISR that the controller has stored, with the time of the change.
    changes: Vec<(i64, Vec<i32>)>,
    successors: Vec<(i64, i32)>,
    /// The longest time from an append to its commit.
    longest_ms: i64,
    /// The time of each record's append. One is appended each millisecond, unless too many wait for their commit.
    appended_ms: Vec<i64>,
    in_flight_max: i64,
    brokers: SlowBrokers,
    /// The follower that reports a slow disk.
    slow_disk: Option<i32>,
    is_lag_expected: bool,
    /// The times of the checks after which producers were slowed.
    slowed_ms: Vec<i64>,
}

impl Partition {
    fn new(count: i32, min_insync: usize) -> Partition {
        let mut partition = Partition::empty(count, &Vec::from_iter(1..=count), min_insync);
        partition.run(1000);
        partition
    }

    /// A partition whose leader has just been elected. No follower has fetched yet.
    fn empty(count: i32, isr: &[i32], min_insync: usize) -> Partition {
        let replicas: Vec<i32> = (1..=count).collect();
        let state =
            PartitionState { replicas: &replicas, isr, leader_epoch: 0, partition_epoch: 0 };
        let log =
            LeaderLogOffsets { high_watermark: 0, durable_end: 0, log_end: 0, epoch_start: 0 };
        let settings = LeaderSettings { lag_max_ms: 30_000, min_insync };
        let leader = Leader::new(0, IsrMember::bare(1), &state, &log, settings, &mut Vec::new());
        let writers =
            vec![Writer { write_ms: 2, batch: i64::MAX / 2, ..Writer::default() }; replicas.len()];
        Partition {
            leader,
            replicas,
            writers,
            now_ms: 0,
            limit_ms: 300,
            is_awaited: true,
            changes: Vec::new(),
            successors: Vec::new(),
            longest_ms: 0,
            appended_ms: Vec::new(),
            in_flight_max: i64::MAX,
            brokers: SlowBrokers::default(),
            slow_disk: None,
            is_lag_expected: false,
            slowed_ms: Vec::new(),
        }
    }

    fn writes_take(&mut self, id: usize, write_ms: i64) -> &mut Partition {
        self.writers[id - 1].write_ms = write_ms;
        self
    }

    fn run(&mut self, for_ms: i64) -> &mut Partition {
        for _ in 0..for_ms {
            self.now_ms += 1;
            if self.log_end() - self.leader.high_watermark() < self.in_flight_max {
                self.appended_ms.push(self.now_ms);
            }
            for at in 0..self.writers.len() {
                self.write(at);
            }
            if self.now_ms % PAUSE_MS == 0 {
                self.check();
            }
            let oldest_ms = self.appended_ms.get(self.leader.high_watermark() as usize);
            self.longest_ms = self.longest_ms.max(oldest_ms.map_or(0, |at| self.now_ms - at));
        }
        self
    }

    fn log_end(&self) -> i64 {
        self.appended_ms.len() as i64
    }

    fn check(&mut self) {
        let advancing: Vec<i32> = self.leader.advancing().collect();
        let check = SlowReplicaCheck {
            pause_ms: PAUSE_MS as i32,
            limit_ms: self.limit_ms,
            is_awaited: self.is_awaited,
            advancing: &advancing,
            speeds: &[],
            is_lag_expected: self.is_lag_expected,
        };
        self.leader.report_stalls(self.now_ms, &check, &mut self.brokers);
        if let Some(id) = self.slow_disk {
            self.brokers.note_slow_disk(id, self.now_ms);
        }
        let speeds = self.brokers.speeds(self.now_ms, self.limit_ms);
        self.handle(LeaderEvent::SlowReplicaCheck(SlowReplicaCheck { speeds: &speeds, ..check }));
        self.slowed_ms.extend(self.leader.slowed_for().map(|_| self.now_ms));
    }

    /// Follower 3 stores `batch` records in `write_ms`, and producers wait once `in_flight_max` records are uncommitted.
    fn with_bottleneck(batch: i64, write_ms: i64, in_flight_max: i64) -> Partition {
        let mut partition = Partition { in_flight_max, ..Partition::new(3, 2) };
        partition.writers[2].batch = batch;
        partition.writes_take(3, write_ms);
        partition
    }

    fn write(&mut self, at: usize) {
        let log_end = self.log_end();
        let writer = &mut self.writers[at];
        if self.now_ms < writer.began_ms + writer.write_ms {
            return;
        }
        let offset = writer.got;
        writer.got = log_end.min(offset + writer.batch);
        writer.began_ms = self.now_ms;
        self.handle(match self.replicas[at] {
            1 => LeaderEvent::Durable { durable_end: offset, log_end },
            replica => LeaderEvent::Fetched(FollowerFetch {
                replica,
                broker_epoch: self.writers[at].broker_epoch,
                is_eligible: true,
                offset,
                log_start: 0,
                gaps: None,
                deleted_to: 0,
                log_end,
            }),
        });
    }

    fn handle(&mut self, event: LeaderEvent<'_>) {
        let mut actions = Vec::new();
        self.leader.handle(self.now_ms, event, &mut actions);
        for action in actions {
            let LeaderAction::AlterPartition(proposal) = action else { continue };
            let isr: Vec<i32> = proposal.isr.iter().map(|member| member.id).collect();
            match proposal.successor {
                Some(successor) => self.successors.push((self.now_ms, successor)),
                None => self.changes.push((self.now_ms, isr.clone())),
            }
            self.store(&isr);
        }
    }

    fn store(&mut self, isr: &[i32]) {
        let replicas = self.replicas.clone();
        let partition_epoch = self.leader.partition_epoch() + 1;
        let state = PartitionState { replicas: &replicas, isr, leader_epoch: 0, partition_epoch };
        self.handle(LeaderEvent::Changed(state, self.leader.settings));
    }

    fn sets(&self) -> Vec<&[i32]> {
        self.changes.iter().map(|(_, isr)| &isr[..]).collect()
    }
}

#[test]
fn a_frozen_follower_leaves_soon_and_returns_after_it_has_kept_up() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(3, FROZEN).run(5000).writes_take(3, 2).run(5000);
    assert_eq!(partition.changes, [(1300, vec![1, 2]), (8025, vec![1, 2, 3])]);
    assert!(partition.longest_ms < 350, "{}", partition.longest_ms);
}

#[test]
fn a_follower_with_a_slow_disk_stays_out_while_it_keeps_up() {
    let mut partition = Partition { slow_disk: Some(2), ..Partition::new(3, 2) };
    partition.writes_take(2, 200).run(600_000);
    assert_eq!(partition.sets(), [[1, 3]]);
    assert!(partition.longest_ms < 450, "{}", partition.longest_ms);
    partition.slow_disk = None;
    partition.writes_take(2, 2).run(6000);
    assert_eq!(partition.sets(), [&[1, 3][..], &[1, 3, 2]]);
}

#[test]
fn a_steadily_slow_follower_leaves_once_and_then_stays_in_sync() {
    for write_ms in [160, 200, 450, 1000, 3000] {
        let mut partition = Partition::new(3, 2);
        partition.writes_take(3, write_ms).run(600_000);
        assert_eq!(partition.sets(), [&[1, 2][..], &[1, 2, 3]], "{write_ms}");
        assert!(partition.changes[1].0 < 30_000, "{write_ms}: {:?}", partition.changes);
    }
}

#[test]
fn a_slow_follower_that_freezes_leaves_too() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(3, 200).run(20_000).writes_take(3, FROZEN).run(1000);
    assert_eq!(partition.leader.isr().committed(), [1, 2]);
}

/// Goal: the slowest follower rejoins the ISR. Producers speed up while it is out, so it catches up only if the leader slows them
/// down.
#[test]
fn the_slowest_follower_returns_after_a_pause_under_full_load() {
    for (batch, write_ms, pause_ms) in [(5, 10, 1000), (2, 10, 1000), (50, 100, 8000)] {
        for slow_disk in [None, Some(3)] {
            let mut partition = Partition::with_bottleneck(batch, write_ms, 50);
            partition.slow_disk = slow_disk;
            assert_eq!(partition.run(5000).changes, []);
            partition.writes_take(3, FROZEN).run(pause_ms).writes_take(3, write_ms).run(30_000);
            assert_eq!(partition.sets(), [&[1, 2][..], &[1, 2, 3]], "{batch} in {write_ms} ms");
            assert!(partition.longest_ms < 1200, "{batch}: {}", partition.longest_ms);
        }
    }
}

/// Goal: a replica that Kafka would have removed from the ISR too delays no producer, however short its absence was.
#[test]
fn a_restarted_fenced_or_rebuilt_replica_slows_nobody() {
    type Interruption = fn(&mut Partition);
    let interruptions: [(&str, Interruption); 3] = [
        ("restarted", |partition| partition.writers[1].broker_epoch += 1),
        ("rebuilt", |partition| partition.writers[1].got = 0),
        ("fenced", |partition| {
            let all = Vec::from_iter(partition.replicas.iter().copied().map(IsrMember::bare));
            partition.handle(LeaderEvent::Brokers(&[all[0], IsrMember::bare(3)]));
            partition.handle(LeaderEvent::Brokers(&all));
        }),
    ];
    for (name, interrupt) in interruptions {
        // With two replicas the ISR lacks a majority while the follower is outside.
        for (count, away_ms) in [(3, 5_000), (3, 40_000), (2, 5_000)] {
            let mut partition = Partition::new(count, 1);
            let others = Vec::from_iter((1..=count).filter(|id| *id != 2));
            partition.writes_take(2, FROZEN).store(&others);
            interrupt(partition.run(away_ms));
            // The producer uses 45 % of the follower's link.
            partition.writers[1].batch = 111;
            partition.writes_take(2, 50).run(60_000);
            assert_eq!(partition.leader.isr().committed().len(), count as usize, "{name}");
            assert_eq!(partition.slowed_ms, [], "{name} {count} {away_ms}");
            assert!(partition.longest_ms < 200, "{name} {count}: {}", partition.longest_ms);
        }
    }
}

#[test]
fn a_new_replica_slows_nobody() {
    let mut partition = Partition { in_flight_max: 50, ..Partition::new(2, 1) };
    partition.run(20_000).replicas.push(3);
    partition.writers.push(Writer { write_ms: 10, batch: 5, ..Writer::default() });
    partition.store(&[1, 2]);
    assert_eq!(partition.run(20_000).slowed_ms, []);
}

/// Goal: producers are slowed only within `replica.lag.time.max.ms` of the stall's beginning, and only if that brings the follower
/// back.
#[test]
fn producers_are_slowed_no_longer_than_kafka_would_have_kept_the_follower() {
    for (pause_ms, returns) in [(1_000, true), (8_000, true), (15_000, false), (35_000, false)] {
        let mut partition = Partition::with_bottleneck(50, 100, 50);
        let stall_began_ms = partition.run(5000).now_ms;
        partition.writes_take(3, FROZEN).run(pause_ms).writes_take(3, 100).run(60_000);
        assert_eq!(partition.leader.isr().committed().contains(&3), returns, "{pause_ms}");
        assert_eq!(!partition.slowed_ms.is_empty(), returns, "{pause_ms}");
        assert!(partition.slowed_ms.last() <= Some(&(stall_began_ms + 30_000)), "{pause_ms}");
    }
}

#[test]
fn a_follower_with_a_slow_disk_returns_if_it_cannot_keep_up() {
    let mut partition = Partition::with_bottleneck(100, 200, 100);
    partition.slow_disk = Some(3);
    partition.run(600_000);
    assert_eq!(partition.sets(), [&[1, 2][..], &[1, 2, 3]]);
}

#[test]
fn producers_do_not_wait_for_a_follower_that_freezes_while_it_catches_up() {
    let mut partition = Partition::with_bottleneck(5, 10, 50);
    partition.writes_take(3, FROZEN).run(3000).writes_take(3, 10).run(3000);
    let before = partition.leader.high_watermark();
    partition.writes_take(3, FROZEN).run(2000);
    assert!(partition.leader.high_watermark() - before > 1600);
}

#[test]
fn the_leader_gives_up_if_producers_do_not_slow_down() {
    let mut partition = Partition::with_bottleneck(1, 10, i64::MAX);
    partition.writes_take(3, FROZEN).run(1000).writes_take(3, 10).run(60_000);
    assert!(partition.log_end() - partition.leader.high_watermark() < 10);
    assert!(partition.longest_ms < 21_000, "{}", partition.longest_ms);
}

#[test]
fn producers_do_not_wait_for_a_throttled_follower() {
    let mut partition = Partition::with_bottleneck(5, 10, 50);
    partition.is_lag_expected = true;
    partition.writes_take(3, FROZEN).run(1000).writes_take(3, 10).run(60_000);
    assert!(partition.leader.high_watermark() > 60_000);
}

#[test]
fn a_distant_follower_stays_and_returns_after_a_hiccup() {
    let mut partition = Partition::new(3, 2);
    assert!(partition.writes_take(3, 120).run(60_000).changes.is_empty());
    partition.writes_take(3, FROZEN).run(1000).writes_take(3, 120).run(60_000);
    assert_eq!(partition.sets(), [&[1, 2][..], &[1, 2, 3]]);
}

#[test]
fn stalls_that_remove_no_follower_keep_none_outside() {
    let mut partition = Partition::new(3, 2);
    let stall_often = |partition: &mut Partition| {
        for _ in 0..5 {
            partition.run(1000).writes_take(3, FROZEN).run(210).writes_take(3, 2);
        }
    };
    stall_often(&mut partition);
    assert_eq!(partition.changes, []);
    partition.run(1000).writes_take(3, FROZEN).run(1000).writes_take(3, 2);
    stall_often(&mut partition);
    assert_eq!(partition.sets(), [&[1, 2][..], &[1, 2, 3]]);
}

#[test]
fn a_follower_that_is_far_behind_under_full_load_stays() {
    let mut partition = Partition::new(3, 2);
    partition.writers[2].batch = 9;
    partition.writes_take(3, 10).run(20_000);
    assert!(partition.changes.is_empty() && partition.longest_ms > 1000);
}

#[test]
fn a_stall_of_a_shared_disk_removes_nobody() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(3, FROZEN).run(10).writes_take(2, FROZEN).run(3000);
    partition.writes_take(2, 2).writes_take(3, 2).run(1000);
    assert_eq!(partition.changes, []);
}

#[test]
fn the_isr_keeps_its_minimum_and_a_majority() {
    // Columns: replicas, min.insync.replicas, frozen followers, the expected ISR.
    let table: [(i32, usize, &[usize], &[i32]); 6] = [
        (2, 1, &[2], &[1, 2]),
        (3, 1, &[3], &[1, 2]),
        (3, 1, &[2, 3], &[1, 2, 3]),
        (3, 3, &[3], &[1, 2, 3]),
        (5, 2, &[4, 5], &[1, 2, 3]),
        (5, 2, &[3, 4, 5], &[1, 2, 3]),
    ];
    for (count, min_insync, frozen, expected) in table {
        let mut partition = Partition::new(count, min_insync);
        for id in frozen.iter().rev() {
            partition.writes_take(*id, FROZEN).run(if count == 5 { 1000 } else { 0 });
        }
        assert_eq!(partition.run(5000).leader.isr().committed(), expected, "{count} {frozen:?}");
    }
}

#[test]
fn nobody_leaves_if_no_acknowledgement_waits_or_the_key_is_off() {
    for (limit_ms, is_awaited) in [(0, true), (300, false)] {
        let mut partition = Partition { limit_ms, is_awaited, ..Partition::new(3, 2) };
        assert_eq!(partition.writes_take(3, FROZEN).run(5000).changes, []);
    }
}

#[test]
fn each_rare_hiccup_is_hidden() {
    let mut partition = Partition::new(3, 2);
    for _ in 0..6 {
        partition.writes_take(3, FROZEN).run(1000).writes_take(3, 2).run(40_000);
    }
    let outside_s = partition.changes.chunks(2).map(|pair| (pair[1].0 - pair[0].0) / 1000);
    assert_eq!(outside_s.collect::<Vec<_>>(), [2; 6]);
    assert!(partition.longest_ms < 350, "{}", partition.longest_ms);
}

#[test]
fn a_follower_returns_at_once_if_the_isr_needs_it() {
    for is_fenced in [true, false] {
        let mut partition = Partition::new(3, 2);
        partition.writes_take(3, FROZEN).run(500).writes_take(3, 2).writes_take(2, FROZEN);
        if is_fenced {
            partition.store(&[1]);
        }
        assert_eq!(partition.run(500).leader.isr().committed(), [1, 3]);
        assert!(partition.longest_ms < 450, "{}", partition.longest_ms);
    }
}

#[test]
fn a_follower_that_comes_back_with_a_backlog_holds_up_nothing() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(3, FROZEN).store(&[1, 2]);
    partition.run(10_000).writers[2].batch = 10;
    partition.writes_take(3, 2).run(10_000);
    assert_eq!(partition.sets(), [[1, 2, 3]]);
    assert!(partition.longest_ms < 400, "{}", partition.longest_ms);
}

#[test]
fn a_leader_hands_over_for_a_slow_disk_and_not_for_one_stall() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(1, 3000).run(2900).writes_take(1, 2).run(1000);
    assert_eq!(partition.successors, []);
    partition.writes_take(1, 200).run(1500);
    assert_eq!(partition.successors.iter().map(|(_, id)| *id).collect::<Vec<_>>(), [2]);
    assert_eq!(partition.changes, []);
    // With two replicas there is no leadership transfer, because the ISR needs the slow replica anyway.
    assert_eq!(Partition::new(2, 1).writes_take(1, 200).run(10_000).successors, []);
}

#[test]
fn a_follower_that_comes_late_to_an_empty_log_joins_once() {
    let mut partition = Partition { in_flight_max: 0, ..Partition::empty(3, &[1, 2], 2) };
    partition.writes_take(3, FROZEN).run(10_000).writes_take(3, 2).run(10_000);
    let changes = Vec::from_iter(partition.changes.into_iter().map(|(_, isr)| isr));
    assert_eq!(changes, [[1, 2, 3]]);
}
