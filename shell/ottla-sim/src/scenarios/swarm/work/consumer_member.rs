//! A simulated member of a consumer group of KIP-848. It reports its partitions in heartbeats, revokes those that the coordinator
//! assigns to other members, commits offsets with its member epoch, and leaves, dies or rejoins.
//!
//! It reads no records. Its offsets grow by random steps, so that each commit can be recognized.
//!
//! `STEADY` is the main topic of the simulated cluster. It exists for the whole run, and no client deletes its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_judge::What;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::consumer_group_heartbeat_response::Assignment;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest,
};
use ottla_protocol::{ErrorCode, Str};

use super::caller::{CoordinatorType, RawClient};
use super::offsets::committed;
use super::{CONSUMERS, RETRY, STEADY, SwarmSetup, pause, place};

/// Longest pause between two heartbeats.
const BEAT_MS: u64 = 800;
const REBALANCE_MS: i32 = 8_000;
const HEARTBEAT_NEWEST: i16 = 1;
/// The newest version that names topics by name.
const OFFSET_COMMIT_NEWEST: i16 = 9;
/// The member epoch with which a heartbeat leaves the group. With the next constant, a static member leaves only temporarily.
const LEAVES: i32 = -1;
const GOES_AWAY: i32 = -2;

/// The result of a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum HeartbeatOutcome {
    Done,
    NoAnswer,
    Failed(ErrorCode),
}

/// A member, and the partitions of `STEADY` that it owns.
pub(in super::super) struct HeartbeatClient<E: Env> {
    pub(in super::super) caller: RawClient<E>,
    id: Str,
    instance: Option<Str>,
    pub(in super::super) epoch: i32,
    pub(in super::super) owned: BTreeSet<i32>,
    /// Partitions that the group wants the member to have.
    pub(in super::super) target: BTreeSet<i32>,
    /// Whether the next heartbeat must have all fields, because the coordinator may not know this member's current state.
    is_full: bool,
}

struct HeartbeatSession<E: Env> {
    member: HeartbeatClient<E>,
    env: E,
    setup: Arc<SwarmSetup>,
    random: Random,
    who: String,
    /// The next offset to commit for each partition.
    positions: BTreeMap<i32, i64>,
}

/// Joins and leaves the group until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random, number: u64) {
    let instance = random.chance(30).then(|| Str::from(format!("s{number}")));
    for session in 0.. {
        if setup.is_stopping() {
            return;
        }
        let who = format!("c{number}.{session}");
        let session = HeartbeatSession {
            member: HeartbeatClient::new(&env, &setup, &mut random, &who, instance.clone()),
            env: env.clone(),
            setup: setup.clone(),
            random: Random::new(random.next_u64()),
            who,
            positions: BTreeMap::new(),
        };
        session.run().await;
        pause(&env, &mut random, 3_000).await;
    }
}

impl<E: Env> HeartbeatClient<E> {
    pub(in super::super) fn new(
        env: &E,
        setup: &Arc<SwarmSetup>,
        random: &mut Random,
        id: &str,
        instance: Option<Str>,
    ) -> Self {
        Self {
            caller: RawClient::new(env, setup, random),
            id: Str::copy_from(id),
            instance,
            epoch: 0,
            owned: BTreeSet::new(),
            target: BTreeSet::new(),
            is_full: true,
        }
    }

    /// Sends a heartbeat and applies the response.
    pub(in super::super) async fn beat(&mut self) -> HeartbeatOutcome {
        let Some((topic_id, _)) = self.caller.topic(STEADY).await else {
            return HeartbeatOutcome::NoAnswer;
        };
        let is_full = self.is_full || self.owned != self.target || self.epoch == 0;
        let owned = TopicPartitions {
            topic_id,
            partitions: self.owned.iter().copied().collect(),
            ..TopicPartitions::default()
        };
        let owned = if self.owned.is_empty() { Vec::new() } else { vec![owned] };
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![STEADY.into()]),
            topic_partitions: is_full.then_some(owned),
            ..self.request(self.epoch)
        };
        let Some(answer) = self.send(&request).await else {
            self.is_full = true;
            return HeartbeatOutcome::NoAnswer;
        };
        let code = ErrorCode::from_code_or_unknown(answer.error_code);
        if code != ErrorCode::None {
            return HeartbeatOutcome::Failed(code);
        }
        self.epoch = answer.member_epoch;
        self.is_full = false;
        if let Some(Assignment { topic_partitions, .. }) = answer.assignment {
            self.target = topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
            // Send all fields in the next heartbeat, to confirm the new assignment.
            self.is_full = true;
        }
        HeartbeatOutcome::Done
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: CONSUMERS.into(),
            member_id: self.id.clone(),
            member_epoch,
            instance_id: self.instance.clone(),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    async fn send(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Option<ConsumerGroupHeartbeatResponse> {
        let node = self.caller.coordinator(CoordinatorType::Group, &CONSUMERS.into()).await?;
        self.caller.call(node, request, HEARTBEAT_NEWEST).await
    }

    /// Gives up all partitions, and makes the member rejoin the group.
    pub(in super::super) fn start_over(&mut self) {
        (self.epoch, self.is_full) = (0, true);
        self.owned.clear();
        self.target.clear();
    }

    pub(in super::super) async fn leave(&mut self, for_good: bool) {
        let is_away = self.instance.is_some() && !for_good;
        let request = self.request(if is_away { GOES_AWAY } else { LEAVES });
        // If this request is lost, the member's session times out instead.
        let _answer = self.send(&request).await;
    }
}

impl<E: Env> HeartbeatSession<E> {
    async fn run(mut self) {
        for _ in 0..self.random.between(4, 80) {
            if self.setup.is_stopping() {
                break;
            }
            if self.random.chance(30) {
                // The group may have removed this member meanwhile.
                self.commit().await;
            }
            match self.member.beat().await {
                HeartbeatOutcome::Done => self.reconcile().await,
                HeartbeatOutcome::NoAnswer => {}
                HeartbeatOutcome::Failed(
                    ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId,
                ) => {
                    self.member.start_over();
                    self.positions.clear();
                }
                // The former member with this instance id has not left yet, or another one has taken its place.
                HeartbeatOutcome::Failed(
                    ErrorCode::UnreleasedInstanceId | ErrorCode::FencedInstanceId,
                ) => {
                    return;
                }
                HeartbeatOutcome::Failed(code) if code.is_retriable() => {
                    self.env.sleep(RETRY).await
                }
                HeartbeatOutcome::Failed(code) => {
                    let text = format!("a heartbeat was answered with {code}");
                    return self.setup.recorder.wrong(self.env.now(), &self.who, &text);
                }
            }
            if self.random.chance(60) {
                self.commit().await;
            }
            // Sometimes a member is so late that the coordinator may expire its session.
            let most_ms = if self.random.chance(3) { 12_000 } else { BEAT_MS };
            pause(&self.env, &mut self.random, most_ms).await;
        }
        if self.random.chance(60) {
            let for_good = self.random.chance(50);
            self.member.leave(for_good).await;
        }
    }

    /// Revokes partitions after a last commit, and starts new ones at the group's committed offsets.
    async fn reconcile(&mut self) {
        if !self.member.owned.is_subset(&self.member.target) {
            if self.random.chance(40) {
                // Sometimes delay the reconciliation, as an application does that is still processing its records.
                return;
            }
            self.commit().await;
            let target = &self.member.target;
            self.member.owned.retain(|partition| target.contains(partition));
            self.positions.retain(|partition, _| target.contains(partition));
        }
        let new: Vec<i32> = self.member.target.difference(&self.member.owned).copied().collect();
        for index in new {
            let since = self.env.now().0;
            let partition = TopicPartition::new(STEADY, index);
            let group = Str::from(CONSUMERS);
            let caller = &mut self.member.caller;
            let Some(node) = caller.coordinator(CoordinatorType::Group, &group).await else {
                return;
            };
            let Some(o) = committed(caller, node, &group, &partition).await else { return };
            let now = self.env.now();
            let at = place(STEADY, index);
            let who = &*self.who;
            let what = What::Committed { group: CONSUMERS, at, o, since };
            self.setup.recorder.note(now, who, what);
            let member = self.member.instance.as_deref().unwrap_or(&self.member.id);
            let generation = i64::from(self.member.epoch);
            let what = What::Assign { group: CONSUMERS, member, generation, at };
            self.setup.recorder.note(now, who, what);
            self.member.owned.insert(index);
            self.positions.insert(index, o.max(0));
        }
    }

    async fn commit(&mut self) {
        if self.positions.is_empty() {
            return;
        }
        for position in self.positions.values_mut() {
            *position += self.random.between(1, 9) as i64;
        }
        for (index, o) in &self.positions {
            let what = What::TryCommit { group: CONSUMERS, at: place(STEADY, *index), o: *o };
            self.setup.recorder.note(self.env.now(), &self.who, what);
        }
        let partitions =
            self.positions.iter().map(|(index, offset)| OffsetCommitRequestPartition {
                partition_index: *index,
                committed_offset: *offset,
                ..OffsetCommitRequestPartition::default()
            });
        let topic = OffsetCommitRequestTopic {
            name: STEADY.into(),
            partitions: partitions.collect(),
            ..OffsetCommitRequestTopic::default()
        };
        let request = OffsetCommitRequest {
            group_id: CONSUMERS.into(),
            generation_id_or_member_epoch: self.member.epoch,
            member_id: self.member.id.clone(),
            group_instance_id: self.member.instance.clone(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        let caller = &mut self.member.caller;
        let Some(node) = caller.coordinator(CoordinatorType::Group, &CONSUMERS.into()).await else {
            return;
        };
        let Some(answer) = caller.call(node, &request, OFFSET_COMMIT_NEWEST).await else { return };
        let now = self.env.now();
        for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            let index = partition.partition_index;
            if partition.error_code == 0
                && let Some(o) = self.positions.get(&index)
            {
                let what = What::Commit { group: CONSUMERS, at: place(STEADY, index), o: *o };
                self.setup.recorder.note(now, &self.who, what);
            }
        }
    }
}
