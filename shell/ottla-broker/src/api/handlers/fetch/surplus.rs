//! Limits the memory of a fetch that names far more partitions than the cluster has.
//!
//! A client does so after many of its topics were deleted, or if this node has not heard of new ones yet. It must get an error for
//! each of them, and the records of the others. The usual state and result of a partition take forty times its bytes in the request,
//! and the memory budget counts them only while the fetch waits. So the unknown partitions of such a fetch keep only their index.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchTopic;

use super::checks::check_access;
use super::params::FetchParams;
use crate::api::fetch_response::FailedPartitions;
use crate::api::named_topic::NamedTopic;
use crate::fetch_session::{CachedPartitionKey, FINAL_EPOCH, INITIAL_EPOCH};
use crate::node::Node;

/// A fetch that names at most this many partitions more than the cluster has is served like any other.
const SURPLUS_PARTITIONS_MAX: usize = 10_000;

/// Removes the unknown and the denied partitions from a request that names too many, and returns them. What is left of such a
/// request does not wait and has no session.
pub(super) fn take<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    request: &mut FetchRequest,
) -> Vec<FailedPartitions> {
    let named: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    if named <= node.metadata.image().topics.partition_count() + SURPLUS_PARTITIONS_MAX {
        return Vec::new();
    }
    let failed =
        Vec::from_iter(request.topics.iter_mut().filter_map(|one| take_of(node, params, one)));
    if !failed.is_empty() {
        request.max_wait_ms = 0;
        // A session would lack partitions that its client expects in it. An incremental fetch now finds no session, as after an
        // eviction, and its client sends a full one.
        node.sessions.close(request.session_id);
        if request.session_epoch == INITIAL_EPOCH {
            request.session_epoch = FINAL_EPOCH;
        }
    }
    failed
}

fn take_of<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    topic: &mut FetchTopic,
) -> Option<FailedPartitions> {
    let key =
        CachedPartitionKey { topic: topic.topic.clone(), topic_id: topic.topic_id, partition: 0 };
    // A denied topic is removed also if it exists. Otherwise its place in the response would show that it does.
    let access = check_access(params, &key);
    let mut last_error = None;
    let mut indexes = Vec::new();
    topic.partitions.retain(|asked| {
        let error = match access {
            Err(denied) => denied,
            Ok(()) => match NamedTopic::from(&key).partition(node, asked.partition) {
                Ok(_) | Err(ErrorCode::NotLeaderOrFollower) => return true,
                Err(unknown) => unknown,
            },
        };
        last_error = Some(error);
        indexes.push(asked.partition);
        false
    });
    topic.partitions.shrink_to_fit();
    Some(FailedPartitions { key, error: last_error?, indexes })
}
