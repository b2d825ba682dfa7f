//! ConsumerGroupDescribe (key 69): v0-1. Returns state, members and assignments of the consumer groups of KIP-848. v1 says
//! which protocol a member uses.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::operations;
use crate::api::repeats::RepeatedNames;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    let mut names = RepeatedNames::default();
    for group in request.group_ids {
        if let Err(error) = names.admit(&group) {
            let error_code = error.code();
            groups.push(DescribedGroup { group_id: group, error_code, ..Default::default() });
            continue;
        }
        let mut described = describe(node, group).await;
        if request.include_authorized_operations && described.error_code == ErrorCode::None.code() {
            described.authorized_operations = operations::GROUP;
        }
        groups.push(described);
    }
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe<E: Env>(node: &Arc<Node<E>>, group: Str) -> DescribedGroup {
    let image = node.metadata.image();
    let groups = vec![group.clone()];
    let command = |token| ShardCommand::ConsumerGroupDescribe { token, image, groups };
    let error = match node.coordinators.groups.ask(&group, command).await {
        Ok(GroupReply::ConsumerGroupDescribe(mut groups)) if groups.len() == 1 => {
            return groups.remove(0);
        }
        Ok(_) => ErrorCode::UnknownServerError,
        Err(error) => error,
    };
    DescribedGroup { group_id: group, error_code: error.code(), ..Default::default() }
}
