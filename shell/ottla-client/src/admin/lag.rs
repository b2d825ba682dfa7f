//! The lag of groups: how far their committed offsets are behind the ends of their partitions.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;

use super::overlap::overlapped;
use super::{Admin, GroupDescription};
use crate::error::Result;
use crate::offsets::{Committed, Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

/// A partition in which a group has committed an offset, or which one of its members reads.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    pub partition: TopicPartition,
    pub committed: Option<Committed>,
    /// The high watermark. `None` if the partition is gone, or has no leader that answers.
    pub end: Option<i64>,
    /// Index in [`GroupDescription::members`].
    pub member: Option<usize>,
    /// The age of the first record that the group has not read, or 0 without one. Only a survey of groups asks for it,
    /// and only Ottla's brokers tell it.
    pub behind_ms: Option<i64>,
    /// The lag of a share group, which may have finished records after its start offset.
    pub(super) unfinished: Option<i64>,
}

impl PartitionLag {
    pub(super) fn new(
        partition: TopicPartition,
        committed: Option<Committed>,
        member: Option<usize>,
    ) -> PartitionLag {
        PartitionLag { partition, committed, end: None, member, behind_ms: None, unfinished: None }
    }

    /// Like [`PartitionLag::lag`], but never negative, and without the records that a share group has finished.
    pub fn unread(&self) -> Option<i64> {
        self.unfinished.or(self.lag()).map(|lag| lag.max(0))
    }

    /// False if records are unread and their age is unknown.
    pub fn is_timed(&self) -> bool {
        self.behind_ms.is_some() || self.unread().is_none()
    }

    /// Offsets between the committed one and the end. Negative if the group has committed an offset past the end.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed.as_ref()?.offset))
    }
}

impl<E: Env> Admin<E> {
    /// The partitions of each of these groups, in order. Each leader is asked once, however many groups there are.
    ///
    /// # Errors
    /// The answer of a group's coordinator.
    pub async fn group_lags(&self, groups: &[GroupDescription]) -> Result<Vec<Vec<PartitionLag>>> {
        let mut all = Vec::with_capacity(groups.len());
        let offsets =
            overlapped(groups.iter().map(|one| self.group_offsets(&one.group)).collect()).await;
        for (group, committed) in groups.iter().zip(offsets) {
            all.push(partitions_of(group, committed?));
        }
        // The ends come last. Otherwise a busy group would seem to be ahead of them.
        let partitions = all.iter().flatten().map(|row| row.partition.clone()).collect();
        let ends = self.known_ends(partitions).await?;
        for row in all.iter_mut().flatten() {
            row.end = ends.get(&row.partition).copied();
        }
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
