//! Server-side assignors: they decide which member gets which partitions. Each gives the same result as Kafka's of the
//! same name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use ottla_protocol::{Str, Uuid};

mod balanced;
mod equal;
mod range;
pub mod shared;

/// Partitions by topic id. No topic has an empty set.
pub type TopicPartitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// Name of an assignor in `group.consumer.assignors` and in heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerAssignor {
    /// All members get the same number of partitions, and keep as many as possible.
    Uniform,
    /// Each member gets a range of every topic, so that equal partitions of two topics go to the same member.
    Range,
}

impl ServerAssignor {
    /// Kafka also accepts the names of its classes.
    pub fn named(name: &str) -> Option<Self> {
        match name.strip_prefix("org.apache.kafka.coordinator.group.assignor.").unwrap_or(name) {
            "uniform" | "UniformAssignor" => Some(Self::Uniform),
            "range" | "RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Assigns every partition of the subscribed topics. Returns one assignment for each candidate, in the same order. `sizes` has
    /// the number of partitions of each topic that a candidate is subscribed to.
    pub fn assign(
        self,
        candidates: &[Candidate],
        sizes: &BTreeMap<Uuid, i32>,
    ) -> Vec<TopicPartitions> {
        let Some(first) = candidates.first() else { return Vec::new() };
        match self {
            Self::Range => range::assign(candidates, sizes),
            Self::Uniform if candidates.iter().all(|other| other.topics == first.topics) => {
                equal::assign(candidates, sizes)
            }
            Self::Uniform => balanced::assign(candidates, sizes),
        }
    }
}

impl fmt::Display for ServerAssignor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A member that takes part in the assignment. Kafka's results depend on the order of the members; here they are sorted by member
/// id.
#[derive(Debug, Clone, Default)]
pub struct Candidate {
    pub member_id: Str,
    pub instance_id: Option<Str>,
    /// The existing topics that the member is subscribed to.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// The member's partitions in the previous assignment.
    pub current: Arc<TopicPartitions>,
}

impl Candidate {
    /// The member's previous partitions that still exist, and whose topics it is still subscribed to. It may keep them, unless
    /// another member has them too.
    fn kept<'a>(
        &'a self,
        sizes: &'a BTreeMap<Uuid, i32>,
    ) -> impl Iterator<Item = (Uuid, i32)> + 'a {
        let topics = self.current.iter().filter(|(topic, _)| self.topics.contains(*topic));
        topics.flat_map(|(topic, partitions)| {
            let size = sizes.get(topic).copied().unwrap_or(0).max(0);
            partitions.range(0..size).map(|index| (*topic, *index))
        })
    }
}

fn give(share: &mut TopicPartitions, topic: Uuid, partition: i32) {
    share.entry(topic).or_default().insert(partition);
}
