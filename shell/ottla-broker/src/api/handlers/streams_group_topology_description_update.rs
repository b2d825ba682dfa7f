//! StreamsGroupTopologyDescriptionUpdate (key 93): v0. A member sends the processors of its topology for a Java plugin of
//! the broker (KIP-1331). Ottla answers as Kafka does without a plugin, and no heartbeat asks for this request.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    _node: &Arc<Node<E>>,
    _context: &RequestContext,
    _request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let message = "The broker has no streams group topology description plugin configured.";
    StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        error_message: Some(message.into()),
        ..Default::default()
    }
}
