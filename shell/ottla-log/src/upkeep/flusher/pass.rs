//! Writes the partitions of one flush pass to their segments, with as many threads as the pass needs to keep its schedule.
//!
//! The flusher writes a small pass itself. It hands a larger one to a worker, and further workers join while the pass is late. Each
//! thread takes the next partition until none is left. Afterwards the flusher writes what is left, so a pass also ends if the
//! directory has no worker.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Halt;
use super::halt::{flush_with, may_continue};
use super::schedule::FlushSchedule;
use crate::livelock::LivelockDetector;
use crate::partition::PartitionLog;
use crate::volume::Volume;

/// The state that the threads of a pass share.
pub(super) struct FlushPass<E: Env> {
    volume: Arc<Volume<E>>,
    /// The size of the entries that were not in segments when the pass began.
    bytes: u64,
    /// The last pass stopped early, or the disk is short of space.
    is_troubled: bool,
    schedule: Mutex<FlushSchedule>,
    progress: Mutex<PassProgress<E>>,
    /// The last worker has left the pass.
    workers_left: Notify,
}

struct PassProgress<E: Env> {
    /// The partitions that no thread has begun.
    waiting: VecDeque<Arc<PartitionLog<E>>>,
    workers: usize,
    /// Set by the first thread that had to stop. No thread begins a partition after that.
    halt: Option<Halt>,
}

impl<E: Env> FlushPass<E> {
    /// A pass over `logs`, whose new batches have arrived during the time `age`.
    pub(super) fn new(
        volume: Arc<Volume<E>>,
        logs: Vec<Arc<PartitionLog<E>>>,
        age: Duration,
        is_troubled: bool,
    ) -> Arc<FlushPass<E>> {
        let bytes = volume.wal.next_lsn().saturating_sub(volume.wal.flushed());
        let now = volume.env.now();
        let schedule = match volume.wal.scheduler.is_limiting(now) {
            true => FlushSchedule::slow(now, bytes, age, volume.options.flush_bytes),
            false => FlushSchedule::new(now, bytes, age, volume.options.flush_bytes),
        };
        Arc::new(FlushPass {
            volume,
            bytes,
            is_troubled,
            schedule: Mutex::new(schedule),
            progress: Mutex::new(PassProgress { waiting: logs.into(), workers: 0, halt: None }),
            workers_left: Notify::new(),
        })
    }

    /// Writes all partitions. If the pass stops early, those that are not written are dirty again.
    pub(super) async fn run(self: Arc<Self>) -> Result<(), Halt> {
        if self.bytes >= self.volume.options.flush_bytes / SMALL_PASS_PARTS {
            self.add_worker();
        }
        self.wait_for_workers().await;
        self.take_part().await;
        self.wait_for_workers().await;
        let mut progress = self.progress.lock();
        // A failed flush has put its own partition back on the dirty list.
        self.volume.dirty.lock().extend(progress.waiting.iter().map(|log| log.number()));
        progress.halt.take().map_or(Ok(()), Err)
    }

    async fn wait_for_workers(&self) {
        while self.progress.lock().workers > 0 {
            self.workers_left.notified().await;
        }
    }

    fn add_worker(self: &Arc<Self>) {
        {
            let mut progress = self.progress.lock();
            if progress.waiting.is_empty() || progress.workers >= WORKERS_MAX {
                return;
            }
            progress.workers += 1;
        }
        let guard = WorkerGuard(Arc::clone(self));
        self.volume.wal.flush_on_worker(Box::pin(async move {
            guard.0.take_part().await;
            drop(guard);
        }));
    }

    /// Writes partitions until none is left, or the pass has stopped.
    async fn take_part(self: &Arc<Self>) {
        let mut has_asked_for_help = false;
        while let Some(log) = self.next_log() {
            match self.flush_in_pieces(&log).await {
                // Each thread adds at most one more, and only if it had records to write.
                Ok(bytes) if !has_asked_for_help && bytes > 0 && self.is_late() => {
                    has_asked_for_help = true;
                    self.add_worker();
                }
                Ok(_) => {}
                Err(halt) => drop(self.progress.lock().halt.get_or_insert(halt)),
            }
        }
    }

    fn next_log(&self) -> Option<Arc<PartitionLog<E>>> {
        let mut progress = self.progress.lock();
        if progress.halt.is_some() { None } else { progress.waiting.pop_front() }
    }

    /// Flushes a partition in pieces with pauses between them. Writes the rest at once as soon as the pass becomes urgent. Returns
    /// the number of bytes.
    async fn flush_in_pieces(&self, log: &PartitionLog<E>) -> Result<u64, Halt> {
        let volume = &*self.volume;
        let mut livelock = LivelockDetector::new();
        let mut written = 0;
        while !self.is_urgent() {
            if !may_continue(volume, &mut livelock, written) {
                return Err(Halt::Offline);
            }
            let bytes_max = self.schedule.lock().bytes_max(volume.env.now());
            let piece = flush_with(volume, || log.flush_piece(bytes_max)).await?;
            written += piece.bytes;
            let pause = self.schedule.lock().note_write(volume.env.now(), piece.bytes);
            if let Some(pause) = pause {
                volume.env.nap(pause).await;
            }
            if piece.is_last {
                return Ok(written);
            }
        }
        Ok(written + flush_with(volume, || log.flush(None)).await?)
    }

    /// Whether the pass takes so long that new records would soon fill the staging buffers.
    fn is_late(&self) -> bool {
        let arrived = self.unflushed().saturating_sub(self.bytes);
        arrived >= self.volume.options.flush_bytes / 2
    }

    /// Whether the pass is urgent, because appends or a shutdown may soon have to wait for it.
    fn is_urgent(&self) -> bool {
        let wal = &self.volume.wal;
        let is_behind = self.unflushed() >= 2 * self.volume.options.flush_bytes;
        let is_troubled = self.is_troubled || wal.is_stalled();
        is_behind || is_troubled || wal.was_busy() || wal.is_sealed() || wal.is_half_full()
    }

    fn unflushed(&self) -> u64 {
        self.volume.wal.next_lsn().saturating_sub(self.volume.wal.flushed())
    }
}

/// Counts a worker as part of the pass, until its work has ended or was dropped.
struct WorkerGuard<E: Env>(Arc<FlushPass<E>>);

impl<E: Env> Drop for WorkerGuard<E> {
    fn drop(&mut self) {
        let mut progress = self.0.progress.lock();
        progress.workers -= 1;
        if progress.workers == 0 {
            self.0.workers_left.notify_one();
        }
    }
}

/// The flusher itself writes a pass that is smaller than the usual one divided by this.
const SMALL_PASS_PARTS: u64 = 4;
/// Limit for the workers of one pass.
const WORKERS_MAX: usize = 8;
