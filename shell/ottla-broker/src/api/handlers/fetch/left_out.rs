//! Waits for new records in partitions that a consumer has just left out of its fetch session
//! (`fetch_session/left_out.rs` has the reason).

use std::sync::Arc;

use ottla_env::{Env, MonoTime};
use ottla_replica_manager::{FetchIsolation, HostedPartition, Registration, Waiter};

use super::params::FetchParams;
use crate::api::named_topic::NamedTopic;
use crate::fetch_session::LeftOut;
use crate::node::Node;

/// A partition that was left out, and the earliest time at which its records may end the fetch.
struct Refillable<E: Env> {
    partition: Arc<HostedPartition<E>>,
    next_offset: i64,
    early_answer_at: MonoTime,
}

/// Completes when a partition in `left_out` has records that the consumer has not received, but not before the consumer has had
/// time to process its buffered records. Never completes for a follower. `began` is the time at which the fetch began.
pub(super) fn refilled<'a, E: Env>(
    node: &'a Node<E>,
    params: &'a FetchParams,
    left_out: &[LeftOut],
    began: MonoTime,
) -> impl Future<Output = ()> + Send + use<'a, E> {
    let hosted = |one: &LeftOut| {
        let partition = NamedTopic::from(&one.key).partition(node, one.key.partition).ok()?;
        let next_offset = one.next_offset;
        let early_answer_at = one.early_answer_at(began);
        Some(Refillable { partition, next_offset, early_answer_at })
    };
    let is_consumer = params.isolation() == FetchIsolation::HighWatermark;
    let watched: Vec<Refillable<E>> =
        if is_consumer { left_out.iter().filter_map(hosted).collect() } else { Vec::new() };
    wait(node, params, watched)
}

async fn wait<E: Env>(node: &Node<E>, params: &FetchParams, watched: Vec<Refillable<E>>) {
    if watched.is_empty() {
        return std::future::pending().await;
    }
    let waiter = Arc::new(Waiter::default());
    let _registrations: Vec<Registration> = watched
        .iter()
        .map(|one| one.partition.watchers().watch(&waiter, params.isolation()))
        .collect();
    loop {
        waiter.reset();
        let has_more = |one: &&Refillable<E>| {
            params.visible_end(&one.partition.log.offsets()) > one.next_offset
        };
        if let Some(at) = watched.iter().filter(has_more).map(|one| one.early_answer_at).min() {
            return node.env.sleep_until(at).await;
        }
        waiter.arrived(1).await;
    }
}
