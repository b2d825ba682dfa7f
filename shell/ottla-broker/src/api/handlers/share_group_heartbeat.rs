//! ShareGroupHeartbeat (key 76): v1. The only request by which a member of a share group joins, gets its partitions and
//! leaves (KIP-932).
//!
//! A member whose partitions have no state yet gets a heartbeat interval of a few milliseconds, so that it need not wait
//! for a whole one as in Kafka.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::ConsumerGroupTimes;
use ottla_coordinator::group::share::command::{
    ShareGroupAnswer, ShareGroupCommand, ShareHeartbeat,
};
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use ottla_protocol::private_fields::FromBeginning;
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::share_groups::check_feature;
use crate::node::Node;

/// The response waits this long for the state of new partitions, so that the next heartbeat usually gets them.
const STATE_WAIT: Duration = Duration::from_secs(1);

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    beat(node, context, request).await.unwrap_or_else(|refusal| ShareGroupHeartbeatResponse {
        error_code: refusal.code.code(),
        error_message: refusal.message,
        ..Default::default()
    })
}

async fn beat<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    let image = node.metadata.image();
    let group = request.group_id.clone();
    check_feature(&image)?;
    if request.member_epoch == 0 {
        node.coordinators.shares.prepare(node.identity.node_id).await?;
    }
    let own = node.config.get().group_config(image.configs.group(&group));
    let times = ConsumerGroupTimes {
        session_timeout_ms: own.share_session_timeout_ms,
        heartbeat_interval_ms: own.share_heartbeat_interval_ms,
        assignment_interval_ms: own.share_assignment_interval_ms,
    };
    let client_id = Str::copy_from(context.client_id());
    let client_host = Str::from(context.client_host());
    let starts_at_beginning = FromBeginning::is_among(&request.unknown_tagged_fields)
        && !image.configs.group(&group).contains_key("share.auto.offset.reset");
    let command = ShareGroupCommand::Heartbeat(Box::new(ShareHeartbeat {
        client_id,
        client_host,
        times,
        starts_at_beginning,
        request,
    }));
    let (ShareGroupAnswer::Heartbeat(response), ended) =
        node.coordinators.share_groups.ask(&group, command).await?
    else {
        return Err(Refusal::bare(ErrorCode::UnknownServerError));
    };
    // If the initialization of the state fails, a later heartbeat retries it.
    let _ended_or_not = node.env.timeout(STATE_WAIT, ended).await;
    Ok(response)
}
