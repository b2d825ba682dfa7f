//! A client that pretends to be a replica with an old broker epoch and a complete log. No leader may count it as in sync.
//!
//! Sources: KIP-903 (broker epoch in Fetch), CVE-2018-1288 (a client that pretends to be a replica).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_env::sim::{Random, SimEnv};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest, MetadataRequest};

use super::{STEADY, SwarmSetup, pause};
use crate::wire::{RawConnection, WireError};

/// Longest pause between two attempts.
const PAUSE_MS: u64 = 400;
const TIME_LIMIT: Duration = Duration::from_millis(800);
const METADATA_NEWEST: i16 = 12;
const LIST_OFFSETS_NEWEST: i16 = 7;
/// A version that names topics by id and has broker epochs.
const FETCH_NEWEST: i16 = 17;
/// A broker epoch that no broker has.
const OLD_EPOCH: i64 = 0;
const LATEST: i64 = -1;

/// Sends such requests until the run stops.
pub(super) async fn run(env: SimEnv, setup: Arc<SwarmSetup>, mut random: Random) {
    while !setup.is_stopping() {
        pause(&env, &mut random, PAUSE_MS).await;
        let leader = random.index(setup.nodes.len());
        let index = random.below(setup.choice.partitions as u64) as i32;
        for other in (0..setup.nodes.len()).filter(|other| *other != leader) {
            let attempt = send_fake_fetch(&env, setup.nodes[leader], other as i32 + 1, index);
            let _answered = env.timeout(TIME_LIMIT, attempt).await;
        }
    }
}

/// Sends a node a Fetch that claims that the replica `id` has the partition's complete log.
async fn send_fake_fetch<E: Env>(
    env: &E,
    address: SocketAddr,
    id: i32,
    index: i32,
) -> Result<(), WireError> {
    let mut connection = RawConnection::open(env, address).await?;
    let asked = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let metadata = connection.call(&asked, METADATA_NEWEST).await?;
    let mut topics = metadata.topics.into_iter();
    let topic = topics.find(|topic| topic.name.as_deref() == Some(STEADY));
    let Some(topic) = topic else { return Ok(()) };
    let mut partitions = topic.partitions.iter();
    let known = partitions.find(|partition| partition.partition_index == index);
    let Some(leader_epoch) = known.map(|partition| partition.leader_epoch) else { return Ok(()) };
    let asked = ListOffsetsPartition {
        partition_index: index,
        current_leader_epoch: leader_epoch,
        timestamp: LATEST,
        ..ListOffsetsPartition::default()
    };
    let asked = ListOffsetsRequest {
        replica_id: id,
        topics: vec![ListOffsetsTopic {
            name: STEADY.into(),
            partitions: vec![asked],
            ..ListOffsetsTopic::default()
        }],
        ..ListOffsetsRequest::default()
    };
    let ends = connection.call(&asked, LIST_OFFSETS_NEWEST).await?;
    let mut ends = ends.topics.iter().flat_map(|topic| &topic.partitions);
    let Some(end) = ends.next().filter(|end| end.error_code == 0) else { return Ok(()) };
    let fetched = FetchPartition {
        partition: index,
        current_leader_epoch: leader_epoch,
        fetch_offset: end.offset,
        last_fetched_epoch: -1,
        log_start_offset: 0,
        partition_max_bytes: 1,
        ..FetchPartition::default()
    };
    let request = FetchRequest {
        replica_state: ReplicaState {
            replica_id: id,
            replica_epoch: OLD_EPOCH,
            ..ReplicaState::default()
        },
        max_wait_ms: 0,
        max_bytes: 1,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic_id: topic.topic_id,
            partitions: vec![fetched],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    connection.call(&request, FETCH_NEWEST).await.map(|_| ())
}
