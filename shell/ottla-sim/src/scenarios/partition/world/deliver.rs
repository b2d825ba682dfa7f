//! Delivers messages to nodes and to the controller.

use ottla_judge::watch::LogEntry;
use ottla_replica::follower::{EpochEnd, LeaderResponse};
use ottla_replica::leader::{
    AlterOutcome, Altered, FetchVerdict, FollowerFetch, LeaderLogOffsets, LeaderSettings,
};
use ottla_replica::{FetchPoint, Follower, IsrMember, Leader, follower, leader};

use super::super::controller::{AlterIsrResult, ModelState};
use super::super::node::SimRole;
use super::{LAG_MS, PartitionMessage, PartitionWorld};

/// `replica.fetch.backoff.ms`
const BACKOFF_MS: i64 = 100;
/// Maximum number of records in one response.
const ANSWER_MAX: u64 = 6;

impl PartitionWorld {
    pub(super) fn deliver(&mut self, message: PartitionMessage) {
        tracing::debug!(now_ms = self.now_ms, ?message, "delivered");
        let to = match &message {
            PartitionMessage::Told { to, .. }
            | PartitionMessage::Fetch { to, .. }
            | PartitionMessage::Answer { to, .. }
            | PartitionMessage::AskBounds { to, .. }
            | PartitionMessage::Bounds { to, .. }
            | PartitionMessage::Altered { to, .. } => Some(*to),
            PartitionMessage::Synced { node, .. }
            | PartitionMessage::FetchDue { node, .. }
            | PartitionMessage::Lost { node, .. } => Some(*node),
            PartitionMessage::Alter { .. }
            | PartitionMessage::Fence { .. }
            | PartitionMessage::Unfence { .. } => None,
        };
        if let Some(node) = to.and_then(|to| self.nodes.get_mut(&to))
            && node.paused
        {
            node.held.push(message);
            return;
        }
        match message {
            PartitionMessage::Alter { from, boot, proposal } => {
                if self.cut.contains(&(from, 0)) {
                    return;
                }
                let decision = self.controller.alter(from, &proposal);
                if matches!(decision, AlterIsrResult::Stored(_)) {
                    self.check_in_sync();
                    self.announce();
                }
                if !self.cut.contains(&(0, from)) {
                    self.send(PartitionMessage::Altered { to: from, boot, proposal, decision });
                }
            }
            PartitionMessage::Fence { node, epoch } => {
                // A node that has recovered in time is not fenced.
                let state = &self.nodes[&node];
                if state.broker_epoch == epoch && !state.works() {
                    self.controller.fence(node);
                    self.announce();
                }
            }
            PartitionMessage::Unfence { node, epoch } => {
                if self.nodes[&node].works() {
                    self.controller.unfence(node, epoch);
                    self.announce();
                }
            }
            message => self.deliver_to_node(message),
        }
    }

    fn deliver_to_node(&mut self, message: PartitionMessage) {
        match message {
            PartitionMessage::Told { to, boot, number, state } if self.lives(to, boot) => {
                self.apply_decision(to, number, &state);
            }
            PartitionMessage::Fetch { from, to, boot, number, point, broker_epoch }
                if self.nodes[&to].up && !self.cut.contains(&(from, to)) =>
            {
                let (answer, log) = self.serve(to, from, point, broker_epoch);
                let (from, to) = (to, from);
                self.send(PartitionMessage::Answer { from, to, boot, number, point, answer, log });
            }
            // Deliver late responses too: the follower must ignore them by itself.
            PartitionMessage::Answer { from, to, boot, number, point, answer, log }
                if self.lives(to, boot) && !self.cut.contains(&(from, to)) =>
            {
                let node = self.node(to);
                node.awaits = node.awaits.filter(|awaited| *awaited != number);
                let answer = self.with_own_end(to, answer);
                self.follow(to, follower::FollowerEvent::Answered { point, answer }, &log);
            }
            PartitionMessage::AskBounds { from, to, boot, leader_epoch }
                if self.nodes[&to].up && !self.cut.contains(&(from, to)) =>
            {
                let log_end = self.nodes[&to].disk.end();
                let (from, to) = (to, from);
                self.send(PartitionMessage::Bounds { from, to, boot, leader_epoch, log_end });
            }
            PartitionMessage::Bounds { from, to, boot, leader_epoch, log_end }
                if self.lives(to, boot) && !self.cut.contains(&(from, to)) =>
            {
                let event = follower::FollowerEvent::Bounds { leader_epoch, log_start: 0, log_end };
                self.follow(to, event, &[]);
            }
            PartitionMessage::Altered { to, boot, proposal, decision } if self.lives(to, boot) => {
                self.altered(to, &proposal, &decision);
            }
            PartitionMessage::Synced { node: id, log_generation, end } => {
                self.synced(id, log_generation, end)
            }
            PartitionMessage::FetchDue { node, boot } if self.lives(node, boot) => {
                self.fetch_if_due(node);
            }
            PartitionMessage::Lost { node, boot, number }
                if self.lives(node, boot) && self.nodes[&node].awaits == Some(number) =>
            {
                self.node(node).awaits = None;
                self.follow(node, follower::FollowerEvent::Unreachable, &[]);
            }
            _ => {}
        }
    }

    fn lives(&self, id: i32, boot: u64) -> bool {
        let node = &self.nodes[&id];
        node.up && node.boot == boot
    }

    fn synced(&mut self, id: i32, log_generation: u64, end: i64) {
        let node = self.node(id);
        if node.log_generation != log_generation {
            return;
        }
        node.disk.synced = node.disk.synced.max(end.min(node.disk.end()));
        node.disk.stored_high_watermark = node.disk.high_watermark.min(node.disk.synced);
        let durable_end = node.disk.synced;
        let log_end = node.disk.end();
        self.lead(id, leader::LeaderEvent::Durable { durable_end, log_end });
        self.fetch_if_due(id);
    }

    /// Handles a decision of the controller, unless the node knows a newer one.
    fn apply_decision(&mut self, id: i32, number: u64, state: &ModelState) {
        let now_ms = self.now_ms;
        let settings = LeaderSettings { lag_max_ms: LAG_MS, min_insync: self.min_insync };
        let node = self.node(id);
        if number <= node.seen {
            return;
        }
        node.seen = number;
        let known = match &node.role {
            SimRole::Leader(leader) => leader.leader_epoch(),
            SimRole::Follower(follower) => follower.leader_epoch(),
            SimRole::None => -1,
        };
        if state.leader_epoch < known {
            return;
        }
        if state.leader_epoch == known {
            self.lead(id, leader::LeaderEvent::Changed(state.partition(), settings));
            let active = state.members();
            return self.lead(id, leader::LeaderEvent::Brokers(&active));
        }
        node.awaits = None;
        if state.leader != id {
            node.waiting.clear();
            node.role =
                SimRole::Follower(Follower::new(state.leader, state.leader_epoch, BACKOFF_MS));
            return self.fetch_if_due(id);
        }
        let me = IsrMember { id, broker_epoch: node.broker_epoch };
        let log = LeaderLogOffsets {
            high_watermark: node.disk.high_watermark,
            durable_end: node.disk.synced,
            log_end: node.disk.end(),
            epoch_start: node.disk.end(),
        };
        let mut actions = Vec::new();
        let leader = Leader::new(now_ms, me, &state.partition(), &log, settings, &mut actions);
        node.role = SimRole::Leader(Box::new(leader));
        self.watchers.leads(id, state.leader_epoch);
        self.perform_leading(id, actions);
        let active = state.members();
        self.lead(id, leader::LeaderEvent::Brokers(&active));
    }

    /// Handles a follower's fetch.
    fn serve(
        &mut self,
        id: i32,
        replica: i32,
        point: FetchPoint,
        broker_epoch: i64,
    ) -> (LeaderResponse, Vec<LogEntry>) {
        let most = self.random.between(1, ANSWER_MAX) as usize;
        let known = self.controller.state.epoch_of(replica);
        let node = &self.nodes[&id];
        let SimRole::Leader(leader) = &node.role else {
            return (LeaderResponse::Refused, Vec::new());
        };
        let serves = leader.leader_epoch() == point.leader_epoch
            && leader.judge(replica, broker_epoch) == FetchVerdict::Serve;
        if !serves {
            return (LeaderResponse::Refused, Vec::new());
        }
        let disk = &node.disk;
        if point.offset > disk.end() {
            return (LeaderResponse::OutOfRange, Vec::new());
        }
        let leaders = disk.end_of(point.last_fetched_epoch);
        let parts = point.last_fetched_epoch >= 0
            && (leaders.epoch < point.last_fetched_epoch || leaders.end_offset < point.offset);
        if parts {
            let own = EpochEnd { epoch: -1, end_offset: -1 };
            return (LeaderResponse::Diverging { leaders, own }, Vec::new());
        }
        let fetch = FollowerFetch {
            replica,
            broker_epoch,
            is_eligible: known == Some(broker_epoch),
            offset: point.offset,
            log_start: 0,
            gaps: None,
            deleted_to: 0,
            log_end: disk.end(),
        };
        self.lead(id, leader::LeaderEvent::Fetched(fetch));
        let node = &self.nodes[&id];
        let from = usize::try_from(point.offset).unwrap_or(0);
        let log: Vec<LogEntry> = node.disk.entries[from..].iter().take(most).copied().collect();
        let high_watermark = node.disk.high_watermark;
        (LeaderResponse::Records { high_watermark, log_start: 0, is_empty: log.is_empty() }, log)
    }

    /// Completes a response that reports diverging logs: adds the end offset that the leader's epoch has in the follower's own log.
    fn with_own_end(&self, id: i32, answer: LeaderResponse) -> LeaderResponse {
        match answer {
            LeaderResponse::Diverging { leaders, .. } => LeaderResponse::Diverging {
                leaders,
                own: self.nodes[&id].disk.end_of(leaders.epoch),
            },
            answer => answer,
        }
    }

    fn altered(
        &mut self,
        id: i32,
        proposal: &ottla_replica::leader::Proposal,
        decision: &AlterIsrResult,
    ) {
        let outcome = match decision {
            AlterIsrResult::Stored(state) => AlterOutcome::Stored {
                leader_epoch: state.leader_epoch,
                partition_epoch: state.partition_epoch,
                isr: &state.isr,
            },
            AlterIsrResult::Refused => AlterOutcome::Refused,
            AlterIsrResult::Unknown => AlterOutcome::Unknown,
        };
        let leader_epoch = proposal.leader_epoch;
        let partition_epoch = proposal.partition_epoch;
        let altered = Altered { leader_epoch, partition_epoch, outcome };
        self.lead(id, leader::LeaderEvent::Altered(altered));
    }
}
