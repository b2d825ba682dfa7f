//! StreamsGroupHeartbeat (key 88): v0-1. The only request by which a thread of Kafka Streams joins its group, reports its
//! tasks, gets its next ones and leaves (KIP-1071). Missing internal topics are created as if the client had asked for
//! them. v1 may get the status of missing client tags.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_config::GroupConfig;
use ottla_coordinator::group::streams::MISSING_INTERNAL_TOPICS;
use ottla_coordinator::{
    GroupClient, GroupReply, ShardCommand, StreamsCommand, StreamsHeartbeat, StreamsOptions,
    StreamsReply,
};
use ottla_env::Env;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, ResponseHeader, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{ApiKey, Decoder, Encoder, ErrorCode, Message, Str, decode_exact};

use crate::api::context::RequestContext;
use crate::api::table::{self, Route};
use crate::api::{forward, streams};
use crate::node::Node;

/// Longest wait of a heartbeat for its internal topics. The next one asks for those that are still missing.
const CREATION_MAX: Duration = Duration::from_secs(2);
const CREATE_TOPICS_VERSION: i16 = 7;
/// Limits for the topics whose errors a status lists, and for the length of each error.
const NAMED_MAX: usize = 3;
const ERROR_BYTES_MAX: usize = 1_000;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let image = node.metadata.image();
    let config = node.config.get();
    if !streams::is_on(&config, &image) {
        return failed(ErrorCode::UnsupportedVersion);
    }
    if request.member_epoch == 0 && !may_join(node, &request.group_id).await {
        let message =
            "A broker cannot be reached or does not support streams groups; upgrade all brokers.";
        let error_message = Some(Str::from(message));
        return StreamsGroupHeartbeatResponse {
            error_message,
            ..failed(ErrorCode::CoordinatorNotAvailable)
        };
    }
    let options = options(config.group_config(image.configs.group(&request.group_id)));
    let client = GroupClient {
        client_id: Str::copy_from(context.client_id()),
        client_host: Str::from(context.client_host()),
    };
    let group_id = request.group_id.clone();
    let version = context.version;
    let beat = StreamsHeartbeat { version, client, options, request };
    let command = StreamsCommand::Heartbeat(Box::new(beat));
    let command = |token| ShardCommand::Streams { token, image, command };
    let (mut response, missing) = match node.coordinators.groups.ask(&group_id, command).await {
        Ok(GroupReply::Streams(StreamsReply::Heartbeat(response, missing))) => (*response, missing),
        Ok(_) => return failed(ErrorCode::UnknownServerError),
        Err(error) => return failed(error),
    };
    if !missing.is_empty()
        && let Ok(Some(created)) =
            node.env.timeout(CREATION_MAX, create(node, context, missing)).await
    {
        explain(&mut response, &created.topics);
    }
    response
}

/// Whether a member may join. A new group must wait until all brokers are upgraded, because an earlier release cannot load a
/// partition of the offsets topic that has a streams group. An existing group continues even if a broker does not answer.
async fn may_join<E: Env>(node: &Node<E>, group_id: &Str) -> bool {
    let groups = &node.coordinators.groups;
    if groups.all_serve::<StreamsGroupHeartbeatRequest>(node.identity.node_id).await {
        return true;
    }
    let image = node.metadata.image();
    let command = StreamsCommand::Describe(group_id.clone());
    let described = groups.ask(group_id, |token| ShardCommand::Streams { token, image, command });
    matches!(
        described.await,
        Ok(GroupReply::Streams(StreamsReply::Describe(group))) if group.error_code == 0
    )
}

fn options(own: GroupConfig) -> StreamsOptions {
    StreamsOptions {
        session_timeout_ms: own.streams_session_timeout_ms,
        heartbeat_interval_ms: own.streams_heartbeat_interval_ms,
        assignment_interval_ms: own.streams_assignment_interval_ms,
        initial_rebalance_delay_ms: own.streams_initial_rebalance_delay_ms,
        task_offset_interval_ms: own.streams_task_offset_interval_ms,
        acceptable_recovery_lag: own.streams_acceptable_recovery_lag,
        standby_replicas: own.streams_num_standby_replicas,
        rack_aware_tags: own.streams_rack_aware_assignment_tags,
    }
}

/// Sends CreateTopics the way that the client's own would go, so that its rights, its quota and the audit log apply.
async fn create<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    topics: Vec<CreatableTopic>,
) -> Option<CreateTopicsResponse> {
    let key = ApiKey::CreateTopics;
    let version = CREATE_TOPICS_VERSION;
    let Route::Controller(call) = table::row::<E>(key, false)?.route else { return None };
    let timeout_ms = CREATION_MAX.as_millis() as i32;
    let mut request = Encoder::new();
    let asked = CreateTopicsRequest { topics, timeout_ms, ..Default::default() };
    asked.encode(&mut request, version).ok()?;
    let context = RequestContext { version, ..context.clone() };
    let answer = forward::serve(node, &context, key, call, request.into_bytes()).await.ok()?;
    let mut decoder = Decoder::new(Bytes::from(answer.response.chunks.concat()));
    ResponseHeader::decode(&mut decoder, key.response_header_version(version)).ok()?;
    decode_exact(decoder.into_rest(), version).ok()
}

/// Adds the reasons why topics were not created to the status that says that they are missing.
fn explain(response: &mut StreamsGroupHeartbeatResponse, results: &[CreatableTopicResult]) {
    let error = |result: &CreatableTopicResult| ErrorCode::from_code_or_unknown(result.error_code);
    let is_there = |code| matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists);
    let (denied, failed): (Vec<_>, Vec<_>) = results
        .iter()
        .filter(|result| !is_there(error(result)))
        .partition(|result| error(result) == ErrorCode::TopicAuthorizationFailed);
    let listed = |texts: Vec<String>| match texts.len().saturating_sub(NAMED_MAX) {
        0 => texts.join(", "),
        more => format!("{} and {more} more", texts[..NAMED_MAX].join(", ")),
    };
    let reason = if !denied.is_empty() {
        let names = denied.iter().map(|result| result.name.to_string());
        format!("Unauthorized to CREATE on topics {}", listed(names.collect()))
    } else if !failed.is_empty() {
        let errors = failed.iter().map(|result| {
            let text = result.error_message.as_deref().unwrap_or(error(result).name());
            format!("{} ({})", result.name, &text[..text.floor_char_boundary(ERROR_BYTES_MAX)])
        });
        format!("Creation failed: {}", listed(errors.collect()))
    } else {
        return;
    };
    let mut statuses = response.status.iter_mut().flatten();
    if let Some(status) = statuses.find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
        status.status_detail = Str::from(format!("{}; {reason}.", status.status_detail));
    }
}

fn failed(error: ErrorCode) -> StreamsGroupHeartbeatResponse {
    StreamsGroupHeartbeatResponse { error_code: error.code(), ..Default::default() }
}
