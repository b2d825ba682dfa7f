//! The result of planning: moves with their reasons, and the problems that no move can fix.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_protocol::Str;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalancePlan {
    /// The moves, with the most urgent first.
    pub moves: Vec<ProposedMove>,
    pub hindrances: Vec<BalanceProblem>,
    /// The full disks that these moves free space on. The next plan takes them as input, to continue that work.
    pub relieved: RelievedDisks,
}

/// The full disks that replicas are being moved off, by broker id and path. The value is the number of bytes on the disk that
/// belonged to no replica when the moves began. A disk frees the space of a removed replica with a delay, so a plan that used the
/// current number would move far too much.
pub type RelievedDisks = BTreeMap<(i32, Str), i64>;

/// Partitions by topic and index.
pub(crate) type MovedPartitions = BTreeSet<(Str, i32)>;

/// A change of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposedMove {
    pub topic: Str,
    pub partition: i32,
    /// The brokers that have the replicas once the reassignments in progress have finished, with the preferred leader first.
    pub from: Vec<i32>,
    /// The brokers that have the replicas after this move. The list is as long as `from`.
    pub to: Vec<i32>,
    /// The directory of each replica that is new or changes its disk, on brokers that have several.
    pub directories: Vec<(i32, Str)>,
    /// The size of one replica.
    pub bytes: i64,
    pub reason: MoveReason,
}

impl ProposedMove {
    /// The brokers that must copy the partition's data, from another broker or from another of their own disks.
    pub fn receivers(&self) -> impl Iterator<Item = i32> + '_ {
        let has_directory = |id: &i32| self.directories.iter().any(|(broker, _)| broker == id);
        self.to.iter().copied().filter(move |id| !self.from.contains(id) || has_directory(id))
    }

    /// The number of replicas whose data must be copied. It is 0 if only the order of the replicas changes.
    pub fn copies(&self) -> usize {
        self.receivers().count()
    }
}

/// The goal that a move serves, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    Absent { broker: i32 },
    Leaving { broker: i32 },
    FullDisk { broker: i32, percent: i64 },
    Racks,
    Topic,
    Bytes,
    Replicas,
    Directories,
    Leaders,
    Traffic { broker: i32 },
}

impl MoveReason {
    /// A machine-readable name of the goal.
    pub fn goal(self) -> &'static str {
        match self {
            Self::Absent { .. } => "absent",
            Self::Leaving { .. } => "leaving",
            Self::FullDisk { .. } => "disk",
            Self::Racks => "racks",
            Self::Topic => "topic",
            Self::Bytes => "bytes",
            Self::Replicas => "replicas",
            Self::Directories => "directories",
            Self::Leaders => "leaders",
            Self::Traffic { .. } => "traffic",
        }
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent { broker } => write!(out, "broker {broker} is absent"),
            Self::Leaving { broker } => write!(out, "broker {broker} is decommissioned"),
            Self::FullDisk { broker, percent } => {
                write!(out, "a disk of broker {broker} is {percent} % full")
            }
            Self::Racks => out.write_str("replicas share a rack"),
            Self::Topic => out.write_str("the topic is spread unevenly"),
            Self::Bytes => out.write_str("brokers hold unequal bytes"),
            Self::Replicas => out.write_str("brokers hold unequal numbers of replicas"),
            Self::Directories => {
                out.write_str("the topic is spread unevenly over a broker's disks")
            }
            Self::Leaders => out.write_str("brokers lead unequal numbers of partitions"),
            Self::Traffic { broker } => write!(out, "broker {broker} leads too much traffic"),
        }
    }
}

/// A replica that must move and cannot, or a disk that stays full.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceProblem {
    pub broker: i32,
    /// The topic and partition of the replica that cannot move. `None` if the problem is a full disk.
    pub partition: Option<(String, i32)>,
    /// The cause, and in its last sentence how to fix it.
    pub text: String,
}

impl fmt::Display for BalanceProblem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker, partition, text } = self;
        match partition {
            Some((topic, index)) => write!(out, "{topic}-{index} stays on broker {broker}: {text}"),
            None => write!(out, "broker {broker}: {text}"),
        }
    }
}
