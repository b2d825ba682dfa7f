//! The producer's sending task. It takes the due batches, sends them to their leaders, and wakes when responses arrive.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use ottla_protocol::{ErrorCode, Str};
use tokio::sync::oneshot;

use super::accumulator::DueBatches;
use super::batch::ProducerBatch;
use super::leaders::request_leaders;
use super::{Acks, ProducerShared, outcome};
use crate::client::Target;
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// Runs until the producer is closed and every record was delivered or has failed.
pub(super) async fn run<E: Env>(shared: Arc<ProducerShared<E>>) {
    loop {
        if !ensure_producer_id(&shared).await {
            break;
        }
        let due = take_due(&shared);
        expire(&shared, due.expired);
        for (leader, batches) in due.by_leader {
            dispatch(&shared, leader, batches);
        }
        if !due.leaderless.is_empty() {
            request_leaders(&shared, due.leaderless);
        }
        {
            let state = shared.state.lock();
            if state.closed && state.unfinished == 0 {
                break;
            }
        }
        match due.next {
            None => shared.wake.notified().await,
            Some(at) => tokio::select! {
                biased;
                () = shared.wake.notified() => {}
                () = shared.client.env().sleep_until(at) => {}
            },
        }
    }
    shared.client.close_lane(shared.lane);
}

fn take_due<E: Env>(shared: &ProducerShared<E>) -> DueBatches {
    let cluster = shared.client.cluster();
    let leader = |partition: &TopicPartition| {
        let topic_id = cluster.topic(&partition.topic)?.id;
        let (leader, _epoch) = cluster.leader(&partition.topic, partition.partition)?;
        Some((leader, topic_id))
    };
    shared.state.lock().due(shared.client.env().now(), leader)
}

fn expire<E: Env>(shared: &ProducerShared<E>, expired: Vec<(TopicPartition, ProducerBatch)>) {
    let any = !expired.is_empty();
    for (_, batch) in expired {
        let error = batch.last_error.clone().unwrap_or(Error::Closed);
        batch.failed(&error);
    }
    if any {
        shared.ended.notify_waiters();
    }
}

/// Batches share a produce request up to this size, or up to the size of eight full batches. The request size limit is not used for
/// this, because a limit that was raised for one large record must not make all requests large.
const SHARED_REQUEST_BYTES: usize = 1 << 20;

/// Sends batches to a leader in one request, or in several if they are large. Each request is awaited in a task of its
/// own.
fn dispatch<E: Env>(
    shared: &Arc<ProducerShared<E>>,
    leader: i32,
    batches: Vec<(TopicPartition, ProducerBatch)>,
) {
    let mut request = Vec::new();
    let mut size = 0;
    let shared_max = shared.options.batch_bytes.saturating_mul(8).max(SHARED_REQUEST_BYTES);
    for (partition, batch) in batches {
        let more = batch.bytes().len();
        if size + more > shared.options.request_bytes_max.min(shared_max) && !request.is_empty() {
            spawn_request(shared, leader, std::mem::take(&mut request));
            size = 0;
        }
        size += more;
        request.push((partition, batch));
    }
    spawn_request(shared, leader, request);
}

fn spawn_request<E: Env>(
    shared: &Arc<ProducerShared<E>>,
    leader: i32,
    batches: Vec<(TopicPartition, ProducerBatch)>,
) {
    let sending = shared.clone();
    // Tasks run in any order, but the broker rejects a batch that overtakes an earlier one of its partition. So each
    // request waits until the previous one is queued on the connection.
    let (turn, next) = oneshot::channel();
    let previous = shared.turns.lock().insert(leader, next);
    let task = async move {
        let request = produce_request(&sending, &batches);
        if let Some(previous) = previous {
            // Nothing is sent through this channel. Dropping the sender ends the wait.
            let _ = previous.await;
        }
        let begun = match &sending.transaction {
            Some(transaction) => transaction.add(batches.iter().map(|(to, _)| to)).await,
            None => Ok(()),
        };
        let answer = match begun {
            Ok(()) => send(&sending, leader, &request, turn).await,
            Err(error) => Err(error),
        };
        outcome::apply(&sending, batches, answer);
        sending.ended.notify_waiters();
        sending.wake.notify_one();
    };
    drop(shared.client.env().spawn("produce", task));
}

/// Sends a request. Returns `None` if the broker does not answer (acks 0).
async fn send<E: Env>(
    shared: &ProducerShared<E>,
    leader: i32,
    request: &ProduceRequest,
    turn: oneshot::Sender<()>,
) -> Result<Option<ottla_protocol::messages::ProduceResponse>> {
    let connection = shared.client.connection(Target::Broker(leader), shared.lane).await?;
    if shared.options.acks == Acks::None {
        return connection.send_only(request).await.map(|()| None);
    }
    let patience = shared.client.options().request_timeout;
    let version = match &shared.transaction {
        Some(transaction) => transaction.produce_version(&connection)?,
        None => connection.version_of::<ProduceRequest>()?,
    };
    connection.call_in_turn(request, version, patience, Some(turn)).await.map(Some)
}

fn produce_request<E: Env>(
    shared: &ProducerShared<E>,
    batches: &[(TopicPartition, ProducerBatch)],
) -> ProduceRequest {
    let mut topics: BTreeMap<Str, Vec<PartitionProduceData>> = BTreeMap::new();
    for (partition, batch) in batches {
        topics.entry(partition.topic.clone()).or_default().push(PartitionProduceData {
            index: partition.partition,
            records: Some(batch.bytes()),
            ..PartitionProduceData::default()
        });
    }
    let timeout = shared.client.options().request_timeout;
    ProduceRequest {
        transactional_id: shared.transaction.as_ref().map(|transaction| transaction.id().clone()),
        acks: match shared.options.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        },
        timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
        topic_data: topics
            .into_iter()
            .map(|(name, partition_data)| TopicProduceData {
                name,
                partition_data,
                ..TopicProduceData::default()
            })
            .collect(),
        ..ProduceRequest::default()
    }
}

/// Requests a producer id if one is needed: for the first record, and after a gap in the sequences as soon as no batch
/// is in flight. A transactional producer gets its id from the coordinator. Returns `false` when the producer is done.
async fn ensure_producer_id<E: Env>(shared: &Arc<ProducerShared<E>>) -> bool {
    let wanted = {
        let state = shared.state.lock();
        let missing = shared.options.idempotent && state.producer.is_none();
        let renewal_due = state.needs_new_id && state.in_flight == 0;
        if state.closed && state.unfinished == 0 {
            return false;
        }
        shared.transaction.is_none() && (missing && state.unfinished > 0 || renewal_due)
    };
    if wanted {
        // A failure is not retried here: batches expire only after this function has returned.
        match init_producer_id(shared).await {
            Ok(producer) => shared.state.lock().set_producer_id(producer),
            Err(error) if error.is_retriable() => {}
            Err(error) => shared.state.lock().refusal = Some(error),
        }
    }
    true
}

async fn init_producer_id<E: Env>(shared: &ProducerShared<E>) -> Result<(i64, i16)> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    let answer = shared.client.call(Target::Any, shared.lane, &request, std::time::Duration::ZERO);
    let answer = answer.await?;
    let is_denied = answer.error_code == ErrorCode::ClusterAuthorizationFailed.code();
    let advice = is_denied.then_some("a producer needs WRITE on its topic");
    Error::check(answer.error_code, || "get a producer id".to_owned(), advice)?;
    Ok((answer.producer_id, answer.producer_epoch))
}
