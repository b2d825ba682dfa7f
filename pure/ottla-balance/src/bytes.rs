//! Plans replica moves that give all brokers about the same number of bytes, and then about the same number of replicas. No move
//! makes a topic less evenly spread over the brokers.
//!
//! The weight of a replica is the recent peak size of its partition in bytes, and the weight of a broker is the sum over its
//! replicas. A broker is balanced if its weight is within the tolerance band around the mean. A copy is a replica that the plan
//! creates on another broker, which must then fetch the whole partition; the search tries to plan few copies.
//!
//! `node` and `part` are the indexes of a broker and a partition in the `ClusterModel`. Its `takers` are the brokers that get an
//! equal share: those that are up, are not slow, and keep their replicas.

use std::collections::BTreeSet;

use crate::level::{LevelShares, Levelled};
use crate::model::{ClusterModel, LIGHT_BYTES};
use crate::moves::{MoveReason, MovedPartitions};

/// The search stops after it has examined about this many replicas for one plan. The next plan continues the work.
const EFFORT_MAX: usize = 1_500_000;
/// For a broker with at most this many movable replicas, the search compares all possible moves with about `THOROUGH_PARTNERS_MAX`
/// other brokers. For a broker with more replicas, it takes the first useful move.
const THOROUGH_REPLICAS_MAX: usize = 100;
const THOROUGH_PARTNERS_MAX: usize = 8;
/// The ideal swap halves the difference in weight between two brokers. The search tries this many replicas just below the size that
/// such a swap needs, and as many just above it.
const NEIGHBOURS: usize = 8;

/// The tolerance band: the `mean` weight of the brokers, and the `slack` by which a broker may differ from it and still be
/// balanced.
#[derive(Clone, Copy)]
pub(crate) struct WeightBand {
    mean: i64,
    slack: i64,
}

impl WeightBand {
    pub(crate) fn of(model: &ClusterModel<'_>, tolerance_percent: i64) -> WeightBand {
        let sum: i64 = model.takers.iter().map(|node| model.nodes[*node].weight).sum();
        let mean = sum / model.takers.len().max(1) as i64;
        WeightBand { mean, slack: (mean / 100 * tolerance_percent).max(LIGHT_BYTES) }
    }
}

/// One step of the search: the replica of partition `out` moves from the broker `heavy` to the broker `light`. In a swap, the
/// smaller replica of partition `back` moves in the opposite direction.
#[derive(Clone, Copy)]
struct ByteStep {
    heavy: usize,
    light: usize,
    out: usize,
    back: Option<usize>,
    /// How much closer the step brings the two brokers' weights, divided by the number of copies that it adds. Higher is better.
    worth: f64,
}

struct ByteSearch<'a, 'b> {
    model: &'a mut ClusterModel<'b>,
    band: WeightBand,
    /// For each broker, the weight and the index of each partition whose replica may be moved away from it.
    held: Vec<BTreeSet<(i64, usize)>>,
    /// Pairs of brokers between which the current call of `sweep` has found no useful step.
    exhausted: BTreeSet<(usize, usize)>,
    effort: usize,
}

/// Plans moves that bring all brokers into the tolerance band. If the plan already has moves, the search goes on until the brokers
/// are within half of the tolerance, but only with steps that add no copy, such as moving another replica instead of a planned one.
pub(crate) fn even_out(
    model: &mut ClusterModel<'_>,
    band: WeightBand,
    already_moved: &MovedPartitions,
) {
    let has_copies = model.parts.iter().any(|placed| placed.reason.is_some());
    let limit = if has_copies { band.slack / 2 } else { band.slack };
    if model.takers.iter().all(|node| (model.nodes[*node].weight - band.mean).abs() <= limit) {
        return;
    }
    let mut held = vec![Vec::new(); model.nodes.len()];
    for (part, placed) in model.parts.iter().enumerate().filter(|(_, placed)| placed.is_free()) {
        if !already_moved.contains(&(model.topics[placed.topic].name.clone(), placed.view.index)) {
            placed.slots.iter().for_each(|slot| held[slot.node].push((placed.weight, part)));
        }
    }
    let held = held.into_iter().map(BTreeSet::from_iter).collect();
    let mut search = ByteSearch { model, band, held, exhausted: BTreeSet::new(), effort: 0 };
    while search.sweep(limit) {}
}

impl ByteSearch<'_, '_> {
    /// The broker's weight minus the mean weight. It is negative for a broker below the mean.
    fn off(&self, node: usize) -> i64 {
        self.model.nodes[node].weight - self.band.mean
    }

    /// Repeatedly takes the best step for the broker that is furthest from the mean, until all brokers are within `limit` of the
    /// mean or have no useful step. Returns whether another sweep may help: this one has taken a step, and `EFFORT_MAX` is not
    /// reached.
    fn sweep(&mut self, limit: i64) -> bool {
        let mut open = self.model.takers.clone();
        let mut has_helped = false;
        self.exhausted.clear();
        while self.effort < EFFORT_MAX {
            let worst = open.iter().copied().max_by_key(|node| self.off(*node).abs());
            let Some(worst) = worst.filter(|node| self.off(*node).abs() > limit) else {
                return has_helped;
            };
            match self.best_for(worst) {
                Some(step) => {
                    self.take(step);
                    has_helped = true;
                }
                None => open.retain(|node| *node != worst),
            }
        }
        false
    }

    /// Finds a step between the broker `worst` and another broker, starting with the broker whose weight differs most from it. The
    /// step may add a copy only if `worst` is outside the tolerance band.
    fn best_for(&mut self, worst: usize) -> Option<ByteStep> {
        let off = self.off(worst);
        let mut best = None;
        let may_copy = off.abs() > self.band.slack;
        // This broker is within the tolerance band, so a step could only exchange one planned move for another. If the broker has
        // many replicas, that changes its weight too little to be worth the search.
        if !may_copy && self.held[worst].len() > THOROUGH_REPLICAS_MAX {
            return None;
        }
        let mut partners = self.model.takers.clone();
        partners.sort_by_key(|node| self.off(*node) * off.signum());
        self.effort += partners.len();
        for (tried, partner) in partners.into_iter().enumerate() {
            let (heavy, light) = if off > 0 { (worst, partner) } else { (partner, worst) };
            let gap = self.off(heavy) - self.off(light);
            if gap <= self.band.slack / 2 || self.effort >= EFFORT_MAX {
                break;
            }
            if self.exhausted.contains(&(heavy, light)) {
                continue;
            }
            let is_thorough = self.held[heavy].len() <= THOROUGH_REPLICAS_MAX;
            best = better(best, self.single(heavy, light, may_copy, is_thorough));
            if is_thorough || best.is_none() {
                best = better(best, self.exchange(heavy, light, may_copy));
            }
            self.exhausted.extend(best.is_none().then_some((heavy, light)));
            if best.is_some() && (!is_thorough || tried >= THOROUGH_PARTNERS_MAX) {
                break;
            }
        }
        best
    }

    /// Finds a move of one replica from `heavy` to `light`. A thorough search rates all replicas. Otherwise it takes the first
    /// useful one, starting at the size that would make the two brokers equal.
    fn single(
        &mut self,
        heavy: usize,
        light: usize,
        may_copy: bool,
        is_thorough: bool,
    ) -> Option<ByteStep> {
        let half = ((self.off(heavy) - self.off(light)) / 2, usize::MAX);
        let model = &*self.model;
        let mut looked = 0;
        let mut step = |&(_, out): &(i64, usize)| {
            looked += 1;
            let step =
                self.rated(ByteStep { heavy, light, out, back: None, worth: 0.0 }, may_copy)?;
            (model.keeps_topic_even(out, heavy, light) && model.allows(out, heavy, light))
                .then_some(step)
        };
        let held = &self.held[heavy];
        let best = match is_thorough {
            true => held.iter().map(step).fold(None, better),
            false => {
                let below = held.range(..half).rev().find_map(&mut step);
                below.or_else(|| held.range(half..).find_map(step))
            }
        };
        self.effort += looked;
        best
    }

    /// Finds the best swap. Two replicas may be swapped if they belong to the same topic, or if each could move alone without
    /// making its topic less even.
    fn exchange(&mut self, heavy: usize, light: usize, may_copy: bool) -> Option<ByteStep> {
        const ANY_TOPIC: usize = usize::MAX;
        let model = &*self.model;
        let half = (self.off(heavy) - self.off(light)) / 2;
        let groups = |part: usize, from, to| {
            let any = model.keeps_topic_even(part, from, to).then_some(ANY_TOPIC);
            [Some(model.parts[part].topic), any].into_iter().flatten()
        };
        let mut backs = Vec::new();
        for &(weight, part) in &self.held[light] {
            // If the step must not add a copy, only a partition that the plan already moves can be swapped back.
            if (may_copy || model.parts[part].reason.is_some()) && model.allows(part, light, heavy)
            {
                backs.extend(groups(part, light, heavy).map(|group| (group, weight, part)));
            }
        }
        backs.sort_unstable();
        let mut best = None;
        let mut looked = self.held[light].len();
        let outs = self.held[heavy].iter().filter(|(_, out)| model.allows(*out, heavy, light));
        for &(weight, out) in outs.take(if backs.is_empty() { 0 } else { usize::MAX }) {
            for group in groups(out, heavy, light) {
                let at = backs.partition_point(|back| (back.0, back.1) < (group, weight - half));
                let near = &backs[at.saturating_sub(NEIGHBOURS)..backs.len().min(at + NEIGHBOURS)];
                for back in near.iter().filter(|back| back.0 == group) {
                    let step = ByteStep { heavy, light, out, back: Some(back.2), worth: 0.0 };
                    best = better(best, self.rated(step, may_copy));
                }
                looked += 2 + near.len() / 4;
            }
        }
        self.effort += looked;
        best
    }

    /// Computes the `worth` of a step, or returns `None` if the step does not bring the two brokers' weights closer together.
    ///
    /// A step that adds a copy must also bring both brokers into the tolerance band, or else be a clear improvement. It is clear if
    /// the net bytes moved are at least a fifth of the outgoing replica, and if the step does not nearly reverse the difference
    /// between the brokers. Normal changes of partition sizes would soon cancel a smaller improvement.
    fn rated(&self, step: ByteStep, may_copy: bool) -> Option<ByteStep> {
        let ByteStep { heavy, light, .. } = step;
        let out = &self.model.parts[step.out];
        let back = step.back.map(|at| &self.model.parts[at]);
        let net = out.weight - back.map_or(0, |back| back.weight);
        let rest = self.off(heavy) - self.off(light) - net;
        let cost = out.cost(heavy, light) + back.map_or(0, |back| back.cost(light, heavy));
        let slack = self.band.slack;
        let is_clear = net >= (out.weight / 5).max(slack / 10_000) && rest >= slack / 2;
        let lands = (self.off(heavy) - net).abs().max((self.off(light) + net).abs()) <= slack;
        let is_useful = net > 0 && rest > 0 && (cost <= 0 || may_copy && (is_clear || lands));
        let worth = net as f64 * rest as f64 / (cost as f64).max(0.01);
        is_useful.then_some(ByteStep { worth, ..step })
    }

    /// Adds the step's moves to the plan.
    fn take(&mut self, ByteStep { heavy, light, out, back, .. }: ByteStep) {
        // If the swap takes back a move that was planned to spread the same topic, the new move does that job and gets its reason.
        let parts = &self.model.parts;
        let replaced = back.filter(|back| parts[*back].topic == parts[out].topic);
        let is_for_topic =
            replaced.is_some_and(|back| parts[back].reason == Some(MoveReason::Topic));
        let reason = if is_for_topic { MoveReason::Topic } else { MoveReason::Bytes };
        let back = back.map(|back| (back, light, heavy));
        for (part, from, to) in [(out, heavy, light)].into_iter().chain(back) {
            let key = (self.model.parts[part].weight, part);
            self.held[from].remove(&key);
            self.held[to].insert(key);
            self.model.shift(part, from, to, reason);
        }
    }
}

fn better(one: Option<ByteStep>, other: Option<ByteStep>) -> Option<ByteStep> {
    match (one, other) {
        (Some(one), Some(other)) if other.worth > one.worth => Some(other),
        _ => one.or(other),
    }
}

/// Evens out the brokers' numbers of replicas by moving nearly empty replicas. They cost nothing to move, and may grow later.
pub(crate) fn even_counts(model: &mut ClusterModel<'_>, band: WeightBand) {
    let mut shares = LevelShares::new(model.nodes.len());
    for (part, placed) in model.parts.iter().enumerate() {
        let is_movable = placed.is_free() && placed.weight < LIGHT_BYTES;
        placed.slots.iter().for_each(|slot| shares.add(slot.node, part, is_movable));
    }
    let takers = model.takers.clone();
    shares.level(&mut CountLevel { model, band }, &takers);
}

/// The rules by which `even_counts` moves replicas. A replica that is not empty moves only if that takes neither broker further
/// than half of the tolerance from the mean weight.
struct CountLevel<'a, 'b> {
    model: &'a mut ClusterModel<'b>,
    band: WeightBand,
}

impl Levelled for CountLevel<'_, '_> {
    const HAS_CHAINS: bool = false;

    fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        let model = &*self.model;
        let WeightBand { mean, slack } = self.band;
        let weight = model.parts[part].weight;
        let stays_in_band = model.nodes[from].weight - weight >= mean - slack / 2
            && model.nodes[to].weight + weight <= mean + slack / 2;
        (weight == 0 || stays_in_band)
            && model.keeps_topic_even(part, from, to)
            && model.allows(part, from, to)
    }

    fn move_cost(&self, part: usize, from: usize, to: usize) -> (i64, i64) {
        (self.model.parts[part].cost(from, to), self.model.parts[part].weight)
    }

    fn load(&self, node: usize) -> (i64, usize) {
        self.model.nodes[node].load()
    }

    fn shift(&mut self, part: usize, from: usize, to: usize) {
        self.model.shift(part, from, to, MoveReason::Replicas);
    }
}
