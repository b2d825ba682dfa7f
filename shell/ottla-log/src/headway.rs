//! Ends the node if one of its loops makes no progress. Such a loop would take a processor and hold up its directory or
//! its partitions for ever, without a word.

use std::fmt::Debug;

use ottla_env::Env;

/// Rounds in a row that may leave a loop where it was.
pub const VAIN_ROUNDS_MAX: u32 = 1_000;

/// The progress of one loop. `P` says how far the loop has come.
#[derive(Debug)]
pub struct Headway<P> {
    position: Option<P>,
    vain_rounds: u32,
}

impl<P: PartialEq + Debug> Headway<P> {
    /// A loop before its first round.
    pub const fn new() -> Headway<P> {
        Headway { position: None, vain_rounds: 0 }
    }

    /// Notes a round that should have moved the loop. After [`VAIN_ROUNDS_MAX`] rounds at one position it fails the node
    /// and returns false: the loop must end. `task` names the loop in the message.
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

    /// Notes a round that had nothing to do, or that waited for a cause that passes.
    pub fn excuse(&mut self) {
        *self = Headway::new();
    }

    /// Returns whether the loop may go on.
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
