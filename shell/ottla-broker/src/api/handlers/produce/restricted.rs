//! The extra checks of Produce for restricted topics: Kafka's internal topics, and topics that validate their records against the
//! schema registry. Other topics pay nothing for this.

use std::sync::Weak;

use bytes::Bytes;
use ottla_env::{Env, contained};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::BatchError;
use ottla_replica_manager::{HostedPartition, HostedTopic};
pub(super) use ottla_validation::RegistryWait;
use ottla_validation::{BatchVerdict, SchemaJudge, TopicValidation};
use tokio::sync::oneshot;

use super::batch::only_batch;
use super::{FailedAppend, NONE, ProducedBatch};
use crate::api::context::RequestContext;
use crate::log::{AppendError, RecordError};
use crate::node::Node;

/// Client id of Kafka's own tools. They may write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";

/// Checks a batch for a topic with [`HostedTopic::is_restricted`].
#[cold]
pub(super) fn check<E: Env>(
    node: &Node<E>,
    topic: &HostedTopic<E>,
    partition: &HostedPartition<E>,
    batch: &ProducedBatch<'_>,
    context: &RequestContext,
    waited: RegistryWait,
) -> Result<(), FailedAppend> {
    let Some(validation) = &topic.validation else {
        let is_tool = context.client_id() == ADMIN_CLIENT;
        return if is_tool { Ok(()) } else { Err(ErrorCode::InvalidTopicException.into()) };
    };
    let limit = || partition.log.config().max_message_bytes;
    let records = contained(|| only_batch(batch.records, &batch.header, context.version, limit))??;
    validate(node.schemas.get(), (&topic.name, validation), &records, waited)
}

fn validate(
    registry: Option<&Weak<dyn SchemaJudge>>,
    topic: (&str, &TopicValidation),
    records: &Bytes,
    waited: RegistryWait,
) -> Result<(), FailedAppend> {
    let Some(registry) = registry.and_then(Weak::upgrade) else { return Err(unavailable()) };
    match contained(|| registry.check_batch(topic, records, waited))? {
        BatchVerdict::Accepted => Ok(()),
        BatchVerdict::NeedsRefresh | BatchVerdict::NeedsCatchUp => Err(match waited {
            RegistryWait::None | RegistryWait::Refreshed => FailedAppend {
                error: AppendError::Busy,
                log_start_offset: NONE,
                needs_schemas: true,
            },
            RegistryWait::CaughtUp | RegistryWait::Failed => unavailable(),
        }),
        BatchVerdict::Refused(faults) => {
            let message = faults.first().map(|(_, text)| text.clone()).unwrap_or_default();
            let faults = faults.into_iter();
            let record_errors =
                faults.map(|(batch_index, message)| RecordError { batch_index, message }).collect();
            let error =
                AppendError::Refused { code: ErrorCode::InvalidRecord, message, record_errors };
            Err(FailedAppend { error, log_start_offset: NONE, needs_schemas: false })
        }
        BatchVerdict::Unreadable(error) => {
            let code = match error {
                BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
                BatchError::UnknownCompression(_) => ErrorCode::UnsupportedCompressionType,
                _ if ottla_protocol::records::verify_crc(records).is_err() => {
                    ErrorCode::CorruptMessage
                }
                _ => ErrorCode::InvalidRecord,
            };
            Err((code, error.to_string()).into())
        }
    }
}

/// Waits for the schema registry to read its topic: first for a quick refresh, and if that was not enough, up to the topic's end.
///
/// The reading has a lock that all producers share, so it runs in a task of its own. A connection may wait long for its next turn,
/// and if it got the lock meanwhile, all others would wait with it.
pub(super) async fn wait(
    env: &impl Env,
    registry: Option<&Weak<dyn SchemaJudge>>,
    waited: RegistryWait,
) -> RegistryWait {
    let Some(registry) = registry.and_then(Weak::upgrade) else { return RegistryWait::Failed };
    let (sender, outcome) = oneshot::channel();
    drop(env.spawn("read schemas", async move {
        let _left = sender.send(registry.read_schemas(waited == RegistryWait::None).await);
    }));
    outcome.await.unwrap_or(RegistryWait::Failed)
}

/// The failure for a batch that cannot be validated yet. It uses NOT_ENOUGH_REPLICAS, because producers of all versions retry after
/// that.
fn unavailable() -> FailedAppend {
    let text =
        "The topic validates its records, and the broker cannot read the schema registry yet.";
    (ErrorCode::NotEnoughReplicas, text.to_owned()).into()
}
