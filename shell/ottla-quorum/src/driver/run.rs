//! The loop of the driver: carries out queued work, then waits for an event and takes one step.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_raft::RaftEvent;

use super::RaftDriver;

/// Runs until it is aborted. After the node has resigned or its disk has failed, it idles.
pub(super) async fn run<E: Env>(driver: Arc<RaftDriver<E>>) {
    loop {
        while driver.do_next().await {}
        driver.drained.notify_waiters();
        let Some(step) = driver.select().await else { return std::future::pending().await };
        match step {
            LoopWakeup::Durable => driver.note_durable(),
            LoopWakeup::Time => driver.step(RaftEvent::Tick),
            LoopWakeup::Work => {}
            LoopWakeup::Failed(what) => driver.fail(&what),
        }
    }
}

/// The event that woke the loop.
enum LoopWakeup {
    Durable,
    Time,
    Work,
    Failed(ottla_log::Failed),
}

impl<E: Env> RaftDriver<E> {
    /// Waits for an event. `None` if the driver has ended.
    async fn select(&self) -> Option<LoopWakeup> {
        let (lsn, alarm_ms) = {
            let mut core = self.core.lock();
            if core.is_over {
                return None;
            }
            if !core.queue.is_empty() {
                return Some(LoopWakeup::Work);
            }
            core.alarm_ms = core.raft.deadline_ms();
            (core.undurable.front().map(|(lsn, _)| *lsn), core.alarm_ms)
        };
        let alarm = self.env.sleep_until(at(alarm_ms));
        tokio::select! {
            biased;
            () = self.work.notified() => Some(LoopWakeup::Work),
            durable = self.data_dir.wait_stable(lsn.unwrap_or_default()), if lsn.is_some() => {
                Some(durable.map_or_else(LoopWakeup::Failed, |()| LoopWakeup::Durable))
            }
            () = alarm => Some(LoopWakeup::Time),
        }
    }
}

/// Converts the state machine's milliseconds to the clock's time.
fn at(ms: i64) -> MonoTime {
    const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);
    let ms = u64::try_from(ms).unwrap_or(0);
    MonoTime::default() + Duration::from_millis(ms).min(NEVER)
}
