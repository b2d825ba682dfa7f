//! Metadata of one partition: replicas, leader, ISR and epochs.

use ottla_protocol::Uuid;
use ottla_protocol::messages::{PartitionChangeRecord, PartitionRecord};
use smallvec::SmallVec;

use super::directory;
use super::ids::BrokerIds;

/// `leader` of a partition without a leader.
pub const NO_LEADER: i32 = -1;
/// `leader` of a change that keeps the leader.
pub const NO_LEADER_CHANGE: i32 = -2;
/// `leader_recovery_state` of a change that keeps it.
pub const NO_RECOVERY_CHANGE: i8 = -1;
/// The leader has all committed records.
pub const RECOVERED: i8 = 0;
/// The leader was elected uncleanly and must recover first (KIP-704).
pub const RECOVERING: i8 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionRegistration {
    pub replicas: BrokerIds,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: SmallVec<Uuid, 1>,
    pub isr: BrokerIds,
    pub removing_replicas: BrokerIds,
    pub adding_replicas: BrokerIds,
    pub eligible_leader_replicas: BrokerIds,
    pub last_known_elr: BrokerIds,
    pub leader: i32,
    /// [`RECOVERED`] or [`RECOVERING`].
    pub leader_recovery_state: i8,
    /// Increases with every election.
    pub leader_epoch: i32,
    /// Increases with every change.
    pub partition_epoch: i32,
}

impl PartitionRegistration {
    /// Whether a clean election may choose the replica, because it has all committed records.
    pub fn may_lead(&self, id: i32) -> bool {
        self.isr.contains(&id) || self.eligible_leader_replicas.contains(&id)
    }

    pub(super) fn new(record: &PartitionRecord) -> Self {
        let or_none =
            |list: &Option<Vec<i32>>| BrokerIds::from(list.as_deref().unwrap_or_default());
        Self {
            replicas: record.replicas[..].into(),
            directories: directory::one_each(&record.directories, record.replicas.len()),
            isr: record.isr[..].into(),
            removing_replicas: record.removing_replicas[..].into(),
            adding_replicas: record.adding_replicas[..].into(),
            eligible_leader_replicas: or_none(&record.eligible_leader_replicas),
            last_known_elr: or_none(&record.last_known_elr),
            leader: record.leader,
            leader_recovery_state: record.leader_recovery_state,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
        }
    }

    /// The partition after the change. A change that names a leader starts a new leader epoch, even if the
    /// leader stays the same.
    pub(crate) fn merged(&self, change: &PartitionChangeRecord) -> Self {
        let mut next = self.clone();
        next.partition_epoch = next.partition_epoch.saturating_add(1);
        if change.leader != NO_LEADER_CHANGE {
            next.leader = change.leader;
            next.leader_epoch = next.leader_epoch.saturating_add(1);
        }
        if change.leader_recovery_state != NO_RECOVERY_CHANGE {
            next.leader_recovery_state = change.leader_recovery_state;
        }
        let lists = [
            (&mut next.replicas, &change.replicas),
            (&mut next.isr, &change.isr),
            (&mut next.removing_replicas, &change.removing_replicas),
            (&mut next.adding_replicas, &change.adding_replicas),
            (&mut next.eligible_leader_replicas, &change.eligible_leader_replicas),
            (&mut next.last_known_elr, &change.last_known_elr),
        ];
        for (list, changed) in lists {
            if let Some(changed) = changed {
                *list = changed[..].into();
            }
        }
        if let Some(directories) = &change.directories {
            next.directories = directories[..].into();
        }
        next.directories = directory::one_each(&next.directories, next.replicas.len());
        next
    }

    /// The number of further changes that are possible before the leader epoch or the partition epoch would overflow.
    pub(crate) fn changes_left(&self) -> i32 {
        i32::MAX - self.leader_epoch.max(self.partition_epoch).max(0)
    }

    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    /// Whether the first replica leads.
    pub fn has_preferred_leader(&self) -> bool {
        self.replicas.first() == Some(&self.leader)
    }

    /// Whether replicas are being added or removed (KIP-455).
    pub fn is_reassigning(&self) -> bool {
        !self.removing_replicas.is_empty() || !self.adding_replicas.is_empty()
    }

    /// The number of replicas once a reassignment has ended.
    pub fn replication_factor(&self) -> usize {
        ottla_protocol::placement::intended_replicas(&self.replicas, &self.removing_replicas)
            .count()
    }

    /// Log directory of the broker's replica. `None` if it has no replica.
    pub fn directory(&self, broker: i32) -> Option<Uuid> {
        let at = self.replicas.iter().position(|id| *id == broker)?;
        self.directories.get(at).copied()
    }
}
