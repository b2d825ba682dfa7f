//! Simulates a quorum: nodes, network, time and faults.

mod deliver;
mod perform;

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::sim::Random;
use ottla_judge::watch::LogEntry;
use ottla_protocol::Uuid;
use ottla_raft::message::{QuorumRequest, QuorumResponse};
use ottla_raft::replica::Endpoints;
use ottla_raft::{
    Endpoint, NodeId, OffsetAndEpoch, QuorumSettings, Raft, RaftEvent, RaftStart, RaftToken,
    ReplicaKey, RoleName, Voter, VoterSet,
};

use super::disk::VoterDisk;
use super::watchers::QuorumInvariants;

/// Limit for steps at one moment, which only an endless loop reaches.
const STEPS_AT_ONCE_MAX: u64 = 20_000;
/// Limit for steps in a run.
const STEPS_MAX: u64 = 3_000_000;
/// A leader must have resigned if no majority has fetched from it for this long: it resigns after one and a half fetch
/// timeouts, counted from the last fetches of a majority.
const RESIGN_LIMIT_MS: i64 = 6_500;
/// Longest delay of a duplicated response.
const LATE_MS: u64 = 4_000;
/// The name of the listener.
const LISTENER: &str = "CONTROLLER";

/// A message on the network, or the end of an operation on a disk.
#[derive(Debug, Clone)]
enum QuorumMessage {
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
    /// A node's disk has finished a sync. It is ignored after a crash or a truncation, which change `log_generation`.
    Synced {
        node: NodeId,
        log_generation: u64,
        at: OffsetAndEpoch,
    },
    Installed {
        node: NodeId,
        log_generation: u64,
        snapshot: OffsetAndEpoch,
    },
}

pub(super) struct QuorumNode {
    pub(super) raft: Option<Raft>,
    pub(super) disk: VoterDisk,
    /// Counts crashes and truncations of the log.
    log_generation: u64,
    /// Counts starts of the process.
    boot: u64,
    pub(super) paused: bool,
    /// Messages that arrived while the node was paused.
    held: Vec<QuorumMessage>,
    /// Requests without a response: the sender, its correlation id, and whether a snapshot is fetched.
    open: BTreeMap<RaftToken, (NodeId, u64, bool)>,
    /// The time of each voter's last fetch from this node. The next field has the time at which this node became the leader.
    fetched_ms: BTreeMap<NodeId, i64>,
    leads_since_ms: i64,
}

/// Quality of the network and the disks.
#[derive(Debug, Clone, Copy)]
pub(super) struct QuorumConditions {
    lost_percent: u64,
    doubled_percent: u64,
    /// Percentage of responses that arrive a second time, late.
    late_percent: u64,
    delay_ms: u64,
    sync_ms: u64,
}

impl QuorumConditions {
    pub(super) const QUIET: QuorumConditions = QuorumConditions {
        lost_percent: 0,
        doubled_percent: 0,
        late_percent: 0,
        delay_ms: 2,
        sync_ms: 2,
    };

    /// Longest time for a request, a sync and the response.
    pub(super) fn round_trip_ms(&self) -> u64 {
        2 * self.delay_ms + self.sync_ms
    }

    pub(super) fn new(random: &mut Random) -> QuorumConditions {
        QuorumConditions {
            lost_percent: [0, 0, 2, 20][random.index(4)],
            doubled_percent: [0, 3, 30][random.index(3)],
            late_percent: [0, 0, 5, 40][random.index(4)],
            delay_ms: [2, 20, 400, 3_000][random.index(4)],
            sync_ms: [1, 10, 300][random.index(3)],
        }
    }
}

pub(super) struct QuorumWorld {
    pub(super) random: Random,
    pub(super) now_ms: i64,
    pub(super) nodes: BTreeMap<NodeId, QuorumNode>,
    voters: VoterSet,
    wire: BTreeMap<(i64, u64), QuorumMessage>,
    messages: u64,
    tokens: u64,
    values: u64,
    pub(super) conditions: QuorumConditions,
    /// Pairs of nodes whose messages are dropped, in this direction.
    pub(super) cut: BTreeSet<(NodeId, NodeId)>,
    pub(super) watchers: QuorumInvariants,
    pub(super) crashes: u32,
    pub(super) steps: u64,
    steps_at_once: u64,
    trace: u64,
}

fn key(id: NodeId) -> ReplicaKey {
    ReplicaKey::new(id, Uuid::from_u128(1000 + u128::from(id.0.unsigned_abs())))
}

fn endpoints(id: NodeId) -> Endpoints {
    let port = u16::try_from(id.0).unwrap_or(0);
    Endpoints::from([(LISTENER.into(), Endpoint { host: "node".into(), port })])
}

impl QuorumWorld {
    pub(super) fn new(
        random: Random,
        voters: i32,
        observers: i32,
        conditions: QuorumConditions,
    ) -> QuorumWorld {
        let voter = |id| Voter {
            key: ReplicaKey { id: NodeId(id), directory_id: None },
            endpoints: endpoints(NodeId(id)),
            kraft_versions: (0, 1),
        };
        let mut world = QuorumWorld {
            random,
            now_ms: 0,
            nodes: BTreeMap::new(),
            voters: VoterSet::new((1..=voters).map(voter)),
            wire: BTreeMap::new(),
            messages: 0,
            tokens: 0,
            values: 0,
            conditions,
            cut: BTreeSet::new(),
            watchers: QuorumInvariants::default(),
            crashes: 0,
            steps: 0,
            steps_at_once: 0,
            trace: 0,
        };
        for id in (1..=voters + observers).map(NodeId) {
            let node = QuorumNode {
                raft: None,
                disk: VoterDisk::default(),
                log_generation: 0,
                boot: 0,
                paused: false,
                held: Vec::new(),
                open: BTreeMap::new(),
                fetched_ms: BTreeMap::new(),
                leads_since_ms: 0,
            };
            world.nodes.insert(id, node);
            world.start(id);
        }
        world
    }

    fn node(&mut self, id: NodeId) -> &mut QuorumNode {
        self.nodes.get_mut(&id).expect("a node of this world")
    }

    pub(super) fn start(&mut self, id: NodeId) {
        let bootstrap = self.voters.ids().into_iter().filter(|voter| *voter != id);
        let bootstrap = bootstrap.map(|voter| endpoints(voter)[LISTENER].clone()).collect();
        let seed = self.random.next_u64();
        let node = &self.nodes[&id];
        let start = RaftStart {
            me: key(id),
            listener: LISTENER.into(),
            endpoints: endpoints(id),
            settings: QuorumSettings::default(),
            kraft_versions: (0, 1),
            auto_join: false,
            bootstrap,
            static_voters: self.voters.clone(),
            voters: Vec::new(),
            election: node.disk.election.clone(),
            log: node.disk.view(),
            committed: 0,
            given_up: BTreeSet::new(),
            seed,
        };
        let mut actions = Vec::new();
        let raft = Raft::new(self.now_ms, start, &mut actions);
        let node = self.node(id);
        node.boot += 1;
        node.raft = Some(raft);
        self.perform(id, actions);
    }

    pub(super) fn crash(&mut self, id: NodeId) {
        let survives = self.random.below(4) as i64;
        let node = self.node(id);
        if node.raft.take().is_none() {
            return;
        }
        node.log_generation += 1;
        node.paused = false;
        node.held.clear();
        node.open.clear();
        node.disk.crash(survives);
        self.crashes += 1;
        self.check_stable();
    }

    pub(super) fn pause(&mut self, id: NodeId) {
        let node = self.node(id);
        node.paused = node.raft.is_some();
    }

    pub(super) fn resume(&mut self, id: NodeId) {
        let now_ms = self.now_ms;
        let node = self.node(id);
        if std::mem::take(&mut node.paused) {
            // Restart the time limit for fetches, because those that arrived during the pause are delivered only now.
            node.leads_since_ms = now_ms;
        }
        for message in std::mem::take(&mut node.held) {
            self.post(message, 0);
        }
    }

    /// Handles the next event. Returns false if it is due after `until_ms`, or after a violation.
    fn step(&mut self, until_ms: i64) -> bool {
        let awake = self.nodes.iter().filter(|(_, node)| !node.paused);
        let ticks = awake.filter_map(|(id, node)| {
            Some((node.raft.as_ref()?.deadline_ms().max(self.now_ms), *id))
        });
        let tick = ticks.min();
        let message = self.wire.keys().next().copied();
        let before_ms = self.now_ms;
        match (tick, message) {
            (tick, Some((due, n))) if tick.is_none_or(|(at, _)| due <= at) && due <= until_ms => {
                self.now_ms = self.now_ms.max(due);
                let message =
                    self.wire.remove(&(due, n)).expect("the first message is still queued");
                self.note(n);
                self.deliver(message);
            }
            (Some((due, id)), _) if due <= until_ms => {
                self.now_ms = due;
                self.note(u64::from(id.0.unsigned_abs()) << 48);
                self.event(id, RaftEvent::Tick);
            }
            _ => {
                self.now_ms = until_ms;
                return false;
            }
        }
        self.count_step(before_ms);
        self.watchers.has_no_violations()
    }

    fn count_step(&mut self, before_ms: i64) {
        self.steps += 1;
        self.steps_at_once = if self.now_ms == before_ms { self.steps_at_once + 1 } else { 0 };
        if self.steps_at_once > STEPS_AT_ONCE_MAX || self.steps > STEPS_MAX {
            self.watchers
                .liveness(format!("{} steps at {} ms: endless loop", self.steps, self.now_ms));
        }
    }

    fn note(&mut self, event: u64) {
        let mixed = self.trace.rotate_left(5) ^ event ^ self.now_ms.cast_unsigned();
        self.trace = mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    pub(super) fn trace_hash(&self) -> u64 {
        self.trace
    }

    pub(super) fn run(&mut self, for_ms: i64) {
        let until_ms = self.now_ms + for_ms;
        while self.step(until_ms) {}
    }

    /// Runs until `holds` is true, which is checked every millisecond. Returns false after `limit_ms`.
    pub(super) fn run_until(
        &mut self,
        limit_ms: i64,
        holds: impl Fn(&QuorumWorld) -> bool,
    ) -> bool {
        let end_ms = self.now_ms + limit_ms;
        while self.watchers.has_no_violations() && !holds(self) {
            if self.now_ms >= end_ms {
                return false;
            }
            self.run(1);
        }
        self.watchers.has_no_violations()
    }

    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.voters.ids().into_iter().collect()
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        let epoch = |node: &QuorumNode| {
            let raft = node.raft.as_ref()?;
            (raft.role() == RoleName::Leader).then(|| raft.election().epoch)
        };
        let leaders = self.nodes.iter().filter_map(|(id, node)| Some((epoch(node)?, *id)));
        leaders.max().map(|(_, id)| id)
    }

    /// A client writes `count` records through the node `id`.
    pub(super) fn propose(&mut self, id: NodeId, count: i64) -> bool {
        let now_ms = self.now_ms;
        let first = self.values;
        let node = self.node(id);
        let Some(raft) = node.raft.as_mut().filter(|_| !node.paused) else { return false };
        let mut actions = Vec::new();
        let Ok((base, epoch)) = raft.propose(now_ms, count, &mut actions) else { return false };
        let count = count.unsigned_abs();
        let value = |number| LogEntry { epoch, value: first + number };
        let entries: Vec<LogEntry> = (1..=count).map(value).collect();
        node.disk.append(base, &entries);
        self.values += count;
        self.sync_later(id);
        self.perform(id, actions);
        true
    }

    pub(super) fn event(&mut self, id: NodeId, event: RaftEvent) {
        let now_ms = self.now_ms;
        let node = self.node(id);
        let Some(raft) = node.raft.as_mut().filter(|_| !node.paused) else { return };
        let mut actions = Vec::new();
        raft.handle(now_ms, event, &mut actions);
        self.perform(id, actions);
        self.check_followed(id);
    }

    /// Takes a snapshot of all records that the replica knows as committed.
    pub(super) fn snapshot(&mut self, id: NodeId) {
        let node = self.node(id);
        let Some(raft) = node.raft.as_ref().filter(|_| !node.paused) else { return };
        let end = raft.committed();
        if end <= node.disk.start || end > node.disk.synced {
            return;
        }
        let snapshot = node.disk.take_snapshot(end);
        self.event(id, RaftEvent::SnapshotTaken { snapshot, log_start: end });
    }

    /// A leader must resign if no majority fetches from it (KIP-595).
    fn check_followed(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let leads = node.raft.as_ref().is_some_and(|raft| raft.role() == RoleName::Leader);
        let since_ms = self.now_ms - RESIGN_LIMIT_MS;
        if !leads || node.leads_since_ms > since_ms || self.voters.len() == 1 {
            return;
        }
        let fetching = node.fetched_ms.values().filter(|at_ms| **at_ms >= since_ms).count();
        if fetching < self.voters.len() / 2 {
            let text = format!(
                "{id} is the leader, although only {fetching} voters fetched from it recently"
            );
            self.watchers.liveness(text);
        }
    }

    fn check_stable(&mut self) {
        let voters = self.voters.ids();
        let disks = voters.iter().map(|id| (*id, &self.nodes[id].disk));
        self.watchers.stable(disks);
    }

    fn sync_later(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let end = node.disk.end();
        let at = OffsetAndEpoch::new(end, node.disk.epoch_before(end));
        let message = QuorumMessage::Synced { node: id, log_generation: node.log_generation, at };
        let delay_ms = self.random.between(1, self.conditions.sync_ms);
        self.post(message, delay_ms);
    }

    fn send(&mut self, message: QuorumMessage) {
        if self.random.chance(self.conditions.lost_percent) {
            return;
        }
        let copies = 1 + u32::from(self.random.chance(self.conditions.doubled_percent));
        for _ in 0..copies {
            let delay_ms = self.random.between(1, self.conditions.delay_ms);
            self.post(message.clone(), delay_ms);
        }
        let is_answer = matches!(message, QuorumMessage::Response { .. });
        if is_answer && self.random.chance(self.conditions.late_percent) {
            let delay_ms = self.random.between(1, LATE_MS);
            self.post(message, delay_ms);
        }
    }

    fn post(&mut self, message: QuorumMessage, delay_ms: u64) {
        self.messages += 1;
        self.wire.insert((self.now_ms + delay_ms.cast_signed(), self.messages), message);
    }
}
