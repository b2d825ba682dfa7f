//! JoinGroup (key 11): v0-9. Adds a member to a classic group, or lets it rejoin. The response waits for the other members.
//!
//! - v4+ (KIP-394): a new dynamic member first gets its member id and must then join with it.
//! - v5+ (KIP-345): static members. v8+ (KIP-800): the request has the reason for joining.
//! - v9 (KIP-814): the response can tell the leader to skip the assignment.

use std::sync::Arc;

use ottla_coordinator::{GroupClient, GroupReply, ShardCommand};
use ottla_env::Env;
use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::node::Node;

/// First version in which the protocol name of a response may be null.
pub(in crate::api) const NULL_PROTOCOL_VERSION: i16 = 7;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    if let Some(reason) = request.reason.as_ref().filter(|reason| !reason.is_empty()) {
        let group = &*request.group_id;
        let member = &*request.member_id;
        tracing::debug!(group, member, reason = &**reason, "member joins the group");
    }
    let client = GroupClient {
        client_id: Str::copy_from(context.client_id()),
        client_host: Str::from(context.client_host()),
    };
    let member_suffix = random_uuid(&node.env);
    let version = context.version;
    let group_id = request.group_id.clone();
    let member_id = request.member_id.clone();
    let image = node.metadata.image();
    let asked = node.coordinators.groups.ask(&group_id, |token| ShardCommand::JoinGroup {
        token,
        client,
        image,
        version,
        member_suffix,
        request,
    });
    let response = match asked.await {
        Ok(GroupReply::JoinGroup(response)) => response,
        Ok(_) => failed(member_id, ErrorCode::UnknownServerError),
        Err(error) => failed(member_id, error),
    };
    in_version(response, version)
}

fn failed(member_id: Str, error: ErrorCode) -> JoinGroupResponse {
    let error_code = error.code();
    JoinGroupResponse { member_id, error_code, protocol_name: None, ..Default::default() }
}

/// Replaces null by an empty protocol name for versions that have no null.
fn in_version(mut response: JoinGroupResponse, version: i16) -> JoinGroupResponse {
    if version < NULL_PROTOCOL_VERSION {
        response.protocol_name.get_or_insert_default();
    }
    response
}

/// A random UUID (version 4), written like the UUIDs in Kafka's member ids.
fn random_uuid<E: Env>(env: &E) -> Str {
    let mut bytes = [0; 16];
    env.fill_random(&mut bytes);
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let mut text = String::with_capacity(36);
    for (at, byte) in bytes.iter().enumerate() {
        if matches!(at, 4 | 6 | 8 | 10) {
            text.push('-');
        }
        for digit in [byte >> 4, byte & 0xf] {
            text.push(
                char::from_digit(digit.into(), 16).expect("four bits are one hexadecimal digit"),
            );
        }
    }
    Str::from(text)
}
