//! Reads the committed records of one partition, one by one.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::time::Duration;

use ottla_cursor::{FetchPoint, committed_records};
use ottla_env::Env;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::Record;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_trees::CollectTree;

use crate::admin::Admin;
use crate::client::{Client, Lane, Target};
use crate::error::{Error, Result};
use crate::fetching::{FetchPlan, PartitionFetch};
use crate::offsets::{Isolation, OffsetSpec};
use crate::topic_partition::TopicPartition;

/// A read of some offsets. It ends early at a transaction that stays open, and at the end of the log.
pub struct RecordWalk<'a, E: Env> {
    client: &'a Client<E>,
    pub partition: TopicPartition,
    /// The offsets that are not fetched yet.
    pub rest: Range<i64>,
    ready: std::vec::IntoIter<Record>,
    /// The fetch size. It starts small, because most callers want only a few records.
    fetch_bytes: i32,
    pub fetched_bytes: usize,
    /// The log start offset was higher than the first requested offset.
    pub has_skipped: bool,
}

impl<'a, E: Env> RecordWalk<'a, E> {
    pub fn new(client: &'a Client<E>, of: &TopicPartition, offsets: Range<i64>) -> Self {
        RecordWalk {
            client,
            partition: of.clone(),
            rest: offsets,
            ready: Vec::new().into_iter(),
            fetch_bytes: WALK_BYTES_MIN,
            fetched_bytes: 0,
            has_skipped: false,
        }
    }

    /// Skips the offsets before the first record with at least this timestamp, without reading them. Call it before the first read.
    pub async fn skip_older_than(&mut self, timestamp: i64) -> Result<()> {
        if timestamp >= 0 && !self.rest.is_empty() {
            let spec = OffsetSpec::Timestamp(timestamp);
            let found =
                offset(self.client, &self.partition, spec, Isolation::ReadUncommitted).await?;
            self.rest.start = if found < 0 { self.rest.end } else { self.rest.start.max(found) };
        }
        Ok(())
    }

    pub async fn next(&mut self) -> Result<Option<Record>> {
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
            // The coordinator confirms a commit before the markers are written, so the transaction may look open for a moment.
            let env = self.client.env();
            if env.now() >= *deadline.get_or_insert(env.now() + MARKERS_MAX) {
                return Ok(None);
            }
            env.sleep(RETRY_PAUSE / 4).await;
        }
    }

    /// Fetches more records. Returns false if no further record can be read.
    async fn fill(&mut self) -> Result<bool> {
        let from = self.rest.start;
        let fetched = match self.fetch_with_retries().await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                let spec = OffsetSpec::Earliest;
                let seen = Isolation::ReadUncommitted;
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
        // If the fetch returned no batch, compaction has removed all remaining records below the last stable offset. Continue
        // there.
        self.rest.start = if next > from { next } else { from.max(fetched.last_stable_offset) };
        Ok(self.rest.start > from)
    }

    async fn fetch_with_retries(&self) -> Result<PartitionData> {
        let env = self.client.env();
        let deadline = env.now() + self.client.options().api_timeout;
        loop {
            match self.fetch_once().await {
                Err(error) if error.is_retriable() && env.now() < deadline => {
                    env.sleep(RETRY_PAUSE).await;
                }
                fetched => return fetched,
            }
        }
    }

    /// Apache Kafka answers without records and without an error if its remote storage is slow or over its quota. So only an empty
    /// answer from the local log shows that no record is left. Otherwise the walk would skip all remaining records.
    async fn fetch_once(&self) -> Result<PartitionData> {
        let RecordWalk { client, partition, .. } = self;
        let from = self.rest.start;
        let fetched = fetch(client, partition, from, self.fetch_bytes).await?;
        if from < fetched.last_stable_offset
            && fetched.records.as_ref().is_none_or(|bytes| bytes.is_empty())
            && client.version::<ListOffsetsRequest>(leader(client, partition).await?).await?
                >= EARLIEST_LOCAL_VERSION
            && from < offset(client, partition, EARLIEST_LOCAL, Isolation::ReadUncommitted).await?
        {
            let doing = format!("a read of {partition} from remote storage");
            return Err(Error::Timeout { doing, after: client.options().api_timeout });
        }
        Ok(fetched)
    }
}

/// One attempt to fetch committed batches.
pub async fn fetch<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    fetch_offset: i64,
    max_bytes: i32,
) -> Result<PartitionData> {
    let wanted = PartitionFetch {
        partition: of.clone(),
        topic_id: Uuid::ZERO,
        leader_epoch: -1,
        point: FetchPoint::at(fetch_offset),
        max_bytes,
    };
    let plan = FetchPlan { max_wait: RETRY_PAUSE, ..FetchPlan::new(vec![wanted], max_bytes) };
    let doing = || format!("read {of}");
    let answered = async {
        let to = (leader(client, of).await?, WALK_LANE);
        let answer = client.fetch_unthrottled(to, &plan).await?.pop().flatten();
        let answer = answer.ok_or_else(|| Error::answer(-1, doing(), None))?;
        Error::check(answer.error_code, doing, None).map(|()| answer)
    };
    answered.await.inspect_err(|_| client.forget(&of.topic))
}

pub async fn leader<E: Env>(client: &Client<E>, of: &TopicPartition) -> Result<Target> {
    let cluster = client.topics(std::slice::from_ref(&of.topic), false).await?;
    let missing =
        || Error::answer(ErrorCode::LeaderNotAvailable.code(), format!("reach {of}"), None);
    cluster.leader(&of.topic, of.partition).map(|(id, _)| Target::Broker(id)).ok_or_else(missing)
}

/// The offset of the first committed record among these offsets. An open transaction counts as a record.
pub async fn first_record<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    offsets: Range<i64>,
) -> Result<Option<i64>> {
    let mut walk = RecordWalk::new(client, of, offsets);
    let found = walk.next().await?.map(|record| record.offset);
    Ok(found.or((!walk.rest.is_empty()).then_some(walk.rest.start)))
}

/// The offset of the first committed record among these offsets whose timestamp is above `timestamp`. A search by time alone would
/// also find markers and aborted records.
pub async fn first_newer<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    offsets: Range<i64>,
    timestamp: i64,
) -> Result<Option<i64>> {
    let mut walk = RecordWalk::new(client, of, offsets);
    walk.skip_older_than(timestamp.saturating_add(1)).await?;
    while let Some(record) = walk.next().await? {
        if record.timestamp > timestamp {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// Finds the same kind of offset in each partition.
pub async fn offsets<E: Env>(
    client: &Client<E>,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>> {
    let wanted: Vec<_> = partitions.iter().map(|one| (one.clone(), spec)).collect();
    let found = Admin::new(client.clone()).list_offsets(&wanted, isolation).await?;
    // The topic names in a response would keep its whole buffer alive, so use the caller's names.
    Ok(partitions
        .iter()
        .filter_map(|one| Some((one.clone(), found.get(one)?.offset)))
        .collect_map())
}

pub async fn offset<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<i64> {
    let found = offsets(client, std::slice::from_ref(of), spec, isolation).await?;
    found
        .into_values()
        .next()
        .ok_or_else(|| Error::answer(-1, format!("find an offset of {of}"), None))
}

/// A hash of all parts of a record that a copy preserves.
pub fn digest(record: &Record) -> u64 {
    digest_of(&(record.timestamp, &record.key, &record.value, &record.headers))
}

pub fn digest_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A separate connection for these fetches, so that a large response does not delay other requests.
const WALK_LANE: Lane = Lane(4);
/// Asks for the local log start offset (KIP-405).
const EARLIEST_LOCAL: OffsetSpec = OffsetSpec::Timestamp(-4);
const EARLIEST_LOCAL_VERSION: i16 = 8;
const WALK_BYTES_MIN: i32 = 32 << 10;
const WALK_BYTES_MAX: i32 = 1 << 20;
pub const MARKERS_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
