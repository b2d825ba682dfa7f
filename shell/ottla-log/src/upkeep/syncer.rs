//! Makes the syncs that `flush.messages` and `flush.ms` ask for (`flush=none`).
//!
//! Each setting has its own loop, because acknowledgements wait for the first, and the second may have megabytes to write.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_env::Env;
use tokio::sync::oneshot;

use crate::disk::trouble::DiskTask;
use crate::error::DiskError;
use crate::fault::Failed;
use crate::partition::PartitionLog;
use crate::registry::LogRegistry;
use crate::volume::Volume;
use crate::write::wal::Staged;

/// One of the two loops. It blocks, so it needs a thread of its own.
pub(crate) struct LogSyncer<E: Env> {
    pub(crate) volume: Arc<Volume<E>>,
    pub(crate) registry: Arc<LogRegistry<E>>,
}

impl<E: Env> LogSyncer<E> {
    /// Serves `flush.messages` until the directory is closed or goes offline.
    pub(crate) async fn run_rounds(self) {
        let requests = &self.volume.sync_requests;
        loop {
            let Some((round, numbers)) = requests.begin_round() else {
                if requests.is_stopped() {
                    break;
                }
                requests.round_wanted.notified().await;
                continue;
            };
            let logs = self.logs(numbers);
            if self.make_stable(&logs, DiskTask::CountedSyncs).await.is_err() {
                break;
            }
            logs.iter().for_each(|log| log.end_sync_round(round));
            requests.progress.send_modify(|progress| progress.rounds_done = round);
        }
        requests.progress.send_modify(|progress| progress.has_ended = true);
    }

    /// Serves `flush.ms` until the directory is closed or goes offline.
    pub(crate) async fn run_timers(self) {
        let Volume { env, sync_requests: requests, .. } = &*self.volume;
        while !requests.is_stopped() {
            let now = env.now();
            match requests.next_due() {
                None => requests.timer_changed.notified().await,
                Some(due) if due > now => {
                    let _either =
                        env.timeout(due.since(now), requests.timer_changed.notified()).await;
                }
                Some(_) => {
                    let logs = self.logs(requests.take_due(now));
                    logs.iter().for_each(|log| log.begin_timed_sync());
                    if self.make_stable(&logs, DiskTask::TimedSyncs).await.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn logs(&self, numbers: BTreeSet<u64>) -> Vec<Arc<PartitionLog<E>>> {
        numbers.into_iter().filter_map(|number| self.registry.by_number(number)).collect()
    }

    /// Makes all records that these logs have staged survive a power cut.
    ///
    /// The segments are not enough. The write-ahead log has the entry that tells recovery to read them, and the records of a log
    /// that is new, internal or recently truncated.
    async fn make_stable(
        &self,
        logs: &[Arc<PartitionLog<E>>],
        task: DiskTask,
    ) -> Result<(), Failed> {
        let Volume { env, wal, sync_requests, .. } = &*self.volume;
        let staged = wal.next_lsn();
        wal.kick_if_behind();
        wal.wait_durable(staged).await?;
        loop {
            env.disk_pause().await;
            wal.check()?;
            match self.sync_segments(logs).await.and_then(|()| wal.sync()) {
                Ok(()) => {
                    wal.trouble.end(task);
                    // The sync of a write-ahead log that has gone offline does nothing.
                    return if wal.stable() >= staged { wal.check() } else { Err(wal.failure()) };
                }
                Err(error) if !error.passes() => wal.fail(&error),
                Err(_) if sync_requests.is_stopped() => {
                    return Err(Failed("it is being closed".into()));
                }
                Err(error) => env.sleep(wal.note_error(task, &error)).await,
            }
        }
    }

    /// Shares the syncs with the directory's workers, so that they share the file system's commits.
    async fn sync_segments(&self, logs: &[Arc<PartitionLog<E>>]) -> Result<(), DiskError> {
        let sync = |logs: &[Arc<PartitionLog<E>>]| logs.iter().try_for_each(|log| log.sync());
        let mut shares = logs.chunks(logs.len().div_ceil(THREADS_MAX).max(1));
        let own_share = shares.next().unwrap_or_default();
        let others = Vec::from_iter(shares.map(|share| {
            let (sender, result) = oneshot::channel();
            let logs = share.to_vec();
            self.volume
                .wal
                .flush_on_worker(Box::pin(async move { drop(sender.send(sync(&logs))) }));
            (share, result)
        }));
        let mut outcome = sync(own_share);
        for (share, result) in others {
            outcome = outcome.and(result.await.unwrap_or_else(|_no_worker| sync(share)));
        }
        outcome
    }
}

/// With this many for each loop, workers remain for the flusher.
const THREADS_MAX: usize = 12;
