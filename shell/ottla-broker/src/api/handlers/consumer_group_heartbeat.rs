//! ConsumerGroupHeartbeat (key 68): v0-1. The only request by which a member of a consumer group of KIP-848 joins, reports
//! its partitions, gets its assignment and leaves. v1 has regular expressions, and clients choose their member ids.

use std::sync::Arc;

use ottla_coordinator::{
    ConsumerGroupTimes, GroupClient, GroupReply, MemberHeartbeat, ShardCommand,
};
use ottla_env::Env;
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ApiKey, ErrorCode, Str, Uuid};

use crate::api::access::RequestAccess;
use crate::api::context::RequestContext;
use crate::node::Node;

/// Name of the protocol in `group.coordinator.rebalance.protocols`.
const PROTOCOL: &str = "consumer";

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let image = node.metadata.image();
    let config = node.config.get();
    let is_on = config.group.rebalance_protocols.iter().any(|name| name == PROTOCOL);
    if !is_on || image.features.level("group.version") < 1 {
        return failed(ErrorCode::UnsupportedVersion);
    }
    // Wait until all brokers are upgraded: older releases cannot load the records of such groups. They are recognized by not
    // supporting `transaction.version`.
    if !image.all_know("transaction.version") {
        return failed(ErrorCode::CoordinatorNotAvailable);
    }
    let own = config.group_config(image.configs.group(&request.group_id));
    let times = ConsumerGroupTimes {
        session_timeout_ms: own.consumer_session_timeout_ms,
        heartbeat_interval_ms: own.consumer_heartbeat_interval_ms,
        assignment_interval_ms: own.consumer_assignment_interval_ms,
    };
    let client = GroupClient {
        client_id: Str::copy_from(context.client_id()),
        client_host: Str::from(context.client_host()),
    };
    let mut random = [0; 16];
    node.env.fill_random(&mut random);
    let new_member_id = Str::from(Uuid::from_random(random).to_string());
    let group_id = request.group_id.clone();
    if request.member_epoch < 0 {
        node.coordinators.rebalances.add_leave(&group_id, &request.member_id, context.peer);
    }
    let version = context.version;
    let access = RequestAccess::of(node, context, ApiKey::ConsumerGroupHeartbeat);
    let requester = access.map(|access| Box::new(access.requester));
    let beat = MemberHeartbeat { version, client, new_member_id, times, requester, request };
    let command = |token| ShardCommand::ConsumerGroupHeartbeat { token, image, beat };
    match node.coordinators.groups.ask(&group_id, command).await {
        Ok(GroupReply::ConsumerGroupHeartbeat(response)) => response,
        Ok(_) => failed(ErrorCode::UnknownServerError),
        Err(error) => failed(error),
    }
}

fn failed(error: ErrorCode) -> ConsumerGroupHeartbeatResponse {
    ConsumerGroupHeartbeatResponse { error_code: error.code(), ..Default::default() }
}
