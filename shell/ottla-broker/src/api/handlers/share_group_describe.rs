//! ShareGroupDescribe (key 77): v1. Returns the state and the members of share groups (KIP-932).

use std::sync::Arc;

use ottla_coordinator::group::share::command::{ShareGroupAnswer, ShareGroupCommand};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::operations;
use crate::api::repeats::RepeatedNames;
use crate::api::share_groups::check_feature;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut groups = Vec::new();
    let mut names = RepeatedNames::default();
    for group_id in request.group_ids {
        groups.push(match describe(node, &mut names, &group_id).await {
            Ok(group) if request.include_authorized_operations => {
                DescribedGroup { authorized_operations: operations::GROUP, ..group }
            }
            Ok(group) => group,
            Err(Refusal { code, message: error_message }) => DescribedGroup {
                group_id,
                error_code: code.code(),
                error_message,
                ..Default::default()
            },
        });
    }
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe<E: Env>(
    node: &Node<E>,
    names: &mut RepeatedNames,
    group: &Str,
) -> Result<DescribedGroup, Refusal> {
    check_feature(&node.metadata.image())?;
    names.admit(group).map_err(Refusal::bare)?;
    if group.is_empty() {
        return Err(Refusal::bare(ErrorCode::InvalidGroupId));
    }
    match node.coordinators.share_groups.ask(group, ShareGroupCommand::Describe).await? {
        (ShareGroupAnswer::Described(group), _) => Ok(group),
        _ => Err(Refusal::bare(ErrorCode::UnknownServerError)),
    }
}
