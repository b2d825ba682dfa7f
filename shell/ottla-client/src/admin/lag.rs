//! The lag of groups: how far their committed offsets are behind the ends of their partitions. [`UnreadRecords::of`]
//! is the only rule for it: commands, the console and the metrics all use it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;

use super::overlap::overlapped;
use super::{Admin, GroupDescription};
use crate::error::Result;
use crate::extensions::NextRecord;
use crate::offsets::{Committed, Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

/// A partition in which a group has committed an offset, or which one of its members reads.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The partition that the other fields describe.
    pub partition: TopicPartition,
    /// The group's committed offset. `None` if it has not committed one in this partition.
    pub committed: Option<Committed>,
    /// The high watermark. `None` if the partition is gone, or has no leader that answers.
    pub end: Option<i64>,
    /// Index in [`GroupDescription::members`].
    pub member: Option<usize>,
    /// The age of the first record that the group has not read, or 0 without one. Only Ottla's brokers report it.
    pub behind_ms: Option<i64>,
    /// The lag of a share group, which may have finished records after its start offset.
    pub(super) unfinished: Option<i64>,
    /// The first unread record. `None` if the leader has not reported it.
    next: Option<NextRecord>,
}

/// The records of a partition that a group has yet to read.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnreadRecords {
    /// The number of offsets from the first unread record to the end of the partition.
    pub count: i64,
    /// The age of the first unread record, or 0 if there is none. `None` if the age is unknown.
    pub age_ms: Option<i64>,
}

impl UnreadRecords {
    /// Computes the unread records of a partition. `next` is the first unread record as the leader has reported it, and `end` is
    /// the high watermark.
    pub fn of(committed: i64, end: i64, next: Option<NextRecord>, now_ms: i64) -> UnreadRecords {
        let (first, timestamp) = match next {
            Some(NextRecord::At { offset, timestamp }) => (offset.max(committed), timestamp),
            Some(NextRecord::Nothing) => (end, -1),
            None => (committed, -1),
        };
        let count = end.saturating_sub(first).max(0);
        let age_ms = match timestamp {
            _ if count == 0 => Some(0),
            0.. => Some(now_ms.saturating_sub(timestamp).max(0)),
            _ => None,
        };
        UnreadRecords { count, age_ms }
    }
}

impl PartitionLag {
    pub(super) fn new(
        partition: TopicPartition,
        committed: Option<Committed>,
        member: Option<usize>,
    ) -> PartitionLag {
        let (end, behind_ms, unfinished, next) = Default::default();
        PartitionLag { partition, committed, end, member, behind_ms, unfinished, next }
    }

    pub(super) fn set_next(&mut self, next: Option<NextRecord>, now_ms: i64) {
        self.next = next;
        self.behind_ms = match self.unread() {
            Some(0) => Some(0),
            _ => self.records(now_ms).and_then(|records| records.age_ms),
        };
    }

    fn records(&self, now_ms: i64) -> Option<UnreadRecords> {
        Some(UnreadRecords::of(self.committed.as_ref()?.offset, self.end?, self.next, now_ms))
    }

    /// The offsets from the first record that the group has yet to read to the end. Unlike [`PartitionLag::lag`] it is
    /// never negative, and leaves out the markers, aborted and deleted records before that record. It also leaves out
    /// the records that a share group has finished.
    pub fn unread(&self) -> Option<i64> {
        self.records(0).map(|records| records.count).into_iter().chain(self.unfinished).min()
    }

    /// False if records are unread and their age is unknown.
    pub fn is_timed(&self) -> bool {
        self.behind_ms.is_some() || self.unread().is_none()
    }

    /// Offsets between the committed one and the end, as Kafka's tools show them. Negative if the group has committed an offset past the end.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed.as_ref()?.offset))
    }
}

impl<E: Env> Admin<E> {
    /// The partitions of each of these groups, in order. Each leader is asked once, however many groups there are.
    ///
    /// # Errors
    /// The error that a group's coordinator returns.
    pub async fn group_lags(&self, groups: &[GroupDescription]) -> Result<Vec<Vec<PartitionLag>>> {
        let mut all = Vec::with_capacity(groups.len());
        let offsets =
            overlapped(groups.iter().map(|one| self.group_offsets(&one.group)).collect()).await;
        for (group, committed) in groups.iter().zip(offsets) {
            all.push(partitions_of(group, committed?));
        }
        // Read the end offsets last. Otherwise a busy group would seem to have committed beyond them.
        let partitions = all.iter().flatten().map(|row| row.partition.clone()).collect();
        let ends = self.known_ends(partitions).await?;
        for row in all.iter_mut().flatten() {
            row.end = ends.get(&row.partition).copied();
        }
        self.add_next_records(&mut all).await;
        Ok(all)
    }

    async fn known_ends(
        &self,
        partitions: BTreeSet<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let mut topics: Vec<_> = partitions.iter().map(|one| one.topic.clone()).collect();
        topics.dedup();
        let cluster = self.client.metadata(Some(&topics)).await?;
        let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
        for one in partitions {
            if let Some((leader, _)) = cluster.leader(&one.topic, one.partition) {
                by_leader.entry(leader).or_default().push((one, OffsetSpec::Latest));
            }
        }
        let mut ends = BTreeMap::new();
        for wanted in by_leader.values() {
            // A broker that fails must not hide the partitions of the others.
            let found = self.list_offsets(wanted, Isolation::ReadUncommitted).await;
            ends.extend(found.into_iter().flatten().map(|(one, found)| (one, found.offset)));
        }
        Ok(ends)
    }
}

fn partitions_of(
    group: &GroupDescription,
    mut committed: BTreeMap<TopicPartition, Committed>,
) -> Vec<PartitionLag> {
    let mut members: BTreeMap<_, _> = committed.keys().map(|one| (one.clone(), None)).collect();
    for (at, member) in group.members.iter().enumerate() {
        members.extend(member.assignment.iter().map(|one| (one.clone(), Some(at))));
    }
    let rows = members.into_iter().map(|(partition, member)| {
        let committed = committed.remove(&partition);
        PartitionLag::new(partition, committed, member)
    });
    rows.collect()
}
