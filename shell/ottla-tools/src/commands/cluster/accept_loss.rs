//! `ottla cluster accept-loss`: accepts the loss of the records that `health` reports as damaged or missing, so that consumers can
//! continue.
//!
//! A broker that accepts a loss gives up the affected offsets for good, and consumers then skip them. A gap is a range of offsets
//! whose records are missing from a replica.

use clap::Args;
use ottla_client::admin::LossOutcome;
use ottla_client::{Admin, TopicPartition};
use ottla_env::os::OsEnv;
use ottla_trees::IndirectSort;

use super::elect::partitions_of;
use super::{ClusterFlags, CommandResult};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, Args)]
pub struct AcceptLoss {
    /// Partitions, as TOPIC or TOPIC:PARTITION.
    #[arg(required = true)]
    partitions: Vec<String>,
    /// Go on although a replica's node is down, which may have these records.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

pub(super) async fn accept(admin: &Admin<OsEnv>, flags: &AcceptLoss) -> CommandResult {
    let mut count = 0;
    let mut exit = Exit::Done;
    let cluster = admin.describe_cluster().await?;
    for word in &flags.partitions {
        let partitions = partitions_of(admin, word).await?;
        let Some(first) = partitions.first() else { continue };
        let topic = admin.describe_topic(&first.topic).await?;
        for partition in &partitions {
            let Some(known) =
                topic.partitions.iter().find(|known| known.index == partition.partition)
            else {
                output::eprint_line(&format!("{partition} does not exist"));
                exit = Exit::Failed;
                continue;
            };
            // The replicas are sorted so that the leader accepts the loss first, because the followers replicate the leader's gaps.
            let mut replicas = known.replicas.clone();
            let is_up = |id: &i32| cluster.brokers.contains_key(id) && !known.offline.contains(id);
            if let Some(away) = replicas.iter().find(|id| !is_up(id)).filter(|_| !flags.force) {
                output::eprint_line(&format!(
                    "the replica of {partition} on node {away} is down, and may have the records; start it, or add --force"
                ));
                exit = Exit::Failed;
                continue;
            }
            replicas.retain(is_up);
            replicas.indirect_sort_by_key(|id| *id != known.leader);
            for broker in replicas {
                match accept_on(admin, broker, partition).await {
                    Some(accepted) => count += accepted,
                    None => exit = Exit::Failed,
                }
            }
        }
    }
    if count == 0 && exit == Exit::Done {
        output::print("There is no loss to accept.\n");
    }
    Ok(exit)
}

/// Asks one broker to accept the losses of a partition. Returns the number of offset ranges that the broker has given up or
/// repaired, or `None` if the request failed or a range is still unresolved.
async fn accept_on(admin: &Admin<OsEnv>, broker: i32, partition: &TopicPartition) -> Option<usize> {
    let losses = admin.accept_loss(broker, partition).await;
    let losses = losses
        .inspect_err(|error| output::eprint_line(&format!("{partition} on node {broker}: {error}")))
        .ok()?;
    let mut is_done = true;
    for loss in &losses {
        let offsets = format!(
            "the offsets {} to {} of {partition}",
            loss.offsets.start,
            loss.offsets.end - 1
        );
        let left = match loss.outcome {
            LossOutcome::Lost => {
                output::print(&format!("Node {broker} has given up {offsets}.\n"));
                continue;
            }
            LossOutcome::Repaired => {
                output::print(&format!("Node {broker} has repaired {offsets}; nothing is lost.\n"));
                continue;
            }
            LossOutcome::Found => format!(
                "node {broker} has found that {offsets} are damaged too; run the command again to give them up"
            ),
            _ => format!(
                "node {broker} has yet to remove {offsets}; `ottla cluster health` shows when it is done"
            ),
        };
        output::eprint_line(&left);
        is_done = false;
    }
    is_done.then_some(losses.len())
}
