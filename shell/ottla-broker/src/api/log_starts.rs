//! Finds the log start offsets that an offset commit needs, so that the coordinator can count the records that retention or
//! DeleteRecords has removed before the group read them.
//!
//! The offsets must be read before the commit. Afterwards an application may delete what it has committed, as Kafka Streams does,
//! and those records would be counted too. A leader that does not answer in time costs only the count, never the commit.

use ottla_coordinator::{GroupShard, LogStartOffsets};
use ottla_env::Env;
use ottla_protocol::messages::OffsetCommitRequest;

use crate::drivers::coordinator::LiveShard;
use crate::node::Node;

/// Without a replica on this node, a commit asks no leader if it follows the previous one within `QUICK_MS` and moves by at most
/// `SMALL_STEP` offsets. So a consumer that commits each record pays for no further request.
const QUICK_MS: i64 = 1_000;
const SMALL_STEP: i64 = 1_000;

/// `request` has only partitions that exist, and each topic has its name and its id.
pub(super) async fn of_commit<E: Env>(
    node: &Node<E>,
    live: &LiveShard<E, GroupShard>,
    request: &OffsetCommitRequest,
) -> LogStartOffsets {
    let image = node.metadata.image();
    let now_ms = node.env.wall_ms();
    let mut wanted = Vec::new();
    let reading = live.read(|shard| {
        let committed = shard.hard().offsets().committed();
        let Some(committed) = committed.of_group(&request.group_id) else { return };
        for topic in &request.topics {
            let Some(committed) = committed.get(&topic.name) else { continue };
            let known = image.topics.by_id(topic.topic_id);
            let hosted = node.partitions.topic(&topic.name);
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let Some(previous) = committed.get(&index) else {
                    continue;
                };
                let step = match partition.committed_offset {
                    _ if previous.offset < 0 => continue,
                    // The group gives up its position, so the commit may pass any number of records.
                    ..0 => i64::MAX,
                    next => next - previous.offset,
                };
                if step <= 0 {
                    continue;
                }
                let replica = hosted.as_ref().and_then(|topic| topic.partition(index));
                // A follower adopts its leader's log start offset. But its own retention may have removed more, so the leader decides.
                let is_removed_here =
                    replica.map(|replica| replica.log.offsets().log_start_offset > previous.offset);
                let is_far_or_late = step > SMALL_STEP
                    || now_ms.saturating_sub(previous.commit_timestamp_ms) >= QUICK_MS;
                let is_in_sync = || {
                    let state = known.and_then(|known| known.partitions.get(&index));
                    state.is_some_and(|state| state.isr.contains(&node.identity.node_id))
                };
                let may_pass_removed = match is_removed_here {
                    Some(is_removed) if is_removed == is_far_or_late || is_in_sync() => is_removed,
                    _ => is_far_or_late,
                };
                if may_pass_removed {
                    wanted.push((topic.topic_id, index));
                }
            }
        }
    });
    reading.await;
    node.coordinators.leader_offsets.log_starts(&image, wanted).await
}
