//! BeginQuorumEpoch (key 53): v0-1, between controllers. The leader of a new epoch announces itself to a voter
//! (KIP-595).
//!
//! - v1+ (KIP-853): the request has the leader's endpoints and the voter's directory id.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{BeginQuorumEpochRequest, BeginQuorumEpochResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: BeginQuorumEpochRequest,
) -> BeginQuorumEpochResponse {
    node.raft.begin_quorum_epoch(&request, context.version).await
}
