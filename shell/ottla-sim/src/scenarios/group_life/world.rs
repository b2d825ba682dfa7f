//! A shard of the group coordinator, with a model of its log and its clock. A crash discards records that are not durable, and
//! all delayed requests. Responses are delivered once all earlier records are durable, as in the broker.

use std::collections::BTreeMap;

use ottla_coordinator::{
    CoordinatorMachine, CoordinatorRecord, GroupClient, GroupDecision, GroupReply, GroupSettings,
    GroupShard, GroupSoftState, GroupToken, Now, ShardCommand,
};
use ottla_protocol::Str;
use ottla_protocol::messages::JoinGroupRequest;

pub(super) struct GroupWorld {
    shard: GroupShard,
    pub(super) soft: GroupSoftState,
    pub(super) now: Now,
    log: Vec<CoordinatorRecord>,
    /// Number of records that survive a crash.
    durable: usize,
    settings: GroupSettings,
    /// The responses that are not delivered yet, each with the number of log records that must be durable before it may be.
    answers: BTreeMap<GroupToken, (usize, GroupReply)>,
    next_token: u64,
}

impl GroupWorld {
    pub(super) fn new(settings: GroupSettings) -> GroupWorld {
        let mut world = GroupWorld {
            shard: GroupShard::new(settings.clone()),
            soft: GroupSoftState::default(),
            now: Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 },
            log: Vec::new(),
            durable: 0,
            settings,
            answers: BTreeMap::new(),
            next_token: 0,
        };
        let decision = world.shard.start(&mut world.soft, world.now);
        world.apply(decision);
        world
    }

    /// Number of records in the log.
    pub(super) fn len(&self) -> usize {
        self.log.len()
    }

    /// Whether the group exists, perhaps only in the replicated state.
    pub(super) fn knows(&self, group: &str) -> bool {
        self.shard.hard().groups().contains_key(group)
    }

    /// Makes all records durable.
    pub(super) fn sync(&mut self) {
        self.durable = self.log.len();
    }

    /// Restarts the broker after a crash.
    pub(super) fn crash(&mut self) -> Result<(), String> {
        self.log.truncate(self.durable);
        self.answers.clear();
        self.shard = GroupShard::new(self.settings.clone());
        self.soft = GroupSoftState::default();
        for (offset, record) in self.log.iter().enumerate() {
            let replayed = self.shard.replay(offset as i64, -1, record);
            replayed.map_err(|error| format!("record {offset} cannot be replayed: {error:?}"))?;
        }
        let decision = self.shard.start(&mut self.soft, self.now);
        self.apply(decision);
        Ok(())
    }

    pub(super) fn token(&mut self) -> GroupToken {
        self.next_token += 1;
        GroupToken(self.next_token)
    }

    pub(super) fn ask(&mut self, command: impl FnOnce(GroupToken) -> ShardCommand) -> GroupToken {
        let token = self.token();
        self.handle(command(token));
        token
    }

    pub(super) fn join(&mut self, version: i16, request: JoinGroupRequest) -> GroupToken {
        let client = GroupClient { client_id: "client".into(), client_host: "/127.0.0.1".into() };
        self.ask(|token| {
            let member_suffix = Str::from(format!("{:04}", token.0));
            let image = Default::default();
            ShardCommand::JoinGroup { token, client, image, version, member_suffix, request }
        })
    }

    pub(super) fn handle(&mut self, command: ShardCommand) {
        let decision = self.shard.handle(&mut self.soft, self.now, command);
        self.apply(decision);
        self.fire_due();
    }

    /// Takes a response that may be delivered.
    pub(super) fn answer(&mut self, token: GroupToken) -> Option<GroupReply> {
        let (written, _) = self.answers.get(&token)?;
        if *written > self.durable {
            return None;
        }
        self.answers.remove(&token).map(|(_, reply)| reply)
    }

    /// Advances the time. Every timer fires at its own moment.
    pub(super) fn advance(&mut self, ms: i64) {
        let end = self.now.mono_ms + ms;
        while let Some(deadline) = self.soft.deadline().filter(|deadline| *deadline <= end) {
            self.set_clock(deadline.max(self.now.mono_ms));
            self.fire_due();
        }
        self.set_clock(end);
    }

    fn apply(&mut self, decision: GroupDecision) {
        for record in decision.records {
            let replayed = self.shard.replay(self.log.len() as i64, -1, &record);
            replayed.expect("a shard can replay its own records");
            self.log.push(record);
        }
        for completion in decision.completions {
            self.answers.insert(completion.token, (self.log.len(), completion.reply));
        }
    }

    fn fire_due(&mut self) {
        while self.soft.deadline().is_some_and(|deadline| deadline <= self.now.mono_ms) {
            let timeout = ShardCommand::Timeout { image: Default::default() };
            let decision = self.shard.handle(&mut self.soft, self.now, timeout);
            self.apply(decision);
        }
    }

    fn set_clock(&mut self, mono_ms: i64) {
        self.now.wall_ms += mono_ms - self.now.mono_ms;
        self.now.mono_ms = mono_ms;
    }
}
