//! SaslAuthenticate (key 36): v0-2. ILLEGAL_SASL_STATE, as from a Kafka listener without SASL: its clients count as
//! authenticated from the beginning.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::node::Node;

const MESSAGE: Str =
    Str::from_static("SaslAuthenticate request received after successful authentication");

pub(crate) async fn handle<E: Env>(
    _node: &Arc<Node<E>>,
    _context: &RequestContext,
    _request: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some(MESSAGE),
        ..SaslAuthenticateResponse::default()
    }
}
