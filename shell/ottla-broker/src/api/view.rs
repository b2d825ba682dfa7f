//! Leaders and replicas as one client sees them. Clients can only reach brokers that have the client's listener.

use ottla_metadata::image::{BrokerRegistration, MetadataImage, NO_LEADER, PartitionRegistration};
use ottla_protocol::ErrorCode;

/// The cluster as clients of one listener see it.
pub(super) struct ListenerView<'a> {
    pub(super) image: &'a MetadataImage,
    /// The brokers that are not fenced and have the listener, sorted by id. They are looked up for each replica of a response.
    reachable: Vec<&'a BrokerRegistration>,
}

impl<'a> ListenerView<'a> {
    pub(super) fn new(image: &'a MetadataImage, listener: &str) -> Self {
        let is_reachable =
            |broker: &&BrokerRegistration| !broker.fenced && broker.endpoint(listener).is_some();
        Self { image, reachable: image.brokers.iter().filter(is_reachable).collect() }
    }

    /// The partition's leader. If clients cannot reach it, returns [`NO_LEADER`] and the error.
    #[inline]
    pub(super) fn leader(&self, partition: &PartitionRegistration) -> (i32, ErrorCode) {
        if self.reachable(partition.leader).is_some() {
            return (partition.leader, ErrorCode::None);
        }
        match self.image.brokers.get(partition.leader) {
            Some(leader) if !leader.fenced => (NO_LEADER, ErrorCode::ListenerNotFound),
            _ => (NO_LEADER, ErrorCode::LeaderNotAvailable),
        }
    }

    /// Replicas whose broker cannot be reached or whose data directory has failed.
    #[inline]
    pub(super) fn offline_replicas(&self, partition: &PartitionRegistration) -> Vec<i32> {
        let mut offline = Vec::new();
        for (position, id) in partition.replicas.iter().enumerate() {
            let directory = partition.directories.get(position);
            let has_disk = |broker: &BrokerRegistration| {
                directory.is_none_or(|directory| broker.has_online_dir(*directory))
            };
            if !self.reachable(*id).is_some_and(has_disk) {
                offline.push(*id);
            }
        }
        offline
    }

    /// The brokers in `ids` that can be reached.
    pub(super) fn reachable_among(&self, ids: &[i32]) -> Vec<i32> {
        ids.iter().copied().filter(|id| self.reachable(*id).is_some()).collect()
    }

    #[inline]
    fn reachable(&self, id: i32) -> Option<&'a BrokerRegistration> {
        let at = self.reachable.binary_search_by_key(&id, |broker| broker.id).ok()?;
        Some(self.reachable[at])
    }
}
