//! Tracks transient problems of a data directory, such as a full disk or a lack of file descriptors. Each is logged once when it
//! begins and once when it is over.
//!
//! [`crate::error::DiskError::passes`] decides which errors are transient.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::MonoTime;
use parking_lot::Mutex;

/// Shorter problems are not logged, and clients do not notice them.
const GRACE: Duration = Duration::from_millis(200);
const BACK_OFF_MIN: Duration = Duration::from_millis(5);
const BACK_OFF_MAX: Duration = Duration::from_secs(1);

/// Work that a problem can stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskTask {
    /// Writes of the write-ahead log.
    Log = 0,
    /// Writes of segments and checkpoints, and deletions.
    Segments = 1,
    /// Appends of clients, because the remaining space is reserved for the node's own work.
    Clients = 2,
    /// The syncs for `flush.messages`.
    CountedSyncs = 3,
    /// The syncs for `flush.ms`.
    TimedSyncs = 4,
}

/// The current problem of a data directory, if it has one.
#[derive(Default)]
pub(crate) struct DiskErrors {
    state: Mutex<DiskErrorState>,
    /// The problem has lasted for a while: clients are rejected and should retry later.
    lasts: AtomicBool,
    /// A write found the disk full.
    wants_room: AtomicBool,
}

#[derive(Default)]
struct DiskErrorState {
    since: Option<MonoTime>,
    /// The number of consecutive failed attempts of each [`DiskTask`].
    tries: [u32; 5],
    is_logged: bool,
}

impl DiskErrors {
    /// Notes a failed attempt. Returns the pause before the next one.
    pub(crate) fn note(&self, task: DiskTask, what: &dyn Display, now: MonoTime) -> Duration {
        let mut state = self.state.lock();
        let since = *state.since.get_or_insert(now);
        let tries = &mut state.tries[task as usize];
        let wait = BACK_OFF_MIN.saturating_mul(1 << (*tries).min(10)).min(BACK_OFF_MAX);
        *tries += 1;
        let lasts = now.since(since) >= GRACE || task == DiskTask::Clients;
        let must_log = lasts && !std::mem::replace(&mut state.is_logged, true);
        drop(state);
        if must_log {
            self.lasts.store(true, Ordering::Release);
            tracing::error!(
                cause = %what,
                "a log directory rejects records until this problem is solved; acknowledged records are safe, and the \
                 directory recovers without a restart"
            );
        }
        wait
    }

    /// Notes a successful attempt. The problem is over once no task fails.
    pub(crate) fn end(&self, task: DiskTask) {
        let mut state = self.state.lock();
        state.tries[task as usize] = 0;
        if state.tries.iter().any(|tries| *tries > 0) {
            return;
        }
        let was_logged = std::mem::take(&mut *state).is_logged;
        self.lasts.store(false, Ordering::Release);
        drop(state);
        if was_logged {
            tracing::info!("the log directory accepts records again");
        }
    }

    /// Notes that a write found the disk full.
    pub(crate) fn ask_for_room(&self) {
        self.wants_room.store(true, Ordering::Release);
    }

    /// Whether a write found the disk full since the last call.
    pub(crate) fn take_wants_room(&self) -> bool {
        self.wants_room.swap(false, Ordering::AcqRel)
    }

    /// Whether the problem has lasted for a while.
    #[inline]
    pub(crate) fn lasts(&self) -> bool {
        self.lasts.load(Ordering::Acquire)
    }
}
