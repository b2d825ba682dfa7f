//! The part of AlterReplicaLogDirs that accepts the loss of a replica's records, for `ottla cluster accept-loss`. The request names
//! the directory `AcceptedLoss::DIRECTORY`, which Apache Kafka answers with LOG_DIR_NOT_FOUND.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::{AcceptedLoss, LossOutcome};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, RawTaggedField, Str};

use crate::api::named_topic::NamedTopic;
use crate::node::Node;

/// Pause between two checks whether the damaged ranges are resolved, and the number of checks. After the last, the response says
/// that the work continues.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
const CHECKS: usize = 200;

/// Returns the field with the outcome for each range of offsets that was missing or damaged.
pub(super) async fn accept<E: Env>(
    node: &Node<E>,
    topic: &Str,
    index: i32,
) -> Result<RawTaggedField, ErrorCode> {
    let log = Arc::clone(&NamedTopic::Name(topic).partition(node, index)?.log);
    let own = Arc::clone(&log);
    let repairs = log.repairs_in_directory();
    let accepted = node
        .env
        .run_blocking(move || own.accept_losses())
        .await
        .map_err(|_| ErrorCode::KafkaStorageError)?;
    let accepted = accepted.map_err(|error| error.kafka_code())?;
    for _ in 0..CHECKS {
        let damage = log.damage();
        if damage.is_empty() || damage.iter().any(|one| !one.is_accepted) {
            break;
        }
        node.env.sleep(CHECK_PAUSE).await;
    }
    let damage = log.damage();
    let gaps = log.gaps();
    let has_repaired = log.repairs_in_directory() > repairs && !log.is_deleted();
    let outcome = |offsets: std::ops::Range<i64>| {
        let overlaps =
            |other: &std::ops::Range<i64>| other.start < offsets.end && offsets.start < other.end;
        let outcome = match () {
            () if damage.iter().any(|one| overlaps(&one.offsets)) => LossOutcome::Pending,
            () if gaps.iter().any(|gap| overlaps(&gap.offsets)) => LossOutcome::Lost,
            // The log may have forgotten an accepted loss already, after a move or retention. So report the range as repaired only
            // if a repair has really happened.
            () if has_repaired && offsets.start >= log.offsets().local_log_start_offset.get() => {
                LossOutcome::Repaired
            }
            () => LossOutcome::Lost,
        };
        AcceptedLoss::new(offsets, outcome)
    };
    let found = damage
        .iter()
        .filter(|one| !one.is_accepted)
        .map(|one| AcceptedLoss::new(one.offsets.clone(), LossOutcome::Found));
    Ok(AcceptedLoss::field(&accepted.into_iter().map(outcome).chain(found).collect::<Vec<_>>()))
}
