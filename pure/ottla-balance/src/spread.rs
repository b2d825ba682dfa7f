//! Spreads the replicas of each partition over racks, and those of each topic over brokers.

use crate::level::{LevelShares, Levelled};
use crate::model::ClusterModel;
use crate::moves::MoveReason;

/// Moves replicas that share a rack to racks with fewer replicas of their partition. It waits until each broker has its rack,
/// because a move would otherwise be based on a guess.
pub(crate) fn over_racks(model: &mut ClusterModel<'_>) {
    if model.rack_nodes.len() < 2 || model.lacks_racks {
        return;
    }
    for part in 0..model.parts.len() {
        while let Some((from, to)) = less_crowded(model, part) {
            model.shift(part, from, to, MoveReason::Racks);
        }
    }
}

fn less_crowded(model: &ClusterModel<'_>, part: usize) -> Option<(usize, usize)> {
    let placed = &model.parts[part];
    let mates = |from, node| model.rack_mates(part, from, node);
    let load = |node: usize| (model.count(placed.topic, node), model.nodes[node].load());
    let givers = placed.slots.iter().map(|slot| slot.node);
    let from = givers
        .filter(|from| placed.is_free() && mates(*from, *from) > 0)
        .max_by_key(|from| (mates(*from, *from), load(*from)))?;
    let crowd = mates(from, from);
    let takers = model.takers.iter().copied();
    let takers = takers.filter(|to| mates(from, *to) < crowd && model.allows(part, from, *to));
    Some((from, takers.min_by_key(|to| (mates(from, *to), load(*to)))?))
}

/// Gives all brokers the same number of replicas of each topic, to within one, as far as racks and disks allow.
pub(crate) fn each_topic(model: &mut ClusterModel<'_>) {
    let takers = model.takers.clone();
    for topic in 0..model.topics.len() {
        let parts = model.topics[topic].parts.clone();
        let slots = model.parts[parts.clone()].iter().flat_map(|placed| &placed.slots);
        let most = slots.map(|slot| model.count(topic, slot.node)).max().unwrap_or(0);
        if most < 2 || takers.iter().all(|node| model.count(topic, *node) + 1 >= most) {
            continue;
        }
        let mut shares = LevelShares::new(model.nodes.len());
        let mut weight = 0;
        for part in parts.clone() {
            let placed = &model.parts[part];
            weight += placed.weight;
            placed.slots.iter().for_each(|slot| shares.add(slot.node, part, placed.is_free()));
        }
        shares.level(&mut TopicLevel { model, usual: weight / parts.len() as i64 }, &takers);
    }
}

struct TopicLevel<'a, 'b> {
    model: &'a mut ClusterModel<'b>,
    /// The mean weight (recent peak size in bytes) of the topic's partitions.
    usual: i64,
}

impl Levelled for TopicLevel<'_, '_> {
    const HAS_CHAINS: bool = true;

    fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        self.model.allows(part, from, to)
    }

    fn group(&self, node: usize) -> usize {
        self.model.nodes[node].rack
    }

    fn groups(&self, part: usize, from: usize) -> impl Iterator<Item = usize> {
        let racks = self.model.rack_nodes.iter().enumerate();
        racks.filter_map(move |(rack, node)| {
            self.model.keeps_racks(part, from, *node).then_some(rack)
        })
    }

    /// Prefers a partition of about the mean size, so that evening out the counts also evens out the bytes.
    fn move_cost(&self, part: usize, from: usize, to: usize) -> (i64, i64) {
        let nodes = &self.model.nodes;
        let placed = &self.model.parts[part];
        let wanted = ((nodes[from].weight - nodes[to].weight) / 2).clamp(0, self.usual);
        (placed.cost(from, to), (placed.weight - wanted).abs())
    }

    fn load(&self, node: usize) -> (i64, usize) {
        self.model.nodes[node].load()
    }

    fn shift(&mut self, part: usize, from: usize, to: usize) {
        self.model.shift(part, from, to, MoveReason::Topic);
    }
}
