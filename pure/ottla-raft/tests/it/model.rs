//! Explores orders of events in a small quorum with `stateright` and the real state machine: messages
//! that arrive in any order or never, timeouts, late syncs, and crashes that lose what was not synced.
//!
//! A budget limits the timeouts, proposals and crashes of one run. The network holds one message of each
//! kind between two replicas: a new one replaces the old one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{Hash, Hasher};

use ottla_protocol::Uuid;
use ottla_raft::message::{FetchAnswer, QuorumRequest, QuorumResponse};
use ottla_raft::replica::Endpoints;
use ottla_raft::{
    Endpoint, FetchReply, NodeId, OffsetAndEpoch, QuorumSettings, Raft, RaftAction, RaftEvent,
    RaftStart, RaftToken, ReadFrom, ReplicaKey, RoleName, Voter, VoterSet,
};
use stateright::{Checker, Model, Property};

use crate::disk::{Disk, Entry};

/// The time that passes in one timeout step. It is longer than any timeout of a voter, and shorter than the leader's check-quorum
/// timeout.
const ELAPSE_MS: i64 = 2_100;

/// Limits of events in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Budget {
    elapses: u8,
    proposals: u8,
    crashes: u8,
}

struct Quorum {
    voters: i32,
    budget: Budget,
}

#[derive(Clone, Debug)]
struct Replica {
    raft: Raft,
    disk: Disk,
    now_ms: i64,
    open: BTreeMap<RaftToken, (NodeId, u64)>,
}

/// Kind of a message. The network holds one of each between two replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Kind {
    Vote,
    Begin,
    End,
    Fetch,
    Answer,
}

#[derive(Debug, Clone)]
enum Message {
    Request(u64, QuorumRequest),
    Response(u64, QuorumResponse),
}

#[derive(Clone, Debug)]
struct World {
    replicas: BTreeMap<NodeId, Replica>,
    wire: BTreeMap<(NodeId, NodeId, Kind), Message>,
    budget: Budget,
    tokens: u64,
    leaders: BTreeMap<i32, NodeId>,
    committed: Vec<Entry>,
    broken: Option<String>,
}

/// A state of the model: the simulated quorum, and a hash of its debug output. The Raft state machine itself cannot be hashed.
#[derive(Clone)]
struct State {
    world: World,
    fingerprint: u64,
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.fingerprint.hash(state);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = |(id, replica): (&NodeId, &Replica)| {
            let raft = &replica.raft;
            let disk = &replica.disk;
            format!(
                "{id}: {:?} {:?} log {} synced {}",
                raft.role(),
                raft.election(),
                disk.end(),
                disk.synced
            )
        };
        let roles: Vec<String> = self.world.replicas.iter().map(role).collect();
        write!(
            f,
            "{roles:?} committed {} broken {:?}",
            self.world.committed.len(),
            self.world.broken
        )
    }
}

/// FNV-1a hash of a text.
struct Fingerprint(u64);

impl fmt::Write for Fingerprint {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        Ok(())
    }
}

impl State {
    fn new(world: World) -> Self {
        let mut fingerprint = Fingerprint(0xcbf2_9ce4_8422_2325);
        // Leave the request tokens out of the hash, because states that differ only in them behave the same.
        let World { replicas, wire, budget, leaders, committed, broken, .. } = &world;
        fmt::write(
            &mut fingerprint,
            format_args!("{replicas:?}{wire:?}{budget:?}{leaders:?}{committed:?}{broken:?}"),
        )
        .unwrap();
        Self { fingerprint: fingerprint.0, world }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Step {
    Deliver(NodeId, NodeId, Kind),
    Elapse(NodeId),
    Sync(NodeId),
    Propose(NodeId),
    Crash(NodeId),
}

fn endpoints(id: NodeId) -> Endpoints {
    let port = u16::try_from(id.0).unwrap();
    Endpoints::from([("CONTROLLER".into(), Endpoint { host: "node".into(), port })])
}

fn start(id: NodeId, voters: i32, disk: &Disk, now_ms: i64, out: &mut Vec<RaftAction>) -> Raft {
    let voter = |id| Voter {
        key: ReplicaKey { id: NodeId(id), directory_id: None },
        endpoints: endpoints(NodeId(id)),
        kraft_versions: (0, 1),
    };
    let start = RaftStart {
        me: ReplicaKey::new(id, Uuid::from_u128(1000 + id.0 as u128)),
        listener: "CONTROLLER".into(),
        endpoints: endpoints(id),
        settings: QuorumSettings::default(),
        kraft_versions: (0, 1),
        auto_join: false,
        bootstrap: Vec::new(),
        static_voters: VoterSet::new((1..=voters).map(voter)),
        voters: Vec::new(),
        election: disk.election.clone(),
        log: disk.view(),
        committed: 0,
        given_up: BTreeSet::new(),
        seed: u64::from(id.0.unsigned_abs()),
    };
    Raft::new(now_ms, start, out)
}

impl Model for Quorum {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let replica = |id| {
            let disk = Disk::default();
            // The requests that a replica sends at startup are dropped.
            let raft = start(NodeId(id), self.voters, &disk, 0, &mut Vec::new());
            (NodeId(id), Replica { raft, disk, now_ms: 0, open: BTreeMap::new() })
        };
        vec![State::new(World {
            replicas: (1..=self.voters).map(replica).collect(),
            wire: BTreeMap::new(),
            budget: self.budget,
            tokens: 0,
            leaders: BTreeMap::new(),
            committed: Vec::new(),
            broken: None,
        })]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Step>) {
        let world = &state.world;
        actions.extend(world.wire.keys().map(|(from, to, kind)| Step::Deliver(*from, *to, *kind)));
        for (id, replica) in &world.replicas {
            if world.budget.elapses > 0 {
                actions.push(Step::Elapse(*id));
            }
            if replica.disk.synced < replica.disk.end() {
                actions.push(Step::Sync(*id));
            }
            if world.budget.proposals > 0 && replica.raft.role() == RoleName::Leader {
                actions.push(Step::Propose(*id));
            }
            if world.budget.crashes > 0 {
                actions.push(Step::Crash(*id));
            }
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut world = last.world.clone();
        world.take(step, self.voters);
        Some(State::new(world))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(PROMISES, |_, state: &State| state.world.broken.is_none()),
            Property::sometimes("a record is committed", |_, state: &State| {
                state.world.committed.iter().any(|entry| entry.value < u64::from(u32::MAX))
            }),
            Property::sometimes("there is a second epoch", |_, state: &State| {
                state.world.leaders.len() > 1
            }),
        ]
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.world.broken.is_none()
    }
}

impl World {
    fn take(&mut self, step: Step, voters: i32) {
        match step {
            Step::Deliver(from, to, kind) => {
                let message = self.wire.remove(&(from, to, kind)).unwrap();
                self.deliver(from, to, message);
            }
            Step::Elapse(id) => {
                self.budget.elapses -= 1;
                self.replicas.get_mut(&id).unwrap().now_ms += ELAPSE_MS;
                self.event(id, RaftEvent::Tick);
            }
            Step::Sync(id) => {
                let disk = &mut self.replicas.get_mut(&id).unwrap().disk;
                disk.synced = disk.end();
                let at = OffsetAndEpoch::new(disk.end(), disk.epoch_before(disk.end()));
                self.event(id, RaftEvent::Durable { at });
            }
            Step::Propose(id) => {
                self.budget.proposals -= 1;
                let value = u64::from(self.budget.proposals) + 1;
                let replica = self.replicas.get_mut(&id).unwrap();
                let mut out = Vec::new();
                let placed = replica.raft.propose(replica.now_ms, 1, &mut out);
                let (base, epoch) = placed.unwrap_or_else(|_| panic!("{id} leads"));
                replica.disk.append(base, &[Entry { epoch, value }]);
                self.carry_out(id, out);
            }
            Step::Crash(id) => {
                self.budget.crashes -= 1;
                let replica = self.replicas.get_mut(&id).unwrap();
                replica.disk.crash(0);
                replica.open.clear();
                let mut out = Vec::new();
                replica.raft = start(id, voters, &replica.disk, replica.now_ms, &mut out);
                self.carry_out(id, out);
            }
        }
        self.check_survival();
    }

    fn event(&mut self, id: NodeId, event: RaftEvent) {
        let replica = self.replicas.get_mut(&id).unwrap();
        let mut out = Vec::new();
        replica.raft.handle(replica.now_ms, event, &mut out);
        self.carry_out(id, out);
    }

    fn deliver(&mut self, from: NodeId, to: NodeId, message: Message) {
        match message {
            Message::Request(correlation, request) => {
                self.tokens += 1;
                let token = RaftToken(self.tokens);
                self.replicas.get_mut(&to).unwrap().open.insert(token, (from, correlation));
                self.event(to, RaftEvent::Request { token, request });
            }
            Message::Response(correlation, response) => {
                self.event(to, RaftEvent::Response { from, correlation, response });
            }
        }
    }

    fn carry_out(&mut self, id: NodeId, actions: Vec<RaftAction>) {
        for action in actions {
            self.carry_out_one(id, action);
        }
    }

    fn carry_out_one(&mut self, id: NodeId, action: RaftAction) {
        let replica = self.replicas.get_mut(&id).unwrap();
        match action {
            RaftAction::Persist(election) => replica.disk.election = election,
            RaftAction::AppendLeaderChange { base_offset, epoch, .. } => {
                let value = u64::MAX - u64::from(id.0.unsigned_abs());
                replica.disk.append(base_offset, &[Entry { epoch, value }]);
            }
            RaftAction::Append(batches) => {
                for batch in batches {
                    let value = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
                    let entry = |bytes| Entry { epoch: batch.epoch, value: value(bytes) };
                    let entries: Vec<Entry> = batch.bytes.chunks(8).map(entry).collect();
                    replica.disk.append(batch.base_offset, &entries);
                }
            }
            RaftAction::Truncate(to) => replica.disk.truncate(to),
            RaftAction::Send { to, correlation, request, .. } => {
                let kind = match &request {
                    QuorumRequest::Vote(_) => Kind::Vote,
                    QuorumRequest::BeginQuorumEpoch(_) => Kind::Begin,
                    QuorumRequest::EndQuorumEpoch(_) => Kind::End,
                    _ => Kind::Fetch,
                };
                self.wire.insert((id, to, kind), Message::Request(correlation, request));
            }
            RaftAction::ReplyVote { token, reply } => {
                self.reply(id, token, QuorumResponse::Vote(reply))
            }
            RaftAction::Reply { token, reply } => {
                self.reply(id, token, QuorumResponse::BeginQuorumEpoch(reply));
            }
            RaftAction::ReplyFetch { token, reply } => {
                let response = read(&replica.disk, reply);
                self.reply(id, token, response);
            }
            RaftAction::Committed { high_watermark } => self.commit(id, high_watermark),
            RaftAction::LeaderChanged { epoch, is_me: true, .. } => {
                let first = *self.leaders.entry(epoch).or_insert(id);
                if first != id {
                    self.broken = Some(format!("{first} and {id} lead epoch {epoch}"));
                }
            }
            RaftAction::Fault { fatal: true, what } => self.broken = Some(what),
            _ => {}
        }
    }

    fn reply(&mut self, from: NodeId, token: RaftToken, response: QuorumResponse) {
        let open = &mut self.replicas.get_mut(&from).unwrap().open;
        let Some((to, correlation)) = open.remove(&token) else { return };
        self.wire.insert((from, to, Kind::Answer), Message::Response(correlation, response));
    }

    fn commit(&mut self, id: NodeId, mark: i64) {
        let mut seen = self.replicas[&id].disk.history();
        seen.truncate(usize::try_from(mark).unwrap());
        let both = seen.len().min(self.committed.len());
        if seen[..both] != self.committed[..both] {
            self.broken = Some(format!("{id} commits another history"));
        } else if seen.len() > both {
            self.committed = seen;
        }
    }

    /// Checks that all committed records are on stable storage of a majority.
    fn check_survival(&mut self) {
        let committed = &self.committed;
        let has = |replica: &&Replica| {
            let stable = replica.disk.history();
            let synced = usize::try_from(replica.disk.synced).unwrap();
            synced >= committed.len() && stable[..committed.len()] == committed[..]
        };
        let holders = self.replicas.values().filter(has).count();
        if holders <= self.replicas.len() / 2 && self.broken.is_none() {
            self.broken = Some(format!("{} records on {holders} disks", committed.len()));
        }
    }
}

fn read(disk: &Disk, reply: FetchReply) -> QuorumResponse {
    let FetchReply { answer, high_watermark, diverging, snapshot, read, .. } = reply;
    let batches = match read {
        Some(ReadFrom::Log { offset, .. }) => disk.read(offset, usize::MAX),
        _ => Vec::new(),
    };
    QuorumResponse::Fetch(FetchAnswer { answer, high_watermark, diverging, snapshot, batches })
}

/// Explores the states depth first, until all of them or `states_max` are visited.
fn explore(budget: Budget, states_max: usize) {
    let checker = Quorum { voters: 3, budget }.checker().threads(2);
    let checker = checker.target_state_count(states_max).spawn_dfs().join();
    let states = checker.unique_state_count();
    eprintln!("{budget:?}: {states} states, depth {}", checker.max_depth());
    if states_max == usize::MAX {
        checker.assert_properties();
    } else {
        // The first commit may lie beyond the limit, but no explored state may break a guarantee.
        checker.assert_no_discovery(PROMISES);
        assert!(states > STATES_MAX / 10, "{states} states are no exploration");
    }
}

/// Name of the property that must always hold.
const PROMISES: &str = "every promise is kept";
/// States explored by default. `OTTLA_MODEL_STATES` sets another number, 0 for all.
const STATES_MAX: usize = 20_000;

fn states_max() -> usize {
    let asked = std::env::var("OTTLA_MODEL_STATES").ok().and_then(|asked| asked.parse().ok());
    match asked.unwrap_or(STATES_MAX) {
        0 => usize::MAX,
        some => some,
    }
}

#[test]
fn two_elections_and_a_commit() {
    explore(Budget { elapses: 2, proposals: 1, crashes: 0 }, states_max());
}
