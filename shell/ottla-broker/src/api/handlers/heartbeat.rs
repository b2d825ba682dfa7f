//! Heartbeat (key 12): v0-4. Keeps a member of a classic group alive, and tells it about rebalances.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let group_id = request.group_id.clone();
    let asked =
        node.coordinators.groups.ask(&group_id, |token| ShardCommand::Heartbeat { token, request });
    let error = match asked.await {
        Ok(GroupReply::Heartbeat(response)) => return response,
        Ok(_) => ErrorCode::UnknownServerError,
        // The coordinator is still loading the group. The member's session timeout begins when the group is loaded.
        Err(ErrorCode::CoordinatorLoadInProgress) => ErrorCode::None,
        Err(error) => error,
    };
    HeartbeatResponse { error_code: error.code(), ..Default::default() }
}
