//! InitProducerId (key 22): v0-5. Gives a producer its id and epoch. With a transactional id, the transaction coordinator
//! fences the producer that used the id before.

use std::sync::Arc;

use ottla_coordinator::{TransactionCommand, TransactionReply, TransactionalProducer};
use ottla_env::Env;
use ottla_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::transaction::fenced_error;
use crate::node::Node;

/// First version that knows PRODUCER_FENCED.
const FENCED_VERSION: i16 = 4;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    // A producer sends its current id and epoch together, or neither (KIP-360).
    let is_incomplete = (request.producer_id == -1) != (request.producer_epoch == -1);
    let outcome = match &request.transactional_id {
        _ if is_incomplete => Err(ErrorCode::InvalidRequest),
        None => node.producer_ids.next().await.map(|id| TransactionalProducer { id, epoch: 0 }),
        Some(id) if id.is_empty() => Err(ErrorCode::InvalidRequest),
        Some(id) => init(node, &id.detach(), &request).await,
    };
    match outcome {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: fenced_error(error, context.version >= FENCED_VERSION).code(),
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    }
}

async fn init<E: Env>(
    node: &Arc<Node<E>>,
    id: &Str,
    request: &InitProducerIdRequest,
) -> Result<TransactionalProducer, ErrorCode> {
    let current = (request.producer_id != -1).then_some(TransactionalProducer {
        id: request.producer_id,
        epoch: request.producer_epoch,
    });
    let mut fresh_producer_id = None;
    loop {
        let command = |token| TransactionCommand::InitProducerId {
            token,
            id: id.clone(),
            timeout_ms: request.transaction_timeout_ms,
            current,
            fresh_producer_id,
        };
        match node.coordinators.transactions.ask(id, command).await? {
            TransactionReply::Producer(producer) => return producer,
            TransactionReply::NeedsProducerId if fresh_producer_id.is_none() => {
                fresh_producer_id = Some(node.producer_ids.next().await?);
            }
            _ => return Err(ErrorCode::UnknownServerError),
        }
    }
}
