//! AddRaftVoter (key 80): v0-1. Makes an observer of the metadata quorum a voter (KIP-853).
//!
//! - REQUEST_TIMED_OUT if another change of the voters is in progress, or if the new voter has not caught up.
//! - DUPLICATE_VOTER if the id is a voter's. UNSUPPORTED_VERSION if the configuration names the voters.
//! - v1+ (KIP-1186): the client may ask for a response before the change is committed.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{AddRaftVoterRequest, AddRaftVoterResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: AddRaftVoterRequest,
) -> AddRaftVoterResponse {
    node.raft.add_voter(&request).await
}
