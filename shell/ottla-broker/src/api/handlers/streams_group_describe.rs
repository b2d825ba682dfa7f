//! StreamsGroupDescribe (key 89): v0-1. Returns state, topology, members and tasks of streams groups (KIP-1071). v1 names
//! the assignor, and may ask for a description of the processors, which no group has here.

use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand, StreamsCommand, StreamsReply};
use ottla_env::Env;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::repeats::RepeatedNames;
use crate::api::{operations, streams};
use crate::node::Node;

/// The status which says that no description of the topology's processors is stored.
const NOT_STORED: i8 = 1;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let mut groups = Vec::with_capacity(request.group_ids.len());
    let mut names = RepeatedNames::default();
    for group_id in request.group_ids {
        let found = match names.admit(&group_id) {
            Ok(()) => describe(node, &group_id).await,
            Err(error) => Err(error),
        };
        let mut group = found.unwrap_or_else(|error| DescribedGroup {
            group_id,
            error_code: error.code(),
            ..Default::default()
        });
        if group.error_code == ErrorCode::None.code() {
            if request.include_authorized_operations {
                group.authorized_operations = operations::GROUP;
            }
            if request.include_topology_description {
                group.topology_description_status = NOT_STORED;
            }
        }
        groups.push(group);
    }
    StreamsGroupDescribeResponse { groups, ..Default::default() }
}

async fn describe<E: Env>(node: &Node<E>, group_id: &Str) -> Result<DescribedGroup, ErrorCode> {
    let image = node.metadata.image();
    if !streams::is_on(&node.config.get(), &image) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    if group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let command = StreamsCommand::Describe(group_id.clone());
    let command = |token| ShardCommand::Streams { token, image, command };
    match node.coordinators.groups.ask(group_id, command).await? {
        GroupReply::Streams(StreamsReply::Describe(group)) => Ok(*group),
        _ => Err(ErrorCode::UnknownServerError),
    }
}
