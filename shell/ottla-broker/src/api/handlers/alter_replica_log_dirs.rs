//! AlterReplicaLogDirs (key 34): v1-2. Moves replicas of this node to another of its data directories (KIP-113). The response comes
//! when the moves have begun. DescribeLogDirs shows their progress.
//!
//! - REPLICA_NOT_AVAILABLE if the partition has no replica on this node. The directory is remembered for a replica that
//!   comes later: `kafka-reassign-partitions` sends this request before it reassigns the partition.
//! - If the replica is in the directory already, a move to another directory is cancelled.
//! - If a partition is named more than once, the last directory counts, and the response has the partition once.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::admin::AcceptedLoss;
use ottla_env::Env;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::named_topic::NamedTopic;
use crate::log::LogError;
use crate::node::Node;

mod accept_loss;

/// Pause between two checks for files of an earlier move, and the number of checks.
const FORMER_PAUSE: Duration = Duration::from_millis(2);
const FORMER_CHECKS: usize = 500;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut wanted: BTreeMap<&Str, BTreeMap<i32, &Str>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            for index in &topic.partitions {
                wanted.entry(&topic.name).or_default().insert(*index, &dir.path);
            }
        }
    }
    let mut results = Vec::with_capacity(wanted.len());
    for (topic, indexes) in wanted {
        let mut partitions = Vec::with_capacity(indexes.len());
        for (index, path) in indexes {
            let outcome = match path.as_str() {
                AcceptedLoss::DIRECTORY => accept_loss::accept(node, topic, index).await.map(Some),
                _ => begin(node, path, topic, index).await.map(|()| None),
            };
            partitions.push(AlterReplicaLogDirPartitionResult {
                partition_index: index,
                error_code: outcome.as_ref().err().map_or(0, |error| error.code()),
                unknown_tagged_fields: outcome.into_iter().flatten().collect(),
            });
        }
        results.push(AlterReplicaLogDirTopicResult {
            topic_name: topic.clone(),
            partitions,
            ..Default::default()
        });
    }
    node.moves.tell();
    AlterReplicaLogDirsResponse { results, ..Default::default() }
}

async fn begin<E: Env>(
    node: &Node<E>,
    path: &Str,
    topic: &Str,
    index: i32,
) -> Result<(), ErrorCode> {
    let dir = node.data_dirs.at_path(Path::new(path.as_str()));
    let dir = dir.ok_or(ErrorCode::LogDirNotFound)?;
    if dir.failed().is_some() {
        return Err(ErrorCode::KafkaStorageError);
    }
    let directory = dir.directory_id();
    let partition = match NamedTopic::Name(topic).partition(node, index) {
        // The partition has no replica on this node yet. Remember the directory for a replica that is assigned later.
        Err(ErrorCode::NotLeaderOrFollower) => {
            node.data_dirs.prefer(topic, index, directory);
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        found => found?,
    };
    if partition.log.is_offline() {
        return Err(ErrorCode::KafkaStorageError);
    }
    // An earlier move may have left the replica's old files in the directory. They are deleted once that move is
    // durable.
    for _ in 0..FORMER_CHECKS {
        if !node.data_dirs.has_moved_log(&partition.log, directory) {
            break;
        }
        node.env.sleep(FORMER_PAUSE).await;
    }
    loop {
        let begun = if partition.log.directory_id() == directory {
            node.data_dirs.give_up_copies(partition.log.id())
        } else {
            node.data_dirs.begin_copy(&partition.log, directory).map(|_| ())
        };
        match begun {
            Err(LogError::Busy) => node.data_dirs.wait_for_space().await,
            outcome => return outcome.map_err(|error| error.kafka_code()),
        }
    }
}
