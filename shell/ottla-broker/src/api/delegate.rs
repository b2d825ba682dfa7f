//! Lets a broker act for one of its HTTP callers on its connection to this broker (ADR 39). It sends an Envelope (key 58) with the
//! caller's principal and address and without an inner request, on the inter-broker listener. All later requests of the connection
//! have that principal and that address. Any other Envelope closes the connection, as in Kafka.

use std::net::SocketAddr;

use bytes::Bytes;
use ottla_config::SecurityProtocol;
use ottla_env::{Env, contained};
use ottla_metadata::authorizer::NODE_PRINCIPAL;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse, RequestHeader};
use ottla_protocol::{ApiKey, Decoder, ErrorCode, Message};

use super::access::RequestAccess;
use super::answer::{self, EncodedResponse, RequestError};
use super::body;
use super::context::{RequestContext, VIEW_CLIENT_ID};
use super::handlers::envelope;
use super::principal::Principal;
use crate::node::Node;
use crate::security::audit::AuditEvent;

const KEY: ApiKey = ApiKey::Envelope;

#[inline]
pub(crate) fn is_asked(frame: &[u8]) -> bool {
    frame.first_chunk() == Some(&KEY.code().to_be_bytes())
}

pub(crate) fn serve<E: Env>(
    node: &Node<E>,
    context: &mut RequestContext,
    frame: Bytes,
) -> Result<EncodedResponse, RequestError> {
    let unknown = || RequestError::UnknownApi(KEY.code());
    let mut decoder = Decoder::new(frame);
    let header = contained(|| RequestHeader::decode(&mut decoder, KEY.request_header_version(0)));
    let header = header.map_err(RequestError::Panicked)?.map_err(|_| unknown())?;
    let request: EnvelopeRequest = body::read(decoder.into_rest(), 0).map_err(|_| unknown())?;
    let config = node.config.get();
    let is_for_brokers =
        config.inter_broker_listener().is_some_and(|own| own.name == *context.listener);
    let is_known =
        is_for_brokers && header.request_api_version == 0 && request.request_data.is_empty();
    // Only principals of type `User` are accepted. The node's own principal never needs this request.
    let principal = request.request_principal.and_then(Principal::from_bytes);
    let principal = principal.filter(|principal| principal.kind == "User");
    let host = envelope::address(&request.client_host_address);
    if !is_known {
        return Err(unknown());
    }
    let (principal, host) = principal.zip(host).ok_or_else(unknown)?;
    (context.version, context.correlation_id) = (0, header.correlation_id);
    let allowed = match RequestAccess::of(node, context, KEY) {
        // A client that logged in with a delegation token must not use this to escape the restrictions on tokens.
        _ if context.principal.token_authenticated => Err(ErrorCode::ClusterAuthorizationFailed),
        Some(access) => access.check_cluster(),
        None => Ok(()),
    };
    if allowed.is_ok() {
        let detail = if node.security.authorizer.is_some() || is_like_this_node(node, context) {
            let sender = context.principal.text();
            let peer = context.peer.ip();
            (context.principal, context.peer) = (principal, SocketAddr::new(host, 0));
            format!("over HTTP, through {sender} at {peer}")
        } else {
            // Without an authorizer all users have the same rights, so ignoring the claim costs a broker nothing. Honouring it
            // would let a user appear as another in quotas and in the audit log.
            format!("claims to act for the HTTP caller {} at {host}", principal.text())
        };
        if node.security.audit.is_on() {
            let source = context.audit_source(&node.env);
            node.security.audit.record(AuditEvent::Login, &source, &[("detail", &detail)]);
        }
    }
    let error_code = allowed.err().unwrap_or(ErrorCode::None).code();
    answer::encode(KEY, context, &EnvelopeResponse { error_code, ..Default::default() })
}

/// Whether the sender is a node that reads a compacted topic into a view, its in-memory table of the last record of each key. The
/// client id alone is not trusted: the sender must also be allowed to act for any HTTP caller.
pub(crate) fn is_view_reader<E: Env>(node: &Node<E>, context: &RequestContext) -> bool {
    if context.client_id() != VIEW_CLIENT_ID || context.principal.token_authenticated {
        return false;
    }
    let config = node.config.get();
    let is_for_brokers =
        config.inter_broker_listener().is_some_and(|own| own.name == *context.listener);
    let is_broker = || match &node.security.authorizer {
        Some(_) => RequestAccess::of(node, context, KEY)
            .is_none_or(|access| access.check_cluster().is_ok()),
        None => context.principal.kind == NODE_PRINCIPAL.0 || is_like_this_node(node, context),
    };
    is_for_brokers && is_broker()
}

/// Whether the sender has logged in as this node does. Without an authorizer, that is the only way to recognize a broker.
fn is_like_this_node<E: Env>(node: &Node<E>, context: &RequestContext) -> bool {
    let protocol = node.config.get().inter_broker_listener().map(|own| own.protocol);
    protocol == Some(SecurityProtocol::Plaintext)
        || node.config.keyring().logs_in_to_brokers_as(&context.principal.name)
}
