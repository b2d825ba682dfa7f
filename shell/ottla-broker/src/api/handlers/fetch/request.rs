//! Converts Fetch requests to the types of fetch sessions.

use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_replica_manager::gap_field;

use crate::fetch_session::{CachedPartition, CachedPartitionKey, CachedPartitions, SessionRequest};

/// First version that names topics by id.
pub(super) const BY_ID: i16 = 13;
/// First version in which consumers may read from followers (KIP-392).
pub(super) const FROM_FOLLOWERS: i16 = 11;

/// Copies the names of added topics, because a slice of the request would keep the whole request in memory.
pub(super) fn session_request(request: FetchRequest, version: i16) -> SessionRequest {
    let mut added = CachedPartitions::new();
    for topic in &request.topics {
        let name = topic.topic.detach();
        for partition in &topic.partitions {
            let key = CachedPartitionKey {
                topic: name.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
            };
            added.insert(key, cached(partition));
        }
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| CachedPartitionKey {
            topic: topic.topic.clone(),
            topic_id: topic.topic_id,
            partition: *partition,
        })
    });
    SessionRequest {
        id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids: version >= BY_ID,
        added,
        forgotten: forgotten.collect(),
    }
}

fn cached(partition: &FetchPartition) -> CachedPartition {
    CachedPartition {
        fetch_offset: partition.fetch_offset,
        max_bytes: partition.partition_max_bytes,
        current_leader_epoch: partition.current_leader_epoch,
        last_fetched_epoch: partition.last_fetched_epoch,
        log_start_offset: partition.log_start_offset,
        gaps: gap_field::read_follower(&partition.unknown_tagged_fields),
        next_offset: partition.fetch_offset,
        sent: None,
        idle: None,
    }
}

/// The follower's id and broker epoch. The id is negative for consumers. The epoch is -1 if the request has none.
pub(super) fn replica(request: &FetchRequest, version: i16) -> (i32, i64) {
    if version < 15 {
        return (request.replica_id, -1);
    }
    (request.replica_state.replica_id, request.replica_state.replica_epoch)
}
