//! A consumer's fetches, and its reactions to gaps and divergences. Each leader gets one request at a time, in a task of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_cursor::{CursorEvent, CursorStep, Divergence, LogPosition};
use ottla_env::{Env, compile_once};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_response::PartitionData;

use super::Consumer;
use super::decode::FetchedRecords;
use crate::client::Target;
use crate::error::{Error, Result};
use crate::fetching::{FetchAnswers, FetchPlan, PartitionFetch};
use crate::offsets::{Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

/// Result of a fetch request.
pub(super) struct FetchResult {
    leader: i32,
    requested: Vec<PartitionFetch>,
    outcome: Result<FetchAnswers>,
}

impl<E: Env> Consumer<E> {
    /// Fetches all partitions again at once, without waiting for the leaders that have been asked already.
    #[doc(hidden)]
    pub fn fetch_again(&mut self) {
        for state in self.assigned.values_mut() {
            state.in_flight = false;
            state.not_before = Default::default();
        }
    }

    /// Sends a fetch to each leader that has none in progress.
    pub(super) fn start_fetches(&mut self) {
        let now = self.client.env().now();
        // The cached metadata is good enough: if a leader has moved, the fetch response says so.
        let cluster = self.client.cluster();
        let mut by_leader: BTreeMap<i32, Vec<PartitionFetch>> = BTreeMap::new();
        let mut leaderless = Vec::new();
        // Partitions that still have buffered records are left out of this fetch. They will need a fetch soon, so this one must not
        // wait at the broker.
        let mut soon = BTreeSet::new();
        for (partition, state) in &self.assigned {
            let leader = || cluster.leader(&partition.topic, partition.partition);
            if state.holds_records() {
                soon.extend(leader().map(|(leader, _)| leader));
            }
            let Some(cursor) = &state.cursor else { continue };
            if !state.needs_leader(now) || state.fetched.is_some() {
                continue;
            }
            let Some((leader, leader_epoch)) = leader() else {
                leaderless.push(partition.clone());
                continue;
            };
            if let CursorStep::Fetch(point) = cursor.next_step(leader_epoch)
                && !self.fetching.contains(&leader)
            {
                by_leader.entry(leader).or_default().push(PartitionFetch {
                    partition: partition.clone(),
                    topic_id: cluster.topics[&partition.topic].id,
                    leader_epoch,
                    point,
                    max_bytes: self.options.partition_max_bytes,
                });
            }
        }
        leaderless.iter().for_each(|partition| self.try_later(partition));
        for (leader, partitions) in by_leader {
            let max_wait =
                if soon.contains(&leader) { Duration::ZERO } else { self.options.fetch_max_wait };
            self.spawn_fetch(leader, partitions, max_wait);
        }
    }

    fn spawn_fetch(&mut self, leader: i32, partitions: Vec<PartitionFetch>, max_wait: Duration) {
        assert!(self.fetching.insert(leader), "a broker has at most one fetch of a consumer");
        self.set_in_flight(&partitions, true);
        let plan = FetchPlan {
            partitions,
            max_bytes: self.options.fetch_max_bytes,
            min_bytes: self.options.fetch_min_bytes,
            max_wait,
            isolation: self.options.isolation,
        };
        let client = self.client.clone();
        let lane = self.fetch_lane;
        let answers = self.answer_sender.clone();
        drop(self.client.env().spawn("fetch", async move {
            let outcome = client.fetch((Target::Broker(leader), lane), &plan).await;
            if answers.send(FetchResult { leader, requested: plan.partitions, outcome }).is_err() {
                // The consumer was dropped, perhaps before this request opened its connection.
                client.close_lane(lane);
            }
        }));
    }

    fn set_in_flight(&mut self, partitions: &[PartitionFetch], in_flight: bool) {
        for one in partitions {
            if let Some(state) = self.assigned.get_mut(&one.partition) {
                state.in_flight = in_flight;
            }
        }
    }

    pub(super) fn take_answer(
        &mut self,
        FetchResult { leader, requested, outcome }: FetchResult,
    ) -> Result<()> {
        self.fetching.remove(&leader);
        self.set_in_flight(&requested, false);
        match outcome {
            Ok(answers) => {
                let mut answered =
                    requested.iter().zip(answers).filter_map(|(one, answer)| Some((one, answer?)));
                answered.try_for_each(|(one, answer)| self.take_partition(one, answer))
            }
            Err(error) if error.is_retriable() => {
                requested.iter().for_each(|one| self.try_later(&one.partition));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn take_partition(
        &mut self,
        requested: &PartitionFetch,
        mut answer: PartitionData,
    ) -> Result<()> {
        let partition = &requested.partition;
        let Some(state) = self.assigned.get_mut(partition) else { return Ok(()) };
        let Some(cursor) = &mut state.cursor else { return Ok(()) };
        // The position has changed since the request was sent, so this response is outdated.
        if cursor.next_step(requested.leader_epoch) != CursorStep::Fetch(requested.point)
            || state.fetched.is_some()
        {
            return Ok(());
        }
        let position = *cursor.position();
        let is_out_of_range = answer.error_code == ErrorCode::OffsetOutOfRange.code();
        // A committed offset may have an epoch that this log has never had, for example if it was copied from another cluster.
        if is_out_of_range && state.topic_id.is_none() && position.epoch > requested.leader_epoch {
            state.seek(LogPosition::at(position.offset));
            return Ok(());
        }
        if (answer.error_code == 0 || is_out_of_range) && !requested.topic_id.is_zero() {
            if position.offset > 0 && state.topic_id.is_some_and(|id| id != requested.topic_id) {
                // All records of the new topic are new to this consumer.
                let spec = self.options.reset.map(|spec| {
                    if spec == OffsetSpec::Latest { OffsetSpec::Earliest } else { spec }
                });
                return self.reset(partition, spec, "its topic was deleted and created again");
            }
            state.topic_id = Some(requested.topic_id);
        }
        // An offset that was not reached by reading may lie beyond the log, although the log has lost nothing.
        if is_out_of_range && position.epoch < 0 {
            return self.reset(partition, self.options.reset, OUT_OF_RANGE);
        }
        if self.options.isolation == Isolation::ReadUncommitted {
            answer.aborted_transactions = None;
        }
        match cursor.accept(
            requested.point,
            &answer,
            self.client.leader_view(requested.leader_epoch),
        ) {
            CursorEvent::Batches(batches) => {
                state.high_watermark = answer.high_watermark;
                state.last_stable_offset = answer.last_stable_offset;
                state.is_unreadable &=
                    batches.is_empty() && position.offset < answer.last_stable_offset;
                if !batches.is_empty() {
                    state.fetched = Some(FetchedRecords::new(
                        partition.topic.clone(),
                        partition.partition,
                        batches,
                    ));
                }
                Ok(())
            }
            event => self.react(partition, event),
        }
    }

    /// Finds out why leaders have rejected positions as out of range.
    pub(super) async fn locate_positions(&mut self) -> Result<()> {
        let now = self.client.env().now();
        let mut partitions = Vec::new();
        let mut cursors = Vec::new();
        for (partition, state) in &mut self.assigned {
            if state.needs_leader(now)
                && let Some(cursor) = &mut state.cursor
                && cursor.next_step(-1) == CursorStep::FindBounds
                && let Some((_, epoch)) =
                    self.client.cluster().leader(&partition.topic, partition.partition)
            {
                partitions.push(partition.clone());
                cursors.push((partition, epoch, cursor));
            }
        }
        if cursors.is_empty() {
            return Ok(());
        }
        match compile_once(self.client.look_up_for(cursors)).await {
            Ok(events) => partitions
                .iter()
                .zip(events)
                .try_for_each(|(partition, event)| self.react(partition, event)),
            Err(error) if error.is_retriable() => {
                partitions.iter().for_each(|partition| self.try_later(partition));
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    fn react(&mut self, partition: &TopicPartition, event: CursorEvent) -> Result<()> {
        let Some(state) = self.assigned.get_mut(partition) else { return Ok(()) };
        let Some(cursor) = &mut state.cursor else { return Ok(()) };
        let offset = cursor.position().offset;
        match event {
            CursorEvent::Batches(_) | CursorEvent::Checking => {}
            CursorEvent::Doubt => {
                self.client.forget(&partition.topic);
                state.not_before =
                    self.client.env().now() + self.client.options().retry_backoff_max;
            }
            CursorEvent::Gap(_) => return self.reset(partition, self.options.reset, OUT_OF_RANGE),
            // The log has no record there that the consumer could miss.
            CursorEvent::Unproven { .. } if self.needs_proof => {}
            CursorEvent::Unproven { from: common, .. }
            | CursorEvent::Divergence(Divergence::From(common) | Divergence::OtherRecord(common)) =>
            {
                let cause = format!(
                    "its log was truncated, as by an unclean election or a restore, and no longer has the records at offsets {common} to {}",
                    offset - 1
                );
                if self.options.reset.is_none() {
                    return self.reset(partition, None, &cause);
                }
                tracing::warn!("{partition} goes on at offset {common}: {cause}");
                cursor.move_to(common);
                state.committed = None;
            }
            CursorEvent::Rejected(code) if code.is_retriable() => {
                state.is_unreadable |= code == ErrorCode::KafkaStorageError;
                self.try_later(partition);
            }
            CursorEvent::Rejected(code) => {
                return Err(Error::answer(code.code(), format!("fetch {partition}"), None));
            }
            CursorEvent::Damaged(error) => return Err(damaged(partition, offset, &error)),
        }
        Ok(())
    }

    /// Gives up a position. Without a place to go on at, that is an error, as it is in Kafka's consumer.
    fn reset(
        &mut self,
        partition: &TopicPartition,
        spec: Option<OffsetSpec>,
        cause: &str,
    ) -> Result<()> {
        let Some((spec, state)) = spec.zip(self.assigned.get_mut(partition)) else {
            let message = (cause != OUT_OF_RANGE).then_some(cause);
            return Err(Error::answer(
                ErrorCode::OffsetOutOfRange.code(),
                format!("fetch {partition}"),
                message,
            ));
        };
        let offset = state.offset().unwrap_or(-1);
        tracing::warn!(
            "{partition} leaves offset {offset}, and goes on at the reset position: {cause}"
        );
        state.reset(spec);
        state.committed = None;
        Ok(())
    }

    /// The leader has moved or failed: requests the metadata again, and fetches the partition a little later.
    fn try_later(&mut self, partition: &TopicPartition) {
        let at = self.client.env().now() + self.client.options().retry_backoff;
        self.client.forget(&partition.topic);
        if let Some(state) = self.assigned.get_mut(partition) {
            state.not_before = at;
        }
    }
}

pub(super) fn damaged(
    partition: &TopicPartition,
    offset: i64,
    error: &dyn std::fmt::Display,
) -> Error {
    Error::Protocol {
        address: format!("the leader of {partition}"),
        reason: format!("the batch at offset {offset} cannot be read: {error}"),
    }
}

const OUT_OF_RANGE: &str = "offset is out of range";
