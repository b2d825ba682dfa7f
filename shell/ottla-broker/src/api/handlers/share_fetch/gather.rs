//! Acquires records for a ShareFetch from the queues (share-partitions) of its session, and waits while they have none.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ShareFetchRequest;
use ottla_protocol::messages::share_fetch_response::AcquiredRecords;
use ottla_queue::{AcquireParams, LockHolder, QueueRefusal, SessionPartition, ShareSessionContext};
use ottla_replica_manager::{FetchIsolation, Waiter};
use tokio::sync::Notify;

use crate::api::share_call::ShareCall;
use crate::drivers::queues::{LedQueue, TakeLimits, TakeOutcome};
use crate::node::Node;
use crate::phase::{NodePhase, PhaseWatch, reached};

/// `ShareAcquireMode` for an exact number of records.
const RECORD_LIMIT: i8 = 1;
/// Long waits end on a multiple of this time, so that one wake-up of the event loop answers many idle consumers.
const WAIT_STEP_NANOS: u64 = 25_000_000;
const LONG_WAIT: Duration = Duration::from_millis(400);
/// Pause of a fetch whose queue asks for offsets that the log does not return.
const STUCK_PAUSE: Duration = Duration::from_millis(100);
/// A fetch waits this long for the tier, even beyond its deadline, because consumers conclude from an empty response that the queue
/// is empty.
const TIER_TIME_LIMIT: Duration = Duration::from_secs(2);
const TIER_SILENT: QueueRefusal =
    QueueRefusal::new(ErrorCode::KafkaStorageError, "The tier does not return the next records.");
/// A fetch waits this long for the share coordinator to confirm that its queues' state is current. After that the queues deliver
/// nothing until they are confirmed.
const CONFIRM_MAX: Duration = Duration::from_secs(2);

/// The limits of one request.
pub(super) struct ShareFetchParams {
    limits: TakeLimits,
    min_bytes: usize,
    pub(super) deadline: MonoTime,
}

impl ShareFetchParams {
    pub(super) fn of<E: Env>(
        request: &ShareFetchRequest,
        node: &Node<E>,
    ) -> Result<Self, ErrorCode> {
        let &ShareFetchRequest { max_wait_ms, min_bytes, max_bytes, max_records, .. } = request;
        let asks_for_records = [max_wait_ms, min_bytes, max_bytes, max_records] != [0; 4];
        if request.is_renew_ack && asks_for_records
            || !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let wait = Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0));
        let mut deadline = node.env.now() + wait;
        if wait >= LONG_WAIT {
            deadline.0 = deadline.0.next_multiple_of(WAIT_STEP_NANOS);
        }
        let terms = AcquireParams {
            max_records: max_records.into(),
            batch_size: request.batch_size.into(),
            is_exact: request.share_acquire_mode == RECORD_LIMIT,
            upper: 0,
        };
        let max_bytes = max_bytes.min(node.config.get().listener.fetch_max_bytes);
        let limits = TakeLimits {
            terms,
            max_bytes: usize::try_from(max_bytes).unwrap_or(0).min(node.response_memory.room(0)),
            is_first: true,
        };
        Ok(Self { limits, min_bytes: usize::try_from(min_bytes).unwrap_or(0), deadline })
    }

    pub(super) fn limit_bytes(&mut self, most: usize) {
        self.limits.max_bytes = self.limits.max_bytes.min(most.max(1));
    }
}

/// One partition of the share session, and the records that this fetch has acquired from it.
pub(super) struct SharedPartitionFetch<E: Env> {
    pub(super) id: SessionPartition,
    pub(super) queue: Result<Arc<LedQueue<E>>, QueueRefusal>,
    pub(super) records: Bytes,
    pub(super) acquired: Vec<AcquiredRecords>,
}

/// Asks the share coordinator to confirm the loaded queues that the consumer has just begun to fetch from. A queue whose offsets
/// were reset meanwhile is unloaded, so that the fetch loads it again.
pub(super) async fn confirm_arrivals<E: Env>(call: &ShareCall<'_, E>) {
    let node = call.node;
    let now_ms = i64::try_from(node.env.now().as_millis()).unwrap_or(i64::MAX);
    let timeout_ms = node.config.get().share.min_session_timeout_ms;
    let arrivals =
        node.queues.with_sessions(|sessions| sessions.arrivals(&call.key, now_ms, timeout_ms));
    confirm(call, arrivals).await;
}

/// For a request without a session, confirms the loaded queues and loads the missing ones. Otherwise a fetch that does not wait
/// would find no records.
pub(super) async fn prepare_queues<E: Env>(
    call: &ShareCall<'_, E>,
    partitions: &[SessionPartition],
) {
    let node = call.node;
    let preparing = async {
        confirm(call, partitions.to_vec()).await;
        let queue = |id: &_| node.queues.queue(&call.key.group, &call.partition(*id).ok()?).ok();
        for queue in Vec::from_iter(partitions.iter().filter_map(queue)) {
            queue.loaded().await;
        }
    };
    let _ready_or_not = node.env.timeout(CONFIRM_MAX + CONFIRM_MAX / 2, preparing).await;
}

async fn confirm<E: Env>(call: &ShareCall<'_, E>, arrivals: Vec<SessionPartition>) {
    let node = call.node;
    let loaded = |id| node.queues.loaded(&call.key.group, &call.partition(id).ok()?).ok()?;
    let checks: Vec<_> =
        arrivals.into_iter().filter_map(loaded).map(|queue| (queue.confirm(), queue)).collect();
    let deadline = node.env.now() + CONFIRM_MAX;
    for (check, queue) in checks {
        let is_confirmed = tokio::select! {
            biased;
            outcome = check.wait() => outcome.is_ok(),
            () = node.env.sleep_until(deadline) => false,
        };
        if !is_confirmed {
            queue.doubt();
        }
    }
}

/// Acquires records, and returns all partitions of the session. A partition that has an error from the start does not end the wait
/// for the others, or the client would retry in a tight loop.
pub(super) async fn gather<E: Env>(
    call: &ShareCall<'_, E>,
    turn: &ShareSessionContext,
    wants: &ShareFetchParams,
    phase: &mut PhaseWatch,
) -> Vec<SharedPartitionFetch<E>> {
    let node = call.node;
    let find = |id: &SessionPartition| {
        let queue =
            call.partition(*id).and_then(|hosted| node.queues.queue(&call.key.group, &hosted));
        SharedPartitionFetch { id: *id, queue, records: Bytes::new(), acquired: Vec::new() }
    };
    let mut fetched: Vec<_> = turn.partitions.iter().map(find).collect();
    let queues: Vec<_> = fetched.iter().filter_map(|one| one.queue.clone().ok()).collect();
    if queues.is_empty() || wants.limits.terms.max_records <= 0 || wants.limits.max_bytes == 0 {
        return fetched;
    }
    let mut sleeper =
        QueueSleeper { queues, number: node.queues.next_number(), bell: Arc::default() };
    let mut timer = node.env.sleep_until(wants.deadline);
    let mut is_late = node.env.now() >= wants.deadline;
    let mut tier_deadline: Option<MonoTime> = None;
    loop {
        let is_short = !is_late && sleeper.lacks_bytes(wants).await;
        let gives_up = is_late && tier_deadline.is_some_and(|at| node.env.now() >= at);
        let pass = match is_short {
            true => SharePass::Empty,
            false => take_all(&mut fetched, turn.holder, wants.limits, gives_up).await,
        };
        if pass == SharePass::AwaitsTier {
            tier_deadline = tier_deadline.or(Some(node.env.now() + TIER_TIME_LIMIT));
        } else if pass == SharePass::News || is_late {
            return fetched;
        }
        let woken = async {
            match pass {
                SharePass::Stuck | SharePass::AwaitsTier => node.env.sleep(STUCK_PAUSE).await,
                _ if is_short => sleeper.wait_for_bytes(wants).await,
                _ => sleeper.wait().await,
            }
        };
        tokio::select! {
            biased;
            () = &mut timer, if !is_late => is_late = true,
            () = woken => {}
            () = reached(phase, NodePhase::Draining) => return fetched,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SharePass {
    /// A queue has returned records, or a new error.
    News,
    Empty,
    Stuck,
    AwaitsTier,
}

/// Asks each queue once, while the response has room. With `gives_up`, a queue that waits for the tier gets an error.
async fn take_all<E: Env>(
    fetched: &mut [SharedPartitionFetch<E>],
    holder: LockHolder,
    mut limits: TakeLimits,
    gives_up: bool,
) -> SharePass {
    let mut pass = SharePass::Empty;
    for one in fetched {
        let Ok(queue) = &one.queue else { continue };
        match queue.take(holder, limits).await {
            Ok(TakeOutcome::Stuck) if pass == SharePass::Empty => pass = SharePass::Stuck,
            Ok(TakeOutcome::AwaitsTier) if gives_up => {
                (one.queue, pass) = (Err(TIER_SILENT), SharePass::News);
            }
            Ok(TakeOutcome::AwaitsTier) if pass != SharePass::News => pass = SharePass::AwaitsTier,
            Ok(TakeOutcome::Nothing | TakeOutcome::Stuck | TakeOutcome::AwaitsTier) => {}
            Ok(TakeOutcome::Records(records, acquired)) => {
                let offsets =
                    acquired.iter().map(|range| range.last_offset + 1 - range.first_offset);
                limits.terms.max_records -= offsets.sum::<i64>();
                (limits.max_bytes, limits.is_first) =
                    (limits.max_bytes.saturating_sub(records.len()), false);
                (one.records, one.acquired, pass) = (records, acquired, SharePass::News);
                if limits.terms.max_records <= 0 || limits.max_bytes == 0 {
                    break;
                }
            }
            Err(refusal) => (one.queue, pass) = (Err(refusal), SharePass::News),
        }
    }
    pass
}

/// A fetch that waits for several queues. It is unregistered from all of them when this is dropped.
struct QueueSleeper<E: Env> {
    queues: Vec<Arc<LedQueue<E>>>,
    number: u64,
    bell: Arc<Notify>,
}

impl<E: Env> QueueSleeper<E> {
    async fn wait(&mut self) {
        self.queues.iter().for_each(|queue| queue.enlist(self.number, &self.bell));
        self.bell.notified().await;
    }

    /// Whether there are records, but fewer than `MinBytes`.
    async fn lacks_bytes(&self, wants: &ShareFetchParams) -> bool {
        let enough = wants.min_bytes.min(wants.limits.max_bytes);
        if enough <= 1 {
            return false;
        }
        let mut bytes = 0;
        for queue in &self.queues {
            bytes += queue.ready_bytes(wants.limits.terms, enough).await;
        }
        (1..enough).contains(&bytes)
    }

    /// Waits for the logs to grow. Meanwhile other fetches may take the records that this one leaves.
    async fn wait_for_bytes(&mut self, wants: &ShareFetchParams) {
        self.leave();
        let waiter = Arc::new(Waiter::default());
        waiter.reset();
        let watch = |queue: &Arc<LedQueue<E>>| {
            queue.partition.watchers().watch(&waiter, FetchIsolation::HighWatermark)
        };
        let _registrations: Vec<_> = self.queues.iter().map(watch).collect();
        if self.lacks_bytes(wants).await {
            waiter.arrived(1).await;
        }
    }

    fn leave(&self) {
        self.queues.iter().for_each(|queue| queue.leave(self.number));
    }
}

impl<E: Env> Drop for QueueSleeper<E> {
    fn drop(&mut self) {
        self.leave();
    }
}
