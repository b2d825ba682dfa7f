//! Fetch (key 1): v4-18. Returns records, and waits until there are at least `min.bytes` of them.
//!
//! - Consumers get records below the high watermark. `read_committed` consumers get records below the last stable
//!   offset, and a list of the aborted transactions.
//! - Followers get all records. Their fetch offsets tell the leader how far they have replicated. v15+ (KIP-903) has
//!   the follower's broker epoch, so that requests from before its restart are rejected. If consumers may read from it,
//!   a follower learns of committed records at once, not with the next records.
//! - If there are more records than fit into the response, it is sent at once, even if it has less than `min.bytes`.
//! - The response has at least one batch if there is one, even if the batch is larger than the limits (KIP-74).
//! - v7+ (KIP-227): in fetch sessions, requests and responses contain only changes. v9+ (KIP-320): the client's leader epoch is
//!   checked. v11+ (KIP-392): consumers may read from followers. v12+: the response has the offset where the client's log diverges.
//!   v13+ (KIP-516): topics are named by id. v16+ (KIP-951): errors come with the leader and its address.
//! - New records in a partition that the client has just removed from its session complete the fetch early, so that the client can
//!   ask for them (`fetch/left_out.rs`).
//! - Consumers read the tier too (`fetch/tiered.rs`). A follower gets OFFSET_MOVED_TO_TIERED_STORAGE there (KIP-405).
//! - On controller listeners: fetches the metadata log (`ottla-quorum`).
//!
//! A *pass* is one read of all requested partitions. A fetch that waits makes several passes. Each skips the partitions that are
//! known to be idle (`fetch_session/idle.rs`). In a session it does not even visit them (`fetch_session/active.rs`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Disk, Env, File, MonoTime};
use ottla_metadata::rights::RightCase;
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_replica_manager::{
    FetchIsolation, PartitionWatchers, Registration, SLOW_AFTER, Waiter, idle_check_interval,
};

use crate::api::access::RequestAccess;
use crate::api::answer::{self, EncodedResponse, PartedAnswer, RequestError, ResponsePart};
use crate::api::body;
use crate::api::context::RequestContext;
use crate::api::fetch_response::{self, FetchedPartition};
use crate::api::named_topic::NamedTopic;
use crate::api::throttle::RequestThrottle;
use crate::fetch_session::{
    CachedPartition, CachedPartitionKey, FetchContext, FetchStart, NO_SESSION, SentOffsets,
    UnreadablePartitions,
};
use crate::node::Node;
use crate::phase::{NodePhase, PhaseWatch, reached};

mod checks;
mod leaders;
mod left_out;
mod measure;
mod params;
mod parked;
mod pass;
mod quota;
mod request;
mod surplus;
mod throttle;
mod tiered;

use params::FetchParams;
use parked::ParkedFetch;
use pass::FetchPass;

/// Type of the files that hold the records.
type FileOf<E> = <<E as Env>::Disk as Disk>::File;

/// Serves one request.
pub(crate) async fn serve<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    body: Bytes,
    phase: &mut PhaseWatch,
    mut throttle: Option<&mut RequestThrottle>,
) -> Result<PartedAnswer<FileOf<E>>, RequestError> {
    let mut request: FetchRequest = body::read(body.clone(), context.version)?;
    if context.is_controller {
        return metadata_log(node, context, &request, phase).await;
    }
    let now = node.env.now();
    // Read the offset before the ACLs, so that no idle mark rests on older ones.
    let metadata_offset = node.metadata.image().next_offset;
    let access = RequestAccess::of(node, context, ApiKey::Fetch);
    let mut params = FetchParams::of(&request, context.version, &node.config.get(), access);
    if let Some(follower) = params.follower_with_slow_disk(&request) {
        let node_wide = node.partitions.node_wide();
        node_wide.slow_brokers.lock().note_slow_disk(follower, node_wide.now_ms());
    }
    if let Some(throttle) = &mut throttle {
        quota::limit(throttle, &mut params);
    }
    let failed = surplus::take(node, &params, &mut request);
    let limits = FetchWait::of(&request, params.max_bytes, now);
    let fetch_context =
        node.sessions.new_context(request::session_request(request, context.version), now);
    let mut fetch_context = match fetch_context {
        Ok(fetch_context) => fetch_context,
        Err(error) => {
            let empty = (Vec::new(), Vec::new());
            return Ok(fetch_response::encode(context, Some(error), NO_SESSION, empty, &[])?);
        }
    };
    if let FetchContext::Incremental(lease) = &mut fetch_context {
        let start = FetchStart {
            time: now,
            metadata_offset,
            metadata_changed_offset: node.metadata.changed_offset(),
            reader: params.session_reader(),
        };
        let age_max = match limits.deadline {
            Some(_) => idle_check_interval(&node.config.get()),
            None => Duration::ZERO,
        };
        lease.expire_idle_marks(start, age_max);
    }
    let parked = ParkedFetch::new(failed.is_empty().then_some(body), context.version);
    let mut pass =
        read_until_enough(node, &params, &limits, &mut fetch_context, parked, phase).await;
    // One follower carries the records of all producers, so an equal share of the time would let it fall behind.
    if params.follower().is_some() && pass.bytes > 0 {
        node.env.prioritize_task();
    }
    let is_throttled =
        is_waiting_for_tier(&pass) && !pass.is_urgent && pass.tier.is_throttled(&pass.fetched);
    if is_waiting_for_tier(&pass) {
        tiered::give_up(&mut pass.fetched);
    }
    if is_throttled
        || throttle.is_some_and(|throttle| !quota::admits(throttle, pass.bytes, node.env.now()))
    {
        // Do not update the fetch session, so that a later response contains everything that this throttled one omits.
        let session_id = if let FetchContext::Incremental(mut lease) = fetch_context {
            lease.full_check = None;
            lease.id()
        } else {
            NO_SESSION
        };
        return Ok(fetch_response::encode_throttled(context, session_id)?);
    }
    let keeps_session = remember_in_session(&mut fetch_context, &pass);
    let session_id = match fetch_context {
        FetchContext::Sessionless(_) => NO_SESSION,
        FetchContext::Full(..) if !keeps_session => NO_SESSION,
        FetchContext::Full(partitions, uses_topic_ids) => {
            let random = || node.env.random_u64();
            let is_follower = params.isolation() == FetchIsolation::LogEnd;
            node.sessions.create(partitions, uses_topic_ids, is_follower, now, random)
        }
        FetchContext::Incremental(lease) => {
            if !keeps_session {
                // With its next request the client learns that its session is closed, as it does after an eviction.
                node.sessions.close(lease.id());
            }
            lease.id()
        }
    };
    measure::count(node, context, &params, &pass.fetched);
    let leaders = leaders::nodes(node, context, &pass.fetched);
    Ok(fetch_response::encode(context, None, session_id, (pass.fetched, leaders), &failed)?)
}

/// Serves a request on a controller listener, where the only log is the metadata log (KIP-595).
async fn metadata_log<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: &FetchRequest,
    phase: &mut PhaseWatch,
) -> Result<PartedAnswer<FileOf<E>>, RequestError> {
    let access = RequestAccess::of(node, context, ApiKey::Fetch);
    let checked = access.map(|access| access.check_case(RightCase::OnController, CLUSTER_NAME));
    let response = match checked {
        Some(Err(error)) => denied(request, context.version, error),
        _ => tokio::select! {
            biased;
            response = node.raft.fetch(request, context.version) => response,
            () = reached(phase, NodePhase::Draining) => FetchResponse {
                error_code: ErrorCode::BrokerNotAvailable.code(),
                ..FetchResponse::default()
            },
        },
    };
    let EncodedResponse { chunks, length } = answer::encode(ApiKey::Fetch, context, &response)?;
    Ok(PartedAnswer { parts: chunks.into_iter().map(ResponsePart::Bytes).collect(), length })
}

/// The response to a denied fetch. As in Kafka, the versions with topic names repeat the error in each partition.
fn denied(request: &FetchRequest, version: i16, error: ErrorCode) -> FetchResponse {
    let error_code = error.code();
    let named = if version < request::BY_ID { &request.topics[..] } else { &[] };
    let topics = named.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| PartitionData {
            partition_index: asked.partition,
            error_code,
            high_watermark: -1,
            records: Some(Bytes::new()),
            ..Default::default()
        });
        FetchableTopicResponse {
            topic: topic.topic.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    FetchResponse { error_code, responses: topics.collect(), ..Default::default() }
}

/// Deadline of a waiting fetch, and the bytes it waits for.
struct FetchWait {
    min_bytes: usize,
    began: MonoTime,
    deadline: Option<MonoTime>,
}

impl FetchWait {
    /// Limits `min.bytes` to the largest response. The fetch could never get more.
    fn of(request: &FetchRequest, max_bytes: usize, now: MonoTime) -> FetchWait {
        let wait = u64::try_from(request.max_wait_ms).ok().filter(|wait| *wait > 0);
        FetchWait {
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
            began: now,
            deadline: wait.map(|wait| now + Duration::from_millis(wait)),
        }
    }
}

/// Reads the partitions. If there are too few bytes, watches all partitions and reads again after new records.
async fn read_until_enough<E: Env>(
    node: &Arc<Node<E>>,
    params: &FetchParams,
    limits: &FetchWait,
    fetch_context: &mut FetchContext,
    mut parked: ParkedFetch,
    phase: &mut PhaseWatch,
) -> FetchPass<FileOf<E>> {
    let mut pass = pass::read(node, params, fetch_context, Vec::new()).await;
    let Some(deadline) = limits.deadline.or(is_waiting_for_tier(&pass).then_some(limits.began))
    else {
        return pass;
    };
    if is_enough(&pass, limits) || fetch_context.partitions().is_empty() {
        return pass;
    }
    let (waiter, _registrations) = register(node, params, fetch_context);
    let refilled = left_out::refilled(node, params, fetch_context.left_out(), limits.began);
    let mut refilled = std::pin::pin!(refilled);
    let mut timer = node.env.sleep_until(deadline);
    let mut woken_early = false;
    let mut is_late = false;
    loop {
        waiter.reset();
        parked.resume(fetch_context);
        pass = pass::read(node, params, fetch_context, pass.without_records()).await;
        if is_enough(&pass, limits) || is_late && !is_waiting_for_tier(&pass) {
            return pass;
        }
        // Bytes are counted when they are appended, but become visible only later. If the fetch was woken before all of them were
        // visible, the rest is not counted again. So after such a wake-up the fetch reads again after any progress.
        let missing = if woken_early || is_late { 1 } else { limits.min_bytes.max(1) - pass.bytes };
        parked.park(&node.waiting_memory, fetch_context, &mut pass);
        tokio::select! {
            biased;
            () = waiter.arrived(i64::try_from(missing).unwrap_or(i64::MAX)) => woken_early = true,
            () = &mut timer => {
                if is_late || !is_waiting_for_tier(&pass) {
                    break;
                }
                (timer, is_late) = (node.env.sleep_until(limits.began + SLOW_AFTER), true);
            }
            () = &mut refilled, if !is_waiting_for_tier(&pass) => break,
            () = unthrottled(node, &pass) => {}
            () = pass.tier.loaded(&node.env) => {}
            () = reached(phase, NodePhase::Draining) => break,
        }
    }
    parked.resume(fetch_context);
    // Read once more. Records that stay below `min.bytes` have woken nobody, and would otherwise wait for the end of the next fetch.
    // Downloads from the tier may also have begun to queue for memory or quota, which changes the response.
    pass::read(node, params, fetch_context, pass.without_records()).await
}

/// Waits until the replication throttle allows more records. Waits forever if it held nothing back.
async fn unthrottled<E: Env>(node: &Node<E>, pass: &FetchPass<FileOf<E>>) {
    match pass.throttled_for.and_then(|wait| u64::try_from(wait).ok()) {
        Some(wait) => node.env.sleep(Duration::from_millis(wait)).await,
        None => std::future::pending().await,
    }
}

fn is_enough<F>(pass: &FetchPass<F>, limits: &FetchWait) -> bool {
    pass.bytes >= limits.min_bytes && !is_waiting_for_tier(pass) || pass.is_urgent
}

/// Whether the response would be empty although records for it are being loaded from the tier.
fn is_waiting_for_tier<F>(pass: &FetchPass<F>) -> bool {
    pass.bytes == 0 && pass.tier.is_loading()
}

/// Watches all requested partitions that have a replica on this node. A session keeps its registrations itself, and already has
/// those of the partitions that are not active.
fn register<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    fetch_context: &mut FetchContext,
) -> (Arc<Waiter>, Vec<Registration>) {
    let places = fetch_context.places_to_read();
    if let FetchContext::Incremental(lease) = fetch_context {
        for place in places {
            let (key, cached) =
                lease.partitions.get_index(place).expect("a place names a partition");
            if let Some(watchers) = watchers_of(node, key, cached) {
                lease.active.watch(place, &watchers);
            }
        }
        return (Arc::clone(lease.active.waiter()), Vec::new());
    }
    let waiter = Arc::new(Waiter::default());
    let mut registrations = Vec::with_capacity(places.len());
    for (key, cached) in fetch_context.partitions().iter() {
        let Some(watchers) = watchers_of(node, key, cached) else { continue };
        registrations.push(watchers.watch(&waiter, params.isolation()));
        if params.informs_follower {
            registrations.push(watchers.watch(&waiter, FetchIsolation::HighWatermark));
        }
    }
    (waiter, registrations)
}

/// `None` if the partition has no replica on this node.
fn watchers_of<E: Env>(
    node: &Node<E>,
    key: &CachedPartitionKey,
    cached: &CachedPartition,
) -> Option<Arc<PartitionWatchers>> {
    if let Some(mark) = cached.idle.as_ref().filter(|mark| mark.holds()) {
        return Some(Arc::clone(&mark.watchers));
    }
    let partition = NamedTopic::from(key).partition(node, key.partition).ok()?;
    Some(Arc::clone(partition.watchers()))
}

/// Stores in the session which offsets this response contains, and with which partition the next response begins. Returns whether
/// the session is worth keeping.
fn remember_in_session<F: File>(fetch_context: &mut FetchContext, pass: &FetchPass<F>) -> bool {
    if let FetchContext::Sessionless(_) = fetch_context {
        return false;
    }
    let mut unreadable = UnreadablePartitions::default();
    let partitions = fetch_context.partitions();
    for fetched in &pass.fetched {
        let (key, cached) = partitions.get_index_mut(fetched.place).expect("it was requested");
        if let Some(error) = fetched.error {
            unreadable.count(key, error);
        }
        cached.sent = sent_offsets(fetched);
        if fetched.bytes > 0 {
            cached.next_offset = fetched.next_offset;
        }
    }
    if let FetchContext::Incremental(lease) = fetch_context {
        if let Some(start) = pass.next_start {
            lease.active.set_start(start);
        }
        lease.deactivate_idle();
    }
    unreadable.allow_session(fetch_context.partitions().len())
}

/// The offsets of a partition in the response. `None` after an error, so that the next response contains them again.
fn sent_offsets<F>(fetched: &FetchedPartition<F>) -> Option<SentOffsets> {
    fetched.error.is_none().then_some(SentOffsets {
        high_watermark: fetched.high_watermark,
        log_start_offset: fetched.log_start_offset,
    })
}
