//! Tasks that wait until a position is durable. Each is woken once, for its own position. A write does not wake the
//! tasks that wait for a later one.

use std::collections::BTreeMap;
use std::task::Waker;

use parking_lot::Mutex;
use smallvec::SmallVec;

/// Waiting tasks by position.
#[derive(Default)]
pub(super) struct Waiters {
    waiting: Mutex<DurableWaiters>,
}

#[derive(Default)]
struct DurableWaiters {
    by_position: BTreeMap<(u64, u64), Waker>,
    next_ticket: u64,
}

/// Identifies a waiting task.
#[derive(Debug, Clone, Copy)]
pub(super) struct WaiterKey {
    lsn: u64,
    ticket: u64,
}

impl Waiters {
    /// Registers a task, unless `is_over` says that it need not wait. `is_over` is called under the lock that
    /// [`Waiters::wake_to`] takes after the position has moved, so that no wake-up is lost.
    pub(super) fn register(
        &self,
        lsn: u64,
        key: Option<WaiterKey>,
        waker: &Waker,
        is_over: impl FnOnce() -> bool,
    ) -> Option<WaiterKey> {
        let mut waiting = self.waiting.lock();
        if is_over() {
            return None;
        }
        let key = key.unwrap_or_else(|| {
            waiting.next_ticket += 1;
            WaiterKey { lsn, ticket: waiting.next_ticket }
        });
        waiting.by_position.insert((key.lsn, key.ticket), waker.clone());
        Some(key)
    }

    /// Removes a task.
    pub(super) fn remove(&self, key: WaiterKey) {
        self.waiting.lock().by_position.remove(&(key.lsn, key.ticket));
    }

    /// Wakes the tasks that wait for `lsn` or a lower position.
    pub(super) fn wake_to(&self, lsn: u64) {
        let mut woken: SmallVec<Waker, 8> = SmallVec::new();
        {
            let mut waiting = self.waiting.lock();
            while let Some(first) = waiting.by_position.first_entry()
                && first.key().0 <= lsn
            {
                woken.push(first.remove());
            }
        }
        woken.into_iter().for_each(Waker::wake);
    }
}
