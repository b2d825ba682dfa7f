//! Explores orders of events of two and three replicas with `stateright`, on the machines that run in production:
//! fetches and responses in any order or lost, late syncs, old metadata, crashes that lose unsynced records, and
//! elections at any time.
//!
//! The number of records, elections, crashes and jumps in time is limited. Of the messages of one kind between two
//! replicas only the newest is in flight; older ones are lost.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};

use ottla_replica::leader::{self, Proposal};
use stateright::{Checker, Model, Property};

use crate::controller::{AlterResponse, Controller};
use crate::log::Record;
use crate::node::{FetchRequest, FetchResponse, LAG_MS, Node, Role};

/// Records in one response. With a limit of one, a follower can stop at any offset.
const FETCHED_MAX: usize = 1;

/// The numbers of events of each kind that may still happen in one run.
#[derive(Debug, Clone, Copy)]
struct Budget {
    records: u8,
    elections: u8,
    crashes: u8,
    time_jumps: u8,
}

struct Partition {
    replicas: usize,
    min_insync: usize,
    budget: Budget,
}

/// Key of a message in flight. There is at most one of each kind per node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Channel {
    Fetch(i32),
    Response(i32),
    Alter(i32),
    AlterResponse(i32),
}

#[derive(Debug, Clone)]
enum Message {
    Fetch(FetchRequest),
    Response(FetchResponse),
    Alter(Proposal),
    AlterResponse(Proposal, AlterResponse),
}

#[derive(Debug, Clone)]
struct World {
    nodes: Vec<Node>,
    controller: Controller,
    in_flight: BTreeMap<Channel, Message>,
    budget: Budget,
    now_ms: i64,
    min_insync: usize,
    /// All records that any leader has called committed.
    committed: Vec<Record>,
    violation: Option<String>,
}

/// A world and its fingerprint. The state machines cannot be hashed, so the fingerprint is a hash of their debug output.
#[derive(Clone)]
struct State {
    world: World,
    fingerprint: u64,
}

impl State {
    fn new(world: World) -> State {
        let mut fingerprint = Fingerprint(0xcbf2_9ce4_8422_2325);
        fmt::write(&mut fingerprint, format_args!("{world:?}")).unwrap();
        State { fingerprint: fingerprint.0, world }
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.fingerprint.hash(state);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &State) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let now = self.world.controller.now();
        write!(f, "leader {} epoch {} isr {:?}", now.leader, now.leader_epoch, now.isr)?;
        for node in &self.world.nodes {
            let log = &node.log;
            let id = node.id;
            let records = log.records();
            let durable = log.durable;
            let mark = log.high_watermark;
            write!(f, " | {id} up {} {records:?} durable {durable} committed {mark}", node.is_up)?;
        }
        write!(f, " | {:?}", self.world.violation)
    }
}

/// FNV-1a hash of the text that is written to it.
struct Fingerprint(u64);

impl fmt::Write for Fingerprint {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        Ok(())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Step {
    Append(usize),
    Sync(usize),
    Fetch(usize),
    /// Index of the message among all that are in flight.
    Deliver(usize),
    Lose(usize),
    Learn(usize),
    /// Whether all unsynced writes survive, or none.
    Crash(usize, bool),
    Restart(usize),
    Elect(usize),
    PassTime,
}

impl Model for Partition {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let nodes = (0..self.replicas).map(|id| Node::new(id as i32, id as i64)).collect();
        let mut world = World {
            nodes,
            controller: Controller::new(self.replicas),
            in_flight: BTreeMap::new(),
            budget: self.budget,
            now_ms: 0,
            min_insync: self.min_insync,
            committed: Vec::new(),
            violation: None,
        };
        (0..self.replicas).for_each(|id| world.learn(id));
        vec![State::new(world)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Step>) {
        let world = &state.world;
        let budget = &world.budget;
        for (at, channel) in world.in_flight.keys().enumerate() {
            actions.push(Step::Deliver(at));
            // A lost request is the same as one that is sent later, so only responses are lost.
            if matches!(channel, Channel::Response(_) | Channel::AlterResponse(_)) {
                actions.push(Step::Lose(at));
            }
        }
        for (id, node) in world.nodes.iter().enumerate() {
            if !node.is_up {
                actions.push(Step::Restart(id));
                continue;
            }
            let leads = matches!(node.role, Role::Leader(_));
            if leads && budget.records > 0 {
                actions.push(Step::Append(id));
            }
            if !node.log.is_synced() {
                actions.push(Step::Sync(id));
            }
            if !leads && !node.is_fetching {
                actions.push(Step::Fetch(id));
            }
            if node.seen < world.controller.history.len() {
                actions.push(Step::Learn(id));
            }
            if budget.crashes > 0 {
                actions.push(Step::Crash(id, false));
                if !node.log.is_synced() {
                    actions.push(Step::Crash(id, true));
                }
            }
        }
        if budget.elections > 0 {
            actions.extend((0..world.controller.now().isr.len()).map(Step::Elect));
        }
        if budget.time_jumps > 0 {
            actions.push(Step::PassTime);
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut world = last.world.clone();
        world.apply(step);
        world.check();
        Some(State::new(world))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(INVARIANTS, |_, state: &State| state.world.violation.is_none()),
            Property::sometimes("all records are committed", |model: &Partition, state: &State| {
                state.world.committed.len() == usize::from(model.budget.records)
            }),
            Property::sometimes("a replica is out of sync", |_, state: &State| {
                state.world.controller.now().isr.len() < state.world.nodes.len()
            }),
        ]
    }

    fn within_boundary(&self, state: &State) -> bool {
        state.world.violation.is_none()
    }
}

impl World {
    fn apply(&mut self, step: Step) {
        match step {
            Step::Append(id) => {
                self.budget.records -= 1;
                let node = &mut self.nodes[id];
                let Role::Leader(leader) = &node.role else { return };
                let value = u64::from(self.budget.records);
                node.log.append(Record { epoch: leader.leader_epoch(), value });
            }
            Step::Sync(id) => {
                self.nodes[id].log.sync();
                self.lead(id, |node, now_ms, out| {
                    let Role::Leader(leader) = &mut node.role else { return };
                    let durable_end = node.log.durable as i64;
                    let log_end = node.log.end() as i64;
                    let durable = leader::LeaderEvent::Durable { durable_end, log_end };
                    leader.handle(now_ms, durable, out);
                });
            }
            Step::Fetch(id) => {
                if let Some(request) = self.nodes[id].fetch(self.now_ms) {
                    self.in_flight.insert(Channel::Fetch(request.from), Message::Fetch(request));
                }
            }
            Step::Deliver(at) => {
                let channel = *self.in_flight.keys().nth(at).unwrap();
                let message = self.in_flight.remove(&channel).unwrap();
                self.deliver(channel, message);
            }
            Step::Lose(at) => {
                let key = *self.in_flight.keys().nth(at).unwrap();
                match (key, self.in_flight.remove(&key)) {
                    (Channel::Response(id), _) => self.nodes[id as usize].is_fetching = false,
                    (
                        key,
                        Some(Message::AlterResponse(
                            proposal,
                            AlterResponse::Stored(_) | AlterResponse::Refused,
                        )),
                    ) => {
                        self.in_flight
                            .insert(key, Message::AlterResponse(proposal, AlterResponse::Unknown));
                    }
                    _ => {}
                }
            }
            Step::Learn(id) => self.learn(id),
            Step::Crash(id, keeps_all) => {
                self.budget.crashes -= 1;
                let node = &mut self.nodes[id];
                (node.is_up, node.role, node.is_fetching) = (false, Role::None, false);
                node.log.crash(if keeps_all { node.log.unsynced() } else { 0 });
                self.controller.fence(id as i32);
            }
            Step::Restart(id) => {
                self.controller.register(id as i32);
                let node = &mut self.nodes[id];
                (node.is_up, node.view, node.is_fetching) = (true, None, false);
                node.broker_epoch = self.controller.now().brokers[id].0;
                node.seen = self.controller.history.len() - 1;
                self.learn(id);
            }
            Step::Elect(choice) => {
                self.budget.elections -= 1;
                self.controller.elect(choice);
            }
            Step::PassTime => {
                self.budget.time_jumps -= 1;
                self.now_ms += LAG_MS + 1;
                for id in 0..self.nodes.len() {
                    self.lead(id, |node, now_ms, out| {
                        let Role::Leader(leader) = &mut node.role else { return };
                        leader.handle(now_ms, leader::LeaderEvent::Tick, out);
                    });
                }
            }
        }
    }

    fn deliver(&mut self, channel: Channel, message: Message) {
        match (channel, message) {
            (_, Message::Fetch(request)) => {
                let Ok(to) = usize::try_from(request.to) else { return };
                if !self.nodes[to].is_up {
                    self.nodes[request.from as usize].is_fetching = false;
                    return;
                }
                let mut response = None;
                self.lead(to, |node, now_ms, out| {
                    response = Some(node.serve(&request, FETCHED_MAX, now_ms, out));
                });
                self.in_flight
                    .insert(Channel::Response(request.from), Message::Response(response.unwrap()));
            }
            (_, Message::Response(response)) => {
                let node = &mut self.nodes[response.to as usize];
                node.is_fetching = false;
                if node.is_up {
                    node.handle_response(response, self.now_ms, &self.committed);
                }
            }
            (Channel::Alter(id), Message::Alter(proposal)) => {
                let ruling = self.controller.alter(id, &proposal);
                self.in_flight
                    .insert(Channel::AlterResponse(id), Message::AlterResponse(proposal, ruling));
            }
            (Channel::AlterResponse(id), Message::AlterResponse(proposal, ruling)) => {
                self.lead(id as usize, |node, now_ms, out| {
                    node.handle_ruling(&proposal, &ruling, now_ms, out);
                });
            }
            (channel, message) => unreachable!("{message:?} is not sent by {channel:?}"),
        }
    }

    fn learn(&mut self, id: usize) {
        let min_insync = self.min_insync;
        let view = self.controller.history[self.nodes[id].seen].clone();
        self.nodes[id].seen += 1;
        self.lead(id, |node, now_ms, out| node.learn(&view, now_ms, min_insync, out));
        let node = &self.nodes[id];
        if let Role::Leader(leader) = &node.role
            && leader.leader_epoch() == self.controller.now().leader_epoch
            && !node.log.records().starts_with(&self.committed)
        {
            self.violation = Some(format!("node {id} leads and lacks committed records"));
        }
    }

    fn lead(
        &mut self,
        id: usize,
        act: impl FnOnce(&mut Node, i64, &mut Vec<leader::LeaderAction>),
    ) {
        let mut out = Vec::new();
        let node = &mut self.nodes[id];
        act(node, self.now_ms, &mut out);
        if !self.nodes[id].is_up {
            return;
        }
        for action in out {
            match action {
                leader::LeaderAction::RaiseHighWatermark(to) => self.commit(id, to as usize),
                leader::LeaderAction::AlterPartition(proposal) => {
                    self.in_flight.insert(Channel::Alter(id as i32), Message::Alter(proposal));
                }
                leader::LeaderAction::IsrChanged => {}
            }
        }
    }

    fn commit(&mut self, id: usize, to: usize) {
        let log = &mut self.nodes[id].log;
        if to > log.durable {
            self.violation = Some(format!(
                "node {id} commits up to {to}, but has synced only up to {}",
                log.durable
            ));
            return;
        }
        log.high_watermark = log.high_watermark.max(to);
        let seen = &log.records()[..to];
        let both = to.min(self.committed.len());
        if seen[..both] != self.committed[..both] {
            self.violation = Some(format!("node {id} commits a second record at one offset"));
        } else if to > both {
            self.committed = seen.to_vec();
        }
    }

    /// All in-sync replicas have the committed records on stable storage, and no replica has other records below its
    /// high watermark.
    fn check(&mut self) {
        for node in &self.nodes {
            let mark = node.log.high_watermark;
            if !self.committed.starts_with(&node.log.records()[..mark]) {
                self.violation = Some(format!(
                    "node {} has uncommitted records below its high watermark",
                    node.id
                ));
            }
        }
        for id in &self.controller.now().isr {
            let stable = self.nodes[*id as usize].log.stable();
            if !stable.starts_with(&self.committed) {
                self.violation =
                    Some(format!("node {id} is in sync, but has not synced all committed records"));
            }
        }
    }
}

/// Name of the property that must hold in every state.
const INVARIANTS: &str = "no invariant is broken";
/// Limit of states in a normal run. `OTTLA_MODEL_STATES` sets another limit; 0 means none.
const STATES_MAX: usize = 100_000;

fn explore(replicas: usize, min_insync: usize, budget: Budget) {
    let asked = std::env::var("OTTLA_MODEL_STATES").ok().and_then(|asked| asked.parse().ok());
    let states_max = match asked.unwrap_or(STATES_MAX) {
        0 => usize::MAX,
        some => some,
    };
    let checker = Partition { replicas, min_insync, budget }.checker().threads(2);
    let checker = checker.target_state_count(states_max).spawn_bfs().join();
    let states = checker.unique_state_count();
    eprintln!("{replicas} replicas, {budget:?}: {states} states, depth {}", checker.max_depth());
    if checker.state_count() < states_max {
        checker.assert_properties();
    } else {
        // A partial exploration may miss the expected states, but must not find a broken invariant.
        checker.assert_no_discovery(INVARIANTS);
    }
}

/// This model is small enough to be explored completely.
#[test]
fn two_replicas_with_a_crash() {
    explore(2, 1, Budget { records: 1, elections: 0, crashes: 1, time_jumps: 0 });
}

#[test]
fn two_replicas_with_elections() {
    explore(2, 1, Budget { records: 2, elections: 1, crashes: 0, time_jumps: 1 });
}

#[test]
fn three_replicas_of_which_one_lags_and_one_crashes() {
    explore(3, 2, Budget { records: 1, elections: 0, crashes: 1, time_jumps: 1 });
}
