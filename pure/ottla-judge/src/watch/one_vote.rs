//! A voter votes once per epoch, and its epoch never falls, even after a power failure.
//!
//! Sources: Raft, figure 2 (persistent state); KIP-595 (`quorum-state`); KIP-996 (a pre-vote is not a vote).

use std::collections::BTreeMap;

use super::{NodeNumber, violation};
use crate::verdict::Violation;

/// Election state that a voter has stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ballot {
    pub epoch: i32,
    pub leader: Option<NodeNumber>,
    pub voted: Option<NodeNumber>,
}

/// The stored states and the votes of all voters.
#[derive(Debug, Default)]
pub struct OneVote {
    written: BTreeMap<NodeNumber, Ballot>,
    given: BTreeMap<(NodeNumber, i32), NodeNumber>,
}

impl OneVote {
    /// Notes that `node` stores the election state `new`, and checks it against the previous one.
    pub fn writes(&mut self, node: NodeNumber, new: Ballot) -> Option<Violation> {
        let old = self.written.insert(node, new).unwrap_or_default();
        let fell = new.epoch < old.epoch;
        let same = new.epoch == old.epoch;
        let led_by_another = same && old.leader.is_some() && new.leader != old.leader;
        if fell || led_by_another {
            return violation("one_vote", format!("node {node} replaced {old:?} by {new:?}"));
        }
        None
    }

    /// Notes that `node` grants its vote in `epoch` to the candidate `to`, and checks that this vote is allowed.
    pub fn grants(&mut self, node: NodeNumber, epoch: i32, to: NodeNumber) -> Option<Violation> {
        let first = *self.given.entry((node, epoch)).or_insert(to);
        if first == to {
            return None;
        }
        violation(
            "one_vote",
            format!("node {node} voted for both {first} and {to} in epoch {epoch}"),
        )
    }
}
