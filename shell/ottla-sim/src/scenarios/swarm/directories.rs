//! Asks a node for the log directories of its replicas, and moves replicas between them (KIP-113).

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use ottla_env::Env;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use ottla_protocol::{ErrorCode, Str};

use crate::wire::{RawConnection, WireError};

const DESCRIBE_NEWEST: i16 = 4;
const ALTER_NEWEST: i16 = 2;

/// A partition, by topic name and index.
pub(super) type PartitionName = (Str, i32);

/// The log directories of a node, as it reports them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Directories {
    /// Directories that work.
    pub(super) online: Vec<Str>,
    /// Directory of each replica. There must be only one.
    pub(super) replicas: BTreeMap<PartitionName, BTreeSet<Str>>,
    /// Directory of each future replica.
    pub(super) copies: BTreeMap<PartitionName, BTreeSet<Str>>,
}

/// Asks a node for its log directories.
pub(super) async fn describe<E: Env>(
    env: &E,
    address: SocketAddr,
) -> Result<Directories, WireError> {
    let mut connection = RawConnection::open(env, address).await?;
    let all = DescribeLogDirsRequest { topics: None, ..DescribeLogDirsRequest::default() };
    let answer = connection.call(&all, DESCRIBE_NEWEST).await?;
    let mut found = Directories::default();
    for result in answer.results {
        if result.error_code == 0 {
            found.online.push(result.log_dir.clone());
        }
        for topic in result.topics {
            for partition in topic.partitions {
                let named = (topic.name.clone(), partition.partition_index);
                let is_copy = partition.is_future_key;
                let places = if is_copy { &mut found.copies } else { &mut found.replicas };
                places.entry(named).or_default().insert(result.log_dir.clone());
            }
        }
    }
    Ok(found)
}

/// Asks a node to move its replica of a partition to a directory. If the replica is already there, the node cancels a
/// move.
pub(super) async fn alter<E: Env>(
    env: &E,
    address: SocketAddr,
    (topic, index): PartitionName,
    path: Str,
) -> Result<ErrorCode, WireError> {
    let mut connection = RawConnection::open(env, address).await?;
    let topic =
        AlterReplicaLogDirTopic { name: topic, partitions: vec![index], ..Default::default() };
    let dir = AlterReplicaLogDir { path, topics: vec![topic], ..Default::default() };
    let request = AlterReplicaLogDirsRequest { dirs: vec![dir], ..Default::default() };
    let answer = connection.call(&request, ALTER_NEWEST).await?;
    let mut partitions = answer.results.iter().flat_map(|topic| &topic.partitions);
    let code = partitions.next().map_or(-1, |partition| partition.error_code);
    Ok(ErrorCode::from_code_or_unknown(code))
}
