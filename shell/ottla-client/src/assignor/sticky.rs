//! Assigns partitions evenly, with as few moves as possible.
//!
//! Cooperative: a partition that moves is left out of the assignment for one round, because its owner may still read
//! it. The owner gives it up, and the next round assigns it to the new member.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::{Assignment, Member, in_order, wanted_topics};
use crate::topic_partition::TopicPartition;

pub(super) fn assign(members: &[Member], counts: &BTreeMap<Str, i32>) -> Assignment {
    let owners = owners(members, counts);
    let mut plan = StickyPlan::new(members, counts);
    for (partition, owner) in &owners {
        plan.assign_to(partition.clone(), owner.clone());
    }
    plan.assign_unowned();
    plan.balance();
    let mut assignment = Assignment::new();
    for (partition, member) in plan.holder {
        let moves = owners.get(&partition).is_some_and(|owner| *owner != member);
        if !moves {
            assignment.entry(member).or_default().push(partition);
        }
    }
    assignment
}

/// The rightful owner of each partition. If several members claim one, the newest generation wins. If two claim it in
/// the same generation, it has no owner.
fn owners(members: &[Member], counts: &BTreeMap<Str, i32>) -> BTreeMap<TopicPartition, Str> {
    let mut claims: BTreeMap<&TopicPartition, (i32, Option<&Str>)> = BTreeMap::new();
    for member in in_order(members.iter()) {
        for partition in &member.owned {
            let exists = counts.get(&partition.topic).is_some_and(|n| partition.partition < *n);
            if !exists || !member.topics.contains(&partition.topic) {
                continue;
            }
            let claim = claims.entry(partition).or_insert((i32::MIN, None));
            if member.generation > claim.0 {
                *claim = (member.generation, Some(&member.id));
            } else if member.generation == claim.0 {
                claim.1 = None;
            }
        }
    }
    let rightful = claims.into_iter();
    rightful.filter_map(|(p, (_, owner))| Some((p.clone(), owner?.clone()))).collect_map()
}

struct StickyPlan<'a> {
    members: Vec<&'a Member>,
    topics: BTreeSet<Str>,
    counts: &'a BTreeMap<Str, i32>,
    holder: BTreeMap<TopicPartition, Str>,
    load: BTreeMap<Str, usize>,
}

impl<'a> StickyPlan<'a> {
    fn new(members: &'a [Member], counts: &'a BTreeMap<Str, i32>) -> StickyPlan<'a> {
        StickyPlan {
            members: in_order(members.iter()),
            topics: wanted_topics(members, counts),
            counts,
            holder: BTreeMap::new(),
            load: members.iter().map(|member| (member.id.clone(), 0)).collect_map(),
        }
    }

    fn assign_to(&mut self, partition: TopicPartition, member: Str) {
        *self.load.entry(member.clone()).or_default() += 1;
        if let Some(before) = self.holder.insert(partition, member) {
            *self.load.entry(before).or_default() -= 1;
        }
    }

    /// The member with the fewest partitions among the subscribers of a topic, and their number.
    fn least_loaded(&self, topic: &Str) -> Option<(Str, usize)> {
        let subscribers = self.members.iter().filter(|member| member.topics.contains(topic));
        let loads = subscribers.map(|member| (&member.id, self.load[&member.id]));
        loads.min_by_key(|(_, load)| *load).map(|(id, load)| (id.clone(), load))
    }

    /// Assigns partitions without an owner. Topics with few subscribers come first, so that the others can even out the
    /// load.
    fn assign_unowned(&mut self) {
        let subscribers =
            |topic: &Str| self.members.iter().filter(|m| m.topics.contains(topic)).count();
        let mut topics: Vec<(usize, Str)> =
            self.topics.iter().map(|topic| (subscribers(topic), topic.clone())).collect();
        topics.sort();
        for (_, topic) in topics {
            for index in 0..self.counts[&topic] {
                let partition = TopicPartition::new(topic.clone(), index);
                if self.holder.contains_key(&partition) {
                    continue;
                }
                if let Some((member, _)) = self.least_loaded(&topic) {
                    self.assign_to(partition, member);
                }
            }
        }
    }

    /// Moves partitions from a member to another subscriber that has at least two fewer, until no such pair is left.
    /// Each move lowers the sum of the squared loads, so this ends.
    fn balance(&mut self) {
        loop {
            let mut moved = false;
            let held: Vec<TopicPartition> = self.holder.keys().cloned().collect();
            for partition in held {
                let load = self.load[&self.holder[&partition]];
                match self.least_loaded(&partition.topic) {
                    Some((member, least)) if load > least + 1 => {
                        self.assign_to(partition, member);
                        moved = true;
                    }
                    _ => {}
                }
            }
            if !moved {
                return;
            }
        }
    }
}
