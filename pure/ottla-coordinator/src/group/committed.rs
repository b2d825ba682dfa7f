//! Committed offsets of all groups of a shard (one partition of `__consumer_offsets`). Offsets of open transactions are kept apart.

use std::collections::{BTreeMap, BTreeSet};

use ottla_plant::{Plant, planted};
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// Position of the record in the shard's log. The later record wins.
    pub record_offset: i64,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
    /// The client has said that `leader_epoch` is that of the record before `offset`.
    pub has_reliable_epoch: bool,
    pub metadata: Str,
    pub commit_timestamp_ms: i64,
    /// Set if the client asked for a retention time, which only old versions of OffsetCommit can do.
    pub expire_timestamp_ms: Option<i64>,
    /// Id of the topic; zero if the record has none.
    pub topic_id: Uuid,
    /// The offsets that the group has passed after retention or DeleteRecords had removed their records. Each commit takes the
    /// count over from the previous one.
    pub removed_unread: u64,
}

impl CommittedOffset {
    /// The value of `removed_unread` for a commit of `next` that follows this one, while the partition begins at `log_start`.
    ///
    /// A negative commit gives up the group's position, and so passes all removed records. kafkajs commits -1 or -2 when its offset
    /// is out of range.
    pub(crate) fn removed_unread_at(&self, next: i64, log_start: i64) -> u64 {
        let next = if next < 0 { log_start } else { next };
        let passed =
            if self.offset < 0 { 0 } else { next.min(log_start).max(self.offset) - self.offset };
        self.removed_unread.saturating_add(passed.unsigned_abs())
    }
}

/// Log start offsets by topic id and partition. A commit needs those that are above the group's previous offsets.
pub type LogStartOffsets = BTreeMap<(Uuid, i32), i64>;

/// Offsets of one group, by topic and partition.
pub type TopicOffsets = BTreeMap<Str, BTreeMap<i32, CommittedOffset>>;

/// Offsets of many groups. Groups and topics without offsets are removed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GroupOffsets {
    groups: BTreeMap<Str, TopicOffsets>,
}

impl GroupOffsets {
    pub fn of_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.groups.get(group)
    }

    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Str, &TopicOffsets)> {
        self.groups.iter()
    }

    /// Copies the names of new groups and topics. A shared name would keep a whole request or log chunk in memory.
    fn put(
        &mut self,
        group: &Str,
        topic: &Str,
        partition: i32,
        offset: CommittedOffset,
    ) -> Option<CommittedOffset> {
        let known = self.groups.get_mut(group).and_then(|topics| topics.get_mut(topic));
        if let Some(partitions) = known {
            return partitions.insert(partition, offset);
        }
        let topics = self.groups.entry(group.detach()).or_default();
        topics.insert(topic.detach(), BTreeMap::from([(partition, offset)]));
        None
    }

    fn remove(&mut self, group: &str, topic: &str, partition: i32) -> Option<CommittedOffset> {
        let topics = self.groups.get_mut(group)?;
        let partitions = topics.get_mut(topic)?;
        let removed = partitions.remove(&partition);
        if partitions.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.groups.remove(group);
        }
        removed
    }
}

/// All offsets of a shard.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShardOffsets {
    committed: GroupOffsets,
    /// Number of committed offsets of each topic, by name and id. Counts are positive.
    topics: BTreeMap<(Str, Uuid), usize>,
    /// Offsets of open transactions, by producer id.
    pending: BTreeMap<i64, GroupOffsets>,
    /// Producers that have pending offsets, by group. No set is empty.
    open_transactions: BTreeMap<Str, BTreeSet<i64>>,
}

impl ShardOffsets {
    pub fn committed(&self) -> &GroupOffsets {
        &self.committed
    }

    /// Topics that have offsets, committed or in open transactions. The id is zero if the record has none.
    pub fn topics(&self) -> impl Iterator<Item = (Str, Uuid)> {
        let mut topics: BTreeSet<(Str, Uuid)> = self.topics.keys().cloned().collect_set();
        for (name, offsets) in self.pending().flat_map(|open| open.groups.values().flatten()) {
            topics.extend(offsets.values().map(|offset| (name.clone(), offset.topic_id)));
        }
        topics.into_iter()
    }

    pub fn pending(&self) -> impl Iterator<Item = &GroupOffsets> {
        self.pending.values()
    }

    /// Offsets of `group` in open transactions.
    pub fn pending_of_group(&self, group: &str) -> impl Iterator<Item = &TopicOffsets> {
        let producers = self.open_transactions.get(group).into_iter().flatten();
        producers.filter_map(|id| self.pending.get(id)).filter_map({
            let group = group.to_owned();
            move |offsets| offsets.of_group(&group)
        })
    }

    pub fn has_open_transactions(&self, group: &str) -> bool {
        self.open_transactions.contains_key(group)
    }

    pub fn is_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending_of_group(group)
            .any(|topics| topics.get(topic).is_some_and(|p| p.contains_key(&partition)))
    }

    pub(crate) fn commit(
        &mut self,
        group: &Str,
        topic: &Str,
        partition: i32,
        offset: CommittedOffset,
    ) {
        let topic_id = offset.topic_id;
        let former = self.committed.put(group, topic, partition, offset);
        let former_id = former.map(|former| former.topic_id);
        if former_id == Some(topic_id) {
            return;
        }
        *self.topics.entry((topic.detach(), topic_id)).or_default() += 1;
        if let Some(former_id) = former_id {
            self.discount(topic, former_id);
        }
    }

    fn discount(&mut self, topic: &str, topic_id: Uuid) {
        let key = (Str::copy_from(topic), topic_id);
        if let Some(count) = self.topics.get_mut(&key) {
            *count -= 1;
            if *count == 0 {
                self.topics.remove(&key);
            }
        }
    }

    pub(crate) fn commit_pending(
        &mut self,
        producer_id: i64,
        group: &Str,
        topic: &Str,
        partition: i32,
        offset: CommittedOffset,
    ) {
        self.pending.entry(producer_id).or_default().put(group, topic, partition, offset);
        self.open_transactions.entry(group.detach()).or_default().insert(producer_id);
    }

    /// A tombstone deletes the committed offset and all pending ones.
    pub(crate) fn remove(&mut self, group: &str, topic: &str, partition: i32) {
        if let Some(removed) = self.committed.remove(group, topic, partition) {
            self.discount(topic, removed.topic_id);
        }
        let Some(producers) = self.open_transactions.get_mut(group) else { return };
        producers.retain(|producer_id| {
            let Some(pending) = self.pending.get_mut(producer_id) else { return false };
            pending.remove(group, topic, partition);
            pending.of_group(group).is_some()
        });
        if producers.is_empty() {
            self.open_transactions.remove(group);
        }
    }

    /// Commits or drops the offsets of the producer's transaction. An offset that was committed later in the log stays.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, commit: bool) {
        let Some(pending) = self.pending.remove(&producer_id) else { return };
        for group in pending.groups.keys() {
            let Some(producers) = self.open_transactions.get_mut(group) else { continue };
            producers.remove(&producer_id);
            if producers.is_empty() {
                self.open_transactions.remove(group);
            }
        }
        if !commit && !planted(Plant::AbortedOffsetsCount) {
            return;
        }
        for (group, topics) in pending.groups {
            for (topic, partitions) in topics {
                for (partition, offset) in partitions {
                    let committed = self.committed.get(&group, &topic, partition);
                    if committed.is_none_or(|c| c.record_offset < offset.record_offset) {
                        self.commit(&group, &topic, partition, offset);
                    }
                }
            }
        }
    }
}
