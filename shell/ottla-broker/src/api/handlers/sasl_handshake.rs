//! SaslHandshake (key 17): v0-1. ILLEGAL_SASL_STATE and no mechanisms, as from a Kafka listener without SASL.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    _node: &Arc<Node<E>>,
    _context: &RequestContext,
    _request: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    SaslHandshakeResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        ..SaslHandshakeResponse::default()
    }
}
