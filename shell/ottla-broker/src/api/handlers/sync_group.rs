//! SyncGroup (key 14): v0-5. Returns a member's part of the assignment. The group's leader sends the assignment with
//! this request, and the other members wait for it. v5 (KIP-559) has protocol type and name, which must match the
//! group's.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

/// First version that requires protocol type and name.
const PROTOCOL_NAMED_VERSION: i16 = 5;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let named = request.protocol_type.is_some() && request.protocol_name.is_some();
    if context.version >= PROTOCOL_NAMED_VERSION && !named {
        return failed(ErrorCode::InconsistentGroupProtocol);
    }
    let group_id = request.group_id.clone();
    let image = node.metadata.image();
    let command = |token| ShardCommand::SyncGroup { token, image, request };
    let asked = node.coordinators.groups.ask(&group_id, command);
    match asked.await {
        Ok(GroupReply::SyncGroup(response)) => response,
        Ok(_) => failed(ErrorCode::UnknownServerError),
        // Java's consumer fails at this error here, and joins again at the other (KAFKA-21468).
        Err(ErrorCode::CoordinatorLoadInProgress) => failed(ErrorCode::RebalanceInProgress),
        Err(error) => failed(error),
    }
}

fn failed(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..Default::default() }
}
