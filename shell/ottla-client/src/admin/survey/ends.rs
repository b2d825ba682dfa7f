//! Adds the ends of the partitions to a survey of groups, and the age of the first record that each group has not read.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
};

use super::GroupSurvey;
use crate::admin::{Admin, PartitionLag};
use crate::client::Target;
use crate::error::Result;
use crate::extensions::{NO_RECORD, TIME_ASKER, reflected};

/// Time that a broker may spend on reading records. It remembers their times, so the next survey gets further.
const READ_MAX_MS: i32 = 100;
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;

/// The partitions that groups read, by topic and index.
#[derive(Default)]
struct ReadPartitions(BTreeMap<Str, BTreeMap<i32, ReadPartition>>);

#[derive(Default)]
struct ReadPartition {
    leader: Option<i32>,
    end: Option<i64>,
    /// The committed offsets in order, each with the timestamp of the next record.
    times: Vec<(i64, Option<i64>)>,
}

impl<E: Env> Admin<E> {
    pub(super) async fn add_ends(&self, survey: &mut GroupSurvey) -> Result<()> {
        let mut read = ReadPartitions::of(survey);
        if read.0.is_empty() {
            return Ok(());
        }
        read.add_leaders(
            &self.client.retry(Target::Any, &read.metadata_request(), |_| Ok(())).await?,
        );
        for (_, answer) in self.round(read.requests(CONSUMER), &mut survey.failed).await {
            read.each_answer(&answer, |partition, offset, _| partition.end = Some(offset));
        }
        // Without times the lag in records is still right.
        let mut failed = survey.failed.clone();
        for (_, answer) in self.round(read.requests(TIME_ASKER), &mut failed).await {
            read.each_answer(&answer, ReadPartition::add_time);
        }
        read.fill(survey, self.client.env().wall_ms());
        Ok(())
    }
}

impl ReadPartitions {
    fn of(survey: &GroupSurvey) -> ReadPartitions {
        let mut read = ReadPartitions::default();
        for (topic, rows) in survey.groups.iter().flat_map(|group| group.topics()) {
            let partitions = read.0.entry(topic.clone()).or_default();
            for row in rows {
                let times = &mut partitions.entry(row.partition.partition).or_default().times;
                times.extend(row.committed.as_ref().map(|committed| (committed.offset, None)));
            }
        }
        for partition in read.0.values_mut().flat_map(BTreeMap::values_mut) {
            partition.times.sort_unstable();
            partition.times.dedup();
        }
        read
    }

    fn metadata_request(&self) -> MetadataRequest {
        let topic =
            |name: &Str| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let topics = Some(self.0.keys().map(topic).collect());
        MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }
    }

    fn add_leaders(&mut self, answer: &MetadataResponse) {
        let brokers: BTreeSet<i32> = answer.brokers.iter().map(|broker| broker.node_id).collect();
        for topic in &answer.topics {
            let Some(read) = topic.name.as_ref().and_then(|name| self.0.get_mut(name)) else {
                continue;
            };
            for found in &topic.partitions {
                if let Some(partition) = read.get_mut(&found.partition_index) {
                    partition.leader = brokers.get(&found.leader_id).copied();
                }
            }
        }
    }

    /// The request of each leader: for the ends, or for the times at the offsets below them.
    fn requests(&self, replica_id: i32) -> Vec<(i32, ListOffsetsRequest)> {
        let mut by_leader = BTreeMap::<i32, Vec<ListOffsetsTopic>>::new();
        for (name, partitions) in &self.0 {
            for (&partition_index, partition) in partitions {
                let Some(leader) = partition.leader else { continue };
                let mut ask = |timestamp| {
                    let topics = by_leader.entry(leader).or_default();
                    let asked =
                        ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
                    match topics.last_mut().filter(|last| last.name == *name) {
                        Some(last) => last.partitions.push(asked),
                        None => topics.push(ListOffsetsTopic {
                            name: name.clone(),
                            partitions: vec![asked],
                            ..Default::default()
                        }),
                    }
                };
                if replica_id == CONSUMER {
                    ask(LATEST);
                    continue;
                }
                let behind = partition.times.iter().filter(|(at, _)| Some(*at) < partition.end);
                behind.for_each(|(offset, _)| ask(reflected(*offset)));
            }
        }
        let request = |topics| ListOffsetsRequest {
            replica_id,
            topics,
            timeout_ms: READ_MAX_MS,
            ..Default::default()
        };
        by_leader.into_iter().map(|(leader, topics)| (leader, request(topics))).collect()
    }

    /// Calls `take` with each offset and timestamp that was found.
    fn each_answer(
        &mut self,
        answer: &ListOffsetsResponse,
        take: fn(&mut ReadPartition, i64, i64),
    ) {
        for topic in &answer.topics {
            let Some(read) = self.0.get_mut(&topic.name) else { continue };
            for found in
                topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0)
            {
                if let Some(partition) = read.get_mut(&found.partition_index) {
                    take(partition, found.offset, found.timestamp);
                }
            }
        }
    }

    fn fill(&self, survey: &mut GroupSurvey, now_ms: i64) {
        let is_same =
            |one: &PartitionLag, next: &PartitionLag| one.partition.topic == next.partition.topic;
        for rows in
            survey.groups.iter_mut().flat_map(|group| group.partitions.chunk_by_mut(is_same))
        {
            let Some(read) = self.0.get(&rows[0].partition.topic) else { continue };
            for row in rows {
                let Some(partition) = read.get(&row.partition.partition) else { continue };
                row.end = partition.end;
                let place = row.committed.as_ref().and_then(|at| partition.place_of(at.offset));
                row.behind_ms = match (row.unread(), place.and_then(|at| partition.times[at].1)) {
                    (Some(0), _) | (_, Some(NO_RECORD)) => Some(0),
                    (_, Some(time @ 0..)) => Some(now_ms.saturating_sub(time).max(0)),
                    _ => None,
                };
            }
        }
    }
}

impl ReadPartition {
    fn place_of(&self, offset: i64) -> Option<usize> {
        self.times.binary_search_by_key(&offset, |(at, _)| *at).ok()
    }

    fn add_time(&mut self, offset: i64, timestamp: i64) {
        if let Some(at) = self.place_of(offset) {
            self.times[at].1 = Some(timestamp);
        }
    }
}
