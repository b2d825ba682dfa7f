//! The state topic: the compacted topic in the target cluster that holds a mirror's state.
//!
//! Partition 0 has the positions (how far each source partition is copied). They are written in the same transactions as the copied
//! records. Partition 1 has entries ("notes") that are written outside of any transaction: the instance that owns the mirror's name
//! and its heartbeat, the origins and the settings of topics, the group offsets that the mirror has set, and the ACLs that
//! it has created.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::copying::walk::{fetch, leader, offset};
use ottla_client::cursor::committed_records;
use ottla_client::{Client, Error, Isolation, Lane, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::records::{BatchBuilder, BatchOptions, Compression};

/// The start of every state topic's name.
pub(crate) const STATE_PREFIX: &str = "__ottla_mirror_";
pub(crate) const POSITIONS: i32 = 0;
pub(crate) const NOTES: i32 = 1;

/// The state topic of the mirror with this name.
pub(crate) fn state_topic(name: &str) -> Str {
    format!("{STATE_PREFIX}{name}").into()
}

pub(crate) fn transactional_id(name: &str) -> Str {
    format!("ottla-mirror-{name}").into()
}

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
            let fetched = fetch(client, &self.partition, self.next, FETCH_BYTES).await?;
            let unreadable =
                |error| Error::Invalid(format!("cannot read {}: {error}", self.partition));
            let (records, next) = committed_records(&fetched, self.next).map_err(unreadable)?;
            let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
            for record in records {
                self.apply((record.key.map(text).unwrap_or_default(), record.value.map(text)));
            }
            if next > self.next {
                (self.next, moved_at) = (next, client.env().now());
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
        self.put(client, entries).await?;
        self.catch_up(client).await
    }

    /// Appends entries outside of a transaction.
    pub(crate) async fn put<E: Env>(
        &mut self,
        client: &Client<E>,
        entries: &[StateEntry],
    ) -> Result<()> {
        for batch in pack(entries, client.env().wall_ms()) {
            produce(client, &self.partition, batch).await?;
        }
        entries.iter().for_each(|entry| self.apply(entry.clone()));
        Ok(())
    }

    fn apply(&mut self, (key, value): StateEntry) {
        match value {
            Some(value) => self.entries.insert(key, value),
            None => self.entries.remove(&key),
        };
    }

    async fn offset<E: Env>(&self, client: &Client<E>, spec: OffsetSpec) -> Result<i64> {
        offset(client, &self.partition, spec, Isolation::ReadUncommitted).await
    }
}

/// One attempt to append a batch outside of a transaction.
pub(crate) async fn produce<E: Env>(
    client: &Client<E>,
    to: &TopicPartition,
    batch: Bytes,
) -> Result<()> {
    let name = to.topic.clone();
    let index = to.partition;
    let partition_data =
        vec![PartitionProduceData { index, records: Some(batch), ..Default::default() }];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
        ..Default::default()
    };
    let answered = async {
        let leader = leader(client, to).await?;
        let response = client.call(leader, Lane::default(), &request, Duration::ZERO).await?;
        let answer = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        Error::check(
            answer.map_or(-1, |answer| answer.error_code),
            || format!("write to {to}"),
            None,
        )
    };
    answered.await.inspect_err(|_| client.forget(&to.topic))
}

/// Puts entries into batches.
pub(crate) fn pack(mut entries: &[StateEntry], now_ms: i64) -> Vec<Bytes> {
    let size = |(key, value): &StateEntry| key.len() + value.as_ref().map_or(0, String::len);
    let mut batches = Vec::new();
    while !entries.is_empty() {
        let mut bytes = 0;
        let fits = |entry: &&StateEntry| {
            bytes += size(entry);
            bytes <= BATCH_BYTES_MAX
        };
        let (some, rest) = entries.split_at(entries.iter().take_while(fits).count().max(1));
        // Compress them, because the positions of many partitions would use much of a slow link.
        let compression =
            if bytes > PLAIN_BYTES_MAX { Compression::Lz4 } else { Compression::None };
        let mut builder =
            BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        for (key, value) in some {
            builder.push(now_ms, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
        }
        batches.push(builder.build());
        entries = rest;
    }
    batches
}

const BATCH_BYTES_MAX: usize = 64 << 10;
const PLAIN_BYTES_MAX: usize = 2 << 10;
const FETCH_BYTES: i32 = 256 << 10;
const OPEN_TRANSACTION_MAX: Duration = Duration::from_secs(30);
