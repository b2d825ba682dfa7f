//! Detects livelocks: fails the node if one of its loops keeps running without progress. Such a loop would otherwise occupy a
//! processor and block its directory or its partitions for ever, without any error.

use std::fmt::Debug;

use ottla_env::Env;

/// Number of consecutive iterations without progress that count as a livelock.
pub const STUCK_ITERATIONS_MAX: u32 = 1_000;

/// Watches one loop for a livelock. `P` is a value that changes whenever the loop makes progress, such as an offset.
#[derive(Debug)]
pub struct LivelockDetector<P> {
    position: Option<P>,
    stuck_iterations: u32,
}

impl<P: PartialEq + Debug> LivelockDetector<P> {
    /// A detector for a loop that has not run yet.
    pub const fn new() -> LivelockDetector<P> {
        LivelockDetector { position: None, stuck_iterations: 0 }
    }

    /// Records an iteration that should have made progress. After [`STUCK_ITERATIONS_MAX`] iterations at the same position, it
    /// fails the node and returns false, and the loop must end. `task` names the loop in the error message.
    #[must_use]
    pub fn note(&mut self, env: &impl Env, position: P, task: impl FnOnce() -> String) -> bool {
        if self.advance(position) {
            return true;
        }
        env.fail_node(&format!(
            "{} has made no progress in {STUCK_ITERATIONS_MAX} rounds, at {:?}; this is a bug, please report it and start the \
             node again",
            task(),
            self.position.as_slice()
        ));
        false
    }

    /// Resets the count. Call it after an iteration that had nothing to do, or that waited because of a transient problem.
    pub fn reset(&mut self) {
        *self = LivelockDetector::new();
    }

    /// Counts one iteration at `position`. Returns whether the loop may continue.
    fn advance(&mut self, position: P) -> bool {
        let is_stuck = self.position.as_ref() == Some(&position);
        self.stuck_iterations = if is_stuck { self.stuck_iterations.saturating_add(1) } else { 0 };
        self.position = Some(position);
        self.stuck_iterations < STUCK_ITERATIONS_MAX
    }
}

impl<P: PartialEq + Debug> Default for LivelockDetector<P> {
    fn default() -> LivelockDetector<P> {
        LivelockDetector::new()
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::Env;
    use ottla_env::sim::{Sim, SimEnv};

    use super::{LivelockDetector, STUCK_ITERATIONS_MAX};

    #[test]
    fn only_consecutive_iterations_without_progress_or_reset_fail_the_node() {
        let sim = Sim::new(1);
        let env = SimEnv::clone(&sim.node("n"));
        let mut livelock = LivelockDetector::new();
        let rounds = |livelock: &mut LivelockDetector<i64>, position| {
            (0..STUCK_ITERATIONS_MAX).all(|_| livelock.note(&env, position, String::new))
        };
        assert!(rounds(&mut livelock, 1) && rounds(&mut livelock, 2));
        livelock.reset();
        assert!(rounds(&mut livelock, 2) && !env.is_node_failed());
        assert!(!livelock.note(&env, 2, || "the test".to_owned()) && env.is_node_failed());
    }
}
