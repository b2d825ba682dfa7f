//! Detects livelocks: fails the node if one of its loops keeps running without progress. Such a loop would otherwise occupy a
//! processor and block its directory or its partitions for ever, without any error.

use std::fmt::Debug;

use ottla_env::Env;

/// Number of consecutive iterations without progress that count as a livelock.
pub const VAIN_ROUNDS_MAX: u32 = 1_000;

/// Watches one loop for a livelock. `P` is a value that changes whenever the loop makes progress, such as an offset.
#[derive(Debug)]
pub struct Headway<P> {
    position: Option<P>,
    vain_rounds: u32,
}

impl<P: PartialEq + Debug> Headway<P> {
    /// A detector for a loop that has not run yet.
    pub const fn new() -> Headway<P> {
        Headway { position: None, vain_rounds: 0 }
    }

    /// Records an iteration that should have made progress. After [`VAIN_ROUNDS_MAX`] iterations at the same position, it fails the
    /// node and returns false, and the loop must end. `task` names the loop in the error message.
    #[must_use]
    pub fn note(&mut self, env: &impl Env, position: P, task: impl FnOnce() -> String) -> bool {
        if self.advance(position) {
            return true;
        }
        env.fail_node(&format!(
            "{} has made no progress in {VAIN_ROUNDS_MAX} rounds, at {:?}; this is a bug, please report it and start the \
             node again",
            task(),
            self.position.as_slice()
        ));
        false
    }

    /// Resets the count. Call it after an iteration that had nothing to do, or that waited because of a transient problem.
    pub fn excuse(&mut self) {
        *self = Headway::new();
    }

    /// Counts one iteration at `position`. Returns whether the loop may continue.
    fn advance(&mut self, position: P) -> bool {
        let is_vain = self.position.as_ref() == Some(&position);
        self.vain_rounds = if is_vain { self.vain_rounds.saturating_add(1) } else { 0 };
        self.position = Some(position);
        self.vain_rounds < VAIN_ROUNDS_MAX
    }
}

impl<P: PartialEq + Debug> Default for Headway<P> {
    fn default() -> Headway<P> {
        Headway::new()
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::Env;
    use ottla_env::sim::{Sim, SimEnv};

    use super::{Headway, VAIN_ROUNDS_MAX};

    #[test]
    fn only_rounds_in_a_row_without_progress_or_excuse_fail_the_node() {
        let sim = Sim::new(1);
        let env = SimEnv::clone(&sim.node("n"));
        let mut headway = Headway::new();
        let rounds = |headway: &mut Headway<i64>, position| {
            (0..VAIN_ROUNDS_MAX).all(|_| headway.note(&env, position, String::new))
        };
        assert!(rounds(&mut headway, 1) && rounds(&mut headway, 2));
        headway.excuse();
        assert!(rounds(&mut headway, 2) && !env.is_node_failed());
        assert!(!headway.note(&env, 2, || "the test".to_owned()) && env.is_node_failed());
    }
}
