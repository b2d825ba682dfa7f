//! Keeps the staging buffers from filling up while the flusher waits for the disk.
//!
//! The syncs of a checkpoint can take seconds, and only the flusher frees staging buffers. If it made those syncs itself, appends
//! would stop at every checkpoint of a busy directory. So a worker makes them. Meanwhile the flusher begins no pass, because a pass
//! may remove and truncate files that the checkpoint lists. It only appends to segments, as a direct append does.

use std::sync::Arc;

use ottla_env::Env;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Flusher;
use crate::volume::Volume;

impl<E: Env> Flusher<E> {
    /// Runs `work`, which waits for the disk, and frees staging buffers meanwhile.
    pub(super) async fn wait_for_disk<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&Volume<E>) -> T + Send + 'static,
    ) -> T {
        let volume = Arc::clone(&self.volume);
        // A directory with little load has room for the records of a long wait, and needs no worker.
        if volume.wal.live_bytes() <= volume.options.buffer_budget_bytes / 4 {
            return work(&volume);
        }
        let work = Arc::new(Mutex::new(Some(work)));
        let (sender, mut result) = oneshot::channel();
        let job = (Arc::clone(&work), Arc::clone(&volume));
        volume.wal.flush_on_worker(Box::pin(async move {
            let (work, volume) = job;
            let work = work.lock().take();
            drop(work.map(|work| sender.send(work(&volume))));
        }));
        loop {
            tokio::select! {
                biased;
                done = &mut result => match (done, work.lock().take()) {
                    (Ok(done), _) => return done,
                    // No worker has taken the job.
                    (Err(_), Some(work)) => return work(&volume),
                    (Err(_), None) => unreachable!("only a panic ends a job without its result"),
                },
                () = volume.wal.flush_wanted.notified() => self.free_buffers(),
            }
        }
    }

    fn free_buffers(&mut self) {
        if !self.needs_buffers() {
            return;
        }
        // Read the position before the list. Each entry below it is then in a segment, or its partition is on the list.
        let durable = self.volume.wal.durable();
        let dirty = self.volume.dirty.lock().clone();
        let logs = Vec::from_iter(dirty.into_iter().filter_map(|log| self.registry.by_number(log)));
        for log in &logs {
            match log.write_durable_batches() {
                Ok(true) => {}
                Err(error) if !error.passes() => return self.volume.wal.fail(&error),
                // The next pass does the work, and handles a transient error.
                Ok(false) | Err(_) => return,
            }
        }
        self.cached.extend(logs);
        self.sort_cached();
        self.evict(durable, self.volume.options.buffer_budget_bytes / 2);
    }
}
