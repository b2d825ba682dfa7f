//! Spreads preferred leaders over the brokers by reordering replica lists, which copies no data. It first evens out how many
//! partitions each broker leads, and then the traffic of those partitions.

use crate::level::{LevelShares, Levelled};
use crate::model::ClusterModel;
use crate::moves::MoveReason;

/// A broker whose leader traffic exceeds the mean by fewer bytes per second than this is never busy, whatever the ratio.
const EXCESS_TRAFFIC_MIN: f64 = 100_000.0;
/// A broker is busy if the partitions that it leads have more than `BUSY` times the mean traffic. It then gives leaderships away
/// until it is down to `EASED` times the mean.
const BUSY: f64 = 1.2;
const EASED: f64 = 1.05;
/// The search for more even traffic stops after it has examined this many replicas for one plan. The next plan continues the work.
const EFFORT_MAX: usize = 5_000_000;

pub(crate) fn by_number(model: &mut ClusterModel<'_>) {
    let mut shares = LevelShares::new(model.nodes.len());
    for part in 0..model.parts.len() {
        let placed = &model.parts[part];
        let (is_healthy, Some(first)) = (placed.is_healthy, placed.slots.first()) else { continue };
        // A decommissioned broker whose replicas cannot be moved should at least not lead.
        let takers =
            placed.slots.iter().map(|slot| slot.node).filter(|at| model.nodes[*at].takes());
        let successor = takers.filter(|_| is_healthy && !model.nodes[first.node].takes());
        if let Some(to) = successor.min_by_key(|to| shares.counts[*to]) {
            let broker = model.nodes[first.node].id;
            lead(model, part, to, MoveReason::Leaving { broker });
        }
        shares.add(model.parts[part].slots[0].node, part, is_healthy);
    }
    let takers = model.takers.clone();
    shares.level(&mut LeaderLevel(model), &takers);
}

fn lead(model: &mut ClusterModel<'_>, part: usize, to: usize, reason: MoveReason) {
    let placed = &mut model.parts[part];
    if let Some(at) = placed.slots.iter().position(|slot| slot.node == to) {
        placed.slots.swap(0, at);
        placed.reason.get_or_insert(reason);
    }
}

struct LeaderLevel<'a, 'b>(&'a mut ClusterModel<'b>);

impl Levelled for LeaderLevel<'_, '_> {
    const HAS_CHAINS: bool = true;

    fn allows(&self, part: usize, _from: usize, to: usize) -> bool {
        self.0.parts[part].slot(to).is_some()
    }

    fn group(&self, node: usize) -> usize {
        node
    }

    fn groups(&self, part: usize, _from: usize) -> impl Iterator<Item = usize> {
        self.0.parts[part].slots.iter().map(|slot| slot.node)
    }

    /// Prefers a partition that the plan changes anyway.
    fn move_cost(&self, part: usize, _from: usize, _to: usize) -> (i64, i64) {
        (i64::from(self.0.parts[part].reason.is_none()), 0)
    }

    fn load(&self, _node: usize) -> (i64, usize) {
        (0, 0)
    }

    fn shift(&mut self, part: usize, _from: usize, to: usize) {
        lead(self.0, part, to, MoveReason::Leaders);
    }
}

/// The traffic and the number of the partitions that each broker leads.
struct LedTraffic {
    rates: Vec<f64>,
    counts: Vec<usize>,
}

/// Busy brokers swap leaderships of busy partitions for quiet ones, so that the numbers of leaders stay as even as they are.
pub(crate) fn by_traffic(model: &mut ClusterModel<'_>) {
    let nodes = model.nodes.len();
    let mut led = LedTraffic { rates: vec![0.0; nodes], counts: vec![0; nodes] };
    let mut held = vec![Vec::new(); nodes];
    for (part, placed) in model.parts.iter().enumerate() {
        let Some(first) = placed.slots.first() else { continue };
        led.rates[first.node] += placed.view.traffic as f64;
        led.counts[first.node] += 1;
        placed
            .slots
            .iter()
            .filter(|_| placed.is_healthy)
            .for_each(|slot| held[slot.node].push(part));
    }
    let mut busy = model.takers.clone();
    let mean = busy.iter().map(|node| led.rates[*node]).sum::<f64>() / busy.len().max(1) as f64;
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
