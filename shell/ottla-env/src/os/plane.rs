//! The two sets of threads of a process (ADR 67). The *data plane* serves clients and replicates their records. The *control
//! plane* keeps the node in its cluster. They share no run queue, no timer, no poll of sockets and no pool for blocking work.

#![allow(clippy::disallowed_methods)]

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

use super::limits;
use super::pool::ThreadPool;
use super::processors::processors;
use super::turns::TurnScheduler;

/// The threads of one plane.
pub(super) struct Plane {
    pub(super) runtime: Handle,
    pub(super) pool: ThreadPool,
    pub(super) turns: Arc<TurnScheduler>,
    /// `None` for the data plane, whose runtime belongs to the caller.
    pub(super) own_runtime: Mutex<Option<Runtime>>,
}

impl Plane {
    /// The data plane, on the current runtime.
    pub(super) fn data() -> io::Result<Plane> {
        let pool = ThreadPool::start("ottla-disk", DATA_BLOCKING_THREADS)?;
        Ok(Plane::new(Handle::current(), pool, None))
    }

    pub(super) fn control() -> io::Result<Plane> {
        let pool = ThreadPool::start("ottla-ctl-io", CONTROL_BLOCKING_THREADS)?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(CONTROL_THREADS)
            .on_thread_start(|| IS_CONTROL_THREAD.set(true))
            .on_thread_park(limits::collect_before_sleep)
            .enable_all()
            .thread_name("ottla-control")
            .build()?;
        Ok(Plane::new(runtime.handle().clone(), pool, Some(runtime)))
    }

    fn new(runtime: Handle, pool: ThreadPool, own_runtime: Option<Runtime>) -> Plane {
        let turns = TurnScheduler::new(runtime.metrics().num_workers().min(processors()));
        Plane { runtime, pool, turns, own_runtime: Mutex::new(own_runtime) }
    }
}

impl Drop for Plane {
    fn drop(&mut self) {
        // A task may drop the last handle, and a task must not wait for a runtime.
        if let Some(runtime) = self.own_runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

thread_local! {
    /// Whether this thread runs tasks of the control plane.
    pub(super) static IS_CONTROL_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Enough to keep a disk's queue busy.
const DATA_BLOCKING_THREADS: usize = 4;
/// The quorum may wait for the disk on one of them.
const CONTROL_THREADS: usize = 2;
/// A snapshot may occupy one of them for seconds.
const CONTROL_BLOCKING_THREADS: usize = 2;
