//! The `uniform` assignor, for members with different subscriptions. A member's load is its number of partitions. First each
//! unassigned partition goes to the least loaded subscriber of its topic. Then partitions move from the most loaded to the least
//! loaded subscribers of each topic.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use ottla_protocol::Uuid;

use super::{Candidate, TopicPartitions, give};

/// Each round roughly halves the imbalance that remains between topics with different subscribers.
const ROUNDS_MAX: usize = 16;

pub(super) fn assign(
    candidates: &[Candidate],
    sizes: &BTreeMap<Uuid, i32>,
) -> Vec<TopicPartitions> {
    let mut plan = Plan::new(candidates, sizes);
    let order = plan.topics_by_load();
    for topic in &order {
        plan.fill(topic);
    }
    plan.balance(&order);
    let mut shares = vec![TopicPartitions::new(); candidates.len()];
    for (topic, plan) in &plan.topics {
        for (index, owner) in (0..).zip(&plan.owners) {
            give(&mut shares[owner.expect("all partitions have an owner")], *topic, index);
        }
    }
    shares
}

/// An assignment under construction. Members are identified by their index among the candidates.
struct Plan {
    topics: BTreeMap<Uuid, TopicPlan>,
    /// Number of partitions of each member.
    loads: Vec<usize>,
}

struct TopicPlan {
    subscribers: Vec<usize>,
    /// The owner of each partition, by partition index.
    owners: Vec<Option<usize>>,
}

impl Plan {
    fn new(candidates: &[Candidate], sizes: &BTreeMap<Uuid, i32>) -> Self {
        let mut plan = Plan { topics: BTreeMap::new(), loads: vec![0; candidates.len()] };
        for (at, candidate) in candidates.iter().enumerate() {
            for topic in candidate.topics.iter() {
                let size = sizes.get(topic).map_or(0, |size| usize::try_from(*size).unwrap_or(0));
                let new = || TopicPlan { subscribers: Vec::new(), owners: vec![None; size] };
                plan.topics.entry(*topic).or_insert_with(new).subscribers.push(at);
            }
            for (topic, index) in candidate.kept(sizes) {
                let owners = plan.topics.get_mut(&topic).map(|topic| &mut topic.owners);
                let index = usize::try_from(index).unwrap_or(usize::MAX);
                if let Some(owner @ None) = owners.and_then(|owners| owners.get_mut(index)) {
                    *owner = Some(at);
                    plan.loads[at] += 1;
                }
            }
        }
        plan
    }

    /// Topics with the most partitions for each subscriber come first, because they are the hardest to balance later.
    fn topics_by_load(&self) -> Vec<Uuid> {
        let mut order: Vec<Uuid> = self.topics.keys().copied().collect();
        order.sort_by(|a, b| {
            let x = &self.topics[a];
            let y = &self.topics[b];
            let x_members = x.subscribers.len();
            let y_members = y.subscribers.len();
            // Compares x.partitions / x_members with y.partitions / y_members, without rounding.
            (y.owners.len() * x_members)
                .cmp(&(x.owners.len() * y_members))
                .then(x_members.cmp(&y_members))
                .then_with(|| in_java(a, b))
        });
        order
    }

    /// Subscribers of a topic, the least loaded first. Members with equal loads stay in this order from now on.
    fn by_load(&self, topic: &Uuid) -> Vec<usize> {
        let mut members = self.topics[topic].subscribers.clone();
        members.sort_by_key(|member| (self.loads[*member], *member));
        members
    }

    fn least_loaded(&self, members: &[usize]) -> usize {
        *members.iter().min_by_key(|member| self.loads[**member]).expect("a topic has subscribers")
    }

    fn fill(&mut self, topic: &Uuid) {
        let members = self.by_load(topic);
        for index in 0..self.topics[topic].owners.len() {
            if self.topics[topic].owners[index].is_none() {
                let member = self.least_loaded(&members);
                self.hand_over(topic, index, member);
            }
        }
    }

    fn hand_over(&mut self, topic: &Uuid, index: usize, member: usize) {
        let owner = &mut self.topics.get_mut(topic).expect("the topic is planned").owners[index];
        if let Some(former) = owner.replace(member) {
            self.loads[former] -= 1;
        }
        self.loads[member] += 1;
    }

    /// Balances topic by topic, until a whole round has moved nothing.
    fn balance(&mut self, order: &[Uuid]) {
        let shared = |topic: &&Uuid| self.topics[*topic].subscribers.len() > 1;
        let order: Vec<Uuid> = order.iter().filter(shared).copied().collect();
        let mut quiet = 0;
        for topic in order.iter().cycle().take(order.len() * ROUNDS_MAX) {
            quiet = if self.balance_topic(topic) { 1 } else { quiet + 1 };
            if quiet >= order.len() {
                return;
            }
        }
    }

    /// Moves partitions from the most to the least loaded subscribers. Returns whether any has moved.
    fn balance_topic(&mut self, topic: &Uuid) -> bool {
        let members = self.by_load(topic);
        // Members with partitions to give up. A member that has none left is replaced by the last member.
        let mut givers = members.clone();
        let mut owned: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, owner) in self.topics[topic].owners.iter().enumerate() {
            owned.entry(owner.expect("all partitions have an owner")).or_default().push(index);
        }
        let mut has_moved = false;
        while let Some(place) = (0..givers.len()).max_by_key(|place| self.loads[givers[*place]]) {
            let most = givers[place];
            let least = self.least_loaded(&members);
            let Some(index) = owned.get_mut(&most).and_then(Vec::pop) else {
                givers.swap_remove(place);
                continue;
            };
            if self.loads[most] - self.loads[least] <= 1 {
                break;
            }
            self.hand_over(topic, index, least);
            has_moved = true;
        }
        has_moved
    }
}

/// Compares ids as Java's `Uuid` does, which treats both halves as signed numbers.
fn in_java(a: &Uuid, b: &Uuid) -> Ordering {
    let halves = |id: &Uuid| ((id.as_u128() >> 64) as i64, id.as_u128() as i64);
    halves(a).cmp(&halves(b))
}
