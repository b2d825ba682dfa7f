//! Runs the timers of all shards in one task, which sleeps until the first deadline.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_coordinator::CoordinatorMachine;
use ottla_env::{Env, MonoTime};

use super::live_shard::now;
use super::{CoordinatedTopic, CoordinatorDriver, LiveShardOf};

/// Runs until the coordinator stops.
pub(super) async fn run<E: Env, K: CoordinatedTopic>(driver: Arc<CoordinatorDriver<E, K>>) {
    while !driver.is_stopped() {
        let live_shards = driver.live_shards();
        let deadline = live_shards.iter().map(|live| live.deadline()).min().unwrap_or(i64::MAX);
        driver.sleeps_until.store(deadline, Ordering::SeqCst);
        // This finds a deadline that was set before `sleeps_until` was stored. A deadline that is set later wakes this task.
        let has_earlier = driver.live_shards().iter().any(|live| live.deadline() < deadline);
        if !has_earlier && deadline > now(&driver.env).mono_ms {
            sleep_until_due(&driver, deadline).await;
        }
        fire_due(&driver, &live_shards).await;
    }
}

async fn sleep_until_due<E: Env, K: CoordinatedTopic>(
    driver: &CoordinatorDriver<E, K>,
    deadline_ms: i64,
) {
    let mut stopped = driver.stopped.subscribe();
    let nanos = u64::try_from(deadline_ms).unwrap_or(0).saturating_mul(1_000_000);
    tokio::select! {
            biased;
        () = driver.env.sleep_until(MonoTime(nanos)) => {}
        () = driver.timer.notified() => {}
        _ended = stopped.wait_for(|stopped| *stopped) => {}
    }
}

async fn fire_due<E: Env, K: CoordinatedTopic>(
    driver: &CoordinatorDriver<E, K>,
    live_shards: &[Arc<LiveShardOf<E, K>>],
) {
    for live in live_shards {
        while live.deadline() <= now(&driver.env).mono_ms {
            live.run(K::Machine::timeout(driver.metadata.image())).await;
        }
    }
}
