//! AddOffsetsToTxn (key 25): v0-4. Adds a group's partition of `__consumer_offsets` to the transaction, so that it gets a
//! marker. Only producers of the older protocol send it.

use std::sync::Arc;

use ottla_coordinator::{TransactionPartitions, TransactionalProducer};
use ottla_env::Env;
use ottla_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::transaction::fenced_error;
use crate::drivers::coordinator::CoordinatedTopic;
use crate::drivers::groups::Groups;
use crate::node::Node;

/// First version that knows PRODUCER_FENCED.
const FENCED_VERSION: i16 = 2;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let error = add(node, &request).await.err().unwrap_or(ErrorCode::None);
    let error = fenced_error(error, context.version >= FENCED_VERSION);
    AddOffsetsToTxnResponse { error_code: error.code(), ..Default::default() }
}

async fn add<E: Env>(
    node: &Arc<Node<E>>,
    request: &AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    let id = &request.transactional_id;
    let producer = TransactionalProducer { id: request.producer_id, epoch: request.producer_epoch };
    // The client looks for the group's coordinator only after this request, so the topic may not exist yet.
    node.coordinators.groups.ensure_topic().await?;
    let partition = node.coordinators.groups.partition_of(&request.group_id);
    let partition = partition.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partitions = TransactionPartitions::from([(Str::from(Groups::TOPIC), vec![partition])]);
    match node.coordinators.membership.add_for_client(id, producer, &partitions).await {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}
