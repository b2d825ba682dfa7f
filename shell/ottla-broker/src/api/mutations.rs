//! The quota `controller_mutation_rate`: how many partitions a client may create or delete per second (KIP-599). Newer request
//! versions reject the topics that exceed it. Older versions carry out all changes, and throttle the client afterwards.

use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_metadata::image::{MetadataImage, TopicImage};
use ottla_metadata::quota::QuotaKind;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};

use super::context::RequestContext;
use crate::drivers::controller::ControllerRequest;
use crate::node::Node;
use crate::security::quotas::{Allowance, throttle_time};

/// A request that creates or deletes partitions.
pub(super) trait TopicMutation: ControllerRequest {
    /// The first version that knows THROTTLING_QUOTA_EXCEEDED.
    const REJECTS_SINCE: i16;

    /// Passes the number of partitions that each topic would change to `admit`. Moves the topics that it rejects to a
    /// request of their own.
    fn split(
        &mut self,
        image: &MetadataImage,
        default: i32,
        admit: impl FnMut(usize) -> bool,
    ) -> Self;

    fn join(response: &mut Self::Response, rejected: Self::Response, throttle_time_ms: i32);
}

/// `None` if the client has no such quota.
pub(super) fn allowance<E: Env>(node: &Node<E>, context: &RequestContext) -> Option<Allowance> {
    let image = node.metadata.has_quotas().then(|| node.metadata.image())?;
    node.security.quotas.of_client(
        &image.quotas,
        QuotaKind::Mutations,
        context.quota_names(),
        node.env.now(),
    )
}

/// Submits the part of a request that is within the quota to the controller on this node.
pub(super) async fn answer<R: TopicMutation, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    mut request: R,
) -> R::Response {
    let version = context.version;
    let Some(allowance) = allowance(node, context) else {
        return node.controller.answer(request, version).await;
    };
    let default = node.config.get().topic.num_partitions;
    let now = node.env.now();
    let mut charged = 0;
    let mut is_throttled = version < R::REJECTS_SINCE;
    let rejected = request.split(&node.metadata.image(), default, |partitions| {
        if version < R::REJECTS_SINCE || partitions == 0 {
            allowance.spend(now, partitions as f64);
        } else if allowance.try_spend(now, partitions as f64).is_err() {
            is_throttled = true;
            return false;
        }
        charged += partitions;
        true
    });
    let mut response = node.controller.answer(request.clone(), version).await;
    // Refund the quota for the changes that failed. Those are the ones that the request would still make if it ran again now.
    let mut failed = 0;
    request.split(&node.metadata.image(), default, |partitions| {
        failed += partitions;
        true
    });
    let wait_ms = allowance.spend(node.env.now(), -(failed.min(charged) as f64));
    let refusal = Refusal::new(
        ErrorCode::ThrottlingQuotaExceeded,
        "The client has exceeded its controller_mutation_rate; retry after the throttle time.",
    );
    let wait_ms = if is_throttled { throttle_time(wait_ms) } else { 0 };
    R::join(&mut response, rejected.refused(&refusal, version), wait_ms);
    response
}

impl TopicMutation for CreateTopicsRequest {
    const REJECTS_SINCE: i16 = 6;

    fn split(
        &mut self,
        image: &MetadataImage,
        default: i32,
        mut admit: impl FnMut(usize) -> bool,
    ) -> Self {
        let rejected = self.topics.extract_if(.., |topic| {
            let partitions = match (topic.assignments.len(), topic.num_partitions) {
                _ if self.validate_only || image.topics.contains(&topic.name) => 0,
                (0, -1) => count(default),
                (0, asked) => count(asked),
                (assigned, _) => assigned,
            };
            !admit(partitions)
        });
        Self { topics: rejected.collect(), ..Default::default() }
    }

    fn join(response: &mut Self::Response, rejected: Self::Response, throttle_time_ms: i32) {
        response.topics.extend(rejected.topics);
        response.throttle_time_ms = throttle_time_ms;
    }
}

impl TopicMutation for CreatePartitionsRequest {
    const REJECTS_SINCE: i16 = 3;

    fn split(
        &mut self,
        image: &MetadataImage,
        _: i32,
        mut admit: impl FnMut(usize) -> bool,
    ) -> Self {
        let rejected = self.topics.extract_if(.., |asked| {
            let topic = if self.validate_only { None } else { image.topics.get(&asked.name) };
            !admit(
                topic.map_or(0, |topic| count(asked.count).saturating_sub(topic.partitions.len())),
            )
        });
        Self { topics: rejected.collect(), ..Default::default() }
    }

    fn join(response: &mut Self::Response, rejected: Self::Response, throttle_time_ms: i32) {
        response.results.extend(rejected.results);
        response.throttle_time_ms = throttle_time_ms;
    }
}

impl TopicMutation for DeleteTopicsRequest {
    const REJECTS_SINCE: i16 = 5;

    fn split(
        &mut self,
        image: &MetadataImage,
        _: i32,
        mut admit: impl FnMut(usize) -> bool,
    ) -> Self {
        let mut rejects = |topic: Option<&std::sync::Arc<TopicImage>>| {
            !admit(topic.map_or(0, |topic| topic.partitions.len()))
        };
        let topic_names =
            self.topic_names.extract_if(.., |name| rejects(image.topics.get(name))).collect();
        let topics = self.topics.extract_if(.., |asked| match &asked.name {
            Some(name) => rejects(image.topics.get(name)),
            None => rejects(image.topics.by_id(asked.topic_id)),
        });
        Self { topic_names, topics: topics.collect(), ..Default::default() }
    }

    fn join(response: &mut Self::Response, rejected: Self::Response, throttle_time_ms: i32) {
        response.responses.extend(rejected.responses);
        response.throttle_time_ms = throttle_time_ms;
    }
}

fn count(partitions: i32) -> usize {
    usize::try_from(partitions).unwrap_or(0)
}
