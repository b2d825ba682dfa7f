//! `UnfinishedWork`: flags which brokers and partitions may still need partition changes, such as elections.
//!
//! Changes can be missing because a batch was full, because a decision was not written, or because this controller is new. A flag
//! is cleared only after a search has found nothing left to do. The search reads the current metadata and not past events, so no
//! change can be forgotten.

use std::collections::BTreeSet;

use ottla_plant::{Plant, planted};

use crate::image::{Brokers, MetadataImage, NO_LEADER, NO_LEADER_CHANGE};
use crate::record::MetadataRecord;

#[derive(Debug, Clone)]
pub(super) struct UnfinishedWork {
    /// True until the first command.
    is_new: bool,
    /// Brokers that are not active, but may still lead partitions or be in an ISR.
    inactive: BTreeSet<i32>,
    /// Whether some partition may lack a leader although one is available, or have a reassignment that can end.
    pub(super) leaderless: bool,
}

impl UnfinishedWork {
    /// The state of a new controller, which must check everything.
    pub(super) fn unknown() -> Self {
        Self { is_new: true, inactive: BTreeSet::new(), leaderless: true }
    }

    /// Marks all inactive brokers at the first call. Later calls do nothing.
    pub(super) fn mark_all(&mut self, brokers: &Brokers) {
        if std::mem::take(&mut self.is_new) && !planted(Plant::FailoverForgotten) {
            let inactive = brokers.iter().filter(|broker| !broker.is_active());
            self.inactive.extend(inactive.map(|broker| broker.id));
        }
    }

    /// Schedules another check of the partitions that wait for a leader or for the end of a reassignment, if `records` may end that
    /// wait.
    pub(super) fn follow(&mut self, image: &MetadataImage, records: &[MetadataRecord]) {
        let matters = |record: &MetadataRecord| match record {
            MetadataRecord::PartitionChange(change) => {
                change.leader != NO_LEADER_CHANGE || change.directories.is_some()
            }
            MetadataRecord::RegisterBroker(_)
            | MetadataRecord::BrokerRegistrationChange(_)
            | MetadataRecord::UnregisterBroker(_) => true,
            _ => false,
        };
        let topics = &image.topics;
        // When a replica's log directory changes, the election still checks the replica against its old directory. So `records` may
        // leave a partition without a leader, which the image does not show yet.
        let removes_leader = |record: &MetadataRecord| {
            matches!(record, MetadataRecord::PartitionChange(change)
                if change.leader == NO_LEADER && change.directories.is_some())
        };
        let waits = topics.led_count(NO_LEADER) > 0
            || topics.reassigning().next().is_some()
            || records.iter().any(removes_leader);
        self.leaderless |= waits && records.iter().any(matters);
    }

    pub(super) fn note(&mut self, broker: i32) {
        self.inactive.insert(broker);
    }

    pub(super) fn forget(&mut self, broker: i32) {
        self.inactive.remove(&broker);
    }

    /// A broker whose partitions must be checked.
    pub(super) fn inactive(&self) -> Option<i32> {
        self.inactive.first().copied()
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_new || self.leaderless || !self.inactive.is_empty()
    }
}
