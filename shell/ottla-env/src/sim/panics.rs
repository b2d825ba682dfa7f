//! Injected panics in simulated tasks. The chosen task unwinds as if its own code had panicked, but nothing is printed.
//!
//! A *panic point* is a place where such a panic can happen, for example before and after each call to the environment.

use std::any::Any;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use super::spinning::{count_call, is_report};

thread_local! {
    /// Number of panic points the running task still passes before it panics; `None` if it does
    /// not.
    static LEFT: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Payload of a planned panic.
struct Planned;

/// The next planned panic of a machine, and whether its process has already panicked.
#[derive(Debug, Default)]
pub(super) struct Panics {
    next: Option<PlannedPanic>,
    has_panicked: bool,
}

#[derive(Debug)]
struct PlannedPanic {
    /// Panics in a task whose name contains this text.
    task: String,
    /// Number of panic points that such tasks pass first.
    left: u64,
}

/// The state of one poll of a task, in a process that has already panicked or has a panic planned.
pub(super) struct Watched {
    left: Option<u64>,
    has_panicked: bool,
}

impl Panics {
    pub(super) fn plan(&mut self, task: &str, left: u64) {
        self.next = Some(PlannedPanic { task: task.to_owned(), left });
    }

    pub(super) fn forget(&mut self) {
        self.next = None;
    }

    /// Returns a [`Watched`] for the next poll of a task if it may panic.
    pub(super) fn watched(&self, task: &str) -> Option<Watched> {
        let plan = self.next.as_ref().filter(|plan| task.contains(&plan.task));
        let watched = Watched { left: plan.map(|plan| plan.left), has_panicked: self.has_panicked };
        (watched.left.is_some() || watched.has_panicked).then_some(watched)
    }

    /// Records whether the task panicked in a watched poll, and how many panic points are left before the planned panic.
    pub(super) fn note(&mut self, after: &Watched) {
        self.has_panicked |= after.has_panicked;
        match (&mut self.next, after.left) {
            (Some(plan), Some(left)) => plan.left = left,
            _ if after.has_panicked => self.next = None,
            _ => {}
        }
    }
}

impl Watched {
    /// Polls a task. `None` if it panicked as planned, or if the process had panicked before. Any
    /// other panic is a bug that was found, and is passed on.
    pub(super) fn poll<T>(&mut self, poll: impl FnOnce() -> T) -> Option<T> {
        let is_planned = self.left.is_some();
        LEFT.set(self.left);
        let outcome = catch_unwind(AssertUnwindSafe(poll));
        self.left = LEFT.take();
        let is_ours = |panic: &Box<dyn Any + Send>| is_planned && panic.is::<Planned>();
        match outcome {
            Ok(output) => Some(output),
            Err(panic) if is_ours(&panic) || self.has_panicked && !is_report(&*panic) => {
                self.has_panicked = true;
                None
            }
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// A point at which a planned panic can happen. It is called before and after each call to the
/// environment; the code of a simulation can call it elsewhere, such as at each log line.
pub fn panic_point() {
    count_call();
    match LEFT.get() {
        None => {}
        // A panic while unwinding would abort the whole simulation.
        Some(_) if std::thread::panicking() => {}
        Some(0) => {
            LEFT.set(None);
            resume_unwind(Box::new(Planned));
        }
        Some(left) => LEFT.set(Some(left - 1)),
    }
}
