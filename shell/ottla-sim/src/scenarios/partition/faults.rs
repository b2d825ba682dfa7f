//! Faults of a partition. Each seed enables some of them.

use ottla_env::sim::Random;

use super::world::PartitionWorld;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PartitionFault {
    PowerCut,
    PowerCutOfAll,
    Kill,
    OneWayCut,
    Isolation,
    FromController,
    Swizzle,
    Pause,
    Election,
    Restarts,
}

const ALL: [PartitionFault; 10] = [
    PartitionFault::PowerCut,
    PartitionFault::PowerCutOfAll,
    PartitionFault::Kill,
    PartitionFault::OneWayCut,
    PartitionFault::Isolation,
    PartitionFault::FromController,
    PartitionFault::Swizzle,
    PartitionFault::Pause,
    PartitionFault::Election,
    PartitionFault::Restarts,
];

/// Faults that the seed chose, and their timing.
#[derive(Debug)]
pub(super) struct PartitionTrouble {
    faults: Vec<PartitionFault>,
    rounds: u64,
    calm_ms: u64,
}

impl PartitionTrouble {
    pub(super) fn new(random: &mut Random) -> PartitionTrouble {
        let mut faults: Vec<PartitionFault> =
            ALL.into_iter().filter(|_| random.chance(40)).collect();
        if faults.is_empty() {
            faults.push(PartitionFault::PowerCut);
        }
        let rounds = random.between(20, 150);
        let calm_ms = [30, 300, 1_500, 5_000][random.index(4)];
        PartitionTrouble { faults, rounds, calm_ms }
    }

    pub(super) fn make(&mut self, world: &mut PartitionWorld) {
        // Wait for the first election.
        world.run(1_000);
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
                let to = if world.random.chance(20) { any } else { world.leader().unwrap_or(any) };
                let count = world.random.between(1, 5);
                world.produce(to, count);
            }
            let for_ms = world.random.between(1, self.calm_ms) as i64;
            world.run(for_ms);
        }
    }
}

fn any(world: &mut PartitionWorld) -> i32 {
    1 + world.random.index(world.nodes.len()) as i32
}

/// Ends some faults at random.
fn end_some_faults(world: &mut PartitionWorld) {
    for id in 1..=world.nodes.len() as i32 {
        if world.random.chance(35) {
            world.start(id);
        }
        if world.random.chance(35) {
            world.resume(id);
        }
    }
    if world.random.chance(15) {
        world.cut.clear();
    } else if world.random.chance(20) {
        let links: Vec<_> = world.cut.iter().copied().collect();
        if !links.is_empty() {
            let link = links[world.random.index(links.len())];
            world.cut.remove(&link);
        }
    }
}

fn inject(fault: PartitionFault, world: &mut PartitionWorld) {
    let one = any(world);
    let other = any(world);
    let count = world.nodes.len() as i32;
    match fault {
        PartitionFault::PowerCut => world.stop(one, false),
        PartitionFault::PowerCutOfAll => (1..=count).for_each(|id| world.stop(id, false)),
        PartitionFault::Kill => world.stop(one, true),
        PartitionFault::OneWayCut => drop(world.cut.insert((one, other))),
        PartitionFault::Isolation => isolate(world, one),
        PartitionFault::FromController => {
            let link = if world.random.chance(50) { (one, 0) } else { (0, one) };
            world.cut.insert(link);
        }
        PartitionFault::Swizzle => {
            for id in 1..=count {
                if world.random.chance(50) {
                    isolate(world, id);
                }
            }
        }
        PartitionFault::Pause => world.pause(one),
        PartitionFault::Restarts => drop(restart_often(world)),
        PartitionFault::Election => {
            let state = &world.controller.state;
            if state.isr.contains(&one) && state.epoch_of(one).is_some() && state.leader != one {
                world.controller.elect(one);
                world.announce();
            }
        }
    }
}

/// Restarts a follower repeatedly while requests to add it to the ISR are delayed.
fn restart_often(world: &mut PartitionWorld) -> Option<()> {
    let leader = world.leader()?;
    let follower = (1..=world.nodes.len() as i32).find(|id| *id != leader)?;
    let conditions = world.conditions;
    for _ in 0..4 {
        world.stop(follower, true);
        world.start(follower);
        world.conditions = conditions.slow_to_decide();
        let for_ms = world.random.between(300, 1_500) as i64;
        world.run(for_ms);
        world.produce(leader, 3);
    }
    world.run(4_000);
    world.conditions = conditions;
    Some(())
}

fn isolate(world: &mut PartitionWorld, id: i32) {
    for other in (0..=world.nodes.len() as i32).filter(|other| *other != id) {
        world.cut.insert((id, other));
        world.cut.insert((other, id));
    }
}
