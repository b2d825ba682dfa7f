//! Reads the committed records of one topic.
//!
//! A poll finds the end of each partition, and has the leader check the position and its epoch (KIP-320). The reads after it go up to
//! these ends. A partition that fails waits for the next poll, and holds up no other.

use std::time::Duration;

use ottla_client::copying::description::{POLICY, TOPICS, describe};
use ottla_client::copying::walk::offsets;
use ottla_client::{Error, Isolation, OffsetSpec, TopicPartition};
use ottla_env::{Env, MonoTime};
use ottla_iceberg::pending::PendingRecords;
use ottla_iceberg::position::{PartitionPosition, TopicPosition};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::context::Lake;
use crate::cursor::{BatchReader, GapRule, PartitionCursor, ReadFault};
use crate::error::{LakeError, LakeResult};
use crate::fetcher::{FETCH_WAIT, FetchKind, PARTITION_BYTES, TopicFetcher, WantedPartition};

pub(crate) struct TopicReader<'a, E: Env> {
    lake: &'a Lake<E>,
    name: &'a Str,
    fetcher: TopicFetcher<'a, E>,
    cursors: Vec<PartitionCursor>,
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
            fetcher: TopicFetcher {
                client: &lake.client,
                turns: &lake.leader_turns,
                name,
                id: Uuid::default(),
                leaders: Vec::new(),
            },
            cursors: Vec::new(),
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
        self.cursors.iter_mut().for_each(|cursor| cursor.is_available = false);
        let mut all = Vec::from_iter(0..self.cursors.len());
        all.sort_by_key(|index| self.cursors[*index].timestamp);
        let answers = self.fetcher.fetch(self.wanted(&all, FetchKind::Poll), FetchKind::Poll).await;
        let mut verified = Vec::new();
        let mut rejected = Vec::new();
        for (index, answer) in answers {
            match answer {
                Ok((answer, session))
                    if answer.diverging_epoch.end_offset >= 0
                        && self.tombstone_life_ms.is_some() =>
                {
                    let cursor = &mut self.cursors[index];
                    cursor.set_unavailable();
                    cursor.session = Some(session);
                    cursor.diverges_at = Some(answer.diverging_epoch.end_offset);
                    tracing::warn!(
                        "{}-{index} lacks the leader epoch of its table, as after compaction and a move, or after a restore",
                        self.name
                    );
                }
                Ok((answer, _)) if answer.diverging_epoch.end_offset >= 0 => rejected.push(index),
                Ok((answer, session)) => {
                    let cursor = &mut self.cursors[index];
                    cursor.accept_poll(
                        &self.position.partitions[index],
                        &answer,
                        session,
                        self.polled_ms,
                    );
                    if cursor.is_verified {
                        verified.push((index, answer));
                    }
                }
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    rejected.push(index)
                }
                Err(error) => self.set_aside(index, error)?,
            }
        }
        if !rejected.is_empty() {
            self.explain_rejections(&rejected).await?;
        }
        let bytes_max = self.pending.memory_bytes() + self.lake.memory.free_bytes();
        for (index, answer) in verified {
            self.take(index, &answer, bytes_max, false)?;
        }
        self.note_if_caught_up();
        Ok(())
    }

    /// Fetches once. In a backlog, only the partitions with the older records take part, so that all advance through time together.
    pub(crate) async fn read(&mut self) -> LakeResult {
        let mut wanted = Vec::from_iter(self.unread_partitions());
        wanted.sort_by_key(|index| self.cursors[*index].timestamp);
        if self.has_backlog {
            wanted.truncate(wanted.len().div_ceil(2));
        }
        let state = |reader: &Self| {
            (
                reader.position.offset_sum(),
                reader.cursors.iter().filter(|cursor| cursor.is_verified).count(),
            )
        };
        let before = state(self);
        let answers =
            self.fetcher.fetch(self.wanted(&wanted, FetchKind::Read), FetchKind::Read).await;
        let bytes: usize = answers
            .iter()
            .filter_map(|(_, answer)| Some(answer.as_ref().ok()?.0.records.as_ref()?.len()))
            .sum();
        let bytes_max = self.pending.memory_bytes() + self.lake.memory.free_bytes().max(1);
        for (index, answer) in answers {
            match answer {
                Ok((answer, session))
                    if answer.diverging_epoch.end_offset >= 0
                        || self.cursors[index].session.as_ref() != Some(&session) =>
                {
                    self.cursors[index].set_unavailable()
                }
                Ok((answer, _)) => self.take(index, &answer, bytes_max, bytes == 0)?,
                Err(error) => self.set_aside(index, error)?,
            }
        }
        if state(self) == before {
            for index in wanted {
                let doing = format!(
                    "a read of {} at offset {}",
                    self.partition(index),
                    self.position.partitions[index].offset
                );
                self.set_aside(index, Error::Timeout { doing, after: FETCH_WAIT })?;
            }
        }
        self.has_backlog = bytes >= PARTITION_BYTES as usize / 2;
        self.note_if_caught_up();
        Ok(())
    }

    fn take(
        &mut self,
        index: usize,
        answer: &PartitionData,
        bytes_max: usize,
        is_response_empty: bool,
    ) -> LakeResult {
        if !is_response_empty && answer.records.as_ref().is_none_or(|records| records.is_empty()) {
            return Ok(());
        }
        let only_compares = self
            .cursors
            .iter()
            .enumerate()
            .any(|(other, cursor)| other != index && cursor.is_in_doubt());
        let gaps = GapRule {
            tombstone_life_ms: self.tombstone_life_ms,
            behind_ms: self.lake.env.wall_ms() - self.position.caught_up_ms,
        };
        let offset = self.position.partitions[index].offset;
        let end = self.cursors[index].last_stable_offset.min(answer.last_stable_offset);
        let mut batches = BatchReader {
            index,
            cursor: &mut self.cursors[index],
            topic: &mut self.position,
            pending: &mut self.pending,
            gaps,
            only_compares,
        };
        if is_response_empty && gaps.tombstone_life_ms.is_some() && end == offset {
            // No batch is left to compare. The position never moves for an empty response, which does not prove that records are gone.
            batches.cursor.set_verified();
        }
        match batches.take(answer, bytes_max) {
            Ok(()) => Ok(()),
            Err(ReadFault::OtherRecord(at)) => Err(self.other_history(&format!(
                "{} has another record at offset {at} than the table",
                self.partition(index)
            ))),
            Err(ReadFault::Damaged(error)) => {
                let doing = format!("read {} after offset {offset}", self.partition(index));
                self.set_aside(
                    index,
                    Error::answer(
                        ErrorCode::CorruptMessage.code(),
                        doing,
                        Some(&error.to_string()),
                    ),
                )
            }
        }
    }

    fn unread_partitions(&self) -> impl Iterator<Item = usize> {
        let is_in_doubt = self.is_in_doubt();
        (0..self.cursors.len()).filter(move |index| {
            let cursor = &self.cursors[*index];
            cursor.needs_fetch(&self.position.partitions[*index])
                && !(is_in_doubt && cursor.is_verified)
        })
    }

    pub(crate) fn has_more(&self) -> bool {
        self.unread_partitions().next().is_some()
    }

    /// A number that rises with each record that is read, and with each partition that is first compared.
    pub(crate) fn work_done(&self) -> i64 {
        self.position.offset_sum()
            + self.cursors.iter().filter(|cursor| cursor.was_ever_verified).count() as i64
    }

    /// While one partition is in doubt, the table takes no records from the others. This may be a copy of its cluster, and with one
    /// row from there, the table could not return to the original.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.cursors.iter().any(PartitionCursor::is_in_doubt)
    }

    /// Whether a leader has let this client read.
    pub(crate) fn has_access(&self) -> bool {
        self.cursors.iter().any(|cursor| cursor.target.is_some())
    }

    /// The first partition that is not read up to the end that it had at the start.
    pub(crate) fn unfinished_partition(&self) -> Option<TopicPartition> {
        let is_finished = |(cursor, position): (&PartitionCursor, &PartitionPosition)| {
            cursor.was_ever_verified && cursor.target.is_some_and(|end| position.offset >= end)
        };
        self.cursors
            .iter()
            .zip(&self.position.partitions)
            .position(|pair| !is_finished(pair))
            .map(|index| self.partition(index))
    }

    /// The partition that an open transaction has held up the longest, and since when.
    pub(crate) fn open_transaction(&self) -> Option<(TopicPartition, i64)> {
        let held = self
            .cursors
            .iter()
            .enumerate()
            .filter_map(|(index, cursor)| Some((cursor.held_since_ms?, index)));
        held.min().map(|(since_ms, index)| (self.partition(index), since_ms))
    }

    /// The sum of the partitions' end offsets, as far as they are known.
    pub(crate) fn end_offsets(&self) -> i64 {
        self.cursors
            .iter()
            .zip(&self.position.partitions)
            .map(|(cursor, position)| cursor.high_watermark.max(position.offset))
            .sum()
    }

    fn note_if_caught_up(&mut self) {
        if self.cursors.iter().all(|cursor| cursor.is_available) && !self.has_more() {
            self.position.caught_up_ms = self.polled_ms;
        }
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
                        return Err(self
                            .fetcher
                            .failure(index, ErrorCode::LeaderNotAvailable.code())
                            .into());
                    }
                    self.position = self.first_position(topic.id, count).await?;
                }
                self.missing_since = None;
                self.fetcher.id = topic.id;
                self.fetcher.leaders =
                    topic.partitions.iter().map(|one| (one.leader, one.leader_epoch)).collect();
                self.position.partitions.resize(count, PartitionPosition::at_start_of(0..0));
                self.cursors.resize_with(count, PartitionCursor::default);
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

    /// Retention has passed these positions, or the logs have lost records that the table has.
    async fn explain_rejections(&mut self, rejected: &[usize]) -> LakeResult {
        self.lake.client.forget(self.name);
        let starts = self.list_offsets(rejected, OffsetSpec::Earliest).await?;
        let now = self.lake.env.now();
        let mut removed = Vec::new();
        for (index, start) in rejected.iter().copied().zip(starts) {
            let position = self.position.partitions[index];
            if position.offset < start {
                removed.push((index, start));
                self.cursors[index].set_unavailable();
                self.cursors[index].rejected_since = None;
                continue;
            }
            // A leader that has been replaced has a short log too, until it is fenced.
            let doubt = if self.fetcher.leaders[index].1 < position.epoch {
                OLD_LEADER_DOUBT
            } else {
                DOUBT
            };
            let finding = format!(
                "{} lacks records below offset {} that the table has",
                self.partition(index),
                position.offset
            );
            if now.since(*self.cursors[index].rejected_since.get_or_insert(now)) >= doubt {
                return Err(self.other_history(&finding));
            }
            self.cursors[index].set_unavailable();
            self.obstacle.get_or_insert(Error::Invalid(finding));
        }
        // A copy of the cluster may have removed records that the original still has.
        if !self.is_in_doubt() {
            for (index, start) in removed {
                let PartitionPosition { offset, first_end, .. } = self.position.partitions[index];
                self.position.add_loss(index as i32, offset..start);
                self.position.partitions[index] = PartitionPosition::at_start_of(start..first_end);
            }
        }
        Ok(())
    }

    fn set_aside(&mut self, index: usize, error: Error) -> LakeResult {
        self.cursors[index].set_unavailable();
        self.cursors[index].rejected_since = None;
        self.lake.client.forget(self.name);
        if !error.is_retriable() && error.code() != Some(ErrorCode::OffsetOutOfRange) {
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

    fn wanted(&self, indexes: &[usize], kind: FetchKind) -> Vec<WantedPartition> {
        Vec::from_iter(indexes.iter().map(|&index| {
            let position = &self.position.partitions[index];
            let offset = if kind == FetchKind::Poll {
                position.offset
            } else {
                self.cursors[index].fetch_offset(position)
            };
            let last_epoch =
                if self.cursors[index].diverges_at.is_some() { -1 } else { position.epoch };
            WantedPartition { index, offset, last_epoch }
        }))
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

const SETTINGS_EVERY: Duration = Duration::from_secs(60);
/// A table stops only if the cluster contradicts it for so long.
const DOUBT: Duration = Duration::from_secs(3);
const OLD_LEADER_DOUBT: Duration = Duration::from_secs(30);
