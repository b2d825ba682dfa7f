//! ListOffsets (key 2): v0-11. Finds offsets by timestamp. Negative timestamps stand for positions: the latest offset,
//! the earliest offset, the record with the largest timestamp and others.
//!
//! - Consumers get only offsets up to the high watermark. `read_committed` consumers (v2+) get only offsets up to the
//!   last stable offset.
//! - v0 answers with a list of offsets. Kafka 4 does not support v0, but older clients still use it.
//! - INVALID_REQUEST for partitions that the request names twice. UNSUPPORTED_VERSION for positions that were added in
//!   a later version.
//! - Answers that need the tier are found together, within `remote.list.offsets.request.timeout.ms` or the request's own limit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::extensions::TrafficReport;
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::list_offsets_request::ListOffsetsPartition;
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::HostedPartition;

use crate::api::context::RequestContext;
use crate::api::named_topic::{led_partition, replica_partition};
use crate::api::{record_times, traffic};
use crate::log::TimestampedOffset;
use crate::node::Node;

pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// First version that can return OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE: i16 = 5;
/// Stands for no offset and no timestamp.
const NONE: i64 = -1;
/// Replica id that consumers send.
pub(crate) const CONSUMER: i32 = -1;
/// Replica id of debugging tools, which may also ask followers.
const DEBUGGER: i32 = -2;
/// The response if no offset was found.
const NOT_FOUND: TimestampedOffset =
    TimestampedOffset { offset: NONE, timestamp: NONE, leader_epoch: -1 };

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    if record_times::is_asked(context, &request) {
        return record_times::answer(node, request).await;
    }
    let reads_committed = request.isolation_level == 1;
    let is_consumer = request.replica_id == CONSUMER;
    let wants_leader = request.replica_id != DEBUGGER;
    let mut duplicates = duplicates(&request);
    let mut response = ListOffsetsResponse::default();
    if TrafficReport::is_asked(&request.unknown_tagged_fields) {
        response.unknown_tagged_fields.push(traffic::report(node, context).field());
    }
    let mut local = Vec::new();
    let mut tiered = Vec::new();
    for (entry, topic) in request.topics.iter().enumerate() {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let duplicate = duplicates.get_mut(&(&topic.name, asked.partition_index));
            let outcome = if let Some(answered_in) = duplicate {
                if answered_in.replace(entry) == Some(entry) {
                    continue;
                }
                Err(ErrorCode::InvalidRequest)
            } else if is_unsupported(asked.timestamp, context.version) {
                Err(ErrorCode::UnsupportedVersion)
            } else {
                let reader = OffsetReader { is_consumer, wants_leader, reads_committed };
                find(node, &topic.name, asked, &reader, context.version)
            };
            let outcome = outcome.map(|found| match found {
                OffsetAnswer::Known(found) => found,
                OffsetAnswer::OnDisk(search) => {
                    local.push(((entry, partitions.len()), search));
                    NOT_FOUND
                }
                OffsetAnswer::InTier(search) => {
                    tiered.push(((entry, partitions.len()), search));
                    NOT_FOUND
                }
            });
            partitions.push(answered(asked.partition_index, outcome, context.version));
        }
        let name = topic.name.clone();
        let topic = ListOffsetsTopicResponse { name, partitions, ..Default::default() };
        response.topics.push(topic);
    }
    let searches = Vec::from_iter(local.iter().map(|(_, search)| search.arguments()));
    let outcomes = HostedPartition::search_each(&node.env, &searches).await;
    for (((topic, at), _), outcome) in local.iter().zip(outcomes) {
        let answer = &mut response.topics[*topic].partitions[*at];
        let outcome = outcome.map(|found| found.unwrap_or(NOT_FOUND));
        *answer = answered(answer.partition_index, outcome, context.version);
    }
    let usual_ms = node.config.get().remote.list_offsets_timeout_ms;
    let limit_ms = if request.timeout_ms > 0 { request.timeout_ms.into() } else { usual_ms };
    let limit = Duration::from_millis(limit_ms.unsigned_abs());
    let mut searches = Vec::new();
    for (_, search) in &tiered {
        searches.push(node.env.timeout(limit, search.run(&node.env)));
    }
    for (((topic, at), _), outcome) in tiered.iter().zip(join_all(searches).await) {
        let answer = &mut response.topics[*topic].partitions[*at];
        let outcome = outcome.unwrap_or(Err(ErrorCode::RequestTimedOut));
        *answer = answered(answer.partition_index, outcome, context.version);
    }
    response
}

enum OffsetAnswer<E: Env> {
    Known(TimestampedOffset),
    OnDisk(OffsetSearch<E>),
    InTier(OffsetSearch<E>),
}

/// An offset search that may have to wait for the disk or the object store.
struct OffsetSearch<E: Env> {
    partition: Arc<HostedPartition<E>>,
    timestamp: i64,
    upper: i64,
    /// A follower does not wait, because it fetches other partitions on the same connection.
    may_wait: bool,
}

impl<E: Env> OffsetSearch<E> {
    /// The arguments of [`HostedPartition::search`].
    fn arguments(&self) -> (&HostedPartition<E>, Option<i64>, i64) {
        (&self.partition, (self.timestamp != MAX_TIMESTAMP).then_some(self.timestamp), self.upper)
    }

    async fn run(&self, env: &E) -> Result<TimestampedOffset, ErrorCode> {
        let (partition, timestamp, upper) = self.arguments();
        let failed = ErrorCode::KafkaStorageError;
        if !matches!(self.timestamp, LATEST_TIERED | EARLIEST_PENDING_UPLOAD) {
            return Ok(partition.search(env, timestamp, upper).await?.unwrap_or(NOT_FOUND));
        }
        let tier = partition.tier().ok_or(failed)?;
        let newest = match self.may_wait {
            true => tier.retry_until_loaded(|| tier.newest(&partition.log)).await,
            false => tier.newest(&partition.log).ok(),
        };
        Ok(match (newest.ok_or(failed)?, self.timestamp) {
            (None, LATEST_TIERED) => NOT_FOUND,
            (None, _) => position(partition, partition.log_start_offset()?),
            (Some(last), LATEST_TIERED) => {
                let offset = last.offsets.end - 1;
                let leader_epoch = last.epoch;
                TimestampedOffset { offset, timestamp: NONE, leader_epoch }
            }
            (Some(last), _) => position(partition, last.offsets.end),
        })
    }
}

/// The partitions that the request names more than once. Each gets one answer in each entry of its topic, and the value is for the
/// last entry that has it.
fn duplicates(request: &ListOffsetsRequest) -> BTreeMap<(&Str, i32), Option<usize>> {
    let mut topics = Vec::from_iter(&request.topics);
    topics.sort_unstable_by_key(|topic| &topic.name);
    let mut duplicates = BTreeMap::new();
    for entries in topics.chunk_by(|one, other| one.name == other.name) {
        let asked = entries.iter().flat_map(|topic| &topic.partitions);
        let mut indexes = Vec::from_iter(asked.map(|asked| asked.partition_index));
        indexes.sort_unstable();
        for pair in indexes.windows(2).filter(|pair| pair[0] == pair[1]) {
            duplicates.insert((&entries[0].name, pair[0]), None);
        }
    }
    duplicates
}

/// The kind of client. Only consumers are limited to the high watermark.
struct OffsetReader {
    is_consumer: bool,
    /// False for debugging tools, which may ask any replica.
    wants_leader: bool,
    reads_committed: bool,
}

fn is_unsupported(timestamp: i64, version: i16) -> bool {
    let since = match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        // No version of the API defines this negative timestamp.
        ..EARLIEST_PENDING_UPLOAD => i16::MAX,
        _ => 0,
    };
    version < since
}

fn find<E: Env>(
    node: &Arc<Node<E>>,
    topic: &Str,
    asked: &ListOffsetsPartition,
    reader: &OffsetReader,
    version: i16,
) -> Result<OffsetAnswer<E>, ErrorCode> {
    let index = asked.partition_index;
    let epoch = asked.current_leader_epoch;
    let partition = match reader.wants_leader {
        true => led_partition(node, topic, index, epoch)?,
        false => replica_partition(node, topic, index, epoch)?,
    };
    if reader.is_consumer
        && depends_on_high_watermark(asked.timestamp)
        && !partition.knows_committed_end()
        && !planted(Plant::LatestTooEarly)
    {
        // A new leader may have a lower high watermark than consumers have already seen.
        return Err(match version {
            OFFSET_NOT_AVAILABLE.. => ErrorCode::OffsetNotAvailable,
            _ => ErrorCode::LeaderNotAvailable,
        });
    }
    let offsets = partition.log.offsets();
    let upper = match reader {
        _ if planted(Plant::LatestIsLogEnd) => offsets.log_end,
        OffsetReader { is_consumer: true, reads_committed: true, .. } => offsets.last_stable,
        OffsetReader { is_consumer: true, .. } => offsets.high_watermark,
        _ => offsets.log_end,
    };
    let leader_epoch = partition.leader_epoch();
    let needs_tier = match asked.timestamp {
        LATEST | EARLIEST | EARLIEST_LOCAL => false,
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => {
            offsets.has_tiered() || partition.log.config().tier.is_on
        }
        _ => offsets.has_tiered(),
    };
    let timestamp = asked.timestamp;
    let may_wait = reader.is_consumer;
    if needs_tier {
        return Ok(OffsetAnswer::InTier(OffsetSearch { partition, timestamp, upper, may_wait }));
    }
    Ok(OffsetAnswer::Known(match timestamp {
        LATEST => TimestampedOffset { offset: upper, timestamp: NONE, leader_epoch },
        EARLIEST => position(&partition, partition.log_start_offset()?),
        EARLIEST_LOCAL => position(&partition, offsets.local_log_start_offset.get()),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => NOT_FOUND,
        _ => {
            return Ok(OffsetAnswer::OnDisk(OffsetSearch {
                partition,
                timestamp,
                upper,
                may_wait,
            }));
        }
    }))
}

/// An offset with its leader epoch. If the log has no record there, the epoch is the current leader epoch.
fn position<E: Env>(partition: &HostedPartition<E>, offset: i64) -> TimestampedOffset {
    let leader_epoch = epoch_of(partition, offset).unwrap_or(partition.leader_epoch());
    TimestampedOffset { offset, timestamp: NONE, leader_epoch }
}

/// Whether the response depends on the high watermark.
fn depends_on_high_watermark(timestamp: i64) -> bool {
    timestamp == LATEST || timestamp == MAX_TIMESTAMP || timestamp >= 0
}

/// The leader epoch of the record at `offset`: the lowest epoch that ends after it.
fn epoch_of<E: Env>(partition: &HostedPartition<E>, offset: i64) -> Option<i32> {
    let mut low = 0;
    let mut high = partition.leader_epoch();
    while low < high {
        let middle = low + (high - low) / 2;
        match partition.log.end_offset_for_epoch(middle) {
            (_, end) if end > offset => high = middle,
            _ => low = middle + 1,
        }
    }
    let (found, end) = partition.log.end_offset_for_epoch(high);
    (found >= 0 && end > offset).then_some(found)
}

fn answered(
    partition_index: i32,
    outcome: Result<TimestampedOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let (found, error) = match outcome {
        Ok(found) => (found, None),
        Err(error) => (NOT_FOUND, Some(error)),
    };
    let mut answered = ListOffsetsPartitionResponse {
        partition_index,
        error_code: error.map_or(0, ErrorCode::code),
        ..ListOffsetsPartitionResponse::default()
    };
    match version {
        0 if found.offset == NONE => {}
        0 => answered.old_style_offsets.push(found.offset),
        _ => (answered.timestamp, answered.offset) = (found.timestamp, found.offset),
    }
    if version >= 4 {
        answered.leader_epoch = found.leader_epoch;
    }
    answered
}
