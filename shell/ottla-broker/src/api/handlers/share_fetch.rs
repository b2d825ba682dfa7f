//! ShareFetch (key 78): v1-2. Locks records for a member of a share group and returns them (KIP-932). It may carry
//! acknowledgements, and is then answered once these are stored.
//!
//! - Epoch 0 opens a session and -1 closes it. Between them, requests and responses contain only changes.
//! - The response has whole batches, and lists the offsets in them that the member holds.
//! - v2 can limit the records exactly (KIP-1206), and renew locks (KIP-1222).
//! - As in Kafka, the leader does not ask whether the member belongs to the group.
//! - A request with Ottla's tagged field for a lease belongs to no session. HTTP consumers use that (ADR 45).
//!
//! A *queue* is what Kafka calls a share-partition: the delivery state of one partition for one share group. A *lease* keeps a
//! group's queues loaded for a consumer that has no share session.

use bytes::Bytes;
use indexmap::IndexMap;
use ottla_env::Env;
use ottla_protocol::messages::share_fetch_request::FetchTopic;
use ottla_protocol::messages::share_fetch_response::{
    NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use ottla_protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use ottla_protocol::private_fields::LeaseField;
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_queue::{AckRange, SessionPartition, ShareSessionContext};

use crate::api::context::RequestContext;
use crate::api::nodes::NodeAddress;
use crate::api::share_call::{AcksByPartition, NO_LEADER, ShareCall, by_topic, error_of};
use crate::api::throttle::RequestThrottle;
use crate::node::Node;
use crate::phase::{NodePhase, PhaseWatch, reached};
use crate::security::quotas::throttle_time;

mod gather;

use gather::{ShareFetchParams, SharedPartitionFetch};

/// Under `consumer_byte_rate`, a response has at most the bytes that the quota allows in this many seconds.
const ANSWER_SECONDS: f64 = 0.25;

/// The state of the client's connection that a ShareFetch needs.
pub(crate) struct ShareFetchConnection<'a> {
    pub(crate) connection: u64,
    pub(crate) phase: &'a mut PhaseWatch,
    pub(crate) throttle: Option<&'a mut RequestThrottle>,
}

pub(crate) async fn handle<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: ShareFetchRequest,
    line: ShareFetchConnection<'_>,
) -> ShareFetchResponse {
    let refused =
        |error: ErrorCode| ShareFetchResponse { error_code: error.code(), ..Default::default() };
    answer(node, context, request, line).await.unwrap_or_else(refused)
}

async fn answer<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    mut request: ShareFetchRequest,
    ShareFetchConnection { connection, phase, throttle }: ShareFetchConnection<'_>,
) -> Result<ShareFetchResponse, ErrorCode> {
    let names = (request.group_id.take(), request.member_id.take());
    let call = ShareCall::begin(node, context, ApiKey::ShareFetch, names)?;
    let mut wants = ShareFetchParams::of(&request, node)?;
    if let Some(allowance) = throttle.as_ref().and_then(|throttle| throttle.fetch.as_ref()) {
        wants.limit_bytes((allowance.limit * ANSWER_SECONDS).ceil() as usize);
    }
    let (mut added, acks) = split(std::mem::take(&mut request.topics));
    let lease = LeaseField::among(&request.unknown_tagged_fields);
    let admitted = match lease {
        Some(lease) => call.lease(lease, std::mem::take(&mut added), wants.deadline),
        None => admit(&call, &request, connection, &added, !acks.is_empty()),
    };
    let turn = match admitted {
        Err(full @ ErrorCode::ShareSessionLimitReached) => {
            // Delay the error until the deadline, because the client retries at once.
            tokio::select! {
                biased;
                () = node.env.sleep_until(wants.deadline) => return Err(full),
                () = reached(phase, NodePhase::Draining) => return Err(full),
            }
        }
        turn => turn?,
    };
    added.retain(|id| !acks.contains_key(id));
    if !added.is_empty() {
        node.queues.with_sessions(|sessions| sessions.add_again(&call.key, &added));
    }
    let outcomes = call.acknowledge(turn.holder, acks, request.is_renew_ack);
    if turn.is_final {
        node.queues.close(&call.key);
    }
    match lease {
        Some(lease) if lease.confirms => gather::prepare_queues(&call, &turn.partitions).await,
        Some(_) => {}
        None => gather::confirm_arrivals(&call).await,
    }
    let mut answers = IndexMap::new();
    if !request.is_renew_ack {
        let fetched = gather::gather(&call, &turn, &wants, phase).await;
        let bytes: usize = fetched.iter().map(|one| one.records.len()).sum();
        if let Some(RequestThrottle { fetch: Some(allowance), wait_ms, .. }) = throttle {
            *wait_ms = throttle_time(allowance.spend(node.env.now(), bytes as f64)).max(*wait_ms);
        }
        answers = news(&call, fetched);
    }
    for (id, outcome) in outcomes {
        let answer = answers.entry(id).or_insert_with(|| empty(id));
        (answer.acknowledge_error_code, answer.acknowledge_error_message) =
            error_of(outcome.wait().await);
    }
    Ok(respond(&call, answers))
}

/// The partitions that a request names, and its acknowledgements.
fn split(topics: Vec<FetchTopic>) -> (Vec<SessionPartition>, AcksByPartition) {
    let mut named = Vec::new();
    let mut acks = AcksByPartition::new();
    for topic in topics {
        for partition in topic.partitions {
            let id = (topic.topic_id, partition.partition_index);
            named.push(id);
            for batch in partition.acknowledgement_batches {
                let first = batch.first_offset;
                let last = batch.last_offset;
                let types = batch.acknowledge_types;
                acks.entry(id).or_default().push(AckRange {
                    first,
                    last,
                    types,
                    reason: None,
                    is_no_failure: false,
                });
            }
        }
    }
    (named, acks)
}

fn admit<E: Env>(
    ShareCall { node, key, .. }: &ShareCall<'_, E>,
    request: &ShareFetchRequest,
    connection: u64,
    added: &[SessionPartition],
    has_acks: bool,
) -> Result<ShareSessionContext, ErrorCode> {
    match request.share_session_epoch {
        0 if has_acks => Err(ErrorCode::InvalidRequest),
        0 => {
            let most = usize::try_from(node.config.get().share.max_share_sessions).unwrap_or(0);
            node.queues.with_sessions(|sessions| sessions.open(key, connection, added, most))
        }
        epoch => {
            let topics = request.forgotten_topics_data.iter();
            let forgotten = topics
                .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
            let forgotten: Vec<SessionPartition> = forgotten.collect();
            node.queues.with_sessions(|sessions| sessions.resume(key, epoch, added, &forgotten))
        }
    }
}

/// Builds the response entries of the partitions that have something to report: records, an error, or a change in the session.
fn news<E: Env>(
    ShareCall { node, key, .. }: &ShareCall<'_, E>,
    mut fetched: Vec<SharedPartitionFetch<E>>,
) -> IndexMap<SessionPartition, PartitionData> {
    node.queues.with_sessions(|sessions| {
        fetched.retain(|one| {
            sessions.lists(key, one.id, one.queue.is_err()) || !one.acquired.is_empty()
        });
    });
    let answer = |SharedPartitionFetch { id, queue, records, acquired }| {
        if let Some(topic) = node.partitions.topic_by_id(id.0) {
            topic.meters.bytes_out.add(records.len());
        }
        let (error_code, error_message) = error_of(queue.map(drop));
        let records = Some(records);
        let acquired_records = acquired;
        (id, PartitionData { error_code, error_message, records, acquired_records, ..empty(id) })
    };
    fetched.into_iter().map(answer).collect()
}

fn empty((_, partition_index): SessionPartition) -> PartitionData {
    PartitionData { partition_index, records: Some(Bytes::new()), ..Default::default() }
}

fn respond<E: Env>(
    call: &ShareCall<'_, E>,
    mut answers: IndexMap<SessionPartition, PartitionData>,
) -> ShareFetchResponse {
    let mut addresses = Vec::new();
    for (id, answer) in &mut answers {
        let codes = [answer.error_code, answer.acknowledge_error_code];
        let leader = codes.into_iter().find_map(|code| call.leader(*id, code, &mut addresses));
        (answer.current_leader.leader_id, answer.current_leader.leader_epoch) =
            leader.unwrap_or(NO_LEADER);
    }
    let topic = |(topic_id, partitions)| ShareFetchableTopicResponse {
        topic_id,
        partitions,
        ..Default::default()
    };
    let endpoint = |NodeAddress { id, host, port, rack, .. }| NodeEndpoint {
        node_id: id,
        host,
        port,
        rack,
        ..Default::default()
    };
    ShareFetchResponse {
        acquisition_lock_timeout_ms: call.node.queues.lock_ms(&call.key.group),
        responses: by_topic(answers).map(topic).collect(),
        node_endpoints: addresses.into_iter().map(endpoint).collect(),
        ..Default::default()
    }
}
