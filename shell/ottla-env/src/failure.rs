//! Failure of a node: the reason is set once and read by the code that runs the node. This module
//! ends no process.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

/// Set when a panic ends the process. Every node in it has then failed, even if its own flag is not
/// set.
static PROCESS_ENDS: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread runs a [`contained`] section.
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// The work of a [`contained`] section panicked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Panicked;

impl std::fmt::Display for Panicked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a bug in Ottla: it panicked while it read these bytes")
    }
}

impl std::error::Error for Panicked {}

/// Runs `work` and catches a panic in it. For parsing bytes from a peer: `work` must not change
/// shared state, so that a panic costs only its result and not the node.
///
/// # Errors
/// [`Panicked`] if `work` panics.
pub fn contained<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    let outer = IS_CONTAINED.replace(true);
    let done = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(outer);
    done.map_err(|_reported| Panicked)
}

/// Whether a panic on this thread is caught by [`contained`].
pub(crate) fn is_contained() -> bool {
    IS_CONTAINED.get()
}

/// Marks every node of this process as failed.
pub(crate) fn set_process_ends() {
    PROCESS_ENDS.store(true, Ordering::SeqCst);
}

/// The failure state of one node, shared by all clones.
#[derive(Clone)]
pub(crate) struct NodeFailure {
    shared: Arc<FailureState>,
}

struct FailureState {
    /// Whether the node has failed. This is read before every acknowledgement, so it is an atomic flag beside the channel, whose
    /// lock would be too slow.
    is_failed: AtomicBool,
    /// The node is shutting down in an orderly way.
    is_stopping: AtomicBool,
    reason: watch::Sender<Option<String>>,
    /// The environment that started this node; its failure state is set too.
    outer: Option<NodeFailure>,
}

impl NodeFailure {
    pub(crate) fn new() -> NodeFailure {
        NodeFailure::with_outer(None)
    }

    /// Failure state for a node that starts in this environment. It begins without a failure; if
    /// the node fails, this state is set too.
    pub(crate) fn of_new_node(&self) -> NodeFailure {
        NodeFailure::with_outer(Some(self.clone()))
    }

    fn with_outer(outer: Option<NodeFailure>) -> NodeFailure {
        let is_failed = AtomicBool::new(false);
        let is_stopping = AtomicBool::new(false);
        let reason = watch::Sender::new(None);
        NodeFailure { shared: Arc::new(FailureState { is_failed, is_stopping, reason, outer }) }
    }

    /// Sets the node failed. Only the first reason is kept.
    pub(crate) fn set(&self, reason: &str) {
        self.shared.is_failed.store(true, Ordering::SeqCst);
        self.shared.reason.send_if_modified(|kept| {
            let is_first = kept.is_none();
            kept.get_or_insert_with(|| reason.to_owned());
            is_first
        });
        if let Some(outer) = &self.shared.outer {
            outer.set(reason);
        }
    }

    pub(crate) fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.shared.is_stopping.load(Ordering::SeqCst)
    }

    pub(crate) fn is_set(&self) -> bool {
        self.shared.is_failed.load(Ordering::Acquire) || PROCESS_ENDS.load(Ordering::Acquire)
    }

    /// Waits for a failure and returns its reason.
    pub(crate) async fn reason(&self) -> String {
        let mut reasons = self.shared.reason.subscribe();
        // The sender lives as long as `self`, so the wait only ends with a reason.
        let found = reasons.wait_for(Option::is_some).await.map(|found| found.clone());
        found.ok().flatten().unwrap_or_default()
    }

    /// Returns a guard for a task: if the task panics, the node fails.
    pub(crate) fn guard(&self, task: &'static str) -> PanicGuard {
        PanicGuard { failure: self.clone(), task }
    }
}

/// Fails the node when it is dropped by a panic.
pub(crate) struct PanicGuard {
    failure: NodeFailure,
    task: &'static str,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.failure.set(&format!("the task {} panicked", self.task));
        }
    }
}
