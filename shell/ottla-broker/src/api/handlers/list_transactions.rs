//! ListTransactions (key 66): v0-2. Lists the transactional ids that this broker coordinates (KIP-664). v1 can select
//! transactions that began long ago (KIP-994), v2 ids that match a regular expression (KIP-1152).

use std::sync::Arc;

use ottla_coordinator::{
    NamePattern, TransactionCommand, TransactionReply, TransactionSelection, TransactionState,
};
use ottla_env::Env;
use ottla_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, list_transactions_response,
};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::node::Node;

/// The transaction states that Kafka defines but never stores. No transaction is ever listed with them.
const UNSTORED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let is_known = |name: &&Str| {
        TransactionState::from_name(name).is_some() || UNSTORED_STATES.contains(&name.as_str())
    };
    let unknown = request.state_filters.iter().filter(|name| !is_known(name));
    let mut response = ListTransactionsResponse {
        unknown_state_filters: unknown.cloned().collect(),
        ..Default::default()
    };
    if !request.state_filters.is_empty()
        && response.unknown_state_filters.len() == request.state_filters.len()
    {
        return response;
    }
    match list(node, request).await {
        Ok(states) => response.transaction_states = states,
        Err(error) => {
            return ListTransactionsResponse { error_code: error.code(), ..Default::default() };
        }
    }
    response
}

async fn list<E: Env>(
    node: &Arc<Node<E>>,
    request: ListTransactionsRequest,
) -> Result<Vec<list_transactions_response::TransactionState>, ErrorCode> {
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let pattern = pattern.map(|pattern| NamePattern::compile(&pattern)).transpose();
    let selection = Arc::new(TransactionSelection {
        states: request.state_filters,
        producer_ids: request.producer_id_filters,
        older_than_ms: Some(request.duration_filter).filter(|limit_ms| *limit_ms >= 0),
        pattern: pattern.map_err(|_reason| ErrorCode::InvalidRegularExpression)?,
    });
    let command = |token| {
        let selection = Arc::clone(&selection);
        TransactionCommand::ListTransactions { token, selection }
    };
    let mut states = Vec::new();
    for reply in node.coordinators.transactions.ask_all(command).await? {
        let TransactionReply::Transactions(selected) = reply else {
            return Err(ErrorCode::UnknownServerError);
        };
        states.extend(selected.into_iter().map(|(transactional_id, known)| {
            list_transactions_response::TransactionState {
                transactional_id,
                producer_id: known.producer_id,
                transaction_state: Str::from(known.state.name()),
                ..Default::default()
            }
        }));
    }
    Ok(states)
}
