//! Spreads preferred leaders over the brokers by reordering replica lists, which copies no data. It first evens out how many
//! partitions each broker leads, in total and of each topic, and then the traffic of those partitions.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::level::{LevelShares, Levelled};
use crate::model::ClusterModel;
use crate::moves::MoveReason;

/// A broker whose leader traffic exceeds the mean by fewer bytes per second than this is never busy, whatever the ratio.
const EXCESS_TRAFFIC_MIN: f64 = 100_000.0;
/// A broker is busy if the partitions that it leads have more than `BUSY` times the mean traffic. It then gives leaderships away
/// until it is down to `EASED` times the mean.
const BUSY: f64 = 1.2;
const EASED: f64 = 1.05;
/// Evening out a topic may raise a broker's traffic to this multiple of the mean. The margin below `BUSY` keeps the two goals from
/// undoing each other's moves when the traffic fluctuates.
const TOLERATED: f64 = 1.1;
/// The search for more even traffic stops after it has examined this many replicas for one plan. The next plan continues the work.
const EFFORT_MAX: usize = 5_000_000;

pub(crate) fn by_number(model: &mut ClusterModel<'_>) {
    let mut counts = vec![0_usize; model.nodes.len()];
    for part in 0..model.parts.len() {
        let placed = &model.parts[part];
        let (is_healthy, Some(first)) = (placed.is_healthy, placed.slots.first()) else { continue };
        // A decommissioned broker whose replicas cannot be moved should at least not lead.
        let takers =
            placed.slots.iter().map(|slot| slot.node).filter(|at| model.nodes[*at].takes());
        let successor = takers.filter(|_| is_healthy && !model.nodes[first.node].takes());
        if let Some(to) = successor.min_by_key(|to| counts[*to]) {
            let broker = model.nodes[first.node].id;
            lead(model, part, to, MoveReason::Leaving { broker });
        }
        counts[model.parts[part].slots[0].node] += 1;
    }
    let mut leaders = LeaderLevel::new(model);
    leaders.level_totals();
    leaders.level_topics();
}

fn lead(model: &mut ClusterModel<'_>, part: usize, to: usize, reason: MoveReason) {
    let placed = &mut model.parts[part];
    if let Some(at) = placed.slots.iter().position(|slot| slot.node == to) {
        placed.slots.swap(0, at);
        placed.reason.get_or_insert(reason);
    }
}

struct LeaderLevel<'a, 'b> {
    model: &'a mut ClusterModel<'b>,
    /// The number of partitions that a broker leads, by topic and broker.
    led: BTreeMap<(usize, usize), usize>,
    /// Allows only the moves that leave the leaders of their topic at least as evenly spread as they are.
    keeps_topics_even: bool,
}

impl<'a, 'b> LeaderLevel<'a, 'b> {
    fn new(model: &'a mut ClusterModel<'b>) -> Self {
        let mut led = BTreeMap::new();
        for placed in &model.parts {
            if let Some(first) = placed.slots.first() {
                *led.entry((placed.topic, first.node)).or_default() += 1;
            }
        }
        LeaderLevel { model, led, keeps_topics_even: false }
    }

    fn count(&self, topic: usize, node: usize) -> usize {
        self.led.get(&(topic, node)).copied().unwrap_or(0)
    }

    fn level(&mut self, parts: Range<usize>, keeps_topics_even: bool) {
        let mut shares = LevelShares::new(self.model.nodes.len());
        for part in parts {
            let placed = &self.model.parts[part];
            if let Some(first) = placed.slots.first() {
                shares.add(first.node, part, placed.is_healthy);
            }
        }
        self.keeps_topics_even = keeps_topics_even;
        let takers = self.model.takers.clone();
        shares.level(self, &takers);
    }

    /// Gives all brokers the same number of leaderships, to within one. It makes a topic uneven only if there is no other way.
    fn level_totals(&mut self) {
        for keeps_topics_even in [true, false] {
            self.level(0..self.model.parts.len(), keeps_topics_even);
        }
    }

    /// Gives all brokers the same number of each topic's leaderships, to within one, and then evens out the totals again.
    ///
    /// Even totals and even traffic matter more, and may rule out even topics. So the result is discarded unless the topics are
    /// more even than before and the traffic is no worse. Otherwise each plan would change leaders that the next one changes back.
    fn level_topics(&mut self) {
        let is_uneven = |topic: &usize| {
            let most = self.led.range((*topic, 0)..(topic + 1, 0)).map(|(_, count)| *count).max();
            let is_short = |node: &usize| Some(self.count(*topic, *node) + 2) <= most;
            most >= Some(2) && self.model.takers.iter().any(is_short)
        };
        let uneven: Vec<usize> = (0..self.model.topics.len()).filter(is_uneven).collect();
        if uneven.is_empty() {
            return;
        }
        let parts = self.model.parts.iter();
        let before: Vec<_> = parts.map(|placed| (placed.slots.clone(), placed.reason)).collect();
        let unevenness = self.unevenness();
        let excess = excess_traffic(self.model);
        for topic in uneven {
            self.level(self.model.topics[topic].parts.clone(), false);
        }
        self.level_totals();
        let is_better = self.unevenness() < unevenness && excess_traffic(self.model) <= excess;
        for (placed, (slots, reason)) in self.model.parts.iter_mut().zip(before) {
            if !is_better || placed.slots.first() == slots.first() {
                (placed.slots, placed.reason) = (slots, reason);
            }
        }
    }

    /// A number that falls with each move that makes a topic's leaders more even.
    fn unevenness(&self) -> usize {
        self.led.values().map(|count| count * count).sum()
    }
}

/// The sum of the squares of the traffic that brokers lead above what is tolerated.
fn excess_traffic(model: &ClusterModel<'_>) -> f64 {
    let led = LedTraffic::of(model);
    let limit = (led.mean * TOLERATED).max(led.mean + EXCESS_TRAFFIC_MIN / 2.0);
    model.takers.iter().map(|node| (led.rates[*node] - limit).max(0.0)).map(|one| one * one).sum()
}

impl Levelled for LeaderLevel<'_, '_> {
    const HAS_CHAINS: bool = true;

    fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        let placed = &self.model.parts[part];
        placed.slot(to).is_some()
            && (!self.keeps_topics_even
                || self.count(placed.topic, from) > self.count(placed.topic, to))
    }

    fn group(&self, node: usize) -> usize {
        node
    }

    fn groups(&self, part: usize, _from: usize) -> impl Iterator<Item = usize> {
        self.model.parts[part].slots.iter().map(|slot| slot.node)
    }

    /// Prefers a partition that the plan changes anyway.
    fn move_cost(&self, part: usize, _from: usize, _to: usize) -> (i64, i64) {
        (i64::from(self.model.parts[part].reason.is_none()), 0)
    }

    fn load(&self, _node: usize) -> (i64, usize) {
        (0, 0)
    }

    fn shift(&mut self, part: usize, from: usize, to: usize) {
        let topic = self.model.parts[part].topic;
        self.led.entry((topic, from)).and_modify(|count| *count -= 1);
        *self.led.entry((topic, to)).or_default() += 1;
        lead(self.model, part, to, MoveReason::Leaders);
    }
}

/// The traffic and the number of the partitions that each broker leads.
struct LedTraffic {
    rates: Vec<f64>,
    counts: Vec<usize>,
    /// The mean rate of the brokers that get equal shares.
    mean: f64,
}

impl LedTraffic {
    fn of(model: &ClusterModel<'_>) -> LedTraffic {
        let mut rates = vec![0.0; model.nodes.len()];
        let mut counts = vec![0; model.nodes.len()];
        for placed in &model.parts {
            let Some(first) = placed.slots.first() else { continue };
            rates[first.node] += placed.view.traffic as f64;
            counts[first.node] += 1;
        }
        let sum: f64 = model.takers.iter().map(|node| rates[*node]).sum();
        LedTraffic { rates, counts, mean: sum / model.takers.len().max(1) as f64 }
    }
}

/// Busy brokers swap leaderships of busy partitions for quiet ones, so that the numbers of leaders stay as even as they are.
pub(crate) fn by_traffic(model: &mut ClusterModel<'_>) {
    let mut led = LedTraffic::of(model);
    let mut held = vec![Vec::new(); model.nodes.len()];
    for (part, placed) in model.parts.iter().enumerate().filter(|(_, placed)| placed.is_healthy) {
        placed.slots.iter().for_each(|slot| held[slot.node].push(part));
    }
    let mut busy = model.takers.clone();
    let mean = led.mean;
    busy.retain(|node| led.rates[*node] > (mean * BUSY).max(mean + EXCESS_TRAFFIC_MIN));
    busy.sort_by(|one, other| led.rates[*other].total_cmp(&led.rates[*one]));
    let mut effort = 0;
    for from in busy {
        let reason = MoveReason::Traffic { broker: model.nodes[from].id };
        while led.rates[from] > mean * EASED && effort < EFFORT_MAX {
            effort += held[from].len();
            let Some((out, to, back)) = best_leader_swap(model, &led, from, &held[from]) else {
                break;
            };
            for (part, from, to) in
                [(out, from, to)].into_iter().chain(back.map(|at| (at, to, from)))
            {
                lead(model, part, to, reason);
                led.rates[from] -= model.parts[part].view.traffic as f64;
                led.rates[to] += model.parts[part].view.traffic as f64;
                led.counts[from] -= 1;
                led.counts[to] += 1;
            }
        }
    }
}

/// Finds the best swap: the partition whose leadership `from` gives away, its new leader, and the partition that `from` leads in
/// return.
fn best_leader_swap(
    model: &ClusterModel<'_>,
    led: &LedTraffic,
    from: usize,
    held: &[usize],
) -> Option<(usize, usize, Option<usize>)> {
    let leader = |part: usize| model.parts[part].slots[0].node;
    let rate = |part: usize| model.parts[part].view.traffic as f64;
    let mut quietest: Vec<Option<usize>> = vec![None; model.nodes.len()];
    for part in held.iter().copied() {
        let known = &mut quietest[leader(part)];
        *known = known.filter(|known| rate(*known) <= rate(part)).or(Some(part));
    }
    let mut best = (0.0, None);
    for out in held.iter().copied().filter(|part| leader(*part) == from) {
        let others = model.parts[out].slots[1..].iter().map(|slot| slot.node);
        for to in others.filter(|to| model.nodes[*to].gets_share()) {
            let back = match quietest[to] {
                _ if led.counts[from] > led.counts[to] => None,
                None => continue,
                quiet => quiet,
            };
            let net = rate(out) - back.map_or(0.0, rate);
            let rest = led.rates[from] - led.rates[to] - net;
            // Traffic fluctuates, so a small improvement is not worth a change of leaders. Skip a swap of partitions with nearly
            // equal traffic, and a swap that nearly reverses the difference between the two brokers.
            if net.min(rest) > rate(out) / 5.0 && net * rest > best.0 {
                best = (net * rest, Some((out, to, back)));
            }
        }
    }
    best.1
}
