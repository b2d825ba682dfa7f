//! The requests that a backup sends to its source cluster. None is retried here: after any failure, the caller starts the restore
//! point again with fresh metadata.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_archive::chain::PartitionChain;
use ottla_archive::pack::ClosingBatch;
use ottla_client::backup_call::BackupCall;
use ottla_client::cluster::{Cluster, Topic};
use ottla_client::cursor::{CursorOptions, FetchPoint, Fingerprint, LogPosition, PartitionCursor};
use ottla_client::fetching::{FetchPlan, PartitionFetch};
use ottla_client::partition_reader::PartitionReader;
use ottla_client::{Client, Error, Isolation, Lane, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{DescribeClusterRequest, ListOffsetsRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::error::{BackupError, BackupResult};

/// The special timestamps of ListOffsets.
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;

/// The topics and leaders at one moment.
pub(crate) struct SourceLayout {
    pub(crate) cluster: Arc<Cluster>,
    /// All partitions with their leaders. The partitions of one topic are adjacent.
    pub(crate) places: Vec<SourcePlace>,
}

/// A partition and its leader.
#[derive(Debug, Clone)]
pub(crate) struct SourcePlace {
    pub(crate) topic: Str,
    pub(crate) topic_id: Uuid,
    pub(crate) index: usize,
    pub(crate) leader: i32,
    pub(crate) leader_epoch: i32,
}

/// An offset of each partition, by topic id and index.
pub(crate) type PlaceOffsets = BTreeMap<(Uuid, usize), i64>;

impl SourceLayout {
    /// Fails unless every partition has a leader.
    pub(crate) async fn read<E: Env>(client: &Client<E>) -> BackupResult<SourceLayout> {
        let cluster = client.metadata(None).await?;
        let mut places = Vec::new();
        for topic in cluster.topics.values() {
            places.extend(SourcePlace::all_of(topic)?);
        }
        Ok(SourceLayout { cluster, places })
    }

    pub(crate) fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<SourcePlace> {
        self.places.iter().filter(|place| is_wanted(&place.topic)).cloned().collect()
    }

    /// Checks that no broker knows a newer leader or another partition. A deposed leader still answers, with an end offset below
    /// that of its successor.
    pub(crate) async fn confirm<E: Env>(&self, client: &Client<E>) -> BackupResult {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let mut calls = Vec::new();
        for id in self.cluster.brokers.keys() {
            calls.push(client.call(Target::Broker(*id), Lane::default(), &request, Duration::ZERO));
        }
        for answer in join_all(calls).await {
            let theirs = Cluster::from_response(answer?);
            if let Some(topic) = theirs.topics.values().find(|topic| !self.knows(topic)) {
                let doing =
                    format!("take a point while the partitions of \"{}\" change", topic.name);
                return Err(Error::answer(ErrorCode::FencedLeaderEpoch.code(), doing, None).into());
            }
        }
        Ok(())
    }

    fn knows(&self, theirs: &Topic) -> bool {
        self.cluster.topic(&theirs.name).is_some_and(|own| {
            own.id == theirs.id
                && theirs.partitions.iter().all(|one| {
                    own.partition(one.index).is_some_and(|own| own.leader_epoch >= one.leader_epoch)
                })
        })
    }
}

impl SourcePlace {
    pub(crate) fn all_of(topic: &Topic) -> BackupResult<Vec<SourcePlace>> {
        let name = &topic.name;
        Error::check(topic.error_code, || format!("find topic \"{name}\""), None)?;
        if topic.id.is_zero() {
            let text =
                format!("topic \"{name}\" has no id; a backup needs Apache Kafka 2.8 or later");
            return Err(BackupError::Refused(text));
        }
        let mut places = Vec::new();
        for (index, one) in topic.partitions.iter().enumerate() {
            if one.leader < 0 || usize::try_from(one.index) != Ok(index) {
                let code = ErrorCode::LeaderNotAvailable.code();
                return Err(Error::answer(code, format!("read {name}-{index}"), None).into());
            }
            let topic_id = topic.id;
            let leader = one.leader;
            let leader_epoch = one.leader_epoch;
            places.push(SourcePlace { topic: name.clone(), topic_id, index, leader, leader_epoch });
        }
        Ok(places)
    }

    pub(crate) fn key(&self) -> (Uuid, usize) {
        (self.topic_id, self.index)
    }

    pub(crate) fn reader(&self, position: LogPosition) -> PartitionReader {
        let partition = TopicPartition::new(self.topic.clone(), self.index as i32);
        let cursor = PartitionCursor::new(position, CursorOptions::default());
        PartitionReader::new(partition, self.topic_id, self.leader_epoch, cursor)
    }

    /// Fails unless the leader has answered for this partition, and without an error.
    fn check(&self, code: Option<i16>) -> Result<()> {
        let code = code.unwrap_or(ErrorCode::UnknownServerError.code());
        Error::check(code, || format!("read {self}"), None)
    }
}

impl std::fmt::Display for SourcePlace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

pub(crate) fn position_after(copy: &PartitionChain) -> LogPosition {
    let Some(ClosingBatch { leader_epoch, crc }) = copy.last else {
        return LogPosition::at(copy.end);
    };
    let last_record = Some((copy.end - 1, Fingerprint::Batch { leader_epoch, crc }));
    LogPosition { last_record, ..LogPosition::with_epoch(copy.end, leader_epoch) }
}

pub(crate) fn by_leader(places: &[SourcePlace]) -> BTreeMap<i32, Vec<SourcePlace>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    places.iter().for_each(|place| all.entry(place.leader).or_default().push(place.clone()));
    all
}

/// Sends ListOffsets to all leaders concurrently. Unlike a fetch, ListOffsets never returns an end offset below one that was
/// already committed.
pub(crate) async fn offsets<E: Env>(
    client: &Client<E>,
    places: &[SourcePlace],
    position: i64,
) -> Result<PlaceOffsets> {
    let mut calls = Vec::new();
    for (leader, places) in by_leader(places) {
        calls.push(offsets_at(client, leader, places, position));
    }
    let mut all = PlaceOffsets::new();
    for found in join_all(calls).await {
        all.extend(found?);
    }
    Ok(all)
}

async fn offsets_at<E: Env>(
    client: &Client<E>,
    leader: i32,
    places: Vec<SourcePlace>,
    timestamp: i64,
) -> Result<PlaceOffsets> {
    let mut request =
        ListOffsetsRequest { replica_id: -1, timeout_ms: 30_000, ..Default::default() };
    for of_topic in places.chunk_by(|a, b| a.topic_id == b.topic_id) {
        let partitions = of_topic.iter().map(|place| ListOffsetsPartition {
            partition_index: place.index as i32,
            current_leader_epoch: place.leader_epoch,
            timestamp,
            ..Default::default()
        });
        let name = of_topic[0].topic.clone();
        let partitions = partitions.collect();
        request.topics.push(ListOffsetsTopic { name, partitions, ..Default::default() });
    }
    let response =
        client.call(Target::Broker(leader), Lane::default(), &request, Duration::ZERO).await?;
    let mut answers = BTreeMap::new();
    for topic in &response.topics {
        answers
            .extend(topic.partitions.iter().map(|one| ((&topic.name, one.partition_index), one)));
    }
    let found = |place: &SourcePlace| {
        let answer = answers
            .get(&(&place.topic, place.index as i32))
            .filter(|one| one.error_code != 0 || one.offset >= 0);
        place.check(answer.map(|one| one.error_code))?;
        Ok((place.key(), answer.map_or(0, |one| one.offset)))
    };
    places.iter().map(found).collect()
}

/// Fetches from one leader without waiting for new records. Records of open and aborted transactions are included. The results are
/// in the order of `from`.
pub(crate) async fn fetch<E: Env>(
    client: &Client<E>,
    from: Vec<(SourcePlace, i64)>,
    max_bytes: usize,
) -> Result<Vec<(SourcePlace, Result<PartitionData>)>> {
    let Some((first, _)) = from.first() else { return Ok(Vec::new()) };
    let max_bytes = i32::try_from(max_bytes).unwrap_or(i32::MAX);
    let partitions = from.iter().map(|(place, offset)| PartitionFetch {
        partition: TopicPartition::new(place.topic.clone(), place.index as i32),
        topic_id: place.topic_id,
        leader_epoch: place.leader_epoch,
        point: FetchPoint::at(*offset),
        max_bytes,
    });
    let plan = FetchPlan {
        isolation: Isolation::ReadUncommitted,
        ..FetchPlan::new(partitions.collect(), max_bytes)
    };
    let answers =
        client.fetch_unthrottled((Target::Broker(first.leader), FETCH_LANE), &plan).await?;
    let answer = |((place, _), found): ((SourcePlace, i64), Option<PartitionData>)| {
        let checked = place.check(found.as_ref().map(|one| one.error_code));
        (place, checked.map(|()| found.unwrap_or_default()))
    };
    Ok(from.into_iter().zip(answers).map(answer).collect())
}

/// Sends a backup call to one broker. Returns `None` if the broker does not support it, as is true of Apache Kafka and of Ottla
/// before 0.4.0.
pub(crate) async fn call<E: Env>(
    client: &Client<E>,
    (broker, lane): (i32, Lane),
    call: &BackupCall,
) -> Result<Option<Bytes>> {
    let request =
        DescribeClusterRequest { unknown_tagged_fields: vec![call.field()], ..Default::default() };
    let response = client.call(Target::Broker(broker), lane, &request, Duration::ZERO).await?;
    let doing = || "back the cluster up, which needs CLUSTER_ACTION on it".to_owned();
    Error::check(response.error_code, doing, None)?;
    Ok(BackupCall::answer_among(&response.unknown_tagged_fields))
}

/// Whether the leader confirms that its cleaner has removed no tombstone and no transaction marker from `offset` on. Apache Kafka and
/// Ottla before 0.6.0 never do.
pub(crate) async fn has_all_tombstones<E: Env>(
    client: &Client<E>,
    place: &SourcePlace,
    offset: i64,
) -> Result<bool> {
    let question =
        BackupCall::PurgedEnd { topic_id: place.topic_id, partition: place.index as i32 };
    let answer =
        call(client, (place.leader, Lane::default()), &question).await?.unwrap_or_default();
    Ok(answer.first_chunk().is_some_and(|end| i64::from_be_bytes(*end) <= offset))
}

/// What a leader says about the offsets that its log lacks.
pub(crate) struct HoleCauses {
    /// It lacks records whose loss nobody has accepted. `None` for Apache Kafka and Ottla before 0.6.0.
    pub(crate) has_gap: Option<bool>,
    /// The offset that the cleaner has reached, and the milliseconds since its last work.
    last_cleaning: Option<(i64, i64)>,
}

impl HoleCauses {
    /// The offset below which the cleaner may have removed records in the last `time_ms`, perhaps under another `cleanup.policy`.
    pub(crate) fn cleaned_within(&self, time_ms: i64) -> i64 {
        self.last_cleaning.filter(|(_, age_ms)| *age_ms < time_ms).map_or(0, |(end, _)| end)
    }
}

pub(crate) async fn hole_causes<E: Env>(
    client: &Client<E>,
    place: &SourcePlace,
) -> Result<HoleCauses> {
    let question = BackupCall::HasGap { topic_id: place.topic_id, partition: place.index as i32 };
    let answer = call(client, (place.leader, Lane::default()), &question).await?;
    let answer = answer.unwrap_or_default();
    let number = |at: usize| Some(i64::from_be_bytes(*answer.get(at..)?.first_chunk()?));
    let has_gap = answer.first().map(|has_gap| *has_gap != 0);
    Ok(HoleCauses { has_gap, last_cleaning: number(1).zip(number(9)) })
}

/// The error for a leader that has records and sends none.
pub(crate) fn silence(place: &SourcePlace, offset: i64) -> BackupError {
    let doing = format!("read {place} at offset {offset}");
    Error::answer(ErrorCode::RequestTimedOut.code(), doing, Some("its leader sends no records"))
        .into()
}

const FETCH_LANE: Lane = Lane(2);
