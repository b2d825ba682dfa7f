//! Clock, disk, network, tasks and random numbers: the only interface between Ottla and the
//! operating system.
//!
//! All code above this crate is generic over [`Env`]. It runs unchanged on [`os::OsEnv`] (tokio and
//! the operating system) and on [`sim::SimEnv`]: one thread, virtual time, a disk that loses
//! unsynced data and a faulty network, all controlled by a seed. No other crate calls the operating
//! system. tokio's synchronisation types and `select!` work in both environments and are used
//! directly.
//!
//! Dispatch is static: the few types that need the environment have it as a type parameter.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

// Lowest module first: a module uses only those listed above it.
pub mod time;

pub mod task;

mod distribution;

mod usage;

mod failure;

pub mod disk;

pub mod net;

pub mod store;

pub mod buffer;

pub mod lookup;

pub mod probe;

mod warning_pause;

pub mod os;

pub mod sim;

pub use buffer::{AlignedBuffer, BufferWriter, SharedBuffer};
pub use disk::{Advice, Disk, Entry, File, FileKind, LockError, Metadata, OpenOptions, OtherUsers};
pub use distribution::{BucketCounts, Distribution};
pub use failure::{Panicked, contained};
pub use net::{Disconnector, Listener, Stream};
pub use task::{FULL_TURN, LONG_TURN, ReadQueue, Stopped, Task, compile_once};
pub use time::MonoTime;
pub use usage::ProcessUsage;
pub use warning_pause::WarningPause;

/// The environment of one node. Cheap to clone; all clones belong to the same node.
pub trait Env: Clone + Send + Sync + 'static {
    /// The node's file system.
    type Disk: Disk;
    /// A bound, listening socket.
    type Listener: Listener<Stream = Self::Stream>;
    /// A connected byte stream.
    type Stream: Stream<File = <Self::Disk as Disk>::File>;
    /// The future of [`Env::sleep_until`].
    type Sleep: Future<Output = ()> + Send + Unpin + 'static;

    /// Monotonic time since the start of the process. It is comparable only within the process.
    fn now(&self) -> MonoTime;
    /// The wall clock in milliseconds since 1970. It may jump forwards or backwards.
    fn wall_ms(&self) -> i64;
    /// Completes at `at`, or immediately if that time has passed.
    fn sleep_until(&self, at: MonoTime) -> Self::Sleep;
    /// Completes after `duration`.
    fn sleep(&self, duration: Duration) -> Self::Sleep {
        self.sleep_until(self.now() + duration)
    }
    /// Fills `into` with random bytes. In simulation they come from the seed.
    fn fill_random(&self, into: &mut [u8]);
    /// Returns a random number.
    fn random_u64(&self) -> u64 {
        let mut bytes = [0; 8];
        self.fill_random(&mut bytes);
        u64::from_le_bytes(bytes)
    }

    /// Runs `future` on the node's worker threads. Dropping the [`Task`] does not stop it. If the
    /// future panics, the node fails.
    fn spawn<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static;
    /// Runs `future` on a thread of its own, where it may call the (blocking) disk directly.
    ///
    /// In simulation it is an ordinary task. Its loop must await [`Env::disk_pause`] before each
    /// durable step, so that simulated time passes and other tasks can run.
    fn spawn_dedicated<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static;
    /// Like [`Env::spawn_dedicated`], for a thread that the node can do without.
    ///
    /// # Errors
    /// If the system starts no further thread. The node goes on.
    fn try_spawn_dedicated<F>(&self, name: &'static str, future: F) -> io::Result<Task>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Ok(self.spawn_dedicated(name, future))
    }
    /// Runs blocking `work` on a small thread pool instead of the network threads.
    fn run_blocking<T, F>(&self, work: F) -> impl Future<Output = Result<T, Stopped>> + Send
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static;
    /// Like [`Env::run_blocking`], for a client's read that is known to wait for a disk. It waits only for the reads of its `queue`,
    /// and delays no other work.
    fn run_disk_read<T, F>(
        &self,
        _queue: ReadQueue,
        work: F,
    ) -> impl Future<Output = Result<T, Stopped>> + Send
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        self.run_blocking(work)
    }

    /// Returns the environment of the same node for the work that keeps it in its cluster: heartbeats, the quorum, the controller,
    /// metadata and health checks. Its tasks have threads of their own, so that no load of clients delays them (ADR 67).
    fn control_plane(&self) -> Self {
        self.clone()
    }

    /// Like [`Env::spawn`], for a task whose work a client can enlarge.
    ///
    /// A *turn* is the time for which a task runs before it waits again. Tasks with short turns go first, the others share the
    /// remaining time equally, and a task whose turns are long is moved to other threads. The following methods have an effect only
    /// in such a task, and none in simulation, where work takes no time.
    fn spawn_for_client<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, future)
    }
    /// Whether the current turn has lasted for [`FULL_TURN`].
    fn is_turn_over(&self) -> bool {
        false
    }
    /// Lets other tasks run if [`Env::is_turn_over`]. Call it in each loop that a client can keep from waiting.
    fn yield_if_turn_over(&self) -> impl Future<Output = ()> + Send {
        async {
            if self.is_turn_over() {
                tokio::task::yield_now().await;
            }
        }
    }
    /// Whether the current turn was scheduled for work of this length. If not, the next one is, and the caller should yield.
    /// Without this call, a task counts as expensive only after its first long turn.
    fn request_turn(&self, _length: Duration) -> bool {
        true
    }
    /// Waits for a turn that was scheduled for work of this length. See [`Env::request_turn`].
    fn begin_turn(&self, length: Duration) -> impl Future<Output = ()> + Send {
        async move {
            if !self.request_turn(length) {
                tokio::task::yield_now().await;
            }
        }
    }
    /// Lets the current task go first from now on, however long its turns are.
    fn prioritize_task(&self) {}

    /// Returns an environment on the same machine for a node that starts now. Earlier failures of
    /// other nodes do not affect it. If it fails, this environment is marked as failed too.
    fn for_new_node(&self) -> Self {
        self.clone()
    }

    /// Reports that this node can no longer work: a task panicked in the middle of a change, a
    /// necessary thread ended, or a disk does not answer. Only the first reason is kept. The code
    /// that runs the node must then end it; the next start recovers the data.
    fn fail_node(&self, reason: &str) {
        let _unused = reason;
    }
    /// Whether [`Env::fail_node`] was called.
    fn is_node_failed(&self) -> bool {
        false
    }
    /// Completes with the reason once [`Env::fail_node`] was called.
    fn node_failed(&self) -> impl Future<Output = String> + Send {
        std::future::pending()
    }

    /// Limit of open files and sockets for this process; `None` if there is no limit.
    fn open_files_max(&self) -> Option<u64> {
        None
    }
    /// Memory in bytes that this process may use, limited by the machine or its container; `None`
    /// if unknown. Reads files under /proc and /sys, so call it only once, at the start.
    fn memory_bytes(&self) -> Option<u64> {
        None
    }
    /// The number of processors that this process may use.
    fn processors(&self) -> usize {
        1
    }
    /// The resources that this process uses. Reads files under /proc.
    fn usage(&self) -> ProcessUsage {
        ProcessUsage::default()
    }

    /// Runs `future` like [`Env::spawn`], for work the node cannot do without: if it ends before
    /// [`Env::stop_node`] was called, the node fails.
    fn spawn_lasting<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn(name, fail_node_after(self.clone(), name, future))
    }
    /// Like [`Env::spawn_lasting`], on a thread of its own. For a task that may compute for long.
    fn spawn_lasting_dedicated<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_dedicated(name, fail_node_after(self.clone(), name, future))
    }
    /// Reports that this node is shutting down: its tasks may end from now on.
    fn stop_node(&self) {}
    /// Whether [`Env::stop_node`] was called.
    fn is_node_stopping(&self) -> bool {
        false
    }

    /// Like [`Env::sleep`], but for fractions of a millisecond. That precision is reached only in a task that was started with
    /// [`Env::spawn_dedicated`].
    fn nap(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        self.sleep(duration)
    }

    /// Duration of the longest disk call in progress; zero if there is none.
    fn longest_disk_call(&self) -> Duration {
        Duration::ZERO
    }
    /// Lets simulated time pass for a disk operation. Completes immediately on a real machine.
    fn disk_pause(&self) -> impl Future<Output = ()> + Send;

    /// The node's disk.
    fn disk(&self) -> &Self::Disk;

    /// Binds a socket and listens on it. Port 0 picks a free port.
    ///
    /// # Errors
    /// Those of bind(2).
    fn listen(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::Listener>> + Send;
    /// Like [`Env::listen`], but `[::]` accepts only IPv6 connections, whatever the system's
    /// default is. For an IPv6 address whose port another socket uses for IPv4.
    ///
    /// # Errors
    /// Those of bind(2); `AddrNotAvailable` if the machine has no IPv6.
    fn listen_beside_ipv4(
        &self,
        address: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::Listener>> + Send {
        self.listen(address)
    }
    /// The machine's own host name. Other machines may not be able to resolve it.
    fn host_name(&self) -> Option<String> {
        None
    }
    /// Opens a TCP connection. There is no time limit except the operating system's.
    ///
    /// # Errors
    /// Those of connect(2).
    fn connect(&self, address: SocketAddr)
    -> impl Future<Output = io::Result<Self::Stream>> + Send;
    /// Resolves a host name. Literal IP addresses need no name server.
    ///
    /// # Errors
    /// If the name is unknown or no name server answers.
    fn resolve(
        &self,
        host: &str,
        port: u16,
    ) -> impl Future<Output = io::Result<Vec<SocketAddr>>> + Send;
    /// The last good addresses of this process, for [`lookup::addresses`]. `None` if the environment keeps none.
    fn address_cache(&self) -> Option<&lookup::AddressCache> {
        None
    }

    /// Runs `future`, but at most for `limit`.
    ///
    /// # Errors
    /// [`time::Elapsed`] if `limit` passes first.
    fn timeout<F>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, time::Elapsed>> + Send
    where
        F: Future + Send,
    {
        let sleep = self.sleep(limit);
        async move {
            tokio::select! {
                biased;
                output = future => Ok(output),
                () = sleep => Err(time::Elapsed),
            }
        }
    }
}

async fn fail_node_after(env: impl Env, name: &'static str, task: impl Future<Output = ()>) {
    task.await;
    if !env.is_node_stopping() {
        env.fail_node(&format!("the task {name} ended unexpectedly"));
    }
}

/// Opens an existing file for reading.
///
/// # Errors
/// Those of open(2).
pub fn open_read<D: Disk>(disk: &D, path: &Path) -> io::Result<D::File> {
    disk.open(path, &OpenOptions::read_only())
}
