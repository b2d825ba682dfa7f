//! Shares the threads of a runtime fairly among the tasks that serve clients (ADR 67).
//!
//! A *turn* is one poll of a task. The runtime cannot interrupt a turn, and a client decides how much work its requests are. So
//! each turn is measured, and the task's recent turns decide how its next one runs:
//!
//! - A task whose turns are short runs as any other task. That is the usual case, and it costs two readings of the clock.
//! - Any other task first waits for a slot in the queue for its length of turn. So a short turn waits for a few longer ones at
//!   most, however many clients flood the node.
//! - A turn that is likely to take [`LONG_TURN`] runs on one of a few other threads, where the operating system can preempt it.
//!   Those are always the same, because each thread keeps a heap and the buffers of its codecs.
//!   The change of threads costs a few percent of such a turn, so the only busy task of a node stays up to [`LONE_TURN_MAX`].

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::limits::collect_before_sleep;
use super::plane::IS_CONTROL_THREAD;
use super::pool::ThreadPool;
use crate::task::{BoxedTask, FULL_TURN, LONG_TURN};

mod queue;

use queue::{FairQueue, TurnSlot};

/// The queues of one runtime.
pub(super) struct TurnScheduler {
    threads: usize,
    /// One queue for each of [`QUEUE_LENGTHS`].
    queues: [Arc<FairQueue>; QUEUE_LENGTHS.len()],
    /// The threads of each queue of long turns. They start with its first turn.
    pools: [OnceLock<io::Result<ThreadPool>>; QUEUE_LENGTHS.len()],
    /// The time of all turns in the pools, which the runtime's own metrics lack.
    long_turns_micros: AtomicU64,
    /// The number of turns that have entered any queue. By it, a task knows whether others are busy too.
    queued_turns: AtomicU64,
}

impl TurnScheduler {
    pub(super) fn new(threads: usize) -> Arc<TurnScheduler> {
        // With further slots, a thread has its next turn ready when one ends.
        let slots = |length| if length < LONG_TURN { 2 * threads } else { threads + 1 };
        let queues = QUEUE_LENGTHS.map(|length| FairQueue::new(slots(length)));
        Arc::new(TurnScheduler {
            threads,
            queues,
            pools: Default::default(),
            long_turns_micros: AtomicU64::new(0),
            queued_turns: AtomicU64::new(0),
        })
    }

    /// Runs `future` to its end, turn by turn.
    pub(super) async fn run(self: Arc<Self>, future: BoxedTask) {
        let mut task = ClientTask { future, history: TurnHistory::default() };
        loop {
            let mut slot = None;
            let mut is_alone = false;
            if task.history.must_queue() {
                let length = task.history.likely_length();
                let queue = QUEUE_LENGTHS.partition_point(|least| *least <= length) - 1;
                slot = Some(self.queues[queue].enter(task.history.charge()).await);
                let start = || ThreadPool::start("ottla-long", self.threads);
                let turn_number = self.queued_turns.fetch_add(1, Ordering::Relaxed);
                let needs_pool = task.history.needs_pool(turn_number);
                is_alone = task.history.is_alone(turn_number);
                task.history.last_turn_number = Some(turn_number);
                if needs_pool && let Ok(pool) = self.pools[queue].get_or_init(start) {
                    let Some(woken) = Box::pin(self.run_in_pool(pool, task, slot)).await else {
                        return;
                    };
                    task = woken;
                    continue;
                }
                // This lets the runtime look at its sockets and timers, and run the short turns that they bring. A lone task needs
                // that only after a longer turn that has not ended with such a yield.
                if !is_alone
                    || task.history.last >= SHORT_TURN_MAX && !task.history.wishes.has_yielded
                {
                    tokio::task::yield_now().await;
                }
            }
            let mut has_run = false;
            let turns_until_queued = poll_fn(|context| {
                if std::mem::replace(&mut has_run, true) && task.history.must_queue() {
                    return Poll::Ready(false);
                }
                task.take_turn(context, slot.take(), std::mem::take(&mut is_alone)).map(|()| true)
            });
            if turns_until_queued.await {
                return;
            }
        }
    }

    pub(super) fn time_of_long_turns(&self) -> Duration {
        Duration::from_micros(self.long_turns_micros.load(Ordering::Relaxed))
    }

    /// Runs one turn in a pool, and returns the task once it has been woken. `None` if it has ended.
    async fn run_in_pool(
        &self,
        pool: &ThreadPool,
        mut task: ClientTask,
        slot: Option<TurnSlot>,
    ) -> Option<ClientTask> {
        let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let wake_up = Arc::new(NotedWakeUp { waker, is_woken: AtomicBool::new(false) });
        let waker = Waker::from(Arc::clone(&wake_up));
        POOL_USED_AT.set(Some(Instant::now()));
        let runtime = Handle::current();
        let is_control_thread = IS_CONTROL_THREAD.get();
        let turn = pool.run(move || {
            let _context = runtime.enter();
            IS_CONTROL_THREAD.set(is_control_thread);
            IS_POOL_THREAD.set(true);
            let polled = task.take_turn(&mut Context::from_waker(&waker), slot, false);
            collect_before_sleep();
            polled.is_pending().then_some(task)
        });
        // The panic hook has reported a panic of the turn. It must also unwind this task, whose guard fails the node.
        let task =
            turn.await.unwrap_or_else(|panicked| std::panic::resume_unwind(Box::new(panicked)))?;
        self.long_turns_micros.fetch_add(task.history.last.as_micros() as u64, Ordering::Relaxed);
        poll_fn(|_| {
            if wake_up.is_woken.swap(true, Ordering::SeqCst) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        Some(task)
    }
}

/// Tells a wake-up of a task during its turn in a pool from the one that only reports the end of that turn.
struct NotedWakeUp {
    waker: Waker,
    is_woken: AtomicBool,
}

impl Wake for NotedWakeUp {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.waker.wake_by_ref();
    }
}

struct ClientTask {
    future: BoxedTask,
    history: TurnHistory,
}

impl ClientTask {
    /// The only busy task of a node `is_alone`. Its turn may last longer, and goes by the wall clock. Each yield and each reading of
    /// the thread's clock invites a context switch, and together they would cost a quick consumer several percent.
    fn take_turn(
        &mut self,
        context: &mut Context<'_>,
        slot: Option<TurnSlot>,
        is_alone: bool,
    ) -> Poll<()> {
        let began = Instant::now();
        let clock = if is_alone { None } else { ThreadClock::recent(began, slot.is_some()) };
        let mut granted = self.history.likely_length();
        if is_alone && self.history.wishes.next_length < LONG_TURN {
            // A lone task may have long turns here, but the work that it announces can be far longer.
            granted = granted.min(LONG_TURN - Duration::from_nanos(1));
        }
        let wishes =
            TaskWishes { skips_queues: self.history.wishes.skips_queues, ..TaskWishes::default() };
        let turn = CurrentTurn {
            began,
            granted,
            limit: if is_alone { FULL_LONE_TURN } else { FULL_TURN },
            is_announced: false,
            spent_aside: Duration::ZERO,
            wishes,
        };
        CURRENT_TURN.set(Some(turn));
        let _guard = TurnGuard { has_slot: slot.is_some() };
        if slot.is_some() {
            CURRENT_SLOT.set(slot);
        }
        let polled = self.future.as_mut().poll(context);
        let turn = CURRENT_TURN.get().unwrap_or(turn);
        let elapsed = began.elapsed();
        // Only processor time counts. A modest client's turn also lasts long if the thread is preempted, or waits for a sync.
        let mut used = elapsed;
        if elapsed >= SHORT_TURN_MAX {
            used = match clock {
                Some(clock) => clock.used_since(began),
                // This is enough to move the next turn to the pool, where it is measured exactly.
                None if is_alone => elapsed.min(LONE_TURN_MAX),
                None => elapsed.min(ThreadClock::used_since_last_reading()),
            };
        }
        match turn.is_announced {
            true => self.history.add_announced(used),
            false => self.history.add(used.saturating_sub(turn.spent_aside)),
        }
        self.history.wishes = turn.wishes;
        polled
    }
}

/// Runs `work` on this thread. If it `is_long`, another thread takes over the runtime's tasks meanwhile, and the current turn gives
/// up its slot. So the caller must itself limit how much such work runs at a time. A runtime with a single thread just runs it.
///
/// So does a long turn, because nobody can take over its thread. If it gave up its slot, the fair queue would drain into the pool,
/// which serves in the order of arrival.
pub fn aside<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    let has_threads = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if !is_long || IS_POOL_THREAD.get() || !Handle::try_current().is_ok_and(has_threads) {
        return work();
    }
    release_slot();
    let began = Instant::now();
    let output = tokio::task::block_in_place(work);
    if let Some(mut turn) = CURRENT_TURN.get() {
        turn.spent_aside += began.elapsed();
        CURRENT_TURN.set(Some(turn));
    }
    output
}

/// See [`crate::Env::is_turn_over`].
pub(super) fn is_over() -> bool {
    let Some(mut turn) = CURRENT_TURN.get() else { return false };
    let is_over =
        turn.began.elapsed() >= if turn.is_announced { FULL_LONG_TURN } else { turn.limit };
    if is_over {
        turn.wishes.has_yielded = true;
        CURRENT_TURN.set(Some(turn));
    }
    is_over
}

/// See [`crate::Env::request_turn`].
pub(super) fn request(length: Duration) -> bool {
    let Some(mut turn) = CURRENT_TURN.get() else { return true };
    if turn.granted < length {
        turn.wishes.next_length = length;
    } else if length >= LONG_TURN && IS_POOL_THREAD.get() {
        turn.is_announced = true;
    }
    CURRENT_TURN.set(Some(turn));
    turn.granted >= length
}

/// See [`crate::Env::prioritize_task`].
pub(super) fn prioritize() {
    if let Some(mut turn) = CURRENT_TURN.get() {
        turn.wishes.skips_queues = true;
        CURRENT_TURN.set(Some(turn));
    }
}

fn release_slot() {
    drop(CURRENT_SLOT.take());
}

/// The turn that a thread is running.
#[derive(Clone, Copy)]
struct CurrentTurn {
    began: Instant,
    /// The length for which the turn was scheduled.
    granted: Duration,
    /// The time after which the task should yield, unless it has announced long work.
    limit: Duration,
    /// The task has announced long work, and does it in this turn.
    is_announced: bool,
    /// The time in [`aside`], which has delayed no other task.
    spent_aside: Duration,
    wishes: TaskWishes,
}

/// What a task has said about its later turns.
#[derive(Clone, Copy, Default)]
struct TaskWishes {
    next_length: Duration,
    skips_queues: bool,
    /// The task was told that its turn is over, and so has ended it with a yield.
    has_yielded: bool,
}

/// Ends the thread's turn, also after a panic.
struct TurnGuard {
    has_slot: bool,
}

impl Drop for TurnGuard {
    fn drop(&mut self) {
        CURRENT_TURN.set(None);
        if self.has_slot {
            release_slot();
        }
    }
}

/// The lengths of a task's recent turns.
///
/// Between two long turns, a connection has several short ones in which it receives and sends. So the longest turn predicts the
/// next one. It does so for one turn for each of its milliseconds. A queued turn costs a few dozen microseconds more, so a fixed
/// number would let each hiccup of an ordinary producer cost more than the hiccup itself.
///
/// Announced work predicts only the next announced work. Otherwise the response to a large batch, and the small requests after it,
/// would each wait among the large batches of other clients.
#[derive(Default)]
struct TurnHistory {
    last: Duration,
    last_announced: Duration,
    longest: Duration,
    /// The number of further turns for which `longest` counts.
    turns_left: u128,
    /// The number of the task's last queued turn among those of all tasks.
    last_turn_number: Option<u64>,
    wishes: TaskWishes,
}

impl TurnHistory {
    fn add(&mut self, length: Duration) {
        self.last = length;
        self.turns_left = self.turns_left.saturating_sub(1);
        let turns = length.as_millis().min(REMEMBERED_TURNS_MAX);
        if turns >= self.turns_left {
            self.longest = length;
            self.turns_left = turns;
        }
    }

    fn add_announced(&mut self, length: Duration) {
        self.add(Duration::ZERO);
        self.last = length;
        self.last_announced = length;
    }

    fn likely_length(&self) -> Duration {
        self.longest.max(self.wishes.next_length).max(self.likely_announced())
    }

    fn must_queue(&self) -> bool {
        !self.wishes.skips_queues && self.likely_length() >= SHORT_TURN_MAX
    }

    fn is_alone(&self, turn_number: u64) -> bool {
        self.last_turn_number.is_some_and(|last| last + 1 == turn_number)
    }

    /// Whether the next turn, which has this number among all queued turns, must leave the runtime's threads.
    fn needs_pool(&self, turn_number: u64) -> bool {
        let limit = if self.is_alone(turn_number) { LONE_TURN_MAX } else { LONG_TURN };
        self.wishes.next_length >= LONG_TURN || self.longest >= limit
    }

    /// The time that the next turn costs in its fair queue.
    fn charge(&self) -> Duration {
        self.last.max(self.likely_announced())
    }

    fn likely_announced(&self) -> Duration {
        if self.wishes.next_length >= LONG_TURN { self.last_announced } else { Duration::ZERO }
    }
}

/// A reading of this thread's processor time. A reading is a system call, so the turns within one [`FULL_TURN`] share it.
#[derive(Clone, Copy)]
struct ThreadClock {
    read_at: Instant,
    used: Duration,
}

impl ThreadClock {
    /// `None` if the turn is likely to be short, and the pools are idle. A turn that is overestimated then loses little.
    fn recent(now: Instant, is_queued: bool) -> Option<ThreadClock> {
        if !is_queued && now - POOL_USED_AT.get()? >= POOL_USE_MEMORY {
            POOL_USED_AT.set(None);
            return None;
        }
        match LAST_READING.get() {
            Some(last) if now - last.read_at < FULL_TURN => Some(last),
            _ => Some(ThreadClock::read(now)),
        }
    }

    fn read(now: Instant) -> ThreadClock {
        let used = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
        let reading = ThreadClock { read_at: now, used };
        LAST_READING.set(Some(reading));
        reading
    }

    fn used_since_last_reading() -> Duration {
        let before = LAST_READING.get().map_or(Duration::ZERO, |last| last.used);
        ThreadClock::read(Instant::now()).used.saturating_sub(before)
    }

    /// The least processor time that this thread can have used since `began`, which is not before this reading.
    fn used_since(self, began: Instant) -> Duration {
        ThreadClock::read(Instant::now()).used.saturating_sub(self.used + (began - self.read_at))
    }
}

thread_local! {
    static IS_POOL_THREAD: Cell<bool> = const { Cell::new(false) };
    static CURRENT_TURN: Cell<Option<CurrentTurn>> = const { Cell::new(None) };
    static CURRENT_SLOT: Cell<Option<TurnSlot>> = const { Cell::new(None) };
    /// When this thread last passed a turn to a pool.
    static POOL_USED_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    static LAST_READING: Cell<Option<ThreadClock>> = const { Cell::new(None) };
}

/// A task whose recent turns were all shorter than this waits in no queue.
const SHORT_TURN_MAX: Duration = Duration::from_millis(1);
/// The shortest turn of each queue. With several queues, a turn waits only for turns of a similar length.
const QUEUE_LENGTHS: [Duration; 3] = [SHORT_TURN_MAX, LONG_TURN, Duration::from_millis(100)];
/// The limit of a turn with announced long work. Each such turn may wait for another client's large batch, so with
/// [`FULL_TURN`] a request of many small batches would wait that long dozens of times.
const FULL_LONG_TURN: Duration = Duration::from_millis(20);
/// The longest turn on the runtime's threads, if no other task has queued a turn since this task's last one.
const LONE_TURN_MAX: Duration = Duration::from_millis(10);
/// Such a task yields after this time instead of [`FULL_TURN`].
const FULL_LONE_TURN: Duration = Duration::from_millis(4);
const POOL_USE_MEMORY: Duration = Duration::from_secs(5);
const REMEMBERED_TURNS_MAX: u128 = 32;

#[cfg(test)]
mod tests;
