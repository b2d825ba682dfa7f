//! Reads the committed records of one partition, one by one. The copy itself does not come this way.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use ottla_client::{Client, Error, Isolation, Lane, OffsetSpec, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::Record;

use crate::context::{FETCH_BYTES_MIN, offset};
use crate::repack::committed_records;

/// A read of some offsets. It ends early at a transaction that stays open, and at the end of the log.
pub(crate) struct RecordWalk<'a, E: Env> {
    client: &'a Client<E>,
    partition: TopicPartition,
    /// The offsets that are not fetched yet.
    pub(crate) rest: Range<i64>,
    ready: std::vec::IntoIter<Record>,
    /// It begins small, because most walks want only a few records.
    fetch_bytes: i32,
    pub(crate) fetched_bytes: usize,
    /// The log began after the offset that the walk wanted.
    pub(crate) has_skipped: bool,
}

impl<'a, E: Env> RecordWalk<'a, E> {
    pub(crate) fn new(client: &'a Client<E>, of: &TopicPartition, offsets: Range<i64>) -> Self {
        RecordWalk {
            client,
            partition: of.clone(),
            rest: offsets,
            ready: Vec::new().into_iter(),
            fetch_bytes: FETCH_BYTES_MIN,
            fetched_bytes: 0,
            has_skipped: false,
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Record>> {
        let mut deadline = None;
        loop {
            if let Some(record) = self.ready.next() {
                return Ok(Some(record));
            }
            if self.rest.is_empty() {
                return Ok(None);
            }
            if self.fill().await? {
                deadline = None;
                continue;
            }
            // A commit is confirmed before its markers are written.
            let env = self.client.env();
            if env.now() >= *deadline.get_or_insert(env.now() + MARKERS_MAX) {
                return Ok(None);
            }
            env.sleep(RETRY_PAUSE / 4).await;
        }
    }

    /// False if the walk cannot get further.
    async fn fill(&mut self) -> Result<bool> {
        let from = self.rest.start;
        let fetched = match self.fetch_with_retries().await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                let (spec, seen) = (OffsetSpec::Earliest, Isolation::ReadUncommitted);
                let start = offset(self.client, &self.partition, spec, seen).await?;
                (self.rest.start, self.has_skipped) = (from.max(start), true);
                return Ok(start > from);
            }
            fetched => fetched?,
        };
        let (mut records, next) = committed_records(&fetched, from).map_err(|error| {
            Error::Invalid(format!("cannot read {} at offset {from}: {error}", self.partition))
        })?;
        records.retain(|record| record.offset < self.rest.end);
        self.fetched_bytes += fetched.records.as_ref().map_or(0, |bytes| bytes.len());
        self.fetch_bytes = (self.fetch_bytes * 2).min(WALK_BYTES_MAX);
        self.ready = records.into_iter();
        // Without a batch below the last stable offset, compaction has removed the last records.
        self.rest.start = if next > from { next } else { from.max(fetched.last_stable_offset) };
        Ok(self.rest.start > from)
    }

    async fn fetch_with_retries(&self) -> Result<PartitionData> {
        let env = self.client.env();
        let deadline = env.now() + self.client.options().api_timeout;
        loop {
            match fetch(self.client, &self.partition, self.rest.start, self.fetch_bytes).await {
                Err(error) if error.is_retriable() && env.now() < deadline => {
                    env.sleep(RETRY_PAUSE).await;
                }
                fetched => return fetched,
            }
        }
    }
}

/// One attempt to fetch committed batches.
pub(crate) async fn fetch<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    fetch_offset: i64,
    max_bytes: i32,
) -> Result<PartitionData> {
    let partitions = vec![FetchPartition {
        partition: of.partition,
        fetch_offset,
        partition_max_bytes: max_bytes,
        ..Default::default()
    }];
    let request = FetchRequest {
        max_wait_ms: 200,
        min_bytes: 1,
        max_bytes,
        isolation_level: 1,
        topics: vec![FetchTopic { topic: of.topic.clone(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let doing = || format!("read {of}");
    let answered = async {
        let to = (leader(client, of).await?, WALK_LANE);
        let response = client.call_on_slow_link(to, false, |_| request).await?;
        let answer = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        // A broker that throttles this client answers without any partition.
        let throttled = || Error::answer(ErrorCode::ThrottlingQuotaExceeded.code(), doing(), None);
        let answer = answer.ok_or_else(throttled)?;
        Error::check(answer.error_code, doing, None).map(|()| answer)
    };
    answered.await.inspect_err(|_| client.forget(&of.topic))
}

pub(crate) async fn leader<E: Env>(client: &Client<E>, of: &TopicPartition) -> Result<Target> {
    let cluster = client.topics(std::slice::from_ref(&of.topic), false).await?;
    let missing =
        || Error::answer(ErrorCode::LeaderNotAvailable.code(), format!("reach {of}"), None);
    cluster.leader(&of.topic, of.partition).map(|(id, _)| Target::Broker(id)).ok_or_else(missing)
}

/// The offset of the first committed record among these offsets. An open transaction counts as a record.
pub(crate) async fn first_record<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    offsets: Range<i64>,
) -> Result<Option<i64>> {
    let mut walk = RecordWalk::new(client, of, offsets);
    let found = walk.next().await?.map(|record| record.offset);
    Ok(found.or((!walk.rest.is_empty()).then_some(walk.rest.start)))
}

/// Stands for all that a copy keeps of a record.
pub(crate) fn digest(record: &Record) -> u64 {
    digest_of(&(record.timestamp, &record.key, &record.value, &record.headers))
}

pub(crate) fn digest_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A large answer must not delay the requests on the default lane.
const WALK_LANE: Lane = Lane(4);
const WALK_BYTES_MAX: i32 = 1 << 20;
pub(crate) const MARKERS_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
