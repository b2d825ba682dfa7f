//! Shares the threads of a runtime fairly among the tasks that serve clients (ADR 67).
//!
//! A *turn* is one poll of a task. The runtime cannot interrupt a turn, and a client decides how much work its requests are. So
//! each turn is measured, and the task's recent turns decide how its next one runs:
//!
//! - A task whose turns are short runs as any other task. That is the usual case, and it costs two readings of the clock.
//! - Any other task first waits for a slot in the queue for its length of turn. So a short turn waits for a few longer ones at
//!   most, however many clients flood the node.
//! - A turn that is likely to take [`LONG_TURN`] runs outside the runtime's threads, where the operating system can preempt it.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::cell::Cell;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::task::{BoxedTask, FULL_TURN, LONG_TURN};

mod queue;

use queue::{FairQueue, TurnSlot};

/// The queues of one runtime.
pub(super) struct TurnScheduler {
    /// One queue for each of [`QUEUE_LENGTHS`].
    queues: [Arc<FairQueue>; QUEUE_LENGTHS.len()],
    /// The time of all turns outside the runtime's threads, which the runtime's own metrics lack.
    long_turns_micros: AtomicU64,
}

impl TurnScheduler {
    pub(super) fn new(threads: usize) -> Arc<TurnScheduler> {
        // A thread of the runtime gets two slots, so that it has a further turn ready when one ends.
        let slots = |length| if length < LONG_TURN { 2 * threads } else { threads };
        let queues = QUEUE_LENGTHS.map(|length| FairQueue::new(slots(length)));
        Arc::new(TurnScheduler { queues, long_turns_micros: AtomicU64::new(0) })
    }

    /// Runs `task` to its end, turn by turn.
    pub(super) async fn run(self: Arc<Self>, mut task: BoxedTask) {
        let mut history = TurnHistory::default();
        loop {
            let length = history.likely_length();
            let mut slot = None;
            if length >= SHORT_TURN_MAX && !history.wishes.skips_queues {
                let queue = QUEUE_LENGTHS.partition_point(|least| *least <= length) - 1;
                slot = Some(self.queues[queue].enter(history.last).await);
                // This lets the runtime look at its sockets and timers, and run the short turns that they bring.
                tokio::task::yield_now().await;
            }
            let mut has_run = false;
            let turn_and_wake_up = poll_fn(|context| {
                if std::mem::replace(&mut has_run, true) {
                    return Poll::Ready(false);
                }
                self.take_turn(&mut task, context, &mut history, slot.take()).map(|()| true)
            });
            if turn_and_wake_up.await {
                return;
            }
        }
    }

    pub(super) fn time_of_long_turns(&self) -> Duration {
        Duration::from_micros(self.long_turns_micros.load(Ordering::Relaxed))
    }

    fn take_turn(
        &self,
        task: &mut BoxedTask,
        context: &mut Context<'_>,
        history: &mut TurnHistory,
        slot: Option<TurnSlot>,
    ) -> Poll<()> {
        let granted = history.likely_length();
        let is_long = granted >= LONG_TURN;
        aside(is_long, || {
            let began = Instant::now();
            let clock = ThreadClock::recent(began);
            let wishes = TaskWishes { next_length: Duration::ZERO, ..history.wishes };
            CURRENT_TURN.set(Some(CurrentTurn { began, granted, wishes }));
            CURRENT_SLOT.set(slot);
            let _guard = TurnGuard;
            let polled = task.as_mut().poll(context);
            history.wishes = CURRENT_TURN.get().map_or(wishes, |turn| turn.wishes);
            let elapsed = began.elapsed();
            // Only processor time counts. A modest client's turn also lasts long if the thread is preempted, or waits for a sync.
            history.add(if elapsed < SHORT_TURN_MAX { elapsed } else { clock.used_since(began) });
            if is_long {
                self.long_turns_micros.fetch_add(elapsed.as_micros() as u64, Ordering::Relaxed);
            }
            polled
        })
    }
}

/// Runs `work` on this thread. If it `is_long`, another thread takes over the runtime's tasks meanwhile, and the current turn gives
/// up its slot. So the caller must itself limit how much such work runs at a time. A runtime with a single thread just runs it.
pub fn aside<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    let has_threads = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    if !is_long || !Handle::try_current().is_ok_and(has_threads) {
        return work();
    }
    release_slot();
    tokio::task::block_in_place(work)
}

/// See [`crate::Env::is_turn_over`].
pub(super) fn is_over() -> bool {
    CURRENT_TURN.get().is_some_and(|turn| turn.began.elapsed() >= FULL_TURN)
}

/// See [`crate::Env::request_turn`].
pub(super) fn request(length: Duration) -> bool {
    let Some(mut turn) = CURRENT_TURN.get() else { return true };
    if turn.granted < length {
        turn.wishes.next_length = length;
        CURRENT_TURN.set(Some(turn));
    }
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
    wishes: TaskWishes,
}

/// What a task has said about its later turns.
#[derive(Clone, Copy, Default)]
struct TaskWishes {
    next_length: Duration,
    skips_queues: bool,
}

/// Ends the thread's turn, also after a panic.
struct TurnGuard;

impl Drop for TurnGuard {
    fn drop(&mut self) {
        CURRENT_TURN.set(None);
        release_slot();
    }
}

/// The lengths of a task's recent turns.
///
/// Between two long turns, a connection has several short ones in which it receives and sends. So the longest turn predicts the
/// next one. It does so for one turn for each of its milliseconds. A queued turn costs a few dozen microseconds more, so a fixed
/// number would let each hiccup of an ordinary producer cost more than the hiccup itself.
#[derive(Default)]
struct TurnHistory {
    last: Duration,
    longest: Duration,
    /// The number of further turns for which `longest` counts.
    turns_left: u128,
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

    fn likely_length(&self) -> Duration {
        self.longest.max(self.wishes.next_length)
    }
}

/// A reading of this thread's processor time. A reading is a system call, so the turns within one [`FULL_TURN`] share it.
#[derive(Clone, Copy)]
struct ThreadClock {
    read_at: Instant,
    used: Duration,
}

impl ThreadClock {
    fn recent(now: Instant) -> ThreadClock {
        match LAST_READING.get() {
            Some(last) if now - last.read_at < FULL_TURN => last,
            _ => ThreadClock::read(now),
        }
    }

    fn read(now: Instant) -> ThreadClock {
        let used = clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default();
        let reading = ThreadClock { read_at: now, used };
        LAST_READING.set(Some(reading));
        reading
    }

    /// The least processor time that this thread can have used since `began`, which is not before this reading.
    fn used_since(self, began: Instant) -> Duration {
        ThreadClock::read(Instant::now()).used.saturating_sub(self.used + (began - self.read_at))
    }
}

thread_local! {
    static CURRENT_TURN: Cell<Option<CurrentTurn>> = const { Cell::new(None) };
    static CURRENT_SLOT: Cell<Option<TurnSlot>> = const { Cell::new(None) };
    static LAST_READING: Cell<Option<ThreadClock>> = const { Cell::new(None) };
}

/// A task whose recent turns were all shorter than this waits in no queue.
const SHORT_TURN_MAX: Duration = Duration::from_millis(1);
/// The shortest turn of each queue. With several queues, a turn waits only for turns of a similar length.
const QUEUE_LENGTHS: [Duration; 4] =
    [SHORT_TURN_MAX, LONG_TURN, Duration::from_millis(40), Duration::from_millis(320)];
const REMEMBERED_TURNS_MAX: u128 = 32;

#[cfg(test)]
mod tests;
