//! Compares the batches of all replicas of a partition, byte for byte.
//!
//! Sources: KIP-101 and KIP-279 (diverging logs), KAFKA-18723 (a follower that appended records it had not been sent).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use ottla_client::TopicPartition;
use ottla_env::sim::SimEnv;
use ottla_judge::watch::{Equal, NodeNumber};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::batches;

use crate::wire::RawConnection;

/// The newest version that names topics by name. Since version 11, followers serve it too (KIP-392).
const FETCH_NEWEST: i16 = 12;
const FETCH_BYTES: i32 = 1 << 20;
/// The maximum number of fetch responses without records before a read fails. Each takes half a second.
pub(super) const WAITS_MAX: u32 = 20;

/// A hash of each batch, by base offset.
pub(super) type BatchHashes = BTreeMap<i64, u64>;

/// Compares the replicas of a partition from `start` to `end`. Describes the first difference.
pub(super) async fn compare(
    env: &SimEnv,
    nodes: &[(NodeNumber, SocketAddr)],
    partition: &TopicPartition,
    (start, end): (i64, i64),
) -> Result<Option<String>, String> {
    let mut found: BTreeMap<NodeNumber, BatchHashes> = BTreeMap::new();
    let mut begin = start;
    for (node, address) in nodes {
        let read = read(env, *address, partition, start, end).await;
        let (first, read) = read.map_err(|text| format!("{partition} of node {node}: {text}"))?;
        begin = begin.max(first);
        found.insert(*node, read);
    }
    // Records that only some replicas have deleted are not a difference.
    found.values_mut().for_each(|batches| batches.retain(|base, _| *base >= begin));
    Ok(Equal::all(&format!("{partition} from {start} to {end}"), &found).map(|wrong| wrong.text))
}

/// Reads a replica from `start` to `end`. Returns the first offset that it has, and its batches.
pub(super) async fn read(
    env: &SimEnv,
    address: SocketAddr,
    partition: &TopicPartition,
    start: i64,
    end: i64,
) -> Result<(i64, BatchHashes), String> {
    let mut connection =
        RawConnection::open(env, address).await.map_err(|error| error.to_string())?;
    let mut found = BatchHashes::new();
    let mut first = start;
    let mut next = start;
    let mut waits = 0;
    while next < end {
        let answer = fetch(&mut connection, &request(partition, next)).await?;
        // A follower sends a consumer without a rack to the leader, instead of telling it that it is out of range.
        let is_outside = [ErrorCode::OffsetOutOfRange, ErrorCode::NotLeaderOrFollower]
            .iter()
            .any(|code| code.code() == answer.error_code);
        if is_outside && found.is_empty() {
            // This replica was the leader when records were deleted, and no other replica learned of the deletion. Skip the
            // offsets that it lacks.
            next += 1;
            first = next;
            if next == end {
                return Err(format!("there are no records from {start} to {end}"));
            }
            continue;
        }
        // A read that races with the end of a move between directories finds its log deleted. Clients retry after this error.
        if answer.error_code == ErrorCode::UnknownTopicOrPartition.code() && waits < WAITS_MAX {
            waits += 1;
            continue;
        }
        if answer.error_code != 0 {
            return Err(format!("error {} at {next}", answer.error_code));
        }
        let before = next;
        for batch in batches(&answer.records.unwrap_or_default()) {
            let Ok((header, bytes)) = batch else { break };
            found.insert(header.base_offset, hash(&bytes));
            next = next.max(header.last_offset() + 1);
        }
        if next == before {
            // A follower learns of the high watermark with its next fetch.
            waits += 1;
            if waits > WAITS_MAX {
                return Err(format!("there is no record at {next}, but the leader has one"));
            }
        }
    }
    Ok((first, found))
}

/// Sends a request for one partition.
pub(super) async fn fetch(
    connection: &mut RawConnection<SimEnv>,
    request: &FetchRequest,
) -> Result<PartitionData, String> {
    let answered = connection.call(request, FETCH_NEWEST).await;
    let mut response = answered.map_err(|error| error.to_string())?;
    let mut topic = response.responses.pop().ok_or("the response lacks the topic")?;
    Ok(topic.partitions.pop().ok_or("the response lacks the partition")?)
}

pub(super) fn request(partition: &TopicPartition, offset: i64) -> FetchRequest {
    let wanted = FetchPartition {
        partition: partition.partition,
        current_leader_epoch: -1,
        fetch_offset: offset,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        partition_max_bytes: FETCH_BYTES,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: partition.topic.clone(),
        partitions: vec![wanted],
        ..FetchTopic::default()
    };
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: FETCH_BYTES,
        session_id: 0,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

/// FNV-1a, eight bytes at a time.
pub(super) fn hash(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let step = |hash: u64, word: u64| (hash ^ word).wrapping_mul(0x0100_0000_01b3).rotate_left(23);
    let hash = words
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, word| step(hash, u64::from_le_bytes(*word)));
    rest.iter().fold(hash, |hash, byte| step(hash, u64::from(*byte)))
}
