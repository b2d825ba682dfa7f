//! Runs one future on a thread that parks while the future waits. The thread runs no other task.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::{Duration, Instant};

use super::limits::collect_before_sleep;

thread_local! {
    /// This thread runs the future of a dedicated task.
    static IS_DEDICATED: Cell<bool> = const { Cell::new(false) };
    /// The time at which the earliest [`nap`] (a sleep of less than a millisecond) of the last poll ends.
    static NAP_END: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Waits without the runtime's timers, which count whole milliseconds and wake another thread. Returns `false` at once
/// if this thread is not a dedicated one.
pub(super) async fn nap(duration: Duration) -> bool {
    let end = Instant::now() + duration;
    std::future::poll_fn(|_| {
        if !IS_DEDICATED.get() || Instant::now() >= end {
            return Poll::Ready(IS_DEDICATED.get());
        }
        NAP_END.set(Some(NAP_END.get().map_or(end, |other| other.min(end))));
        Poll::Pending
    })
    .await
}

/// Wakes the parked thread. `notified` remembers a wake-up that comes before the thread parks.
struct Unpark {
    thread: Thread,
    notified: AtomicBool,
}

impl Unpark {
    fn of_this_thread() -> Arc<Unpark> {
        Arc::new(Unpark { thread: std::thread::current(), notified: AtomicBool::new(false) })
    }

    fn park_until_notified(&self, or_until: Option<Instant>) {
        // `park` may return without a reason.
        while !self.notified.swap(false, Ordering::Acquire) {
            match or_until.map(|end| end.saturating_duration_since(Instant::now())) {
                None => std::thread::park(),
                Some(Duration::ZERO) => return,
                Some(left) => std::thread::park_timeout(left),
            }
        }
    }
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }
    fn wake_by_ref(self: &Arc<Self>) {
        if !self.notified.swap(true, Ordering::Release) {
            self.thread.unpark();
        }
    }
}

/// Runs `future` on this thread until it ends.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let unpark = Unpark::of_this_thread();
    let waker = Waker::from(unpark.clone());
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(output) => return output,
            Poll::Pending => {
                collect_before_sleep();
                unpark.park_until_notified(NAP_END.take());
            }
        }
    }
}

/// Stops a dedicated thread before the next poll of its future.
#[derive(Default)]
pub(super) struct Stop {
    stopped: AtomicBool,
    waker: parking_lot::Mutex<Option<Waker>>,
}

impl Stop {
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
        if let Some(waker) = self.waker.lock().take() {
            waker.wake();
        }
    }
}

/// Runs `future` on this thread until it ends or is stopped. Returns `true` if it ended.
pub(super) fn block_on_until<F: Future<Output = ()>>(future: F, stop: &Stop) -> bool {
    let mut future = pin!(future);
    IS_DEDICATED.set(true);
    block_on(std::future::poll_fn(|cx| {
        *stop.waker.lock() = Some(cx.waker().clone());
        if stop.stopped.load(Ordering::SeqCst) {
            return Poll::Ready(false);
        }
        future.as_mut().poll(cx).map(|()| true)
    }))
}
