//! The kills of a run, determined by the seed.

use std::time::Duration;

use ottla_random::SplitMix;

/// One round: the broker runs, is killed, and is started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TortureRound {
    /// Time from serving to the kill.
    pub(crate) alive: Duration,
    /// Time from the kill to the next start.
    pub(crate) pause: Duration,
    /// If set, the broker is also killed this long after a start, perhaps during recovery.
    pub(crate) during_start: Option<Duration>,
    /// If set, the broker is killed again this long after it serves.
    pub(crate) once_more: Option<Duration>,
}

impl TortureRound {
    pub(crate) fn draw(random: &mut SplitMix) -> TortureRound {
        // From 50 ms to 3 s, evenly distributed on a logarithmic scale.
        let alive = 50.0 * 60f64.powf(random.below_u64(1_000) as f64 / 1_000.0);
        let pause =
            if random.below_u64(4) == 0 { random.below_u64(400) } else { random.below_u64(20) };
        let during_start =
            (random.below_u64(4) == 0).then(|| Duration::from_micros(random.below_u64(60_000)));
        let once_more =
            (random.below_u64(6) == 0).then(|| Duration::from_millis(20 + random.below_u64(300)));
        TortureRound {
            alive: Duration::from_secs_f64(alive / 1_000.0),
            pause: Duration::from_millis(pause),
            during_start,
            once_more,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{SplitMix, TortureRound};

    #[test]
    fn a_seed_is_one_plan_with_all_kinds_of_rounds() {
        let rounds = |seed: u64| {
            let mut random = SplitMix::new(seed);
            (0..500).map(|_| TortureRound::draw(&mut random)).collect::<Vec<_>>()
        };
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
        let lives = Duration::from_millis(50)..=Duration::from_millis(3_000);
        let of_seven = rounds(7);
        assert!(of_seven.iter().all(|round| lives.contains(&round.alive)));
        assert!(of_seven.iter().any(|round| round.during_start.is_some()));
        assert!(of_seven.iter().any(|round| round.once_more.is_some()));
    }
}
