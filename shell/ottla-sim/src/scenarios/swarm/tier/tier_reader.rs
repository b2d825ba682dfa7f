//! A client that reads old records of `STEADY` from any replica, and searches them by timestamp. Nobody deletes records of that
//! topic, so its log start offset must not change, and none of its offsets may be out of range.
//!
//! `STEADY` is the main topic of the simulated cluster. It exists for the whole run, and no client deletes its records.

use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_env::Env;
use ottla_env::sim::Random;
use ottla_judge::What;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest};
use ottla_protocol::records::{batches, records};

use super::super::files::SEGMENT_MAX;
use super::super::recorder::name_of;
use super::super::replicas;
use super::super::work::caller::RawClient;
use super::super::work::{STEADY, SwarmSetup, pause, place};
use super::history::TimeSearch;

/// The special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
const LIST_OFFSETS_NEWEST: i16 = 9;
const FETCH_NEWEST: i16 = 12;
/// Longest pause between two reads.
const PAUSE_MS: u64 = 400;

struct TierReader<E: Env> {
    caller: RawClient<E>,
    setup: Arc<SwarmSetup>,
    random: Random,
    /// The first offset of the topic.
    first: i64,
}

pub(super) async fn run<E: Env>(env: E, setup: Arc<SwarmSetup>, first: i64, mut random: Random) {
    let caller = RawClient::new(&env, &setup, &mut random);
    let mut tier_reader = TierReader { caller, setup, random, first };
    while !tier_reader.setup.is_stopping() {
        pause(&env, &mut tier_reader.random, PAUSE_MS).await;
        let _no_answer = tier_reader.visit().await;
    }
}

/// Asks a node for an offset. `None` after any error.
pub(super) async fn list_offset<E: Env>(
    caller: &mut RawClient<E>,
    node: i32,
    partition: &TopicPartition,
    timestamp: i64,
) -> Option<i64> {
    let partition_index = partition.partition;
    let partitions =
        vec![ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
    let topics =
        vec![ListOffsetsTopic { name: partition.topic.clone(), partitions, ..Default::default() }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let answer = caller.call(node, &request, LIST_OFFSETS_NEWEST).await?;
    let found = answer.topics.into_iter().next()?.partitions.into_iter().next()?;
    (found.error_code == 0).then_some(found.offset)
}

impl<E: Env> TierReader<E> {
    async fn visit(&mut self) -> Option<()> {
        let index = self.random.below(self.setup.choice.partitions as u64) as i32;
        let partition = TopicPartition::new(STEADY, index);
        let leader = *self.caller.topic(STEADY).await?.1.get(index as usize)?;
        let start = list_offset(&mut self.caller, leader, &partition, EARLIEST).await?;
        if start != self.first {
            self.wrong(&format!("n{leader} says that {partition} begins at {start}"));
        }
        let local = list_offset(&mut self.caller, leader, &partition, EARLIEST_LOCAL).await?;
        let end = list_offset(&mut self.caller, leader, &partition, LATEST).await?;
        let offset = start + self.random.below((end - start).max(1) as u64) as i64;
        let any = 1 + self.random.index(self.setup.nodes.len()) as i32;
        let node = if self.random.chance(70) { leader } else { any };
        let times = self.read(node, &partition, offset, node == leader).await?;
        if node == leader && offset < local {
            self.setup.tier.lock().counts.read += times.len();
        }
        let time_ms = times.last()? + self.random.below(3) as i64 - 1;
        let found = list_offset(&mut self.caller, leader, &partition, time_ms).await?;
        let mut history = self.setup.tier.lock();
        history.counts.found += usize::from((start..local).contains(&found));
        history.searches.push(TimeSearch { partition: index, time_ms, end, found });
        Some(())
    }

    /// Fetches once, and returns the times of the records.
    async fn read(
        &mut self,
        node: i32,
        partition: &TopicPartition,
        offset: i64,
        is_leader: bool,
    ) -> Option<Vec<i64>> {
        let max_bytes = 1 << self.random.between(8, 13);
        let request = FetchRequest { max_bytes, ..replicas::request(partition, offset) };
        let answer = self.caller.call(node, &request, FETCH_NEWEST).await?;
        let answer = answer.responses.into_iter().next()?.partitions.into_iter().next()?;
        if is_leader && answer.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.wrong(&format!(
                "n{node} says that offset {offset} of {partition} is out of range"
            ));
        }
        let at = place(STEADY, partition.partition);
        let now = self.caller.env.now();
        self.setup.recorder.note(now, "archivist", What::Seek { at });
        let mut times = Vec::new();
        for (header, batch) in batches(&answer.records.unwrap_or_default()).map_while(Result::ok) {
            if times.is_empty() && !(header.base_offset..header.next_offset()).contains(&offset) {
                let base = header.base_offset;
                self.wrong(&format!("n{node} serves {base} for offset {offset} of {partition}"));
            }
            // As in Kafka, a client may get a damaged batch that the broker's scrubber has not found yet. Its CRC check catches
            // that.
            header.verify_crc(&batch).ok()?;
            for record in records(&header, &batch, SEGMENT_MAX as usize).ok()?.map_while(Result::ok)
            {
                let value = record.value.unwrap_or_default();
                self.setup.recorder.read(now, "archivist", at, (record.offset, name_of(&value)));
                times.push(record.timestamp);
            }
        }
        Some(times)
    }

    fn wrong(&self, text: &str) {
        self.setup.recorder.wrong(self.caller.env.now(), "archivist", text);
    }
}
