//! Writes finished batches in transactions, without unpacking them. `ottla mirror` is built on it.
//!
//! Only the first batch of a partition in a transaction is retried. Later batches are never retried: any failure ends the writer,
//! and its successor aborts the transaction. So they can be pipelined beyond the five batches that a broker remembers for
//! deduplication.
//!
//! A request can hold only one batch per partition. So batches are sent in waves, each of which has the next batch of every
//! partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::Str;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::records::{BATCH_HEADER_SIZE, BatchHeader, crc32c};
use ottla_trees::CollectTree;

use crate::admin::overlap::overlapped;
use crate::client::{Client, Lane, Target};
use crate::error::{Error, Result};
use crate::producer::link::{ProducerIdentity, TransactionLink};
use crate::topic_partition::TopicPartition;

/// A transactional producer of whole batches. It must not be used after an error, except to abort.
pub struct BatchRelay<E: Env> {
    client: Client<E>,
    link: TransactionLink<E>,
    lane: Lane,
    producer: ProducerIdentity,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The partitions of the open transaction.
    joined: BTreeSet<TopicPartition>,
    has_committed: bool,
    patience: Duration,
}

/// Why batches were not written.
#[derive(Debug)]
pub struct RelayFailure {
    /// The partition whose leader has rejected a batch.
    pub partition: Option<TopicPartition>,
    pub error: Error,
}

/// A batch with its place in the caller's list.
pub(crate) struct NumberedBatch {
    pub(crate) index: usize,
    pub(crate) partition: TopicPartition,
    pub(crate) bytes: Bytes,
}

/// Sends waves of batches. A wave has at most one batch of each partition, and only partitions of the first wave.
pub(crate) struct WaveSender<'a, E: Env> {
    pub(crate) client: &'a Client<E>,
    pub(crate) lane: Lane,
    /// The connection to the transaction coordinator. `None` outside of transactions.
    pub(crate) link: Option<&'a TransactionLink<E>>,
    pub(crate) patience: Duration,
}

impl<E: Env> BatchRelay<E> {
    /// Fences the producer that used the transactional id before, and aborts its open transaction.
    ///
    /// # Errors
    /// If the coordinator does not answer, or rejects the id.
    pub async fn open(client: Client<E>, id: Str, timeout: Duration) -> Result<Self> {
        let link = TransactionLink::open(client.clone(), id, timeout).await?;
        Ok(BatchRelay {
            producer: link.producer().await,
            lane: client.new_lane(),
            client,
            link,
            sequences: BTreeMap::new(),
            joined: BTreeSet::new(),
            has_committed: false,
            patience: Duration::ZERO,
        })
    }

    /// Gives later writes this much time beyond the request timeout, for large batches on a slow link.
    pub fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    /// Writes batches in order, and begins a transaction if none is open. Returns the base offset of each. A batch must
    /// have a record for each of its offsets.
    ///
    /// # Errors
    /// The first failure.
    pub async fn write(
        &mut self,
        batches: Vec<(TopicPartition, Bytes)>,
    ) -> Result<Vec<i64>, RelayFailure> {
        let mut offsets = vec![-1; batches.len()];
        if self.joined.is_empty() && !batches.is_empty() {
            self.begin().await?;
        }
        // A request can hold only one batch per partition. So the batches are sent in waves, each with the next batch of every
        // partition.
        let mut first = Vec::new();
        let mut waves = Vec::<Vec<NumberedBatch>>::new();
        let mut depths = BTreeMap::<TopicPartition, usize>::new();
        for (index, (partition, bytes)) in batches.into_iter().enumerate() {
            let batch = NumberedBatch { index, bytes: self.stamp(&partition, &bytes)?, partition };
            if self.joined.insert(batch.partition.clone()) {
                first.push(batch);
                continue;
            }
            let depth = depths.entry(batch.partition.clone()).or_default();
            waves.resize_with(waves.len().max(*depth + 1), Vec::new);
            waves[*depth].push(batch);
            *depth += 1;
        }
        self.join(first, &mut offsets).await?;
        self.sender().send(&waves, &mut offsets).await?;
        Ok(offsets)
    }

    /// Commits the open transaction, if there is one.
    ///
    /// # Errors
    /// If it was not committed, or if that is not known.
    pub async fn commit(&mut self) -> Result<()> {
        if self.joined.is_empty() {
            return Ok(());
        }
        if let Some(next) = self.link.end(true).await.map_err(|refusal| refusal.error)? {
            self.continue_as(next);
        }
        self.joined.clear();
        self.has_committed = true;
        Ok(())
    }

    /// Tries to abort the open transaction, so that readers need not wait for its time-out.
    pub async fn abort(self) {
        if !self.joined.is_empty() {
            let _successor_aborts = self.link.end(false).await;
        }
    }

    async fn begin(&mut self) -> Result<()> {
        // After a switch to the KIP-890 protocol, records need a new epoch, because the last transaction's marker may not be
        // written yet.
        if self.link.begin().await && self.has_committed {
            let next = self.link.renew().await.map_err(|refusal| refusal.error)?;
            self.continue_as(next);
        }
        Ok(())
    }

    fn continue_as(&mut self, producer: ProducerIdentity) {
        self.producer = producer;
        self.sequences.clear();
    }

    /// Gives a batch this producer's header. The records stay as they are.
    fn stamp(&mut self, partition: &TopicPartition, batch: &[u8]) -> Result<Bytes> {
        let old = BatchHeader::parse(batch).map_err(|error| Error::Invalid(error.to_string()))?;
        let sequence = self.sequences.entry(partition.clone()).or_default();
        let header = BatchHeader {
            base_offset: 0,
            partition_leader_epoch: -1,
            attributes: old.attributes | TRANSACTIONAL,
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            base_sequence: *sequence,
            ..old
        };
        *sequence = header.last_sequence().wrapping_add(1) & i32::MAX;
        let mut stamped = [&header.to_bytes()[..], &batch[BATCH_HEADER_SIZE..]].concat();
        let crc = crc32c(&stamped[CRC.end..]);
        stamped[CRC].copy_from_slice(&crc.to_be_bytes());
        Ok(stamped.into())
    }

    /// Writes the first batches of partitions. They often have to wait for the end of the last transaction.
    async fn join(
        &self,
        mut batches: Vec<NumberedBatch>,
        offsets: &mut [i64],
    ) -> Result<(), RelayFailure> {
        let mut backoff = self.client.backoff();
        while !batches.is_empty() {
            let partitions: Vec<_> = batches.iter().map(|batch| batch.partition.clone()).collect();
            let sent = match self.link.add(partitions.iter()).await {
                Ok(()) => self.sender().send(std::slice::from_ref(&batches), offsets).await,
                Err(error) => Err(error.into()),
            };
            let Err(RelayFailure { partition, error }) = sent else { break };
            batches.retain(|batch| offsets[batch.index] < 0);
            if error.code() != Some(ErrorCode::ConcurrentTransactions) {
                batches.iter().for_each(|batch| self.client.forget(&batch.partition.topic));
            }
            backoff.wait(error).await.map_err(|error| RelayFailure { partition, error })?;
        }
        Ok(())
    }

    fn sender(&self) -> WaveSender<'_, E> {
        WaveSender {
            client: &self.client,
            lane: self.lane,
            link: Some(&self.link),
            patience: self.patience,
        }
    }
}

impl<E: Env> WaveSender<'_, E> {
    /// Sends one request for each wave and leader, without waiting for the responses in between.
    pub(crate) async fn send(
        &self,
        waves: &[Vec<NumberedBatch>],
        offsets: &mut [i64],
    ) -> Result<(), RelayFailure> {
        let Some(widest) = waves.first() else { return Ok(()) };
        let names: BTreeSet<Str> =
            widest.iter().map(|one| one.partition.topic.clone()).collect_set();
        let cluster = self.client.topics(&Vec::from_iter(names), false).await?;
        let mut requests = BTreeMap::<(usize, i32), Vec<&NumberedBatch>>::new();
        for (depth, wave) in waves.iter().enumerate() {
            for batch in wave {
                let to = &batch.partition;
                let (leader, _) = cluster.leader(&to.topic, to.partition).ok_or_else(|| {
                    let code = ErrorCode::LeaderNotAvailable.code();
                    Error::answer(code, format!("write to {to}"), None)
                })?;
                requests.entry((depth, leader)).or_default().push(batch);
            }
        }
        let mut connections = BTreeMap::new();
        let mut calls = Vec::new();
        for ((_, leader), batches) in &requests {
            // Use one connection per leader for all waves. After a reconnect, later batches could overtake batches that were lost.
            if !connections.contains_key(leader) {
                let opened = self.client.connection(Target::Broker(*leader), self.lane).await?;
                connections.insert(*leader, opened);
            }
            let connection = connections[leader].clone();
            let request = self.request(batches);
            let version = match self.link {
                Some(link) => link.produce_version(&connection)?,
                None => connection.version_of::<ProduceRequest>()?,
            };
            calls.push(async move {
                connection.call_in_turn(&request, version, self.patience, None).await
            });
        }
        let answers = overlapped(calls).await;
        let mut outcome = Ok(());
        for (batches, answer) in requests.values().zip(answers) {
            let noted = answer.map_err(RelayFailure::from);
            outcome = outcome.and(noted.and_then(|answer| note_offsets(batches, &answer, offsets)));
        }
        outcome
    }

    fn request(&self, batches: &[&NumberedBatch]) -> ProduceRequest {
        let mut topics = BTreeMap::<Str, Vec<PartitionProduceData>>::new();
        for batch in batches {
            topics.entry(batch.partition.topic.clone()).or_default().push(PartitionProduceData {
                index: batch.partition.partition,
                records: Some(batch.bytes.clone()),
                ..Default::default()
            });
        }
        let topic = |(name, partition_data)| TopicProduceData {
            name,
            partition_data,
            ..Default::default()
        };
        let timeout = self.client.options().request_timeout;
        ProduceRequest {
            transactional_id: self.link.map(|link| link.id().clone()),
            acks: -1,
            timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }
}

impl<E: Env> Drop for BatchRelay<E> {
    fn drop(&mut self) {
        self.link.close();
        self.client.close_lane(self.lane);
    }
}

impl From<Error> for RelayFailure {
    fn from(error: Error) -> RelayFailure {
        RelayFailure { partition: None, error }
    }
}

/// Stores the base offsets of the batches that were written, and returns the error of the first batch that was not.
fn note_offsets(
    batches: &[&NumberedBatch],
    response: &ProduceResponse,
    offsets: &mut [i64],
) -> Result<(), RelayFailure> {
    let mut answers = BTreeMap::new();
    for topic in &response.responses {
        answers.extend(topic.partition_responses.iter().map(|one| ((&topic.name, one.index), one)));
    }
    let mut outcome = Ok(());
    for NumberedBatch { index, partition, .. } in batches {
        let answer = answers.get(&(&partition.topic, partition.partition));
        match answer {
            Some(answer) if answer.error_code == 0 && answer.base_offset >= 0 => {
                offsets[*index] = answer.base_offset;
            }
            _ if outcome.is_err() => {}
            _ => {
                let code = answer.map(|one| one.error_code).filter(|code| *code != 0);
                let message = answer.and_then(|one| one.error_message.as_deref());
                let error =
                    Error::answer(code.unwrap_or(-1), format!("write to {partition}"), message);
                outcome = Err(RelayFailure { partition: Some(partition.clone()), error });
            }
        }
    }
    outcome
}

/// The bit in a batch's attributes that marks it as transactional.
const TRANSACTIONAL: i16 = 1 << 4;
/// The byte range of a batch's CRC. The CRC covers all bytes after it.
const CRC: std::ops::Range<usize> = 17..21;
