//! EndTxn (key 26): v0-5. Commits or aborts a transaction. The response follows when the decision is committed. The markers are
//! written after that.
//!
//! v5 (KIP-890) returns the producer's next id and epoch.

use std::sync::Arc;

use ottla_coordinator::{TransactionCommand, TransactionReply, TransactionalProducer};
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{EndTxnRequest, EndTxnResponse};

use crate::api::context::RequestContext;
use crate::api::transaction::fenced_error;
use crate::node::Node;

/// First version that knows PRODUCER_FENCED.
const FENCED_VERSION: i16 = 2;
/// First version in which the end of a transaction raises the epoch.
const BUMPING_VERSION: i16 = 5;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: EndTxnRequest,
) -> EndTxnResponse {
    match end(node, context.version, &request).await {
        Ok(next) => EndTxnResponse {
            producer_id: next.id,
            producer_epoch: next.epoch,
            ..Default::default()
        },
        Err(error) => EndTxnResponse {
            error_code: fenced_error(error, context.version >= FENCED_VERSION).code(),
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        },
    }
}

async fn end<E: Env>(
    node: &Arc<Node<E>>,
    version: i16,
    request: &EndTxnRequest,
) -> Result<TransactionalProducer, ErrorCode> {
    let client_version = if version >= BUMPING_VERSION { 2 } else { 0 };
    let id = request.transactional_id.clone();
    let producer = TransactionalProducer { id: request.producer_id, epoch: request.producer_epoch };
    // A commit waits while a backup takes a restore point. An abort need not, because a restore aborts all open transactions.
    let _passed = if request.committed { Some(node.backups.pass(&node.env).await) } else { None };
    let mut fresh_producer_id = None;
    loop {
        let command = |token| TransactionCommand::EndTransaction {
            token,
            id: id.clone(),
            producer,
            commit: request.committed,
            client_version,
            fresh_producer_id,
        };
        match node.coordinators.transactions.ask(&id, command).await? {
            TransactionReply::Producer(next) => return next,
            TransactionReply::NeedsProducerId if fresh_producer_id.is_none() => {
                fresh_producer_id = Some(node.producer_ids.next().await?);
            }
            _ => return Err(ErrorCode::UnknownServerError),
        }
    }
}
