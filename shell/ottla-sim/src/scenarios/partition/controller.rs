//! A model of the controller for one partition. Decisions reach every node in order, but late, and the controller
//! notices only after a while that a broker has failed.

use std::collections::BTreeMap;

use ottla_replica::IsrMember;
use ottla_replica::leader::{PartitionState, Proposal};

/// The partition's state, as the controller sends it to the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ModelState {
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
    pub(super) partition_epoch: i32,
    pub(super) isr: Vec<i32>,
    pub(super) replicas: Vec<i32>,
    /// Broker epochs of all unfenced brokers.
    pub(super) active: Vec<(i32, i64)>,
}

impl ModelState {
    pub(super) fn partition(&self) -> PartitionState<'_> {
        PartitionState {
            replicas: &self.replicas,
            isr: &self.isr,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
        }
    }

    pub(super) fn members(&self) -> Vec<IsrMember> {
        let member =
            |(id, broker_epoch): &(i32, i64)| IsrMember { id: *id, broker_epoch: *broker_epoch };
        self.active.iter().map(member).collect()
    }

    pub(super) fn epoch_of(&self, id: i32) -> Option<i64> {
        self.active.iter().find(|(other, _)| *other == id).map(|(_, epoch)| *epoch)
    }
}

/// The controller's response to AlterPartition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AlterIsrResult {
    Stored(ModelState),
    Refused,
    Unknown,
}

pub(super) struct ModelController {
    pub(super) state: ModelState,
    next_epoch: i64,
    registered: BTreeMap<i32, i64>,
}

impl ModelController {
    pub(super) fn new(replicas: Vec<i32>) -> ModelController {
        let state = ModelState {
            leader: -1,
            leader_epoch: 0,
            partition_epoch: 0,
            isr: replicas.clone(),
            replicas,
            active: Vec::new(),
        };
        ModelController { state, next_epoch: 1, registered: BTreeMap::new() }
    }

    /// Registers a new process of a broker, which replaces its previous registration.
    pub(super) fn register(&mut self, id: i32) -> i64 {
        let epoch = self.next_epoch;
        self.next_epoch += 1;
        self.fence(id);
        self.registered.insert(id, epoch);
        epoch
    }

    /// Unfences a broker that has caught up with the metadata.
    pub(super) fn unfence(&mut self, id: i32, epoch: i64) {
        if self.registered.get(&id) != Some(&epoch) || self.state.epoch_of(id).is_some() {
            return;
        }
        self.state.active.push((id, epoch));
        if self.state.leader < 0 && self.state.isr.contains(&id) {
            self.elect(id);
        }
    }

    /// Fences a failed broker. It leaves the ISR, unless it is the last member, and stops being a leader.
    pub(super) fn fence(&mut self, id: i32) {
        self.state.active.retain(|(other, _)| *other != id);
        if self.state.isr.contains(&id) && self.state.isr.len() > 1 {
            self.state.isr.retain(|other| *other != id);
            self.state.partition_epoch += 1;
        }
        if self.state.leader == id {
            let isr = self.state.isr.clone();
            match isr.into_iter().find(|other| self.state.epoch_of(*other).is_some()) {
                Some(next) => self.elect(next),
                None => self.elect(-1),
            }
        }
    }

    /// Elects another leader, for example after a reassignment.
    pub(super) fn elect(&mut self, id: i32) {
        self.state.leader = id;
        self.state.leader_epoch += 1;
        self.state.partition_epoch += 1;
    }

    /// Handles AlterPartition (KIP-497, KIP-841, KIP-903).
    pub(super) fn alter(&mut self, from: i32, proposal: &Proposal) -> AlterIsrResult {
        let state = &self.state;
        let current = proposal.leader_epoch == state.leader_epoch
            && proposal.partition_epoch == state.partition_epoch
            && state.leader == from;
        if !current {
            return AlterIsrResult::Unknown;
        }
        let eligible = |member: &IsrMember| {
            let epoch = state.epoch_of(member.id);
            epoch.is_some_and(|epoch| member.broker_epoch < 0 || member.broker_epoch == epoch)
        };
        if !proposal.isr.iter().all(eligible) {
            return AlterIsrResult::Refused;
        }
        self.state.isr = proposal.isr.iter().map(|member| member.id).collect();
        self.state.partition_epoch += 1;
        AlterIsrResult::Stored(self.state.clone())
    }
}
