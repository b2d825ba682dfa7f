//! Plans the rounds of a chaos run from its seed. Each round has one disturbance, such as a kill, a pause or a network fault.

use std::time::Duration;

use clap::ValueEnum;
use ottla_random::SplitMix;

/// The node that is disturbed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DisturbanceTarget {
    /// The leader of this partition of the first topic.
    Leader(i32),
    /// The leader of the metadata quorum.
    Controller,
    /// The node with this number, modulo the number of nodes.
    Node(u16),
}

/// A disturbance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Disturbance {
    /// SIGKILL, then a restart after the pause.
    Kill,
    /// Kill this node and the next one.
    KillTwo,
    /// Kill all nodes.
    KillAll,
    /// Kill the node and discard data that it has not synced.
    Power,
    /// Kill all nodes and discard data that they have not synced.
    PowerAll,
    /// SIGTERM, then a restart.
    Restart,
    /// SIGSTOP, then SIGCONT after the pause.
    Pause,
    /// Disconnect the node from clients and nodes.
    Unplug,
    /// Disconnect the node from the other nodes, but not from clients.
    Split,
    /// Drop packets from this node to the others, but not the other way round.
    Mute,
    /// Drop packets from every node to the next one.
    Ring,
    /// Disconnect and reconnect the node several times, and kill it while disconnected.
    Flap,
    /// Reassign a partition to other replicas.
    Move,
    /// Move the node's replicas of the first topic to its other log directory. Gives each node two of them.
    Shift,
}

impl Disturbance {
    /// The default disturbances, for a run that does not choose any.
    pub(crate) fn usual() -> Vec<Disturbance> {
        Disturbance::value_variants()
            .iter()
            .copied()
            .filter(|disturbance| *disturbance != Disturbance::Shift)
            .collect()
    }

    pub(crate) fn name(self) -> String {
        self.to_possible_value().expect("no act is hidden").get_name().to_string()
    }

    pub(crate) fn is_of_power(self) -> bool {
        matches!(self, Disturbance::Power | Disturbance::PowerAll)
    }

    pub(crate) fn is_of_network(self) -> bool {
        matches!(
            self,
            Disturbance::Unplug
                | Disturbance::Split
                | Disturbance::Mute
                | Disturbance::Ring
                | Disturbance::Flap
        )
    }
}

/// One round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ChaosRound {
    /// Time without a disturbance.
    pub(crate) alive: Duration,
    pub(crate) disturbance: Disturbance,
    pub(crate) target: DisturbanceTarget,
    /// Length of the disturbance.
    pub(crate) held: Duration,
}

impl ChaosRound {
    /// Chooses among `acts`. If `Kill` is among them, a third of the rounds are kills.
    pub(crate) fn draw(random: &mut SplitMix, acts: &[Disturbance]) -> ChaosRound {
        let alive = 50.0 * 40f64.powf(random.below_u64(1_000) as f64 / 1_000.0);
        let kills = acts.contains(&Disturbance::Kill) && random.below_u64(3) == 0;
        let disturbance = if kills { Disturbance::Kill } else { *random.pick(acts) };
        let target = match random.below_u64(4) {
            0 => DisturbanceTarget::Controller,
            1 => DisturbanceTarget::Node(random.below_u64(100) as u16),
            _ => DisturbanceTarget::Leader(random.below_u64(4) as i32),
        };
        // A third of the disturbances end before a failure is detected, and a third last long enough for that.
        let held = match (disturbance, random.below_u64(3)) {
            (
                Disturbance::Kill
                | Disturbance::KillTwo
                | Disturbance::KillAll
                | Disturbance::Restart,
                0,
            ) => 0,
            (Disturbance::Power | Disturbance::PowerAll, 0) => 0,
            (_, 0) => 50 + random.below_u64(400),
            (_, 1) => 400 + random.below_u64(2_000),
            _ => 2_000 + random.below_u64(4_000),
        };
        ChaosRound {
            alive: Duration::from_secs_f64(alive / 1_000.0),
            disturbance,
            target,
            held: Duration::from_millis(held),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ChaosRound, Disturbance, SplitMix};

    #[test]
    fn a_seed_is_one_plan_with_every_act_in_it() {
        let rounds = |seed: u64| {
            let mut random = SplitMix::new(seed);
            (0..300)
                .map(|_| ChaosRound::draw(&mut random, &Disturbance::usual()))
                .collect::<Vec<_>>()
        };
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
        let of_seven = rounds(7);
        for disturbance in Disturbance::usual() {
            assert!(
                of_seven.iter().any(|round| round.disturbance == disturbance),
                "{disturbance:?}"
            );
        }
    }
}
