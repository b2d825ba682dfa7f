//! Handles of spawned tasks.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// A task that serves a client should yield once it has run for this long. See [`crate::Env::spawn_for_client`].
pub const FULL_TURN: Duration = Duration::from_millis(2);
/// Work that cannot yield and may take this long must not run on the threads that serve other clients.
pub const LONG_TURN: Duration = Duration::from_millis(5);

/// The reads that share a queue and its threads. See [`crate::Env::run_disk_read`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadQueue {
    /// The number of the data directory.
    pub directory: usize,
    /// Whether the reads transfer so much that short ones must not wait for them.
    pub is_long: bool,
}

/// The body of a task. With the box, the executor's code is compiled once, not once for each call of `spawn`.
pub(crate) type BoxedTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Boxes a future, so that its code is compiled only in the first crate that uses it with these types (ADR 31).
///
/// Each crate that awaits a future compiles that future again, with all that it awaits. But the compiler shares the instances of a
/// function that is never inlined, and only this function refers to the boxed future's code. The box costs an allocation, so use it
/// for work that waits for the network anyway.
#[doc(hidden)]
#[inline(never)]
pub fn compile_once<'a, F: Future + Send + 'a>(
    future: F,
) -> Pin<Box<dyn Future<Output = F::Output> + Send + 'a>> {
    Box::pin(future)
}

/// The task was dropped before it ended: the node is shutting down, or the task panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stopped;

impl std::fmt::Display for Stopped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the task was stopped")
    }
}

impl std::error::Error for Stopped {}

/// A spawned task. Await it to wait for its end. Dropping it does not stop the task.
pub struct Task {
    pub(crate) done: tokio::sync::oneshot::Receiver<()>,
    pub(crate) abort: Arc<dyn Fn() + Send + Sync>,
}

impl Task {
    /// Stops the task at its next await. A dedicated thread ends when its future is next polled.
    pub fn abort(&self) {
        (self.abort)();
    }
}

impl Future for Task {
    type Output = Result<(), Stopped>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.done).poll(cx).map(|end| end.map_err(|_| Stopped))
    }
}
