//! [`SimEnv`]: one process on one simulated machine.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::oneshot;

use super::core::{SimCore, SimWorld, TaskThreads};
use super::disk::SimDisk;
use super::network::{Arrival, MachineId};
use super::panics::panic_point;
use super::stream::{SimListener, SimStream};
use super::timers::TimerKey;
use crate::Env;
use crate::failure::NodeFailure;
use crate::lookup::AddressCache;
use crate::task::{BoxedTask, Stopped, Task};
use crate::time::MonoTime;

/// The number of attempts to connect to a machine that does not respond. At one per second, this matches Linux's timeout of 127 s.
const CONNECT_TRIES: u32 = 127;
/// Time between two attempts.
const CONNECT_RETRY: Duration = Duration::from_secs(1);

/// The environment of one process on a simulated machine. After a kill or a power cut its disk
/// fails and it cannot spawn tasks.
#[derive(Clone)]
pub struct SimEnv {
    core: Arc<SimCore>,
    node: MachineId,
    process: u64,
    disk: SimDisk,
    failure: NodeFailure,
    /// Time at which a task began to wait for a disk that hangs; `u64::MAX` if none waits.
    hangs_since: Arc<AtomicU64>,
    /// The threads of the tasks that [`Env::spawn`] starts.
    threads: TaskThreads,
    addresses: AddressCache,
}

/// See [`Env::sleep_until`].
pub struct SimSleep {
    core: Arc<SimCore>,
    at: u64,
    key: Option<TimerKey>,
}

impl SimSleep {
    pub(super) fn new(core: Arc<SimCore>, at: u64) -> SimSleep {
        SimSleep { core, at, key: None }
    }
}

impl Future for SimSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        panic_point();
        let core = self.core.clone();
        let mut world = core.lock();
        if let Some(key) = self.key.take() {
            world.timers.clear(key);
        }
        if world.now >= self.at {
            return Poll::Ready(());
        }
        self.key = Some(world.timers.set(self.at, cx.waker().clone()));
        Poll::Pending
    }
}

impl Drop for SimSleep {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            self.core.lock().timers.clear(key);
        }
    }
}

impl SimEnv {
    pub(super) fn new(core: Arc<SimCore>, node: MachineId) -> SimEnv {
        let (process, disk, failure, addresses) = {
            let mut world = core.lock();
            let node = world.node(node);
            (node.process, node.disk.clone(), node.failure.clone(), node.addresses.clone())
        };
        let hangs_since = Arc::new(AtomicU64::new(u64::MAX));
        let threads = TaskThreads::DataPlane;
        SimEnv { core, node, process, disk, failure, hangs_since, threads, addresses }
    }

    /// The address of this machine.
    pub fn ip(&self) -> IpAddr {
        address_of(self.node)
    }

    fn sleep_nanos(&self, nanos: u64) -> SimSleep {
        let at = self.core.lock().now.saturating_add(nanos);
        SimSleep::new(self.core.clone(), at)
    }

    /// The machine that an address belongs to, if any.
    fn route(&self, world: &SimWorld, ip: IpAddr) -> Option<MachineId> {
        if ip.is_loopback() || ip.is_unspecified() {
            return Some(self.node);
        }
        let index =
            (0..world.nodes.len()).find(|index| address_of(MachineId(*index as u8)) == ip)?;
        Some(MachineId(index as u8))
    }

    /// Makes one attempt to connect. `None` if no answer comes; otherwise the connection or its
    /// refusal.
    fn try_connect(&self, address: SocketAddr) -> Option<io::Result<SimStream>> {
        let mut world = self.core.lock();
        let far = self.route(&world, address.ip())?;
        let cut = world.network.is_cut(self.node, far) || world.network.is_cut(far, self.node);
        if cut || !*world.node(far).up.borrow() {
            return None;
        }
        if !world.network.listeners.is_open(far, address) {
            return Some(Err(ErrorKind::ConnectionRefused.into()));
        }
        let SimWorld { network, random, .. } = &mut *world;
        let (there, back) = network.connect(self.node, far, random);
        let own_ip = if address.ip().is_loopback() { address.ip() } else { self.ip() };
        let local = SocketAddr::new(own_ip, network.listeners.free_port(self.node));
        let arrival = Arrival { reads: there, writes: back, local: address, peer: local };
        network.listeners.arrive(far, arrival);
        drop(world);
        let ends = Arrival { reads: back, writes: there, local, peer: address };
        Some(Ok(SimStream::new(&self.core, ends)))
    }

    fn spawn_boxed(&self, name: &'static str, threads: TaskThreads, future: BoxedTask) -> Task {
        panic_point();
        let (ended, done) = oneshot::channel();
        let guard = self.failure.guard(name);
        let future = Box::pin(async move {
            let _guard = guard;
            future.await;
            let _ = ended.send(());
        });
        let id = self.core.spawn((self.node, self.process), name, threads, future);
        // Weak, because a task may hold its own handle, which must not keep the world alive.
        let core = Arc::downgrade(&self.core);
        let abort = move || {
            if let (Some(id), Some(core)) = (id, core.upgrade()) {
                core.abort(id);
            }
        };
        Task { done, abort: Arc::new(abort) }
    }
}

/// The address of a machine.
pub(super) fn address_of(node: MachineId) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(10, 0, 0, node.0 + 1))
}

impl Env for SimEnv {
    type Disk = SimDisk;
    type Listener = SimListener;
    type Stream = SimStream;
    type Sleep = SimSleep;

    fn now(&self) -> MonoTime {
        panic_point();
        MonoTime(self.core.lock().now)
    }

    fn wall_ms(&self) -> i64 {
        panic_point();
        self.core.lock().wall_ms(self.node)
    }

    fn sleep_until(&self, at: MonoTime) -> SimSleep {
        SimSleep::new(self.core.clone(), at.0)
    }

    fn fill_random(&self, into: &mut [u8]) {
        panic_point();
        self.core.lock().random.fill(into);
    }

    fn spawn<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, self.threads, Box::pin(future))
    }

    fn control_plane(&self) -> SimEnv {
        SimEnv { threads: TaskThreads::Other, ..self.clone() }
    }

    fn spawn_dedicated<F>(&self, name: &'static str, future: F) -> Task
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, TaskThreads::Other, Box::pin(future))
    }

    fn run_blocking<T, F>(&self, work: F) -> impl Future<Output = Result<T, Stopped>> + Send
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let env = self.clone();
        self.spawn_boxed(
            "blocking",
            TaskThreads::Other,
            Box::pin(async move {
                env.disk_pause().await;
                if !sender.is_closed() {
                    let _ = sender.send(work());
                }
            }),
        );
        async move { receiver.await.map_err(|_| Stopped) }
    }

    fn for_new_node(&self) -> SimEnv {
        SimEnv { failure: self.failure.of_new_node(), ..self.clone() }
    }

    fn fail_node(&self, reason: &str) {
        self.failure.set(reason);
    }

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

    fn longest_disk_call(&self) -> Duration {
        match self.hangs_since.load(Ordering::Relaxed) {
            u64::MAX => Duration::ZERO,
            since => Duration::from_nanos(self.core.lock().now.saturating_sub(since)),
        }
    }

    fn disk_pause(&self) -> impl Future<Output = ()> + Send {
        let nanos = {
            let mut live = self.disk.lock_live();
            let (min, max) = live.latency;
            live.random.between(min.as_nanos() as u64, max.as_nanos() as u64)
        };
        let pause = self.sleep_nanos(nanos);
        let disk = self.disk.clone();
        let core = self.core.clone();
        let hangs_since = self.hangs_since.clone();
        async move {
            pause.await;
            while let Some(mut hangs) = disk.hanging() {
                let now = core.lock().now;
                hangs_since.fetch_min(now, Ordering::Relaxed);
                // This cannot fail: the disk owns the sender.
                let _ = hangs.wait_for(|hangs| !hangs).await;
            }
            hangs_since.store(u64::MAX, Ordering::Relaxed);
        }
    }

    fn disk(&self) -> &SimDisk {
        &self.disk
    }

    async fn listen(&self, address: SocketAddr) -> io::Result<SimListener> {
        let mut world = self.core.lock();
        if !world.lives(self.node, self.process) {
            return Err(ErrorKind::NotConnected.into());
        }
        let ip = address.ip();
        if !(ip.is_loopback() || ip.is_unspecified() || ip == self.ip()) {
            return Err(ErrorKind::AddrNotAvailable.into());
        }
        let address = world.network.listeners.bind(self.node, address)?;
        Ok(SimListener::new(self.core.clone(), self.node, address))
    }

    /// Simulated machines have no IPv6.
    async fn listen_beside_ipv4(&self, _address: SocketAddr) -> io::Result<SimListener> {
        Err(ErrorKind::AddrNotAvailable.into())
    }

    fn host_name(&self) -> Option<String> {
        Some(self.core.lock().node(self.node).name.to_string())
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<SimStream> {
        for _ in 0..CONNECT_TRIES {
            let delay = {
                let mut world = self.core.lock();
                let far = self.route(&world, address.ip()).ok_or(ErrorKind::NetworkUnreachable)?;
                let SimWorld { network, random, .. } = &mut *world;
                network.delay(self.node, far, random)
            };
            self.sleep_nanos(delay).await;
            if let Some(answer) = self.try_connect(address) {
                self.sleep_nanos(delay).await;
                return answer;
            }
            self.sleep(CONNECT_RETRY).await;
        }
        Err(ErrorKind::TimedOut.into())
    }

    fn address_cache(&self) -> Option<&AddressCache> {
        Some(&self.addresses)
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let delay = self.core.lock().node(self.node).lookup_delay;
        if !delay.is_zero() && host.parse::<IpAddr>().is_err() {
            self.sleep(delay).await;
        }
        let world = self.core.lock();
        let named = world.nodes.iter().position(|node| node.name == host);
        let named = named.or_else(|| world.aliases.get(host).map(|node| usize::from(node.0)));
        let ip = match (host.parse::<IpAddr>(), named) {
            (Ok(ip), _) => ip,
            (Err(_), Some(index)) => address_of(MachineId(index as u8)),
            (Err(_), None) if host == "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            (Err(_), None) => {
                let text = format!("unknown host {host}");
                return Err(io::Error::new(ErrorKind::NotFound, text));
            }
        };
        Ok(vec![SocketAddr::new(ip, port)])
    }
}
