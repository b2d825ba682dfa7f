//! The two sets of threads of a process (ADR 67). The *data plane* serves clients and replicates their records. The *control
//! plane* keeps the node in its cluster. They share no run queue, no timer, no poll of sockets and no pool for blocking work.

#![allow(clippy::disallowed_methods)]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

use super::limits;
use super::pool::ThreadPool;
use super::processors::processors;
use super::turns::TurnScheduler;
use crate::task::{ReadQueue, Stopped};

/// The threads of one plane.
pub(super) struct Plane {
    pub(super) runtime: Handle,
    pub(super) pool: ThreadPool,
    /// The pools for reads that wait for a disk, at most two for each data directory. Each starts with its first read.
    read_pools: Mutex<BTreeMap<ReadQueue, ThreadPool>>,
    pub(super) turns: Arc<TurnScheduler>,
    /// `None` for the data plane, whose runtime belongs to the caller.
    pub(super) own_runtime: Mutex<Option<Runtime>>,
}

impl Plane {
    /// The data plane, on the current runtime.
    pub(super) fn data() -> io::Result<Plane> {
        let pool = ThreadPool::start("ottla-disk", data_pool_threads())?;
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
        let read_pools = Mutex::default();
        Plane { runtime, pool, read_pools, turns, own_runtime: Mutex::new(own_runtime) }
    }

    /// Runs `work` on the pool of its queue, or on the general pool if the system starts no further thread.
    pub(super) fn run_disk_read<T, F>(
        &self,
        queue: ReadQueue,
        work: F,
    ) -> impl Future<Output = Result<T, Stopped>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let mut pools = self.read_pools.lock();
        let pool: &ThreadPool = match pools.entry(queue) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => match ThreadPool::start("ottla-read", data_pool_threads()) {
                Ok(pool) => free.insert(pool),
                Err(_no_thread) => &self.pool,
            },
        };
        pool.run(work)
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

/// The most threads of each pool of the data plane. Their work computes too, such as the checksums of a read.
pub(super) fn data_pool_threads() -> usize {
    processors().clamp(DATA_POOL_THREADS_MIN, DATA_POOL_THREADS_MAX)
}

/// Enough to keep a disk's queue busy.
const DATA_POOL_THREADS_MIN: usize = 4;
/// Each job may hold megabytes that the memory budget does not count.
const DATA_POOL_THREADS_MAX: usize = 16;
/// The quorum may wait for the disk on one of them.
const CONTROL_THREADS: usize = 2;
/// A snapshot may occupy one of them for seconds.
const CONTROL_BLOCKING_THREADS: usize = 2;
