//! Starts the moves that a round of the balancer has planned: tells the brokers the target directories, and submits the
//! reassignments to the controller.

use std::time::Duration;

use ottla_balance::ProposedMove;
use ottla_config::BalanceMode;
use ottla_env::Env;
use ottla_metadata::controller::{BalancerChange, ControllerCommand, ControllerReply};
use ottla_metadata::image::{MetadataImage, PartitionId};
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::{ErrorCode, Str};

use super::BalancerDriver;

impl<E: Env> BalancerDriver<E> {
    /// Returns the moves that have begun. The next round plans the others again. `image` is the metadata on which the plan is
    /// based.
    pub(super) async fn carry_out(
        &self,
        image: &MetadataImage,
        begin: Vec<ProposedMove>,
        cancel: &[ProposedMove],
    ) -> Vec<ProposedMove> {
        let cancelled = self.change(image, cancel, false).await;
        for (one, _) in cancel.iter().zip(cancelled).filter(|(_, is_done)| *is_done) {
            tracing::warn!(
                "the balancer cancelled its move of {}-{} to {:?}: a new replica's broker is down, or its disk is full",
                one.topic,
                one.partition,
                one.to
            );
        }
        let mut placed = Vec::new();
        for one in begin {
            if self.name_directories(&one).await {
                placed.push(one);
            }
        }
        // A move that only changes a replica's data directory needs no reassignment, so it has already begun.
        let (mut begun, changes): (Vec<_>, Vec<_>) =
            placed.into_iter().partition(|one| one.from == one.to);
        let accepted = self.change(image, &changes, true).await;
        begun.extend(changes.into_iter().zip(accepted).filter_map(|(one, is)| is.then_some(one)));
        for ProposedMove { topic, partition, from, to, directories, bytes, reason } in &begun {
            let disks =
                directories.iter().map(|(id, path)| format!(", into {path} of broker {id}"));
            let disks: String = disks.collect();
            tracing::info!(
                bytes,
                "the balancer moves {topic}-{partition} from {from:?} to {to:?}{disks}: {reason}"
            );
        }
        begun
    }

    /// Begins or cancels reassignments. Returns for each whether the controller has accepted it.
    async fn change(
        &self,
        image: &MetadataImage,
        moves: &[ProposedMove],
        begins: bool,
    ) -> Vec<bool> {
        let changes = moves.iter().map(|one| {
            let topic_id = image.topics.id_of(&one.topic)?;
            Some(BalancerChange {
                id: PartitionId { topic_id, partition: one.partition },
                partition_epoch: image.topics.partition(topic_id, one.partition)?.partition_epoch,
                replicas: begins.then(|| one.to.clone()),
            })
        });
        let changes: Option<Vec<BalancerChange>> = changes.collect();
        let Some(changes) = changes.filter(|changes| !changes.is_empty()) else {
            return Vec::new();
        };
        // An error means that this node has lost the leadership.
        let reply = self.controller.submit(ControllerCommand::Balance(changes), false).await;
        let Ok(ControllerReply::Balanced(outcomes)) = reply else { return Vec::new() };
        let accepted = |(one, outcome): (&ProposedMove, Result<(), _>)| {
            let refused = outcome.inspect_err(|refusal| {
                tracing::debug!(
                    ?refusal,
                    "the controller refused to change {}-{}",
                    one.topic,
                    one.partition
                );
            });
            refused.is_ok()
        };
        moves.iter().zip(outcomes).map(accepted).collect()
    }

    /// Tells each broker the target directory of a move. A broker that has the replica begins to move it. A broker that does not
    /// have it yet remembers the directory.
    async fn name_directories(&self, one: &ProposedMove) -> bool {
        for (broker, path) in &one.directories {
            if self.config.get().ottla.balance != BalanceMode::On {
                return false;
            }
            let outcome = match self.name_directory(one, *broker, path).await {
                Ok(ErrorCode::None) => Ok(()),
                Ok(ErrorCode::ReplicaNotAvailable) if !one.from.contains(broker) => Ok(()),
                Ok(code) => Err(code.name().to_owned()),
                Err(cause) => Err(cause),
            };
            if let Err(error) = outcome {
                tracing::info!(
                    error,
                    "broker {broker} did not take {}-{} into {path}; the balancer plans again",
                    one.topic,
                    one.partition
                );
                return false;
            }
        }
        true
    }

    async fn name_directory(
        &self,
        one: &ProposedMove,
        broker: i32,
        path: &Str,
    ) -> Result<ErrorCode, String> {
        let name = one.topic.clone();
        let partitions = vec![one.partition];
        let topics = vec![AlterReplicaLogDirTopic { name, partitions, ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.clone(), topics, ..Default::default() }];
        let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
        let peer = self.peers.connection(broker, 0).await.ok_or("no connection")?;
        let answer =
            peer.call(&request, Duration::ZERO).await.map_err(|error| error.to_string())?;
        let result = answer.results.first().and_then(|topic| topic.partitions.first());
        Ok(ErrorCode::from_code_or_unknown(result.ok_or("an empty answer")?.error_code))
    }
}
