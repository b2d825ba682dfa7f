//! A model of the replicas' logs. It knows which replicas have all committed records, which the controller can only
//! infer.

use std::collections::BTreeMap;

use crate::image::{MetadataImage, PartitionId, PartitionRegistration};
use crate::log_report::{LogExtent, LogHistory, LogReport};

/// The leader epoch of each record, and a number that no other record has.
type ModelLog = Vec<(i32, usize)>;

#[derive(Debug, Default)]
pub(super) struct ModelLogs {
    logs: BTreeMap<(PartitionId, i32), ModelLog>,
    committed: BTreeMap<PartitionId, ModelLog>,
    /// Each replica's own high watermark.
    watermarks: BTreeMap<(PartitionId, i32), usize>,
    written: usize,
}

impl ModelLogs {
    fn log(&self, id: PartitionId, broker: i32) -> &[(i32, usize)] {
        self.logs.get(&(id, broker)).map_or(&[], Vec::as_slice)
    }

    fn is_complete(&self, id: PartitionId, broker: i32) -> bool {
        self.committed.get(&id).is_none_or(|committed| self.log(id, broker).starts_with(committed))
    }

    pub(super) fn append(&mut self, id: PartitionId, partition: &PartitionRegistration) {
        self.written += 1;
        let log = self.logs.entry((id, partition.leader)).or_default();
        log.push((partition.leader_epoch, self.written));
    }

    /// The in-sync replicas copy the leader's log. If the ISR is large enough, that commits the whole log, including records of
    /// earlier epochs. The followers learn the new high watermark only with the next call.
    pub(super) fn copy(
        &mut self,
        id: PartitionId,
        partition: &PartitionRegistration,
        min_isr: usize,
    ) {
        for follower in &partition.isr {
            self.catch_up(id, partition.leader, *follower);
        }
        if partition.isr.len() >= min_isr.min(partition.replicas.len()) {
            let log = self.log(id, partition.leader).to_vec();
            self.watermarks.insert((id, partition.leader), log.len());
            self.committed.insert(id, log);
        }
    }

    pub(super) fn catch_up(&mut self, id: PartitionId, leader: i32, follower: i32) {
        self.logs.insert((id, follower), self.log(id, leader).to_vec());
        self.watermarks.insert((id, follower), self.watermark(id, leader));
    }

    fn watermark(&self, id: PartitionId, broker: i32) -> usize {
        self.watermarks.get(&(id, broker)).copied().unwrap_or(0).min(self.log(id, broker).len())
    }

    /// Whether two replicas have different records at one offset.
    pub(super) fn differ(&self, id: PartitionId, replicas: &[i32]) -> bool {
        let logs = || replicas.iter().map(|at| self.log(id, *at));
        let longest = logs().max_by_key(|log| log.len()).unwrap();
        !logs().all(|log| longest.starts_with(log))
    }

    fn extent(&self, id: PartitionId, broker: i32) -> LogExtent {
        let log = self.log(id, broker);
        let mut epochs: Vec<(i32, i64)> = log.iter().map(|(epoch, _)| *epoch).zip(0..).collect();
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        let log_end = log.len() as i64;
        LogExtent {
            last_epoch: log.last().map_or(-1, |(epoch, _)| *epoch),
            log_start: 0,
            log_end,
            has_gap: false,
            history: Some(LogHistory::new(&epochs, self.watermark(id, broker) as i64, log_end)),
        }
    }

    /// Truncates each log of the broker to `quarters` quarters of its length. Committed records that no replica has any more are
    /// lost.
    pub(super) fn lose(&mut self, image: &MetadataImage, broker: i32, quarters: usize) {
        for (key, log) in self.logs.iter_mut().filter(|((_, at), _)| *at == broker) {
            log.truncate(log.len() * quarters / 4);
            self.watermarks.entry(*key).and_modify(|known| *known = log.len().min(*known));
        }
        for id in self.committed.keys().copied().collect::<Vec<_>>() {
            let replicas = &image.topics.partition(id.topic_id, id.partition).unwrap().replicas;
            if !replicas.iter().any(|replica| self.is_complete(id, *replica)) {
                self.committed.remove(&id);
            }
        }
    }

    pub(super) fn reports(&self, image: &MetadataImage, broker: i32) -> Vec<LogReport> {
        let report = |id: PartitionId| {
            let partition = image.topics.partition(id.topic_id, id.partition)?;
            let log = Some(self.extent(id, broker));
            let report = LogReport { id, leader_epoch: partition.leader_epoch, log };
            partition.replicas.contains(&broker).then_some(report)
        };
        image.topics.without_leader().filter_map(report).collect()
    }

    /// Checks one partition change, and deletes the logs of removed replicas. No change may remove the last replica that has all
    /// committed records. A new leader must have all committed records. The only exception is when `may_lose` is set, and either no
    /// available replica has them all or the logs differ.
    pub(super) fn follow(
        &mut self,
        image: &MetadataImage,
        id: PartitionId,
        [before, after]: [&PartitionRegistration; 2],
        may_lose: bool,
    ) {
        self.logs.retain(|(at, broker), _| *at != id || after.replicas.contains(broker));
        self.watermarks.retain(|key, _| self.logs.contains_key(key));
        let complete: Vec<i32> =
            after.replicas.iter().copied().filter(|at| self.is_complete(id, *at)).collect();
        assert!(!complete.is_empty(), "the last complete replica is gone: {before:?} {after:?}");
        if after.leader == before.leader || !after.has_leader() || complete.contains(&after.leader)
        {
            return;
        }
        let is_available = |at: &i32| *at != before.leader && image.brokers.is_active(*at);
        assert!(
            may_lose && (!complete.iter().any(is_available) || self.differ(id, &after.replicas)),
            "{complete:?} have more than the new leader: {before:?} {after:?}"
        );
        self.committed.remove(&id);
    }

    /// Replicas that are in sync or eligible have all committed records.
    pub(super) fn check(&self, image: &MetadataImage) {
        for id in self.committed.keys() {
            let partition = image.topics.partition(id.topic_id, id.partition).unwrap();
            let mut trusted = partition.replicas.iter().filter(|at| partition.may_lead(**at));
            assert!(trusted.all(|at| self.is_complete(*id, *at)), "{partition:?} {self:?}");
        }
    }
}
