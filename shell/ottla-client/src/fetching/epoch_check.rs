//! Checks positions with OffsetForLeaderEpoch (KIP-320). Kafka before 2.7 and Redpanda do not report a truncation in their answer to a
//! fetch, and a reader would then skip the records that have reused its offsets.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::OffsetForLeaderEpochRequest;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_trees::CollectTree;

use super::{FetchAnswers, FetchPlan, PartitionFetch};
use crate::connection::Connection;
use crate::error::Result;

/// Turns the answer for each position that the leader's log lacks into the one that a broker with its own check would give.
pub(super) async fn add_divergences<E: Env>(
    connection: &Connection<E>,
    plan: &FetchPlan,
    answers: &mut FetchAnswers,
) -> Result<()> {
    let answered = plan
        .partitions
        .iter()
        .zip(answers)
        .filter_map(|(one, answer)| Some((one, answer.as_mut()?)));
    let unchecked =
        Vec::from_iter(answered.filter(|(one, answer)| needs_check(connection, one, answer)));
    if unchecked.is_empty() || connection.version_of::<OffsetForLeaderEpochRequest>().is_err() {
        return Ok(());
    }
    let topic = |all: &[(&PartitionFetch, _)]| OffsetForLeaderTopic {
        topic: all[0].0.partition.topic.clone(),
        partitions: all.iter().map(|(one, _)| question(one)).collect(),
        ..Default::default()
    };
    let topics =
        unchecked.chunk_by(|a, b| a.0.partition.topic == b.0.partition.topic).map(topic).collect();
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics, ..Default::default() };
    let response = connection.call(&request, Duration::ZERO).await?;
    let ends = response
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|end| ((&topic.topic, end.partition), end)));
    let ends = ends.collect_map();
    for (one, answer) in unchecked {
        let end = ends.get(&(&one.partition.topic, one.partition.partition));
        let Some(end) = end.filter(|end| end.error_code == 0) else {
            answer.error_code =
                end.map_or(ErrorCode::LeaderNotAvailable.code(), |end| end.error_code);
            continue;
        };
        // A leader that does not know the epoch cannot tell.
        let end_offset = if end.end_offset < 0 { i64::MAX } else { end.end_offset };
        if end_offset < one.point.offset || (0..one.point.last_epoch).contains(&end.leader_epoch) {
            answer.error_code = 0;
            answer.records = None;
            answer.diverging_epoch.epoch = end.leader_epoch;
            answer.diverging_epoch.end_offset = end.end_offset;
        } else {
            connection.epoch_ends.lock().insert(one.partition.clone(), (epochs(one), end_offset));
        }
    }
    Ok(())
}

/// Only a later leader can lack records. The end of an earlier epoch stays the same under one leader, so it is asked for once.
fn needs_check<E: Env>(
    connection: &Connection<E>,
    one: &PartitionFetch,
    answer: &PartitionData,
) -> bool {
    let is_confirmed =
        |(known, end): &([i32; 2], i64)| *known == epochs(one) && one.point.offset <= *end;
    (0..one.leader_epoch).contains(&one.point.last_epoch)
        && [0, ErrorCode::OffsetOutOfRange.code()].contains(&answer.error_code)
        && answer.diverging_epoch.end_offset < 0
        && !connection.epoch_ends.lock().get(&one.partition).is_some_and(is_confirmed)
}

fn epochs(one: &PartitionFetch) -> [i32; 2] {
    [one.leader_epoch, one.point.last_epoch]
}

fn question(one: &PartitionFetch) -> OffsetForLeaderPartition {
    OffsetForLeaderPartition {
        partition: one.partition.partition,
        current_leader_epoch: one.leader_epoch,
        leader_epoch: one.point.last_epoch,
        ..Default::default()
    }
}
