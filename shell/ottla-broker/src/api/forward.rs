//! Requests that only the active controller answers. Another node forwards them to it in an Envelope (KIP-590) and returns the
//! controller's response unchanged.
//!
//! If the controller loses its leadership or its connection before it answers, the next controller gets the request
//! too. The first decision may have been committed all the same. The client then sees the effect of its own request:
//! for example TOPIC_ALREADY_EXISTS for the topic it just created. Kafka's brokers do the same.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::{
    AlterConfigsRequest, EnvelopeRequest, IncrementalAlterConfigsRequest, RequestHeader,
    ResponseHeader,
};
use ottla_protocol::{ApiKey, Decoder, EncodeError, Encoder, ErrorCode, Message};

use super::answer::{self, ControllerAnswer, EncodedResponse, RequestError};
use super::authorization::{self, Authorize};
use super::body;
use super::context::RequestContext;
use super::handlers::delegation_tokens;
use super::local_configs;
use super::table::{CallFuture, ControllerCall};
use super::{security_changes, user_deletion};
use crate::drivers::controller::ControllerRequest;
use crate::node::Node;

/// How long a client's request waits for an active controller.
const LIMIT: Duration = Duration::from_secs(20);
/// Pause before this node's controller is asked again. It counts as active for a moment after its task has ended.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Serves a request for the active controller. On a controller's listener this node answers itself, with NOT_CONTROLLER
/// if it is not active: such clients look for the active controller themselves.
pub(crate) fn serve<'a, E: Env>(
    node: &'a Arc<Node<E>>,
    context: &'a RequestContext,
    key: ApiKey,
    call: ControllerCall<E>,
    body: Bytes,
) -> CallFuture<'a, ControllerAnswer> {
    let is_answered_here =
        context.is_controller || delegation_tokens::is_refused_here(key, context);
    let forward = move |body| from_active_controller(node, context, key, call, body);
    let decide = move |body| -> CallFuture<'a, ControllerAnswer> {
        match key {
            _ if is_answered_here => call(node, context, body, None),
            ApiKey::AlterConfigs => Box::pin(security_changes::serve::<AlterConfigsRequest, E, _>(
                node, context, body, forward,
            )),
            ApiKey::IncrementalAlterConfigs => {
                Box::pin(security_changes::serve::<IncrementalAlterConfigsRequest, E, _>(
                    node, context, body, forward,
                ))
            }
            _ => Box::pin(forward(body)),
        }
    };
    match key {
        ApiKey::IncrementalAlterConfigs => {
            Box::pin(local_configs::serve(node, context, body, decide))
        }
        ApiKey::AlterUserScramCredentials => {
            Box::pin(user_deletion::serve(node, context, body, decide))
        }
        _ => decide(body),
    }
}

/// Returns the controller's response to what is left of a request, when this node has answered a part of it.
pub(super) async fn decide_part<'a, Response: Message>(
    key: ApiKey,
    context: &RequestContext,
    part: &(impl Message + Sync),
    decide: impl FnOnce(Bytes) -> CallFuture<'a, ControllerAnswer>,
) -> Result<Response, RequestError> {
    let mut encoder = Encoder::new();
    part.encode(&mut encoder, context.version)?;
    let decided = decide(encoder.into_bytes()).await?;
    let mut decoder = Decoder::new(decided.response.chunks.concat().into());
    ResponseHeader::decode(&mut decoder, key.response_header_version(context.version))?;
    Ok(Response::decode(&mut decoder, context.version)?)
}

async fn from_active_controller<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    key: ApiKey,
    call: ControllerCall<E>,
    body: Bytes,
) -> Result<ControllerAnswer, RequestError> {
    let began = node.env.now();
    loop {
        if node.controller.is_active() {
            let answer = call(node, context, body.clone(), None).await?;
            if !answer.not_controller || node.env.now() - began >= LIMIT {
                return Ok(answer);
            }
            if node.controller.is_active() {
                node.env.sleep(RETRY_PAUSE).await;
            }
        }
        let envelope = envelope(key, context, &body)?;
        let left = LIMIT.saturating_sub(node.env.now() - began);
        match node.channel.forward(&envelope, left).await {
            Ok(bytes) => {
                return Ok(EncodedResponse { length: bytes.len(), chunks: vec![bytes] }.into());
            }
            // This node became the active controller meanwhile.
            Err(ErrorCode::NotController) => {}
            Err(code) => {
                let client = context.client_id();
                let api = key.name();
                let error = code.name();
                tracing::info!(
                    client,
                    api,
                    error,
                    "the active controller did not answer a forwarded request"
                );
                return call(node, context, body, Some(code)).await;
            }
        }
    }
}

/// Submits a request to the controller on this node. If `unreachable` is set, responds with that error instead.
pub(super) async fn decide<
    R: ControllerRequest + Authorize,
    E: Env,
    F: Future<Output = R::Response>,
>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    body: Bytes,
    unreachable: Option<ErrorCode>,
    handle: impl FnOnce(R) -> F,
) -> Result<ControllerAnswer, RequestError> {
    let request = body::read::<R>(body, context.version)?;
    let heartbeat_of = request.heartbeat_of();
    let response = match unreachable {
        Some(code) => request.refused(&Refusal::bare(code), context.version),
        None => authorization::serve(node, context, request, handle).await,
    };
    let outcome = R::outcome(&response);
    Ok(ControllerAnswer {
        response: answer::encode(R::KEY, context, &response)?,
        not_controller: outcome == ErrorCode::NotController,
        heartbeat_of: if outcome == ErrorCode::None { heartbeat_of } else { None },
    })
}

/// Submits a request to which `controller_mutation_rate` does not apply.
pub(super) async fn unmetered<R: ControllerRequest, E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    request: R,
) -> R::Response {
    node.controller.answer(request, context.version).await
}

/// The client's request with its original header, and the client's identity and address.
fn envelope(
    key: ApiKey,
    context: &RequestContext,
    body: &Bytes,
) -> Result<EnvelopeRequest, EncodeError> {
    let header = RequestHeader {
        request_api_key: key.code(),
        request_api_version: context.version,
        correlation_id: context.correlation_id,
        client_id: context.client_id.clone(),
        ..RequestHeader::default()
    };
    let mut encoder = Encoder::with_capacity(body.len() + 64);
    header.encode(&mut encoder, key.request_header_version(context.version))?;
    encoder.put_slice(body);
    let host = match context.peer.ip().to_canonical() {
        IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
    };
    Ok(EnvelopeRequest {
        request_data: encoder.into_bytes(),
        request_principal: context.principal.to_bytes(),
        client_host_address: host,
        ..Default::default()
    })
}
