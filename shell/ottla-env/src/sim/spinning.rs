//! Detects a simulated task that spins in a busy loop, within one poll or over many, and names it.

use std::any::Any;
use std::cell::Cell;

/// The first word of each report.
const REPORT: &str = "spinning";
const SECOND_NANOS: u64 = 1_000_000_000;

thread_local! {
    /// The number of calls to the environment that the running task may still make in this poll, and the task's name.
    static LEFT: Cell<Option<(u64, &'static str)>> = const { Cell::new(None) };
}

/// Limits for each task. A task that exceeds one counts as spinning.
#[derive(Debug, Clone, Copy)]
pub struct SpinLimits {
    /// The maximum number of polls of a task in one second of virtual time.
    pub steps_per_second: u64,
    /// The maximum number of calls to the environment in one poll. A call to the disk counts twice.
    pub calls_per_step: u64,
}

/// The steps of one task in its current second.
#[derive(Debug, Default)]
pub(super) struct RecentSteps {
    since: u64,
    count: u64,
}

impl RecentSteps {
    /// Counts a step at the time `now`, and returns the steps of this second.
    pub(super) fn count(&mut self, now: u64) -> u64 {
        if now - self.since >= SECOND_NANOS {
            *self = RecentSteps { since: now, count: 0 };
        }
        self.count += 1;
        self.count
    }
}

/// Limits the calls of the running step until it is dropped.
pub(super) struct LimitedStep;

impl LimitedStep {
    pub(super) fn begin(task: &'static str, limits: SpinLimits) -> LimitedStep {
        LEFT.set(Some((limits.calls_per_step, task)));
        LimitedStep
    }
}

impl Drop for LimitedStep {
    fn drop(&mut self) {
        LEFT.set(None);
    }
}

/// Counts a call to the environment.
///
/// # Panics
/// If the running step has made too many.
pub(super) fn count_call() {
    let Some((left, task)) = LEFT.take() else { return };
    assert!(
        left > 0 || std::thread::panicking(),
        "{REPORT}: {task} calls its environment without end in one step"
    );
    LEFT.set(Some((left.saturating_sub(1), task)));
}

/// Whether a panic comes from [`count_call`].
pub(super) fn is_report(panic: &(dyn Any + Send)) -> bool {
    panic.downcast_ref::<String>().is_some_and(|text| text.starts_with(REPORT))
}
