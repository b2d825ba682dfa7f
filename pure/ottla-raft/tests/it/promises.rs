//! Raft's guarantees, checked after every step. Sources: Ongaro, Ousterhout 2014, figure 3; KIP-595;
//! KIP-101 on truncation and KAFKA-14704 on the high watermark.

use std::collections::BTreeMap;

use ottla_raft::{ElectionState, NodeId};

use crate::disk::{Disk, Entry};

#[derive(Default)]
pub(crate) struct Promises {
    /// Election safety: each epoch has at most one leader.
    leaders: BTreeMap<i32, NodeId>,
    /// State machine safety: the longest committed history that any replica has seen.
    pub(crate) committed: Vec<Entry>,
    /// The last election state that each replica persisted.
    elections: BTreeMap<NodeId, ElectionState>,
}

impl Promises {
    pub(crate) fn leads(&mut self, node: NodeId, epoch: i32) {
        let leader = *self.leaders.entry(epoch).or_insert(node);
        assert_eq!(leader, node, "two leaders of epoch {epoch}");
    }

    /// A vote never changes within an epoch, and epochs never decrease.
    pub(crate) fn persisted(&mut self, node: NodeId, new: &ElectionState) {
        let old = self.elections.insert(node, new.clone()).unwrap_or_default();
        assert!(new.epoch >= old.epoch, "{node}: from epoch {} to {}", old.epoch, new.epoch);
        if new.epoch == old.epoch {
            let kept = old.voted.is_none() || new.voted == old.voted || new.leader == Some(node);
            assert!(kept, "{node}: voted for {:?}, then {:?}", old.voted, new.voted);
            let kept = old.leader.is_none() || new.leader == old.leader;
            assert!(
                kept,
                "{node}: led by {:?}, then {:?} in {}",
                old.leader, new.leader, new.epoch
            );
        }
    }

    /// `node` has lost its disk, so its votes are forgotten.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.elections.remove(&node);
    }

    /// `node` treats all records below `end` as committed.
    pub(crate) fn commits(&mut self, node: NodeId, end: i64, disk: &Disk) {
        let mut seen = disk.history();
        assert!(end <= seen.len() as i64, "{node}: committed more than it has");
        seen.truncate(usize::try_from(end).unwrap());
        let both = seen.len().min(self.committed.len());
        assert_eq!(
            seen[..both],
            self.committed[..both],
            "{node}: a different history was committed before"
        );
        if seen.len() > self.committed.len() {
            self.committed = seen;
        }
    }

    /// Checks leader completeness on the disks: committed records must be on stable storage of a majority of the voters, so that
    /// they survive the loss of any minority.
    pub(crate) fn survives(&self, voters: &[&Disk]) {
        let has = |disk: &&&Disk| {
            let mut stable = disk.history();
            stable.truncate(usize::try_from(disk.synced.max(disk.start)).unwrap());
            stable.len() >= self.committed.len()
                && stable[..self.committed.len()] == self.committed[..]
        };
        let holders = voters.iter().filter(has).count();
        assert!(
            holders > voters.len() / 2,
            "{} committed records are on stable storage of {holders} of {} voters only",
            self.committed.len(),
            voters.len()
        );
    }
}
