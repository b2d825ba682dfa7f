//! [`OsEnv`]: one process on one machine.

#![allow(clippy::disallowed_methods)]

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;

use super::calls::longest_disk_call;
use super::clock::{ClockZero, OsSleep, wall_ms};
use super::dedicated::{self, Stop, block_on_until};
use super::disk::OsDisk;
use super::limits;
use super::memory;
use super::net::{Families, OsListener, OsStream};
use super::plane::{IS_CONTROL_THREAD, Plane};
use super::{portable, turns};
use crate::Env;
use crate::failure::NodeFailure;
use crate::lookup::AddressCache;
use crate::task::{BoxedTask, ReadQueue, Stopped, Task};
use crate::time::MonoTime;

/// Longest wait for the runtime's tasks when [`run`] returns.
const RUNTIME_STOP_LIMIT: Duration = Duration::from_secs(1);

/// The real clock, disk and network, on a tokio runtime.
#[derive(Clone)]
pub struct OsEnv {
    pub(super) inner: Arc<OsEnvInner>,
    disk: OsDisk,
    pub(super) failure: NodeFailure,
    is_control_plane: bool,
}

pub(super) struct OsEnvInner {
    data_plane: Plane,
    /// Started on first use, because only a node needs it.
    control_plane: OnceLock<io::Result<Plane>>,
    origin: ClockZero,
    addresses: AddressCache,
    /// Each dedicated thread holds a clone.
    threads: Arc<()>,
}

impl OsEnv {
    /// Creates an environment on the current tokio runtime.
    ///
    /// # Errors
    /// If the blocking threads cannot be started.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new() -> io::Result<OsEnv> {
        let inner = Arc::new(OsEnvInner {
            data_plane: Plane::data()?,
            control_plane: OnceLock::new(),
            origin: ClockZero::now(),
            addresses: AddressCache::default(),
            threads: Arc::default(),
        });
        Ok(OsEnv { inner, disk: OsDisk, failure: NodeFailure::new(), is_control_plane: false })
    }

    /// Lets this environment's threads poll a socket that another plane has accepted.
    ///
    /// # Errors
    /// Those of epoll_ctl(2). The connection is closed then.
    pub fn adopt(&self, stream: OsStream) -> io::Result<OsStream> {
        let _context = self.own_plane().runtime.enter();
        stream.register_again()
    }

    /// The plane for new tasks and listeners.
    fn own_plane(&self) -> &Plane {
        self.plane(self.is_control_plane)
    }

    /// The plane for timers and blocking work.
    ///
    /// Tasks of both planes call into shared parts, such as a log, and each part has only one environment. So the calling thread
    /// decides. Otherwise the quorum could wait for a timer of the data plane, and clients could fill the control plane's pool.
    fn callers_plane(&self) -> &Plane {
        self.plane(IS_CONTROL_THREAD.get())
    }

    fn plane(&self, is_control_plane: bool) -> &Plane {
        if is_control_plane && let Some(Ok(control_plane)) = self.inner.control_plane.get() {
            return control_plane;
        }
        &self.inner.data_plane
    }

    fn spawn_boxed(&self, name: &'static str, future: BoxedTask) -> Task {
        let (ended, done) = oneshot::channel();
        let guard = self.failure.guard(name);
        let running = self.own_plane().runtime.spawn(async move {
            let _guard = guard;
            future.await;
            let _ = ended.send(());
        });
        let handle = running.abort_handle();
        Task { done, abort: Arc::new(move || handle.abort()) }
    }

    fn spawn_in_turns(&self, name: &'static str, future: BoxedTask) -> Task {
        self.spawn_boxed(name, Box::pin(Arc::clone(&self.own_plane().turns).run(future)))
    }

    fn spawn_needed_thread(&self, name: &'static str, future: BoxedTask) -> Task {
        self.spawn_thread(name, future).unwrap_or_else(|error| {
            self.fail_node(&format!("the thread {name} could not be started: {error}"));
            // The channel's sender is dropped at once, so awaiting the task gives `Stopped`.
            Task { done: oneshot::channel().1, abort: Arc::new(|| {}) }
        })
    }

    fn spawn_thread(&self, name: &'static str, future: BoxedTask) -> io::Result<Task> {
        let (ended, done) = oneshot::channel();
        let stop = Arc::new(Stop::default());
        let runtime = self.own_plane().runtime.clone();
        let is_control_plane = self.is_control_plane;
        let stop_request = stop.clone();
        let guard = self.failure.guard(name);
        let counted = Arc::clone(&self.inner.threads);
        let body = move || {
            IS_CONTROL_THREAD.set(is_control_plane);
            let _guard = guard;
            let _context = runtime.enter();
            let has_ended = block_on_until(future, &stop_request);
            drop(counted);
            if has_ended {
                let _ = ended.send(());
            }
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(body)?;
        Ok(Task { done, abort: Arc::new(move || stop.stop()) })
    }
}

/// Starts a runtime with `workers` network threads (`None`: one per core), runs `main` on it and
/// stops it.
///
/// # Errors
/// If the threads cannot be started.
pub fn run<T, F, Fut>(workers: Option<usize>, main: F) -> io::Result<T>
where
    F: FnOnce(OsEnv) -> Fut,
    Fut: Future<Output = T>,
{
    let mut output = None;
    let slot = &mut output;
    run_boxed(workers, Box::new(|env| Box::pin(async move { *slot = Some(main(env).await) })))?;
    Ok(output.expect("the runtime returns only after `main` has ended"))
}

type BoxedMain<'a> = Box<dyn FnOnce(OsEnv) -> Pin<Box<dyn Future<Output = ()> + 'a>> + 'a>;

fn run_boxed(workers: Option<usize>, main: BoxedMain<'_>) -> io::Result<()> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(workers) = workers {
        builder.worker_threads(workers.max(1));
    }
    builder.on_thread_park(limits::collect_before_sleep);
    let runtime = builder.enable_all().thread_name("ottla-net").build()?;
    let env = runtime.block_on(async {
        let env = OsEnv::new()?;
        main(env.clone()).await;
        io::Result::Ok(env)
    })?;
    let has_threads = Arc::strong_count(&env.inner.threads) > 1;
    let control_runtime = env.plane(true).own_runtime.lock().take();
    // The data plane stops first, because a task that has moved there may still have a timer of the control plane.
    for runtime in std::iter::once(runtime).chain(control_runtime) {
        match has_threads {
            // A dedicated thread still runs, and its timers would panic without the runtime. So leak the runtime until the process
            // ends.
            true => std::mem::forget(runtime),
            false => runtime.shutdown_timeout(RUNTIME_STOP_LIMIT),
        }
    }
    Ok(())
}

impl Env for OsEnv {
    type Disk = OsDisk;
    type Listener = OsListener;
    type Stream = OsStream;
    type Sleep = OsSleep;

    #[inline]
    fn now(&self) -> MonoTime {
        self.inner.origin.elapsed()
    }

    fn usage(&self) -> crate::ProcessUsage {
        super::usage::read(&self.inner.data_plane)
    }

    fn wall_ms(&self) -> i64 {
        wall_ms()
    }

    fn sleep_until(&self, at: MonoTime) -> OsSleep {
        let _context = self.callers_plane().runtime.enter();
        self.inner.origin.sleep_until(at)
    }

    #[cfg(target_os = "macos")]
    fn fill_random(&self, into: &mut [u8]) {
        portable::fill_random(into);
    }

    #[cfg(target_os = "linux")]
    fn fill_random(&self, into: &mut [u8]) {
        let mut done = 0;
        while done < into.len() {
            let flags = rustix::rand::GetRandomFlags::empty();
            match rustix::rand::getrandom(&mut into[done..], flags) {
                Ok(count) => done += count,
                Err(error) => assert!(error == rustix::io::Errno::INTR, "getrandom: {error}"),
            }
        }
    }

    fn spawn<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(future))
    }

    fn spawn_for_client<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_in_turns(name, Box::pin(future))
    }

    #[inline]
    fn is_turn_over(&self) -> bool {
        turns::is_over()
    }

    fn request_turn(&self, length: Duration) -> bool {
        turns::request(length)
    }

    fn prioritize_task(&self) {
        turns::prioritize();
    }

    fn control_plane(&self) -> OsEnv {
        if let Err(error) = self.inner.control_plane.get_or_init(Plane::control) {
            self.fail_node(&format!(
                "the threads of the control plane could not be started: {error}"
            ));
        }
        OsEnv { is_control_plane: true, ..self.clone() }
    }

    fn spawn_dedicated<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_needed_thread(name, Box::pin(future))
    }

    fn try_spawn_dedicated<F>(&self, name: &'static str, future: F) -> io::Result<Task>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_thread(name, Box::pin(future))
    }

    fn run_blocking<T, F>(&self, work: F) -> impl Future<Output = Result<T, Stopped>> + Send
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let guard = self.failure.guard("on the blocking pool");
        self.callers_plane().pool.run(move || {
            let _guard = guard;
            work()
        })
    }

    fn run_disk_read<T, F>(
        &self,
        queue: ReadQueue,
        work: F,
    ) -> impl Future<Output = Result<T, Stopped>> + Send
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let guard = self.failure.guard("on the pool for reads");
        self.callers_plane().run_disk_read(queue, move || {
            let _guard = guard;
            work()
        })
    }

    fn for_new_node(&self) -> OsEnv {
        OsEnv { failure: self.failure.of_new_node(), ..self.clone() }
    }

    fn fail_node(&self, reason: &str) {
        self.failure.set(reason);
    }

    #[inline]
    fn is_node_failed(&self) -> bool {
        self.failure.is_set()
    }

    fn stop_node(&self) {
        self.failure.stop();
    }

    fn is_node_stopping(&self) -> bool {
        self.failure.is_stopping()
    }

    fn node_failed(&self) -> impl Future<Output = String> + Send {
        let failure = self.failure.clone();
        async move { failure.reason().await }
    }

    fn open_files_max(&self) -> Option<u64> {
        limits::open_files_max()
    }

    fn memory_bytes(&self) -> Option<u64> {
        if portable::is_on() {
            portable::machine_bytes()
        } else {
            memory::memory_bytes(Path::new("/"))
        }
    }

    fn processors(&self) -> usize {
        super::processors::processors()
    }

    async fn nap(&self, duration: Duration) {
        if !dedicated::nap(duration).await {
            self.sleep(duration).await;
        }
    }

    fn longest_disk_call(&self) -> Duration {
        longest_disk_call()
    }

    fn disk_pause(&self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }

    fn disk(&self) -> &OsDisk {
        &self.disk
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<OsListener> {
        let _context = self.own_plane().runtime.enter();
        OsListener::bind(address, Families::All)
    }

    async fn listen_beside_ipv4(&self, address: SocketAddr) -> io::Result<OsListener> {
        let _context = self.own_plane().runtime.enter();
        OsListener::bind(address, Families::Single)
    }

    fn host_name(&self) -> Option<String> {
        super::net::host_name()
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<OsStream> {
        OsStream::connect(address).await
    }

    fn address_cache(&self) -> Option<&AddressCache> {
        Some(&self.inner.addresses)
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        Ok(tokio::net::lookup_host((host, port)).await?.collect())
    }
}
