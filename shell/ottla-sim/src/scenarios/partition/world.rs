//! Simulates a partition: nodes, network, time, faults, and clients that produce.

mod deliver;
mod perform;

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::sim::Random;
use ottla_judge::watch::LogEntry;
use ottla_replica::follower::LeaderResponse;
use ottla_replica::leader::{self, Proposal};
use ottla_replica::{FetchPoint, Leader, follower};

use super::controller::{AlterIsrResult, ModelController, ModelState};
use super::node::{PartitionNode, SimRole};
use super::watchers::PartitionInvariants;

/// The maximum number of steps in a whole run, and (next constant) at one moment of virtual time. Only an endless loop reaches
/// them.
const STEPS_MAX: u64 = 3_000_000;
const STEPS_AT_ONCE_MAX: u64 = 20_000;
/// `replica.lag.time.max.ms`, `replica.fetch.wait.max.ms`, and the time after which a fetch counts as lost.
pub(super) const LAG_MS: i64 = 3_000;
const WAIT_MS: u64 = 200;
const LOST_MS: u64 = 2_000;
/// Time until the controller fences a failed broker, and until it unfences a new one.
const SESSION_MS: u64 = 2_000;
const UNFENCE_MS: u64 = 300;

/// A message on the network, or an event that is due later.
#[derive(Debug, Clone)]
pub(super) enum PartitionMessage {
    /// Delivers the controller's decision with this sequence number to a node.
    Told {
        to: i32,
        boot: u64,
        number: u64,
        state: ModelState,
    },
    Fetch {
        from: i32,
        to: i32,
        boot: u64,
        number: u64,
        point: FetchPoint,
        broker_epoch: i64,
    },
    /// Response to a fetch. `log` are the leader's entries from `point` on.
    Answer {
        from: i32,
        to: i32,
        boot: u64,
        number: u64,
        point: FetchPoint,
        answer: LeaderResponse,
        log: Vec<LogEntry>,
    },
    AskBounds {
        from: i32,
        to: i32,
        boot: u64,
        leader_epoch: i32,
    },
    Bounds {
        from: i32,
        to: i32,
        boot: u64,
        leader_epoch: i32,
        log_end: i64,
    },
    Alter {
        from: i32,
        boot: u64,
        proposal: Proposal,
    },
    Altered {
        to: i32,
        boot: u64,
        proposal: Proposal,
        decision: AlterIsrResult,
    },
    /// The node's disk has synced all entries below `end`.
    Synced {
        node: i32,
        log_generation: u64,
        end: i64,
    },
    /// The node's follower checks whether to fetch.
    FetchDue {
        node: i32,
        boot: u64,
    },
    /// The fetch got no response in time.
    Lost {
        node: i32,
        boot: u64,
        number: u64,
    },
    /// The controller fences or unfences a broker.
    Fence {
        node: i32,
        epoch: i64,
    },
    Unfence {
        node: i32,
        epoch: i64,
    },
}

/// Quality of the network and the disks.
#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionConditions {
    lost_percent: u64,
    doubled_percent: u64,
    /// Percentage of requests to the controller that are delayed until their sender has given up.
    late_percent: u64,
    delay_ms: u64,
    /// Longest delay of the controller's decisions.
    news_ms: u64,
    sync_ms: u64,
}

impl PartitionConditions {
    pub(super) const QUIET: PartitionConditions = PartitionConditions {
        lost_percent: 0,
        doubled_percent: 0,
        late_percent: 0,
        delay_ms: 2,
        news_ms: 2,
        sync_ms: 2,
    };

    /// The same conditions, with a slow controller and fast followers.
    pub(super) fn slow_to_decide(self) -> PartitionConditions {
        PartitionConditions { late_percent: 80, delay_ms: 20, ..self }
    }

    pub(super) fn new(random: &mut Random) -> PartitionConditions {
        PartitionConditions {
            lost_percent: [0, 0, 2, 20][random.index(4)],
            doubled_percent: [0, 3, 30][random.index(3)],
            late_percent: [0, 0, 20, 60][random.index(4)],
            delay_ms: [2, 20, 400, 3_000][random.index(4)],
            news_ms: [2, 100, 2_000][random.index(3)],
            sync_ms: [1, 10, 300][random.index(3)],
        }
    }
}

pub(super) struct PartitionWorld {
    pub(super) random: Random,
    pub(super) now_ms: i64,
    pub(super) nodes: BTreeMap<i32, PartitionNode>,
    pub(super) controller: ModelController,
    /// Number of decisions so far. Each node receives all of them, in order.
    decisions: u64,
    min_insync: usize,
    wire: BTreeMap<(i64, u64), PartitionMessage>,
    messages: u64,
    fetches: u64,
    values: u64,
    pub(super) conditions: PartitionConditions,
    /// Pairs of nodes whose messages are dropped, in this direction. 0 is the controller.
    pub(super) cut: BTreeSet<(i32, i32)>,
    pub(super) watchers: PartitionInvariants,
    pub(super) crashes: u32,
    pub(super) steps: u64,
    steps_at_once: u64,
    trace: u64,
}

impl PartitionWorld {
    pub(super) fn new(
        random: Random,
        replicas: i32,
        min_insync: usize,
        conditions: PartitionConditions,
    ) -> PartitionWorld {
        let ids: Vec<i32> = (1..=replicas).collect();
        let mut world = PartitionWorld {
            random,
            now_ms: 0,
            nodes: ids.iter().map(|id| (*id, PartitionNode::new())).collect(),
            controller: ModelController::new(ids.clone()),
            decisions: 0,
            min_insync,
            wire: BTreeMap::new(),
            messages: 0,
            fetches: 0,
            values: 0,
            conditions,
            cut: BTreeSet::new(),
            watchers: PartitionInvariants::default(),
            crashes: 0,
            steps: 0,
            steps_at_once: 0,
            trace: 0,
        };
        ids.iter().for_each(|id| world.start(*id));
        world
    }

    fn node(&mut self, id: i32) -> &mut PartitionNode {
        self.nodes.get_mut(&id).expect("a node of this world")
    }

    /// Starts the node's process unless it is running. The controller unfences it a little later.
    pub(super) fn start(&mut self, id: i32) {
        if self.nodes[&id].up {
            return;
        }
        let epoch = self.controller.register(id);
        tracing::debug!(now_ms = self.now_ms, id, epoch, "started");
        let node = self.node(id);
        node.up = true;
        node.boot += 1;
        node.broker_epoch = epoch;
        node.role = SimRole::None;
        node.seen = 0;
        self.announce();
        self.post(PartitionMessage::Unfence { node: id, epoch }, UNFENCE_MS);
    }

    /// Ends the process, by a kill or by a power cut.
    pub(super) fn stop(&mut self, id: i32, kill: bool) {
        let survives = self.random.below(4) as i64;
        let node = self.node(id);
        if !node.up {
            return;
        }
        node.up = false;
        node.paused = false;
        node.held.clear();
        node.log_generation += 1;
        node.role = SimRole::None;
        node.awaits = None;
        node.waiting.clear();
        if kill {
            node.disk.kill()
        } else {
            node.disk.crash(survives)
        }
        let epoch = node.broker_epoch;
        self.crashes += 1;
        tracing::debug!(now_ms = self.now_ms, id, kill, part = self.part_of(id), "stopped");
        self.check_in_sync();
        self.post(PartitionMessage::Fence { node: id, epoch }, SESSION_MS);
    }

    pub(super) fn pause(&mut self, id: i32) {
        let node = self.node(id);
        node.paused = node.up;
        if node.up {
            let epoch = node.broker_epoch;
            self.post(PartitionMessage::Fence { node: id, epoch }, SESSION_MS);
        }
    }

    pub(super) fn resume(&mut self, id: i32) {
        let node = self.node(id);
        if !std::mem::take(&mut node.paused) {
            return;
        }
        let held = std::mem::take(&mut node.held);
        let epoch = node.broker_epoch;
        held.into_iter().for_each(|message| self.post(message, 0));
        self.post(PartitionMessage::Unfence { node: id, epoch }, UNFENCE_MS);
    }

    /// Sends the controller's current state to all nodes.
    pub(super) fn announce(&mut self) {
        self.decisions += 1;
        let number = self.decisions;
        let up = self.nodes.iter().filter(|(_, node)| node.up);
        let ids: Vec<i32> = up.map(|(id, _)| *id).collect();
        for to in ids {
            let state = self.controller.state.clone();
            let boot = self.nodes[&to].boot;
            let delay_ms = self.random.between(1, self.conditions.news_ms);
            self.post(PartitionMessage::Told { to, boot, number, state }, delay_ms);
        }
    }

    pub(super) fn run(&mut self, for_ms: i64) {
        let until_ms = self.now_ms + for_ms;
        while self.step(until_ms) {}
    }

    /// Handles the next event. Returns false if it is due after `until_ms`, or after a violation.
    fn step(&mut self, until_ms: i64) -> bool {
        let deadline = |node: &PartitionNode| match &node.role {
            SimRole::Leader(leader) if node.works() => leader.deadline_ms(),
            // A follower has no timer here, because a `FetchDue` message ends its backoff.
            _ => None,
        };
        let ticks = self.nodes.iter().filter_map(|(id, node)| Some((deadline(node)?, *id)));
        let tick = ticks.min().map(|(at_ms, id)| (at_ms.max(self.now_ms), id));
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
                self.note(u64::from(id.unsigned_abs()) << 48);
                self.lead(id, leader::LeaderEvent::Tick);
            }
            _ => {
                self.now_ms = until_ms;
                return false;
            }
        }
        self.steps += 1;
        self.steps_at_once = if self.now_ms == before_ms { self.steps_at_once + 1 } else { 0 };
        if self.steps_at_once > STEPS_AT_ONCE_MAX || self.steps > STEPS_MAX {
            self.watchers
                .liveness(format!("{} steps at {} ms: endless loop", self.steps, self.now_ms));
        }
        self.watchers.has_no_violations()
    }

    fn note(&mut self, event: u64) {
        let mixed = self.trace.rotate_left(5) ^ event ^ self.now_ms.cast_unsigned();
        self.trace = mixed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    }

    pub(super) fn trace_hash(&self) -> u64 {
        self.trace
    }

    /// The leader according to the controller, if that node knows of its election.
    pub(super) fn leader(&self) -> Option<i32> {
        let state = &self.controller.state;
        let node = self.nodes.get(&state.leader)?;
        let leads = |leader: &Leader| leader.leader_epoch() == state.leader_epoch;
        matches!(&node.role, SimRole::Leader(leader) if leads(leader)).then_some(state.leader)
    }

    /// Describes a node's state, for error messages.
    pub(super) fn part_of(&self, id: i32) -> String {
        let node = &self.nodes[&id];
        format!("{id} {:?}, awaits {:?}, {:?}", node.role, node.awaits, node.disk.bounds())
    }

    /// Produces `count` records with acks=all to the node `id`, which may not be the leader.
    pub(super) fn produce(&mut self, id: i32, count: u64) {
        let first = self.values;
        let node = self.node(id);
        if !node.works() {
            return;
        }
        let SimRole::Leader(leader) = &node.role else { return };
        if !leader.has_enough_in_sync() {
            return;
        }
        let epoch = leader.leader_epoch();
        let values: Vec<u64> = (1..=count).map(|number| first + number).collect();
        node.disk.entries.extend(values.iter().map(|value| LogEntry { epoch, value: *value }));
        node.waiting.insert(node.disk.end() - 1, (epoch, values));
        self.values += count;
        self.sync_later(id);
        self.settle(id);
    }

    pub(super) fn check_in_sync(&mut self) {
        let isr = &self.controller.state.isr;
        let disks = self.nodes.iter().map(|(id, node)| (*id, &node.disk));
        self.watchers.in_sync(isr, disks, self.min_insync);
    }

    pub(super) fn check_the_end(&mut self) {
        let logs = self.nodes.iter().map(|(id, node)| (*id, node.disk.entries.clone())).collect();
        self.watchers.end(&logs);
    }

    fn sync_later(&mut self, id: i32) {
        let node = &self.nodes[&id];
        let log_generation = node.log_generation;
        let end = node.disk.end();
        let delay_ms = self.random.between(1, self.conditions.sync_ms);
        self.post(PartitionMessage::Synced { node: id, log_generation, end }, delay_ms);
    }

    fn send(&mut self, message: PartitionMessage) {
        if self.random.chance(self.conditions.lost_percent) {
            return;
        }
        let doubled = self.random.chance(self.conditions.doubled_percent);
        // Fetches may be duplicated, because their contents tell them apart. Requests to the controller cannot be told apart,
        // so the network never duplicates them.
        let is_decision =
            matches!(message, PartitionMessage::Alter { .. } | PartitionMessage::Altered { .. });
        let copies = 1 + u32::from(doubled && !is_decision);
        let is_late = matches!(message, PartitionMessage::Alter { .. })
            && self.random.chance(self.conditions.late_percent);
        let late_ms = if is_late { self.random.between(LOST_MS, 3 * LOST_MS) } else { 0 };
        for _ in 0..copies {
            let delay_ms = self.random.between(1, self.conditions.delay_ms);
            self.post(message.clone(), delay_ms + late_ms);
        }
    }

    pub(super) fn post(&mut self, message: PartitionMessage, delay_ms: u64) {
        self.messages += 1;
        self.wire.insert((self.now_ms + delay_ms.cast_signed(), self.messages), message);
    }

    /// Lets the follower fetch, if it is due.
    pub(super) fn fetch_if_due(&mut self, id: i32) {
        let now_ms = self.now_ms;
        let number = self.fetches + 1;
        let node = self.node(id);
        if !node.works() || node.awaits.is_some() {
            return;
        }
        let SimRole::Follower(follower) = &node.role else { return };
        if follower.asks_for_bounds() {
            let to = follower.leader();
            let boot = node.boot;
            let leader_epoch = follower.leader_epoch();
            self.send(PartitionMessage::AskBounds { from: id, to, boot, leader_epoch });
            return self.post(PartitionMessage::FetchDue { node: id, boot }, LOST_MS);
        }
        let Some(point) = follower.fetch_point(now_ms, &node.disk.bounds()) else { return };
        let to = follower.leader();
        let boot = node.boot;
        let broker_epoch = node.broker_epoch;
        node.awaits = Some(number);
        self.fetches = number;
        self.send(PartitionMessage::Fetch { from: id, to, boot, number, point, broker_epoch });
        self.post(PartitionMessage::Lost { node: id, boot, number }, LOST_MS);
    }

    /// Passes an event to the node's follower.
    pub(super) fn follow(&mut self, id: i32, event: follower::FollowerEvent, log: &[LogEntry]) {
        let now_ms = self.now_ms;
        let node = self.node(id);
        let SimRole::Follower(follower) = &mut node.role else { return };
        let mut actions = Vec::new();
        follower.handle(now_ms, &node.disk.bounds(), event, &mut actions);
        let pause_ends_ms = follower.deadline_ms();
        let boot = node.boot;
        self.perform_following(id, &actions, log);
        if let Some(at_ms) = pause_ends_ms {
            let delay_ms = at_ms.saturating_sub(now_ms).max(0).unsigned_abs();
            self.post(PartitionMessage::FetchDue { node: id, boot }, delay_ms);
        }
    }

    /// Passes an event to the node's leader.
    pub(super) fn lead(&mut self, id: i32, event: leader::LeaderEvent<'_>) {
        let now_ms = self.now_ms;
        let node = self.node(id);
        let SimRole::Leader(leader) = &mut node.role else { return };
        let mut actions = Vec::new();
        leader.handle(now_ms, event, &mut actions);
        self.perform_leading(id, actions);
    }
}
