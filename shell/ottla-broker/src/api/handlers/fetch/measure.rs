//! Counts the answer to a fetch for the metrics of its topics.

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use crate::api::context::RequestContext;
use crate::api::fetch_response::FetchedPartition;
use crate::api::named_topic::NamedTopic;
use crate::node::Node;
use crate::partition::watchers::Sight;

pub(super) fn count<E: Env, F>(
    node: &Node<E>,
    context: &RequestContext,
    sight: Sight,
    fetched: &[FetchedPartition<F>],
) {
    context.traits.set_follower(sight == Sight::All);
    for run in
        fetched.chunk_by(|one, next| one.topic_id == next.topic_id && one.topic == next.topic)
    {
        let (mut bytes, mut failed) = (0, 0);
        for partition in run {
            bytes += partition.bytes;
            failed += usize::from(partition.error.is_some());
            node.meters.fetch_errors.count(partition.error.map_or(0, ErrorCode::code));
        }
        let named = NamedTopic::new(!run[0].topic_id.is_zero(), &run[0].topic, run[0].topic_id);
        let Ok(topic) = named.on_node(node) else { continue };
        topic.meters.fetches.add(run.len());
        topic.meters.failed_fetches.add(failed);
        match sight {
            Sight::All => node.meters.replicated_out.add(bytes),
            Sight::Committed => topic.meters.bytes_out.add(bytes),
        }
    }
}
