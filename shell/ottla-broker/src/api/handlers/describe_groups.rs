//! DescribeGroups (key 15): v0-6. Returns state, members and assignment of classic groups. v3+ can include the
//! authorized operations (KIP-430). A group that does not exist is an error in v6 (KIP-1043), and has the state Dead in
//! v0-5.
//!
//! Two tagged fields extend it. With that of `QueueCounts`, the response instead has the record counts of these share groups in the
//! partitions that this node leads. With that of `GroupEvent`, it also has the recent rebalances of each group, of any type.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_coordinator::{GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use ottla_protocol::private_fields::{GroupEvent, LeasedGroups};
use ottla_protocol::{ErrorCode, Str};
use ottla_queue::QueueCounts;
use ottla_trees::CollectTree;

use crate::api::context::RequestContext;
use crate::api::operations;
use crate::api::repeats::RepeatedNames;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    if QueueCounts::is_asked(&request.unknown_tagged_fields) {
        let asked: BTreeSet<&str> = request.groups.iter().map(Str::as_str).collect_set();
        let mut counts = node.queues.counts();
        counts.retain(|one| asked.contains(one.group.as_str()));
        let unknown_tagged_fields = vec![QueueCounts::field(&counts)];
        return DescribeGroupsResponse { unknown_tagged_fields, ..Default::default() };
    }
    if LeasedGroups::is_asked(&request.unknown_tagged_fields) {
        let leased = request.groups.iter().filter(|group| node.queues.has_active_lease(group));
        let unknown_tagged_fields = vec![LeasedGroups::field(leased.count() as u64)];
        return DescribeGroupsResponse { unknown_tagged_fields, ..Default::default() };
    }
    let mut groups = Vec::with_capacity(request.groups.len());
    let mut names = RepeatedNames::default();
    let wants_events = GroupEvent::is_asked(&request.unknown_tagged_fields);
    for group in request.groups {
        if let Err(error) = names.admit(&group) {
            let error_code = error.code();
            groups.push(DescribedGroup { group_id: group, error_code, ..Default::default() });
            continue;
        }
        let mut described = describe(node, context.version, group).await;
        if request.include_authorized_operations && described.error_code == ErrorCode::None.code() {
            described.authorized_operations = operations::GROUP;
        }
        if wants_events {
            let events = node.coordinators.rebalances.events(&described.group_id);
            described.unknown_tagged_fields.push(GroupEvent::field(&events));
        }
        groups.push(described);
    }
    DescribeGroupsResponse { groups, ..Default::default() }
}

async fn describe<E: Env>(node: &Arc<Node<E>>, version: i16, group: Str) -> DescribedGroup {
    let groups = vec![group.clone()];
    let command = |token| ShardCommand::DescribeGroups { token, version, groups };
    let error = match node.coordinators.groups.ask(&group, command).await {
        Ok(GroupReply::DescribeGroups(mut groups)) if groups.len() == 1 => return groups.remove(0),
        Ok(_) => ErrorCode::UnknownServerError,
        Err(error) => error,
    };
    DescribedGroup { group_id: group, error_code: error.code(), ..Default::default() }
}
