//! The APIs by which brokers use the share coordinator (KIP-932): InitializeShareGroupState (key 83): v0,
//! ReadShareGroupState (84): v0, WriteShareGroupState (85): v0-1, DeleteShareGroupState (86): v0, and
//! ReadShareGroupStateSummary (87): v0-1. v1 has the number of finished records (KIP-1226).

use std::sync::Arc;

use ottla_coordinator::share_state::wire::{ShareStateRequest, StateAnswers};
use ottla_env::Env;

use crate::api::context::RequestContext;
use crate::node::Node;

pub(crate) async fn handle<E: Env, R: ShareStateRequest>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: R,
) -> R::Response {
    if request.is_void() {
        return R::response(StateAnswers::new());
    }
    R::response(node.coordinators.shares.answer(request.questions()).await)
}
