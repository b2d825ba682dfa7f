//! A simulated broker with a replica of the partition: its process, its disk, and the controller's decisions that it knows of.

use std::collections::BTreeMap;

use ottla_replica::{Follower, Leader};

use super::disk::ReplicaDisk;
use super::world::PartitionMessage;

/// Role of a node in the partition.
#[derive(Debug, Clone)]
pub(super) enum SimRole {
    /// No leader is known.
    None,
    Leader(Box<Leader>),
    Follower(Follower),
}

pub(super) struct PartitionNode {
    pub(super) up: bool,
    pub(super) paused: bool,
    /// Messages that arrived while the node was paused.
    pub(super) held: Vec<PartitionMessage>,
    pub(super) disk: ReplicaDisk,
    pub(super) role: SimRole,
    /// Counts starts of the process.
    pub(super) boot: u64,
    /// Counts crashes and truncations of the log.
    pub(super) log_generation: u64,
    /// Broker epoch of the node's registration.
    pub(super) broker_epoch: i64,
    /// The sequence number of the last controller decision that the node knows of.
    pub(super) seen: u64,
    /// Number of the current fetch. Responses to older ones are ignored.
    pub(super) awaits: Option<u64>,
    /// The produce requests that wait for their acknowledgement, by last offset. Each has the leader epoch of its append and its
    /// values.
    pub(super) waiting: BTreeMap<i64, (i32, Vec<u64>)>,
}

impl PartitionNode {
    pub(super) fn new() -> PartitionNode {
        PartitionNode {
            up: false,
            paused: false,
            held: Vec::new(),
            disk: ReplicaDisk::default(),
            role: SimRole::None,
            boot: 0,
            log_generation: 0,
            broker_epoch: -1,
            seen: 0,
            awaits: None,
            waiting: BTreeMap::new(),
        }
    }

    pub(super) fn works(&self) -> bool {
        self.up && !self.paused
    }
}
