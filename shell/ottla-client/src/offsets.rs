//! Offsets of partitions (earliest, latest, by time) and committed offsets of groups.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::{
    ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_protocol::private_fields::ReliableEpoch;
use ottla_protocol::{ErrorCode, RawTaggedField, Str};

use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// The offset to find in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset: the first offset that clients can read.
    Earliest,
    /// The end: the last stable offset with `read_committed`, otherwise the high watermark.
    Latest,
    /// The offset of the record with the largest timestamp.
    MaxTimestamp,
    /// The offset of the first record at or after this time, in milliseconds since 1970.
    Timestamp(i64),
}

/// Whether a reader sees records of transactions that are open or aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// Reads all records below the high watermark, including those of open and aborted transactions.
    #[default]
    ReadUncommitted,
    /// Reads up to the last stable offset, and skips the records of aborted transactions.
    ReadCommitted,
}

/// An offset that was found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// -1 if there is no such record.
    pub offset: i64,
    /// The record's timestamp in milliseconds since 1970, for a search by time; otherwise -1.
    pub timestamp: i64,
    /// The leader epoch at that offset; -1 if unknown.
    pub leader_epoch: i32,
}

/// A committed offset of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The offset of the next record that the group will read.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if unknown.
    pub leader_epoch: i32,
    /// Free text that the application stores with the offset.
    pub metadata: Str,
}

/// The member that commits, with its generation. The default commits from outside the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committer {
    /// The generation, or the member epoch of KIP-848; -1 outside a group.
    pub generation: i32,
    /// The id that identifies the member within its group.
    pub member_id: Str,
    /// The `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Str>,
}

/// Offsets to commit for a group, and the member that has read up to them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedOffsets {
    /// The id of the group whose offsets are committed.
    pub group: Str,
    /// The member that has read the records. The coordinator rejects the commit if that member has been fenced.
    pub committer: Committer,
    /// The next offset to read in each partition.
    pub offsets: BTreeMap<TopicPartition, Committed>,
}

impl Default for Committer {
    fn default() -> Committer {
        Committer { generation: -1, member_id: Str::default(), instance_id: None }
    }
}

impl Committed {
    /// The tagged fields of its partition in a request that commits it.
    pub(crate) fn tagged_fields(&self) -> Vec<RawTaggedField> {
        Vec::from_iter((self.leader_epoch >= 0).then(ReliableEpoch::field))
    }
}

impl OffsetSpec {
    fn code(self) -> i64 {
        match self {
            OffsetSpec::Earliest => -2,
            OffsetSpec::Latest => -1,
            OffsetSpec::MaxTimestamp => -3,
            OffsetSpec::Timestamp(ms) => ms,
        }
    }
}

impl Isolation {
    pub(crate) fn code(self) -> i8 {
        match self {
            Isolation::ReadUncommitted => 0,
            Isolation::ReadCommitted => 1,
        }
    }
}

/// Finds offsets by asking the leaders of the partitions. Retries until all are found.
pub(crate) async fn list<E: Env>(
    client: &Client<E>,
    wanted: &[(TopicPartition, OffsetSpec)],
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, FoundOffset>> {
    compile_once(async move {
        let mut found = BTreeMap::new();
        let mut backoff = client.backoff();
        loop {
            let missing: Vec<_> = wanted
                .iter()
                .filter(|(partition, _)| !found.contains_key(partition))
                .cloned()
                .collect();
            if missing.is_empty() {
                return Ok(found);
            }
            if let Err(error) = list_once(client, &missing, isolation, &mut found).await {
                missing.iter().for_each(|(partition, _)| client.forget(&partition.topic));
                backoff.wait(error).await?;
            }
        }
    })
    .await
}

async fn list_once<E: Env>(
    client: &Client<E>,
    wanted: &[(TopicPartition, OffsetSpec)],
    isolation: Isolation,
    found: &mut BTreeMap<TopicPartition, FoundOffset>,
) -> Result<()> {
    let by_leader = by_leader(client, wanted).await?;
    for (leader, topics) in by_leader {
        let topics = topics.into_iter();
        let request = ListOffsetsRequest {
            replica_id: -1,
            isolation_level: isolation.code(),
            topics: topics
                .map(|(name, partitions)| ListOffsetsTopic {
                    name,
                    partitions,
                    ..ListOffsetsTopic::default()
                })
                .collect(),
            timeout_ms: i32::try_from(client.options().request_timeout.as_millis())
                .unwrap_or(i32::MAX),
            ..ListOffsetsRequest::default()
        };
        let target = Target::Broker(leader);
        let response = client.call(target, Lane::default(), &request, Duration::ZERO).await?;
        for topic in response.topics {
            for answer in topic.partitions {
                let partition = TopicPartition::new(topic.name.clone(), answer.partition_index);
                let doing = || format!("find an offset of {partition}");
                Error::check(answer.error_code, doing, None)?;
                found.entry(partition).or_insert(FoundOffset {
                    offset: answer.offset,
                    timestamp: answer.timestamp,
                    leader_epoch: answer.leader_epoch,
                });
            }
        }
    }
    Ok(())
}

type ByLeader = BTreeMap<i32, BTreeMap<Str, Vec<ListOffsetsPartition>>>;

async fn by_leader<E: Env>(
    client: &Client<E>,
    wanted: &[(TopicPartition, OffsetSpec)],
) -> Result<ByLeader> {
    let mut names: Vec<Str> = wanted.iter().map(|(partition, _)| partition.topic.clone()).collect();
    names.dedup();
    // A group can assign a partition that was added after the metadata was read.
    let cached = client.cluster();
    for (TopicPartition { topic, partition }, _) in wanted {
        if cached.topic(topic).is_some_and(|known| known.partition(*partition).is_none()) {
            client.forget(topic);
        }
    }
    let cluster = client.topics(&names, false).await?;
    let mut by_leader = ByLeader::new();
    for (partition, spec) in wanted {
        let known = cluster.topic(&partition.topic).and_then(|t| t.partition(partition.partition));
        if known.is_none() {
            let text = format!("\"{}\" has no partition {}", partition.topic, partition.partition);
            return Err(Error::Invalid(text));
        }
        let leader = cluster.leader(&partition.topic, partition.partition);
        let Some((leader, _)) = leader else {
            let doing = format!("find an offset of {partition}");
            return Err(Error::Answer {
                code: ErrorCode::LeaderNotAvailable,
                doing,
                message: None,
            });
        };
        let topics = by_leader.entry(leader).or_default();
        topics.entry(partition.topic.clone()).or_default().push(ListOffsetsPartition {
            partition_index: partition.partition,
            current_leader_epoch: -1,
            timestamp: spec.code(),
            max_num_offsets: 1,
            ..ListOffsetsPartition::default()
        });
    }
    Ok(by_leader)
}

/// How committed offsets are read. The default is that of an administrator.
#[derive(Debug, Clone, Default)]
pub(crate) struct CommittedReader {
    /// The member of a KIP-848 group that reads the offsets of its partitions.
    pub(crate) member: Option<Committer>,
    /// Get UNSTABLE_OFFSET_COMMIT while an open transaction may change the offsets (KIP-447).
    pub(crate) is_stable: bool,
    /// Return UNSTABLE_OFFSET_COMMIT to the caller at once, instead of waiting for the transaction.
    pub(crate) tells_unstable: bool,
    /// Return the leader epoch -1 unless the commit had the field [`ReliableEpoch`].
    pub(crate) needs_reliable_epochs: bool,
}

/// Reads the committed offsets of a group, in these partitions or in all with `None`. Partitions without a committed
/// offset are left out.
pub(crate) async fn committed<E: Env>(
    client: &Client<E>,
    group: &Str,
    partitions: Option<&[TopicPartition]>,
    reader: &CommittedReader,
) -> Result<BTreeMap<TopicPartition, Committed>> {
    compile_once(async move {
        let mut backoff = client.backoff();
        loop {
            match committed_once(client, group, partitions, reader).await {
                Ok(found) => return Ok(found),
                Err(error)
                    if reader.tells_unstable
                        && error.code() == Some(ErrorCode::UnstableOffsetCommit) =>
                {
                    return Err(error);
                }
                Err(error) => backoff.wait(error).await?,
            }
        }
    })
    .await
}

async fn committed_once<E: Env>(
    client: &Client<E>,
    group: &Str,
    partitions: Option<&[TopicPartition]>,
    reader: &CommittedReader,
) -> Result<BTreeMap<TopicPartition, Committed>> {
    let coordinator = client.coordinator(CoordinatorKind::Group, group).await?;
    let target = Target::Broker(coordinator);
    let grouped = partitions.map(group_by_topic);
    let version = client.version::<OffsetFetchRequest>(target).await?;
    let mut request = OffsetFetchRequest {
        require_stable: reader.is_stable && version >= 7,
        unknown_tagged_fields: Vec::from_iter(
            (reader.needs_reliable_epochs && version >= 8).then(ReliableEpoch::question),
        ),
        ..OffsetFetchRequest::default()
    };
    if version >= 8 {
        let topic = |(name, partition_indexes): (Str, Vec<i32>)| OffsetFetchRequestTopics {
            name,
            partition_indexes,
            ..OffsetFetchRequestTopics::default()
        };
        request.groups = vec![OffsetFetchRequestGroup {
            group_id: group.clone(),
            member_id: reader.member.as_ref().map(|member| member.member_id.clone()),
            member_epoch: reader.member.as_ref().map_or(-1, |member| member.generation),
            topics: grouped.map(|topics| topics.into_iter().map(topic).collect()),
            ..OffsetFetchRequestGroup::default()
        }];
    } else {
        let topic = |(name, partition_indexes): (Str, Vec<i32>)| OffsetFetchRequestTopic {
            name,
            partition_indexes,
            ..OffsetFetchRequestTopic::default()
        };
        request.group_id = group.clone();
        request.topics = grouped.map(|topics| topics.into_iter().map(topic).collect());
    }
    let response = client.call(target, Lane::default(), &request, Duration::ZERO).await?;
    committed_in(response, group, reader)
}

fn committed_in(
    response: OffsetFetchResponse,
    group: &Str,
    reader: &CommittedReader,
) -> Result<BTreeMap<TopicPartition, Committed>> {
    let doing = || format!("read the offsets of group \"{group}\"");
    Error::check(response.error_code, doing, None)?;
    let mut found = BTreeMap::new();
    let mut add = |topic: &Str, index, code, offset, leader_epoch, metadata: Option<Str>| {
        Error::check(code, doing, None)?;
        if offset >= 0 {
            let metadata = metadata.unwrap_or_default();
            let key = TopicPartition::new(topic.clone(), index);
            found.insert(key, Committed { offset, leader_epoch, metadata });
        }
        Ok::<(), Error>(())
    };
    let epoch_of = |epoch: i32, fields: &[RawTaggedField]| {
        if !reader.needs_reliable_epochs || ReliableEpoch::is_among(fields) { epoch } else { -1 }
    };
    for topic in response.topics {
        for p in topic.partitions {
            let offset = p.committed_offset;
            let epoch = epoch_of(p.committed_leader_epoch, &p.unknown_tagged_fields);
            add(&topic.name, p.partition_index, p.error_code, offset, epoch, p.metadata)?;
        }
    }
    for answered in response.groups {
        Error::check(answered.error_code, doing, None)?;
        for topic in answered.topics {
            for p in topic.partitions {
                let offset = p.committed_offset;
                let epoch = epoch_of(p.committed_leader_epoch, &p.unknown_tagged_fields);
                add(&topic.name, p.partition_index, p.error_code, offset, epoch, p.metadata)?;
            }
        }
    }
    Ok(found)
}

/// Commits offsets, without a retry. If the coordinator has moved, the error is retriable.
pub(crate) async fn commit<E: Env>(
    client: &Client<E>,
    group: &Str,
    lane: Lane,
    committer: &Committer,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<()> {
    compile_once(async move {
        let coordinator = client.coordinator(CoordinatorKind::Group, group).await?;
        let mut topics: BTreeMap<Str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for (partition, committed) in offsets {
            topics.entry(partition.topic.clone()).or_default().push(OffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                committed_metadata: Some(committed.metadata.clone()),
                unknown_tagged_fields: committed.tagged_fields(),
            });
        }
        let topics = topics.into_iter();
        let request = OffsetCommitRequest {
            group_id: group.clone(),
            generation_id_or_member_epoch: committer.generation,
            member_id: committer.member_id.clone(),
            group_instance_id: committer.instance_id.clone(),
            topics: topics
                .map(|(name, partitions)| OffsetCommitRequestTopic {
                    name,
                    partitions,
                    ..OffsetCommitRequestTopic::default()
                })
                .collect(),
            ..OffsetCommitRequest::default()
        };
        let response =
            client.call(Target::Broker(coordinator), lane, &request, Duration::ZERO).await?;
        for topic in response.topics {
            for answer in topic.partitions {
                let doing = || {
                    format!(
                        "commit {}-{} for group \"{group}\"",
                        topic.name, answer.partition_index
                    )
                };
                Error::check(answer.error_code, doing, None)?;
            }
        }
        Ok(())
    })
    .await
}

/// Groups partition numbers by topic.
pub(crate) fn group_by_topic(partitions: &[TopicPartition]) -> BTreeMap<Str, Vec<i32>> {
    let mut grouped: BTreeMap<Str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        grouped.entry(partition.topic.clone()).or_default().push(partition.partition);
    }
    grouped
}
