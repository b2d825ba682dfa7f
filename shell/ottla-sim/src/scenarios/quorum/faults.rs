//! Faults of a quorum. Each seed enables some of them.

use ottla_env::sim::Random;
use ottla_raft::{NodeId, RaftEvent};

use super::world::QuorumWorld;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuorumFault {
    Crash,
    CrashOfAll,
    OneWayCut,
    Isolation,
    Split,
    Ring,
    Swizzle,
    Pause,
    Snapshot,
    Resignation,
    FigureEight,
}

const ALL: [QuorumFault; 11] = [
    QuorumFault::Crash,
    QuorumFault::CrashOfAll,
    QuorumFault::OneWayCut,
    QuorumFault::Isolation,
    QuorumFault::Split,
    QuorumFault::Ring,
    QuorumFault::Swizzle,
    QuorumFault::Pause,
    QuorumFault::Snapshot,
    QuorumFault::Resignation,
    QuorumFault::FigureEight,
];

/// Limit for an election, including the effects of earlier faults.
const ELECTED_MS: i64 = 12_000;

/// Faults that the seed chose, and their timing.
#[derive(Debug)]
pub(super) struct QuorumTrouble {
    faults: Vec<QuorumFault>,
    rounds: u64,
    calm_ms: u64,
}

impl QuorumTrouble {
    pub(super) fn new(random: &mut Random) -> QuorumTrouble {
        let mut faults: Vec<QuorumFault> = ALL.into_iter().filter(|_| random.chance(40)).collect();
        if faults.is_empty() {
            faults.push(QuorumFault::Crash);
        }
        let rounds = random.between(20, 150);
        let calm_ms = [30, 300, 1_500, 5_000][random.index(4)];
        QuorumTrouble { faults, rounds, calm_ms }
    }

    pub(super) fn make(&mut self, world: &mut QuorumWorld) {
        for _ in 0..self.rounds {
            if !world.watchers.has_no_violations() {
                return;
            }
            if world.random.chance(60) {
                let fault = self.faults[world.random.index(self.faults.len())];
                inject(fault, world);
            }
            end_some_faults(world);
            for _ in 0..world.random.below(4) {
                let any = any(world);
                let through = world.leader().unwrap_or(any);
                let count = world.random.between(1, 5) as i64;
                world.propose(through, count);
            }
            let for_ms = world.random.between(1, self.calm_ms) as i64;
            world.run(for_ms);
        }
    }
}

fn any(world: &mut QuorumWorld) -> NodeId {
    let at = world.random.index(world.nodes.len());
    *world.nodes.keys().nth(at).expect("there are nodes")
}

/// Ends some faults at random.
fn end_some_faults(world: &mut QuorumWorld) {
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    for id in all {
        if world.nodes[&id].raft.is_none() && world.random.chance(35) {
            world.start(id);
        }
        if world.random.chance(35) {
            world.resume(id);
        }
    }
    if world.random.chance(15) {
        world.cut.clear();
    } else if world.random.chance(20) {
        // "Swizzle-clogging": links recover one at a time, in random order.
        let links: Vec<_> = world.cut.iter().copied().collect();
        if !links.is_empty() {
            let link = links[world.random.index(links.len())];
            world.cut.remove(&link);
        }
    }
}

fn inject(fault: QuorumFault, world: &mut QuorumWorld) {
    let one = any(world);
    let other = any(world);
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    match fault {
        QuorumFault::Crash => world.crash(one),
        QuorumFault::CrashOfAll => all.into_iter().for_each(|id| world.crash(id)),
        QuorumFault::OneWayCut => drop(world.cut.insert((one, other))),
        QuorumFault::Isolation => isolate(world, one, &all),
        QuorumFault::Split => {
            let side: Vec<bool> = all.iter().map(|_| world.random.chance(50)).collect();
            for (a, here) in all.iter().zip(&side) {
                for (b, there) in all.iter().zip(&side) {
                    if here != there {
                        world.cut.insert((*a, *b));
                    }
                }
            }
        }
        QuorumFault::Ring => {
            for (at, a) in all.iter().enumerate() {
                for (to, b) in all.iter().enumerate() {
                    let distance = at.abs_diff(to);
                    if distance > 1 && distance + 1 < all.len() {
                        world.cut.insert((*a, *b));
                    }
                }
            }
        }
        QuorumFault::Swizzle => {
            for id in &all {
                if world.random.chance(50) {
                    isolate(world, *id, &all);
                }
            }
        }
        QuorumFault::Pause => world.pause(one),
        QuorumFault::Snapshot => world.snapshot(one),
        QuorumFault::Resignation => world.event(one, RaftEvent::Resign),
        QuorumFault::FigureEight => drop(figure_eight(world)),
    }
}

/// The situation of figure 8 in the Raft paper. A leader has records that no other replica has. A second leader is
/// elected without them and appends its own. Then the first one leads again and replicates its old records, and the
/// second one returns in the middle of that. Replicating records of an earlier epoch must not commit them. Returns
/// `None` if the situation does not arise.
fn figure_eight(world: &mut QuorumWorld) -> Option<()> {
    let voters = world.voters();
    let first = world.leader().filter(|_| voters.len() > 2)?;
    let all: Vec<NodeId> = world.nodes.keys().copied().collect();
    world.cut.clear();
    isolate(world, first, &all);
    world.propose(first, 16);
    let old_end = world.nodes[&first].disk.end();
    let another = |world: &QuorumWorld| world.leader().is_some_and(|leader| leader != first);
    world.run_until(ELECTED_MS, another).then_some(())?;
    let second = world.leader()?;
    isolate(world, second, &all);
    world.propose(second, 2);
    world.cut.retain(|(from, to)| *from == second || *to == second);
    let again = |world: &QuorumWorld| world.leader() == Some(first);
    world.run_until(ELECTED_MS, again).then_some(())?;
    let third = voters.into_iter().find(|id| *id != first && *id != second)?;
    let spreads = |world: &QuorumWorld| world.nodes[&third].disk.end() + 12 > old_end;
    world.run_until(ELECTED_MS, spreads).then_some(())?;
    let more_ms = world.random.below(2 * world.conditions.round_trip_ms()) as i64;
    world.run(more_ms);
    world.cut.clear();
    isolate(world, first, &all);
    world.run(ELECTED_MS);
    Some(())
}

fn isolate(world: &mut QuorumWorld, id: NodeId, all: &[NodeId]) {
    for other in all.iter().filter(|other| **other != id) {
        world.cut.insert((id, *other));
        world.cut.insert((*other, id));
    }
}
