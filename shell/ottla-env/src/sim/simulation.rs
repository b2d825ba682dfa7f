//! [`Sim`]: the simulated world as tests use it, with its machines, their failures and their
//! network.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;

use super::core::{NextStep, RunLimits, SimCore, SimMachine, SimWorld, poll_once};
use super::disk::{LossPlan, SimDisk};
use super::env::{SimEnv, SimSleep};
use super::network::MachineId;
use super::panics::Panics;
use super::random::Random;
use super::spinning::SpinLimits;
use super::trace::Trace;
use crate::failure::NodeFailure;
use crate::lookup::AddressCache;
use crate::time::MonoTime;

/// Virtual time that one [`Sim::block_on`] may take. A longer run is treated as endless.
const TIME_LIMIT: Duration = Duration::from_secs(24 * 60 * 60);
/// Number of available addresses.
const NODES_MAX: usize = 200;
/// Number of waiting tasks named in a report.
const WAITING_SHOWN: usize = 12;

/// A simulated world. Dropping it drops every task.
pub struct Sim {
    core: Arc<SimCore>,
}

impl Sim {
    /// Creates an empty world.
    pub fn new(seed: u64) -> Sim {
        Sim { core: Arc::new(SimCore::new(seed)) }
    }

    /// The seed of this world.
    pub fn seed(&self) -> u64 {
        self.core.lock().seed
    }

    /// Returns the machine of that name. Creates it with an empty disk if it does not exist.
    pub fn node(&self, name: &str) -> SimEnv {
        match self.find(name) {
            Some(node) => SimEnv::new(self.core.clone(), node),
            None => {
                let seed = self.core.lock().random.next_u64();
                self.node_on(name, SimDisk::new(seed))
            }
        }
    }

    /// Creates a machine with this disk.
    ///
    /// # Panics
    /// If the name is taken, or there are too many machines.
    pub fn node_on(&self, name: &str, disk: SimDisk) -> SimEnv {
        assert!(self.find(name).is_none(), "a machine called {name} already exists");
        let mut world = self.core.lock();
        assert!(world.nodes.len() < NODES_MAX, "a world can have at most {NODES_MAX} machines");
        let node = MachineId(world.nodes.len() as u8);
        let clock = disk.lock_live().clock.clone();
        {
            let mut live = disk.lock_live();
            live.random = Random::new(world.random.next_u64());
            live.watch = world.tripped.clone();
        }
        let (up, _) = watch::channel(true);
        let name = name.to_owned();
        let skew_ms = 0;
        let drift_ppm = 0;
        world.nodes.push(SimMachine {
            name,
            disk,
            process: 0,
            up,
            skew_ms,
            drift_ppm,
            clock,
            paused: None,
            starved: None,
            starved_task: None,
            lookup_delay: Duration::ZERO,
            addresses: AddressCache::default(),
            failure: NodeFailure::new(),
            panics: Panics::default(),
        });
        world.set_clocks();
        drop(world);
        SimEnv::new(self.core.clone(), node)
    }

    /// Returns the disk of a machine.
    pub fn disk(&self, name: &str) -> SimDisk {
        let node = self.named(name);
        self.core.lock().node(node).disk.clone()
    }

    /// Kills the process. The machine keeps running, with its page cache, and its connections are
    /// closed.
    pub fn kill(&self, name: &str) {
        let node = self.named(name);
        self.go_down(node);
        self.core.abort_all(Some(node));
        self.end_process(node, &LossPlan::kill());
    }

    /// Cuts the power. The seed decides which unsynced data is lost. Peers get no notice.
    pub fn power_cut(&self, name: &str) {
        let seed = self.core.lock().random.next_u64();
        self.power_cut_with(name, &LossPlan::seeded(seed));
    }

    /// Cuts the power. `plan` decides which unsynced data is lost.
    pub fn power_cut_with(&self, name: &str, plan: &LossPlan) {
        let node = self.named(name);
        self.go_down(node);
        self.core.lock().network.silence(node);
        self.core.abort_all(Some(node));
        self.end_process(node, plan);
    }

    /// Cuts the power while the machine's disk carries out effect number `after` from now (0 is the
    /// next). That effect may be applied, missing or torn.
    pub fn cut_power_at_effect(&self, name: &str, after: u64) {
        self.disk(name).cut_power_at(after);
    }

    /// Cancels [`Sim::cut_power_at_effect`] if it has not happened yet.
    pub fn keep_power(&self, name: &str) {
        self.disk(name).keep_power();
    }

    /// Starts the machine again with the same disk.
    ///
    /// # Panics
    /// If the machine is running.
    pub fn restart(&self, name: &str) -> SimEnv {
        let node = self.named(name);
        {
            let mut world = self.core.lock();
            let node = world.node(node);
            assert!(!*node.up.borrow(), "{name} is already running");
            node.up.send_replace(true);
            node.failure = NodeFailure::new();
            node.panics = Panics::default();
        }
        SimEnv::new(self.core.clone(), node)
    }

    /// Whether the machine is running.
    pub fn is_up(&self, name: &str) -> bool {
        let node = self.named(name);
        *self.core.lock().node(node).up.borrow()
    }

    /// Completes when the machine is down.
    pub fn until_down(&self, name: &str) -> impl Future<Output = ()> + Send + use<> {
        let node = self.named(name);
        let mut up = self.core.lock().node(node).up.subscribe();
        async move {
            // An error means that the world was dropped.
            let _ = up.wait_for(|up| !up).await;
        }
    }

    /// Cuts the network between two machines in both directions. Connections stay open and wait.
    pub fn cut(&self, one: &str, other: &str) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Cuts the network in one direction.
    pub fn cut_one_way(&self, from: &str, to: &str) {
        let from = self.named(from);
        let to = self.named(to);
        self.core.lock().network.cut(from, to);
    }

    /// Undoes [`Sim::cut`] and [`Sim::cut_one_way`].
    pub fn heal(&self, one: &str, other: &str) {
        self.heal_one_way(one, other);
        self.heal_one_way(other, one);
    }

    /// Undoes [`Sim::cut_one_way`].
    pub fn heal_one_way(&self, from: &str, to: &str) {
        let from = self.named(from);
        let to = self.named(to);
        let mut world = self.core.lock();
        let SimWorld { network, random, now, .. } = &mut *world;
        network.heal(from, to, *now, random);
    }

    /// Resets every connection between two machines; both ends get an error.
    pub fn reset_connections(&self, one: &str, other: &str) {
        let one = self.named(one);
        let other = self.named(other);
        self.core.lock().network.reset_between(one, other);
    }

    /// Sets the travel time of a packet between two machines.
    pub fn set_network_delay(&self, min: Duration, max: Duration) {
        self.core.lock().network.conditions.delay = (min, max.max(min));
    }

    /// Sets the percentage of reads and writes that transfer only part of the possible bytes (10 by
    /// default).
    pub fn set_chopping(&self, percent: u64) {
        self.core.lock().network.conditions.chop_percent = percent;
    }

    /// Moves a machine's wall clock forward or back.
    pub fn jump_wall_clock(&self, name: &str, ms: i64) {
        let node = self.named(name);
        let mut world = self.core.lock();
        world.node(node).skew_ms += ms;
        world.set_clocks();
    }

    /// Makes a machine's wall clock run fast (or slow, if negative) by so many millionths, counted
    /// from the beginning of the world.
    pub fn set_drift(&self, name: &str, ppm: i64) {
        let node = self.named(name);
        let mut world = self.core.lock();
        world.node(node).drift_ppm = ppm;
        world.set_clocks();
    }

    /// Sets the travel time of a packet on one link, in this direction. `None` restores the
    /// default.
    pub fn set_link_delay(&self, from: &str, to: &str, delay: Option<(Duration, Duration)>) {
        let link = (self.named(from), self.named(to));
        self.core.lock().network.set_link_delay(link, delay);
    }

    /// Makes a task on the machine panic in the middle of its work: the first task whose name
    /// contains `task`, after `points` more panic points of such tasks. These lie before and after
    /// each disk call, at each other call to the environment, and wherever
    /// [`crate::sim::panic_point`] is called. The process keeps running and is marked as failed:
    /// see [`crate::Env::is_node_failed`]. Later panics in it are attributed to this one.
    pub fn panic_at(&self, name: &str, task: &str, points: u64) {
        let node = self.named(name);
        self.core.lock().node(node).panics.plan(task, points);
    }

    /// Cancels [`Sim::panic_at`] if it has not happened yet.
    pub fn panic_no_more(&self, name: &str) {
        let node = self.named(name);
        self.core.lock().node(node).panics.forget();
    }

    /// Stops all tasks of the machine, as SIGSTOP does. Its network stays up.
    pub fn pause(&self, name: &str) {
        let node = self.named(name);
        let mut world = self.core.lock();
        world.node(node).paused.get_or_insert_default();
    }

    /// Lets a paused machine continue.
    pub fn resume(&self, name: &str) {
        let node = self.named(name);
        self.core.resume(node);
    }

    /// Stops the tasks of the machine's data plane, as if clients kept all of its threads. The control plane, dedicated threads and
    /// blocking work go on.
    pub fn starve(&self, name: &str) {
        let node = self.named(name);
        self.core.lock().node(node).starved.get_or_insert_default();
        self.core.lock().node(node).starved_task = None;
    }

    /// Stops only the machine's tasks of one name, as if they had a long backlog.
    pub fn starve_task(&self, name: &str, task: &'static str) {
        self.starve(name);
        let node = self.named(name);
        self.core.lock().node(node).starved_task = Some(task);
    }

    /// Ends the effect of [`Sim::starve`] or [`Sim::starve_task`].
    pub fn end_starvation(&self, name: &str) {
        self.core.end_starvation(self.named(name));
    }

    /// Lets each of the machine's lookups of a host name take this long, also after a restart.
    pub fn set_lookup_delay(&self, name: &str, delay: Duration) {
        let node = self.named(name);
        self.core.lock().node(node).lookup_delay = delay;
    }

    /// Lets the host name `alias` resolve to the machine of that name, or to nothing.
    pub fn set_alias(&self, alias: &str, name: Option<&str>) {
        match name.map(|name| self.named(name)) {
            Some(node) => self.core.lock().aliases.insert(alias.to_owned(), node),
            None => self.core.lock().aliases.remove(alias),
        };
    }

    /// Makes a run panic after this much virtual time or this many steps. This finds runs that
    /// never end or loop forever.
    pub fn set_limits(&self, time: Duration, steps: u64) {
        let mut world = self.core.lock();
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        world.limits = RunLimits {
            now: world.now.saturating_add(nanos),
            steps: world.steps.saturating_add(steps),
        };
    }

    /// Makes a run panic with the name of a task that exceeds these limits from now on.
    pub fn set_spin_limits(&self, limits: SpinLimits) {
        self.core.lock().set_spin_limits(limits);
    }

    /// Number of polls so far.
    pub fn steps(&self) -> u64 {
        self.core.lock().steps
    }

    /// The current virtual time.
    pub fn now(&self) -> MonoTime {
        MonoTime(self.core.lock().now)
    }

    /// Completes after `duration`. For the script of a test.
    pub fn sleep(&self, duration: Duration) -> SimSleep {
        let at = self.now() + duration;
        SimSleep::new(self.core.clone(), at.0)
    }

    /// Lets `duration` pass.
    pub fn advance(&self, duration: Duration) {
        self.block_on(self.sleep(duration));
    }

    /// Returns a random number from the seed. For the script of a test.
    pub fn random_below(&self, limit: u64) -> u64 {
        self.core.lock().random.below(limit)
    }

    /// A hash of every step, packet and disk effect so far.
    pub fn trace_hash(&self) -> u64 {
        let world = self.core.lock();
        let mut trace: Trace = world.trace;
        for node in &world.nodes {
            trace.add(node.disk.lock_live().trace.hash());
        }
        trace.hash()
    }

    /// Runs the world until `future`, the test's script, ends. The script belongs to no machine.
    ///
    /// # Panics
    /// If no task can run and no timer is set, if more than a day passes, or if a task panics.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let mut script = pin!(future);
        let (own, waker, wakeup) = self.core.foreign_task();
        let before = self.limit_day();
        loop {
            match self.core.next() {
                NextStep::Run(id) if id == own => {
                    wakeup.clear();
                    if let Poll::Ready(output) = poll_once(script.as_mut(), &waker) {
                        self.core.lock().limits.now = before;
                        return output;
                    }
                }
                NextStep::Run(id) => self.core.run(id),
                NextStep::Stuck => self.panic_stuck(),
                NextStep::Over => self.panic_over(),
            }
            if self.core.take_tripped() {
                self.cut_tripped();
            }
        }
    }

    /// Lowers the world's time limit to at most one day from now. Returns the previous limit, so that the caller can restore it.
    fn limit_day(&self) -> u64 {
        let mut world = self.core.lock();
        let day = (MonoTime(world.now) + TIME_LIMIT).0;
        let own = world.limits.now;
        world.limits.now = own.min(day);
        own
    }

    fn panic_over(&self) -> ! {
        let (now, steps, limits, seed) = {
            let world = self.core.lock();
            (world.now, world.steps, world.limits, world.seed)
        };
        assert!(now <= limits.now, "seed {seed}: the run did not end within its time limit");
        panic!("seed {seed}: the run did not end within {steps} steps; {}", self.core.busiest());
    }

    fn panic_stuck(&self) -> ! {
        let waiting = self.core.waiting();
        let shown = waiting[..waiting.len().min(WAITING_SHOWN)].join(", ");
        panic!(
            "seed {}: no task can run; {} tasks are waiting: {shown}",
            self.seed(),
            waiting.len()
        );
    }

    /// Carries out the power cuts that disks have triggered.
    fn cut_tripped(&self) {
        let tripped = |node: &SimMachine| node.disk.lost_power().then(|| node.name.clone());
        let names: Vec<String> = self.core.lock().nodes.iter().filter_map(tripped).collect();
        for name in names {
            self.power_cut(&name);
        }
    }

    fn go_down(&self, node: MachineId) {
        let mut world = self.core.lock();
        let node = world.node(node);
        node.process += 1;
        node.paused = None;
        node.starved = None;
        node.addresses = AddressCache::default();
        node.up.send_replace(false);
    }

    fn end_process(&self, node: MachineId, plan: &LossPlan) {
        let mut world = self.core.lock();
        let node = world.node(node);
        node.disk = node.disk.next_process(plan);
    }

    fn named(&self, name: &str) -> MachineId {
        self.find(name).unwrap_or_else(|| panic!("there is no machine called {name}"))
    }

    fn find(&self, name: &str) -> Option<MachineId> {
        let world = self.core.lock();
        let index = world.nodes.iter().position(|node| node.name == name)?;
        Some(MachineId(index as u8))
    }
}

impl Drop for Sim {
    fn drop(&mut self) {
        for node in &mut self.core.lock().nodes {
            node.process += 1;
            node.up.send_replace(false);
        }
        self.core.abort_all(None);
    }
}
