//! The data directories of replicas, and moves between them (KIP-113).

use std::collections::BTreeMap;

use ottla_client::{Target, TopicPartition};
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_trees::CollectTree;

use super::plan::{ANY, PlannedReplicas, ReplicaPlan};
use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::layout::or;
use crate::scripts::requests;

/// The log directory of each replica. The key is the partition, the broker, and whether this is a future replica that is still
/// being copied into the directory.
pub(super) struct ReplicaDirectories(BTreeMap<(TopicPartition, i32, bool), Str>);

impl ReplicaDirectories {
    /// Skips brokers that are not running: replicas must be able to move away from them.
    pub(super) async fn read(
        admin: &OsAdmin,
        brokers: impl Iterator<Item = i32>,
    ) -> ScriptOutcome<Self> {
        let cluster = admin.client().cluster();
        let mut found = BTreeMap::new();
        for broker in brokers.filter(|id| cluster.brokers.contains_key(id)).collect_set() {
            for directory in requests::log_dirs(admin, broker).await? {
                for (partition, replica) in requests::replicas_in(&directory) {
                    found.insert(
                        (partition, broker, replica.is_future_key),
                        directory.log_dir.clone(),
                    );
                }
            }
        }
        Ok(Self(found))
    }

    pub(super) fn present(&self, partition: &TopicPartition, broker: i32) -> Option<&str> {
        self.0.get(&(partition.clone(), broker, false)).map(Str::as_str)
    }

    pub(super) fn future(&self, partition: &TopicPartition, broker: i32) -> Option<&str> {
        self.0.get(&(partition.clone(), broker, true)).map(Str::as_str)
    }

    /// The line of `--verify` for one move.
    pub(super) fn state(&self, partition: &TopicPartition, broker: i32, wanted: &str) -> String {
        let replica = format!("Reassignment of replica {partition}-{broker}");
        let place = format!("Partition {partition} on broker {broker}");
        match (self.present(partition, broker), self.future(partition, broker)) {
            (None, _) => format!(
                "Partition {partition} is not found in any live log dir on broker {broker}."
            ),
            (_, Some(next)) if next == wanted => format!("{replica} is still in progress."),
            (_, Some(next)) => {
                format!("{place} is being moved to log dir {next} instead of {wanted}.")
            }
            (Some(now), None) if now == wanted => format!("{replica} completed successfully."),
            (Some(now), None) => {
                format!("{place} is not being moved from log dir {now} to {wanted}.")
            }
        }
    }
}

/// The plan that leaves these partitions where they are.
pub(super) async fn current(
    admin: &OsAdmin,
    partitions: impl Iterator<Item = &TopicPartition>,
) -> ScriptOutcome<ReplicaPlan> {
    let mut plan = ReplicaPlan::new();
    for partition in partitions {
        plan.insert(
            partition.clone(),
            PlannedReplicas::on(requests::existing(admin, partition).await?.replicas),
        );
    }
    let found =
        ReplicaDirectories::read(admin, plan.values().flat_map(|one| one.brokers.clone())).await?;
    for (partition, one) in &mut plan {
        one.directories =
            one.brokers.iter().map(|id| or(found.present(partition, *id), ANY)).collect();
    }
    Ok(plan)
}

pub(super) async fn start_move(
    call: &ScriptCall,
    admin: &OsAdmin,
    partition: &TopicPartition,
    broker: i32,
    path: &str,
) -> ScriptOutcome {
    let topic = AlterReplicaLogDirTopic {
        name: partition.topic.clone(),
        partitions: vec![partition.partition],
        ..Default::default()
    };
    let dirs = vec![AlterReplicaLogDir {
        path: Str::copy_from(path),
        topics: vec![topic],
        ..Default::default()
    }];
    let request = AlterReplicaLogDirsRequest { dirs, ..Default::default() };
    // A broker that has not yet made its new replica answers with a retriable error.
    let answered = requests::ask(admin, Target::Broker(broker), &request, |answer| {
        answer
            .results
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|one| (one.error_code, None))
            .collect()
    });
    let limit = call.flags.duration("timeout", 10_000)?;
    tokio::select! {
        biased;
        answer = answered => answer?,
        () = call.env.sleep(limit) => return fail(format!("broker {broker} did not start to move {partition} within --timeout")),
    };
    say!(
        call,
        "Successfully started moving log directory to {path} for replica {partition} with broker {broker} "
    );
    Ok(())
}
