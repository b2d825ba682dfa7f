//! Reads records from partitions that are assigned by hand or by a group. Keeps positions, commits offsets and applies
//! the isolation level.
//!
//! [`Consumer::poll`] makes all decisions. Between polls only heartbeats and fetches run, with at most one fetch per
//! broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_cursor::LogPosition;
use ottla_env::{Env, MonoTime};
use ottla_protocol::Str;
use ottla_protocol::records::{RecordFingerprint, TimestampType};
use ottla_trees::CollectTree;
use tokio::sync::{Notify, mpsc};

use crate::assignor::Assignor;
use crate::client::{Client, Lane};
use crate::error::{Error, Result};
use crate::offsets::{
    self, Committed, CommittedReader, Committer, ConsumedOffsets, Isolation, OffsetSpec,
};
use crate::topic_partition::TopicPartition;

pub(crate) mod decode;
mod heartbeat;
mod membership;
mod coordinated;
mod assigned_partition;
mod group_protocol;
mod fetch;
mod reading;

pub use group_protocol::GroupProtocol;

use assigned_partition::AssignedPartition;
use coordinated::WantedTopics;
use group_protocol::GroupMembership;

/// The settings of a [`Consumer`].
#[derive(Debug, Clone)]
pub struct ConsumerOptions {
    /// The group in which offsets are committed. Needed to subscribe.
    pub group: Option<Str>,
    /// Makes this a static member: it keeps its partitions during a short absence.
    pub group_instance_id: Option<Str>,
    /// Where to begin if there is no committed offset, or if its record was deleted. With `None` that is an error.
    ///
    /// If an unclean election or a restore has removed records that were read, the consumer logs a warning, and goes on at the
    /// first offset that differs (KIP-320). With `None` it fails with OFFSET_OUT_OF_RANGE instead.
    pub reset: Option<OffsetSpec>,
    /// Whether records of open and aborted transactions are returned (`isolation.level`).
    pub isolation: Isolation,
    /// Interval of automatic commits. They cover the records that earlier polls returned.
    /// Leaving the group also commits.
    pub auto_commit: Option<Duration>,
    /// The coordinator removes a member that sends no heartbeat for this long. Only for [`GroupProtocol::Classic`].
    pub session_timeout: Duration,
    /// The time between two heartbeats. Only for [`GroupProtocol::Classic`].
    pub heartbeat_interval: Duration,
    /// Time that the other members wait for this one in a rebalance. Also the longest time allowed between polls.
    pub rebalance_timeout: Duration,
    /// Supported assignors, in order of preference.
    pub assignors: Vec<Assignor>,
    /// A broker delays its response until it has this many bytes, or until `fetch_max_wait` has passed.
    pub fetch_min_bytes: i32,
    /// The maximum number of bytes in one fetch response. A larger first batch is still returned.
    pub fetch_max_bytes: i32,
    /// The maximum number of bytes of one partition in a fetch response (`max.partition.fetch.bytes`).
    pub partition_max_bytes: i32,
    /// The longest time that a broker waits for `fetch_min_bytes`.
    pub fetch_max_wait: Duration,
    /// The maximum number of records that one poll returns.
    pub poll_records_max: usize,
    /// The consumer's rack (`client.rack`), for the assignor of its group. Empty if it has none. Records always come from leaders.
    pub rack: Str,
}

impl Default for ConsumerOptions {
    fn default() -> ConsumerOptions {
        ConsumerOptions {
            group: None,
            group_instance_id: None,
            reset: Some(OffsetSpec::Latest),
            isolation: Isolation::ReadUncommitted,
            auto_commit: Some(Duration::from_secs(5)),
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(300),
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            fetch_max_wait: Duration::from_millis(500),
            poll_records_max: 500,
            rack: Str::default(),
        }
    }
}

/// A record that was read. Key and value share the memory of the fetched batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The name of the topic.
    pub topic: Str,
    /// The partition's number in its topic, from 0.
    pub partition: i32,
    /// The record's offset in its partition.
    pub offset: i64,
    /// In milliseconds since 1970; -1 if the record has none.
    pub timestamp: i64,
    /// Whether the producer or the broker set `timestamp`.
    pub timestamp_type: TimestampType,
    /// The epoch of the leader that appended the record.
    pub leader_epoch: i32,
    /// `None` is a null key, which differs from an empty one.
    pub key: Option<Bytes>,
    /// `None` is a null value. In a compacted topic that is a tombstone, which deletes the key.
    pub value: Option<Bytes>,
    /// Names and values, in order. A name may occur more than once.
    pub headers: Vec<(Str, Option<Bytes>)>,
}

impl ConsumedRecord {
    /// Tells this record from others that have had its offset, before a restore or an unclean election.
    #[doc(hidden)]
    pub fn fingerprint(&self) -> RecordFingerprint {
        RecordFingerprint::new(
            self.timestamp,
            self.key.as_deref(),
            self.value.as_deref(),
            &self.headers,
        )
    }
}

/// Reads records from one cluster.
pub struct Consumer<E: Env> {
    client: Client<E>,
    options: ConsumerOptions,
    fetch_lane: Lane,
    assigned: BTreeMap<TopicPartition, AssignedPartition>,
    protocol: GroupProtocol,
    membership: Option<GroupMembership<E>>,
    /// Brokers with a fetch in progress.
    fetching: BTreeSet<i32>,
    answers: mpsc::UnboundedReceiver<fetch::FetchResult>,
    answer_sender: mpsc::UnboundedSender<fetch::FetchResult>,
    /// Notified when the heartbeats report a new status.
    wake: Arc<Notify>,
    next_commit: MonoTime,
    /// Partition at which the last poll stopped. The next poll begins after it, so that every partition gets its turn.
    last_partition: Option<TopicPartition>,
    /// Whether the consumer ignores a divergence that no batch confirms.
    needs_proof: bool,
}

impl<E: Env> Consumer<E> {
    /// Creates a consumer without any partitions.
    pub fn new(client: Client<E>, options: ConsumerOptions) -> Consumer<E> {
        let (answer_sender, answers) = mpsc::unbounded_channel();
        Consumer {
            fetch_lane: client.new_lane(),
            next_commit: client.env().now() + options.auto_commit.unwrap_or_default(),
            client,
            options,
            assigned: BTreeMap::new(),
            protocol: GroupProtocol::default(),
            membership: None,
            fetching: BTreeSet::new(),
            answers,
            answer_sender,
            wake: Arc::new(Notify::new()),
            last_partition: None,
            needs_proof: true,
        }
    }

    /// Also acts on a divergence that no batch confirms. That suits a reader which keeps a state: it may hold records that the log has lost.
    #[doc(hidden)]
    #[must_use]
    pub fn with_unproven_divergences(mut self) -> Consumer<E> {
        self.needs_proof = false;
        self
    }

    /// Uses this protocol for the next subscription. The default is [`GroupProtocol::Classic`].
    #[must_use]
    pub fn with_protocol(mut self, protocol: GroupProtocol) -> Consumer<E> {
        self.protocol = protocol;
        self
    }

    /// Reads these partitions, without joining the group. They begin at the group's committed offsets, or where `reset`
    /// says.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = TopicPartition>) {
        let wanted: BTreeSet<TopicPartition> = partitions.collect_set();
        self.membership = None;
        self.set_assigned(&wanted);
    }

    /// Reads these topics together with the other members of the group.
    ///
    /// # Errors
    /// If no group is configured.
    pub fn subscribe(&mut self, topics: impl IntoIterator<Item = Str>) -> Result<()> {
        let topics: BTreeSet<Str> = topics.collect_set();
        self.join(WantedTopics::Named(topics.into_iter().collect()))
    }

    /// Reads all topics whose whole name matches a regular expression in RE2's syntax, together with the other members
    /// of the group. The coordinator evaluates it, also for topics that are created later.
    ///
    /// # Errors
    /// If no group is configured, or the protocol is not [`GroupProtocol::Consumer`].
    pub fn subscribe_pattern(&mut self, pattern: impl Into<Str>) -> Result<()> {
        self.join(WantedTopics::Matching(pattern.into()))
    }

    fn join(&mut self, topics: WantedTopics) -> Result<()> {
        let Some(group) = self.options.group.clone() else {
            return Err(Error::Invalid("a subscription needs a group".to_owned()));
        };
        if let Some(membership) = &self.membership
            && membership.subscribe(&topics)
        {
            return Ok(());
        }
        let client = self.client.clone();
        let wake = self.wake.clone();
        let joined =
            GroupMembership::join(client, &self.options, &self.protocol, group, topics, wake)?;
        self.membership = Some(joined);
        Ok(())
    }

    /// The partitions that are read at present.
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.assigned.keys()
    }

    /// The member id, and the generation (or member epoch) in which the group last assigned partitions to it. Empty and
    /// -1 without a membership.
    pub fn membership(&self) -> (Str, i32) {
        let since = self.membership.as_ref().map_or(-1, GroupMembership::owned_since);
        (self.committer().member_id, since)
    }

    /// The next offset to read; `None` while it is unknown.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.assigned.get(partition)?.offset()
    }

    /// The next offset to read, with the facts by which a later reader recognizes the log.
    #[doc(hidden)]
    pub fn log_position(&self, partition: &TopicPartition) -> Option<LogPosition> {
        Some(*self.assigned.get(partition)?.cursor.as_ref()?.position())
    }

    /// The end of a partition as of the last fetch: the last stable offset with `read_committed`, otherwise the high
    /// watermark.
    pub fn end_offset(&self, partition: &TopicPartition) -> Option<i64> {
        let state = self.assigned.get(partition)?;
        let end = match self.options.isolation {
            Isolation::ReadCommitted => state.last_stable_offset,
            Isolation::ReadUncommitted => state.high_watermark,
        };
        (end >= 0).then_some(end)
    }

    /// The first offset of the partition's oldest open transaction, if the latest fetch has shown one.
    pub fn open_transaction_offset(&self, partition: &TopicPartition) -> Option<i64> {
        let state = self.assigned.get(partition)?;
        (0..state.high_watermark)
            .contains(&state.last_stable_offset)
            .then_some(state.last_stable_offset)
    }

    /// The partitions whose leader cannot read the next records, from its disk or from its tier. The consumer retries them.
    pub fn unreadable(&self) -> impl Iterator<Item = &TopicPartition> {
        self.assigned.iter().filter(|(_, state)| state.is_unreadable).map(|(at, _)| at)
    }

    /// Continues at an offset.
    ///
    /// # Errors
    /// If the partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) -> Result<()> {
        self.state_of(partition)?.seek_to_offset(offset);
        Ok(())
    }

    /// Continues at a result of [`Consumer::log_position`].
    ///
    /// # Errors
    /// If the partition is not assigned.
    #[doc(hidden)]
    pub fn seek_to_position(
        &mut self,
        partition: &TopicPartition,
        position: LogPosition,
    ) -> Result<()> {
        self.state_of(partition)?.seek(position);
        Ok(())
    }

    /// Continues at the earliest or latest offset, or at a time. The next poll finds the offset.
    ///
    /// # Errors
    /// If the partition is not assigned.
    pub fn seek_to(&mut self, partition: &TopicPartition, spec: OffsetSpec) -> Result<()> {
        self.state_of(partition)?.reset(spec);
        Ok(())
    }

    /// Stops reading a partition until [`Consumer::resume`].
    ///
    /// # Errors
    /// If the partition is not assigned.
    pub fn pause(&mut self, partition: &TopicPartition) -> Result<()> {
        self.state_of(partition)?.paused = true;
        Ok(())
    }

    /// Continues to read a paused partition.
    ///
    /// # Errors
    /// If the partition is not assigned.
    pub fn resume(&mut self, partition: &TopicPartition) -> Result<()> {
        self.state_of(partition)?.paused = false;
        Ok(())
    }

    /// Commits the positions: all records that polls have returned.
    ///
    /// # Errors
    /// The error that the coordinator returns. ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID and REBALANCE_IN_PROGRESS mean that other
    /// members may read these partitions already: poll again.
    pub async fn commit(&mut self) -> Result<()> {
        let offsets = self.uncommitted();
        self.commit_offsets(&offsets).await?;
        for (partition, committed) in offsets {
            if let Some(state) = self.assigned.get_mut(&partition) {
                state.committed = Some(committed.offset);
            }
        }
        Ok(())
    }

    /// Commits these offsets. Each is the offset of the next record to read.
    ///
    /// # Errors
    /// Those of [`Consumer::commit`].
    pub async fn commit_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let group = self.group()?;
        let lane = self.membership.as_ref().map_or(Lane::default(), GroupMembership::lane);
        let mut backoff = self.client.backoff();
        loop {
            // Heartbeats may raise the member's epoch between two attempts.
            let committer = self.committer();
            match offsets::commit(&self.client, &group, lane, &committer, offsets).await {
                Ok(()) => return Ok(()),
                // This error counts as retriable, but only a poll can resolve it.
                Err(error)
                    if error.code() == Some(ottla_protocol::ErrorCode::RebalanceInProgress) =>
                {
                    return Err(error);
                }
                Err(error) if error.code() == Some(ottla_protocol::ErrorCode::StaleMemberEpoch) => {
                    self.membership.iter().for_each(GroupMembership::refresh);
                    backoff.wait_anyway(error).await?;
                }
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// The positions for [`crate::OpenTransaction::commit_offsets`]: all records that polls have returned. If the
    /// transaction is not committed, continue with [`Consumer::rewind`].
    ///
    /// # Errors
    /// If no group is configured, or automatic commits are on: those would commit records of aborted transactions.
    pub fn consumed_offsets(&self) -> Result<ConsumedOffsets> {
        if self.options.auto_commit.is_some() {
            let text =
                "offsets cannot be committed with transactions while automatic commits are on";
            return Err(Error::Invalid(text.to_owned()));
        }
        let group = self.group()?;
        let committer = self.committer();
        Ok(ConsumedOffsets { group, committer, offsets: self.uncommitted() })
    }

    /// Continues at the group's committed offsets.
    pub fn rewind(&mut self) {
        self.assigned.values_mut().for_each(AssignedPartition::rewind);
    }

    /// Reads the group's committed offsets in these partitions.
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Committed>> {
        let is_stable = self.reads_committed();
        let reader = CommittedReader { is_stable, ..CommittedReader::default() };
        offsets::committed(&self.client, &self.group()?, Some(partitions), &reader).await
    }

    /// Leaves the group. Commits first, if automatic commits are on.
    ///
    /// # Errors
    /// If the commit failed. The consumer has left the group anyway.
    pub async fn close(mut self) -> Result<()> {
        let committed = if self.options.auto_commit.is_some() && self.options.group.is_some() {
            self.commit().await
        } else {
            Ok(())
        };
        if let Some(membership) = &mut self.membership {
            membership.leave().await;
        }
        committed
    }

    fn group(&self) -> Result<Str> {
        let missing = || {
            Error::Invalid("committed offsets need a group: set the consumer's group".to_owned())
        };
        self.options.group.clone().ok_or_else(missing)
    }

    fn committer(&self) -> Committer {
        self.membership.as_ref().map_or_else(Committer::default, GroupMembership::committer)
    }

    fn reads_committed(&self) -> bool {
        self.options.isolation == Isolation::ReadCommitted
    }

    fn state_of(&mut self, partition: &TopicPartition) -> Result<&mut AssignedPartition> {
        let not_assigned = || Error::Invalid(format!("{partition} is not assigned"));
        self.assigned.get_mut(partition).ok_or_else(not_assigned)
    }

    /// Positions that have changed since they were last committed.
    fn uncommitted(&self) -> BTreeMap<TopicPartition, Committed> {
        let moved = self.assigned.iter().filter_map(|(partition, state)| {
            let LogPosition { offset, epoch, .. } = *state.cursor.as_ref()?.position();
            let committed = Committed { offset, leader_epoch: epoch, metadata: Str::default() };
            (state.committed != Some(offset)).then(|| (partition.clone(), committed))
        });
        moved.collect()
    }

    /// Removes partitions that are not wanted, adds the missing ones, and keeps the positions of the rest.
    fn set_assigned(&mut self, wanted: &BTreeSet<TopicPartition>) {
        self.assigned.retain(|partition, _| wanted.contains(partition));
        for partition in wanted {
            self.assigned.entry(partition.clone()).or_insert_with(AssignedPartition::new);
        }
    }
}

impl<E: Env> Drop for Consumer<E> {
    fn drop(&mut self) {
        self.client.close_lane(self.fetch_lane);
    }
}
