//! Goal: a replica that holds up acknowledgements stops doing so soon, and no other replica leaves. Method: a leader with
//! steady writes, replicas whose writes take a given time, and a controller that stores each proposal at once.

use super::super::{FollowerFetch, LeaderEvent, LeaderSettings, OwnLog, PartitionState};
use super::*;
use crate::IsrMember;

const PAUSE_MS: i64 = 25;
const FROZEN: i64 = i64::MAX / 2;

/// A replica that stores all records that it has got, and then gets more.
#[derive(Clone, Default)]
struct Writer {
    write_ms: i64,
    /// Records that it gets at once.
    batch: i64,
    began_ms: i64,
    got: i64,
}

struct Partition {
    leader: Leader,
    replicas: Vec<i32>,
    writers: Vec<Writer>,
    now_ms: i64,
    limit_ms: i32,
    is_awaited: bool,
    /// Each stored ISR, with its time.
    changes: Vec<(i64, Vec<i32>)>,
    successors: Vec<(i64, i32)>,
    /// The longest time from an append to its commit. One record is appended each millisecond.
    longest_ms: i64,
}

impl Partition {
    fn new(count: i32, min_insync: usize) -> Partition {
        let replicas: Vec<i32> = (1..=count).collect();
        let state = PartitionState {
            replicas: &replicas,
            isr: &replicas,
            leader_epoch: 0,
            partition_epoch: 0,
        };
        let log = OwnLog { high_watermark: 0, durable_end: 0, log_end: 0, epoch_start: 0 };
        let settings = LeaderSettings { lag_max_ms: 30_000, min_insync };
        let leader = Leader::new(0, IsrMember::bare(1), &state, &log, settings, &mut Vec::new());
        let writers =
            vec![Writer { write_ms: 2, batch: i64::MAX / 2, ..Writer::default() }; replicas.len()];
        let mut partition = Partition {
            leader,
            replicas,
            writers,
            now_ms: 0,
            limit_ms: 300,
            is_awaited: true,
            changes: Vec::new(),
            successors: Vec::new(),
            longest_ms: 0,
        };
        partition.run(1000);
        partition
    }

    fn writes_take(&mut self, id: usize, write_ms: i64) -> &mut Partition {
        self.writers[id - 1].write_ms = write_ms;
        self
    }

    fn run(&mut self, for_ms: i64) -> &mut Partition {
        for _ in 0..for_ms {
            self.now_ms += 1;
            for at in 0..self.writers.len() {
                self.write(at);
            }
            if self.now_ms % PAUSE_MS == 0 {
                let advancing: Vec<i32> = self.leader.advancing().collect();
                let look = DelayLook {
                    pause_ms: PAUSE_MS as i32,
                    limit_ms: self.limit_ms,
                    is_awaited: self.is_awaited,
                    advancing: &advancing,
                };
                self.handle(LeaderEvent::Look(look));
            }
            self.longest_ms = self.longest_ms.max(self.now_ms - self.leader.high_watermark());
        }
        self
    }

    fn write(&mut self, at: usize) {
        let log_end = self.now_ms;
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
                broker_epoch: -1,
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
    assert_eq!(partition.changes, [(1300, vec![1, 2]), (8001, vec![1, 2, 3])]);
    assert!(partition.longest_ms < 350, "{}", partition.longest_ms);
}

#[test]
fn a_follower_with_a_slow_disk_leaves_once_and_stays_out() {
    let mut partition = Partition::new(3, 2);
    partition.writes_take(2, 200).run(120_000);
    assert_eq!(partition.sets(), [[1, 3]]);
    assert!(partition.longest_ms < 450, "{}", partition.longest_ms);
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
    // replicas, min.insync.replicas, frozen followers | those that are left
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
fn each_repeated_hiccup_doubles_the_time_outside() {
    let mut partition = Partition::new(3, 2);
    for _ in 0..6 {
        partition.writes_take(3, FROZEN).run(1000).writes_take(3, 2).run(40_000);
    }
    let outside_s = partition.changes.chunks(2).map(|pair| (pair[1].0 - pair[0].0) / 1000);
    assert_eq!(outside_s.collect::<Vec<_>>(), [2, 4, 8, 16, 32, 32]);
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
    // Two replicas cannot go on without the slow one.
    assert_eq!(Partition::new(2, 1).writes_take(1, 200).run(10_000).successors, []);
}
