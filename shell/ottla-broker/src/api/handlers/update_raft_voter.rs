//! UpdateRaftVoter (key 82): v0, between controllers. A voter reports new endpoints, or new supported versions of
//! `kraft.version`, to the leader (KIP-853).

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{UpdateRaftVoterRequest, UpdateRaftVoterResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: UpdateRaftVoterRequest,
) -> UpdateRaftVoterResponse {
    node.raft.update_voter(&request).await
}
