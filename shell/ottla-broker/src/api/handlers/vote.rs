//! Vote (key 52): v0-2, between controllers. Asks for a vote in an election of the metadata quorum (KIP-595).
//!
//! - v1+ (KIP-853): the request has the directory ids of candidate and voter. v2 (KIP-996): pre-votes, which ask
//!   whether the voter would grant its vote.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{VoteRequest, VoteResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: VoteRequest,
) -> VoteResponse {
    node.raft.vote(&request, context.version).await
}
