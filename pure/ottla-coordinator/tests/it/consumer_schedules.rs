//! Goal: in a consumer group of KIP-848 no partition ever has two owners, and all partitions have one as soon as the group is left
//! alone. Method: random schedules of consumers that join, leave, die, come back and change their topics, while responses get lost,
//! topics grow and the shard restarts.

use std::collections::{BTreeMap, BTreeSet};

use ottla_coordinator::assignor::TopicPartitions;
use ottla_coordinator::group::consumer::{ConsumerGroupState, MemberState};
use ottla_coordinator::{CoordinatorMachine, CoordinatorRecord, GroupSettings, GroupShard};
use ottla_protocol::messages::ConsumerGroupHeartbeatRequest;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedTopic;
use ottla_protocol::messages::consumer_group_heartbeat_response::Assignment;
use ottla_protocol::{ErrorCode, Str};
use ottla_random::SplitMix;

use crate::seeds::seeds;
use crate::world::{GROUP, World, error, settings};

const SEEDS: u64 = 15;
const STEPS: usize = 150;
const CONSUMERS_MAX: usize = 8;
const HEARTBEAT_MS: i64 = 5_000;
const SESSION_MS: i64 = 45_000;
const REBALANCE_MS: i32 = 300_000;
const TOPICS: [&str; 3] = ["a", "b", "c"];
const INSTANCES: [&str; 2] = ["one", "two"];
/// Enough heartbeats for several assignments and for the sessions of dead members to end.
const QUIET_ROUNDS: usize = 40;

/// A consumer that behaves like a client library.
#[derive(Debug)]
struct Consumer {
    member_id: Str,
    instance: Option<&'static str>,
    topics: BTreeSet<&'static str>,
    pattern: Option<&'static str>,
    epoch: i32,
    owned: TopicPartitions,
    /// Assignment of the last response.
    wanted: TopicPartitions,
    /// The assignment or the partitions have changed since the last request.
    must_report: bool,
    /// The next request has all fields, not only the changed ones.
    is_full: bool,
    has_new_topics: bool,
    /// The group is full, or another member has the instance id.
    is_refused: bool,
}

impl Consumer {
    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let topics = self.owned.iter().map(|(topic_id, partitions)| OwnedTopic {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
            ..Default::default()
        });
        let says_topics = self.is_full || self.has_new_topics;
        let says_owned = self.is_full || self.must_report;
        ConsumerGroupHeartbeatRequest {
            group_id: Str::from(GROUP),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance.map(Str::from),
            rebalance_timeout_ms: if self.is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: says_topics
                .then(|| self.topics.iter().map(|topic| Str::from(*topic)).collect()),
            subscribed_topic_regex: says_topics
                .then(|| Str::from(self.pattern.unwrap_or_default())),
            topic_partitions: says_owned.then(|| topics.collect()),
            ..Default::default()
        }
    }

    /// Gives up and takes partitions, as the last response says.
    fn apply(&mut self) {
        if self.owned != self.wanted {
            self.owned = self.wanted.clone();
            self.must_report = true;
        }
    }

    /// Gives up all partitions and joins again.
    fn abandon(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.wanted.clear();
        self.is_full = true;
    }
}

struct Schedule {
    world: World,
    random: SplitMix,
    consumers: Vec<Consumer>,
    /// Static members that are away, by instance.
    away: BTreeMap<&'static str, Consumer>,
    next_id: usize,
    sizes: [i32; TOPICS.len()],
}

impl Schedule {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix::new(seed);
        let consumer_max_size = [usize::MAX, usize::MAX, 4][random.below(3)];
        let mut settings = GroupSettings { consumer_max_size, ..settings() };
        settings.consumer_times.assignment_interval_ms = [0, 1_000, 15_000][random.below(3)];
        let mut schedule = Self {
            world: World::new(settings),
            random,
            consumers: Vec::new(),
            away: BTreeMap::new(),
            next_id: 0,
            sizes: [3, 5, 0],
        };
        schedule.grow_topics();
        schedule
    }

    fn grow_topics(&mut self) {
        for (number, (name, size)) in (1..).zip(TOPICS.iter().zip(self.sizes)) {
            if size > 0 {
                self.world.create_topic(number, name, size);
            }
        }
    }

    fn step(&mut self) {
        let count = self.consumers.len();
        match self.random.below(16) {
            0..=2 if count < CONSUMERS_MAX => self.arrive(),
            3 if count > 0 => {
                let consumer = self.consumers.swap_remove(self.random.below(count));
                self.leave(consumer);
            }
            // The consumer crashes without leaving the group.
            4 if count > 0 => drop(self.consumers.swap_remove(self.random.below(count))),
            5 if count > 0 => {
                let at = self.random.below(count);
                let (topics, pattern) = self.subscription();
                let consumer = &mut self.consumers[at];
                (consumer.topics, consumer.pattern) = (topics, pattern);
                consumer.has_new_topics = true;
            }
            6 => {
                let at = self.random.below(TOPICS.len());
                self.sizes[at] = (self.sizes[at] + 1).min(12);
                self.grow_topics();
            }
            7 => self.world.restart(),
            _ => {}
        }
        self.world.advance(self.random.below(3_000) as i64);
        for at in 0..self.consumers.len() {
            if self.random.below(3) > 0 {
                let is_answer_lost = self.random.below(8) == 0;
                self.beat(at, is_answer_lost);
            }
        }
        self.consumers.retain(|consumer| !consumer.is_refused);
    }

    fn subscription(&mut self) -> (BTreeSet<&'static str>, Option<&'static str>) {
        let pattern = [None, None, Some("[ab]"), Some("c.*")][self.random.below(4)];
        let topics = TOPICS.into_iter().filter(|_| self.random.below(3) > 0).collect();
        (topics, pattern)
    }

    fn arrive(&mut self) {
        self.next_id += 1;
        let instance = INSTANCES.get(self.random.below(6)).copied();
        if let Some(mut consumer) = instance.and_then(|instance| self.away.remove(instance)) {
            consumer.member_id = Str::from(format!("m{}", self.next_id));
            consumer.abandon();
            return self.consumers.push(consumer);
        }
        let (topics, pattern) = self.subscription();
        self.consumers.push(Consumer {
            member_id: Str::from(format!("m{}", self.next_id)),
            instance,
            topics,
            pattern,
            epoch: 0,
            owned: TopicPartitions::new(),
            wanted: TopicPartitions::new(),
            must_report: false,
            is_full: true,
            has_new_topics: false,
            is_refused: false,
        });
    }

    fn leave(&mut self, consumer: Consumer) {
        if consumer.epoch <= 0 {
            return;
        }
        let member_epoch = if consumer.instance.is_some() { -2 } else { -1 };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: Str::from(GROUP),
            member_id: consumer.member_id.clone(),
            member_epoch,
            instance_id: consumer.instance.map(Str::from),
            ..Default::default()
        };
        let response = self.world.beat(request);
        assert_eq!(error(response.error_code), ErrorCode::None, "{:?}", response.error_message);
        if let Some(instance) = consumer.instance {
            self.away.insert(instance, consumer);
        }
    }

    fn beat(&mut self, at: usize, is_answer_lost: bool) {
        let response = self.world.beat(self.consumers[at].request());
        if is_answer_lost {
            self.consumers[at].is_full = true;
            return;
        }
        let consumer = &mut self.consumers[at];
        match error(response.error_code) {
            ErrorCode::None => {
                assert!(response.member_epoch >= consumer.epoch, "epochs never go back");
                consumer.epoch = response.member_epoch;
                (consumer.is_full, consumer.has_new_topics) = (false, false);
                consumer.must_report = false;
                if let Some(assignment) = response.assignment {
                    consumer.wanted = partitions(&assignment);
                    consumer.must_report = true;
                }
                // A consumer may take a while to give up its partitions.
                if self.random.below(3) > 0 {
                    consumer.apply();
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => consumer.abandon(),
            ErrorCode::GroupMaxSizeReached | ErrorCode::UnreleasedInstanceId => {
                consumer.is_refused = true;
            }
            other => panic!("unexpected {other:?}: {:?}", response.error_message),
        }
        self.check_owners();
    }

    fn check_owners(&self) {
        let mut owners = BTreeMap::new();
        for consumer in &self.consumers {
            for (topic, partitions) in &consumer.owned {
                for index in partitions {
                    let other = owners.insert((*topic, *index), &consumer.member_id);
                    assert_eq!(other, None, "{topic}-{index} has a second owner: {consumer:?}");
                }
            }
        }
    }

    /// Without further changes, every partition of a subscribed topic gets an owner.
    fn settle(&mut self) {
        for _ in 0..QUIET_ROUNDS {
            self.world.advance(HEARTBEAT_MS);
            for at in 0..self.consumers.len() {
                self.beat(at, false);
                self.consumers[at].apply();
                self.check_owners();
            }
            self.consumers.retain(|consumer| !consumer.is_refused);
        }
        let Some(group) = self.world.shard.hard().consumer_group(GROUP) else { return };
        let expected = match self.consumers.is_empty() {
            true => ConsumerGroupState::Empty,
            false => ConsumerGroupState::Stable,
        };
        assert_eq!(group.state(), expected, "{group:#?}");
        assert_eq!(group.epoch, group.assignment_epoch);
        let owned: usize =
            self.consumers.iter().flat_map(|c| c.owned.values()).map(|p| p.len()).sum();
        let is_subscribed = |name: &str| {
            self.consumers.iter().any(|consumer| {
                consumer.topics.contains(name)
                    || match consumer.pattern {
                        Some("[ab]") => name != "c",
                        Some(_) => name == "c",
                        None => false,
                    }
            })
        };
        let sizes = TOPICS.iter().zip(self.sizes).filter(|(name, _)| is_subscribed(name));
        let expected: i32 = sizes.map(|(_, size)| size).sum();
        assert_eq!(owned, expected as usize, "{:#?}\n{group:#?}", self.consumers);
        assert!(group.members().all(|member| member.state == MemberState::Stable));
    }

    /// The state after a restart does not depend on how far the log was compacted.
    fn check_compaction(&mut self) {
        let log = &self.world.log;
        let until = self.random.below(log.len() + 1);
        let is_newest = |at: usize| log[at + 1..until].iter().all(|later| later.key != log[at].key);
        let kept = (0..until).filter(|at| is_newest(*at));
        // Old tombstones are dropped.
        let kept = kept.filter(|at| log[*at].value.is_some() || self.next_id.is_multiple_of(2));
        let mut shard = GroupShard::new(settings());
        let replayed: Vec<&CoordinatorRecord> =
            kept.chain(until..log.len()).map(|at| &log[at]).collect();
        for (offset, record) in (0..).zip(replayed) {
            shard.replay(offset, -1, record).unwrap();
        }
        assert_eq!(
            shard.hard().consumer_group(GROUP),
            self.world.shard.hard().consumer_group(GROUP)
        );
    }
}

fn partitions(assignment: &Assignment) -> TopicPartitions {
    let topics = assignment.topic_partitions.iter();
    topics.map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect())).collect()
}

#[test]
fn partitions_never_have_two_owners_and_all_get_one() {
    assert!(SESSION_MS < HEARTBEAT_MS * QUIET_ROUNDS as i64);
    for seed in seeds(SEEDS) {
        let mut schedule = Schedule::new(seed);
        for _ in 0..STEPS {
            schedule.step();
        }
        schedule.check_compaction();
        schedule.settle();
    }
}
