//! EndQuorumEpoch (key 54): v0-1, between controllers. The leader of an epoch resigns and names its preferred
//! successors (KIP-595).
//!
//! - v1+ (KIP-853): the request has the successors' directory ids and the leader's endpoints.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{EndQuorumEpochRequest, EndQuorumEpochResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: EndQuorumEpochRequest,
) -> EndQuorumEpochResponse {
    node.raft.end_quorum_epoch(&request, context.version).await
}
