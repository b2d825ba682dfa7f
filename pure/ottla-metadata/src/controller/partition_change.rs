//! `PartitionChange`: computes the change of one partition: its leader, its ISR and eligible replicas, the
//! completion of a reassignment, and new epochs. No other code decides these.

use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};
use ottla_protocol::Uuid;
use ottla_protocol::messages::PartitionChangeRecord;
use ottla_protocol::private_fields::LeadershipOffer;

use super::after_crash;
use super::leaders::{Leaders, TopicRules};
use super::most_data::{self, Among, Winner};
use super::reassignment;
use crate::image::{
    NO_LEADER, NO_LEADER_CHANGE, NO_RECOVERY_CHANGE, PartitionId, PartitionRegistration, RECOVERING,
};

/// Type of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ElectionKind {
    /// The first replica if it is in sync, otherwise like [`Self::Online`].
    Preferred,
    /// Keeps the current leader if it may continue. Otherwise elects the first replica in the ISR, preferring those on brokers that
    /// are not slow. If no replica is known to have all committed records, waits until all replicas are available and elects the
    /// one with the most data.
    Online,
    /// Like [`Self::Online`]. But if no in-sync replica is available, elects the available replica with the most data. The records
    /// that it lacks are lost.
    Unclean,
}

/// The intended new state of a partition. [`PartitionChange::build`] turns it into a record.
pub(super) struct PartitionChange<'a> {
    partition: &'a PartitionRegistration,
    id: PartitionId,
    rules: TopicRules,
    election: ElectionKind,
    /// The replica to which the leader transfers its leadership.
    successor: Option<i32>,
    isr: Vec<i32>,
    replicas: Vec<i32>,
    removing: Vec<i32>,
    adding: Vec<i32>,
    eligible: Vec<i32>,
    leader_recovery_state: i8,
    /// New directories of replicas by broker.
    directories: BTreeMap<i32, Uuid>,
    /// A broker that may have lost records which it acknowledged. It is not eligible (KIP-966).
    unclean_shutdown: Option<i32>,
    /// True if the replica on the broker `unclean_shutdown` is in a new log directory. It then does not count as the last known
    /// leader either.
    is_replaced: bool,
}

/// Result of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Elected {
    leader: i32,
    is_unclean: bool,
}

impl Elected {
    fn clean(leader: i32) -> Self {
        Self { leader, is_unclean: false }
    }

    fn unclean(leader: i32) -> Self {
        Self { leader, is_unclean: true }
    }
}

impl<'a> PartitionChange<'a> {
    /// Keeps the partition as it is, and only elects a leader if the current one cannot continue.
    pub(super) fn new(
        partition: &'a PartitionRegistration,
        id: PartitionId,
        rules: TopicRules,
    ) -> Self {
        Self {
            partition,
            id,
            rules,
            election: ElectionKind::Online,
            successor: None,
            isr: partition.isr.to_vec(),
            replicas: partition.replicas.to_vec(),
            removing: partition.removing_replicas.to_vec(),
            adding: partition.adding_replicas.to_vec(),
            eligible: partition.eligible_leader_replicas.to_vec(),
            leader_recovery_state: partition.leader_recovery_state,
            directories: BTreeMap::new(),
            unclean_shutdown: None,
            is_replaced: false,
        }
    }

    pub(super) fn election(mut self, election: ElectionKind) -> Self {
        self.election = election;
        self
    }

    /// Allows an unclean election if the topic's settings do.
    pub(super) fn election_by_rules(self) -> Self {
        match self.rules.unclean_elections {
            true => self.election(ElectionKind::Unclean),
            false => self,
        }
    }

    pub(super) fn isr(mut self, isr: Vec<i32>) -> Self {
        self.isr = isr;
        self
    }

    pub(super) fn without(mut self, broker: Option<i32>) -> Self {
        self.isr.retain(|id| Some(*id) != broker);
        self
    }

    pub(super) fn unclean_shutdown(mut self, broker: Option<i32>) -> Self {
        // A partition's only replica stays eligible, because no other replica can have more records.
        self.unclean_shutdown = if self.partition.replicas.len() > 1 { broker } else { None };
        self
    }

    /// The broker has lost the directory of its replica, and has created an empty replica in another directory.
    pub(super) fn replaced(mut self, broker: i32) -> Self {
        self.is_replaced = true;
        self.unclean_shutdown(Some(broker)).without(Some(broker))
    }

    /// Transfers the leadership to the successor that the leader has named, if that replica is available and either in sync or
    /// eligible. Otherwise nothing changes.
    pub(super) fn hand_over(mut self, offer: LeadershipOffer, leaders: &Leaders<'_>) -> Self {
        let leader = self.partition.leader;
        let successor = offer.successor;
        let is_in_sync = self.partition.isr.contains(&successor) && self.isr.contains(&successor);
        let is_eligible = self.eligible.contains(&successor) && self.isr == self.partition.isr;
        if successor == leader
            || !(is_in_sync || is_eligible)
            || !leaders.may_lead(self.partition, successor)
        {
            return self;
        }
        if !is_in_sync {
            // The other replicas may have uncommitted records that the successor lacks, so they must rejoin the ISR by fetching
            // from it.
            self.isr = vec![successor];
        }
        self.successor = Some(successor);
        let lacking = offer.lacks_records.then_some(leader);
        self.unclean_shutdown(lacking).without(lacking)
    }

    /// The eligible leader replicas lack records that the leader has acknowledged, so none of them may be elected.
    pub(super) fn without_eligible(mut self) -> Self {
        self.eligible.clear();
        self
    }

    pub(super) fn leader_recovery_state(mut self, state: i8) -> Self {
        self.leader_recovery_state = state;
        self
    }

    pub(super) fn directory(mut self, broker: i32, directory: Uuid) -> Self {
        self.directories.insert(broker, directory);
        self
    }

    pub(super) fn replicas(
        mut self,
        replicas: Vec<i32>,
        removing: Vec<i32>,
        adding: Vec<i32>,
    ) -> Self {
        (self.replicas, self.removing, self.adding) = (replicas, removing, adding);
        self
    }

    /// The record with the change, or `None` if nothing changes.
    pub(super) fn build(mut self, leaders: &Leaders<'_>) -> Option<PartitionChangeRecord> {
        let mut record = PartitionChangeRecord {
            topic_id: self.id.topic_id,
            partition_id: self.id.partition,
            ..Default::default()
        };
        // The epochs must not overflow, and one epoch must not have two leaders. So the last change that is possible before an
        // overflow leaves the partition without a leader.
        if self.partition.changes_left() <= 1 {
            record.leader = NO_LEADER;
            let is_due = self.partition.has_leader() && self.partition.changes_left() == 1;
            return is_due.then_some(record);
        }
        self.complete_reassignment(leaders);
        self.track_eligible();
        self.elect(leaders, &mut record);
        self.begin_epoch_where_replicas_leave(&mut record);
        self.record_eligible(&mut record);
        // If eligible leader replicas are disabled, the last replica stays in the ISR, unless it may have lost records.
        if record.isr.is_none()
            && (!self.isr.is_empty()
                || self.rules.eligible_leader_replicas
                || self.unclean_shutdown.is_some_and(|id| self.partition.isr.contains(&id))
                || planted(Plant::LastReplicaDropped))
            && self.isr != self.partition.isr
        {
            record.isr = Some(self.isr.clone());
        }
        self.begin_epoch_where_isr_shrinks(&mut record);
        self.record_last_known_leader(&mut record);
        self.record_assignment(leaders, &mut record);
        if self.leader_recovery_state != self.partition.leader_recovery_state {
            record.leader_recovery_state = self.leader_recovery_state;
        }
        is_change(&record).then_some(record)
    }

    /// Completes the reassignment if its new replicas are in sync. The old replicas are removed only if one of the remaining
    /// replicas is available, because a replica that is down may never return.
    fn complete_reassignment(&mut self, leaders: &Leaders<'_>) {
        let completed =
            reassignment::completed(&self.replicas, &self.removing, &self.adding, &self.isr);
        if let Some((replicas, isr)) = completed
            && isr.iter().any(|id| leaders.may_lead(self.partition, *id))
        {
            (self.replicas, self.isr) = (replicas, isr);
            self.removing.clear();
            self.adding.clear();
        }
    }

    /// A replica that leaves the ISR stays eligible while the ISR is smaller than min.insync.replicas.
    /// Nothing new is committed then, so it has all committed records (KIP-966). Replicas that a
    /// reassignment removed are not eligible; Kafka's controller keeps them in the list.
    fn track_eligible(&mut self) {
        if !self.rules.eligible_leader_replicas {
            // Eligible leader replicas are disabled. A partition that had no leader when they were disabled keeps its list of them
            // until it has a leader again.
            let replicas = &self.replicas;
            let unclean = self.unclean_shutdown;
            let is_kept = self.partition.isr.is_empty();
            self.eligible.retain(|id| is_kept && replicas.contains(id) && unclean != Some(*id));
            return;
        }
        if self.isr.len() >= self.rules.min_isr {
            self.eligible.clear();
            return;
        }
        let left = self.partition.isr.iter().filter(|id| !self.eligible.contains(id));
        let mut eligible: Vec<i32> = self.eligible.iter().chain(left).copied().collect();
        eligible.retain(|id| {
            self.replicas.contains(id)
                && !self.isr.contains(id)
                && self.unclean_shutdown != Some(*id)
        });
        // Sort the eligible replicas, because Kafka's controller writes them in this order.
        eligible.sort_unstable();
        self.eligible = eligible;
    }

    fn elect(&mut self, leaders: &Leaders<'_>, record: &mut PartitionChangeRecord) {
        let elected = self.find_leader(leaders);
        if elected.leader == self.partition.leader {
            return;
        }
        if let Some(only) = leaders.replaced_directory(self.partition, elected.leader) {
            self.directories.insert(elected.leader, only);
        }
        let is_outside = elected.leader != NO_LEADER
            && !elected.is_unclean
            && !self.isr.contains(&elected.leader);
        if is_outside || self.eligible.contains(&elected.leader) {
            self.isr = vec![elected.leader];
            self.eligible.retain(|id| *id != elected.leader);
        }
        record.leader = elected.leader;
        if elected.is_unclean {
            // No other replica is known to have the same records as the new leader.
            record.isr = Some(vec![elected.leader]);
            if self.partition.leader_recovery_state != RECOVERING
                && !planted(Plant::UncleanLeaderUnmarked)
            {
                record.leader_recovery_state = RECOVERING;
            }
        }
    }

    fn find_leader(&self, leaders: &Leaders<'_>) -> Elected {
        let is_valid = |id: i32| {
            let has_all =
                self.isr.contains(&id) || (self.isr.is_empty() && self.eligible.contains(&id));
            has_all && leaders.may_lead(self.partition, id)
        };
        let first = if self.election == ElectionKind::Preferred {
            self.replicas.first().copied()
        } else {
            None
        };
        let candidates = self.successor.or(first).into_iter().chain([self.partition.leader]);
        let quick = self.replicas.iter().copied().filter(|id| !leaders.is_slow(*id));
        let mut candidates = candidates.chain(quick).chain(self.replicas.iter().copied());
        if let Some(leader) = candidates.find(|id| is_valid(*id)) {
            // No logs need to be compared if the partition has had a leader until now. A broker that restarts leaves the ISR of
            // such a partition, and has caught up by the time it rejoins.
            if self.partition.has_leader() && !self.isr.is_empty() {
                return Elected::clean(leader);
            }
            let is_complete = |id: i32| self.isr.contains(&id) || self.eligible.contains(&id);
            return match after_crash::find(
                leaders,
                self.id,
                self.partition,
                &self.replicas,
                leader,
                is_complete,
            ) {
                Winner::Replica(leader) => Elected::clean(leader),
                Winner::Awaited | Winner::Nobody => Elected::clean(NO_LEADER),
            };
        }
        let among = match self.election {
            ElectionKind::Unclean => Among::Available,
            _ if self.is_any_replica_complete() => return Elected::clean(NO_LEADER),
            _ => Among::All,
        };
        match most_data::find(leaders, self.id, self.partition, &self.replicas, among) {
            Winner::Replica(leader) => Elected::unclean(leader),
            Winner::Awaited | Winner::Nobody => Elected::clean(NO_LEADER),
        }
    }

    /// Whether some replica is known to have all committed records after this change.
    fn is_any_replica_complete(&self) -> bool {
        let stays_as_last =
            |id: &i32| !self.rules.eligible_leader_replicas && self.unclean_shutdown != Some(*id);
        !self.isr.is_empty()
            || !self.eligible.is_empty()
            || self.partition.isr.iter().any(stays_as_last)
    }

    /// Starts a new leader epoch if replicas are removed, so that they notice their removal. A record that names a leader starts a
    /// new epoch, even if the leader stays the same.
    fn begin_epoch_where_replicas_leave(&self, record: &mut PartitionChangeRecord) {
        let leaves = |id: &i32| !self.replicas.contains(id);
        if record.leader == NO_LEADER_CHANGE && self.partition.replicas.iter().any(leaves) {
            record.leader = self.partition.leader;
        }
    }

    fn begin_epoch_where_isr_shrinks(&self, record: &mut PartitionChangeRecord) {
        let Some(isr) = &record.isr else { return };
        let leaves = |id: &i32| !isr.contains(id);
        if self.rules.epoch_on_isr_shrink
            && record.leader == NO_LEADER_CHANGE
            && self.partition.isr.iter().any(leaves)
        {
            record.leader = self.partition.leader;
        }
    }

    fn record_eligible(&mut self, record: &mut PartitionChangeRecord) {
        let is_unclean = record.isr.is_some();
        // From now on the leader may commit records that the eligible replicas lack, so they are no longer eligible.
        let min_isr = if self.rules.eligible_leader_replicas { self.rules.min_isr } else { 1 };
        if is_unclean || self.isr.len() >= min_isr {
            self.eligible.clear();
        }
        if self.eligible != self.partition.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(self.eligible.clone());
        }
    }

    /// Records the last known leader (KIP-966) when the ISR becomes empty, and clears it when there is a new leader.
    fn record_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.rules.eligible_leader_replicas {
            return;
        }
        let before = &self.partition.last_known_elr;
        let empties = record.isr.as_ref().is_some_and(Vec::is_empty);
        let leader = match record.leader {
            NO_LEADER_CHANGE => self.partition.leader,
            leader => leader,
        };
        let is_lost = |id: i32| self.is_replaced && self.unclean_shutdown == Some(id);
        if before.iter().copied().any(is_lost) {
            record.last_known_elr = Some(Vec::new());
        } else if empties && *before != [self.partition.leader] {
            record.last_known_elr = Some(vec![self.partition.leader]);
        } else if leader != NO_LEADER && !before.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn record_assignment(&self, leaders: &Leaders<'_>, record: &mut PartitionChangeRecord) {
        let before = self.partition;
        if !self.replicas.is_empty() {
            if self.rules.directories {
                let directory = |id: &i32| {
                    let reported = self.directories.get(id).copied();
                    let known = || before.directory(*id);
                    reported.or_else(known).unwrap_or_else(|| leaders.default_directory(*id))
                };
                let directories: Vec<Uuid> = self.replicas.iter().map(directory).collect();
                if directories[..] != before.directories[..] {
                    record.directories = Some(directories);
                }
            }
            if self.replicas != before.replicas {
                record.replicas = Some(self.replicas.clone());
            }
        }
        if self.removing != before.removing_replicas {
            record.removing_replicas = Some(self.removing.clone());
        }
        if self.adding != before.adding_replicas {
            record.adding_replicas = Some(self.adding.clone());
        }
    }
}

/// Whether the record changes anything.
fn is_change(record: &PartitionChangeRecord) -> bool {
    let lists = [
        &record.isr,
        &record.eligible_leader_replicas,
        &record.last_known_elr,
        &record.replicas,
        &record.removing_replicas,
        &record.adding_replicas,
    ];
    lists.iter().any(|list| list.is_some())
        || record.leader != NO_LEADER_CHANGE
        || record.leader_recovery_state != NO_RECOVERY_CHANGE
        || record.directories.is_some()
}
