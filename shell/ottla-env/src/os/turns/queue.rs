//! A queue for a fixed number of slots, in which all tasks get about the same processor time.
//!
//! This is fair queueing with a virtual clock. A task enters as far after the front as its last turn was long. So a task that only
//! has a response to send passes those that have just compressed a batch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

pub(super) struct FairQueue(Mutex<FairQueueState>);

/// No task waits while a slot is free. The queue needs no limit, because a task is in it at most once.
struct FairQueueState {
    free_slots: usize,
    /// By virtual time, and then by arrival.
    waiting: BTreeMap<(Duration, u64), oneshot::Sender<TurnSlot>>,
    /// The virtual time of the last task that has left the queue.
    virtual_time: Duration,
    arrivals: u64,
}

/// The right to one turn. It passes to the next task when it is dropped.
pub(super) struct TurnSlot(Option<Arc<FairQueue>>);

impl FairQueue {
    pub(super) fn new(slots: usize) -> Arc<FairQueue> {
        Arc::new(FairQueue(Mutex::new(FairQueueState {
            free_slots: slots,
            waiting: BTreeMap::new(),
            virtual_time: Duration::ZERO,
            arrivals: 0,
        })))
    }

    /// Waits for a slot. Cancel-safe.
    pub(super) async fn enter(self: &Arc<Self>, last_turn: Duration) -> TurnSlot {
        let granted = {
            let mut state = self.0.lock();
            if state.free_slots > 0 {
                state.free_slots -= 1;
                return TurnSlot(Some(Arc::clone(self)));
            }
            let (sender, granted) = oneshot::channel();
            state.arrivals += 1;
            let place = (state.virtual_time + last_turn.max(CHARGE_MIN), state.arrivals);
            state.waiting.insert(place, sender);
            granted
        };
        granted.await.expect("a task leaves the queue only with a slot")
    }
}

impl Drop for TurnSlot {
    fn drop(&mut self) {
        while let Some(queue) = self.0.take() {
            let mut state = queue.0.lock();
            let Some(((virtual_time, _), next)) = state.waiting.pop_first() else {
                state.free_slots += 1;
                return;
            };
            state.virtual_time = virtual_time;
            drop(state);
            if let Err(mut unwanted) = next.send(TurnSlot(Some(queue))) {
                self.0 = unwanted.0.take();
            }
        }
    }
}

/// Each turn counts as at least this long. Otherwise a stream of new tasks would stop the virtual clock, and starve the others.
const CHARGE_MIN: Duration = Duration::from_micros(200);
