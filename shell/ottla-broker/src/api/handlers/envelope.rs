//! Envelope (key 58): v0, on controller listeners. A broker forwards a client's request that only the active controller
//! can answer (KIP-590). The controller serves the inner request as if the client had sent it here.
//!
//! If the response to the inner request is NOT_CONTROLLER, the envelope gets that error too. The broker then looks for the active
//! controller.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, ErrorCode};

use crate::api::access::RequestAccess;
use crate::api::answer::{self, EncodedResponse, RequestError};
use crate::api::body;
use crate::api::context::RequestContext;
use crate::api::dispatch;
use crate::api::principal::Principal;
use crate::api::table::{On, Route};
use crate::node::Node;

pub(crate) async fn serve<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    body: Bytes,
) -> Result<EncodedResponse, RequestError> {
    let request: EnvelopeRequest = body::read(body, context.version)?;
    let response = match serve_inner(node, context, request).await {
        Ok(bytes) => EnvelopeResponse { response_data: Some(bytes), ..Default::default() },
        Err(code) => EnvelopeResponse { error_code: code.code(), ..Default::default() },
    };
    answer::encode(ApiKey::Envelope, context, &response)
}

/// Serves the inner request and returns the bytes of its response.
async fn serve_inner<E: Env>(
    node: &Arc<Node<E>>,
    outer: &RequestContext,
    envelope: EnvelopeRequest,
) -> Result<Bytes, ErrorCode> {
    // Only a broker may speak for a client.
    if let Some(access) = RequestAccess::of(node, outer, ApiKey::Envelope) {
        access.check_cluster()?;
    }
    let principal = envelope.request_principal.and_then(Principal::from_bytes);
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let host = address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    if !node.controller.is_active() {
        return Err(ErrorCode::NotController);
    }
    // The envelope does not have the client's port.
    let peer = SocketAddr::new(host, 0);
    let mut context = RequestContext { peer, principal, ..outer.clone() };
    let request = dispatch::request::<E>(envelope.request_data, &mut context);
    let request = request.map_err(|error| match error {
        RequestError::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::InvalidRequest,
    })?;
    // Brokers forward only requests that clients may send to a broker. Another envelope is not one of them.
    let (Route::Controller(call), On::Both) = (&request.row.route, request.row.served_on) else {
        return Err(ErrorCode::InvalidRequest);
    };
    let answer = call(node, &context, request.body, None).await;
    let answer = answer.map_err(|_| ErrorCode::InvalidRequest)?;
    if answer.not_controller {
        return Err(ErrorCode::NotController);
    }
    Ok(joined(answer.response))
}

/// The bytes of an IPv4 or IPv6 address.
pub(in crate::api) fn address(bytes: &Bytes) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(&bytes[..]).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(&bytes[..]).ok().map(IpAddr::from),
        _ => None,
    }
}

fn joined(answer: EncodedResponse) -> Bytes {
    match <[Bytes; 1]>::try_from(answer.chunks) {
        Ok([only]) => only,
        Err(chunks) => chunks.concat().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_four_or_sixteen_bytes() {
        let of = |bytes: &'static [u8]| address(&Bytes::from_static(bytes));
        assert_eq!(of(&[127, 0, 0, 1]), Some(IpAddr::from([127, 0, 0, 1])));
        assert_eq!(of(&[0; 16]), Some(IpAddr::from([0; 16])));
        assert_eq!(of(b"localhost"), None);
        assert_eq!(of(b""), None);
    }
}
