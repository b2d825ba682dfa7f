//! One step in moving a replica to another data directory: reads from the original log as a leader would for a fetch, and applies
//! the result to the copy.
//!
//! The *copy* is what Kafka calls the future replica, and the *original* is the current replica.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{AppendError, LogError, PartitionLog, ReadError, ReadOptions, WalPositions};
use ottla_plant::{Plant, planted};
use ottla_replica::FetchPoint;
use ottla_replica::follower::EpochEnd;

use super::MoveDriver;
use crate::partition::follow::{AppliedFetch, LogChange, PartitionFetchResponse};
use crate::partition::registry::HostedPartition;

/// Result of a copy step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyStep {
    /// Copied this many bytes. 0 if the copy was truncated or restarted.
    Copied(usize),
    /// The copy has all records of the original, on stable storage.
    HasAll,
    /// No progress: the leader epoch has changed, or a call failed. Try again later.
    Waits,
    /// No progress: the next batch of the original is damaged, or the disk has no room to save truncated records in a `-stray`
    /// folder.
    Stuck,
}

impl<E: Env> MoveDriver<E> {
    /// Copies about `max_bytes`. When this returns, they are durable.
    pub(super) async fn follow(
        &self,
        original: &Arc<HostedPartition<E>>,
        copy: &Arc<HostedPartition<E>>,
        max_bytes: usize,
    ) -> CopyStep {
        let me = self.registry.node_wide().node_id();
        let now_ms = self.registry.node_wide().now_ms();
        let epoch = original.leader_epoch();
        if epoch < 0 || copy.follow_here(me, epoch).is_err() {
            return CopyStep::Waits;
        }
        let Some(point) = copy.fetch_point(now_ms) else { return CopyStep::Waits };
        let source = Arc::clone(&original.log);
        let found = match self.env.run_blocking(move || answer(&source, point, max_bytes)).await {
            Ok(Ok(Some(found))) => found,
            Ok(Err(ReadError::Corrupt { .. })) => return CopyStep::Stuck,
            _ => return CopyStep::Waits,
        };
        let bytes = match &found {
            PartitionFetchResponse::Records { records, .. } => records.len(),
            _ => 0,
        };
        let applied = match restart_if_ahead(&copy.log, &original.log) {
            Some(restart) => Some(restart),
            None => self.apply_response(copy, point, &found).await,
        };
        let Some(applied) = applied else { return CopyStep::Waits };
        let was_cut = applied.change.is_some() || applied.asks_for_bounds;
        let mut mark = WalPositions::default();
        let place = copy.log.dir_index();
        if let Some(lsn) = applied.lsn {
            mark.raise(place, lsn);
        }
        if let Some(lsn) = self.change_log(original, copy, epoch, &applied).await {
            mark.raise(place, lsn);
        }
        self.data_dirs.commit().await;
        if self.data_dirs.wait_durable(&mark).await.is_err() {
            return CopyStep::Waits;
        }
        copy.done(epoch, self.registry.node_wide().now_ms());
        if bytes == 0 && !was_cut && matches!(found, PartitionFetchResponse::Records { .. }) {
            return CopyStep::HasAll;
        }
        CopyStep::Copied(bytes)
    }

    async fn apply_response(
        &self,
        copy: &HostedPartition<E>,
        point: FetchPoint,
        found: &PartitionFetchResponse,
    ) -> Option<AppliedFetch> {
        loop {
            match copy.apply_response(point, found, &[], self.registry.node_wide().now_ms()) {
                Ok(applied) => return Some(applied),
                Err(AppendError::Busy) => {
                    self.data_dirs.commit().await;
                    self.data_dirs.wait_for_space().await;
                }
                Err(error) => {
                    let partition = copy.log.id();
                    tracing::warn!(
                        %partition, %error,
                        "cannot copy the replica to its new data directory; retrying"
                    );
                    return None;
                }
            }
        }
    }

    /// Truncates the copy if it differs from the original.
    async fn change_log(
        &self,
        original: &HostedPartition<E>,
        copy: &Arc<HostedPartition<E>>,
        epoch: i32,
        applied: &AppliedFetch,
    ) -> Option<u64> {
        let mut change = applied.change;
        if applied.asks_for_bounds {
            let offsets = original.log.offsets();
            let now_ms = self.registry.node_wide().now_ms();
            change = copy.take_bounds(
                epoch,
                offsets.local_log_start_offset.get(),
                offsets.log_end,
                &original.log.gaps(),
                now_ms,
            );
        }
        let change: LogChange = change?;
        loop {
            let work = Arc::clone(copy);
            match self.env.run_blocking(move || work.change_log(epoch, change, &[])).await {
                Ok(Ok(lsn)) => return Some(lsn),
                Ok(Err(LogError::Busy)) => self.data_dirs.wait_for_space().await,
                Ok(Err(error)) => {
                    tracing::warn!(
                        partition = %copy.log.id(), %error,
                        "cannot truncate the replica's copy in its new data directory; retrying"
                    );
                    copy.log_change_failed(epoch, self.registry.node_wide().now_ms());
                    return None;
                }
                Err(_stopped) => return None,
            }
        }
    }
}

/// Restarts a copy that could never replace its original. That is so if the copy has deleted records that the original still has,
/// because a power failure undid the deletion only in the original's directory. It is also so if the original has lost the copy's
/// last leader epoch.
fn restart_if_ahead<E: Env>(
    copy: &PartitionLog<E>,
    original: &PartitionLog<E>,
) -> Option<AppliedFetch> {
    let at = original.offsets().local_log_start_offset.get();
    let restart =
        AppliedFetch { change: Some(LogChange::Restart { at }), ..AppliedFetch::default() };
    let epoch = |log: &PartitionLog<E>| log.last_epoch().map(|last| last.epoch);
    let own = copy.offsets();
    // The copy is stuck if its last epoch is newer than the original's and all its records are committed. The original cannot tell
    // where that epoch ends, and the copy has no uncommitted record left to truncate.
    let is_stuck = epoch(copy) > epoch(original) && own.high_watermark >= own.log_end;
    (own.local_log_start_offset.get() > at || is_stuck).then_some(restart)
}

/// The response that a leader with this log would give to a fetch from `point`. `None` if the log has changed meanwhile.
fn answer<E: Env>(
    log: &Arc<PartitionLog<E>>,
    point: FetchPoint,
    max_bytes: usize,
) -> Result<Option<PartitionFetchResponse>, ReadError> {
    let view = log.begin_read();
    let by_offset = planted(Plant::CopyKeepsWhatWasCut);
    if point.last_fetched_epoch >= 0 && !by_offset {
        let (epoch, end_offset) = log.end_offset_for_epoch(point.last_fetched_epoch);
        if epoch < point.last_fetched_epoch || end_offset < point.offset {
            return Ok(Some(PartitionFetchResponse::Diverging(EpochEnd { epoch, end_offset })));
        }
    }
    let offsets = view.offsets;
    if by_offset && point.offset > offsets.log_end {
        return Ok(None);
    }
    if !(offsets.local_log_start_offset.get()..=offsets.log_end).contains(&point.offset) {
        return Ok(Some(PartitionFetchResponse::OutOfRange));
    }
    let upper = offsets.log_end;
    let options = ReadOptions { max_bytes, min_one_batch: true, upper };
    let slices = log.read_blocking(point.offset, &options)?;
    let confirmed = log.confirm(&view, point.offset..slices.next_offset, false)?;
    Ok(confirmed.map(|_| PartitionFetchResponse::Records {
        records: slices.into_bytes(),
        // Let the copy's log copy the records. They may be a small slice of a large buffer that belongs to the original's
        // directory.
        frame: None,
        high_watermark: offsets.high_watermark,
        log_start: offsets.local_log_start_offset.get(),
        purged_end: log.purged_end(),
    }))
}
