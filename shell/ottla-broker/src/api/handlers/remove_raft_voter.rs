//! RemoveRaftVoter (key 81): v0. Removes a voter from the metadata quorum (KIP-853).
//!
//! - VOTER_NOT_FOUND if no voter has both the id and the directory id of the request.
//! - If the leader is removed, it resigns and another voter becomes leader.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    node.raft.remove_voter(&request).await
}
