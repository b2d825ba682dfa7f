//! The controller's invariants ("promises") about every partition, checked for each record that it writes.

use std::collections::BTreeMap;

use ottla_judge::Violation;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{
    MetadataImage, NO_LEADER, PartitionId, PartitionRegistration, RECOVERING,
};

/// The violations so far, and the state that is needed to detect more.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    pub(super) found: Vec<Violation>,
    /// Leader of each partition and leader epoch.
    leaders: BTreeMap<(PartitionId, i32), i32>,
    /// The length that each broker reports for all its logs.
    pub(super) log_ends: BTreeMap<i32, i64>,
    /// The broker that may have lost records, because it is registering after an unclean stop or reports a new directory.
    pub(super) suspect: Option<i32>,
    /// The brokers that the current decision fences. The record that fences a broker comes after the records that change its
    /// partitions.
    pub(super) being_fenced: Vec<i32>,
}

impl Invariants {
    pub(super) fn has_no_violations(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn broken(&mut self, promise: &'static str, text: String) {
        self.found.push(Violation { promise, text });
    }

    /// Checks one record, given the images before and after it.
    pub(super) fn check(
        &mut self,
        before: &MetadataImage,
        record: &MetadataRecord,
        after: &MetadataImage,
    ) {
        let MetadataRecord::PartitionChange(change) = record else { return };
        let id = PartitionId { topic_id: change.topic_id, partition: change.partition_id };
        let find = |image: &MetadataImage| {
            image.topics.partition(id.topic_id, id.partition).map(|found| (**found).clone())
        };
        let (Some(was), Some(is)) = (find(before), find(after)) else { return };
        self.one_leader_an_epoch(id, &is);
        self.lists(after, &was, &is);
        self.epochs(&was, &is);
        self.clean_leader(&was, &is);
        self.in_sync_is_up(before, &was, &is);
        self.reassigned(&was, &is);
        self.most_data(before, &was, &is);
        self.keeps_complete_replica(&was, &is);
    }

    /// Each leader epoch has only one leader (KIP-101).
    fn one_leader_an_epoch(&mut self, id: PartitionId, is: &PartitionRegistration) {
        if is.leader == NO_LEADER {
            return;
        }
        let leader = *self.leaders.entry((id, is.leader_epoch)).or_insert(is.leader);
        if leader != is.leader {
            self.broken("one-leader", format!("{leader} and {} in one epoch: {is:?}", is.leader));
        }
    }

    fn lists(
        &mut self,
        image: &MetadataImage,
        was: &PartitionRegistration,
        is: &PartitionRegistration,
    ) {
        let has_eligible = image.features.has_eligible_leader_replicas();
        let within = |list: &[i32]| list.iter().all(|id| is.replicas.contains(id));
        let leads = is.leader == NO_LEADER || is.isr.contains(&is.leader);
        let apart = is.eligible_leader_replicas.iter().all(|id| !is.isr.contains(id));
        let has_lost = was.isr.iter().all(|id| self.suspect == Some(*id));
        let is_kept = has_eligible || !is.isr.is_empty() || has_lost;
        let all = within(&is.isr) && within(&is.eligible_leader_replicas);
        if !(all && leads && apart && is_kept) {
            self.broken("in-sync", format!("{is:?}"));
        }
    }

    fn epochs(&mut self, was: &PartitionRegistration, is: &PartitionRegistration) {
        let begins = is.leader_epoch - was.leader_epoch;
        let moves = was.leader != is.leader;
        if is.partition_epoch != was.partition_epoch + 1
            || !(0..=1).contains(&begins)
            || (moves && begins != 1)
        {
            self.broken("epochs", format!("{was:?} {is:?}"));
        }
    }

    /// A new leader has all committed records, or is marked as recovering (KIP-704, KIP-966).
    fn clean_leader(&mut self, was: &PartitionRegistration, is: &PartitionRegistration) {
        if is.leader == was.leader || is.leader == NO_LEADER {
            return;
        }
        // Eligible leader replicas left the ISR when it was already too small to commit anything new, so they have all
        // committed records.
        let had_it =
            was.isr.contains(&is.leader) || was.eligible_leader_replicas.contains(&is.leader);
        let by_isr = was.leader != NO_LEADER && is.isr.contains(&is.leader);
        if !(had_it || by_isr || is.leader_recovery_state == RECOVERING) {
            self.broken("clean-leader", format!("{was:?} {is:?}"));
        }
    }

    /// An unclean election takes the available replica with the most data.
    fn most_data(
        &mut self,
        image: &MetadataImage,
        was: &PartitionRegistration,
        is: &PartitionRegistration,
    ) {
        if was.has_leader() || !is.has_leader() || was.may_lead(is.leader) {
            return;
        }
        let log_end = |id: &i32| self.log_ends.get(id).copied();
        let stays = |id: &&i32| image.brokers.is_active(**id) && !self.being_fenced.contains(id);
        let available = is.replicas.iter().filter(stays);
        if available.map(log_end).any(|other| other > log_end(&is.leader)) {
            self.broken("most-data", format!("{:?}: {was:?} {is:?}", self.log_ends));
        }
    }

    /// Replicas are removed only if one that stays has all committed records.
    fn keeps_complete_replica(&mut self, was: &PartitionRegistration, is: &PartitionRegistration) {
        let removes = was.replicas.iter().any(|id| !is.replicas.contains(id));
        let is_complete = |id: &i32| was.may_lead(*id) || (was.has_leader() && is.isr.contains(id));
        if removes && !is.replicas.iter().any(is_complete) {
            self.broken("last-replica", format!("{was:?} {is:?}"));
        }
    }

    /// Only active brokers are added to the ISR (KIP-841, KIP-903).
    fn in_sync_is_up(
        &mut self,
        image: &MetadataImage,
        was: &PartitionRegistration,
        is: &PartitionRegistration,
    ) {
        // A broker that returns is elected in the same decision that unfences it.
        if !was.has_leader() || !is.has_leader() {
            return;
        }
        let new = is.isr.iter().filter(|id| !was.isr.contains(id));
        let away: Vec<i32> = new.copied().filter(|id| !image.brokers.is_active(*id)).collect();
        if !away.is_empty() {
            self.broken("in-sync-is-up", format!("{away:?} are away: {was:?} {is:?}"));
        }
    }

    /// Old replicas are removed only when all new ones are in sync (KIP-455).
    fn reassigned(&mut self, was: &PartitionRegistration, is: &PartitionRegistration) {
        let completes = was.is_reassigning() && !is.is_reassigning();
        let taken_back = was.adding_replicas.iter().any(|id| !is.replicas.contains(id))
            || was.removing_replicas.iter().any(|id| is.replicas.contains(id));
        if completes && !taken_back && !is.replicas.iter().all(|id| is.isr.contains(id)) {
            self.broken("reassigned", format!("{was:?} {is:?}"));
        }
    }

    /// Checks that every failed broker has been dealt with once no timer is due.
    pub(super) fn rest(&mut self, image: &MetadataImage) {
        let has_eligible = image.features.has_eligible_leader_replicas();
        for topic in image.topics.iter() {
            for partition in topic.partitions.values() {
                let is_away = |id: &i32| !image.brokers.is_active(*id);
                let away = partition.isr.iter().filter(|id| is_away(id)).count();
                let stays = away == 0 || (!has_eligible && partition.isr.len() == 1);
                let led = partition.leader == NO_LEADER || !is_away(&partition.leader);
                let could = match partition.isr.is_empty() {
                    true => &partition.eligible_leader_replicas,
                    false => &partition.isr,
                };
                let has_it = |id: &i32| {
                    let broker = image.brokers.get(*id).filter(|broker| broker.is_active());
                    let directory = partition.directory(*id);
                    broker.zip(directory).is_some_and(|(broker, at)| broker.has_online_dir(at))
                };
                let idle = partition.has_leader() || !could.iter().any(has_it);
                if !(stays && led && idle) {
                    self.broken("failover", format!("{partition:?}"));
                }
            }
        }
    }
}
