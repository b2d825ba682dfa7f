//! Keeps long work off the network threads, in a limited number of worker slots ("turns"). Clients choose the schemas and payloads,
//! and even within the size limits their processing can take seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

/// Time limit for waiting for a worker slot.
const TURN_TIME_LIMIT: Duration = Duration::from_secs(5);
/// The minimum number of worker slots, so that one long piece of work does not block all others.
const TURNS_MIN: usize = 4;
/// The requests of one caller that may parse or compare schemas at a time.
const CALLER_PLACES: usize = TURNS_MIN / 2;

/// Runs blocking `work` on this thread, while another runtime thread takes over this thread's tasks. A single-threaded runtime just
/// runs it.
pub(crate) fn aside<T>(work: impl FnOnce() -> T) -> T {
    ottla_env::os::aside(true, work)
}

fn workers() -> Option<usize> {
    let runtime = Handle::try_current().ok()?;
    (runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
        .then(|| runtime.metrics().num_workers())
}

/// A pool of worker slots. It limits how much work runs through [`aside`] at a time, and so the memory of that work.
#[derive(Default)]
pub(crate) struct WorkTurns {
    /// Worker slots in addition to the usual number.
    extra: usize,
    /// The owner of each occupied slot, if it has one.
    running: Mutex<Vec<Option<String>>>,
    ended: Condvar,
}

struct WorkTurn<'a>(&'a WorkTurns, Option<&'a str>);

impl WorkTurns {
    /// Creates a pool with extra slots, for work whose memory is accounted for elsewhere. Then several callers with long work still
    /// leave slots for the others.
    pub(crate) fn wide() -> WorkTurns {
        WorkTurns { extra: 2 * TURNS_MIN, ..WorkTurns::default() }
    }

    /// Runs `work` in a slot. Returns `None` if no slot became free in time, or if `work` panicked. `work` must not modify shared
    /// state.
    pub(crate) fn run<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        self.run_for(None, work)
    }

    /// Like `run`, but one owner never occupies all slots.
    pub(crate) fn run_for<T>(&self, owner: Option<&str>, work: impl FnOnce() -> T) -> Option<T> {
        let most = workers().unwrap_or(0).max(TURNS_MIN) + self.extra;
        aside(|| {
            self.take(most, owner, TURN_TIME_LIMIT)
                .and_then(|_turn| ottla_env::contained(work).ok())
        })
    }

    fn take<'a>(
        &'a self,
        most: usize,
        owner: Option<&'a str>,
        time_limit: Duration,
    ) -> Option<WorkTurn<'a>> {
        let is_full = |running: &mut Vec<Option<String>>| {
            let own = running.iter().filter(|one| owner.is_some() && one.as_deref() == owner);
            running.len() >= most || own.count() >= most - 1
        };
        let mut running = self.running.lock();
        self.ended.wait_while_for(&mut running, is_full, time_limit);
        (!is_full(&mut running)).then(|| {
            running.push(owner.map(str::to_owned));
            WorkTurn(self, owner)
        })
    }
}

impl Drop for WorkTurn<'_> {
    fn drop(&mut self) {
        let mut running = self.0.running.lock();
        if let Some(at) = running.iter().position(|one| one.as_deref() == self.1) {
            running.swap_remove(at);
        }
        // Wake all waiters, because the first one may belong to an owner that must keep waiting.
        self.0.ended.notify_all();
    }
}

/// A semaphore for each caller with requests in progress. It limits that caller's concurrent requests.
#[derive(Default)]
pub(crate) struct CallerPlaces(Mutex<BTreeMap<String, Arc<Semaphore>>>);

impl CallerPlaces {
    pub(crate) fn of(&self, caller: String) -> Arc<Semaphore> {
        let mut all = self.0.lock();
        all.retain(|_, places| Arc::strong_count(places) > 1);
        Arc::clone(all.entry(caller).or_insert_with(|| Arc::new(Semaphore::new(CALLER_PLACES))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use ottla_env::Env;

    use super::*;

    #[test]
    fn one_owner_leaves_a_turn_for_the_others() {
        let turns = WorkTurns::default();
        let take = |owner| turns.take(4, Some(owner), Duration::ZERO);
        let taken = ["a", "a", "a", "a", "b", "c"].map(take);
        assert_eq!(taken.each_ref().map(Option::is_some), [true, true, true, false, true, false]);
        drop(taken);
        assert!(take("a").is_some());
    }

    #[test]
    fn a_caller_without_places_leaves_those_of_others() {
        let callers = CallerPlaces::default();
        let taken =
            ["a", "a", "a", "b"].map(|name| callers.of(name.into()).try_acquire_owned().ok());
        assert_eq!(taken.each_ref().map(Option::is_some), [true, true, false, true]);
    }

    #[test]
    fn the_only_worker_goes_on_during_long_work() {
        let heard = ottla_env::os::run(Some(1), async |env| {
            let (done, outcome) = tokio::sync::oneshot::channel();
            let other = env.clone();
            drop(env.spawn("long", async move {
                let (sender, receiver) = mpsc::channel();
                drop(other.spawn("short", async move { sender.send(()).unwrap() }));
                let work = || receiver.recv_timeout(Duration::from_secs(60));
                done.send(WorkTurns::default().run(work)).unwrap();
            }));
            outcome.await.unwrap()
        });
        assert_eq!(heard.unwrap(), Some(Ok(())));
    }
}
