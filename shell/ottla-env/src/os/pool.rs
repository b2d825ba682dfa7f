//! A small thread pool for blocking work. Unlike tokio's pool it never grows: a slow disk must slow
//! its readers down, not create more threads.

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
}

struct PoolInner {
    queue: Mutex<JobQueue>,
    filled: Condvar,
}

/// The pool's handle. The threads end after it is dropped.
pub(super) struct ThreadPool {
    inner: Arc<PoolInner>,
}

impl ThreadPool {
    pub(super) fn start(name: &str, threads: usize) -> io::Result<ThreadPool> {
        let queue = Mutex::new(JobQueue { jobs: VecDeque::new(), closed: false });
        let pool = ThreadPool { inner: Arc::new(PoolInner { queue, filled: Condvar::new() }) };
        for index in 0..threads {
            let inner = pool.inner.clone();
            let name = format!("{name}-{index}");
            std::thread::Builder::new().name(name).spawn(move || work(&inner))?;
        }
        Ok(pool)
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
        self.inner.queue.lock().jobs.push_back(job);
        self.inner.filled.notify_one();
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
    }
}

fn next(inner: &PoolInner) -> Option<PoolJob> {
    let mut queue = inner.queue.lock();
    loop {
        if let Some(job) = queue.jobs.pop_front() {
            return Some(job);
        }
        if queue.closed {
            return None;
        }
        inner.filled.wait(&mut queue);
    }
}
