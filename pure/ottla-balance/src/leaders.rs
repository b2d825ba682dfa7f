//! Spreads leaders by changing the order of replicas, which copies nothing: first their numbers, then their traffic.

use crate::board::PlanBoard;
use crate::level::{LevelShares, Levelled};
use crate::moves::MoveReason;

/// A broker whose leader traffic exceeds the mean by fewer bytes per second than this is never busy, whatever the ratio.
const EXCESS_TRAFFIC_MIN: f64 = 100_000.0;
/// A broker with more than `BUSY` times the mean traffic gives leaderships away, until it is down to `EASED` times the mean.
const BUSY: f64 = 1.2;
const EASED: f64 = 1.05;
/// Limit of replicas that one plan examines for traffic. The next plan continues the work.
const EFFORT_MAX: usize = 5_000_000;

pub(crate) fn by_number(board: &mut PlanBoard<'_>) {
    let mut shares = LevelShares::new(board.seats.len());
    for part in 0..board.parts.len() {
        let placed = &board.parts[part];
        let (is_calm, Some(first)) = (placed.is_calm, placed.slots.first()) else { continue };
        // A decommissioned broker whose replicas cannot be moved should at least not lead.
        let takers =
            placed.slots.iter().map(|slot| slot.seat).filter(|at| board.seats[*at].takes());
        let heir = takers.filter(|_| is_calm && !board.seats[first.seat].takes());
        if let Some(to) = heir.min_by_key(|to| shares.counts[*to]) {
            let broker = board.seats[first.seat].id;
            lead(board, part, to, MoveReason::Leaving { broker });
        }
        shares.add(board.parts[part].slots[0].seat, part, is_calm);
    }
    let takers = board.takers.clone();
    shares.level(&mut LeaderLevel(board), &takers);
}

fn lead(board: &mut PlanBoard<'_>, part: usize, to: usize, reason: MoveReason) {
    let placed = &mut board.parts[part];
    if let Some(at) = placed.slots.iter().position(|slot| slot.seat == to) {
        placed.slots.swap(0, at);
        placed.reason.get_or_insert(reason);
    }
}

struct LeaderLevel<'a, 'b>(&'a mut PlanBoard<'b>);

impl Levelled for LeaderLevel<'_, '_> {
    const HAS_CHAINS: bool = true;

    fn allows(&self, part: usize, _from: usize, to: usize) -> bool {
        self.0.parts[part].slot(to).is_some()
    }

    fn group(&self, seat: usize) -> usize {
        seat
    }

    fn groups(&self, part: usize, _from: usize) -> impl Iterator<Item = usize> {
        self.0.parts[part].slots.iter().map(|slot| slot.seat)
    }

    /// Prefers a partition that the plan changes anyway.
    fn misfit(&self, part: usize, _from: usize, _to: usize) -> (i64, i64) {
        (i64::from(self.0.parts[part].reason.is_none()), 0)
    }

    fn load(&self, _seat: usize) -> (i64, usize) {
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
pub(crate) fn by_traffic(board: &mut PlanBoard<'_>) {
    let seats = board.seats.len();
    let mut led = LedTraffic { rates: vec![0.0; seats], counts: vec![0; seats] };
    let mut held = vec![Vec::new(); seats];
    for (part, placed) in board.parts.iter().enumerate() {
        let Some(first) = placed.slots.first() else { continue };
        led.rates[first.seat] += placed.view.traffic as f64;
        led.counts[first.seat] += 1;
        placed.slots.iter().filter(|_| placed.is_calm).for_each(|slot| held[slot.seat].push(part));
    }
    let mut busy = board.takers.clone();
    let mean = busy.iter().map(|seat| led.rates[*seat]).sum::<f64>() / busy.len().max(1) as f64;
    busy.retain(|seat| led.rates[*seat] > (mean * BUSY).max(mean + EXCESS_TRAFFIC_MIN));
    busy.sort_by(|one, other| led.rates[*other].total_cmp(&led.rates[*one]));
    let mut effort = 0;
    for from in busy {
        let reason = MoveReason::Traffic { broker: board.seats[from].id };
        while led.rates[from] > mean * EASED && effort < EFFORT_MAX {
            effort += held[from].len();
            let Some((out, to, back)) = best_handover(board, &led, from, &held[from]) else {
                break;
            };
            for (part, from, to) in
                [(out, from, to)].into_iter().chain(back.map(|at| (at, to, from)))
            {
                lead(board, part, to, reason);
                led.rates[from] -= board.parts[part].view.traffic as f64;
                led.rates[to] += board.parts[part].view.traffic as f64;
                led.counts[from] -= 1;
                led.counts[to] += 1;
            }
        }
    }
}

/// Finds the best swap: the partition whose leadership `from` gives away, its new leader, and the partition that `from` leads in
/// return.
fn best_handover(
    board: &PlanBoard<'_>,
    led: &LedTraffic,
    from: usize,
    held: &[usize],
) -> Option<(usize, usize, Option<usize>)> {
    let (leader, rate) = (
        |part: usize| board.parts[part].slots[0].seat,
        |part: usize| board.parts[part].view.traffic as f64,
    );
    let mut quietest: Vec<Option<usize>> = vec![None; board.seats.len()];
    for part in held.iter().copied() {
        let known = &mut quietest[leader(part)];
        *known = known.filter(|known| rate(*known) <= rate(part)).or(Some(part));
    }
    let mut best = (0.0, None);
    for out in held.iter().copied().filter(|part| leader(*part) == from) {
        let others = board.parts[out].slots[1..].iter().map(|slot| slot.seat);
        for to in others.filter(|to| board.seats[*to].gets_share()) {
            let back = match quietest[to] {
                _ if led.counts[from] > led.counts[to] => None,
                None => continue,
                quiet => quiet,
            };
            let net = rate(out) - back.map_or(0.0, rate);
            let rest = led.rates[from] - led.rates[to] - net;
            // Rates fluctuate, so a transfer must do more than reverse the difference, or swap partitions with equal traffic.
            if net.min(rest) > rate(out) / 5.0 && net * rest > best.0 {
                best = (net * rest, Some((out, to, back)));
            }
        }
    }
    best.1
}
