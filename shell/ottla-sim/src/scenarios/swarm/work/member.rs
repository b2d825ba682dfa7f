//! A member of the consumer group: it joins, reads, commits, leaves or dies, and joins again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::assignor::Assignor;
use ottla_client::offsets::Committed;
use ottla_client::{Consumer, ConsumerOptions, OffsetSpec, TopicPartition};
use ottla_env::sim::{Random, SimEnv};
use ottla_env::{Env, MonoTime};
use ottla_judge::{RecordPlace, What};

use super::super::recorder::name_of;
use super::{GROUP, REQUEST_LIMIT, RETRY, STEADY, SwarmSetup, connect, pause, place};

const POLL: Duration = Duration::from_millis(400);
/// Time until a member without heartbeats counts as dead.
const SESSION: Duration = Duration::from_secs(6);

struct MemberSession<E: Env> {
    env: E,
    setup: Arc<SwarmSetup>,
    random: Random,
    who: String,
    /// Instance id of a static member, which keeps its partitions even with a new member id.
    instance: Option<String>,
    consumer: Consumer<E>,
    /// The member id, the generation and the partitions that were last written to the history.
    noted: (String, i32, BTreeSet<TopicPartition>),
    /// Next offset to commit, for partitions with uncommitted records.
    read: BTreeMap<TopicPartition, i64>,
}

/// Joins and leaves the group until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random, number: u64) {
    let is_static = random.chance(30);
    // All members of a group must have an assignor in common.
    let assignors = match setup.choice.members % 3 {
        0 => vec![Assignor::CooperativeSticky],
        1 => vec![Assignor::Range, Assignor::CooperativeSticky],
        _ => vec![Assignor::Range],
    };
    for session in 0.. {
        if setup.is_stopping() {
            return;
        }
        let instance = is_static.then(|| format!("i{number}"));
        let options = ConsumerOptions {
            group: Some(GROUP.into()),
            group_instance_id: instance.clone().map(Into::into),
            reset: Some(OffsetSpec::Earliest),
            auto_commit: None,
            session_timeout: SESSION,
            heartbeat_interval: Duration::from_secs(1),
            rebalance_timeout: Duration::from_secs(10),
            assignors: assignors.clone(),
            ..ConsumerOptions::default()
        };
        let session = MemberSession {
            consumer: Consumer::new(connect(&env, &setup.bootstrap), options),
            env: env.clone(),
            setup: setup.clone(),
            random: Random::new(random.next_u64()),
            who: format!("m{number}.{session}"),
            instance,
            noted: (String::new(), -1, BTreeSet::new()),
            read: BTreeMap::new(),
        };
        session.run().await;
        pause(&env, &mut random, 3_000).await;
    }
}

impl<E: Env> MemberSession<E> {
    async fn run(mut self) {
        if self.consumer.subscribe([STEADY.into()]).is_err() {
            return;
        }
        let polls = self.random.between(3, 60);
        for _ in 0..polls {
            if self.setup.is_stopping() {
                break;
            }
            let polled = self.consumer.poll(POLL).await;
            self.note_assignment();
            match polled {
                Ok(records) => {
                    for record in records {
                        let place = place(&record.topic, record.partition);
                        let value = record.value.unwrap_or_default();
                        let read = (record.offset, name_of(&value));
                        self.setup.recorder.read(self.env.now(), &self.who, place, read);
                        let partition = TopicPartition::new(record.topic, record.partition);
                        self.read.insert(partition, record.offset + 1);
                    }
                }
                Err(_) => self.env.sleep(RETRY).await,
            }
            if self.random.chance(30) {
                self.commit().await;
            }
        }
        if self.random.chance(50) && !self.setup.is_stopping() {
            // The member dies without committing or leaving the group.
            return;
        }
        self.commit().await;
        let _ = self.consumer.close().await;
    }

    /// Notes the assignment, if it or the membership has changed. A static member can join again in the same generation.
    fn note_assignment(&mut self) {
        let (member, generation) = self.consumer.membership();
        let owned: BTreeSet<TopicPartition> = self.consumer.assignment().cloned().collect();
        if self.noted == (member.to_string(), generation, owned.clone()) {
            return;
        }
        let now = self.env.now();
        let recorder = &self.setup.recorder;
        recorder.note(now, &self.who, What::Seek { at: RecordPlace::named("", -1) });
        self.read.retain(|partition, _| owned.contains(partition));
        if generation >= 0 {
            for partition in &owned {
                let at = place(&partition.topic, partition.partition);
                let generation = i64::from(generation);
                let member = self.instance.as_deref().unwrap_or(&member);
                let what = What::Assign { group: GROUP, member, generation, at };
                recorder.note(now, &self.who, what);
            }
        }
        self.noted = (member.to_string(), generation, owned);
    }

    async fn commit(&mut self) {
        let offsets = std::mem::take(&mut self.read);
        if offsets.is_empty() {
            return;
        }
        let began = self.env.now();
        self.note_offsets(began, &offsets, |at, o| What::TryCommit { group: GROUP, at, o });
        let committed = offsets.iter().map(|(partition, offset)| {
            let leader_epoch = -1;
            let metadata = String::new().into();
            (partition.clone(), Committed { offset: *offset, leader_epoch, metadata })
        });
        let outcome = self.consumer.commit_offsets(&committed.collect()).await;
        let now = self.env.now();
        if outcome.is_ok() {
            self.note_offsets(now, &offsets, |at, o| What::Commit { group: GROUP, at, o });
            if now - began >= REQUEST_LIMIT {
                // An earlier attempt may still be on its way, and arrive after the next commit.
                self.note_offsets(now, &offsets, |at, o| What::TryCommit { group: GROUP, at, o });
            }
        }
    }

    fn note_offsets<'a>(
        &self,
        now: MonoTime,
        offsets: &'a BTreeMap<TopicPartition, i64>,
        what: impl Fn(RecordPlace<&'a str>, i64) -> What<&'a str>,
    ) {
        for (partition, offset) in offsets {
            let at = place(&partition.topic, partition.partition);
            self.setup.recorder.note(now, &self.who, what(at, *offset));
        }
    }
}
