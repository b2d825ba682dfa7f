//! A transactional producer's requests to its coordinator.
//!
//! In the older protocol, the producer adds each partition to the transaction before it writes there. In the newer one
//! (KIP-890) the brokers do that, and the end of a transaction raises the producer's epoch, so that late requests cannot
//! reach the next transaction. The cluster's feature `transaction.version` decides, anew for each transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest,
    InitProducerIdRequest, ProduceRequest, TxnOffsetCommitRequest,
};
use ottla_protocol::{ErrorCode, Request, Str};

use crate::client::{Client, CoordinatorKind, Lane, Target};
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::offsets::{ConsumedOffsets, group_by_topic};
use crate::topic_partition::TopicPartition;

/// Finalized `transaction.version` from which on the newer protocol is used.
const NEWER_PROTOCOL: i16 = 2;
/// Newest versions of requests that belong to the older protocol.
const OLDER_PRODUCE: i16 = 11;
const OLDER_ADD_PARTITIONS: i16 = 3;
const OLDER_OFFSET_COMMIT: i16 = 4;
const OLDER_END: i16 = 4;
const NEWEST: i16 = i16::MAX;

/// Producer id and epoch.
pub(crate) type ProducerIdentity = (i64, i16);

/// A transactional producer's connection to its coordinator, with the state of the open transaction.
pub(crate) struct TransactionLink<E: Env> {
    client: Client<E>,
    lane: Lane,
    id: Str,
    timeout_ms: i32,
    /// Whether the open transaction uses the newer protocol.
    is_newer: AtomicBool,
    /// Whether the coordinator may know of the open transaction.
    has_begun: AtomicBool,
    known: tokio::sync::Mutex<LinkState>,
}

/// The state of the open transaction. It is locked during each request to a coordinator, so that only one is in flight.
struct LinkState {
    producer: ProducerIdentity,
    coordinator: FoundCoordinators,
    /// Partitions and groups in the open transaction. Only the older protocol needs them.
    partitions: BTreeSet<TopicPartition>,
    groups: BTreeSet<Str>,
}

/// The brokers where coordinators were last found, by kind and key.
#[derive(Default)]
struct FoundCoordinators(BTreeMap<(CoordinatorKind, Str), i32>);

/// The error of a request that the coordinator has rejected or not answered.
pub(crate) struct LinkRefusal {
    pub(crate) error: Error,
    /// An earlier attempt may have succeeded, although its response was lost.
    pub(crate) is_repeated: bool,
}

impl<E: Env> TransactionLink<E> {
    /// Gets a producer id and epoch. Fences the producer that used the transactional id before, and aborts its open
    /// transaction.
    pub(crate) async fn open(client: Client<E>, id: Str, timeout: Duration) -> Result<Self> {
        let state = LinkState {
            producer: (-1, -1),
            coordinator: FoundCoordinators::default(),
            partitions: BTreeSet::new(),
            groups: BTreeSet::new(),
        };
        let link = TransactionLink {
            lane: client.new_lane(),
            client,
            id,
            timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            is_newer: AtomicBool::new(false),
            has_begun: AtomicBool::new(false),
            known: tokio::sync::Mutex::new(state),
        };
        match link.renew().await {
            Ok(_) => Ok(link),
            Err(refusal) => {
                link.client.close_lane(link.lane);
                Err(refusal.error)
            }
        }
    }

    pub(crate) fn id(&self) -> &Str {
        &self.id
    }

    pub(crate) async fn producer(&self) -> ProducerIdentity {
        self.known.lock().await.producer
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.has_begun.load(Ordering::Relaxed)
    }

    /// Chooses the protocol of the next transaction. Returns whether that changes from the older to the newer one.
    pub(crate) async fn begin(&self) -> bool {
        let was_newer = self.is_newer();
        let mut known = self.known.lock().await;
        known.partitions.clear();
        known.groups.clear();
        self.has_begun.store(false, Ordering::Relaxed);
        let found = known.coordinator.find(&self.client, CoordinatorKind::Transaction, &self.id);
        if let Ok(broker) = found.await
            && let Ok(connection) = self.client.connection(Target::Broker(broker), self.lane).await
        {
            let is_newer = connection.transaction_version() >= NEWER_PROTOCOL;
            self.is_newer.store(is_newer, Ordering::Relaxed);
        }
        self.is_newer() && !was_newer
    }

    /// The version of Produce that belongs to the protocol of the open transaction.
    pub(crate) fn produce_version(&self, connection: &Connection<E>) -> Result<i16> {
        connection.version_up_to::<ProduceRequest>(self.newest(OLDER_PRODUCE))
    }

    /// Adds partitions to the open transaction. It must be called before records are sent to them. It makes one attempt; the caller
    /// retries.
    pub(crate) async fn add(
        &self,
        partitions: impl Iterator<Item = &TopicPartition> + Send,
    ) -> Result<()> {
        self.has_begun.store(true, Ordering::Relaxed);
        if self.is_newer() {
            return Ok(());
        }
        let partitions: Vec<TopicPartition> = partitions.cloned().collect();
        let mut known = self.known.lock().await;
        let missing: Vec<TopicPartition> =
            partitions.into_iter().filter(|one| !known.partitions.contains(one)).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let topics = group_by_topic(&missing).into_iter();
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: known.producer.0,
            v3_and_below_producer_epoch: known.producer.1,
            v3_and_below_topics: topics
                .map(|(name, partitions)| AddPartitionsToTxnTopic {
                    name,
                    partitions,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let kind = CoordinatorKind::Transaction;
        let key = &self.id;
        let asked = self.ask_once(&mut known, kind, key, OLDER_ADD_PARTITIONS, &request);
        let checked = asked.await.and_then(|answer| check_added(&answer));
        if checked.is_err() {
            known.coordinator.forget(kind, key);
        }
        checked?;
        known.partitions.extend(missing);
        Ok(())
    }

    /// Commits offsets of a group with the open transaction.
    pub(crate) async fn commit_offsets(&self, consumed: &ConsumedOffsets) -> Result<()> {
        self.has_begun.store(true, Ordering::Relaxed);
        let mut known = self.known.lock().await;
        let (producer_id, producer_epoch) = known.producer;
        let group = &consumed.group;
        if !self.is_newer() && !known.groups.contains(group) {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.id.clone(),
                producer_id,
                producer_epoch,
                group_id: group.clone(),
                ..Default::default()
            };
            let doing = || format!("add offsets of group \"{group}\" to a transaction");
            let kind = CoordinatorKind::Transaction;
            let asked = self.ask(&mut known, kind, &self.id, NEWEST, &request, |answer| {
                Error::check(answer.error_code, doing, None)
            });
            asked.await.map_err(|refusal| refusal.error)?;
            known.groups.insert(group.clone());
        }
        let mut topics: BTreeMap<Str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
        for (partition, committed) in &consumed.offsets {
            let of_topic = topics.entry(partition.topic.clone()).or_default();
            of_topic.push(TxnOffsetCommitRequestPartition {
                partition_index: partition.partition,
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                committed_metadata: Some(committed.metadata.clone()),
                unknown_tagged_fields: committed.tagged_fields(),
            });
        }
        let topics = topics.into_iter().map(|(name, partitions)| TxnOffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: group.clone(),
            producer_id,
            producer_epoch,
            generation_id_or_member_epoch: consumed.committer.generation,
            member_id: consumed.committer.member_id.clone(),
            group_instance_id: consumed.committer.instance_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        let doing = || format!("commit offsets of group \"{group}\" with a transaction");
        let newest = self.newest(OLDER_OFFSET_COMMIT);
        let asked =
            self.ask(&mut known, CoordinatorKind::Group, group, newest, &request, |answer| {
                let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
                partitions.try_for_each(|one| Error::check(one.error_code, doing, None))
            });
        asked.await.map(|_| ()).map_err(|refusal| refusal.error)
    }

    /// Commits or aborts the open transaction. Returns the producer's next id and epoch, if the protocol changes them.
    pub(crate) async fn end(&self, commit: bool) -> Result<Option<ProducerIdentity>, LinkRefusal> {
        let mut known = self.known.lock().await;
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: known.producer.0,
            producer_epoch: known.producer.1,
            committed: commit,
            ..Default::default()
        };
        let what = if commit { "commit" } else { "abort" };
        let doing = || format!("{what} a transaction of \"{}\"", self.id);
        let kind = CoordinatorKind::Transaction;
        let newest = self.newest(OLDER_END);
        let asked = self.ask(&mut known, kind, &self.id, newest, &request, |answer| {
            Error::check(answer.error_code, doing, None)
        });
        let answer = asked.await?;
        if !self.is_newer() || answer.producer_id < 0 {
            return Ok(None);
        }
        known.producer = (answer.producer_id, answer.producer_epoch);
        Ok(Some(known.producer))
    }

    /// Raises the producer's epoch, unless another producer has taken over the transactional id (KIP-360).
    pub(crate) async fn renew(&self) -> Result<ProducerIdentity, LinkRefusal> {
        let mut known = self.known.lock().await;
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: self.timeout_ms,
            producer_id: known.producer.0,
            producer_epoch: known.producer.1,
            ..Default::default()
        };
        let doing = || format!("get a producer id for \"{}\"", self.id);
        let kind = CoordinatorKind::Transaction;
        let asked = self.ask(&mut known, kind, &self.id, NEWEST, &request, |answer| {
            Error::check(answer.error_code, doing, None)
        });
        let answer = asked.await?;
        known.producer = (answer.producer_id, answer.producer_epoch);
        Ok(known.producer)
    }

    /// Closes the connections to the coordinators.
    pub(crate) fn close(&self) {
        self.client.close_lane(self.lane);
    }

    fn is_newer(&self) -> bool {
        self.is_newer.load(Ordering::Relaxed)
    }

    fn newest(&self, older: i16) -> i16 {
        if self.is_newer() { NEWEST } else { older }
    }

    /// Sends a request to a coordinator until it is answered without a retriable error, or the API timeout passes.
    async fn ask<R: Request>(
        &self,
        known: &mut LinkState,
        kind: CoordinatorKind,
        key: &Str,
        newest: i16,
        request: &R,
        verdict: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response, LinkRefusal> {
        let mut backoff = self.client.backoff();
        let mut is_repeated = false;
        loop {
            let answered = self.ask_once(known, kind, key, newest, request).await;
            let error = match answered.and_then(|answer| verdict(&answer).map(|()| answer)) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if error.code() != Some(ErrorCode::ConcurrentTransactions) {
                known.coordinator.forget(kind, key);
            }
            if let Err(error) = backoff.wait(error).await {
                return Err(LinkRefusal { error, is_repeated });
            }
            is_repeated = true;
        }
    }

    async fn ask_once<R: Request>(
        &self,
        known: &mut LinkState,
        kind: CoordinatorKind,
        key: &Str,
        newest: i16,
        request: &R,
    ) -> Result<R::Response> {
        let broker = known.coordinator.find(&self.client, kind, key).await?;
        let connection = self.client.connection(Target::Broker(broker), self.lane).await?;
        let version = connection.version_up_to::<R>(newest)?;
        connection.call_in_turn(request, version, Duration::ZERO, None).await
    }
}

impl FoundCoordinators {
    async fn find<E: Env>(
        &mut self,
        client: &Client<E>,
        kind: CoordinatorKind,
        key: &Str,
    ) -> Result<i32> {
        let entry = (kind, key.clone());
        if let Some(broker) = self.0.get(&entry) {
            return Ok(*broker);
        }
        let broker = client.coordinator(kind, key).await?;
        self.0.insert(entry, broker);
        Ok(broker)
    }

    fn forget(&mut self, kind: CoordinatorKind, key: &Str) {
        self.0.remove(&(kind, key.clone()));
    }
}

/// Returns the error of the partition that was rejected. The others then have OPERATION_NOT_ATTEMPTED.
fn check_added(answer: &AddPartitionsToTxnResponse) -> Result<()> {
    let topics = answer.results_by_topic_v3_and_below.iter();
    let results = topics.flat_map(|topic| {
        let partitions = topic.results_by_partition.iter();
        partitions.map(|one| (&topic.name, one.partition_index, one.partition_error_code))
    });
    let failed = results.filter(|(.., code)| *code != ErrorCode::None.code());
    let cause = failed.min_by_key(|(.., code)| *code == ErrorCode::OperationNotAttempted.code());
    cause.map_or(Ok(()), |(topic, partition, code)| {
        Err(Error::answer(code, format!("add {topic}-{partition} to a transaction"), None))
    })
}
