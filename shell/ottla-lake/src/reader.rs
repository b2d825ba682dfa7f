//! Reads the committed records of one topic.
//!
//! A poll finds the end of each partition, and has the leader check the position and its epoch (KIP-320). The reads after it go up to
//! these ends. A partition that fails waits for the next poll, and holds up no other.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::copying::description::{POLICY, TOPICS, describe};
use ottla_client::copying::walk::offsets;
use ottla_client::cursor::{CursorEvent, Divergence};
use ottla_client::partition_reader::{ReadLimits, ReadStep};
use ottla_client::{Error, Isolation, OffsetSpec, TopicPartition};
use ottla_env::{Env, MonoTime};
use ottla_iceberg::pending::PendingRecords;
use ottla_iceberg::position::{PartitionPosition, TopicPosition};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::context::Lake;
use crate::cursor::{BatchReader, GapRule, TablePartition};
use crate::error::{LakeError, LakeResult};

pub(crate) struct TopicReader<'a, E: Env> {
    lake: &'a Lake<E>,
    name: &'a Str,
    partitions: Vec<TablePartition>,
    /// The position after the pending records.
    pub(crate) position: TopicPosition,
    pub(crate) pending: PendingRecords,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_life_ms: Option<i64>,
    /// The first error of a partition since the last poll began.
    pub(crate) obstacle: Option<Error>,
    described_at: Option<MonoTime>,
    missing_since: Option<MonoTime>,
    polled_ms: i64,
    has_backlog: bool,
}

impl<'a, E: Env> TopicReader<'a, E> {
    /// A position without partitions is that of a new table.
    pub(crate) fn new(lake: &'a Lake<E>, name: &'a Str, position: TopicPosition) -> Self {
        TopicReader {
            lake,
            name,
            partitions: Vec::new(),
            position,
            pending: PendingRecords::default(),
            tombstone_life_ms: None,
            obstacle: None,
            described_at: None,
            missing_since: None,
            polled_ms: 0,
            has_backlog: false,
        }
    }

    /// Checks the topic's identity, and finds its leaders and settings. It comes before each poll.
    pub(crate) async fn refresh(&mut self) -> LakeResult {
        self.find_leaders().await?;
        self.read_settings().await
    }

    pub(crate) async fn poll(&mut self) -> LakeResult {
        self.obstacle = None;
        self.polled_ms = self.lake.env.wall_ms();
        self.partitions.iter_mut().for_each(|partition| partition.is_available = false);
        // It does not wait, and gets at most one batch from each leader.
        let steps =
            self.take_steps(self.oldest_first(0..self.partitions.len()), 1, Duration::ZERO).await?;
        for (index, step) in &steps {
            if let Some(ends) = step.ends {
                self.partitions[*index].note_ends(ends, self.polled_ms);
            }
        }
        self.react_to_all(steps, self.pending.memory_bytes() + self.lake.memory.free_bytes())
    }

    /// Fetches once. In a backlog, only the partitions with the older records take part, so that all advance through time together.
    pub(crate) async fn read(&mut self) -> LakeResult {
        let mut wanted = self.oldest_first(self.unread_partitions());
        if self.has_backlog {
            wanted.truncate(wanted.len().div_ceil(2));
        }
        let before = self.position.offset_sum();
        let steps = self.take_steps(wanted.clone(), FETCH_BYTES, FETCH_WAIT).await?;
        // The ends of a poll hold for the reads after it. If the leader had its doubts then, the first read brings them.
        for (index, step) in steps.iter().filter(|(_, step)| step.was_checking) {
            if let Some(ends) = step.ends {
                self.partitions[*index].note_ends(ends, self.polled_ms);
            }
        }
        let bytes: usize = steps.iter().map(|(_, step)| step.bytes).sum();
        let has_checked = steps.iter().any(|(_, step)| step.has_checked);
        self.has_backlog = bytes >= PARTITION_BYTES as usize / 2;
        self.react_to_all(
            steps,
            self.pending.memory_bytes() + self.lake.memory.free_bytes().max(1),
        )?;
        if !has_checked && self.position.offset_sum() == before {
            for index in wanted {
                let doing = format!(
                    "a read of {} at offset {}",
                    self.partition(index),
                    self.position.partitions[index].offset
                );
                self.set_aside(index, Error::Timeout { doing, after: FETCH_WAIT })?;
            }
        }
        Ok(())
    }

    fn oldest_first(&self, indexes: impl Iterator<Item = usize>) -> Vec<usize> {
        let mut indexes = Vec::from_iter(indexes);
        indexes.sort_by_key(|index| self.partitions[*index].timestamp);
        indexes
    }

    /// Asks the leaders of these partitions, which share `max_bytes`. It sets the partitions aside whose leader does not answer.
    async fn take_steps(
        &mut self,
        wanted: Vec<usize>,
        max_bytes: i32,
        max_wait: Duration,
    ) -> LakeResult<Vec<(usize, ReadStep)>> {
        let mut all = Vec::from_iter(self.partitions.iter_mut().map(Some));
        let mut by_leader = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        for index in wanted {
            let partition = all[index].take().expect("no partition is wanted twice");
            partition.reader.cursor.set_compacted(self.tombstone_life_ms.is_some());
            by_leader.entry(partition.leader).or_default().extend([(index, &mut partition.reader)]);
        }
        let max_bytes = (max_bytes / by_leader.len().max(1) as i32).max(1);
        let partition_max_bytes = max_bytes.min(PARTITION_BYTES);
        let limits = ReadLimits {
            max_bytes,
            partition_max_bytes,
            max_wait,
            isolation: Isolation::ReadCommitted,
        };
        let client = &self.lake.client;
        let reads = by_leader.into_iter().map(async |(leader, (indexes, mut readers))| {
            (indexes, client.read_from(leader, &mut readers, limits).await)
        });
        let mut steps = Vec::new();
        for (indexes, outcome) in join_all(reads).await {
            match outcome {
                Ok(own) => steps.extend(indexes.into_iter().zip(own)),
                Err(error) => indexes
                    .into_iter()
                    .try_for_each(|index| self.set_aside(index, error.clone()))?,
            }
        }
        Ok(steps)
    }

    fn react_to_all(&mut self, steps: Vec<(usize, ReadStep)>, bytes_max: usize) -> LakeResult {
        for (index, ReadStep { event, .. }) in &steps {
            self.partitions[*index].is_available = matches!(
                event,
                CursorEvent::Batches(_) | CursorEvent::Checking | CursorEvent::Unproven { .. }
            );
        }
        self.partitions
            .iter_mut()
            .for_each(|one| one.was_ever_verified |= one.reader.cursor.is_verified());
        steps.into_iter().try_for_each(|(index, step)| self.react(index, step.event, bytes_max))?;
        if self.partitions.iter().all(|one| one.is_available) && !self.has_more() {
            self.position.caught_up_ms = self.polled_ms;
        }
        Ok(())
    }

    fn react(&mut self, index: usize, event: CursorEvent, bytes_max: usize) -> LakeResult {
        let partition = self.partition(index);
        let PartitionPosition { offset, first_end, .. } = self.position.partitions[index];
        let lacks =
            || format!("{partition} lacks records below offset {offset} that the table has");
        let damage = match event {
            CursorEvent::Checking => None,
            CursorEvent::Unproven { .. } => {
                tracing::warn!(
                    "{partition} lacks the leader epoch of its table, as after compaction and a move, or after a restore"
                );
                None
            }
            // This may be a copy of the table's cluster, with other records, and without some that the original still has.
            CursorEvent::Batches(_) | CursorEvent::Gap(_) if self.is_in_doubt() => None,
            CursorEvent::Batches(batches) => {
                let behind_ms = self.lake.env.wall_ms() - self.position.caught_up_ms;
                let mut reader = BatchReader {
                    index,
                    partition: &mut self.partitions[index],
                    topic: &mut self.position,
                    pending: &mut self.pending,
                    gaps: GapRule { tombstone_life_ms: self.tombstone_life_ms, behind_ms },
                };
                reader.take(batches, bytes_max).err()
            }
            CursorEvent::Gap(gap) => {
                self.partitions[index].reader.cursor.move_to(gap.end);
                self.position.partitions[index] =
                    PartitionPosition::at_start_of(gap.end..first_end);
                self.position.add_loss(index as i32, gap);
                None
            }
            CursorEvent::Doubt => {
                self.lake.client.forget(self.name);
                self.obstacle.get_or_insert_with(|| Error::Invalid(lacks()));
                None
            }
            CursorEvent::Divergence(Divergence::From(_)) => {
                return Err(self.other_history(&lacks()));
            }
            CursorEvent::Divergence(Divergence::OtherRecord(at)) => {
                return Err(self.other_history(&format!(
                    "{partition} has another record at offset {at} than the table"
                )));
            }
            CursorEvent::Rejected(code) => {
                return self.set_aside(index, self.partitions[index].reader.failure(code, None));
            }
            CursorEvent::Damaged(error) => Some(error),
        };
        let Some(damage) = damage else { return Ok(()) };
        let reader = &self.partitions[index].reader;
        self.set_aside(index, reader.failure(ErrorCode::CorruptMessage, Some(&damage.to_string())))
    }

    fn unread_partitions(&self) -> impl Iterator<Item = usize> {
        let is_in_doubt = self.is_in_doubt();
        (0..self.partitions.len()).filter(move |index| {
            let partition = &self.partitions[*index];
            partition.needs_fetch() && !(is_in_doubt && partition.reader.cursor.is_verified())
        })
    }

    pub(crate) fn has_more(&self) -> bool {
        self.unread_partitions().next().is_some()
    }

    /// A number that rises with each record that is read, and with each partition that is first compared.
    pub(crate) fn work_done(&self) -> i64 {
        self.position.offset_sum()
            + self.partitions.iter().filter(|one| one.was_ever_verified).count() as i64
    }

    /// While one partition is in doubt, the table takes no records from the others. This may be a copy of its cluster, and with one
    /// row from there, the table could not return to the original.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.partitions.iter().any(TablePartition::is_in_doubt)
    }

    /// Whether compaction has removed offsets during a pause that was a little longer than `delete.retention.ms`.
    pub(crate) fn was_barely_late(&self) -> bool {
        self.partitions.iter().any(|one| one.was_barely_late)
    }

    /// Whether a leader has let this client read.
    pub(crate) fn has_access(&self) -> bool {
        self.partitions.iter().any(|one| one.target.is_some())
    }

    /// The first partition that is not read up to the end that it had at the start.
    pub(crate) fn unfinished_partition(&self) -> Option<TopicPartition> {
        let is_finished = |(one, position): (&TablePartition, &PartitionPosition)| {
            one.was_ever_verified && one.target.is_some_and(|end| position.offset >= end)
        };
        self.partitions
            .iter()
            .zip(&self.position.partitions)
            .position(|pair| !is_finished(pair))
            .map(|index| self.partition(index))
    }

    /// The partition that an open transaction has held up the longest, and since when.
    pub(crate) fn open_transaction(&self) -> Option<(TopicPartition, i64)> {
        let held = self
            .partitions
            .iter()
            .enumerate()
            .filter_map(|(index, one)| Some((one.held_since_ms?, index)));
        held.min().map(|(since_ms, index)| (self.partition(index), since_ms))
    }

    /// The sum of the partitions' end offsets, as far as they are known.
    pub(crate) fn end_offsets(&self) -> i64 {
        self.partitions
            .iter()
            .zip(&self.position.partitions)
            .map(|(one, position)| one.high_watermark.max(position.offset))
            .sum()
    }

    async fn find_leaders(&mut self) -> LakeResult {
        let now = self.lake.env.now();
        let topic = match self.lake.client.topics(std::slice::from_ref(self.name), false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => None,
            cluster => cluster?.topic(self.name).cloned(),
        };
        let known = self.position.partitions.len();
        let fault = match topic {
            None => LakeError::Refused(
                "the topic has been deleted; its table stays as it is".to_owned(),
            ),
            Some(topic) if known > 0 && topic.id.to_string() != self.position.topic_id => self
                .other_history(&format!(
                    "the topic has the id {}, and the table is of {}",
                    topic.id, self.position.topic_id
                )),
            Some(topic) if topic.partitions.len() < known => self
                .other_history(&format!("the topic has fewer than the table's {known} partitions")),
            Some(topic) => {
                let count = topic.partitions.len();
                if known == 0 {
                    if let Some(index) = topic.partitions.iter().position(|one| one.leader < 0) {
                        let doing = format!("read {}", self.partition(index));
                        return Err(Error::answer(
                            ErrorCode::LeaderNotAvailable.code(),
                            doing,
                            None,
                        )
                        .into());
                    }
                    self.position = self.first_position(topic.id, count).await?;
                }
                self.missing_since = None;
                self.position.partitions.resize(count, PartitionPosition::at_start_of(0..0));
                for (index, one) in topic.partitions.iter().enumerate() {
                    if index == self.partitions.len() {
                        let stored = &self.position.partitions[index];
                        self.partitions.push(TablePartition::new(
                            self.partition(index),
                            topic.id,
                            stored,
                        ));
                    }
                    self.partitions[index].leader = one.leader;
                    self.partitions[index].reader.leader_epoch = one.leader_epoch;
                }
                return Ok(());
            }
        };
        // One broker's metadata may be out of date.
        self.lake.client.forget(self.name);
        if now.since(*self.missing_since.get_or_insert(now)) >= DOUBT {
            return Err(fault);
        }
        Err(Error::answer(
            ErrorCode::UnknownTopicId.code(),
            "find the table's topic".to_owned(),
            None,
        )
        .into())
    }

    async fn first_position(&self, id: Uuid, count: usize) -> LakeResult<TopicPosition> {
        let all = Vec::from_iter(0..count);
        let starts = self.list_offsets(&all, OffsetSpec::Earliest).await?;
        let ends = self.list_offsets(&all, OffsetSpec::Latest).await?;
        if let removed @ 1.. = starts.iter().sum::<i64>() {
            tracing::warn!(
                "the table of {} begins after {removed} offsets that the topic has already removed",
                self.name
            );
        }
        let partitions = starts
            .into_iter()
            .zip(ends)
            .map(|(start, end)| PartitionPosition::at_start_of(start..end))
            .collect();
        Ok(TopicPosition {
            topic_id: id.to_string(),
            partitions,
            caught_up_ms: self.lake.env.wall_ms(),
            ..TopicPosition::default()
        })
    }

    async fn read_settings(&mut self) -> LakeResult {
        const LIFE: &str = "delete.retention.ms";
        let now = self.lake.env.now();
        if self.described_at.is_none_or(|at| now.since(at) > SETTINGS_EVERY) {
            for settings in describe(
                &self.lake.client,
                TOPICS,
                std::slice::from_ref(self.name),
                Some(&[POLICY, LIFE]),
            )
            .await?
            {
                let settings = settings?;
                let life_ms =
                    settings.values.get(LIFE).and_then(|text| text.parse().ok()).unwrap_or(0);
                self.tombstone_life_ms = settings.has_policy("compact").then_some(life_ms);
            }
            self.described_at = Some(now);
        }
        Ok(())
    }

    fn set_aside(&mut self, index: usize, error: Error) -> LakeResult {
        self.partitions[index].is_available = false;
        self.partitions[index].reader.reconnect();
        self.lake.client.forget(self.name);
        if !error.is_retriable() {
            return Err(error.into());
        }
        self.obstacle.get_or_insert(error);
        Ok(())
    }

    fn other_history(&self, finding: &str) -> LakeError {
        LakeError::Refused(format!(
            "{finding}. So the topic was created again, restored or truncated (as by an unclean election), or this is another cluster. Its table stays as it is; choose another --to for a new one"
        ))
    }

    async fn list_offsets(&self, indexes: &[usize], spec: OffsetSpec) -> Result<Vec<i64>, Error> {
        let wanted = Vec::from_iter(indexes.iter().map(|index| self.partition(*index)));
        let found = offsets(&self.lake.client, &wanted, spec, Isolation::ReadUncommitted).await?;
        let missing = |of| {
            Error::answer(
                ErrorCode::OffsetNotAvailable.code(),
                format!("find an offset of {of}"),
                None,
            )
        };
        wanted
            .iter()
            .map(|of| {
                found.get(of).copied().filter(|offset| *offset >= 0).ok_or_else(|| missing(of))
            })
            .collect()
    }

    fn partition(&self, index: usize) -> TopicPartition {
        TopicPartition::new(self.name.clone(), index as i32)
    }
}

const FETCH_WAIT: Duration = Duration::from_secs(1);
const FETCH_BYTES: i32 = 4 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
const SETTINGS_EVERY: Duration = Duration::from_secs(60);
/// A table stops only if the cluster contradicts it for so long.
const DOUBT: Duration = Duration::from_secs(3);
