//! Simulated quorum: nodes, network, time and faults.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_raft::message::{FetchAnswer, QuorumRequest, QuorumResponse, SnapshotAnswer};
use ottla_raft::replica::Endpoints;
use ottla_raft::{
    Endpoint, FetchReply, NodeId, OffsetAndEpoch, QuorumSettings, Raft, RaftAction, RaftEvent,
    RaftStart, RaftToken, ReadFrom, ReplicaKey, RoleName, Voter, VoterSet,
};
use ottla_random::SplitMix;

use crate::disk::{Disk, Entry, MARK, SETS};
use crate::promises::Promises;

/// A message between nodes, or an event of a node's disk, that arrives later.
#[derive(Debug, Clone)]
enum Message {
    Request {
        from: NodeId,
        to: NodeId,
        correlation: u64,
        request: QuorumRequest,
    },
    Response {
        from: NodeId,
        to: NodeId,
        correlation: u64,
        response: QuorumResponse,
    },
    /// A sync of the disk has finished. Ignored if the node has crashed or truncated its log since
    /// (`generation`).
    Synced {
        node: NodeId,
        generation: u64,
        at: OffsetAndEpoch,
    },
    Installed {
        node: NodeId,
        generation: u64,
        snapshot: OffsetAndEpoch,
    },
    /// The state machine has applied all records below `offset`.
    Applied {
        node: NodeId,
        generation: u64,
        offset: i64,
    },
}

pub(crate) struct Node {
    pub(crate) raft: Option<Raft>,
    pub(crate) disk: Disk,
    /// Counts crashes and truncations.
    generation: u64,
    /// Requests without an answer yet: the sender, its correlation id, and whether they are for a snapshot.
    open: BTreeMap<RaftToken, (NodeId, u64, bool)>,
    /// The leader that was last reported to this node, and its endpoints.
    pub(crate) known_leader: Option<(NodeId, Endpoints)>,
}

/// Rates of faults, and delays.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Faults {
    pub(crate) one_lost_in: usize,
    pub(crate) one_doubled_in: usize,
    pub(crate) delay_ms: i64,
    pub(crate) sync_ms: i64,
}

pub(crate) struct World {
    pub(crate) dice: SplitMix,
    pub(crate) now_ms: i64,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    /// The voters in the configuration, or those that the nodes were formatted with if `is_dynamic`.
    voters: VoterSet,
    /// `kraft.version` is 1: the log holds the voters.
    pub(crate) is_dynamic: bool,
    /// Observers know only bootstrap servers, not the voters.
    pub(crate) by_servers: bool,
    /// A majority may have lost committed records.
    pub(crate) may_lose_disks: bool,
    /// Voters that the quorum may start without (`--begin-without`).
    pub(crate) given_up: BTreeSet<NodeId>,
    /// Nodes that ask to become voters by themselves.
    pub(crate) joiners: BTreeSet<NodeId>,
    /// Voter sets. A record refers to one by [`SETS`] and its index.
    sets: Vec<VoterSet>,
    /// Answers to the requests made with [`World::ask`].
    pub(crate) changes: Vec<ErrorCode>,
    wire: BTreeMap<(i64, u64), Message>,
    messages: u64,
    tokens: u64,
    values: u64,
    pub(crate) faults: Faults,
    /// Pairs of nodes (from, to) whose messages are lost.
    pub(crate) cut: BTreeSet<(NodeId, NodeId)>,
    pub(crate) promises: Promises,
}

pub(crate) const QUIET: Faults =
    Faults { one_lost_in: usize::MAX, one_doubled_in: usize::MAX, delay_ms: 2, sync_ms: 2 };

pub(crate) fn key(id: NodeId) -> ReplicaKey {
    ReplicaKey::new(id, Uuid::from_u128(1000 + id.0 as u128))
}

pub(crate) fn voter(id: NodeId) -> Voter {
    Voter { key: key(id), endpoints: endpoints(id), kraft_versions: (0, 1) }
}

fn endpoints(id: NodeId) -> Endpoints {
    let port = u16::try_from(id.0).unwrap();
    Endpoints::from([("CONTROLLER".into(), Endpoint { host: "node".into(), port })])
}

impl World {
    pub(crate) fn new(seed: u64, voters: i32, observers: i32, faults: Faults) -> Self {
        let mut world = Self::empty(seed, faults);
        world.voters = VoterSet::new((1..=voters).map(|id| {
            let key = ReplicaKey { id: NodeId(id), directory_id: None };
            Voter { key, ..voter(NodeId(id)) }
        }));
        (1..=voters + observers).for_each(|id| world.add_node(NodeId(id)));
        world
    }

    /// Nodes that were formatted with these voters and may change them (KIP-853).
    pub(crate) fn dynamic(seed: u64, voters: i32, observers: i32, faults: Faults) -> Self {
        let mut world = Self { is_dynamic: true, ..Self::empty(seed, faults) };
        world.voters = VoterSet::new((1..=voters).map(|id| voter(NodeId(id))));
        (1..=voters + observers).for_each(|id| world.add_node(NodeId(id)));
        world
    }

    fn add_node(&mut self, id: NodeId) {
        let disk = Disk::empty();
        let open = BTreeMap::new();
        self.nodes.insert(id, Node { raft: None, disk, generation: 0, open, known_leader: None });
        self.start(id);
    }

    fn empty(seed: u64, faults: Faults) -> Self {
        Self {
            dice: SplitMix::new(seed),
            now_ms: 0,
            nodes: BTreeMap::new(),
            voters: VoterSet::default(),
            is_dynamic: false,
            by_servers: false,
            may_lose_disks: false,
            given_up: BTreeSet::new(),
            joiners: BTreeSet::new(),
            sets: Vec::new(),
            changes: Vec::new(),
            wire: BTreeMap::new(),
            messages: 0,
            tokens: 0,
            values: 0,
            faults,
            cut: BTreeSet::new(),
            promises: Promises::default(),
        }
    }

    pub(crate) fn start(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let bootstrap = (1..=i32::try_from(self.voters.len()).unwrap()).map(NodeId);
        let is_observer = !bootstrap.clone().any(|voter| voter == id);
        let start = RaftStart {
            me: key(id),
            listener: "CONTROLLER".into(),
            endpoints: endpoints(id),
            settings: QuorumSettings::default(),
            bootstrap: bootstrap
                .filter(|v| *v != id)
                .map(|v| endpoints(v)["CONTROLLER"].clone())
                .collect(),
            static_voters: match self.is_dynamic || (self.by_servers && is_observer) {
                true => VoterSet::default(),
                false => self.voters.clone(),
            },
            voters: self.voters_on(&node.disk, id),
            kraft_versions: (0, 1),
            auto_join: self.joiners.contains(&id),
            election: node.disk.election.clone(),
            log: node.disk.view(),
            committed: node.disk.start,
            given_up: self.given_up.clone(),
            seed: self.dice.next_u64(),
        };
        let mut actions = Vec::new();
        let raft = Raft::new(self.now_ms, start, &mut actions);
        self.nodes.get_mut(&id).unwrap().raft = Some(raft);
        self.carry_out(id, actions);
    }

    /// The voter sets in a node's log. The initial voters also have the set that they were formatted with.
    fn voters_on(&self, disk: &Disk, id: NodeId) -> Vec<(i64, VoterSet)> {
        let is_formatted = self.is_dynamic && self.voters.contains(&key(id));
        let format = is_formatted.then(|| (-1, self.voters.clone()));
        let history = disk.history();
        let set = |(at, entry): (i64, &Entry)| Some((at, self.set(entry.value)?));
        format.into_iter().chain((0..).zip(&history).filter_map(set)).collect()
    }

    fn set(&self, value: u64) -> Option<VoterSet> {
        let number = value.checked_sub(SETS)?;
        self.sets.get(usize::try_from(number).unwrap()).cloned()
    }

    fn note_set(&mut self, set: &VoterSet) -> u64 {
        self.sets.push(set.clone());
        SETS + self.sets.len() as u64 - 1
    }

    /// Sends `id` a request of a client. An answer goes to `changes`.
    pub(crate) fn ask(&mut self, id: NodeId, request: QuorumRequest) {
        self.ask_with(id, |token| RaftEvent::Request { token, request });
    }

    /// Like `ask`, for any event that the state machine replies to.
    pub(crate) fn ask_with(&mut self, id: NodeId, event: impl FnOnce(RaftToken) -> RaftEvent) {
        self.tokens += 1;
        let token = RaftToken(self.tokens);
        let nobody = NodeId(0);
        self.nodes.get_mut(&id).unwrap().open.insert(token, (nobody, 0, false));
        self.event(id, event(token));
    }

    /// The newest voter set of the leader with the highest epoch.
    pub(crate) fn voters(&self) -> VoterSet {
        let leader = self.leader().and_then(|leader| self.nodes[&leader].raft.as_ref());
        leader.map_or_else(VoterSet::default, |raft| raft.voters().clone())
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        let survives = self.dice.below_i64(4);
        let node = self.nodes.get_mut(&id).unwrap();
        node.raft = None;
        node.known_leader = None;
        node.generation += 1;
        node.open.clear();
        node.disk.crash(survives);
    }

    /// Crashes the node and erases its disk. This is only for `kraft.version` 0: with version 1, a new disk makes the node another
    /// replica.
    pub(crate) fn lose_disk(&mut self, id: NodeId) {
        self.crash(id);
        self.nodes.get_mut(&id).unwrap().disk = Disk::empty();
        self.promises.forget(id);
    }

    /// Processes the next event. False if that comes after `until_ms`.
    pub(crate) fn step(&mut self, until_ms: i64) -> bool {
        let tick = self.nodes.iter().filter_map(|(id, node)| {
            Some((node.raft.as_ref()?.deadline_ms().max(self.now_ms), *id))
        });
        let tick = tick.min();
        let message = self.wire.keys().next().copied();
        match (tick, message) {
            (tick, Some((due, n))) if tick.is_none_or(|(at, _)| due <= at) && due <= until_ms => {
                self.now_ms = self.now_ms.max(due);
                let message = self.wire.remove(&(due, n)).unwrap();
                self.deliver(message);
            }
            (Some((due, id)), _) if due <= until_ms => {
                self.now_ms = due;
                self.event(id, RaftEvent::Tick);
            }
            _ => {
                self.now_ms = until_ms;
                return false;
            }
        }
        self.check();
        true
    }

    pub(crate) fn run(&mut self, for_ms: i64) {
        let until_ms = self.now_ms + for_ms;
        while self.step(until_ms) {}
    }

    fn check(&self) {
        if self.is_dynamic || self.may_lose_disks {
            return;
        }
        let voters: Vec<&Disk> = self.voters.ids().iter().map(|id| &self.nodes[id].disk).collect();
        self.promises.survives(&voters);
    }

    pub(crate) fn leader(&self) -> Option<NodeId> {
        let leads = |node: &Node| node.raft.as_ref().is_some_and(|r| r.role() == RoleName::Leader);
        let leaders = self.nodes.iter().filter(|(_, node)| leads(node));
        leaders
            .max_by_key(|(_, node)| node.raft.as_ref().unwrap().election().epoch)
            .map(|(id, _)| *id)
    }

    /// A client appends `count` records at `id`.
    pub(crate) fn propose(&mut self, id: NodeId, count: i64) -> bool {
        let now_ms = self.now_ms;
        let mut actions = Vec::new();
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(raft) = &mut node.raft else { return false };
        let Ok((base, epoch)) = raft.propose(now_ms, count, &mut actions) else { return false };
        let values: Vec<Entry> =
            (1..=count as u64).map(|n| Entry { epoch, value: self.values + n }).collect();
        self.values += count as u64;
        node.disk.append(base, &values);
        self.sync_later(id);
        self.carry_out(id, actions);
        true
    }

    /// Tells the node that its leader's machine refuses connections, whether or not the leader is really down.
    pub(crate) fn miss_leader(&mut self, id: NodeId) {
        let Some(raft) = &self.nodes[&id].raft else { return };
        let leader = raft.election().leader;
        let epoch = raft.election().epoch;
        if let Some(leader) = leader {
            self.event(id, RaftEvent::LeaderGone { leader, epoch });
        }
    }

    pub(crate) fn event(&mut self, id: NodeId, event: RaftEvent) {
        let Some(raft) = &mut self.nodes.get_mut(&id).unwrap().raft else { return };
        let mut actions = Vec::new();
        raft.handle(self.now_ms, event, &mut actions);
        self.carry_out(id, actions);
    }

    /// A replica takes a snapshot of its committed records.
    pub(crate) fn snapshot(&mut self, id: NodeId) {
        let node = self.nodes.get_mut(&id).unwrap();
        let Some(raft) = &node.raft else { return };
        let end = raft.committed();
        if end <= node.disk.start || end > node.disk.synced {
            return;
        }
        let snapshot = node.disk.take_snapshot(end);
        self.event(id, RaftEvent::SnapshotTaken { snapshot, log_start: end });
    }

    fn carry_out(&mut self, id: NodeId, actions: Vec<RaftAction>) {
        for action in actions {
            self.do_one(id, action);
        }
    }

    fn do_one(&mut self, id: NodeId, action: RaftAction) {
        let node = self.nodes.get_mut(&id).unwrap();
        match action {
            RaftAction::Persist(election) => {
                self.promises.persisted(id, &election);
                node.disk.election = election;
            }
            RaftAction::AppendLeaderChange { base_offset, epoch, first_voters, .. } => {
                let set = first_voters.map(|set| self.note_set(&set));
                let values = set.map_or(vec![MARK], |set| vec![MARK, MARK, set]);
                self.append(id, base_offset, epoch, &values);
            }
            RaftAction::AppendVoters { base_offset, epoch, voters, is_first } => {
                let set = self.note_set(&voters);
                let values = if is_first { vec![MARK, set] } else { vec![set] };
                self.append(id, base_offset, epoch, &values);
            }
            RaftAction::Append(batches) => {
                for batch in batches {
                    let value = |b: &[u8]| u64::from_be_bytes(b.try_into().unwrap());
                    let entry = |b| Entry { epoch: batch.epoch, value: value(b) };
                    let entries: Vec<Entry> = batch.bytes.chunks(8).map(entry).collect();
                    node.disk.append(batch.base_offset, &entries);
                }
                self.sync_later(id);
            }
            RaftAction::Truncate(to) => {
                node.generation += 1;
                node.disk.truncate(to);
            }
            action @ RaftAction::WriteSnapshot { .. } => self.write_snapshot(id, action),
            RaftAction::RestartAt(at) => {
                node.generation += 1;
                node.disk.install(at);
            }
            RaftAction::Send { to, endpoint, correlation, request } => {
                // A bootstrap server has no node id yet. Its port is the id.
                let to = if to.0 < 0 { NodeId(i32::from(endpoint.port)) } else { to };
                self.send(Message::Request { from: id, to, correlation, request });
            }
            RaftAction::ReplyVote { token, reply } => {
                self.reply(id, token, QuorumResponse::Vote(reply))
            }
            RaftAction::Reply { token, reply } => {
                self.reply(id, token, QuorumResponse::BeginQuorumEpoch(reply));
            }
            RaftAction::ReplyFetch { token, reply } => {
                let of_snapshot =
                    node.open.get(&token).is_some_and(|(_, _, of_snapshot)| *of_snapshot);
                let response = self.read(id, reply, of_snapshot);
                self.reply(id, token, response);
            }
            RaftAction::Committed { high_watermark } => {
                let generation = node.generation;
                self.promises.commits(id, high_watermark, &self.nodes[&id].disk);
                let delay_ms = self.dice.below_i64(self.faults.sync_ms);
                let message = Message::Applied { node: id, generation, offset: high_watermark };
                self.post(message, delay_ms);
            }
            RaftAction::LeaderChanged { epoch, leader, is_me } => {
                let endpoints = node.raft.as_ref().map(|raft| raft.leader_endpoints().clone());
                node.known_leader = leader.zip(endpoints);
                if is_me {
                    self.promises.leads(id, epoch);
                }
            }
            RaftAction::Admitted { .. } => {}
            RaftAction::Fault { fatal, what } => assert!(!fatal, "{id}: {what}"),
        }
    }

    fn write_snapshot(&mut self, id: NodeId, action: RaftAction) {
        let RaftAction::WriteSnapshot { snapshot, position, bytes, last } = action else { return };
        let node = self.nodes.get_mut(&id).unwrap();
        if position == 0 {
            node.disk.copy.clear();
        }
        assert_eq!(position, node.disk.copy.len() as i64, "pieces in order");
        node.disk.copy.extend_from_slice(&bytes);
        if last {
            let generation = node.generation;
            self.post(Message::Installed { node: id, generation, snapshot }, self.faults.sync_ms);
        }
    }

    fn append(&mut self, id: NodeId, base_offset: i64, epoch: i32, values: &[u64]) {
        let entries: Vec<Entry> =
            values.iter().map(|value| Entry { epoch, value: *value }).collect();
        self.nodes.get_mut(&id).unwrap().disk.append(base_offset, &entries);
        self.sync_later(id);
    }

    fn read(&mut self, id: NodeId, reply: FetchReply, of_snapshot: bool) -> QuorumResponse {
        let FetchReply { answer, high_watermark, diverging, snapshot, read, .. } = reply;
        let disk = &self.nodes[&id].disk;
        if of_snapshot && read.is_none() {
            let snapshot = OffsetAndEpoch::default();
            let bytes = Bytes::new();
            let refusal = SnapshotAnswer { answer, snapshot, size: 0, position: 0, bytes };
            return QuorumResponse::FetchSnapshot(refusal);
        }
        if let Some(ReadFrom::Snapshot { snapshot, position, .. }) = read {
            let whole = disk.snapshot_bytes();
            let size = whole.len() as i64;
            let from = usize::try_from(position).unwrap().min(whole.len());
            let bytes = Bytes::copy_from_slice(&whole[from..whole.len().min(from + 160)]);
            let piece = SnapshotAnswer { answer, snapshot, size, position, bytes };
            return QuorumResponse::FetchSnapshot(piece);
        }
        let limit = 1 + self.dice.below(8);
        let mut batches = match read {
            Some(ReadFrom::Log { offset, .. }) => disk.read(offset, limit),
            _ => Vec::new(),
        };
        for batch in &mut batches {
            let value = u64::from_be_bytes(batch.bytes[..8].try_into().unwrap());
            batch.voters = self.set(value).map(|set| (batch.base_offset, set));
        }
        QuorumResponse::Fetch(FetchAnswer { answer, high_watermark, diverging, snapshot, batches })
    }

    fn reply(&mut self, from: NodeId, token: RaftToken, response: QuorumResponse) {
        let Some((to, correlation, _)) = self.nodes.get_mut(&from).unwrap().open.remove(&token)
        else {
            return;
        };
        if to == NodeId(0) {
            return self.changes.extend(response.answer().map(|answer| answer.error));
        }
        self.send(Message::Response { from, to, correlation, response });
    }

    fn sync_later(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let end = node.disk.end();
        let at = OffsetAndEpoch::new(end, node.disk.epoch_before(end));
        let message = Message::Synced { node: id, generation: node.generation, at };
        let delay_ms = 1 + self.dice.below_i64(self.faults.sync_ms);
        self.post(message, delay_ms);
    }

    fn send(&mut self, message: Message) {
        if self.dice.one_in(self.faults.one_lost_in) {
            return;
        }
        let copies = if self.dice.one_in(self.faults.one_doubled_in) { 2 } else { 1 };
        for _ in 0..copies {
            let delay_ms = 1 + self.dice.below_i64(self.faults.delay_ms);
            self.post(message.clone(), delay_ms);
        }
    }

    fn post(&mut self, message: Message, delay_ms: i64) {
        self.messages += 1;
        self.wire.insert((self.now_ms + delay_ms, self.messages), message);
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Request { from, to, correlation, request } => {
                if self.cut.contains(&(from, to)) {
                    return;
                }
                self.tokens += 1;
                let token = RaftToken(self.tokens);
                let node = self.nodes.get_mut(&to).unwrap();
                if node.raft.is_none() {
                    let response = QuorumResponse::Failed;
                    self.send(Message::Response { from: to, to: from, correlation, response });
                    return;
                }
                let of_snapshot = matches!(request, QuorumRequest::FetchSnapshot(_));
                node.open.insert(token, (from, correlation, of_snapshot));
                self.event(to, RaftEvent::Request { token, request });
            }
            Message::Response { from, to, correlation, response } => {
                if self.cut.contains(&(from, to)) {
                    return;
                }
                self.answer(from, to, correlation, response);
            }
            Message::Synced { node: id, generation, at } => {
                let node = self.nodes.get_mut(&id).unwrap();
                if node.generation == generation {
                    node.disk.synced = node.disk.synced.max(at.offset);
                    self.event(id, RaftEvent::Durable { at });
                }
            }
            Message::Applied { node: id, generation, offset } => {
                if self.nodes[&id].generation == generation {
                    self.event(id, RaftEvent::Applied { offset });
                }
            }
            Message::Installed { node: id, generation, snapshot } => {
                if self.nodes[&id].generation == generation {
                    let voters = self.voters_in_copy(id, snapshot);
                    self.event(id, RaftEvent::SnapshotInstalled { snapshot, voters });
                }
            }
        }
    }

    fn voters_in_copy(&self, id: NodeId, at: OffsetAndEpoch) -> Option<(i64, VoterSet)> {
        let copy = self.nodes[&id].disk.copy.chunks(16);
        let values = copy.map(|entry| u64::from_be_bytes(entry[8..].try_into().unwrap()));
        values.filter_map(|value| self.set(value)).next_back().map(|set| (at.offset - 1, set))
    }

    /// Passes a response to the node `to`. That node may know the sender only as a bootstrap server with a negative id, so the
    /// response is passed under that id too.
    fn answer(&mut self, from: NodeId, to: NodeId, correlation: u64, response: QuorumResponse) {
        let others: Vec<NodeId> = self.voters.ids().into_iter().filter(|id| *id != to).collect();
        let alias = others.iter().position(|id| *id == from).map(|at| NodeId(-(at as i32) - 2));
        for from in [Some(from), alias].into_iter().flatten() {
            let response = response.clone();
            self.event(to, RaftEvent::Response { from, correlation, response });
        }
    }
}
