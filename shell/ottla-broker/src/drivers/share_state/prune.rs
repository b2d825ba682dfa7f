//! Removes the records of `__share_group_state` that later snapshots have replaced. Followers learn the new log start
//! offset with their next fetch.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;

use ottla_coordinator::ShareStateShard;
use ottla_env::{Env, Task};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;

use super::ShareCoordinator;
use crate::drivers::coordinator::CommittedEffect;

/// The shards' requests to delete old records. Each shard sends one per interval.
type Prunes<E> = UnboundedReceiver<CommittedEffect<E, ShareStateShard>>;

pub(crate) struct ShareStatePruner<E: Env> {
    shares: Arc<ShareCoordinator<E>>,
    /// `None` once the task runs.
    prunes: Mutex<Option<Prunes<E>>>,
}

impl<E: Env> ShareStatePruner<E> {
    pub(crate) fn new(shares: Arc<ShareCoordinator<E>>, prunes: Prunes<E>) -> Self {
        Self { shares, prunes: Mutex::new(Some(prunes)) }
    }

    pub(crate) fn start(&self) -> Option<Task> {
        let prunes = self.prunes.lock().take()?;
        Some(
            self.shares
                .env
                .spawn_lasting("share state pruning", run(Arc::clone(&self.shares), prunes)),
        )
    }
}

/// Runs until the coordinator stops.
async fn run<E: Env>(shares: Arc<ShareCoordinator<E>>, mut prunes: Prunes<E>) {
    let mut stopped = shares.stopped.subscribe();
    loop {
        let next = tokio::select! {
            biased;
            _ended = stopped.wait_for(|stopped| *stopped) => None,
            next = prunes.recv() => next,
        };
        let Some(CommittedEffect { live, effect }) = next else { return };
        let partition = live.partition();
        let before = effect.0;
        if before <= partition.log.offsets().local_log_start_offset.get()
            || partition.check_leader().is_err()
        {
            continue;
        }
        let log = Arc::clone(&partition.log);
        match shares.env.run_blocking(move || log.delete_records_before(before)).await {
            Ok(Ok(_)) => partition.watchers().wake_all(),
            Ok(Err(error)) => tracing::warn!(
                %error, partition = %partition.log.id(),
                "cannot remove old share state; the next round tries again"
            ),
            Err(_stopped) => {}
        }
    }
}
