//! Applies a leader's response to a fetch: appends all records, truncates logs that diverge, and waits until
//! everything is durable.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::{AppendError, LogError, LogGap, ReadError, WalPositions};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::private_fields::PurgedEnd;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_replica::follower::EpochEnd;

use super::connection::{LeaderConnection, ReceivedFetch};
use super::schedule::{DueFetch, FetchSchedule};
use super::tier_end::begin_at_tier_end;
use super::{FetcherKey, Fetchers};
use crate::partition::follow::{AppliedFetch, LogChange, PartitionFetchResponse, found_error};
use crate::partition::gap_field;
use crate::partition::registry::HostedPartition;
use crate::partition::replica_context::PartitionKey;

/// First version of Fetch that names topics by id.
const BY_ID: i16 = 13;

/// What a fetcher has learned from a response.
#[derive(Default)]
pub(super) struct AppliedResponse {
    /// The largest number of committed records by which a partition lagged before this fetch.
    pub(super) lag: i64,
    /// The partitions of the response.
    pub(super) answered: Vec<PartitionKey>,
}

/// Applies the response to the fetch of the partitions in `plan`. When this returns, all appended records are durable.
pub(super) async fn apply<E: Env>(
    fetchers: &Arc<Fetchers<E>>,
    FetcherKey { leader, is_in_sync, .. }: FetcherKey,
    connection: &mut LeaderConnection<E>,
    plan: &FetchSchedule<DueFetch<E>>,
    ReceivedFetch { response, version, frame }: ReceivedFetch,
) -> AppliedResponse {
    if response.error_code != 0 {
        let error = ErrorCode::from_code_or_unknown(response.error_code);
        tracing::debug!(
            leader, %error,
            "the leader rejected the fetch; the next one starts a new session"
        );
        return AppliedResponse::default();
    }
    let mut lag = 0;
    let mut answered = Vec::new();
    let mut mark = WalPositions::default();
    let mut appended = Vec::new();
    let mut cut_back = Vec::new();
    for topic in response.responses {
        for answer in topic.partitions {
            let index = answer.partition_index;
            let Some(due) = find(plan, version, topic.topic_id, &topic.topic, index) else {
                continue;
            };
            answered.push((due.partition.topic_id(), index));
            lag = lag.max(answer.high_watermark.saturating_sub(due.point.offset));
            let bytes = answer.records.as_ref().map_or(0, |records| records.len());
            fetchers.meters.bytes_in.add(bytes);
            let gaps = gap_field::read(&answer.unknown_tagged_fields);
            let mut found = found(answer, &frame);
            if let PartitionFetchResponse::Records { records, .. } = &found {
                fetchers.count_throttled(&due.partition, records.len());
            }
            if !gaps.is_empty() {
                handle_leader_gaps(fetchers, connection, due, &mut found, &gaps).await;
            }
            let backlog_bytes = if is_in_sync { 0 } else { bytes };
            due.partition.log.wait_for_backlog_turn(backlog_bytes).await;
            let Some(applied) = apply_response(fetchers, connection, due, &found, &gaps).await
            else {
                continue;
            };
            let place = due.partition.log.dir_index();
            if let Some(position) = applied.lsn {
                due.partition.log.note_backlog(backlog_bytes, position);
                mark.raise(place, position);
                mark.raise_sync_round(place, due.partition.log.awaited_sync_round());
                appended.push(due);
            }
            if !gaps.is_empty() && matches!(found, PartitionFetchResponse::Records { .. }) {
                let before = if applied.lsn.is_some() { due.point.offset } else { i64::MAX };
                due.partition.log.note_accepted(&gaps, before);
            }
            let change =
                truncate_if_asked(fetchers, leader, connection, due, &applied, &gaps).await;
            if let Some((done, lsn)) = change {
                mark.raise(place, lsn);
                if !matches!(done, LogChange::RaiseLogStart(_)) {
                    cut_back.push((due.partition.log.id().to_string(), due.point));
                }
            }
        }
    }
    connection.note_cuts(&fetchers.env, leader, cut_back);
    connection.problems.response_applied(fetchers.node_wide.now_ms());
    fetchers.data_dirs.commit().await;
    // If a log has failed, its records are not durable, and nothing more is fetched for it.
    let is_durable = fetchers.data_dirs.wait_durable(&mark).await.is_ok();
    let now_ms = fetchers.node_wide.now_ms();
    for due in appended {
        if is_durable || !due.partition.log.is_offline() {
            due.partition.done(due.point.leader_epoch, now_ms);
        }
    }
    AppliedResponse { lag, answered }
}

fn find<'a, E: Env>(
    plan: &'a FetchSchedule<DueFetch<E>>,
    version: i16,
    topic_id: Uuid,
    name: &Str,
    index: i32,
) -> Option<&'a DueFetch<E>> {
    if version >= BY_ID {
        let key: PartitionKey = (topic_id, index);
        return plan.due.get(&key);
    }
    let named =
        |due: &&DueFetch<E>| due.partition.index() == index && due.partition.topic() == name;
    plan.due.values().find(named)
}

fn found(answer: PartitionData, frame: &Bytes) -> PartitionFetchResponse {
    if answer.error_code != 0 {
        return found_error(ErrorCode::from_code_or_unknown(answer.error_code));
    }
    let diverging = answer.diverging_epoch;
    if diverging.epoch >= 0 {
        let epoch = diverging.epoch;
        let end_offset = diverging.end_offset;
        return PartitionFetchResponse::Diverging(EpochEnd { epoch, end_offset });
    }
    PartitionFetchResponse::Records {
        records: answer.records.unwrap_or_default(),
        frame: Some(frame.clone()),
        high_watermark: answer.high_watermark,
        log_start: answer.log_start_offset,
        purged_end: PurgedEnd::among(&answer.unknown_tagged_fields),
    }
}

/// Adjusts the response of a leader whose log has gaps, so that the follower does not skip offsets whose files may still be
/// restored.
async fn handle_leader_gaps<E: Env>(
    fetchers: &Fetchers<E>,
    connection: &mut LeaderConnection<E>,
    due: &DueFetch<E>,
    found: &mut PartitionFetchResponse,
    gaps: &[LogGap],
) {
    let log = &due.partition.log;
    let end = due.point.offset;
    let now_ms = fetchers.node_wide.now_ms();
    log.compare_gaps(due.point.leader_epoch, gaps);
    // The log of an internal topic must not be emptied and restarted after a gap of the leader's log. The topic's coordinator would
    // treat the lost records as deleted.
    let is_coordinated = log.id().topic.starts_with("__") && log.missing().is_none();
    if let Some(LogGap { offsets, .. }) = found.stop_at_gap(gaps, end, is_coordinated) {
        let why = format!(
            "it lacks the offsets {} to {}; put its files back, or run `ottla cluster accept-loss`",
            offsets.start,
            offsets.end - 1
        );
        connection.problems.partition_failed(
            log.id(),
            "this replica waits for its leader",
            &why,
            now_ms,
        );
    }
    let is_around =
        |gap: &&LogGap| gap.is_accepted && gap.offsets.start < end && end <= gap.offsets.end;
    let (&PartitionFetchResponse::Records { log_start, .. }, Some(gap)) =
        (&*found, gaps.iter().find(is_around))
    else {
        return;
    };
    let own = Arc::clone(log);
    let gap_start = gap.offsets.start;
    match fetchers.env.run_blocking(move || own.has_records_in(&(gap_start..end))).await {
        Ok(Ok(false)) => {}
        // This replica has records within the leader's gap. Damaged records count too.
        Ok(Ok(true) | Err(ReadError::Corrupt { .. })) => {
            *found = PartitionFetchResponse::WithinGap { gap_start, log_start };
        }
        Ok(Err(error)) => {
            let problem = "cannot compare this replica with the gaps of its leader";
            connection.problems.partition_failed(log.id(), problem, &error, now_ms);
            *found = PartitionFetchResponse::Refused;
        }
        Err(_stopped) => *found = PartitionFetchResponse::Refused,
    }
}

/// Appends the records of one partition. Waits while the log has no room.
async fn apply_response<E: Env>(
    fetchers: &Fetchers<E>,
    connection: &mut LeaderConnection<E>,
    due: &DueFetch<E>,
    found: &PartitionFetchResponse,
    gaps: &[LogGap],
) -> Option<AppliedFetch> {
    loop {
        match due.partition.apply_response(due.point, found, gaps, fetchers.node_wide.now_ms()) {
            Ok(applied) => return Some(applied),
            Err(AppendError::Busy) => {
                fetchers.data_dirs.commit().await;
                fetchers.data_dirs.wait_for_space().await;
            }
            // The topic was deleted in the meantime.
            Err(AppendError::Deleted) => return None,
            // For example a full disk. The data directory has logged it.
            Err(error) if error.kafka_code() == ErrorCode::KafkaStorageError => return None,
            Err(error) => {
                let problem = "cannot append the leader's records to this replica";
                let now_ms = fetchers.node_wide.now_ms();
                connection.problems.partition_failed(
                    due.partition.log.id(),
                    problem,
                    &error,
                    now_ms,
                );
                return None;
            }
        }
    }
}

/// Does the blocking part: truncates the log, after asking the leader for its start and end offset if needed. Returns the change
/// that was made, and the position in the write-ahead log to wait for.
async fn truncate_if_asked<E: Env>(
    fetchers: &Fetchers<E>,
    leader: i32,
    connection: &mut LeaderConnection<E>,
    due: &DueFetch<E>,
    applied: &AppliedFetch,
    gaps: &[LogGap],
) -> Option<(LogChange, u64)> {
    let partition = &due.partition;
    let epoch = due.point.leader_epoch;
    if applied.begins_at_tier_end {
        let lsn = begin_at_tier_end(fetchers, leader, connection, due, gaps).await?;
        return Some((
            LogChange::Restart { at: partition.log.offsets().local_log_start_offset.get() },
            lsn,
        ));
    }
    let mut change = applied.change;
    if applied.asks_for_bounds {
        match connection.bounds(fetchers, leader, partition, epoch).await {
            Ok((log_start, log_end)) => {
                let now_ms = fetchers.node_wide.now_ms();
                change = partition.take_bounds(epoch, log_start, log_end, gaps, now_ms);
            }
            Err(error) => {
                let problem = "cannot get the start and end of the leader's log";
                let now_ms = fetchers.node_wide.now_ms();
                connection.problems.partition_failed(partition.log.id(), problem, &error, now_ms);
                partition.unreachable(epoch, now_ms);
            }
        }
    }
    let change = change?;
    Some((change, change_log(fetchers, connection, partition, epoch, change, gaps).await?))
}

async fn change_log<E: Env>(
    fetchers: &Fetchers<E>,
    connection: &mut LeaderConnection<E>,
    partition: &Arc<HostedPartition<E>>,
    epoch: i32,
    change: LogChange,
    gaps: &[LogGap],
) -> Option<u64> {
    loop {
        let work = Arc::clone(partition);
        let gaps = gaps.to_vec();
        let done = fetchers.env.run_blocking(move || work.change_log(epoch, change, &gaps)).await;
        let now_ms = fetchers.node_wide.now_ms();
        match done {
            Ok(Ok(lsn)) => {
                // The records of the same response may not be durable yet. The caller waits for them.
                if !matches!(change, LogChange::RaiseLogStart(_)) {
                    partition.done(epoch, now_ms);
                }
                return Some(lsn);
            }
            Ok(Err(LogError::Busy)) => fetchers.data_dirs.wait_for_space().await,
            Ok(Err(error)) => {
                let problem = "cannot truncate this replica to match its leader's log";
                connection.problems.partition_failed(partition.log.id(), problem, &error, now_ms);
                partition.log_change_failed(epoch, now_ms);
                return None;
            }
            Err(_stopped) => return None,
        }
    }
}
