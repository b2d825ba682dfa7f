//! The compacted topic in the target that holds a mirror's state.
//!
//! Partition 0 has the positions, written in the transactions of the copies. Partition 1 has notes outside of any
//! transaction: the instance that owns the name, and the origins of topics.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Client, Error, Isolation, Lane, OffsetSpec, Result, Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{FetchRequest, ProduceRequest};
use ottla_protocol::records::{BatchBuilder, BatchError, BatchHeader, BatchOptions, records};
use ottla_protocol::{ErrorCode, Str};

use crate::context::offsets;
use crate::repack::{OutgoingBatch, SourcePosition, UNPACKED_BYTES_MAX, repack};

/// The start of every state topic's name.
pub(crate) const STATE_PREFIX: &str = "__ottla_mirror_";
pub(crate) const POSITIONS: i32 = 0;
pub(crate) const NOTES: i32 = 1;

/// A key with its JSON, or without it to delete the key.
pub(crate) type StateEntry = (String, Option<String>);

/// One partition of a state topic, as the last value of each key.
pub(crate) struct StateTable {
    pub(crate) partition: TopicPartition,
    pub(crate) entries: BTreeMap<String, String>,
    /// The offset up to which it was read.
    pub(crate) next: i64,
}

impl StateTable {
    pub(crate) fn new(topic: &Str, partition: i32) -> StateTable {
        let partition = TopicPartition::new(topic, partition);
        StateTable { partition, entries: BTreeMap::new(), next: 0 }
    }

    /// Reads to the high watermark. So it waits for a transaction that is decided, but whose marker is still missing.
    pub(crate) async fn catch_up<E: Env>(&mut self, client: &Client<E>) -> Result<()> {
        let end = self.offset(client, OffsetSpec::Latest).await?;
        if end == self.next {
            return Ok(());
        }
        if end < self.next {
            *self = StateTable::new(&self.partition.topic, self.partition.partition);
        }
        self.next = self.next.max(self.offset(client, OffsetSpec::Earliest).await?);
        let mut moved_at = client.env().now();
        while self.next < end {
            let fetched = self.fetch(client).await;
            let fetched = fetched.inspect_err(|_| client.forget(&self.partition.topic))?;
            let unreadable =
                |error| Error::Invalid(format!("cannot read {}: {error}", self.partition));
            let read = repack(&fetched, SourcePosition::at(self.next), usize::MAX);
            let (batches, next) = read.map_err(unreadable)?;
            apply(&mut self.entries, &batches).map_err(unreadable)?;
            if next.offset > self.next {
                (self.next, moved_at) = (next.offset, client.env().now());
            } else if client.env().now().since(moved_at) > OPEN_TRANSACTION_MAX {
                let doing = format!("the wait for an open transaction in {}", self.partition);
                return Err(Error::Timeout { doing, after: OPEN_TRANSACTION_MAX });
            }
        }
        Ok(())
    }

    /// Appends entries outside of a transaction, and reads them back.
    pub(crate) async fn append<E: Env>(
        &mut self,
        client: &Client<E>,
        entries: &[StateEntry],
    ) -> Result<()> {
        for batch in pack(entries, client.env().wall_ms()) {
            let produced = self.produce(client, batch).await;
            produced.inspect_err(|_| client.forget(&self.partition.topic))?;
        }
        self.catch_up(client).await
    }

    async fn offset<E: Env>(&self, client: &Client<E>, spec: OffsetSpec) -> Result<i64> {
        let wanted = std::slice::from_ref(&self.partition);
        let found = offsets(client, wanted, spec, Isolation::ReadUncommitted).await?;
        found
            .into_values()
            .next()
            .ok_or_else(|| self.failure(ErrorCode::UnknownServerError, "read"))
    }

    async fn leader<E: Env>(&self, client: &Client<E>) -> Result<Target> {
        let TopicPartition { topic, partition } = &self.partition;
        let cluster = client.topics(std::slice::from_ref(topic), false).await?;
        let leader = cluster.leader(topic, *partition).map(|(id, _)| Target::Broker(id));
        leader.ok_or_else(|| self.failure(ErrorCode::LeaderNotAvailable, "reach"))
    }

    async fn fetch<E: Env>(&self, client: &Client<E>) -> Result<PartitionData> {
        let partitions = vec![FetchPartition {
            partition: self.partition.partition,
            fetch_offset: self.next,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }];
        let topic = self.partition.topic.clone();
        let request = FetchRequest {
            max_wait_ms: 200,
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            isolation_level: 1,
            topics: vec![FetchTopic { topic, partitions, ..Default::default() }],
            ..Default::default()
        };
        let leader = self.leader(client).await?;
        let response = client.call(leader, Lane::default(), &request, Duration::ZERO).await?;
        let answer = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let answer = answer.ok_or_else(|| self.failure(ErrorCode::UnknownServerError, "read"))?;
        Error::check(answer.error_code, || format!("read {}", self.partition), None)?;
        Ok(answer)
    }

    async fn produce<E: Env>(&self, client: &Client<E>, batch: Bytes) -> Result<()> {
        let (name, index) = (self.partition.topic.clone(), self.partition.partition);
        let partition_data =
            vec![PartitionProduceData { index, records: Some(batch), ..Default::default() }];
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
            ..Default::default()
        };
        let leader = self.leader(client).await?;
        let response = client.call(leader, Lane::default(), &request, Duration::ZERO).await?;
        let answer = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        let code = answer.map_or(-1, |answer| answer.error_code);
        Error::check(code, || format!("write to {}", self.partition), None)
    }

    fn failure(&self, code: ErrorCode, verb: &str) -> Error {
        Error::answer(code.code(), format!("{verb} {}", self.partition), None)
    }
}

/// Puts entries into batches.
pub(crate) fn pack(entries: &[StateEntry], now_ms: i64) -> Vec<Bytes> {
    let build = |entries: &[StateEntry]| {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for (key, value) in entries {
            builder.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        builder.build()
    };
    entries.chunks(BATCH_ENTRIES_MAX).map(build).collect()
}

fn apply(
    table: &mut BTreeMap<String, String>,
    batches: &[OutgoingBatch],
) -> Result<(), BatchError> {
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    for OutgoingBatch { bytes, .. } in batches {
        for record in records(&BatchHeader::parse(bytes)?, bytes, UNPACKED_BYTES_MAX)? {
            let record = record?;
            let key = record.key.map(text).unwrap_or_default();
            match record.value {
                Some(value) => table.insert(key, text(value)),
                None => table.remove(&key),
            };
        }
    }
    Ok(())
}

/// The largest entry has about 4 KB, and the topic takes batches of 1 MB.
const BATCH_ENTRIES_MAX: usize = 128;
const FETCH_BYTES: i32 = 256 << 10;
const OPEN_TRANSACTION_MAX: Duration = Duration::from_secs(30);
