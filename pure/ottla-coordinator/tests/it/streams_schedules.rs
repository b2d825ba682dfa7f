//! Goal: no active task ever has two owners, no process has a task twice, and every group comes to a balanced assignment. Method:
//! random schedules of threads that join, leave, die, lose responses and give up tasks late, while topics and settings change and
//! the shard is loaded from a compacted log.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::{ErrorCode, Str};
use ottla_random::SplitMix;

use crate::seeds::seeds;
use crate::streams_world::{ACTIVE, STANDBY, StreamsThread, StreamsWorld, part};
use crate::world::error;

const SEEDS: u64 = 10;
const STEPS: usize = 250;
const THREADS_MAX: usize = 7;
/// Tasks of the subtopology without state.
const STATELESS: i32 = 3;

struct StreamsSchedule {
    streams: StreamsWorld,
    random: SplitMix,
    threads: Vec<StreamsThread>,
    /// Tasks of the subtopology with state.
    stateful: i32,
    ids: usize,
}

impl StreamsSchedule {
    fn new(seed: u64) -> Self {
        let mut random = SplitMix::new(seed);
        let stateful = 1 + random.below(6) as i32;
        let mut streams = StreamsWorld::with_tasks(stateful);
        streams.world.create_topic(3, "plain", STATELESS);
        streams.topology.subtopologies.push(part("1", &["plain"]));
        streams.options.assignment_interval_ms = [0, 1_000][random.below(2)];
        streams.options.initial_rebalance_delay_ms = [0, 3_000][random.below(2)];
        streams.options.standby_replicas = random.below(3) as i32;
        Self { streams, random, threads: Vec::new(), stateful, ids: 0 }
    }

    fn new_id(&mut self) -> Str {
        self.ids += 1;
        Str::from(format!("m{}-{}", self.random.below(100), self.ids))
    }

    fn step(&mut self) {
        let at = self.random.below(self.threads.len().max(1));
        match self.random.below(40) {
            _ if self.threads.is_empty() => self.start_thread(),
            0..=2 if self.threads.len() < THREADS_MAX => self.start_thread(),
            3 => drop(self.threads.remove(at)),
            4 => drop(self.streams.leave(&self.threads.remove(at), -1)),
            5 if self.threads[at].instance.is_some() => {
                self.streams.leave(&self.threads[at], -2);
                let id = self.new_id();
                let StreamsThread { process, instance, .. } = self.threads.remove(at);
                self.threads.push(StreamsThread { id, process, instance, ..Default::default() });
            }
            6 => self.streams.options.standby_replicas = self.random.below(3) as i32,
            // The input topic grows. The group has no tasks until its changelog topic has grown too.
            7 if self.stateful < 8 => {
                self.stateful += 1;
                self.streams.world.create_topic(1, "in", self.stateful);
            }
            8..=10 => self.streams.world.create_topic(2, "log", self.stateful),
            11 => {
                let read = self.random.below(self.streams.world.log.len() + 1);
                self.streams.load_compacted(read);
            }
            12..=14 => self.streams.world.advance([500, 2_000, 12_000][self.random.below(3)]),
            15..=22 => self.threads[at].running = self.threads[at].told.clone(),
            _ => self.beat(at),
        }
    }

    fn start_thread(&mut self) {
        let id = self.new_id();
        let process = Str::from(format!("p{}", self.random.below(4)));
        let instance = (self.random.below(3) == 0).then(|| id.clone());
        self.threads.push(StreamsThread { id, process, instance, ..Default::default() });
    }

    fn beat(&mut self, at: usize) {
        let mut request = self.streams.request(&self.threads[at]);
        if request.member_epoch != 0 && self.random.below(4) == 0 {
            (request.active_tasks, request.standby_tasks, request.warmup_tasks) =
                (None, None, None);
        }
        let answer = self.streams.send(request);
        let thread = &mut self.threads[at];
        match error(answer.error_code) {
            _ if self.random.below(8) == 0 => {}
            ErrorCode::None => thread.hear(&answer),
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                (thread.epoch, thread.running, thread.told) = Default::default();
            }
            ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => {
                self.threads.remove(at);
            }
            other => panic!("{other:?}: {:?}", answer.error_message),
        }
    }

    /// A thread that the group has removed may still run, but cannot commit.
    fn check_owners(&mut self) {
        let members = self.streams.describe().members;
        let mut actives = BTreeSet::new();
        let mut copies = BTreeSet::new();
        for thread in &self.threads {
            if members.iter().any(|member| member.member_id == thread.id) {
                for (task, role) in &thread.running {
                    assert!(*role != ACTIVE || actives.insert(task), "two owners of {task:?}");
                    assert!(copies.insert((task, &thread.process)), "two copies of {task:?}");
                }
            }
        }
    }

    /// The living threads go on without faults, until the dead ones have expired.
    fn check_end(&mut self) {
        self.streams.world.create_topic(2, "log", self.stateful);
        self.start_thread();
        for _ in 0..20 {
            self.threads.retain_mut(|thread| {
                let code = error(self.streams.beat(thread).error_code);
                if code != ErrorCode::None {
                    (thread.epoch, thread.running, thread.told) = Default::default();
                }
                code != ErrorCode::FencedInstanceId
            });
            self.check_owners();
            self.streams.world.advance(5_000);
        }
        self.streams.settle(&mut self.threads);
        let processes: BTreeSet<_> = self.threads.iter().map(|thread| &thread.process).collect();
        let standbys = (self.streams.options.standby_replicas as usize).min(processes.len() - 1);
        let mut holders: BTreeMap<_, [usize; 2]> = BTreeMap::new();
        for (task, role) in self.threads.iter().flat_map(|thread| &thread.running) {
            holders.entry(task.clone()).or_default()[*role] += 1;
        }
        let stateful = (0..self.stateful).map(|index| ((Str::from("0"), index), [1, standbys]));
        let stateless = (0..STATELESS).map(|index| ((Str::from("1"), index), [1, 0]));
        assert_eq!(holders, stateful.chain(stateless).collect());
        let counts = || self.threads.iter().map(|thread| thread.partitions(ACTIVE).len());
        assert!(counts().max().unwrap() - counts().min().unwrap() <= 1, "{:?}", self.threads);
    }
}

#[test]
fn no_active_task_has_two_owners() {
    for seed in seeds(SEEDS) {
        eprintln!("seed {seed}");
        let mut schedule = StreamsSchedule::new(seed);
        for _ in 0..STEPS {
            schedule.step();
            schedule.check_owners();
        }
        schedule.check_end();
    }
}

#[test]
fn a_new_thread_takes_only_its_share_of_the_active_tasks() {
    let mut streams = StreamsWorld::with_tasks(23);
    streams.options.standby_replicas = 1;
    let mut threads: Vec<StreamsThread> = Vec::new();
    for count in 1..=8 {
        let before: Vec<_> = threads.iter().map(|thread| thread.partitions(ACTIVE)).collect();
        threads.push(StreamsThread::new(&format!("m{count}"), &format!("p{}", count % 3)));
        streams.settle(&mut threads);
        for (thread, had) in threads.iter().zip(before) {
            assert!(thread.partitions(ACTIVE).iter().all(|task| had.contains(task)), "{thread:?}");
        }
        let standbys: usize = threads.iter().map(|thread| thread.partitions(STANDBY).len()).sum();
        assert_eq!(standbys, if count == 1 { 0 } else { 23 });
    }
}
