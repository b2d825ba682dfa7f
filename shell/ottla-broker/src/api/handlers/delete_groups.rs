//! DeleteGroups (key 42): v0-3. Deletes groups that have no members, with their committed offsets or their share
//! state. v3 has error messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::group::share::command::ShareGroupCommand;
use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::new();
    let mut named = BTreeSet::new();
    for group in request.groups_names {
        // A group that is named twice gets one result.
        if named.insert(group.clone()) {
            results.push(delete(node, group).await);
        }
    }
    DeleteGroupsResponse { results, ..Default::default() }
}

async fn delete<E: Env>(node: &Arc<Node<E>>, group: Str) -> DeletableGroupResult {
    if let Some(refusal) = delete_share_state(node, &group).await {
        let error_code = refusal.code.code();
        let error_message = refusal.message;
        return DeletableGroupResult {
            group_id: group,
            error_code,
            error_message,
            ..Default::default()
        };
    }
    let groups = vec![group.clone()];
    let asked =
        node.coordinators.groups.ask(&group, |token| ShardCommand::DeleteGroups { token, groups });
    let error = match asked.await {
        Ok(GroupReply::DeleteGroups(mut results)) if results.len() == 1 => {
            return results.remove(0);
        }
        Ok(_) => ErrorCode::UnknownServerError,
        Err(error) => error,
    };
    DeletableGroupResult { group_id: group, error_code: error.code(), ..Default::default() }
}

/// Deletes the state of a share group. Returns the error if that fails.
async fn delete_share_state<E: Env>(node: &Node<E>, group: &Str) -> Option<Refusal> {
    match node.coordinators.share_groups.change(group, ShareGroupCommand::DeleteOffsets(None)).await
    {
        Ok(answers) => answers.into_values().find_map(Result::err),
        Err(refusal) => Some(refusal).filter(|refusal| refusal.code != ErrorCode::GroupIdNotFound),
    }
}
