//! DescribeTransactions (key 65): v0. Returns the state of transactional ids that this broker coordinates (KIP-664).

use std::sync::Arc;

use ottla_coordinator::{TransactionCommand, TransactionReply};
use ottla_env::Env;
use ottla_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use ottla_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::repeats::RepeatedNames;
use crate::node::Node;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transaction_states = Vec::with_capacity(request.transactional_ids.len());
    let mut names = RepeatedNames::default();
    for id in request.transactional_ids {
        let described = match names.admit(&id) {
            Ok(()) => describe(node, &id).await,
            Err(error) => Err(error),
        };
        transaction_states.push(described.unwrap_or_else(|error| TransactionState {
            error_code: error.code(),
            transactional_id: id,
            ..Default::default()
        }));
    }
    DescribeTransactionsResponse { transaction_states, ..Default::default() }
}

async fn describe<E: Env>(node: &Arc<Node<E>>, id: &Str) -> Result<TransactionState, ErrorCode> {
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    let command = |token| TransactionCommand::DescribeTransaction { token, id: id.clone() };
    let TransactionReply::Transaction(known) =
        node.coordinators.transactions.ask(id, command).await?
    else {
        return Err(ErrorCode::UnknownServerError);
    };
    let known = known.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let topics = known.partitions.into_iter().map(|(topic, partitions)| TopicData {
        topic,
        partitions,
        ..Default::default()
    });
    Ok(TransactionState {
        transactional_id: id.clone(),
        transaction_state: Str::from(known.state.name()),
        transaction_timeout_ms: known.timeout_ms,
        transaction_start_time_ms: known.start_ms,
        producer_id: known.producer_id,
        producer_epoch: known.producer_epoch,
        topics: topics.collect(),
        ..Default::default()
    })
}
