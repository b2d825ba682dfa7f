//! The lag of groups: how far their committed offsets are behind the ends of their partitions. [`UnreadRecords::of`]
//! is the only rule for it: commands, the console and the metrics all use it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_trees::CollectTree;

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
    /// A share group's start offset, plus the finished records after it. Only Ottla's brokers report it.
    pub(super) finished: Option<i64>,
    /// The log start offset. `None` if the leader has not reported it.
    pub(super) log_start: Option<i64>,
    /// The count of removed records that the coordinator stores with the offset.
    pub(super) stored_removed: u64,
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

    /// Adds up the counts of some partitions, as far as they are known.
    pub fn total(counts: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
        combined(counts, i64::saturating_add)
    }

    /// The largest of some ages, as far as they are known.
    pub fn oldest(ages_ms: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
        combined(ages_ms, i64::max)
    }

    /// The offsets that retention or DeleteRecords has removed before a group committed or finished them. The coordinator has
    /// `stored` those below `first`, the group's committed or first unfinished offset. The others are still between that offset and
    /// the log start offset.
    ///
    /// A share group has `finished`, its start offset plus the finished records after it. Which of those were removed is unknown until a
    /// leader loads the queue, so the result is a lower bound.
    pub fn removed(stored: u64, first: i64, finished: Option<i64>, log_start: i64) -> i64 {
        let passed = match finished {
            _ if log_start <= first => 0,
            Some(finished) => log_start.saturating_sub(finished).max(1),
            None => log_start.saturating_sub(first),
        };
        passed.saturating_add_unsigned(stored)
    }
}

impl PartitionLag {
    pub(super) fn new(
        partition: TopicPartition,
        committed: Option<Committed>,
        member: Option<usize>,
    ) -> PartitionLag {
        PartitionLag {
            partition,
            committed,
            end: None,
            member,
            behind_ms: None,
            unfinished: None,
            finished: None,
            log_start: None,
            stored_removed: 0,
            next: None,
        }
    }

    pub(super) fn set_next(&mut self, next: Option<NextRecord>, now_ms: i64) {
        self.next = next;
        self.behind_ms = match self.unread() {
            Some(0) => Some(0),
            _ => self.records(now_ms).and_then(|records| records.age_ms),
        };
    }

    fn records(&self, now_ms: i64) -> Option<UnreadRecords> {
        let first = self.committed.as_ref()?.offset.max(self.log_start.unwrap_or(0));
        Some(UnreadRecords::of(first, self.end?, self.next, now_ms))
    }

    /// A number that grows by one with each record that the group commits or finishes.
    pub(super) fn position(&self) -> Option<i64> {
        self.finished.or(self.committed.as_ref().map(|committed| committed.offset))
    }

    /// The offsets of the partition, if the group has committed nothing in it. Whether the group has to read them depends on the
    /// `auto.offset.reset` of its consumers, which no broker knows. So the lag is unknown, unless the partition is empty.
    pub fn uncommitted(&self) -> Option<i64> {
        match self.committed {
            Some(_) => None,
            None => Some(self.end?.saturating_sub(self.log_start?).max(0)),
        }
    }

    /// The offsets that retention or DeleteRecords has removed before the group committed or finished them. The count stays after
    /// the group has moved on, unless its coordinator is Apache Kafka or Ottla before 0.6.0. `None` if it is unknown.
    pub fn removed_unread(&self) -> Option<i64> {
        let log_start = self.log_start?;
        let first = self.committed.as_ref().map_or(log_start, |committed| committed.offset);
        Some(UnreadRecords::removed(self.stored_removed, first, self.finished, log_start))
    }

    /// The offsets from the first record that the group has yet to read to the end. Unlike [`PartitionLag::lag`] it is
    /// never negative, and leaves out the markers, aborted and deleted records before that record. It also leaves out
    /// the records that a share group has finished. `None` if it is unknown.
    pub fn unread(&self) -> Option<i64> {
        if self.uncommitted() == Some(0) {
            return Some(0);
        }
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
        let mut all = self.offsets_and_ends(groups).await?;
        self.add_next_records(&mut all).await;
        Ok(all)
    }

    /// The committed offsets and the end offsets of each of these groups, in order.
    pub(super) async fn offsets_and_ends(
        &self,
        groups: &[GroupDescription],
    ) -> Result<Vec<Vec<PartitionLag>>> {
        let mut all = Vec::with_capacity(groups.len());
        let offsets =
            overlapped(groups.iter().map(|one| self.group_offsets(&one.group)).collect()).await;
        for (group, committed) in groups.iter().zip(offsets) {
            all.push(partitions_of(group, committed?));
        }
        // Read the end offsets last. Otherwise a busy group would seem to have committed beyond them.
        let partitions = all.iter().flatten().map(|row| row.partition.clone()).collect_set();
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

/// Combines the known values. The result is a lower bound if a value is unknown. A lower bound of 0 would be read as "nothing to
/// do", so it is returned as unknown.
fn combined(
    values: impl IntoIterator<Item = Option<i64>>,
    combine: fn(i64, i64) -> i64,
) -> Option<i64> {
    let mut has_unknown = false;
    let known = values.into_iter().inspect(|value| has_unknown |= value.is_none()).flatten();
    let result = known.reduce(combine)?;
    (result > 0 || !has_unknown).then_some(result)
}

fn partitions_of(
    group: &GroupDescription,
    mut committed: BTreeMap<TopicPartition, Committed>,
) -> Vec<PartitionLag> {
    let mut members = committed.keys().map(|one| (one.clone(), None)).collect_map();
    for (at, member) in group.members.iter().enumerate() {
        members.extend(member.assignment.iter().map(|one| (one.clone(), Some(at))));
    }
    let rows = members.into_iter().map(|(partition, member)| {
        let committed = committed.remove(&partition);
        PartitionLag::new(partition, committed, member)
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::UnreadRecords;

    #[test]
    fn a_single_removed_record_counts_also_before_finished_jobs() {
        assert_eq!(
            [9, 10, 11, 12].map(|start| UnreadRecords::removed(0, 10, None, start)),
            [0, 0, 1, 2]
        );
        assert_eq!(
            [0, 50, 95].map(|start| UnreadRecords::removed(0, 0, Some(90), start)),
            [0, 1, 5]
        );
    }
}
