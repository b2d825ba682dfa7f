//! ListGroups (key 16): v0-5. Lists the groups that this broker coordinates. v4+ can filter by state (KIP-518), v5 by
//! type (KIP-848).

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let asked = node.coordinators.groups.ask_all(|token| ShardCommand::ListGroups {
        token,
        states: request.states_filter.clone(),
        types: request.types_filter.clone(),
    });
    let replies = match asked.await {
        Ok(replies) => replies,
        Err(error) => {
            return ListGroupsResponse { error_code: error.code(), ..Default::default() };
        }
    };
    let mut groups = Vec::new();
    for reply in replies {
        if let GroupReply::ListGroups(listed) = reply {
            groups.extend(listed);
        }
    }
    ListGroupsResponse { groups, ..Default::default() }
}
