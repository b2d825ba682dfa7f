//! Test environment of a group coordinator's shard: a log, a clock and the responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::group::classic::GroupState;
use ottla_coordinator::{
    CoordinatorMachine, CoordinatorRecord, GroupClient, GroupDecision, GroupReply, GroupSettings,
    GroupShard, GroupSoftState, GroupToken, MemberHeartbeat, Now, ShardCommand,
};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, PartitionRecord, SyncGroupRequest,
    SyncGroupResponse, TopicRecord, leave_group_request,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::failed_writes;

pub(crate) const GROUP: &str = "g";
pub(crate) const SESSION_MS: i32 = 10_000;
pub(crate) const REBALANCE_MS: i32 = 30_000;

#[derive(Clone)]
pub(crate) struct World {
    pub(crate) shard: GroupShard,
    pub(crate) soft: GroupSoftState,
    pub(crate) now: Now,
    pub(crate) log: Vec<CoordinatorRecord>,
    /// The producer of each record in `log`, or -1.
    pub(crate) producers: Vec<i64>,
    pub(crate) markers: Vec<Marker>,
    pub(crate) image: Arc<MetadataImage>,
    /// A decision with more bytes cannot be written.
    pub(crate) batch_bytes_max: usize,
    pub(crate) settings: GroupSettings,
    answers: BTreeMap<GroupToken, GroupReply>,
    next_token: u64,
}

/// End of a producer's transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Marker {
    /// Number of records before it.
    pub(crate) at: usize,
    pub(crate) producer_id: i64,
    pub(crate) commit: bool,
}

pub(crate) fn settings() -> GroupSettings {
    GroupSettings { initial_rebalance_delay_ms: 0, ..GroupSettings::default() }
}

impl World {
    pub(crate) fn new(settings: GroupSettings) -> Self {
        let mut world = Self {
            shard: GroupShard::new(settings.clone()),
            soft: GroupSoftState::default(),
            now: Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 },
            log: Vec::new(),
            producers: Vec::new(),
            markers: Vec::new(),
            image: Arc::default(),
            batch_bytes_max: usize::MAX,
            settings,
            answers: BTreeMap::new(),
            next_token: 0,
        };
        world.start();
        world
    }

    fn start(&mut self) {
        let decision = self.shard.start(&mut self.soft, self.now);
        self.apply(decision);
    }

    /// Restores the shard from its log.
    pub(crate) fn restart(&mut self) {
        self.restart_with(self.replayed(|_| true));
    }

    pub(crate) fn restart_with(&mut self, loaded: GroupShard) {
        self.shard = loaded;
        self.soft = GroupSoftState::default();
        self.start();
    }

    /// The state after the markers and those records of the log that are kept.
    pub(crate) fn replayed(&self, is_kept: impl Fn(usize) -> bool) -> GroupShard {
        let mut shard = GroupShard::new(self.settings.clone());
        let mut markers = self.markers.iter().peekable();
        for at in 0..=self.log.len() {
            while let Some(marker) = markers.next_if(|marker| marker.at == at) {
                shard.replay_end_transaction(marker.producer_id, marker.commit);
            }
            if let Some(record) = self.log.get(at)
                && is_kept(at)
            {
                let producer_id = self.producers.get(at).copied().unwrap_or(-1);
                shard.replay(at as i64, producer_id, record).unwrap();
            }
        }
        shard
    }

    pub(crate) fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        self.markers.push(Marker { at: self.log.len(), producer_id, commit });
        self.shard.replay_end_transaction(producer_id, commit);
    }

    pub(crate) fn token(&mut self) -> GroupToken {
        self.next_token += 1;
        GroupToken(self.next_token)
    }

    /// Handles one command, then all timers that are due.
    pub(crate) fn handle(&mut self, command: ShardCommand) {
        self.run(command);
        self.fire_due();
    }

    /// Runs a command. It first checks that a failed write of the command's records would change nothing.
    fn run(&mut self, command: ShardCommand) {
        failed_writes::check(&self.shard, &self.soft, self.now, &command);
        let mut decision = self.shard.handle(&mut self.soft, self.now, command);
        let size = |r: &CoordinatorRecord| r.key.len() + r.value.as_ref().map_or(0, Bytes::len);
        while decision.records.iter().map(size).sum::<usize>() > self.batch_bytes_max {
            let error = ErrorCode::UnknownServerError;
            decision = self.shard.revert(&mut self.soft, self.now, decision.undo, error);
        }
        self.apply(decision);
    }

    fn apply(&mut self, decision: GroupDecision) {
        let producer_id = decision.producer.map_or(-1, |producer| producer.id);
        for record in decision.records {
            self.shard.replay(self.log.len() as i64, producer_id, &record).unwrap();
            self.log.push(record);
            self.producers.push(producer_id);
        }
        for completion in decision.completions {
            let twice = self.answers.insert(completion.token, completion.reply);
            assert_eq!(twice, None, "each request is answered once");
        }
        self.check_stable_groups();
    }

    /// Every stable group matches its last record.
    fn check_stable_groups(&self) {
        for group in self.soft.live_groups().filter(|group| group.state() == GroupState::Stable) {
            let known = self.shard.hard().groups().values().filter_map(|g| g.as_classic());
            let known = known.filter(|known| known.members.len() == group.members().count());
            assert!(
                known.into_iter().any(|known| {
                    known.generation == group.generation()
                        && known.leader.as_ref() == group.leader()
                        && known.members.iter().zip(group.members()).all(|(stored, live)| {
                            stored.member_id == live.member_id
                                && stored.assignment == live.assignment
                        })
                }),
                "a stable group does not match its record: {group:?}"
            );
        }
    }

    fn fire_due(&mut self) {
        while self.soft.deadline().is_some_and(|deadline| deadline <= self.now.mono_ms) {
            self.run(ShardCommand::Timeout { image: Arc::clone(&self.image) });
        }
    }

    /// Advances the clock. Every timer fires at its own deadline.
    pub(crate) fn advance(&mut self, ms: i64) {
        let end = self.now.mono_ms + ms;
        while let Some(deadline) = self.soft.deadline().filter(|deadline| *deadline <= end) {
            self.set_clock(deadline.max(self.now.mono_ms));
            self.fire_due();
        }
        self.set_clock(end);
    }

    fn set_clock(&mut self, mono_ms: i64) {
        self.now.wall_ms += mono_ms - self.now.mono_ms;
        self.now.mono_ms = mono_ms;
    }

    /// Creates a topic with the id `number`, or adds partitions to it.
    pub(crate) fn create_topic(&mut self, number: u128, name: &'static str, partitions: i32) {
        let image = Arc::make_mut(&mut self.image);
        let topic_id = Uuid::from_u128(number);
        if !image.topics.contains(name) {
            let record = TopicRecord { name: Str::from(name), topic_id, ..Default::default() };
            image.apply(&MetadataRecord::Topic(record)).unwrap();
        }
        let first = image.topics.get(name).unwrap().partitions.len() as i32;
        for partition_id in first..partitions {
            let record = PartitionRecord { partition_id, topic_id, ..Default::default() };
            image.apply(&MetadataRecord::Partition(record)).unwrap();
        }
        image.next_offset += 1;
    }

    pub(crate) fn beat(
        &mut self,
        request: ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        let token = self.token();
        let mut times = self.settings.consumer_times;
        if let Some(own_ms) = self.settings.own_session_timeouts_ms.get(&request.group_id) {
            times.session_timeout_ms = *own_ms;
        }
        self.handle(ShardCommand::ConsumerGroupHeartbeat {
            token,
            image: Arc::clone(&self.image),
            beat: MemberHeartbeat {
                version: 1,
                client: client(),
                new_member_id: Str::from(format!("new-{}", token.0)),
                times,
                requester: None,
                request,
            },
        });
        match self.answer(token) {
            Some(GroupReply::ConsumerGroupHeartbeat(response)) => response,
            other => panic!("not a ConsumerGroupHeartbeat answer: {other:?}"),
        }
    }

    pub(crate) fn answer(&mut self, token: GroupToken) -> Option<GroupReply> {
        self.answers.remove(&token)
    }

    pub(crate) fn joined(&mut self, token: GroupToken) -> Option<JoinGroupResponse> {
        self.answer(token).map(|reply| match reply {
            GroupReply::JoinGroup(response) => response,
            other => panic!("not a JoinGroup answer: {other:?}"),
        })
    }

    pub(crate) fn synced(&mut self, token: GroupToken) -> Option<SyncGroupResponse> {
        self.answer(token).map(|reply| match reply {
            GroupReply::SyncGroup(response) => response,
            other => panic!("not a SyncGroup answer: {other:?}"),
        })
    }

    pub(crate) fn join(&mut self, version: i16, request: JoinGroupRequest) -> GroupToken {
        let token = self.token();
        let member_suffix = Str::from(format!("{:04}", token.0));
        let image = Arc::clone(&self.image);
        let client = client();
        let join =
            ShardCommand::JoinGroup { token, image, client, version, member_suffix, request };
        self.handle(join);
        token
    }

    pub(crate) fn sync(&mut self, request: SyncGroupRequest) -> GroupToken {
        let token = self.token();
        let image = Arc::clone(&self.image);
        self.handle(ShardCommand::SyncGroup { token, image, request });
        token
    }

    pub(crate) fn heartbeat(&mut self, member_id: &Str, generation_id: i32) -> ErrorCode {
        self.heartbeat_as(member_id, None, generation_id)
    }

    pub(crate) fn heartbeat_as(
        &mut self,
        member_id: &Str,
        instance: Option<&'static str>,
        generation_id: i32,
    ) -> ErrorCode {
        let token = self.token();
        let request = HeartbeatRequest {
            group_id: Str::from(GROUP),
            member_id: member_id.clone(),
            group_instance_id: instance.map(Str::from),
            generation_id,
            ..Default::default()
        };
        self.handle(ShardCommand::Heartbeat { token, request });
        match self.answer(token) {
            Some(GroupReply::Heartbeat(response)) => error(response.error_code),
            other => panic!("not a Heartbeat answer: {other:?}"),
        }
    }

    pub(crate) fn leave(&mut self, identities: &[(&str, Option<&'static str>)]) -> Vec<ErrorCode> {
        let token = self.token();
        let members =
            identities.iter().map(|(member_id, instance)| leave_group_request::MemberIdentity {
                member_id: Str::copy_from(member_id),
                group_instance_id: instance.map(Str::from),
                ..Default::default()
            });
        let request = LeaveGroupRequest {
            group_id: Str::from(GROUP),
            members: members.collect(),
            ..Default::default()
        };
        let image = Arc::clone(&self.image);
        self.handle(ShardCommand::LeaveGroup { token, image, version: 5, request });
        match self.answer(token) {
            Some(GroupReply::LeaveGroup(response)) => {
                response.members.iter().map(|member| error(member.error_code)).collect()
            }
            other => panic!("not a LeaveGroup answer: {other:?}"),
        }
    }

    /// Creates a stable group of `count` dynamic members. The first one leads.
    pub(crate) fn stable_group(&mut self, count: usize) -> (i32, Vec<Str>) {
        let tokens: Vec<GroupToken> =
            (0..count).map(|_| self.join(3, join_request("", None))).collect();
        let mut tokens = tokens;
        if count > 1 {
            // The second member's JoinGroup makes the first one join again.
            let first = self.joined(tokens[0]).unwrap();
            tokens[0] = self.join(3, join_request(&first.member_id, None));
        }
        let answers: Vec<_> = tokens.iter().map(|token| self.joined(*token).unwrap()).collect();
        let generation = answers[0].generation_id;
        let leader = answers.iter().find(|a| a.leader == a.member_id).unwrap().clone();
        for answer in answers.iter().filter(|a| a.member_id != leader.member_id) {
            self.sync(sync_request(&answer.member_id, generation, &[]));
        }
        let ids: Vec<Str> = answers.iter().map(|a| a.member_id.clone()).collect();
        let shares: Vec<(&str, &str)> = ids.iter().map(|id| (id.as_str(), id.as_str())).collect();
        self.sync(sync_request(&leader.member_id, generation, &shares));
        assert_eq!(self.soft.group(GROUP).unwrap().state(), GroupState::Stable);
        (generation, ids)
    }

    pub(crate) fn max_size(&self) -> usize {
        self.settings.max_size
    }

    pub(crate) fn state(&self) -> Option<GroupState> {
        let stored = self.shard.hard().classic_group(GROUP).map(|_| GroupState::Empty);
        self.soft.group(GROUP).map(|group| group.state()).or(stored)
    }
}

fn client() -> GroupClient {
    GroupClient { client_id: Str::from("client"), client_host: Str::from("/127.0.0.1") }
}

pub(crate) fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

pub(crate) fn protocol(name: &'static str, metadata: &'static [u8]) -> JoinGroupRequestProtocol {
    JoinGroupRequestProtocol {
        name: Str::from(name),
        metadata: Bytes::from_static(metadata),
        ..Default::default()
    }
}

pub(crate) fn join_request(member_id: &str, instance: Option<&'static str>) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: Str::from(GROUP),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        member_id: Str::copy_from(member_id),
        group_instance_id: instance.map(Str::from),
        protocol_type: Str::from("consumer"),
        protocols: vec![protocol("range", b"\0\0\0\0\0\x01\0\x01t\0\0\0\0")],
        ..Default::default()
    }
}

pub(crate) fn sync_request(
    member_id: &str,
    generation_id: i32,
    shares: &[(&str, &str)],
) -> SyncGroupRequest {
    let assignments = shares.iter().map(|(member_id, share)| SyncGroupRequestAssignment {
        member_id: Str::copy_from(member_id),
        assignment: Bytes::copy_from_slice(share.as_bytes()),
        ..Default::default()
    });
    SyncGroupRequest {
        group_id: Str::from(GROUP),
        generation_id,
        member_id: Str::copy_from(member_id),
        protocol_type: Some(Str::from("consumer")),
        protocol_name: Some(Str::from("range")),
        assignments: assignments.collect(),
        ..Default::default()
    }
}
