//! Tells a shard whether this node leads its partition, and when appended records are committed. Replies always wait
//! for the commit. If they did not, a new leader might lack records that clients believe to be stored.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_replica_manager::HostedPartition;

/// The leader epoch if this node leads the partition, else `None`.
pub(super) fn led_in<E: Env>(partition: &HostedPartition<E>) -> Option<i32> {
    let epoch = partition.leader_epoch();
    partition.check_leader().ok().map(|()| epoch)
}

/// The last append of a shard. A reply waits until it is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Appends {
    /// The leader epoch in which this node loaded the shard.
    pub(super) epoch: i32,
    /// Offset of the last record; below 0 if the log is empty.
    pub(super) offset: i64,
}

/// Waits until the appends are committed. The error makes the client look for the coordinator again, or retry.
pub(super) async fn committed<E: Env>(
    env: &E,
    partition: &HostedPartition<E>,
    appends: Appends,
    limit: Duration,
) -> Result<(), ErrorCode> {
    // Usually the caller has just written the records, or there were none. Then no timer is needed.
    let is_committed = appends.offset < partition.log.offsets().high_watermark;
    if is_committed && led_in(partition) == Some(appends.epoch) || appends.offset < 0 {
        return Ok(());
    }
    if led_in(partition) == Some(appends.epoch) && !partition.has_enough_in_sync() {
        // Fail at once, because the wait could last until a broker is back, and would block later requests on the same connection.
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    match env.timeout(limit, partition.committed(appends.epoch, appends.offset)).await {
        Ok(Ok(())) => Ok(()),
        // This node lost the leadership or its log failed, so the records may be lost.
        Ok(Err(_)) => Err(ErrorCode::NotCoordinator),
        // The records are in the log and may still be committed. The client retries.
        Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
    }
}
