//! The shared state of a world, its clock and its executor. The seed decides which task runs next.
//!
//! Never poll, wake from outside or drop a task while the lock is held: each of these may need the
//! lock. (Waking one of our own tasks only touches the ready list.)

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::disk::SimDisk;
use super::network::{MachineId, SimNetwork};
use super::panics::Panics;
use super::random::Random;
use super::spinning::{LimitedStep, RecentSteps, SpinLimits};
use super::timers::SimTimers;
use super::trace::Trace;
use crate::failure::NodeFailure;
use crate::lookup::AddressCache;
use crate::time::MonoTime;

/// The wall clock of a machine without skew when a world begins: 2026-01-01.
const WALL_START_MS: i64 = 1_767_225_600_000;
/// Monotonic time when a world begins, in nanoseconds.
const START_NANOS: u64 = 1_000_000_000;
/// Duration of one task step, in nanoseconds. It is not zero, so a busy loop cannot stop the clock.
const STEP_NANOS: (u64, u64) = (100, 2_000);

thread_local! {
    /// Machine number of the task that runs on this thread, and the time of its poll.
    static HERE: Cell<(Option<u8>, u64)> = const { Cell::new((None, 0)) };
}

/// Returns the number of the machine whose task runs on this thread (from 0, in order of creation)
/// and the time of its poll. For log lines.
pub fn here() -> (Option<u8>, MonoTime) {
    let (node, now) = HERE.get();
    (node, MonoTime(now))
}

pub(super) type TaskId = u64;
type BoxedFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The tasks that can run, sorted by id. Sorting keeps runs reproducible, because tokio's watch channel wakes its waiters in an
/// order that comes from its own random generator and not from the seed.
#[derive(Default)]
struct ReadyTasks(Mutex<Vec<TaskId>>);

impl ReadyTasks {
    /// Adds a task, and keeps the list sorted by id. The list is short, so inserting into it is cheap.
    fn add(&self, id: TaskId) {
        let mut ready = self.0.lock();
        if let Err(at) = ready.binary_search(&id) {
            ready.insert(at, id);
        }
    }
}

/// Puts one task on the ready list, at most once.
pub(super) struct Wakeup {
    id: TaskId,
    queued: AtomicBool,
    ready: Arc<ReadyTasks>,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }
    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            self.ready.add(self.id);
        }
    }
}

struct TaskSlot {
    node: MachineId,
    name: &'static str,
    threads: TaskThreads,
    /// `None` while the task is polled.
    future: Option<BoxedFuture>,
    polls: u64,
    recent: RecentSteps,
    wakeup: Arc<Wakeup>,
}

/// The threads on which a task would run on a real machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TaskThreads {
    /// Those that also serve clients.
    DataPlane,
    /// The control plane, a dedicated thread, or a pool for blocking work.
    Other,
}

/// A simulated machine.
pub(super) struct SimMachine {
    pub(super) name: String,
    pub(super) disk: SimDisk,
    /// Number of restarts. Handles of older processes are dead.
    pub(super) process: u64,
    pub(super) up: watch::Sender<bool>,
    pub(super) skew_ms: i64,
    /// Clock drift in millionths: positive if the wall clock is fast.
    pub(super) drift_ppm: i64,
    pub(super) clock: Arc<AtomicI64>,
    /// `Some` while the machine is paused: its tasks that are ready to run.
    pub(super) paused: Option<BTreeSet<TaskId>>,
    /// `Some` while the data plane gets no processor time: its tasks that are ready to run.
    pub(super) starved: Option<BTreeSet<TaskId>>,
    /// If set, the tasks of this name are starved instead of the data plane.
    pub(super) starved_task: Option<&'static str>,
    pub(super) lookup_delay: Duration,
    /// The addresses that the running process has looked up.
    pub(super) addresses: AddressCache,
    /// Failure state of the running process.
    pub(super) failure: NodeFailure,
    pub(super) panics: Panics,
}

/// State of the world, except the ready list.
pub(super) struct SimWorld {
    pub(super) seed: u64,
    pub(super) now: u64,
    pub(super) random: Random,
    pub(super) timers: SimTimers,
    pub(super) nodes: Vec<SimMachine>,
    /// Further host names of machines.
    pub(super) aliases: BTreeMap<String, MachineId>,
    pub(super) network: SimNetwork,
    pub(super) trace: Trace,
    /// Number of polls so far.
    pub(super) steps: u64,
    pub(super) limits: RunLimits,
    spin_limits: Option<SpinLimits>,
    /// Set when a simulated disk loses power in the middle of a change.
    pub(super) tripped: Arc<AtomicBool>,
    /// By task number; `None` if the task has ended.
    tasks: Vec<Option<Box<TaskSlot>>>,
}

/// Limits after which a run is aborted.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunLimits {
    pub(super) now: u64,
    pub(super) steps: u64,
}

/// Next step of the executor.
pub(super) enum NextStep {
    Run(TaskId),
    /// No task can run and no timer is set.
    Stuck,
    /// A limit was exceeded.
    Over,
}

/// The shared core of a world.
pub(super) struct SimCore {
    ready: Arc<ReadyTasks>,
    /// A disk has lost power. Read at every step, so it is outside the lock.
    tripped: Arc<AtomicBool>,
    world: Mutex<SimWorld>,
}

impl SimWorld {
    pub(super) fn node(&mut self, id: MachineId) -> &mut SimMachine {
        &mut self.nodes[usize::from(id.0)]
    }

    pub(super) fn wall_ms(&self, id: MachineId) -> i64 {
        let elapsed = ((self.now - START_NANOS) / 1_000_000).cast_signed();
        let node = &self.nodes[usize::from(id.0)];
        WALL_START_MS + elapsed + node.skew_ms + elapsed * node.drift_ppm / 1_000_000
    }

    /// Whether `process` is the running process of the machine.
    pub(super) fn lives(&self, id: MachineId, process: u64) -> bool {
        let node = &self.nodes[usize::from(id.0)];
        node.process == process && *node.up.borrow()
    }

    fn task(&mut self, id: TaskId) -> Option<&mut TaskSlot> {
        self.tasks.get_mut(id as usize)?.as_deref_mut()
    }

    fn take_task(&mut self, id: TaskId) -> Option<Box<TaskSlot>> {
        self.tasks.get_mut(id as usize)?.take()
    }

    /// Whether the task must wait because its machine is paused or starved. If so, it is remembered.
    fn is_held(&mut self, id: TaskId) -> bool {
        let Some(&mut TaskSlot { node, name, threads, .. }) = self.task(id) else { return false };
        let held = match self.node(node) {
            SimMachine { paused: Some(held), .. } => held,
            SimMachine { starved: Some(held), starved_task, .. }
                if starved_task.map_or(threads == TaskThreads::DataPlane, |task| task == name) =>
            {
                held
            }
            _ => return false,
        };
        held.insert(id);
        true
    }

    /// Sets the limits, and counts the steps of every task from zero.
    pub(super) fn set_spin_limits(&mut self, limits: SpinLimits) {
        self.spin_limits = Some(limits);
        self.tasks.iter_mut().flatten().for_each(|slot| slot.recent = RecentSteps::default());
    }

    /// Counts the next step (one poll) of a task, and limits the calls to the environment that it may make in this step. Does
    /// nothing unless limits for busy loops are set.
    ///
    /// # Panics
    /// If the task has taken too many steps.
    fn limit_step(&mut self, id: TaskId) -> Option<LimitedStep> {
        let limits = self.spin_limits?;
        let now = self.now;
        let slot = self.task(id)?;
        let steps = slot.recent.count(now);
        let task = slot.name;
        let node = slot.node;
        assert!(
            steps <= limits.steps_per_second,
            "spinning: {task} on {} took {steps} steps in one second",
            self.node(node).name
        );
        Some(LimitedStep::begin(task, limits))
    }

    pub(super) fn set_now(&mut self, now: u64) {
        let before = self.now / 1_000_000;
        self.now = now;
        if now / 1_000_000 != before {
            self.set_clocks();
        }
    }

    pub(super) fn set_clocks(&mut self) {
        for index in 0..self.nodes.len() {
            let wall = self.wall_ms(MachineId(index as u8));
            self.nodes[index].clock.store(wall, Ordering::Relaxed);
        }
    }
}

impl SimCore {
    pub(super) fn new(seed: u64) -> SimCore {
        let world = SimWorld {
            seed,
            now: START_NANOS,
            random: Random::new(seed),
            timers: SimTimers::default(),
            nodes: Vec::new(),
            aliases: BTreeMap::new(),
            network: SimNetwork::new(),
            trace: Trace::default(),
            steps: 0,
            limits: RunLimits { now: u64::MAX, steps: u64::MAX },
            spin_limits: None,
            tripped: Arc::default(),
            tasks: Vec::new(),
        };
        SimCore { ready: Arc::default(), tripped: world.tripped.clone(), world: Mutex::new(world) }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, SimWorld> {
        self.world.lock()
    }

    /// Whether a disk has lost power since the last call.
    pub(super) fn take_tripped(&self) -> bool {
        self.tripped.load(Ordering::Relaxed) && self.tripped.swap(false, Ordering::Relaxed)
    }

    /// Registers a task that the caller polls itself, such as the script of a test. It is ready immediately.
    pub(super) fn foreign_task(&self) -> (TaskId, Waker, Arc<Wakeup>) {
        let mut world = self.world.lock();
        let id = world.tasks.len() as TaskId;
        world.tasks.push(None);
        let wakeup = self.wakeup(id);
        let waker = Waker::from(wakeup.clone());
        waker.wake_by_ref();
        (id, waker, wakeup)
    }

    /// Adds a task. If the process is dead, drops the future and returns `None`.
    pub(super) fn spawn(
        &self,
        (node, process): (MachineId, u64),
        name: &'static str,
        threads: TaskThreads,
        future: BoxedFuture,
    ) -> Option<TaskId> {
        let mut world = self.world.lock();
        if !world.lives(node, process) {
            drop(world);
            drop(future);
            return None;
        }
        let id = world.tasks.len() as TaskId;
        let wakeup = self.wakeup(id);
        let future = Some(future);
        let recent = RecentSteps::default();
        let slot =
            TaskSlot { node, name, threads, future, polls: 0, recent, wakeup: wakeup.clone() };
        world.tasks.push(Some(Box::new(slot)));
        wakeup.wake();
        Some(id)
    }

    /// Drops a task.
    pub(super) fn abort(&self, id: TaskId) {
        let slot = self.world.lock().take_task(id);
        drop(slot);
    }

    /// Lets a paused machine continue.
    pub(super) fn resume(&self, node: MachineId) {
        let held = self.world.lock().node(node).paused.take().unwrap_or_default();
        held.into_iter().for_each(|id| self.ready.add(id));
    }

    /// Lets the data plane of a starved machine continue.
    pub(super) fn end_starvation(&self, node: MachineId) {
        let held = self.world.lock().node(node).starved.take().unwrap_or_default();
        held.into_iter().for_each(|id| self.ready.add(id));
    }

    /// Drops all tasks of one machine, or of all machines if `None`.
    pub(super) fn abort_all(&self, node: Option<MachineId>) {
        let mut world = self.world.lock();
        let is_gone = |slot: &mut Box<TaskSlot>| node.is_none_or(|node| slot.node == node);
        let gone = world.tasks.iter_mut().filter_map(|place| place.take_if(is_gone));
        let gone: Vec<_> = gone.collect();
        drop(world);
        drop(gone);
    }

    /// Lets time pass until a task can run, and picks one by the seed.
    pub(super) fn next(&self) -> NextStep {
        loop {
            let mut world = self.world.lock();
            let due = {
                let now = world.now;
                world.timers.take_due(now)
            };
            if !due.is_empty() {
                drop(world);
                due.into_iter().for_each(Waker::wake);
                continue;
            }
            let mut ready = self.ready.0.lock();
            if ready.is_empty() {
                let Some(at) = world.timers.earliest() else { return NextStep::Stuck };
                world.set_now(at);
                continue;
            }
            if world.now > world.limits.now || world.steps > world.limits.steps {
                return NextStep::Over;
            }
            let index = world.random.index(ready.len());
            let id = ready.remove(index);
            drop(ready);
            if world.is_held(id) {
                continue;
            }
            world.steps += 1;
            let step = world.random.between(STEP_NANOS.0, STEP_NANOS.1);
            let now = world.now + step;
            world.set_now(now);
            world.trace.add(id);
            world.trace.add(now);
            return NextStep::Run(id);
        }
    }

    /// Polls a task, if it still exists.
    pub(super) fn run(&self, id: TaskId) {
        let limited;
        let taken = {
            let mut world = self.world.lock();
            limited = world.limit_step(id);
            let now = world.now;
            let taken = world.task(id).and_then(|slot| {
                HERE.set((Some(slot.node.0), now));
                slot.wakeup.queued.store(false, Ordering::Relaxed);
                slot.polls += 1;
                Some((slot.future.take()?, slot.wakeup.clone(), slot.node, slot.name))
            });
            taken.map(|(future, wakeup, node, name)| {
                (future, wakeup, node, world.node(node).panics.watched(name))
            })
        };
        let Some((mut future, wakeup, node, mut watched)) = taken else { return };
        let waker = Waker::from(wakeup);
        let mut poll = || future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
        let ended = match &mut watched {
            None => poll(),
            // A task that panicked has ended.
            Some(watched) => watched.poll(poll).unwrap_or(true),
        };
        drop(limited);
        let mut world = self.world.lock();
        if let Some(watched) = watched {
            world.node(node).panics.note(&watched);
        }
        if !ended && let Some(slot) = world.task(id) {
            slot.future = Some(future);
            return;
        }
        // `None` if the task was aborted while it ran.
        let slot = world.take_task(id);
        drop(world);
        drop((future, slot));
    }

    /// Describes the ready task with the most polls, for a report.
    pub(super) fn busiest(&self) -> String {
        let world = self.world.lock();
        let ready = self.ready.0.lock();
        let slots = ready.iter().filter_map(|id| world.tasks.get(*id as usize)?.as_deref());
        let busiest = slots.max_by_key(|slot| slot.polls);
        busiest.map_or_else(String::new, |slot| {
            let node = &world.nodes[usize::from(slot.node.0)].name;
            format!("{} on {node} ran {} times", slot.name, slot.polls)
        })
    }

    /// Names of all waiting tasks, for a report.
    pub(super) fn waiting(&self) -> Vec<String> {
        let world = self.world.lock();
        let name = |slot: &TaskSlot| {
            format!("{} on {}", slot.name, world.nodes[usize::from(slot.node.0)].name)
        };
        world.tasks.iter().flatten().map(|slot| name(slot)).collect()
    }

    fn wakeup(&self, id: TaskId) -> Arc<Wakeup> {
        Arc::new(Wakeup { id, queued: AtomicBool::new(false), ready: self.ready.clone() })
    }
}

impl Wakeup {
    /// Call before a poll: later wake-ups put the task on the list again.
    pub(super) fn clear(&self) {
        self.queued.store(false, Ordering::Relaxed);
    }
}

/// Polls `future` once.
pub(super) fn poll_once<F: Future>(future: Pin<&mut F>, waker: &Waker) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(waker))
}
