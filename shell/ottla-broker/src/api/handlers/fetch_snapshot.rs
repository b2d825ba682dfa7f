//! FetchSnapshot (key 59): v0-1, on controller listeners. Returns part of a metadata snapshot to a node whose metadata
//! log ends before the leader's log start offset (KIP-630).
//!
//! - v1+ (KIP-853): the request has the replica's directory id.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    node.raft.fetch_snapshot(&request, context.version).await
}
