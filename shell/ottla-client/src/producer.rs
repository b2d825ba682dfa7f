//! Sends records. Collects them into one batch per partition and retries them without duplicates or a change of order.
//!
//! [`Producer::send`] returns once the record is in memory. The [`Delivery`] that it returns completes when the record
//! was delivered or has failed. One task per producer sends all batches; a slow partition does not delay others.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, MonoTime};
use ottla_protocol::records::Compression;
use ottla_protocol::{ErrorCode, Str};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::client::{Client, Lane};
use crate::error::{Error, Result};
use crate::partitioner;

mod batch;
mod accumulator;
mod leaders;
pub(crate) mod link;
mod outcome;
mod sender;
mod sticky;
mod transactions;

pub use transactions::{CommitError, OpenTransaction, TransactionOptions, TransactionWriter};

use accumulator::Accumulator;
use link::TransactionLink;

/// Number of replicas that must have a record before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// None: the producer does not wait for a response, and offsets stay unknown.
    None,
    /// The leader.
    Leader,
    /// All replicas in sync.
    #[default]
    All,
}

/// The settings of a [`Producer`].
#[derive(Debug, Clone)]
pub struct ProducerOptions {
    /// Which replicas must have a record before it counts as delivered.
    pub acks: Acks,
    /// Retries neither duplicate nor reorder records. Needs [`Acks::All`].
    pub idempotent: bool,
    /// Longest time that a record waits for others in its batch.
    pub linger: Duration,
    /// The maximum number of bytes in a batch, before compression. A larger record is sent alone. A batch that is too large for its
    /// topic is split.
    pub batch_bytes: usize,
    /// The maximum number of bytes in a record and in a request.
    pub request_bytes_max: usize,
    /// The maximum number of bytes of records in memory. [`Producer::send`] waits while the buffer is full. A record that is larger
    /// than the buffer takes all of it.
    pub buffer_bytes: usize,
    /// The codec with which each batch is compressed.
    pub compression: Compression,
    /// The level of the codec. `None` is the codec's default.
    pub compression_level: Option<i32>,
    /// A record that is not acknowledged within this time has failed.
    pub delivery_timeout: Duration,
    /// The maximum number of batches of one partition in flight.
    pub in_flight_max: usize,
}

impl Default for ProducerOptions {
    fn default() -> ProducerOptions {
        ProducerOptions {
            acks: Acks::All,
            idempotent: true,
            linger: Duration::from_millis(5),
            batch_bytes: 128 << 10,
            request_bytes_max: 1 << 20,
            buffer_bytes: 32 << 20,
            compression: Compression::None,
            compression_level: None,
            delivery_timeout: Duration::from_secs(120),
            in_flight_max: 5,
        }
    }
}

/// A record to send.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    /// The name of the topic to write to.
    pub topic: Str,
    /// `None`: chosen by the key. Records without a key go to one partition after another.
    pub partition: Option<i32>,
    /// Records with equal keys go to the same partition, unless `partition` is set. `None` is a null key.
    pub key: Option<Bytes>,
    /// `None` is a null value. In a compacted topic that is a tombstone, which deletes the key.
    pub value: Option<Bytes>,
    /// Names and values, in order. A name may occur more than once.
    pub headers: Vec<(Str, Option<Bytes>)>,
    /// In milliseconds since 1970. `None` means the time of sending.
    pub timestamp: Option<i64>,
}

impl ProducerRecord {
    /// Creates a record with a value only.
    pub fn new(topic: impl Into<Str>, value: impl Into<Bytes>) -> ProducerRecord {
        let topic = topic.into();
        let value = Some(value.into());
        ProducerRecord { topic, value, ..ProducerRecord::default() }
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(self, key: impl Into<Bytes>) -> ProducerRecord {
        ProducerRecord { key: Some(key.into()), ..self }
    }

    /// Approximate number of bytes in a batch.
    fn size(&self) -> usize {
        const OVERHEAD: usize = 24;
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(k, v)| k.len() + len(v) + 10).sum();
        OVERHEAD + len(&self.key) + len(&self.value) + headers
    }
}

/// Position of a delivered record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivered {
    /// The name of the topic.
    pub topic: Str,
    /// The partition's number in its topic, from 0.
    pub partition: i32,
    /// -1 if unknown: without acks, or if the broker does not remember the offset of a retried batch.
    pub offset: i64,
    /// The timestamp that the record has in the log, in milliseconds since 1970.
    pub timestamp: i64,
}

/// Completes with the result of sending one record. It need not be awaited.
#[derive(Debug)]
pub struct Delivery(oneshot::Receiver<Result<DeliveredAt>>);

/// Position of a record, and the time at which its acknowledgement arrived.
type DeliveredAt = (Delivered, MonoTime);

impl Delivery {
    /// Waits for the result, and returns it with the time at which the acknowledgement arrived. If a caller awaits many
    /// deliveries one after the other, that time can be much earlier than the end of this call.
    ///
    /// # Errors
    /// The reason why the record was not delivered.
    pub async fn timed(self) -> Result<(Delivered, MonoTime)> {
        self.0.await.unwrap_or(Err(Error::Closed))
    }
}

impl Future for Delivery {
    type Output = Result<Delivered>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let result = Pin::new(&mut self.0).poll(context);
        result.map(|result| result.unwrap_or(Err(Error::Closed)).map(|(delivered, _)| delivered))
    }
}

/// A record in memory and the channel for its result.
struct PendingRecord {
    record: ProducerRecord,
    timestamp: i64,
    result_sender: oneshot::Sender<Result<DeliveredAt>>,
    /// The record's share of the buffer, released on drop.
    memory: OwnedSemaphorePermit,
}

/// Sends records to one cluster.
pub struct Producer<E: Env> {
    shared: Arc<ProducerShared<E>>,
}

/// State that the producer and its sending task share.
struct ProducerShared<E: Env> {
    client: Client<E>,
    options: ProducerOptions,
    lane: Lane,
    state: Mutex<Accumulator>,
    /// For each leader, a channel that completes when the latest request to it has been queued on the connection. The next request
    /// waits for it, so that requests stay in order.
    turns: Mutex<BTreeMap<i32, oneshot::Receiver<()>>>,
    memory: Arc<Semaphore>,
    /// Topics whose leaders are being requested. Each topic is requested only once at a time.
    requested_topics: Mutex<BTreeSet<Str>>,
    /// Wakes the sending task.
    wake: Notify,
    /// Notified when batches may have been delivered or have failed.
    ended: Notify,
    /// The coordinator of a transactional producer.
    transaction: Option<TransactionLink<E>>,
}

impl<E: Env> ProducerShared<E> {
    /// Sends all queued records immediately, and waits until `is_done`.
    async fn flush_until(&self, is_done: impl Fn(&Accumulator) -> bool) {
        let flushing = Flushing::begin(&self.state);
        self.wake.notify_one();
        loop {
            let ended = self.ended.notified();
            tokio::pin!(ended);
            ended.as_mut().enable();
            if is_done(&self.state.lock()) {
                break;
            }
            ended.await;
        }
        drop(flushing);
    }
}

/// While it exists, no batch waits for more records.
struct Flushing<'a>(&'a Mutex<Accumulator>);

impl<'a> Flushing<'a> {
    fn begin(state: &'a Mutex<Accumulator>) -> Flushing<'a> {
        state.lock().flushing += 1;
        Flushing(state)
    }
}

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.0.lock().flushing -= 1;
    }
}

impl<E: Env> Producer<E> {
    /// Creates a producer and starts its sending task.
    ///
    /// # Errors
    /// If the settings contradict each other.
    pub fn new(client: Client<E>, options: ProducerOptions) -> Result<Producer<E>> {
        Self::start(client, options, None)
    }

    fn start(
        client: Client<E>,
        options: ProducerOptions,
        transaction: Option<TransactionLink<E>>,
    ) -> Result<Producer<E>> {
        if options.idempotent && options.acks != Acks::All {
            let text = "an idempotent producer needs acks=all: set it, or turn idempotence off";
            return Err(Error::Invalid(text.to_owned()));
        }
        if options.in_flight_max == 0 || options.idempotent && options.in_flight_max > 5 {
            let text = "in_flight_max must be between 1 and 5: brokers remember five batches";
            return Err(Error::Invalid(text.to_owned()));
        }
        let shared = Arc::new(ProducerShared {
            lane: client.new_lane(),
            memory: Arc::new(Semaphore::new(options.buffer_bytes)),
            state: Mutex::new(Accumulator::new(&options)),
            turns: Mutex::default(),
            requested_topics: Mutex::default(),
            wake: Notify::new(),
            ended: Notify::new(),
            client,
            options,
            transaction,
        });
        if shared.transaction.is_some() {
            shared.state.lock().make_transactional();
        }
        let task = sender::run(shared.clone());
        drop(shared.client.env().spawn("producer", task));
        Ok(Producer { shared })
    }

    /// Queues a record for sending. Waits while the buffer is full or the topic is unknown.
    ///
    /// # Errors
    /// If the record is too large, its topic does not exist, or the producer is closed.
    pub async fn send(&self, record: ProducerRecord) -> Result<Delivery> {
        let shared = &self.shared;
        let size = record.size();
        let limit = shared.options.request_bytes_max;
        if size > limit {
            let message = format!("the record has {size} bytes, but at most {limit} are allowed");
            let doing = format!("send to \"{}\"", record.topic);
            let code = ErrorCode::MessageTooLarge;
            return Err(Error::Answer { code, doing, message: Some(message) });
        }
        let cluster = shared.client.topics(std::slice::from_ref(&record.topic), true).await?;
        let topic = cluster.topic(&record.topic);
        let partitions = topic.map_or(0, |topic| topic.partitions.len());
        let permits = u32::try_from(size.min(shared.options.buffer_bytes)).unwrap_or(u32::MAX);
        let memory = shared.memory.clone().acquire_many_owned(permits).await;
        let memory = memory.map_err(|_| Error::Closed)?;
        let env = shared.client.env();
        let (result_sender, result) = oneshot::channel();
        let timestamp = record.timestamp.unwrap_or_else(|| env.wall_ms());
        let chosen = self.explicit_partition(&record, partitions)?;
        let pending = PendingRecord { record, timestamp, result_sender, memory };
        let next = |last| {
            topic.map_or(0, |topic| sticky::another_partition(topic, last, env.random_u64()))
        };
        let wakes = shared.state.lock().add(pending, size, chosen, partitions, env.now(), next)?;
        if wakes {
            shared.wake.notify_one();
        }
        Ok(Delivery(result))
    }

    /// Sends a record and waits for the result.
    ///
    /// # Errors
    /// Those of [`Producer::send`] and of the delivery.
    pub async fn send_and_wait(&self, record: ProducerRecord) -> Result<Delivered> {
        self.send(record).await?.await
    }

    /// Sends all queued records immediately. Returns when each of them was delivered or has failed.
    pub async fn flush(&self) {
        self.shared.flush_until(|state| state.unfinished == 0).await;
    }

    /// Sends all queued records and closes the producer.
    pub async fn close(self) {
        self.flush().await;
    }

    fn explicit_partition(&self, record: &ProducerRecord, count: usize) -> Result<Option<i32>> {
        match (&record.partition, &record.key) {
            (Some(partition), _) if usize::try_from(*partition).is_ok_and(|p| p < count) => {
                Ok(Some(*partition))
            }
            (Some(partition), _) => Err(Error::Invalid(format!(
                "\"{}\" has no partition {partition}: it has {count}, counted from 0",
                record.topic
            ))),
            (None, Some(key)) => Ok(Some(partitioner::for_key(key, count))),
            (None, None) => Ok(None),
        }
    }
}

impl<E: Env> Drop for Producer<E> {
    /// Records in memory are still sent, but no new ones are accepted.
    fn drop(&mut self) {
        self.shared.state.lock().closed = true;
        self.shared.wake.notify_one();
    }
}
