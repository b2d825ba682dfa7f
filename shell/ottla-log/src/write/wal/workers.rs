//! The threads that write and sync the segments of different partitions in parallel.
//!
//! They do three kinds of work. While the WAL writer is busy with one step, they write the large appends of the next step to their
//! segments. In a step with direct appends of several partitions, they share the writes and syncs with the writer. And they write
//! the partitions of the flusher's larger passes, and make its syncs.
//!
//! Workers only save time. The writer does every part of its step that no worker has begun, so a step never waits for a thread to
//! be started or scheduled. The simulator depends on that: it has one thread, and runs no worker during a step.
//!
//! A *direct append* writes records straight to their segment. A *step* is one iteration of the writer of the write-ahead log
//! (WAL).

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_env::{Env, Task};
use ottla_plant::{Plant, planted};
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;

use super::Wal;
use super::run::{DirectAppendResult, LargePartitions, Staged};
use crate::error::DiskError;
use crate::options::FlushMode;

/// Limit for the workers of a data directory. They mostly wait for the disk, so the number of processors does not limit them. A
/// worker is started when there is work and no idle one.
const WORKERS_MAX: usize = 32;
/// A step without syncs gets one thread for each so many bytes. Waking a thread costs more than it saves on a smaller share.
const UNSYNCED_SHARE_BYTES: usize = 256 << 10;

/// The workers of a data directory, and the jobs that wait for them.
#[derive(Default)]
pub(super) struct SegmentWorkers {
    state: Mutex<WorkersState>,
}

#[derive(Default)]
struct WorkersState {
    /// At most one job for each partition, [`WORKERS_MAX`] for the current step, and a few for the flusher's pass.
    jobs: VecDeque<SegmentJob>,
    /// Numbers of the partitions whose [`SegmentJob::WriteAhead`] is queued or running.
    writing_ahead: Vec<u64>,
    /// One notifier for each idle worker. The last one belongs to the worker that became idle most recently.
    idle: Vec<Arc<Notify>>,
    tasks: Vec<Task>,
    /// The system has refused to start a thread, for example because of a container's limit. The existing workers do all the work.
    is_limited: bool,
    is_stopped: bool,
}

enum SegmentJob {
    /// Writes the records of the partition with this number, without a sync.
    WriteAhead(u64, Arc<dyn Staged>),
    /// Helps with the direct appends of the writer's current step.
    JoinStep(Arc<StepWork>),
    /// Writes partitions of the flusher's pass, or waits for the disk in the flusher's place.
    Flush(Pin<Box<dyn Future<Output = ()> + Send>>),
}

/// The direct appends of one step. Each thread takes the next partition until none is left.
struct StepWork {
    partitions: LargePartitions,
    flush: FlushMode,
    /// One for each partition. A thread holds the lock while it works on that partition.
    results: Vec<Mutex<Option<Result<DirectAppendResult, DiskError>>>>,
    next: AtomicUsize,
}

impl SegmentWorkers {
    /// Ends each worker after its current job.
    pub(super) fn stop(&self) {
        let mut state = self.state.lock();
        state.is_stopped = true;
        let jobs = std::mem::take(&mut state.jobs);
        state.idle.drain(..).for_each(|worker| worker.notify_one());
        // A job may have the last reference to its partition, which is better dropped without the lock.
        drop(state);
        drop(jobs);
    }
}

impl<E: Env> Wal<E> {
    /// Asks a worker to write the staged records of a partition to its segment. Returns false if the partition's previous job of
    /// this kind has not ended, or if there is no worker.
    pub(super) fn write_ahead(self: &Arc<Self>, number: u64, partition: Arc<dyn Staged>) -> bool {
        let mut state = self.workers.state.lock();
        if state.is_stopped || state.writing_ahead.contains(&number) {
            return false;
        }
        let idle = self.take_worker(&mut state);
        if state.tasks.is_empty() {
            return false;
        }
        state.writing_ahead.push(number);
        state.jobs.push_back(SegmentJob::WriteAhead(number, partition));
        drop(state);
        idle.inspect(|worker| worker.notify_one());
        true
    }

    /// Asks a worker to do background work. Returns false if there is no worker. The work is dropped then, or once the log has ended.
    pub(crate) fn flush_on_worker(
        self: &Arc<Self>,
        work: Pin<Box<dyn Future<Output = ()> + Send>>,
    ) -> bool {
        let mut state = self.workers.state.lock();
        if state.is_stopped {
            return false;
        }
        let idle = self.take_worker(&mut state);
        if state.tasks.is_empty() {
            return false;
        }
        state.jobs.push_back(SegmentJob::Flush(work));
        drop(state);
        idle.inspect(|worker| worker.notify_one());
        true
    }

    /// Writes the segments of these partitions in parallel, and syncs them in `flush=wal`. The step has `bytes` in all. Returns the
    /// results in the order of the partitions.
    pub(super) fn append_all(
        self: &Arc<Self>,
        partitions: &LargePartitions,
        bytes: usize,
    ) -> SmallVec<Result<DirectAppendResult, DiskError>, 1> {
        let threads = match self.flush {
            FlushMode::Wal => partitions.len(),
            FlushMode::None => partitions.len().min(bytes / UNSYNCED_SHARE_BYTES),
        };
        if threads <= 1 {
            return partitions.iter().map(|(_, one)| append(&**one, self.flush)).collect();
        }
        let work = Arc::new(StepWork {
            partitions: partitions.clone(),
            flush: self.flush,
            results: partitions.iter().map(|_| Mutex::new(None)).collect(),
            next: AtomicUsize::new(0),
        });
        for _ in 1..threads.min(WORKERS_MAX + 1) {
            let mut state = self.workers.state.lock();
            if state.is_stopped {
                break;
            }
            // Put the job first, because acknowledgements wait for the current step and not for the early writes of the next.
            state.jobs.push_front(SegmentJob::JoinStep(Arc::clone(&work)));
            let idle = self.take_worker(&mut state);
            drop(state);
            idle.inspect(|worker| worker.notify_one());
        }
        work.take_part();
        // Wait in reverse order. The last partition was begun last, so once it is done, the others usually are too.
        (0..partitions.len()).rev().for_each(|index| work.complete(index));
        self.workers.state.lock().jobs.retain(|job| !matches!(job, SegmentJob::JoinStep(_)));
        // Replace each result with a placeholder instead of taking it. If the slot were empty, a late worker would write that
        // partition again.
        let take =
            |result: &Mutex<Option<_>>| result.lock().replace(Ok(DirectAppendResult::Refused));
        work.results.iter().map(|result| take(result).expect("each is complete")).collect()
    }

    /// Waits until the workers have ended. Call it after the log has ended.
    pub(crate) async fn join_workers(&self) {
        self.workers.stop();
        let tasks = std::mem::take(&mut self.workers.state.lock().tasks);
        for task in tasks {
            // Ignore the result: a worker that panicked has already failed the node.
            let _stopped = task.await;
        }
    }

    /// Returns an idle worker, which the caller must wake. If there is none, starts another one within the limit.
    fn take_worker(self: &Arc<Self>, state: &mut WorkersState) -> Option<Arc<Notify>> {
        let idle = state.idle.pop();
        if idle.is_none() && state.tasks.len() < WORKERS_MAX && !state.is_limited {
            match self.env.try_spawn_dedicated("ottla-segment", Arc::clone(self).run_worker()) {
                Ok(task) => state.tasks.push(task),
                Err(error) => {
                    state.is_limited = true;
                    tracing::warn!(
                        %error,
                        workers = state.tasks.len(),
                        "cannot start another thread for the writes of segments, so large loads may be slower; raise the \
                         limit of processes, and restart the node"
                    );
                }
            }
        }
        idle
    }

    async fn run_worker(self: Arc<Self>) {
        let wake = Arc::new(Notify::new());
        loop {
            self.env.disk_pause().await;
            let job = {
                let mut state = self.workers.state.lock();
                if state.is_stopped {
                    return;
                }
                let job = state.jobs.pop_front();
                if job.is_none() {
                    state.idle.push(Arc::clone(&wake));
                }
                job
            };
            match job {
                Some(SegmentJob::JoinStep(work)) => work.take_part(),
                Some(SegmentJob::Flush(work)) => work.await,
                Some(SegmentJob::WriteAhead(number, partition)) => {
                    // Ignore a transient error. The writer runs into the same problem and handles it.
                    if let Err(error) = partition.append_directly()
                        && !error.passes()
                    {
                        self.fail(&error);
                    }
                    self.workers.state.lock().writing_ahead.retain(|other| *other != number);
                }
                None => wake.notified().await,
            }
        }
    }
}

impl StepWork {
    fn take_part(&self) {
        loop {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            if index >= self.partitions.len() {
                return;
            }
            self.complete(index);
        }
    }

    /// Writes and syncs one partition, or waits for the thread that does so.
    fn complete(&self, index: usize) {
        let (_, partition) = &self.partitions[index];
        self.results[index].lock().get_or_insert_with(|| append(&**partition, self.flush));
    }
}

/// Makes the direct append of one partition.
fn append(partition: &dyn Staged, flush: FlushMode) -> Result<DirectAppendResult, DiskError> {
    let answer = partition.append_directly()?;
    let is_written = answer != DirectAppendResult::Refused;
    if is_written && flush == FlushMode::Wal && !planted(Plant::StoredNotSynced) {
        partition.sync()?;
    }
    Ok(answer)
}

#[cfg(test)]
mod tests;
