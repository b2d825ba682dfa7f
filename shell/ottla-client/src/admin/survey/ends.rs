//! Adds the start and end offsets of the partitions to a survey of groups, and the first record that each group has not read.
//!
//! A survey is a snapshot of all groups with their members and their lag. A row is one partition of one group.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
};
use ottla_trees::{CollectTree, IndirectSort};

use super::{GroupOverview, GroupSurvey};
use crate::admin::{Admin, FailedBrokers, PartitionLag};
use crate::client::Target;
use crate::error::Result;
use crate::extensions::{NextRecord, TIME_ASKER, reflected};
use crate::topic_partition::TopicPartition;

/// Time that a broker may spend on reading records. The broker caches their timestamps, so the next survey gets further.
const READ_MAX_MS: i32 = 100;
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The partitions that groups read, by topic and index.
#[derive(Default)]
struct ReadPartitions(BTreeMap<Str, BTreeMap<i32, ReadPartition>>);

#[derive(Default)]
struct ReadPartition {
    leader: Option<i32>,
    log_start: Option<i64>,
    end: Option<i64>,
    /// The committed offsets in order, each with the next record.
    times: Vec<(i64, Option<NextRecord>)>,
}

/// What a round of ListOffsets requests asks for.
#[derive(Clone, Copy)]
enum EndQuestion {
    /// The offset at [`EARLIEST`] or [`LATEST`].
    Position(i64),
    /// The first record from each committed offset on.
    NextRecords,
}

impl<E: Env> Admin<E> {
    pub(super) async fn add_ends(&self, survey: &mut GroupSurvey) -> Result<()> {
        let mut read = ReadPartitions::of(survey.groups.iter().map(|group| &group.partitions));
        if read.0.is_empty() {
            return Ok(());
        }
        read.add_leaders(
            &self.client.retry(Target::Any, &read.metadata_request(), |_| Ok(())).await?,
        );
        let starts = read.requests(EndQuestion::Position(EARLIEST));
        for (_, answer) in self.round(starts, &mut survey.failed).await {
            read.each_answer(&answer, |partition, found| partition.log_start = Some(found.offset));
        }
        let ends = read.requests(EndQuestion::Position(LATEST));
        for (_, answer) in self.round(ends, &mut survey.failed).await {
            read.each_answer(&answer, |partition, found| partition.end = Some(found.offset));
        }
        self.ask_next_records(&mut read, survey.failed.clone()).await;
        survey.groups.iter_mut().for_each(|group| read.add_uncommitted(group));
        let groups = survey.groups.iter_mut().map(|group| &mut group.partitions);
        read.fill(groups, self.client.env().wall_ms());
        Ok(())
    }

    /// Adds the first unread record to each row. The rows must have their end offsets, and the client must know the leaders.
    pub(in crate::admin) async fn add_next_records(&self, groups: &mut [Vec<PartitionLag>]) {
        let mut read = ReadPartitions::of(groups.iter());
        let cluster = self.client.cluster();
        for PartitionLag { partition: at, end, .. } in groups.iter().flatten() {
            if let Some(one) = read.0.get_mut(&at.topic).and_then(|all| all.get_mut(&at.partition))
            {
                one.leader = cluster.leader(&at.topic, at.partition).map(|(leader, _)| leader);
                one.end = *end;
            }
        }
        self.ask_next_records(&mut read, FailedBrokers::new()).await;
        read.fill(groups.iter_mut(), self.client.env().wall_ms());
    }

    /// Asks the leaders for the first unread record after each committed offset. If a leader does not report it, the lag counts all
    /// offsets after the committed one, and has no age.
    async fn ask_next_records(&self, read: &mut ReadPartitions, mut failed: FailedBrokers) {
        for (_, answer) in self.round(read.requests(EndQuestion::NextRecords), &mut failed).await {
            read.each_answer(&answer, ReadPartition::add_next);
        }
    }
}

impl ReadPartitions {
    fn of<'a>(groups: impl Iterator<Item = &'a Vec<PartitionLag>>) -> ReadPartitions {
        let mut read = ReadPartitions::default();
        for rows in groups.flat_map(|rows| rows.chunk_by(is_same_topic)) {
            let partitions = read.0.entry(rows[0].partition.topic.clone()).or_default();
            for row in rows {
                let times = &mut partitions.entry(row.partition.partition).or_default().times;
                times.extend(row.committed.as_ref().map(|committed| (committed.offset, None)));
            }
        }
        for partition in read.0.values_mut().flat_map(BTreeMap::values_mut) {
            partition.times.indirect_sort_by_key(|(offset, _)| *offset);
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
        let brokers: BTreeSet<i32> =
            answer.brokers.iter().map(|broker| broker.node_id).collect_set();
        for topic in &answer.topics {
            let Some(read) = topic.name.as_ref().and_then(|name| self.0.get_mut(name)) else {
                continue;
            };
            for found in &topic.partitions {
                let partition = read.entry(found.partition_index).or_default();
                partition.leader = brokers.get(&found.leader_id).copied();
            }
        }
    }

    /// Adds the missing partitions of the topics that a group subscribes to, unless they are empty.
    ///
    /// A consumer that crashes at the first record of a partition commits nothing there, and is no member while it is down. Without
    /// this row its group would seem to have no lag. A group without a protocol type chooses its own partitions, so it gets no rows.
    fn add_uncommitted(&self, group: &mut GroupOverview) {
        if group.listing.protocol_type.is_empty() || group.is("share") {
            return;
        }
        let mut missing = Vec::new();
        for (topic, rows) in group.topics() {
            for (index, read) in self.0.get(topic).into_iter().flatten() {
                let is_empty = read.end.is_some() && read.end == read.log_start;
                if !is_empty
                    && rows.binary_search_by_key(index, |row| row.partition.partition).is_err()
                {
                    missing.push(PartitionLag::new(TopicPartition::new(topic, *index), None, None));
                }
            }
        }
        group.partitions.append(&mut missing);
        group.partitions.indirect_sort_by(|one, other| one.partition.cmp(&other.partition));
    }

    /// Builds one ListOffsets request per leader.
    fn requests(&self, question: EndQuestion) -> Vec<(i32, ListOffsetsRequest)> {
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
                if let EndQuestion::Position(position) = question {
                    ask(position);
                    continue;
                }
                let behind = partition.times.iter().filter(|(at, _)| Some(*at) < partition.end);
                behind.for_each(|(offset, _)| ask(reflected(*offset)));
            }
        }
        let replica_id = match question {
            EndQuestion::Position(_) => CONSUMER,
            EndQuestion::NextRecords => TIME_ASKER,
        };
        let request = |topics| ListOffsetsRequest {
            replica_id,
            topics,
            timeout_ms: READ_MAX_MS,
            ..Default::default()
        };
        by_leader.into_iter().map(|(leader, topics)| (leader, request(topics))).collect()
    }

    /// Calls `take` with each partition of the response that has no error.
    fn each_answer(
        &mut self,
        answer: &ListOffsetsResponse,
        take: fn(&mut ReadPartition, &ListOffsetsPartitionResponse),
    ) {
        for topic in &answer.topics {
            let Some(read) = self.0.get_mut(&topic.name) else { continue };
            for found in
                topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0)
            {
                if let Some(partition) = read.get_mut(&found.partition_index) {
                    take(partition, found);
                }
            }
        }
    }

    fn fill<'a>(&self, groups: impl Iterator<Item = &'a mut Vec<PartitionLag>>, now_ms: i64) {
        for rows in groups.flat_map(|rows| rows.chunk_by_mut(is_same_topic)) {
            let Some(read) = self.0.get(&rows[0].partition.topic) else { continue };
            for row in rows {
                let Some(partition) = read.get(&row.partition.partition) else { continue };
                row.end = partition.end.or(row.end);
                row.log_start = partition.log_start;
                let place = row.committed.as_ref().and_then(|at| partition.place_of(at.offset));
                row.set_next(place.and_then(|at| partition.times[at].1), now_ms);
            }
        }
    }
}

impl ReadPartition {
    fn place_of(&self, offset: i64) -> Option<usize> {
        self.times.binary_search_by_key(&offset, |(at, _)| *at).ok()
    }

    fn add_next(&mut self, answer: &ListOffsetsPartitionResponse) {
        if let Some(at) = self.place_of(answer.offset) {
            self.times[at].1 = Some(NextRecord::in_answer(answer));
        }
    }
}

fn is_same_topic(one: &PartitionLag, next: &PartitionLag) -> bool {
    one.partition.topic == next.partition.topic
}
