//! The voter sets that the metadata log has recorded (KIP-853). The newest set is in force, even before it is committed.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use ottla_trees::CollectTree;

use crate::replica::{Endpoint, Endpoints, NodeId, ReplicaKey};

/// A voter as the log describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub key: ReplicaKey,
    pub endpoints: Endpoints,
    /// Lowest and highest `kraft.version` that the voter supports.
    pub kraft_versions: (i16, i16),
}

/// A set of voters with distinct ids.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VoterSet(BTreeMap<NodeId, Voter>);

impl VoterSet {
    pub fn new(voters: impl IntoIterator<Item = Voter>) -> Self {
        Self(voters.into_iter().map(|voter| (voter.key.id, voter)).collect_map())
    }

    pub fn ids(&self) -> BTreeSet<NodeId> {
        self.0.keys().copied().collect_set()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Voter> {
        self.0.values()
    }

    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.0.get(&id)
    }

    /// Whether `replica` is a voter. Without a directory id in the set, only the node id is compared.
    pub fn contains(&self, replica: &ReplicaKey) -> bool {
        self.get(replica.id).is_some_and(|voter| {
            voter.key.directory_id.is_none() || voter.key.directory_id == replica.directory_id
        })
    }

    pub fn is_only(&self, replica: &ReplicaKey) -> bool {
        self.len() == 1 && self.contains(replica)
    }

    /// Endpoints of voter `id`. Empty if it is not a voter.
    pub fn endpoints(&self, id: NodeId) -> Endpoints {
        self.get(id).map(|voter| voter.endpoints.clone()).unwrap_or_default()
    }

    pub fn endpoint(&self, id: NodeId, listener: &str) -> Option<&Endpoint> {
        self.get(id)?.endpoints.get(listener)
    }

    /// The set with `voter` added. `None` if it already has a voter with that id.
    pub fn with(&self, voter: Voter) -> Option<Self> {
        let mut changed = self.clone();
        match changed.0.insert(voter.key.id, voter) {
            None => Some(changed),
            Some(_) => None,
        }
    }

    /// The set without `replica`. `None` if that is not a voter or is the only one.
    pub fn without(&self, replica: &ReplicaKey) -> Option<Self> {
        if !self.contains(replica) || self.len() == 1 {
            return None;
        }
        let mut changed = self.clone();
        changed.0.remove(&replica.id);
        Some(changed)
    }

    /// The set with new endpoints and versions of `voter`. `None` if it is not a voter.
    pub fn with_updated(&self, voter: Voter) -> Option<Self> {
        if !self.contains(&voter.key) {
            return None;
        }
        let mut changed = self.clone();
        changed.0.insert(voter.key.id, voter);
        Some(changed)
    }

    /// Whether this set and `other` differ by at most one added and one removed voter, which is Kafka's check. Ottla never does
    /// both in one change, so any majority of the old set and any majority of the new set have a voter in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        let keys = |set: &Self| set.0.values().map(|voter| voter.key).collect_set();
        let ours = keys(self);
        let theirs = keys(other);
        ours.difference(&theirs).count() <= 1 && theirs.difference(&ours).count() <= 1
    }
}

/// The voter sets in the log, and before them the static one of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VoterHistory {
    configured: VoterSet,
    /// Voter sets by the offset of their record, ascending.
    by_offset: Vec<(i64, VoterSet)>,
}

impl VoterHistory {
    pub(crate) fn new(configured: VoterSet) -> Self {
        Self { configured, by_offset: Vec::new() }
    }

    pub(crate) fn latest(&self) -> &VoterSet {
        self.by_offset.last().map_or(&self.configured, |(_, set)| set)
    }

    /// The set before the latest one.
    pub(crate) fn before_latest(&self) -> Option<&VoterSet> {
        let before = self.by_offset.len().checked_sub(2)?;
        self.by_offset.get(before).map(|(_, set)| set)
    }

    /// Offset of the record with the latest set. `None` if the set comes from the configuration.
    pub(crate) fn latest_offset(&self) -> Option<i64> {
        self.by_offset.last().map(|(offset, _)| *offset)
    }

    /// The set in force below `offset`. `None` if the log holds none.
    pub(crate) fn at(&self, offset: i64) -> Option<&VoterSet> {
        self.by_offset.iter().rev().find(|(at, _)| *at < offset).map(|(_, set)| set)
    }

    /// The log was replaced by a snapshot, which may hold a voter set.
    pub(crate) fn restart(&mut self, set: Option<(i64, VoterSet)>) {
        self.by_offset = Vec::from_iter(set);
    }

    pub(crate) fn add(&mut self, offset: i64, set: VoterSet) {
        assert!(
            self.latest_offset().is_none_or(|last| last < offset),
            "offsets of voter sets ascend"
        );
        self.by_offset.push((offset, set));
    }

    /// Removes the sets at `offset` and above, because the log was truncated there.
    pub(crate) fn truncate(&mut self, offset: i64) {
        self.by_offset.retain(|(at, _)| *at < offset);
    }
}

#[cfg(test)]
mod tests;
