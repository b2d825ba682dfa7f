//! Kafka's client-side assignors: they decide which member of a group reads which partition.
//!
//! The input is the members and the numbers of partitions, the output is the partitions of each member. Every partition
//! of a subscribed topic is assigned to exactly one member that subscribed to it. Only the cooperative assignor leaves
//! a partition out for one round while it moves.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_trees::{CollectTree, IndirectSort};

use crate::topic_partition::TopicPartition;

pub mod protocol;
mod range;
mod round_robin;
mod sticky;

/// Strategy for assigning partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// For each topic, consecutive partitions to each member.
    Range,
    /// The partitions of all topics, one by one to the members in turn.
    RoundRobin,
    /// Balanced, with as few moves as possible. Members keep reading all partitions that do not move.
    CooperativeSticky,
}

/// A member and its subscription.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// The id that identifies the member within its group.
    pub id: Str,
    /// Set for static members. They are sorted by it, so their partitions do not depend on the member id.
    pub instance_id: Option<Str>,
    /// The topics that the member subscribes to.
    pub topics: Vec<Str>,
    /// Partitions that the member reads at present.
    pub owned: Vec<TopicPartition>,
    /// Generation in which the member got these partitions. If several members claim a partition, the newest generation
    /// wins.
    pub generation: i32,
}

/// Partitions by member id.
pub type Assignment = BTreeMap<Str, Vec<TopicPartition>>;

impl Assignor {
    /// The assignor's name in the group protocol.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Finds an assignor by its name in the group protocol.
    pub fn from_name(name: &str) -> Option<Assignor> {
        [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// Whether members keep their partitions during a rebalance.
    pub fn is_cooperative(self) -> bool {
        self == Assignor::CooperativeSticky
    }

    /// Assigns all partitions of the subscribed topics. `counts` has the number of partitions of each existing topic.
    pub fn assign(self, members: &[Member], counts: &BTreeMap<Str, i32>) -> Assignment {
        let mut assignment = match self {
            Assignor::Range => range::assign(members, counts),
            Assignor::RoundRobin => round_robin::assign(members, counts),
            Assignor::CooperativeSticky => sticky::assign(members, counts),
        };
        for member in members {
            assignment.entry(member.id.clone()).or_default().sort();
        }
        assignment
    }
}

/// Sorts members: first static ones by instance id, then the others by member id.
fn in_order<'a>(members: impl Iterator<Item = &'a Member>) -> Vec<&'a Member> {
    let mut members: Vec<&Member> = members.collect();
    members.indirect_sort_by(|one, other| order(one).cmp(&order(other)));
    members
}

fn order(member: &Member) -> (bool, &str) {
    match &member.instance_id {
        Some(instance) => (false, instance),
        None => (true, &member.id),
    }
}

/// The existing topics that at least one member subscribed to.
fn wanted_topics(members: &[Member], counts: &BTreeMap<Str, i32>) -> BTreeSet<Str> {
    let wanted = members.iter().flat_map(|member| &member.topics);
    wanted.filter(|topic| counts.contains_key(*topic)).cloned().collect_set()
}

#[cfg(test)]
mod tests;
