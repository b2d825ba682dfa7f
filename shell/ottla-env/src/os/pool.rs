//! A small thread pool for blocking work. Unlike tokio's pool it has a low limit: a slow disk must slow its readers down, not create
//! more threads. All threads but the first start when they are needed, because a container may allow only few.

#![allow(clippy::disallowed_methods)]

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use crate::task::Stopped;

type PoolJob = Box<dyn FnOnce() + Send>;

/// The jobs that wait for a thread. The queue needs no size limit, because each job belongs to a request, and the number of
/// requests is limited.
struct JobQueue {
    jobs: VecDeque<PoolJob>,
    closed: bool,
    threads: usize,
    idle_threads: usize,
}

struct PoolInner {
    name: &'static str,
    threads_max: usize,
    queue: Mutex<JobQueue>,
    filled: Condvar,
}

/// The pool's handle. The threads end after it is dropped.
pub(super) struct ThreadPool {
    inner: Arc<PoolInner>,
}

impl ThreadPool {
    pub(super) fn start(name: &'static str, threads_max: usize) -> io::Result<ThreadPool> {
        let queue = Mutex::new(JobQueue {
            jobs: VecDeque::new(),
            closed: false,
            threads: 0,
            idle_threads: 0,
        });
        let inner = PoolInner { name, threads_max, queue, filled: Condvar::new() };
        let pool = ThreadPool { inner: Arc::new(inner) };
        pool.add_thread(&mut pool.inner.queue.lock())?;
        Ok(pool)
    }

    fn add_thread(&self, queue: &mut JobQueue) -> io::Result<()> {
        let inner = self.inner.clone();
        let name = format!("{}-{}", inner.name, queue.threads);
        std::thread::Builder::new().name(name).spawn(move || work(&inner))?;
        queue.threads += 1;
        queue.idle_threads += 1;
        Ok(())
    }

    fn push(&self, job: PoolJob) {
        let mut queue = self.inner.queue.lock();
        queue.jobs.push_back(job);
        if queue.jobs.len() > queue.idle_threads && queue.threads < self.inner.threads_max {
            let _the_others_go_on = self.add_thread(&mut queue);
        }
        drop(queue);
        self.inner.filled.notify_one();
    }

    /// Queues `work` immediately, so jobs run in the order of the calls.
    pub(super) fn run<T, F>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<T, Stopped>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let job: PoolJob = Box::new(move || {
            // If the receiver was dropped, nobody needs the result.
            if !sender.is_closed() {
                let _ = sender.send(work());
            }
        });
        self.push(job);
        async move { receiver.await.map_err(|_| Stopped) }
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        let mut queue = self.inner.queue.lock();
        queue.closed = true;
        queue.jobs.clear();
        drop(queue);
        self.inner.filled.notify_all();
    }
}

fn work(inner: &PoolInner) {
    while let Some(job) = next(inner) {
        // The panic hook has reported the panic. The caller gets `Stopped`; the thread continues.
        let _ = catch_unwind(AssertUnwindSafe(job));
        inner.queue.lock().idle_threads += 1;
    }
}

fn next(inner: &PoolInner) -> Option<PoolJob> {
    let mut queue = inner.queue.lock();
    loop {
        if let Some(job) = queue.jobs.pop_front() {
            queue.idle_threads -= 1;
            return Some(job);
        }
        if queue.closed {
            return None;
        }
        inner.filled.wait(&mut queue);
    }
}
