//! Handles OFFSET_MOVED_TO_TIERED_STORAGE on a follower: it restarts its log after the last offset in the tier. The last object
//! supplies the producer state and the leader epochs.
//!
//! The fetcher serves other partitions too, so it never waits for the object store. It starts a download and backs off, and a later
//! fetch finds the result.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{LogError, LogGap, TieredPrefix};

use super::Fetchers;
use super::connection::{EARLIEST, LATEST_TIERED, LeaderConnection};
use super::schedule::DueFetch;

/// Returns the position in the write-ahead log to wait for, once the log has restarted.
pub(super) async fn begin_at_tier_end<E: Env>(
    fetchers: &Fetchers<E>,
    leader: i32,
    connection: &mut LeaderConnection<E>,
    due: &DueFetch<E>,
    gaps: &[LogGap],
) -> Option<u64> {
    let partition = &due.partition;
    let epoch = due.point.leader_epoch;
    let outcome = attempt(fetchers, leader, connection, due, gaps).await;
    let now_ms = fetchers.node_wide.now_ms();
    match outcome {
        Ok(Some(_)) => partition.done(epoch, now_ms),
        Ok(None) => partition.log_change_failed(epoch, now_ms),
        Err(ref why) => {
            let problem = "cannot begin this replica at the end of the tier";
            connection.problems.partition_failed(partition.log.id(), problem, why, now_ms);
            partition.log_change_failed(epoch, now_ms);
        }
    }
    outcome.ok().flatten()
}

async fn attempt<E: Env>(
    fetchers: &Fetchers<E>,
    leader: i32,
    connection: &mut LeaderConnection<E>,
    due: &DueFetch<E>,
    gaps: &[LogGap],
) -> Result<Option<u64>, String> {
    let partition = &due.partition;
    let epoch = due.point.leader_epoch;
    let Some(tier) = fetchers.node_wide.tier.get() else {
        let is_starting = fetchers.config.get().ottla.tier_url.is_some();
        return if is_starting { Ok(None) } else { Err("this node has no ottla.tier.url".into()) };
    };
    let objects = tier.of(partition.log.id());
    let loaded = objects.take_beginning(epoch).filter(|(at, _)| *at > due.point.offset);
    let position = if loaded.is_some() { EARLIEST } else { LATEST_TIERED };
    let asked = connection.offset(fetchers, leader, partition, epoch, position).await;
    let (offset, offset_epoch) = asked.map_err(|error| error.to_string())?;
    let Some((at, front)) = loaded else {
        if offset < due.point.offset {
            return Err("the leader lacks the files of these records, and so does the tier".into());
        }
        tier.load_beginning(&objects, epoch, offset, offset_epoch);
        return Ok(None);
    };
    if offset >= at {
        return Ok(None);
    }
    let log = Arc::clone(&partition.log);
    let gaps = gaps.to_vec();
    let restarted = fetchers.env.run_blocking(move || {
        // Save this replica's records within the leader's gaps, because they may be the only copy.
        for gap in gaps.iter().filter(|gap| gap.offsets.start < at) {
            log.copy_aside(gap.offsets.clone())?;
        }
        log.restart_after_tier(epoch, at, Some(TieredPrefix { start: offset, ..front }))
    });
    match restarted.await {
        Ok(Ok(lsn)) => Ok(Some(lsn)),
        Ok(Err(LogError::Busy)) | Err(_) => Ok(None),
        Ok(Err(error)) => Err(error.to_string()),
    }
}
