//! Counts the response to a fetch for the metrics of its topics.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_replica_manager::FetchIsolation;

use super::params::FetchParams;
use crate::api::context::{HTTP_CLIENT_ID, RequestContext};
use crate::api::fetch_response::FetchedPartition;
use crate::api::named_topic::NamedTopic;
use crate::node::Node;

pub(super) fn count<E: Env, F>(
    node: &Node<E>,
    context: &RequestContext,
    params: &FetchParams,
    fetched: &[FetchedPartition<F>],
) {
    let isolation = params.isolation();
    context.traits.set_follower(isolation == FetchIsolation::LogEnd);
    // Only applications count as catching up. The console reads a few records and stops, and so does a broker that repairs a log.
    let has_backlog = params.is_application() && fetched.iter().any(|one| one.has_backlog);
    context.traits.set_backlog(has_backlog && context.client_id() != HTTP_CLIENT_ID);
    for run in
        fetched.chunk_by(|one, next| one.topic_id == next.topic_id && one.topic == next.topic)
    {
        let mut bytes = 0;
        let mut failed = 0;
        for partition in run {
            bytes += partition.bytes;
            failed += usize::from(partition.error.is_some());
            node.meters.fetch_errors.count(partition.error.map_or(0, ErrorCode::code));
        }
        let named = NamedTopic::new(!run[0].topic_id.is_zero(), &run[0].topic, run[0].topic_id);
        let Ok(topic) = named.on_node(node) else { continue };
        topic.meters.fetches.add(run.len());
        topic.meters.failed_fetches.add(failed);
        match isolation {
            FetchIsolation::LogEnd => node.meters.replicated_out.add(bytes),
            FetchIsolation::HighWatermark => topic.meters.bytes_out.add(bytes),
        }
    }
}
