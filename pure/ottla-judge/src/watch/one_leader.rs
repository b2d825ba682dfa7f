//! Each epoch of a log has one leader.
//!
//! Sources: Raft (Ongaro, Ousterhout 2014), figure 3, election safety; KIP-595; KIP-101 for partitions, whose leader
//! epochs the controller assigns.

use std::collections::BTreeMap;

use super::{LogId, NodeNumber, violation};
use crate::verdict::Violation;

/// The leader of each epoch.
#[derive(Debug, Default)]
pub struct OneLeader {
    leaders: BTreeMap<(LogId, i32), NodeNumber>,
}

impl OneLeader {
    /// Notes that `node` leads the log in `epoch`, and returns a violation if that epoch already has another leader.
    pub fn leads(&mut self, log: LogId, epoch: i32, node: NodeNumber) -> Option<Violation> {
        let leader = *self.leaders.entry((log, epoch)).or_insert(node);
        if leader == node {
            return None;
        }
        violation(
            "one_leader",
            format!("log {log}: nodes {leader} and {node} both lead epoch {epoch}"),
        )
    }
}
