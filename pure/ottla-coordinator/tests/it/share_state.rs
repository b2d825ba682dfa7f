//! The share coordinator: merging, fencing, snapshots and pruning.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::share_state::records::StoredShare;
use ottla_coordinator::share_state::shard::ShareStateTimers;
use ottla_coordinator::share_state::wire::ShareStateRequest;
use ottla_coordinator::{
    CoordinatorMachine, CoordinatorRecord, JobStamp, Now, RECORD_RANGES_MAX, RequestToken,
    ShareProgress, ShareStateCommand, ShareStateKey, ShareStateSettings, ShareStateShard,
    StateAnswer, StateOperation, StateRange,
};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, WriteShareGroupStateRequest,
};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_random::SplitMix;

use crate::world::{self, World};

const ROUND_MS: i32 = 1_000;
const SETTINGS: ShareStateSettings = ShareStateSettings {
    updates_per_snapshot: 3,
    cold_snapshot_interval_ms: ROUND_MS,
    prune_interval_ms: ROUND_MS,
};

/// A shard with its log. The topics 1 and 2 have two partitions each.
struct StateWorld {
    shard: ShareStateShard,
    timers: ShareStateTimers,
    now: Now,
    image: Arc<MetadataImage>,
    log: Vec<CoordinatorRecord>,
    log_start: usize,
}

impl StateWorld {
    fn new() -> Self {
        let mut topics = World::new(world::settings());
        topics.create_topic(1, "one", 2);
        topics.create_topic(2, "two", 2);
        let shard = ShareStateShard::create(SETTINGS);
        let mut timers = Default::default();
        let now = Now::default();
        shard.begin(&mut timers, now);
        Self { shard, timers, now, image: topics.image, log: Vec::new(), log_start: 0 }
    }

    /// Runs a command, and checks that a shard that replays the pruned log has the same states.
    fn run(&mut self, command: ShareStateCommand) -> Vec<StateAnswer> {
        let mut decision = self.shard.handle(&mut self.timers, self.now, command);
        for record in decision.records {
            self.shard.replay(self.log.len() as i64, -1, &record).unwrap();
            self.log.push(record);
        }
        self.log_start = decision.effects.first().map_or(self.log_start, |prune| prune.0 as usize);
        let mut loaded = ShareStateShard::create(SETTINGS);
        for (offset, record) in self.log.iter().enumerate().skip(self.log_start) {
            loaded.replay(offset as i64, -1, record).unwrap();
        }
        assert!(loaded.states().eq(self.shard.states()));
        decision.completions.pop().map(|completion| completion.reply).unwrap_or_default()
    }

    fn ask_all(
        &mut self,
        key: &ShareStateKey,
        operations: Vec<StateOperation>,
    ) -> Vec<StateAnswer> {
        let questions = operations.into_iter().map(|operation| (key.clone(), operation)).collect();
        self.run(ShareStateCommand::Ask {
            token: RequestToken(0),
            image: Arc::clone(&self.image),
            questions,
        })
    }

    fn ask(
        &mut self,
        key: &ShareStateKey,
        operation: StateOperation,
    ) -> Result<StoredShare, ErrorCode> {
        self.ask_all(key, vec![operation]).remove(0).map_err(|refusal| refusal.code)
    }

    fn progress(&self, key: &ShareStateKey) -> ShareProgress {
        self.shard.states().find(|(known, _)| *known == key).unwrap().1.progress
    }

    fn pass_round(&mut self) {
        self.now.mono_ms += i64::from(ROUND_MS);
        while ShareStateShard::deadline(&self.timers).unwrap() <= self.now.mono_ms {
            self.run(ShareStateCommand::Timeout);
        }
    }
}

fn key(topic: u128, partition: i32) -> ShareStateKey {
    ShareStateKey { group: "g".into(), topic_id: Uuid::from_u128(topic), partition }
}

const DELETE: StateOperation = StateOperation::Delete { stamp: None };

fn initialize(state_epoch: i32, start_offset: i64) -> StateOperation {
    StateOperation::Initialize { state_epoch, start_offset, is_once: true, stamp: None }
}

fn write(state_epoch: i32, leader_epoch: i32, start_offset: i64) -> StateOperation {
    let progress = ShareProgress::at(start_offset);
    StateOperation::Write { state_epoch, leader_epoch, progress, follows_read: false }
}

fn writing(progress: ShareProgress) -> StateOperation {
    StateOperation::Write { state_epoch: 1, leader_epoch: 0, progress, follows_read: false }
}

fn range(first_offset: i64, last_offset: i64) -> StateRange {
    StateRange { first_offset, last_offset, state: 2, count: 1 }
}

fn random_write(random: &mut SplitMix) -> ShareProgress {
    let ranges = (0..random.below(4)).map(|_| {
        let first_offset = random.below(60) as i64;
        let state = [0, 2, 3, 4][random.below(4)];
        let count = random.below(3) as i16;
        StateRange {
            first_offset,
            last_offset: first_offset + random.below(9) as i64 - 1,
            state,
            count,
        }
    });
    let ranges = ranges.collect();
    ShareProgress {
        start_offset: random.below(20) as i64,
        complete_count: random.below(9) as i32,
        given_up: random.below(3) as u64,
        removed_unread: random.below(3) as u64,
        ranges,
    }
}

/// A reference implementation of the merge that works offset by offset.
fn model(writes: &[ShareProgress]) -> ShareProgress {
    let (start_offset, complete_count) =
        writes.iter().map(|w| (w.start_offset, w.complete_count)).max().unwrap();
    let mut offsets = BTreeMap::new();
    for range in writes.iter().flat_map(|write| &write.ranges) {
        for offset in range.first_offset.max(start_offset)..=range.last_offset {
            let rank = offsets.entry(offset).or_insert((range.count, range.state));
            *rank = (range.count, range.state).max(*rank);
        }
    }
    let mut ranges: Vec<StateRange> = Vec::new();
    for (offset, (count, state)) in offsets {
        match ranges
            .last_mut()
            .filter(|last| (last.last_offset + 1, last.count, last.state) == (offset, count, state))
        {
            Some(last) => last.last_offset = offset,
            None => {
                ranges.push(StateRange { first_offset: offset, last_offset: offset, state, count })
            }
        }
    }
    let given_up = writes.iter().map(|write| write.given_up).max().unwrap();
    let removed_unread = writes.iter().map(|write| write.removed_unread).max().unwrap();
    ShareProgress { start_offset, complete_count, given_up, removed_unread, ranges }
}

/// In Kafka a late write lowered the start offset and the count (pull requests 23074 and 23112).
#[test]
fn writes_merge_as_the_model_does_in_any_order_and_grouping() {
    for seed in 0..200 {
        let mut world = StateWorld::new();
        let mut random = SplitMix::new(seed);
        let mut writes: Vec<ShareProgress> = (0..10).map(|_| random_write(&mut random)).collect();
        for key in [key(1, 0), key(1, 1)] {
            world.ask(&key, initialize(1, -1)).unwrap();
            for some in writes.chunks(1 + random.below(5)) {
                let answers = world.ask_all(&key, some.iter().cloned().map(writing).collect());
                assert!(answers.iter().all(Result::is_ok));
                if random.below(3) == 0 {
                    world.pass_round();
                }
            }
            assert_eq!(world.progress(&key), model(&writes), "seed {seed}");
            writes.sort_by_cached_key(|_| random.next_u64());
        }
    }
}

/// Regression test for KAFKA-19456.
#[test]
fn only_initialize_and_read_raise_the_epochs() {
    let mut world = StateWorld::new();
    let key = key(1, 0);
    world.ask(&key, initialize(2, 0)).unwrap();
    world.ask(&key, StateOperation::Read { leader_epoch: 5 }).unwrap();
    let cases = [
        (write(9, 9, 1), None),
        (write(2, 5, 2), None),
        (write(1, 5, 3), Some(ErrorCode::FencedStateEpoch)),
        (write(2, 4, 3), Some(ErrorCode::FencedLeaderEpoch)),
        (write(-1, 5, 3), Some(ErrorCode::InvalidRequest)),
        (StateOperation::Read { leader_epoch: 4 }, Some(ErrorCode::FencedLeaderEpoch)),
        (initialize(1, 7), Some(ErrorCode::FencedStateEpoch)),
    ];
    for (operation, error) in cases {
        assert_eq!(world.ask(&key, operation.clone()).err(), error, "{operation:?}");
    }
    let stored = world.ask(&key, StateOperation::Summarize).unwrap();
    assert_eq!((stored.state_epoch, stored.leader_epoch, stored.progress.start_offset), (2, 5, 2));
}

#[test]
fn a_late_copy_of_initialize_keeps_the_progress_but_kafkas_reset_does_not() {
    let mut world = StateWorld::new();
    let key = key(1, 0);
    for operation in [initialize(2, 0), write(2, 0, 50), initialize(2, 0)] {
        world.ask(&key, operation).unwrap();
    }
    assert_eq!(world.progress(&key).start_offset, 50);
    world
        .ask(
            &key,
            StateOperation::Initialize {
                state_epoch: 2,
                start_offset: 10,
                is_once: false,
                stamp: None,
            },
        )
        .unwrap();
    assert_eq!(world.progress(&key), ShareProgress::at(10));
}

/// After a group was deleted and created again, an earlier job may have any epoch, so only the stamps can order the jobs.
#[test]
fn only_a_later_job_replaces_or_deletes_a_state() {
    let stamp = |log, leader_epoch, offset| {
        Some(JobStamp { topic_id: Uuid::from_u128(log), leader_epoch, offset })
    };
    let key = key(1, 0);
    let delete = |stamp| {
        let question = (key.clone(), StateOperation::Delete { stamp });
        DeleteShareGroupStateRequest::asking(&[question]).questions().remove(0).1
    };
    let begin = |state_epoch, stamp| {
        let operation =
            StateOperation::Initialize { state_epoch, start_offset: 7, is_once: true, stamp };
        InitializeShareGroupStateRequest::asking(&[(key.clone(), operation)])
            .questions()
            .remove(0)
            .1
    };
    let fenced = Some(ErrorCode::FencedStateEpoch);
    let cases = [
        (delete(stamp(9, 3, 99)), fenced, 50),
        (delete(stamp(9, 2, 500)), fenced, 50),
        (delete(stamp(9, 3, 100)), None, 50),
        (delete(stamp(9, 3, 101)), None, -1),
        (delete(stamp(9, 4, 0)), None, -1),
        (delete(stamp(8, 0, 0)), None, -1),
        (delete(None), None, -1),
        (begin(30, stamp(9, 3, 99)), fenced, 50),
        (begin(2, stamp(9, 3, 100)), None, 50),
        (begin(2, None), None, 50),
        (begin(2, stamp(8, 0, 0)), fenced, 50),
        (begin(3, stamp(8, 0, 0)), None, 7),
        (begin(2, stamp(9, 3, 101)), None, 7),
        (begin(3, None), None, 7),
    ];
    for (operation, error, start_offset) in cases {
        let mut world = StateWorld::new();
        world.ask(&key, begin(2, stamp(9, 3, 100))).unwrap();
        (8..=50).for_each(|start| drop(world.ask(&key, write(2, 0, start)).unwrap()));
        world.pass_round();
        world.pass_round();
        assert_eq!(world.ask(&key, operation.clone()).err(), error, "{operation:?}");
        let stored = world.ask(&key, StateOperation::Summarize).unwrap();
        assert_eq!(stored.progress.start_offset, start_offset, "{operation:?}");
    }
}

/// A partition leader keeps the state of a deleted group in memory while a stalled consumer still has a session. The epochs of a
/// new group of the same name may be lower or equal, so they do not fence that leader.
#[test]
fn a_leader_that_read_a_deleted_group_cannot_write_to_its_successor() {
    for new_epoch in [1, 2] {
        let mut world = StateWorld::new();
        let key = key(1, 0);
        let read = StateOperation::Read { leader_epoch: 0 };
        let progress = ShareProgress::at(50);
        let own =
            StateOperation::Write { state_epoch: 2, leader_epoch: 0, progress, follows_read: true };
        let (_, own) =
            WriteShareGroupStateRequest::asking(&[(key.clone(), own)]).questions().remove(0);
        let anew = initialize(new_epoch, 0);
        for operation in [initialize(2, 0), read.clone(), own.clone(), DELETE, anew] {
            world.ask(&key, operation).unwrap();
        }
        world.pass_round();
        world.pass_round();
        assert_eq!(world.ask(&key, own.clone()), Err(ErrorCode::FencedStateEpoch));
        let stored = world.ask(&key, StateOperation::Summarize).unwrap();
        assert_eq!((stored.leader_epoch, stored.progress.start_offset), (0, 0));
        world.ask(&key, read).unwrap();
        world.ask(&key, own).unwrap();
    }
}

#[test]
fn keys_without_state_or_partition_get_kafkas_answers() {
    let mut world = StateWorld::new();
    assert_eq!(world.ask(&key(1, 0), write(1, 0, 0)), Err(ErrorCode::InvalidRequest));
    assert_eq!(
        world.ask(&key(1, 0), StateOperation::Read { leader_epoch: 0 }),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(world.ask(&key(1, 0), StateOperation::Summarize).unwrap().progress.start_offset, -1);
    world.ask(&key(1, 0), DELETE).unwrap();
    assert_eq!(world.ask(&key(1, 2), initialize(1, 0)), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(world.ask(&key(1, -1), initialize(1, 0)), Err(ErrorCode::InvalidRequest));
    assert_eq!(world.log, []);
}

/// Regression test for KAFKA-19695.
#[test]
fn neither_an_idle_key_nor_a_deleted_topic_stops_pruning() {
    let mut world = StateWorld::new();
    for key in [key(2, 0), key(1, 0), key(1, 1)] {
        world.ask(&key, initialize(1, 0)).unwrap();
    }
    world.run(ShareStateCommand::TopicsDeleted([Uuid::from_u128(2)].into()));
    for start in 0..20 {
        world.ask(&key(1, 1), write(1, 0, start)).unwrap();
    }
    world.pass_round();
    world.pass_round();
    let end = world.log.len();
    assert_eq!((end - world.log_start, world.shard.states().count()), (2, 2));
    world.pass_round();
    assert_eq!(world.log.len(), end, "an idle shard writes nothing");
}

#[test]
fn a_snapshot_in_parts_loses_nothing_wherever_the_log_ends() {
    let mut world = StateWorld::new();
    let key = key(1, 0);
    let with = |ranges| writing(ShareProgress { ranges, ..ShareProgress::at(0) });
    let most = RECORD_RANGES_MAX as i64;
    let apart = |numbers: std::ops::Range<i64>| numbers.map(|at| range(2 * at, 2 * at)).collect();
    let writes =
        [initialize(1, 0), with(apart(0..most)), with(apart(most..most + 9)), with(vec![])];
    world.ask_all(&key, writes.into());
    let before = world.log.len();
    let state = world.progress(&key);
    world.ask(&key, with(vec![])).unwrap();
    assert_eq!(world.log.len(), before + 3, "two parts, and the write");
    assert!(world.log.iter().all(|record| record.value.as_ref().unwrap().len() < 900_000));
    // A new coordinator finds only the first part of a snapshot that needs several records. It must keep the old state, and must
    // not prune the log before that part.
    for (end, needed_from) in [(before + 1, 0), (before + 2, before)] {
        let mut loaded = StateWorld::new();
        for (offset, record) in (0..).zip(&world.log[..end]) {
            loaded.shard.replay(offset, -1, record).unwrap();
        }
        loaded.log = world.log[..end].to_vec();
        loaded.pass_round();
        assert_eq!((loaded.log_start, loaded.progress(&key) == state), (needed_from, true));
    }
    world.ask_all(&key, vec![with(vec![]); 9]);
    assert_eq!(world.log.len(), before + 12, "small writes bring no snapshot of a large state");
    let refused =
        world.ask_all(&key, vec![with(apart(0..most + 1)), with(vec![range(i64::MIN, i64::MAX)])]);
    assert_eq!(refused[0].as_ref().unwrap_err().code, ErrorCode::InvalidRequest);
    assert_eq!(world.progress(&key).ranges, [range(0, i64::MAX)]);
}

/// Regression test for KAFKA-20183.
#[test]
fn a_group_id_may_have_colons() {
    let key = ShareStateKey { group: "a:b".into(), ..key(2, 7) };
    assert_eq!(key.to_string(), "a:b:AAAAAAAAAAAAAAAAAAAAAg:7");
    assert_eq!(ShareStateKey::parse(&key.to_string()), Some(key));
    for text in ["", "g", "g:x:1", ":AAAAAAAAAAAAAAAAAAAAAg:7", "g:AAAAAAAAAAAAAAAAAAAAAg:x"] {
        assert_eq!(ShareStateKey::parse(text), None, "{text}");
    }
}
