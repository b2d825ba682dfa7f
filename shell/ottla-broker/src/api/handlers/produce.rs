//! Produce (key 0): v0-13. Appends records at once, and answers when they are committed.
//!
//! - acks=1: the response waits until the records are on this node's stable storage (with `ottla.flush=none`: in its page cache).
//!   It has NOT_LEADER_OR_FOLLOWER if this node has learned meanwhile that it is fenced or replaced.
//! - acks=-1: the response waits until the records are on the stable storage of all in-sync replicas. There must be at least
//!   `min.insync.replicas` of them, or as many as the partition has replicas.
//! - acks=0: there is no response. If such a request fails, its connection is closed, so that the client notices.
//! - v0-2 contain message sets of magic 0 and 1, which become one batch of magic 2. v3+ contain exactly one batch of
//!   magic 2 for each partition. zstd needs v7+ (KIP-110).
//! - v8+ (KIP-467): responses have error messages. v10+ (KIP-951): NOT_LEADER_OR_FOLLOWER comes with the leader. v13 (KIP-516):
//!   topics are named by id.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, LONG_TURN, MonoTime, Panicked, contained};
use ottla_protocol::acl::AclResourceType;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::records::{BatchError, BatchHeader};
use ottla_protocol::{ApiKey, ErrorCode, Str};
use ottla_replica_manager::{HostedPartition, HostedTopic, Ticket};
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::api::access::RequestAccess;
use crate::api::answer::{Envelope, RequestError};
use crate::api::body;
use crate::api::context::RequestContext;
use crate::api::named_topic::{NamedTopic, error_without_replica};
use crate::log::{
    AppendError, AppendOptions, Appended, RecordError, RecordsBuffer, TransactionRule, WalPositions,
};
use crate::node::Node;
use crate::rejected_batches::{ProducerPartition, is_retried};

mod batch;
mod restricted;
mod leaders;
mod long_work;
mod measure;
mod transaction;
mod unacknowledged;

use restricted::RegistryWait;
use transaction::Confirmed;
use unacknowledged::ReplicaWait;
pub(crate) use unacknowledged::Unacknowledged;

/// Least time that a request waits for its records to be committed. A shorter `timeout.ms` would fail requests whose
/// records the next group commit makes durable.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Stands for no offset and no timestamp.
const NONE: i64 = -1;
/// First version that names topics by id.
const BY_ID: i16 = 13;
/// The empty records that stand in for a partition whose records field is null.
static NO_RECORDS: Bytes = Bytes::new();

/// Result of [`Append::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendStep {
    /// All partitions are appended or rejected.
    Done,
    /// The write-ahead log is full. Wait for space, then call `step` again.
    Busy,
    /// A topic validates its records. Call [`Append::read_schemas`], then `step` again.
    NeedsSchemas,
    /// The next batch needs a new turn of the connection. Yield, then call `step` again.
    TurnOver,
}

/// A Produce request that is being appended, partition by partition.
pub(crate) struct Append<E: Env> {
    params: ProduceParams,
    /// The bytes of the whole request, if it was read into a buffer of its own. The log may then keep slices of that buffer instead
    /// of copying the records.
    own_buffer: Option<Bytes>,
    /// `None` unless the producer uses transactions.
    transactional_id: Option<Str>,
    /// The transaction coordinator's verdict on the request's partitions (KIP-890).
    confirmed: Option<Confirmed>,
    deadline: MonoTime,
    envelope: Envelope,
    topics: std::vec::IntoIter<TopicProduceData>,
    /// The current topic: its response so far, and the partitions that are not yet appended.
    current: Option<(TopicProduceResponse, std::vec::IntoIter<PartitionProduceData>)>,
    /// The partition whose append must be retried, because the write-ahead log was full, the schemas were not read yet, or
    /// the turn was over.
    waiting: Option<PartitionProduceData>,
    response: ProduceResponse,
    mark: WalPositions,
    /// Appends that other replicas must have before the request is answered.
    awaited: Vec<ReplicatedAppend<E>>,
    early: EarlyAppends<E>,
    first_error: Option<ErrorCode>,
}

/// Parts of a request that hold for all of its batches.
#[derive(Clone, Copy)]
struct ProduceParams {
    acks: i16,
    registry: RegistryWait,
}

/// Decodes the request. [`Append::step`] appends its records.
pub(crate) fn begin<E: Env>(
    context: &RequestContext,
    body: Bytes,
    own_buffer: Option<Bytes>,
    now: MonoTime,
) -> Result<Append<E>, RequestError> {
    let request: ProduceRequest = body::read(body, context.version)?;
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let responses = Vec::with_capacity(request.topic_data.len());
    Ok(Append {
        params: ProduceParams { acks: request.acks, registry: RegistryWait::None },
        own_buffer,
        transactional_id: request.transactional_id,
        confirmed: None,
        deadline: now + timeout.max(TIMEOUT_MIN),
        envelope: Envelope::new(ApiKey::Produce, context),
        topics: request.topic_data.into_iter(),
        current: None,
        waiting: None,
        response: ProduceResponse { responses, ..ProduceResponse::default() },
        mark: WalPositions::default(),
        awaited: Vec::new(),
        early: EarlyAppends::new(),
        first_error: None,
    })
}

impl<E: Env> Append<E> {
    /// Whether [`Append::confirm`] must be called before the first [`Append::step`].
    pub(crate) fn is_transactional(&self) -> bool {
        self.transactional_id.is_some()
    }

    /// Asks the transaction coordinator to verify the partitions of the transaction. Topics that the client may not write to are
    /// left out. If the transactional id is denied, the coordinator is not asked at all.
    pub(crate) async fn confirm(&mut self, node: &Node<E>, context: &RequestContext) {
        let Some(id) = &self.transactional_id else { return };
        let mut topics = Cow::from(self.topics.as_slice());
        if let Some(access) = RequestAccess::of(node, context, ApiKey::Produce) {
            let partitions = topics.iter().flat_map(|topic| &topic.partition_data);
            // As in Kafka, the transactional id is authorized only if the request has a transactional batch.
            if !partitions.filter_map(|data| data.records.as_ref()).any(batch::is_transactional) {
                self.transactional_id = None;
                return;
            }
            if access.check(AclResourceType::TransactionalId, id).is_err() {
                return;
            }
            let by_id = context.version >= BY_ID;
            topics.to_mut().retain(|topic| {
                let named = NamedTopic::new(by_id, &topic.name, topic.topic_id);
                let known = named.in_cluster(&access.image);
                known.is_ok_and(|topic| access.allows(AclResourceType::Topic, &topic.name))
            });
        }
        self.confirmed = Some(transaction::confirm(node, context, id, &topics).await);
    }

    /// Waits until the schema registry has read its topic.
    pub(crate) async fn read_schemas(&mut self, node: &Node<E>) {
        self.params.registry =
            restricted::wait(&node.env, node.schemas.get(), self.params.registry).await;
    }

    /// Appends until all partitions are done or the write-ahead log is full. Afterwards the caller must start the write to the
    /// disk.
    pub(crate) fn step(&mut self, node: &Node<E>, context: &RequestContext) -> AppendStep {
        let now_ms = node.env.wall_ms();
        let access = RequestAccess::of(node, context, ApiKey::Produce);
        let mut has_worked = false;
        while self.current.is_some() || self.next_topic() {
            let (response, partitions) = self.current.as_mut().expect("there is a topic");
            let mut topic = find_topic(node, response, context.version);
            if let Some(access) = &access {
                let is_id_denied = self.transactional_id.is_some() && self.confirmed.is_none();
                topic = check_rights(access, response, is_id_denied).and(topic);
            }
            let mut next = self.waiting.take().or_else(|| partitions.next());
            while let Some(data) = next {
                let batch = ProducedBatch::new(response, &data, self.own_buffer.as_ref());
                let is_long = topic.as_ref().is_ok_and(|topic| long_work::is_long(topic, &batch));
                if is_long && !node.env.request_turn(LONG_TURN)
                    || has_worked && node.env.is_turn_over()
                {
                    self.waiting = Some(data);
                    return AppendStep::TurnOver;
                }
                has_worked = true;
                let outcome = match &topic {
                    Ok(topic) => {
                        let confirmed = self.confirmed.as_ref();
                        append(node, topic, &batch, context, self.params, confirmed, now_ms)
                    }
                    Err(error) => Err((*error).into()),
                };
                if let Err(FailedAppend { error: AppendError::Busy, needs_schemas, .. }) = outcome {
                    self.waiting = Some(data);
                    return if needs_schemas { AppendStep::NeedsSchemas } else { AppendStep::Busy };
                }
                let error = outcome.as_ref().err().map(|failed| failed.error.kafka_code());
                if error.map_or_else(|| node.rejected_batches.any(), is_retried) {
                    note_outcome(node, &batch, error);
                }
                measure::count(node, context, now_ms, topic.as_deref().ok(), &batch, &outcome);
                if let Some(error) = error {
                    self.first_error.get_or_insert(error);
                }
                match &outcome {
                    Ok((appended, Some(replication))) => {
                        let append = ReplicatedAppend {
                            partition: Arc::clone(replication.partition),
                            epoch: replication.epoch,
                            offset: appended.last_offset,
                            place: (
                                self.response.responses.len(),
                                response.partition_responses.len(),
                            ),
                        };
                        if replication.is_awaited {
                            self.awaited.push(append);
                        } else {
                            self.mark.add(appended);
                            self.early.push(append);
                        }
                    }
                    Ok((appended, None)) => self.mark.add(appended),
                    Err(failed) => measure::log_refusal(node, context, &batch, &failed.error),
                }
                let outcome = outcome.map(|(appended, _)| appended);
                response.partition_responses.push(answered(data.index, outcome));
                next = partitions.next();
            }
            let done = self.current.take().map(|(response, _)| response);
            self.response.responses.extend(done);
        }
        AppendStep::Done
    }

    /// Returns the state in which the request waits for its records to be committed, or `None` with `acks=0`. `notify` is notified
    /// when the other replicas have the records.
    pub(crate) fn finish(
        self,
        node: &Node<E>,
        context: &RequestContext,
        notify: &Arc<Notify>,
    ) -> Result<Option<Unacknowledged<E>>, RequestError> {
        if self.params.acks == 0 {
            return match self.first_error {
                Some(error) => Err(RequestError::Unacknowledged(error.name())),
                None => Ok(None),
            };
        }
        let Append { mark, deadline, envelope, mut response, awaited, early, first_error, .. } =
            self;
        if first_error == Some(ErrorCode::NotLeaderOrFollower) {
            leaders::add(node, context, &mut response);
        }
        let awaited = (!awaited.is_empty()).then(|| wait_for_replicas(&awaited, notify));
        Ok(Some(Unacknowledged { mark, deadline, envelope, response, awaited, early }))
    }

    fn next_topic(&mut self) -> bool {
        // Topics without partitions are not in the response.
        let Some(topic) = self.topics.find(|topic| !topic.partition_data.is_empty()) else {
            return false;
        };
        let response = TopicProduceResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partition_responses: Vec::with_capacity(topic.partition_data.len()),
            ..TopicProduceResponse::default()
        };
        self.current = Some((response, topic.partition_data.into_iter()));
        true
    }
}

/// The records of one partition as the client sent them.
struct ProducedBatch<'a> {
    topic: &'a TopicProduceResponse,
    index: i32,
    records: &'a Bytes,
    buffer: RecordsBuffer<'a>,
    /// Header of the first batch, parsed once for all checks.
    header: Result<BatchHeader, BatchError>,
}

impl<'a> ProducedBatch<'a> {
    fn new(
        topic: &'a TopicProduceResponse,
        data: &'a PartitionProduceData,
        own_buffer: Option<&'a Bytes>,
    ) -> Self {
        let records = data.records.as_ref().unwrap_or(&NO_RECORDS);
        let buffer = own_buffer.map_or(RecordsBuffer::Pooled, RecordsBuffer::Request);
        ProducedBatch {
            topic,
            index: data.index,
            records,
            buffer,
            header: BatchHeader::parse(records),
        }
    }

    /// The idempotent producer of the batch, and the batch's header. `None` if the batch has no sequence number.
    fn producer(&self) -> Option<(ProducerPartition, &BatchHeader)> {
        let header = self.header.as_ref().ok()?;
        let TopicProduceResponse { topic_id, name, .. } = self.topic;
        Some((ProducerPartition::of(*topic_id, name, self.index, header)?, header))
    }
}

/// The appends with acks=1 to partitions that have followers.
type EarlyAppends<E> = SmallVec<ReplicatedAppend<E>, 1>;

/// An append to a partition that has followers.
struct ReplicatedAppend<E: Env> {
    partition: Arc<HostedPartition<E>>,
    epoch: i32,
    offset: i64,
    /// Index of the topic in the response, and of the partition in the topic.
    place: (usize, usize),
}

/// Begins to wait until all these appends are committed.
fn wait_for_replicas<E: Env>(awaited: &[ReplicatedAppend<E>], notify: &Arc<Notify>) -> ReplicaWait {
    let ticket = Ticket::new(awaited.len(), Arc::clone(notify));
    for (place, one) in awaited.iter().enumerate() {
        one.partition.await_commit(one.epoch, one.offset, &ticket, place);
    }
    ReplicaWait { ticket, places: awaited.iter().map(|one| one.place).collect() }
}

/// Finds the topic of a response entry, and replaces the entry's name by a copy. The original name is a slice of the request, and
/// would keep the whole request in memory.
fn find_topic<E: Env>(
    node: &Node<E>,
    response: &mut TopicProduceResponse,
    version: i16,
) -> Result<Arc<HostedTopic<E>>, ErrorCode> {
    let named = match version {
        BY_ID.. => NamedTopic::Id(response.topic_id),
        _ => NamedTopic::Name(&response.name),
    };
    let found = named.on_node(node);
    response.name = match &found {
        Ok(topic) => topic.name.clone(),
        Err(_) => response.name.detach(),
    };
    found
}

/// Checks that the client may write to a topic, before any of its records is read.
fn check_rights(
    access: &RequestAccess,
    topic: &TopicProduceResponse,
    is_id_denied: bool,
) -> Result<(), ErrorCode> {
    if is_id_denied {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    access.check_topic(NamedTopic::new(access.version >= BY_ID, &topic.name, topic.topic_id))
}

/// A partition's records were not appended.
struct FailedAppend {
    error: AppendError,
    log_start_offset: i64,
    /// The append must be retried because the schema registry is not up to date, and not because the write-ahead log is full.
    needs_schemas: bool,
}

impl From<ErrorCode> for FailedAppend {
    fn from(code: ErrorCode) -> Self {
        (code, String::new()).into()
    }
}

impl From<(ErrorCode, String)> for FailedAppend {
    fn from((code, message): (ErrorCode, String)) -> Self {
        let error = AppendError::Refused { code, message, record_errors: Vec::new() };
        FailedAppend { error, log_start_offset: NONE, needs_schemas: false }
    }
}

impl From<Panicked> for FailedAppend {
    fn from(panicked: Panicked) -> Self {
        (ErrorCode::UnknownServerError, panicked.to_string()).into()
    }
}

/// The append, and its replication if the partition has followers.
type AppendOutcome<'a, E> = (Appended, Option<AppendReplication<'a, E>>);

struct AppendReplication<'a, E: Env> {
    partition: &'a Arc<HostedPartition<E>>,
    epoch: i32,
    /// Whether the other replicas must have the records before the response.
    is_awaited: bool,
}

/// Appends the records of one partition.
fn append<'a, E: Env>(
    node: &Node<E>,
    topic: &'a HostedTopic<E>,
    batch: &ProducedBatch<'_>,
    context: &RequestContext,
    params: ProduceParams,
    confirmed: Option<&Confirmed>,
    now_ms: i64,
) -> Result<AppendOutcome<'a, E>, FailedAppend> {
    if !matches!(params.acks, -1..=1) {
        return Err(ErrorCode::InvalidRequiredAcks.into());
    }
    let partition = topic.partition(batch.index).ok_or_else(|| {
        let image = node.metadata.image();
        error_without_replica(image.topics.by_id(topic.id), batch.index)
    })?;
    let leadership = partition.leadership()?;
    if leadership.with_others && node.partitions.node_wide().is_fenced() {
        return Err(ErrorCode::NotLeaderOrFollower.into());
    }
    if topic.is_restricted {
        restricted::check(node, topic, partition, batch, context, params.registry)?;
    }
    let records = match &batch.header {
        Ok(header) if batch::is_one_batch(batch.records, header, context.version) => {
            batch.records.clone()
        }
        header => {
            let limit = || partition.log.config().max_message_bytes;
            contained(|| batch::only_batch(batch.records, header, context.version, limit))??
        }
    };
    let transaction = match batch::is_transactional(&records) {
        true => {
            // Without the transactional id nobody could end the transaction.
            let confirmed = confirmed.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
            confirmed.rule(topic.id, batch.index)?
        }
        false => TransactionRule::Any,
    };
    let awaits_others = leadership.with_others
        && (params.acks == -1 || params.acks == 1 && node.partitions.node_wide().is_stopping());
    if awaits_others && !partition.has_enough_in_sync() {
        let code = ErrorCode::NotEnoughReplicas;
        let log_start_offset = log_start_beside(partition, code);
        return Err(FailedAppend { log_start_offset, ..FailedAppend::from(code) });
    }
    // Check the order only if some producer has a rejected batch to retry, which is rare.
    if node.rejected_batches.any() {
        check_order(node, partition, batch)?;
    }
    partition.watchers().appending(records.len());
    let options = AppendOptions {
        defer_write: true,
        transaction,
        ..AppendOptions::client(leadership.epoch, now_ms)
    };
    let appended = partition.log.append_from(batch.buffer, records, &options).map_err(|error| {
        let log_start_offset = log_start_beside(partition, error.kafka_code());
        FailedAppend { error, log_start_offset, needs_schemas: false }
    })?;
    let is_early = leadership.with_others && params.acks == 1 && !awaits_others;
    let is_awaited =
        awaits_others || is_early && !partition.acknowledge_early(appended.last_offset);
    let replication = AppendReplication { partition, epoch: leadership.epoch, is_awaited };
    Ok((appended, (is_awaited || is_early).then_some(replication)))
}

/// Rejects a batch if an earlier batch of its producer was rejected and has not been retried yet. Both get the same
/// error, so that the producer retries both in order.
fn check_order<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    batch: &ProducedBatch<'_>,
) -> Result<(), ErrorCode> {
    let Some((producer, header)) = batch.producer() else { return Ok(()) };
    let last = partition.log.last_sequence(header.producer_id, header.producer_epoch);
    node.rejected_batches.rejection(&producer, header, last, node.env.now()).map_or(Ok(()), Err)
}

/// Remembers a batch that was rejected and that its producer will retry. Forgets it when it is appended.
fn note_outcome<E: Env>(node: &Node<E>, batch: &ProducedBatch<'_>, error: Option<ErrorCode>) {
    let Some((producer, header)) = batch.producer() else { return };
    match error {
        Some(code) => node.rejected_batches.note(producer, header, code, node.env.now()),
        None => node.rejected_batches.appended(&producer, header),
    }
}

/// The log start offset to put into the response for a failed append. As in Kafka, it is -1 for the errors listed here.
fn log_start_beside<E: Env>(partition: &HostedPartition<E>, code: ErrorCode) -> i64 {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::MessageTooLarge
        | ErrorCode::RecordListTooLarge
        | ErrorCode::CorruptMessage
        | ErrorCode::KafkaStorageError => NONE,
        _ => partition.log.offsets().log_start_offset,
    }
}

fn answered(index: i32, outcome: Result<Appended, FailedAppend>) -> PartitionProduceResponse {
    match outcome {
        Ok(appended) => PartitionProduceResponse {
            index,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start_offset,
            ..PartitionProduceResponse::default()
        },
        Err(FailedAppend { error, log_start_offset, .. }) => {
            let code = error.kafka_code();
            let AppendError::Refused { message, record_errors, .. } = error else {
                return failure(index, code, log_start_offset, None);
            };
            let message = (!message.is_empty()).then(|| Str::from(message));
            PartitionProduceResponse {
                record_errors: record_errors.into_iter().map(record_error).collect(),
                ..failure(index, code, log_start_offset, message)
            }
        }
    }
}

fn record_error(error: RecordError) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage {
        batch_index: error.batch_index,
        batch_index_error_message: Some(Str::from(error.message)),
        ..BatchIndexAndErrorMessage::default()
    }
}

fn failure(
    index: i32,
    error: ErrorCode,
    log_start_offset: i64,
    error_message: Option<Str>,
) -> PartitionProduceResponse {
    PartitionProduceResponse {
        index,
        error_code: error.code(),
        base_offset: NONE,
        log_append_time_ms: NONE,
        log_start_offset,
        error_message,
        ..PartitionProduceResponse::default()
    }
}
