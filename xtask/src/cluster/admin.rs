//! Requests to one node of a cluster. Most are about one partition, so their responses are read only up to its result.

use std::time::{Duration, UNIX_EPOCH};

use super::wire::{ResponseReader, WireRequest, WireResult, batch, refusal};

/// Limit for a response.
pub(crate) const LIMIT: Duration = Duration::from_secs(6);
/// The value of the timeout field in requests that have one.
const ANSWER_MS: i32 = 5_000;
const FETCH_BYTES_MAX: i32 = 8 << 20;
const PRODUCE_BY_NAME: (i16, i16) = (0, 9);
const PRODUCE_BY_ID: (i16, i16) = (0, 13);
const FETCH: (i16, i16) = (1, 13);
const METADATA: (i16, i16) = (3, 12);
const CREATE_TOPICS: (i16, i16) = (19, 7);
const DELETE_TOPICS: (i16, i16) = (20, 6);
const ALTER_LOG_DIRS: (i16, i16) = (34, 2);
const REASSIGN: (i16, i16) = (45, 0);
const DESCRIBE_QUORUM: (i16, i16) = (55, 0);

pub(crate) const UNKNOWN_TOPIC: i16 = 3;
pub(crate) const TOPIC_EXISTS: i16 = 36;
pub(crate) const UNKNOWN_TOPIC_ID: i16 = 100;

/// Id that the controller gave to the topic.
pub(crate) type TopicId = [u8; 16];

/// A topic in a request. With its id, it is never confused with an earlier one of the same name.
#[derive(Clone, Copy)]
pub(crate) enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// A topic to create.
pub(crate) struct PlannedTopic<'a> {
    pub(crate) name: &'a str,
    pub(crate) partitions: i32,
    pub(crate) replicas: i16,
    pub(crate) settings: &'a [(&'a str, &'a str)],
}

/// One topic as a broker sees it.
pub(crate) struct ListedTopic {
    code: i16,
    pub(crate) id: TopicId,
    pub(crate) partitions: Vec<ListedPartition>,
}

/// One partition as a broker sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// -1 if there is none.
    pub(crate) leader: i32,
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
}

impl ListedTopic {
    /// Id of the node that leads a partition.
    pub(crate) fn leader(&self, partition: i32) -> Result<u16, String> {
        let state = self.partitions.iter().find(|state| state.partition == partition);
        let leader = state.and_then(|state| u16::try_from(state.leader).ok());
        leader.ok_or_else(|| format!("partition {partition} has no leader"))
    }
}

/// The partitions of all topics.
pub(crate) fn partitions(address: &str) -> WireResult<Vec<ListedPartition>> {
    Ok(metadata(address, None)?.1.into_iter().flat_map(|topic| topic.partitions).collect())
}

/// The brokers that this node knows as alive, sorted.
pub(crate) fn brokers(address: &str) -> WireResult<Vec<i32>> {
    let mut ids = metadata(address, Some(&[]))?.0;
    ids.sort_unstable();
    Ok(ids)
}

pub(crate) fn describe(address: &str, topic: TopicRef) -> WireResult<ListedTopic> {
    let found = metadata(address, Some(&[topic]))?.1.pop().ok_or("the response has no topic")?;
    refusal(found.code, String::new()).map(|()| found)
}

fn metadata(
    address: &str,
    topics: Option<&[TopicRef]>,
) -> WireResult<(Vec<i32>, Vec<ListedTopic>)> {
    let mut request = WireRequest::new(METADATA);
    match topics {
        Some(topics) => request.count(topics.len()),
        None => request.null(),
    };
    for topic in topics.unwrap_or_default() {
        match topic {
            TopicRef::Id(id) => request.raw(id).null().end(),
            TopicRef::Name(name) => request.raw(&TopicId::default()).string(name).end(),
        };
    }
    let creates_topics = 0;
    let lists_operations = 0;
    let mut answer = request.i8(creates_topics).i8(lists_operations).send(address, LIMIT)?;
    let _throttle = answer.i32()?;
    let brokers = answer.each(|broker| {
        let id = broker.i32()?;
        let _host = broker.string()?;
        let _port = broker.i32()?;
        let _rack = broker.string()?;
        Ok(id)
    })?;
    let _cluster = answer.string()?;
    let _controller = answer.i32()?;
    Ok((brokers, answer.each(listed_topic)?))
}

fn listed_topic(topic: &mut ResponseReader) -> WireResult<ListedTopic> {
    let code = topic.i16()?;
    let name = topic.string()?;
    let id = topic.raw()?;
    let [_internal] = topic.raw()?;
    let partitions = topic.each(|one| {
        let _code = one.i16()?;
        let partition = one.i32()?;
        let leader = one.i32()?;
        let _epoch = one.i32()?;
        let replicas = one.numbers()?;
        let isr = one.numbers()?;
        let _offline = one.numbers()?;
        Ok(ListedPartition { topic: name.clone(), partition, leader, replicas, isr })
    })?;
    let _operations = topic.i32()?;
    Ok(ListedTopic { code, id, partitions })
}

/// Creates a topic. The controller gets a second less than `limit` for it.
pub(crate) fn create(address: &str, topic: &PlannedTopic, limit: Duration) -> WireResult<TopicId> {
    let assignments = 0;
    let only_validates = 0;
    let mut request = WireRequest::new(CREATE_TOPICS);
    request.count(1).string(topic.name).i32(topic.partitions).i16(topic.replicas);
    request.count(assignments).count(topic.settings.len());
    for (key, value) in topic.settings {
        request.string(key).string(value).end();
    }
    request.end().i32(limit.as_millis() as i32 - 1_000).i8(only_validates);
    let mut answer = request.send(address, limit)?;
    let _throttle = answer.i32()?;
    let _name = answer.first()?.string()?;
    let id = answer.raw()?;
    answer.check_code_and_message().map(|()| id)
}

pub(crate) fn delete(address: &str, id: TopicId) -> WireResult<()> {
    let mut request = WireRequest::new(DELETE_TOPICS);
    let mut answer = request.count(1).null().raw(&id).end().i32(ANSWER_MS).send(address, LIMIT)?;
    let _throttle = answer.i32()?;
    let _name = answer.first()?.string()?;
    let _id = answer.raw::<16>()?;
    answer.check_code_and_message()
}

/// Requests a reassignment of a partition. It is complete when the metadata shows the new replicas.
pub(crate) fn reassign(address: &str, topic: &str, partition: i32, to: &[i32]) -> WireResult<()> {
    let mut request = WireRequest::new(REASSIGN);
    request.i32(10_000).count(1).string(topic).count(1).i32(partition).count(to.len());
    for replica in to {
        request.i32(*replica);
    }
    let mut answer = request.end().end().send(address, LIMIT)?;
    let _throttle = answer.i32()?;
    answer.check_code_and_message()?;
    let _topic = answer.first()?.string()?;
    let _partition = answer.first()?.i32()?;
    answer.check_code_and_message()
}

/// Asks a node to move its replica of a partition to another log directory. The copy runs in the background.
pub(crate) fn alter_log_dir(
    address: &str,
    topic: &str,
    partition: i32,
    to: &str,
) -> WireResult<()> {
    let mut request = WireRequest::new(ALTER_LOG_DIRS);
    request.count(1).string(to).count(1).string(topic).count(1).i32(partition).end().end();
    let mut answer = request.send(address, LIMIT)?;
    let _throttle = answer.i32()?;
    let _topic = answer.first()?.string()?;
    let _partition = answer.first()?.i32()?;
    answer.check_code()
}

/// The leader of the metadata quorum, as one node sees it.
pub(crate) fn quorum_leader(address: &str) -> WireResult<u16> {
    let mut request = WireRequest::new(DESCRIBE_QUORUM);
    request.count(1).string("__cluster_metadata").count(1).i32(0).end().end();
    let mut answer = request.send(address, LIMIT)?;
    answer.check_code()?;
    let _topic = answer.first()?.string()?;
    let _partition = answer.first()?.i32()?;
    answer.check_code()?;
    Ok(u16::try_from(answer.i32()?).map_err(|_| "the quorum has no leader")?)
}

/// Writes one record with acks=all.
pub(crate) fn produce(
    address: &str,
    (topic, partition): (TopicRef, i32),
    value: &str,
    limit: Duration,
) -> WireResult<()> {
    let records = batch(value.as_bytes(), UNIX_EPOCH.elapsed()?.as_millis() as i64);
    let mut request = WireRequest::new(match topic {
        TopicRef::Name(_) => PRODUCE_BY_NAME,
        TopicRef::Id(_) => PRODUCE_BY_ID,
    });
    request.null().i16(-1).i32(ANSWER_MS).count(1);
    match topic {
        TopicRef::Name(name) => request.string(name),
        TopicRef::Id(id) => request.raw(&id),
    };
    request.count(1).i32(partition).count(records.len()).raw(&records).end().end();
    let mut answer = request.send(address, limit)?;
    match topic {
        TopicRef::Name(_) => drop(answer.first()?.string()?),
        TopicRef::Id(_) => drop(answer.first()?.raw::<16>()?),
    }
    let _partition = answer.first()?.i32()?;
    answer.check_code()
}

/// Fetches the batches of a partition from its beginning, as raw bytes.
pub(crate) fn fetch(address: &str, id: TopicId, partition: i32) -> WireResult<Vec<u8>> {
    let mut request = WireRequest::new(FETCH);
    // As a consumer that does not wait, reads uncommitted records, and has no session.
    request.i32(-1).i32(0).i32(0).i32(FETCH_BYTES_MAX).i8(0).i32(0).i32(-1);
    request.count(1).raw(&id).count(1).i32(partition);
    // From offset 0, without epochs and without a log start offset.
    request.i32(-1).i64(0).i32(-1).i64(-1).i32(FETCH_BYTES_MAX).end().end();
    let forgotten_topics = 0;
    let rack = "";
    let mut answer = request.count(forgotten_topics).string(rack).send(address, LIMIT)?;
    let _throttle = answer.i32()?;
    answer.check_code()?;
    let _session = answer.i32()?;
    let _id = answer.first()?.raw::<16>()?;
    let _partition = answer.first()?.i32()?;
    answer.check_code().map(|()| answer.rest())
}
