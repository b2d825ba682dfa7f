//! LeaveGroup (key 13): v0-5. Removes members from a classic group. v0-2 remove one member by its member id. v3+
//! (KIP-345) can remove many, also by their instance ids. v5 has reasons (KIP-800).

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

/// First version that can remove many members.
const BATCHED_VERSION: i16 = 3;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let version = context.version;
    let group_id = request.group_id.clone();
    // A consumer names only itself. Requests with more members come from an administrator.
    let member_id = request.members.first().map_or(&request.member_id, |member| &member.member_id);
    node.coordinators.rebalances.add_leave(&group_id, member_id, context.peer);
    let image = node.metadata.image();
    let command = |token| ShardCommand::LeaveGroup { token, image, version, request };
    let asked = node.coordinators.groups.ask(&group_id, command);
    match asked.await {
        Ok(GroupReply::LeaveGroup(response)) => in_version(response, version),
        Ok(_) => failed(ErrorCode::UnknownServerError),
        Err(error) => failed(error),
    }
}

fn failed(error: ErrorCode) -> LeaveGroupResponse {
    LeaveGroupResponse { error_code: error.code(), ..Default::default() }
}

/// In versions with one member, moves the member's error to the top of the response.
fn in_version(mut response: LeaveGroupResponse, version: i16) -> LeaveGroupResponse {
    if version < BATCHED_VERSION {
        let members = std::mem::take(&mut response.members);
        if let (ErrorCode::None, Some(member)) =
            (ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::None), members.first())
        {
            response.error_code = member.error_code;
        }
    }
    response
}
